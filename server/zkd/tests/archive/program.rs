//! The program under test: one run of a command, or a standalone server.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;
use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::server::{self, Server};

/// Serializes the tests: parallel debug builds would slow each other down until leases expire.
static ONE_TEST_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Waits until no other test runs. Hold the guard for as long as the test runs.
pub fn turn() -> MutexGuard<'static, ()> {
    ONE_TEST_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a path as text: test folders have names in UTF-8.
pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// The outcome of a command.
pub struct Ended {
    code: Option<i32>,
    pub report: Value,
    pub stdout: String,
    pub stderr: String,
}

/// Returns a command that has not started yet.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(zkd_or(env!("CARGO_BIN_EXE_zkd")));
    command.args(arguments);
    command
}

pub fn zkd(arguments: &[&str]) -> Ended {
    run(&mut command(arguments))
}

/// Runs a command to its end and reads its report.
pub fn run(command: &mut Command) -> Ended {
    let folder = TempDir::new().unwrap();
    let report = folder.path().join("report");
    let output = command.arg("--report").arg(&report).stdin(Stdio::null()).output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    let written = fs::read(&report).unwrap_or_else(|error| panic!("{command:?}: {error}: {stderr}"));
    Ended { code: output.status.code(), report: serde_json::from_slice(&written).unwrap(), stdout, stderr }
}

impl Ended {
    pub fn message(&self) -> &str {
        self.report["message"].as_str().unwrap()
    }

    /// Expects success, and returns the report on the archive.
    #[track_caller]
    pub fn succeeded(&self) -> Value {
        self.succeeded_without_artifact();
        let artifact = self.report["artifact"].clone();
        assert!(artifact.is_object(), "{}", self.report);
        artifact
    }

    #[track_caller]
    pub fn succeeded_without_artifact(&self) {
        assert_eq!(
            (&self.report["result"], &self.report["reason"], self.code),
            (&"Succeeded".into(), &"Succeeded".into(), Some(0)),
            "{}",
            self.report
        );
    }

    #[track_caller]
    pub fn failed(&self, reason: &str, words: &str) {
        assert_eq!(
            (&self.report["result"], &self.report["reason"], self.code),
            (&"Failed".into(), &reason.into(), Some(1)),
            "{}",
            self.report
        );
        assert!(self.message().contains(words), "{}", self.message());
        assert!(self.stderr.contains(self.message()), "{}", self.stderr);
    }
}

/// Starts a standalone server with the data in `data_dir`. Returns when it serves.
pub fn serve(data_dir: &Path) -> Server {
    let mut server = Server::alone(server::zkd(zkd_or(env!("CARGO_BIN_EXE_zkd"))), data_dir, "").unwrap();
    server.start().unwrap();
    server
}
