//! The backoff for members that did not answer. The pause before the next call grows while a member is unreachable.
//! Otherwise the members of a lost zone would take up the time that healthy ensembles need. Pure.

use std::time::{Duration, Instant};

/// The longest time until the operator notices that a member answers again although its pod has not changed.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The longest pause if the kubelet reports the pod as Ready. The machine is then only slow, or the network is blocked.
const PAUSE_MAX_IF_READY: Duration = Duration::from_secs(10);
/// The limit for a quick failure. A call that fails faster has reached a closed port. It costs hardly any time, so
/// there is no pause after it.
const QUICK: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub struct Backoff {
    /// The pod's resourceVersion. When it changes, the member is asked at once.
    pod: Option<String>,
    since: Instant,
    /// The number of failed calls since the member stopped answering.
    attempts: u32,
    next: Instant,
    pub cause: String,
}

impl Backoff {
    /// Records a failed call. `asked` is the time of its start. `pod` is the resourceVersion of the pod, and whether it
    /// is ready.
    pub fn new(
        earlier: Option<&Self>,
        (pod, is_ready): (Option<String>, bool),
        cause: String,
        asked: Instant,
        now: Instant,
    ) -> Self {
        let earlier = earlier.filter(|earlier| earlier.pod == pod);
        let since = earlier.map_or(asked, |earlier| earlier.since);
        let attempts = earlier.map_or(0, |earlier| earlier.attempts).saturating_add(1);
        let took = now.duration_since(asked);
        let pause_max = if is_ready { PAUSE_MAX_IF_READY } else { PAUSE_MAX };
        let pause = if took < QUICK { Duration::ZERO } else { now.duration_since(since).min(pause_max) };
        Self { pod, since, attempts, next: now + pause, cause }
    }

    /// Whether only one call has failed, which may be a single glitch.
    pub fn is_new(&self) -> bool {
        self.attempts == 1
    }

    /// Whether the pause before the next call to this pod is still running.
    pub fn is_active(&self, pod: Option<&str>, now: Instant) -> bool {
        self.pod.as_deref() == pod && now < self.next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(2);

    /// Returns how long a worker waits per hour for a member that does not answer, if its ensemble is reconciled every
    /// two seconds.
    fn waited(answers_after: Duration, is_ready: bool) -> Duration {
        let start = Instant::now();
        let (mut now, mut waited, mut silence) = (start, Duration::ZERO, None::<Backoff>);
        while now < start + Duration::from_secs(3_600) {
            let pod = Some("7".to_owned());
            if !silence.as_ref().is_some_and(|silence| silence.is_active(pod.as_deref(), now)) {
                let asked = now;
                now += answers_after;
                waited += answers_after;
                let pod = (pod, is_ready);
                silence = Some(Backoff::new(silence.as_ref(), pod, "timeout".to_owned(), asked, now));
            }
            now += Duration::from_secs(2);
        }
        waited
    }

    #[test]
    fn a_silent_member_takes_little_of_a_workers_time() {
        for (is_ready, most_s) in [(false, 150), (true, 650)] {
            let waited = waited(DEADLINE, is_ready);
            assert!(waited < Duration::from_secs(most_s), "{waited:?} of an hour");
        }
    }

    #[test]
    fn a_silent_member_is_queried_again_immediately_when_its_pod_changes() {
        let asked = Instant::now();
        let now = asked + DEADLINE;
        let pod = |version: &str| (Some(version.to_owned()), false);
        let silence = Backoff::new(None, pod("7"), String::new(), asked, now);
        assert!(silence.is_active(Some("7"), now + DEADLINE / 2));
        assert!(!silence.is_active(Some("8"), now + DEADLINE / 2));
        assert!(!silence.is_active(Some("7"), now + DEADLINE));
        let again = |version: &str| Backoff::new(Some(&silence), pod(version), String::new(), now, now);
        assert_eq!([&silence, &again("7"), &again("8")].map(Backoff::is_new), [true, false, true]);
        let refused = Backoff::new(None, pod("7"), String::new(), asked, asked);
        assert!(!refused.is_active(Some("7"), asked));
    }
}
