//! The log of the process: on standard error, filtered by `RUST_LOG`, as text or, with `ZKD_LOG=json`, as one JSON
//! object per line.
//!
//! A separate thread writes the lines, so that a blocked standard error blocks neither Raft nor a shutdown.

mod queue;

use std::io::{self, IsTerminal as _};
use std::sync::OnceLock;
use std::{env, thread};

use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Registry, fmt, registry, reload};

use self::queue::Queue;

/// The filter if `RUST_LOG` is not set. These libraries log nothing useful in normal operation. openraft warns about
/// each heartbeat to an absent member, eighteen lines a second; our own log reports the absence once.
const DEFAULT_FILTER: &str = "info,openraft=error,h2=warn,hyper=warn,tonic=warn";

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();
static QUEUE: Queue = Queue::new();

/// Sets up the log. Call it once, before anything is logged.
///
/// # Errors
/// If the system cannot start a thread.
pub fn init() -> io::Result<()> {
    thread::Builder::new().name("stderr".to_owned()).spawn(write_lines)?;
    let (filter, handle) = reload::Layer::new(filter(None));
    FILTER.get_or_init(|| handle);
    let lines = fmt::layer().with_writer(Output::Queued).with_ansi(io::stderr().is_terminal());
    // By default, a failed write of a log line is reported on standard error, and panics if that fails too. A full log
    // volume would then end the process.
    let lines = lines.log_internal_errors(false);
    let log = registry().with(filter);
    if env::var("ZKD_LOG").is_ok_and(|format| format == "json") {
        log.with(lines.json()).init();
    } else {
        log.with(lines).init();
    }
    Ok(())
}

/// Writes the queued lines and then `last_words`, unless standard error is blocked. Call it before the process ends.
pub fn finish(last_words: &str) {
    QUEUE.finish(last_words.as_bytes());
}

/// Queues text that is not formatted as a log line.
pub(crate) fn put(text: &str) {
    QUEUE.put(text.as_bytes());
}

/// Replaces the filter. `None` restores the filter of `RUST_LOG`.
pub(crate) fn set_filter(directives: Option<&str>) {
    if let Some(Err(error)) = FILTER.get().map(|handle| handle.reload(filter(directives))) {
        tracing::error!(%error, "cannot change the log filter");
    }
}

/// Drops the lines of openraft. Call it before Raft is shut down: it logs an error for each message that arrives later.
pub(crate) fn mute_raft() {
    let off = "openraft=off".parse().expect("a directive");
    // This fails only if no log is set up.
    let _ = FILTER
        .get()
        .map(|handle| handle.modify(|filter| *filter = std::mem::take(filter).add_directive(off)));
}

fn filter(directives: Option<&str>) -> EnvFilter {
    let filter = directives.map(EnvFilter::new).or_else(|| EnvFilter::try_from_default_env().ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new(DEFAULT_FILTER));
    // An enabled audit log and the steps of a swap are always written, regardless of the filter.
    ["audit", zke_consensus::SWAP_LOG].iter().fold(filter, |filter, target| {
        filter.add_directive(format!("{target}=info").parse().expect("a directive"))
    })
}

fn write_lines() {
    loop {
        QUEUE.write_next(&mut io::stderr(), |lost| {
            tracing::warn!(lost, "lines of the log were lost: standard error was blocked or too slow");
        });
    }
}

/// Selects how a line is written to standard error.
enum Output {
    /// Through the queue, so that a blocked standard error does not block the caller.
    Queued,
    /// Without the queue. For the audit log, which has its own thread and queue, and counts its own losses.
    Direct,
}

impl MakeWriter<'_> for Output {
    type Writer = Output;

    fn make_writer(&self) -> Output {
        Output::Queued
    }

    fn make_writer_for(&self, line: &Metadata<'_>) -> Output {
        if line.target() == "audit" { Output::Direct } else { Output::Queued }
    }
}

impl io::Write for Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self {
            Output::Queued => QUEUE.put(line),
            Output::Direct => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
