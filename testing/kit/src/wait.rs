//! Waits for a condition, within a time limit.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

const PAUSE_MIN: Duration = Duration::from_millis(10);
/// The first pause after a costly poll, such as a start of kubectl, which takes CPU time from the awaited work.
const COSTLY_PAUSE: Duration = Duration::from_millis(300);
/// The pause grows during a wait. It always stays shorter than the restart of a member's pod.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);

/// Polls `look` until it returns a value, for at most `limit`. An error of `look` counts as "not
/// yet", and is shown at the end.
pub fn wait_for<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let begun = Instant::now();
    loop {
        let polled = Instant::now();
        let outcome = look();
        if let Ok(Some(found)) = outcome {
            return Ok(found);
        }
        let waited = begun.elapsed();
        if waited >= limit {
            let message = format!("waited {} s for {what}", limit.as_secs());
            return match outcome {
                Err(error) => Err(error.context(message)),
                Ok(_) => bail!(message),
            };
        }
        let shortest = (8 * polled.elapsed()).clamp(PAUSE_MIN, COSTLY_PAUSE);
        thread::sleep((waited / 8).clamp(shortest, PAUSE_MAX).min(limit.saturating_sub(waited)));
    }
}

/// Like [`wait_for`], for a condition that has no value and cannot fail.
pub fn wait_until(what: &str, limit: Duration, mut holds: impl FnMut() -> bool) -> Result<()> {
    wait_for(&format!("this: {what}"), limit, || Ok(holds().then_some(())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_that_times_out_reports_the_last_error() {
        let error = wait_for::<()>("the moon", Duration::ZERO, || bail!("cloudy")).unwrap_err();
        assert_eq!(format!("{error:#}"), "waited 0 s for the moon: cloudy");
    }
}
