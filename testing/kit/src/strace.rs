//! Makes the flushes of a running server fail or wait, with strace.
//!
//! Unlike a frozen file system, the fault cannot outlast the process that causes it.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::process::{Running, attached};
use crate::program::Program;
use crate::server::Server;
use crate::wait::wait_until;

/// Time limit for strace to attach to all threads.
const ATTACH_LIMIT: Duration = Duration::from_secs(20);

/// An strace that changes each flush of one server.
#[derive(Debug)]
pub struct Tracer {
    process: Running,
    log: PathBuf,
}

impl Tracer {
    /// Starts strace without waiting for it. `injection` is a value for its option `inject`, such as `error=EIO`.
    pub fn launch(server: &Server, injection: &str) -> Result<Tracer> {
        let log = server.data().with_extension("strace");
        fs::write(&log, "").context("empty the log of strace")?;
        let process = Program::from(attached())
            .args(["strace", "-f", "-o", "/dev/null"])
            .args(["-e", "trace=fdatasync,fsync", "-e", &format!("inject=fdatasync,fsync:{injection}")])
            .args(["-p", &server.pid()?.to_string()])
            .spawn(&log)?;
        Ok(Tracer { process: Running(process), log })
    }

    /// Waits until the fault is in effect.
    pub fn wait_attached(&self) -> Result<()> {
        let log = || fs::read_to_string(&self.log).unwrap_or_default();
        wait_until("strace is attached", ATTACH_LIMIT, || log().contains("attached")).with_context(log)
    }

    /// Stops strace. A delayed flush continues at once.
    pub fn end(mut self) -> Result<()> {
        // After SIGTERM, strace would wait forever for a server that has exited during a delayed flush.
        self.process.kill().context("end strace")?;
        self.process.wait().map(drop).context("wait for strace")
    }
}
