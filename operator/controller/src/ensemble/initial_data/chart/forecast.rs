//! Estimates the pause of a move from the checks beside the running members. Pure.

use std::fmt;

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;
use zke_report::Report;

use crate::job::outcome::end_time;

/// The time in which the old members stop and the operator takes its steps.
const STEPS_S: u64 = 4;
/// The pods that start one after the other: those that read, copy and seal. The new members start beside the first.
const ROUNDS: u64 = 3;
/// The bytes of the tree in memory that are copied and replicated in a second, on a slow machine.
const BYTES_PER_S: u64 = 10 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forecast {
    pause_s: u64,
    pub(super) attaches_for_each_job: bool,
    /// `None` if no member reports a session.
    shortest_session_ms: Option<u64>,
}

impl Forecast {
    /// Returns `None` until a running member was checked.
    pub fn of<'a>(
        reports: impl Iterator<Item = &'a Report>,
        checks: impl Iterator<Item = &'a Job>,
        now: Timestamp,
    ) -> Option<Self> {
        // The report of a pod is there a moment before its Job ends.
        let took_s = |job: &Job| {
            let end = end_time(job).map_or(now, |end| end.0);
            Some(end.duration_since(job.creation_timestamp()?.0).as_secs())
        };
        // The slower ones may have pulled the image.
        let start_s = checks.filter_map(took_s).min()?.unsigned_abs();
        let reports = Vec::from_iter(reports);
        let tree_bytes = reports.iter().filter_map(|report| report.memory_bytes).max()?;
        Some(Self {
            pause_s: STEPS_S + ROUNDS * start_s + tree_bytes / BYTES_PER_S,
            attaches_for_each_job: false,
            shortest_session_ms: reports.iter().filter_map(|report| report.shortest_session_ms).min(),
        })
    }
}

impl fmt::Display for Forecast {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Clients will wait about {} s, plus the time in which your storage attaches a volume",
            self.pause_s
        )?;
        if self.attaches_for_each_job {
            formatter.write_str(
                ", three times. Once is enough if the ResourceQuota has room for one more small pod for each member",
            )?;
        }
        let Some(timeout_ms) = self.shortest_session_ms else { return Ok(()) };
        write!(formatter, ". The shortest session timeout is {} s", timeout_ms as f64 / 1_000.0)?;
        if timeout_ms <= self.pause_s * 1_000 {
            formatter
                .write_str(", so a client may give up its session: see docs/reference/move-to-operator.md")?;
        }
        Ok(())
    }
}
