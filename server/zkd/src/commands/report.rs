//! The outcome of a command, and the output of its report.

use std::io;
use std::path::Path;

pub use zke_report::{Artifact, Reason, Report};
use zke_storage::StorageError;

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub reason: Reason,
    pub message: String,
    pub artifact: Option<Artifact>,
}

/// The result of a command. The failure is boxed, because it is rare and large.
pub type Outcome<T> = Result<T, Box<Failure>>;

impl Failure {
    pub fn new(reason: Reason, message: impl Into<String>) -> Box<Failure> {
        Box::new(Failure { reason, message: message.into(), artifact: None })
    }

    /// Describes an I/O error. `attempt` completes "cannot …".
    pub fn io(attempt: impl std::fmt::Display, error: &io::Error) -> Box<Failure> {
        zke_backups::Error::io(attempt, error).into()
    }
}

pub(super) fn storage(error: &StorageError) -> Box<Failure> {
    zke_backups::Error::from(error).into()
}

impl From<zke_backups::Error> for Box<Failure> {
    fn from(error: zke_backups::Error) -> Box<Failure> {
        Failure::new(error.kind, error.message)
    }
}

impl From<Failure> for Report {
    fn from(Failure { reason, message, artifact }: Failure) -> Report {
        Report { artifact, ..Report::new(reason, message) }
    }
}

/// Prints a report to stderr, and writes it to `file` if there is one. Returns false if that failed.
pub(super) fn print_and_write(report: &Report, file: Option<&Path>) -> bool {
    if let Some(warning) = &report.warning {
        eprintln!("warning: {warning}");
    }
    eprintln!("{}: {}", report.reason, report.message);
    let Some(file) = file else { return true };
    match std::fs::write(file, report.to_json()) {
        Ok(()) => true,
        Err(error) => {
            eprintln!("cannot write the report to {}: {error}", file.display());
            false
        }
    }
}
