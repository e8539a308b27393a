//! Ends a real process at a chosen point of persistence, for tests. Set `ZKE_CRASH_AT=FILE:LINE` in
//! its environment, or `FILE:LINE:N` for the Nth time that the point is reached.
//!
//! The process ends as if it were killed just before the change. This module is compiled only with
//! the feature `fault`, which released programs do not have.

use std::env;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::Point;

#[cfg(not(debug_assertions))]
compile_error!("the feature `fault` is for tests: it must not be in a program without debug assertions");

struct CrashPoint {
    file: String,
    line: u32,
    hits: u64,
}

/// Ends the process if `point` is the chosen one. Must be called before every change to a real disk.
pub(super) fn reached(point: Point) {
    static ASKED: OnceLock<Option<CrashPoint>> = OnceLock::new();
    static HITS: AtomicU64 = AtomicU64::new(0);
    let asked = ASKED.get_or_init(|| {
        let text = env::var("ZKE_CRASH_AT").ok()?;
        let asked = parse(&text);
        assert!(asked.is_some(), "ZKE_CRASH_AT is FILE:LINE or FILE:LINE:N, and not {text}");
        asked
    });
    if let Some(CrashPoint { file, line, hits }) = asked
        && (*line, file.as_str()) == (point.line, point.file)
        && HITS.fetch_add(1, Relaxed) + 1 == *hits
    {
        eprintln!("crashing at {point}, as set in ZKE_CRASH_AT");
        std::process::abort();
    }
}

fn parse(text: &str) -> Option<CrashPoint> {
    let mut parts = text.split(':');
    let (file, line) = (parts.next()?.to_owned(), parts.next()?.parse().ok()?);
    let hits = parts.next().map_or(Some(1), |hits| hits.parse().ok())?;
    parts.next().is_none().then_some(CrashPoint { file, line, hits })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_has_a_line_and_an_optional_number() {
        let parsed = |text| parse(text).map(|CrashPoint { file, line, hits }| (file, line, hits));
        assert_eq!(parsed("a/b.rs:7"), Some(("a/b.rs".to_owned(), 7, 1)));
        assert_eq!(parsed("a/b.rs:7:3"), Some(("a/b.rs".to_owned(), 7, 3)));
        for wrong in ["", "a/b.rs", "a/b.rs:x", "a/b.rs:7:x", "a/b.rs:7:3:1"] {
            assert_eq!(parsed(wrong), None, "{wrong}");
        }
    }
}
