//! The log of the process: on standard error, filtered by `RUST_LOG`, as text or, with `ZKD_LOG=json`, as one JSON
//! object per line.

use std::env;
use std::io::{self, IsTerminal as _};
use std::sync::OnceLock;

use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Registry, fmt, registry, reload};

/// The filter if `RUST_LOG` is not set. These libraries log nothing useful in normal operation. openraft warns about
/// each heartbeat to an absent member, eighteen lines a second; our own log reports the absence once.
const DEFAULT_FILTER: &str = "info,openraft=error,h2=warn,hyper=warn,tonic=warn";

static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Sets up the log. Call it once, before anything is logged.
pub fn init() {
    let (filter, handle) = reload::Layer::new(filter(None));
    FILTER.get_or_init(|| handle);
    let lines = fmt::layer().with_writer(io::stderr).with_ansi(io::stderr().is_terminal());
    // By default, a failed write of a log line is reported on standard error, and panics if that fails too. A full log
    // volume would then end the process.
    let lines = lines.log_internal_errors(false);
    let log = registry().with(filter);
    if env::var("ZKD_LOG").is_ok_and(|format| format == "json") {
        log.with(lines.json()).init()
    } else {
        log.with(lines).init()
    }
}

/// Replaces the filter. `None` restores the filter of `RUST_LOG`.
pub(crate) fn set_filter(directives: Option<&str>) {
    if let Some(Err(error)) = FILTER.get().map(|handle| handle.reload(filter(directives))) {
        tracing::error!(%error, "cannot change the log filter");
    }
}

fn filter(directives: Option<&str>) -> EnvFilter {
    let filter = directives.map(EnvFilter::new).or_else(|| EnvFilter::try_from_default_env().ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new(DEFAULT_FILTER));
    // An enabled audit log is always written, regardless of the filter.
    filter.add_directive("audit=info".parse().expect("a directive"))
}
