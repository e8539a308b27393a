//! Makes the flushes of a real process slow, for tests. `ZKE_SLOW_FLUSH` in its environment names a file with the
//! milliseconds that each flush takes. Without that file, flushes have their usual speed.
//!
//! This module is compiled only with the feature `fault`, which released programs do not have.

use std::ffi::OsString;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

/// Waits until a flush that began at `begun` has taken the requested time. A change of the file applies at once.
pub(super) fn wait(begun: Instant) {
    static FILE: LazyLock<Option<OsString>> = LazyLock::new(|| env::var_os("ZKE_SLOW_FLUSH"));
    let asked = || fs::read_to_string(FILE.as_ref()?).ok()?.parse().ok().map(Duration::from_millis);
    while asked().is_some_and(|asked| begun.elapsed() < asked) {
        thread::sleep(Duration::from_millis(10));
    }
}
