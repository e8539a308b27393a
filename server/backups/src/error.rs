//! The errors of this crate. Their kinds are the reasons in the reports of Jobs.

use std::fmt::Display;
use std::io;

pub use zke_report::Reason as ErrorKind;
use zke_storage::{ArchiveError, StorageError};

/// A failure whose message includes its cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    pub message: String,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error { kind, message: message.into() }
    }

    /// Describes an I/O error, unless it already wraps an [`Error`]. `attempt` completes "cannot …".
    pub fn io(attempt: impl Display, error: &io::Error) -> Error {
        if let Some(wrapped) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            return wrapped.clone();
        }
        if let Some(wrapped) = error.get_ref().and_then(|inner| inner.downcast_ref::<ArchiveError>()) {
            return wrapped.into();
        }
        let kind = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::NoSpace,
            io::ErrorKind::NotFound => ErrorKind::NotFound,
            _ => ErrorKind::IoFailed,
        };
        Error::new(kind, format!("cannot {attempt}: {error}"))
    }
}

impl From<&ArchiveError> for Error {
    fn from(error: &ArchiveError) -> Error {
        let kind = match error {
            ArchiveError::Newer { .. } => ErrorKind::NewerFormat,
            ArchiveError::Io { file, source, .. } => return Error::io(format_args!("read {file}"), source),
            ArchiveError::NotAnArchive { .. }
            | ArchiveError::Damaged { .. }
            | ArchiveError::Cut { .. }
            | ArchiveError::Appended { .. } => ErrorKind::Corrupt,
        };
        Error::new(kind, error.to_string())
    }
}

impl From<&StorageError> for Error {
    fn from(error: &StorageError) -> Error {
        match error {
            StorageError::Io { attempt, file, source } => Error::io(format_args!("{attempt} {file}"), source),
            StorageError::InUse { .. } => Error::new(ErrorKind::InUse, error.to_string()),
            _ => Error::new(ErrorKind::IoFailed, error.to_string()),
        }
    }
}

/// Converts [`ErrorKind::NotFound`] to `None`.
pub(crate) fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
