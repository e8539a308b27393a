//! Exit codes. Scripts depend on the numbers.

use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Error, Result};
use zke_report::Reason;

/// An exit code. If it is returned as an error, the program ends without a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub enum Exit {
    Failed = 1,
    Usage = 2,
    NotFound = 3,
    Denied = 4,
    Unavailable = 5,
    Degraded = 6,
    Conflict = 7,
    TimedOut = 8,
    /// The code that a shell reports for a program ended by SIGINT.
    Interrupted = 130,
}

#[derive(Debug, thiserror::Error)]
#[error("{1}")]
struct Failure(Exit, String);

impl Exit {
    pub fn because(self, message: impl Into<String>) -> Error {
        Failure(self, message.into()).into()
    }

    /// Attaches this exit code to the error of a library.
    pub fn wrap(self, error: impl Into<Error>) -> Error {
        self.because(sentence(&error.into()))
    }

    pub fn of(error: &Error) -> Self {
        let code = error.downcast_ref::<Failure>().map(|failure| failure.0);
        let of_backup = |error: &zke_backups::Error| match error.kind {
            Reason::InvalidRequest => Self::Usage,
            kind => Self::of_reason(kind),
        };
        code.or(error.downcast_ref().copied()).or(error.downcast_ref().map(of_backup)).unwrap_or(Self::Failed)
    }

    /// Returns the code for a reason in a report of `zkd`.
    pub fn of_reason(reason: Reason) -> Self {
        use Reason::*;
        match reason {
            NotFound | BucketNotFound | PathNotFound | NotCovered => Self::NotFound,
            AccessDenied | WrongKey | QuotaExceeded => Self::Denied,
            MemberSilent | StoreUnreachable => Self::Unavailable,
            DiskNotBlank => Self::Conflict,
            _ => Self::Failed,
        }
    }
}

/// Formats an error with its causes. Omits causes that a library has already included in its own message.
pub fn sentence(error: &Error) -> String {
    let join =
        |text: String, cause: String| if text.contains(&cause) { text } else { format!("{text}: {cause}") };
    error.chain().map(ToString::to_string).reduce(join).unwrap_or_default()
}

/// Whether [`interruptible`] handles the next Ctrl-C.
static IS_HANDLED: AtomicBool = AtomicBool::new(false);

/// Cancels `work` at Ctrl-C, so that the caller can clean up. A second Ctrl-C, or one after `work`, ends the process.
pub async fn interruptible<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    static WATCHER: Once = Once::new();
    IS_HANDLED.store(true, Ordering::SeqCst);
    WATCHER.call_once(|| drop(std::thread::spawn(exit_at_unhandled_interrupt)));
    tokio::select! {
        result = work => {
            IS_HANDLED.store(false, Ordering::SeqCst);
            result
        }
        Ok(()) = tokio::signal::ctrl_c() => Err(Exit::Interrupted.into()),
    }
}

/// Exits on an unhandled Ctrl-C, because Tokio never restores the default action of a signal. Needs its own thread,
/// because printing blocks the main thread.
fn exit_at_unhandled_interrupt() {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    while runtime.block_on(tokio::signal::ctrl_c()).is_ok() {
        if !IS_HANDLED.swap(false, Ordering::SeqCst) {
            std::process::exit(Exit::Interrupted as i32);
        }
    }
}
