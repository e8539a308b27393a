//! Sizes the pools for clients by the memory limit, and measures the memory that the process uses.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use procfs::process::Process;
use zke_front::admission::account::Accounts;
use zke_front::admission::limits::Limits;

use super::container;

/// Version 1 of cgroups reports a missing limit as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 60;
/// For how long a thread reuses a measurement. It can add a few MiB of watches in this time.
const MEASUREMENT_LIFETIME: Duration = Duration::from_millis(5);

/// Creates the pools for clients. Without a configured memory limit, that of the container applies.
pub fn accounts(configured: Limits) -> Arc<Accounts> {
    let memory_bytes = configured.memory_bytes.or_else(container::memory_limit_bytes);
    let memory_bytes = memory_bytes.filter(|bytes| (*bytes as u64) < UNLIMITED_BYTES);
    if let Some(bytes) = memory_bytes {
        tracing::info!(memory_limit_mib = bytes >> 20, "the limits for clients follow the memory limit");
    }
    Arc::new(Accounts::new(Limits { memory_bytes, ..configured }, used_bytes))
}

/// Returns the resident memory without mapped files, which the kernel can reclaim. 0 if it cannot be measured.
fn used_bytes() -> usize {
    thread_local! {
        static LAST: Cell<Option<(Instant, usize)>> = const { Cell::new(None) };
    }
    if let Some((_, bytes)) = LAST.get().filter(|(at, _)| at.elapsed() < MEASUREMENT_LIFETIME) {
        return bytes;
    }
    let pages = Process::myself().and_then(|process| process.statm());
    let bytes =
        pages.map_or(0, |pages| pages.resident.saturating_sub(pages.shared) * procfs::page_size()) as usize;
    LAST.set(Some((Instant::now(), bytes)));
    bytes
}
