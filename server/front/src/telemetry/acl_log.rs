//! Counts and logs the requests that an ACL refuses. A line names no path and no user, because a log has other readers.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use zke_net::log_limiter::LogLimiter;

use crate::telemetry::stats::Counter;

/// The time between two lines about one address.
const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct AclLog {
    pub refusals: Counter,
    lines: LogLimiter,
}

impl Default for AclLog {
    fn default() -> Self {
        Self { refusals: Counter::default(), lines: LogLimiter::new(INTERVAL) }
    }
}

impl AclLog {
    pub(crate) fn note(&self, address: IpAddr) {
        self.refusals.add(1);
        if let Some(more_since_the_last_line) = self.lines.is_due_for((), Some(address), Instant::now()) {
            tracing::info!(%address, more_since_the_last_line, "an ACL refused a request (NoAuth): see zke top --sort errors");
        }
    }
}
