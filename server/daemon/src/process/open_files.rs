//! Raises the limit on open files, which also limits connections, to the system's maximum at the start.
//! Divides it between clients and other uses, because Raft stops if it cannot open a file.

use std::io::stderr;

use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use zke_net::http::CONNECTIONS_MAX;
use zke_net::incoming::HANDSHAKES_MAX;
use zke_net::slots::CLOSING_MAX;

use crate::config::{Config, Ensemble};
use crate::process::workers;

/// File descriptors for 8 GiB of log segments, and 32 for snapshots, listening sockets and administrators.
const FILES: usize = 128 + 32;
/// File descriptors of a tokio runtime.
const PER_RUNTIME: usize = 4;
/// Connections with eight other members: at most six in each direction.
const PEER_CONNECTIONS: usize = 8 * 12;
/// The initial size of the kernel's table of open files. It takes 256 KiB.
const TABLE_FILES: usize = 1 << 15;
/// `OPEN_MAX` of macOS, which reports no maximum but may refuse a higher limit.
const MACOS_FILES_MAX: u64 = 10_240;

/// Returns the number of open files; 0 if the system does not list them.
pub(crate) fn count() -> u64 {
    let list = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    std::fs::read_dir(list).map_or(0, |files| files.count() as u64)
}

/// Returns the most file descriptors that a server needs besides those of its clients.
fn needed(config: &Config) -> usize {
    // The console has its own port.
    let http_ports =
        2 * usize::from(config.admin_http.is_some()) + usize::from(config.metrics_http.is_some());
    let http = http_ports * (CONNECTIONS_MAX + CLOSING_MAX);
    // Known and unknown addresses have separate limits.
    let handshakes = HANDSHAKES_MAX + 2 * CLOSING_MAX;
    let members = match config.ensemble {
        Ensemble::Standalone => 0,
        Ensemble::ZooCfg { .. } => PEER_CONNECTIONS + handshakes,
        // The admin API has a port too.
        Ensemble::Managed(_) => PEER_CONNECTIONS + 2 * handshakes,
    };
    // Raft, the admin API and the listeners have one runtime each.
    FILES + (workers::count() + 3) * PER_RUNTIME + CLOSING_MAX + http + members
}

/// Returns how many of `limit` file descriptors clients may use. They get at least a quarter, so that a low limit on a
/// machine with many cores does not refuse them all.
pub(crate) fn for_clients(config: &Config, limit: usize) -> usize {
    limit.saturating_sub(needed(config)).max(limit / 4)
}

/// Returns the rest of `limit`, and warns if that is too little.
pub(crate) fn reserved(config: &Config, limit: usize) -> usize {
    let (needed, reserved) = (needed(config), limit - for_clients(config, limit));
    if needed > reserved {
        tracing::warn!(
            "the limit of {limit} open files is too low: this server needs up to {needed} for itself, plus \
             one for each client connection. It stops if it cannot open a file. Raise the limit (ulimit -n, \
             or LimitNOFILE of systemd)"
        );
    }
    reserved
}

/// Raises the limit as far as this process may and returns it.
pub fn raise() -> usize {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = if cfg!(target_os = "macos") {
        current.map(|current| maximum.unwrap_or(u64::MAX).min(MACOS_FILES_MAX).max(current))
    } else {
        maximum
    };
    let raised = match setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum }) {
        Ok(()) => wanted,
        Err(error) => {
            tracing::warn!(%error, ?current, ?maximum, "cannot raise the limit on open files");
            current
        }
    };
    raised.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// Raises the limit, and enlarges the kernel's table of open files. Call this before any thread is started.
///
/// Linux doubles the table when it is full. In a process with threads, each doubling blocks `accept` for 8 to 25 ms,
/// typically while the clients of a failed member reconnect.
pub fn enlarge_table() {
    // The table never shrinks. After an error, it grows on demand.
    let _ = fcntl_dupfd_cloexec(stderr(), last_descriptor(raise()));
}

fn last_descriptor(limit: usize) -> i32 {
    limit.min(TABLE_FILES) as i32 - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some container runtimes allow 2^30 files, whose table would take 8 GiB.
    #[test]
    fn the_table_stays_small_with_a_high_limit() {
        assert_eq!([1_024, 1 << 30, usize::MAX].map(last_descriptor), [1_023, 32_767, 32_767]);
    }
}
