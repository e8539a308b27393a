//! Formats the output of stages and tests that ran side by side.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use zke_kit::progress::clock;

/// The lines to show of one failure: enough for a panic with both sides of a comparison.
const LINES_PER_FAILURE: usize = 6;
/// The bounds of an excerpt, so that it fits into the end of a log that a CI system shows.
const LINES_MAX: usize = 40;
const LINE_CHARS_MAX: usize = 300;

/// The output of a process that ran beside others, without the lines that only show that a step is
/// still running.
pub fn block(name: &str, elapsed: Duration, outcome: &Result<()>, log: &Path) -> String {
    let output = fs::read(log).unwrap_or_default();
    let output = String::from_utf8_lossy(&output);
    let mut text = format!("\n=== {name}\n");
    for line in output.lines().filter(|line| !line.starts_with("… ")) {
        text.push_str(line);
        text.push('\n');
    }
    let outcome = outcome.as_ref().map_or_else(|error| format!("{error:#}"), |()| "passed".to_owned());
    text.push_str(&format!("=== {name}: {outcome} ({})\n", clock(elapsed)));
    text
}

/// The lines of a stage's output that say which tests failed, and why.
pub fn failures(output: &str) -> String {
    let mut remaining: usize = 0;
    let lines = output.lines().filter(|line| {
        let starts = ["---- ", "Error: ", "error: ", "FAILED "].iter().any(|start| line.starts_with(start));
        remaining = if starts || line.contains(" panicked at ") {
            LINES_PER_FAILURE
        } else {
            remaining.saturating_sub(1)
        };
        remaining > 0 && !line.is_empty()
    });
    lines.take(LINES_MAX).flat_map(|line| line.chars().take(LINE_CHARS_MAX).chain(['\n'])).collect()
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn a_failure_is_found_among_many_passed_tests() {
        let (passed, panic) = ("test a ... ok\n".repeat(100), "thread 'b' panicked at b.rs:1:\nno leader\n");
        let found = failures(&format!("{passed}{panic}{passed}"));
        assert!(found.starts_with(panic) && found.lines().count() == LINES_PER_FAILURE, "{found}");
    }

    #[test]
    fn a_block_has_the_output_without_heartbeats() {
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::write(&log, "…  0.0 s build\n…  30 s build\n✓  41 s build\ntest result: ok. 4 passed\n").unwrap();
        let minute = Duration::from_secs(61);
        assert_eq!(
            block("kazoo", minute, &Ok(()), log.path()),
            "\n=== kazoo\n✓  41 s build\ntest result: ok. 4 passed\n=== kazoo: passed (1 m 01 s)\n"
        );
        let failed = block("kazoo", minute, &Err(anyhow!("the stage failed")), log.path());
        assert!(failed.ends_with("\n=== kazoo: the stage failed (1 m 01 s)\n"), "{failed}");
    }
}
