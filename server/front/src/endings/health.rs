//! The recent history of this member: its stalls, the elections, and how fast it answered. This module is pure.

use std::collections::VecDeque;
use std::time::Duration;

use crate::telemetry::keep;
use crate::verdict::{self, Facts, Incident, IncidentKind, Reason};

/// The shortest delay that counts as a stall. A busy machine delays timers and flushes by less than this.
const STALL_MIN: Duration = Duration::from_millis(500);
/// The number of samples that are kept: two minutes, or three times the longest default session timeout.
const KEPT_MAX: usize = 128;

/// The measurements of one check.
#[derive(Debug, Clone, Copy)]
pub struct Sample {
    pub at: Duration,
    /// The delay of this check after its planned time.
    pub late: Duration,
    /// The time for which the disk has had pending writes without finishing any.
    pub disk: Duration,
    /// The number of elections. This field and the following ones are totals since the start.
    pub elections: u64,
    pub answers: u64,
    pub latency_us: u64,
}

#[derive(Debug, Default)]
pub struct Health {
    samples: VecDeque<Sample>,
    incidents: VecDeque<Incident>,
}

impl Health {
    pub fn note(&mut self, sample: Sample) {
        let before = self.samples.back().copied().unwrap_or(sample);
        for (kind, lasts) in [(IncidentKind::Processor, sample.late), (IncidentKind::Disk, sample.disk)] {
            if lasts >= STALL_MIN {
                self.add(kind, sample.at.saturating_sub(lasts), sample.at);
            }
        }
        if sample.elections > before.elections {
            self.add(IncidentKind::Election, before.at, sample.at);
        }
        keep(&mut self.samples, sample, KEPT_MAX);
    }

    fn add(&mut self, kind: IncidentKind, start: Duration, end: Duration) {
        match self.incidents.iter_mut().rfind(|known| known.kind == kind && known.during.end >= start) {
            Some(lasting) => lasting.during.end = end,
            None => keep(&mut self.incidents, Incident { kind, during: start..end }, KEPT_MAX),
        }
    }

    pub fn judge(&mut self, facts: &Facts) -> (Reason, String) {
        let others = self.latency_between(facts.at.saturating_sub(facts.silent), facts.at);
        verdict::judge(facts, self.incidents.make_contiguous(), others)
    }

    /// Returns the mean latency, or `None` if nothing was answered.
    fn latency_between(&self, from: Duration, to: Duration) -> Option<Duration> {
        let first = self.samples.iter().find(|sample| sample.at > from)?;
        let last = self.samples.iter().rfind(|sample| sample.at <= to)?;
        let answers = last.answers.checked_sub(first.answers)?;
        last.latency_us.checked_sub(first.latency_us)?.checked_div(answers).map(Duration::from_micros)
    }
}
