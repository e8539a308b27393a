//! `zkd survey`: compares the backups at a destination with those that a ZkBackupSchedule manages.
//!
//! The Job compares them, because its report has no room for a listing. Its log names every backup that it has counted.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::{Value, json};
use zke_backups::log::Period;
use zke_backups::{FlawKind, Listed, Purpose};

use super::ReportTo;
use super::list::Destination;
use super::report::{Outcome, Report};

/// The number of paths in a report: enough to recognize the backups in a message.
const PATHS_MAX: usize = 3;
/// The number of periods in a report. They take about half of it.
const PERIODS_MAX: usize = 8;

#[derive(Debug, Clone, Args)]
pub struct Survey {
    #[command(flatten)]
    destination: Destination,
    /// The ensemble of the schedule
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: String,
    /// The managed backups, each by the part of its name after the last '-'
    #[arg(long, value_delimiter = ',')]
    managed: Vec<String>,
    /// The time at which --managed was complete. Later backups are not counted
    #[arg(long)]
    until_ms: i64,
    /// The time at which the ensemble began. Older backups with its name are of an earlier ensemble
    #[arg(long, default_value_t = 0)]
    began_ms: i64,
    #[command(flatten)]
    pub(super) report: ReportTo,
}

/// The result of a survey. The fields are those of `status.destination.found` in a ZkBackupSchedule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    unmanaged: u64,
    unmanaged_bytes: u64,
    newest_unmanaged: Vec<String>,
    of_other_ensembles: u64,
    unreadable: u64,
    earlier: u64,
    newest_earlier: Option<String>,
    /// The newest periods of the log archive, for `status.log`.
    periods: Vec<Value>,
}

impl Survey {
    pub(super) fn run(&self) -> Outcome<Report> {
        let (listing, report) = self.destination.list()?;
        let managed: BTreeSet<&str> = self.managed.iter().map(String::as_str).collect();
        let counts = |backup: &&Listed| {
            !backup.is_nested()
                && backup.purpose != Purpose::Replay
                && backup.created_ms <= self.until_ms
                && backup.flaw_kind() != Some(FlawKind::Unfinished)
        };
        let mut found = Findings::default();
        for backup in listing.iter().rev().filter(counts) {
            if backup.is_of(&self.of) && backup.created_ms < self.began_ms {
                found.earlier += 1;
                if backup.purpose == Purpose::Regular {
                    found.newest_earlier.get_or_insert_with(|| backup.path.clone());
                }
            }
            let end = backup.path.rsplit('-').next().and_then(|end| end.split('.').next());
            if !end.is_some_and(|end| managed.contains(end)) {
                eprintln!("not managed: {:?}", backup.path);
                found.add_unmanaged(backup, &self.of);
            }
        }
        let mut periods = self.destination.periods(&listing)?;
        periods.retain(|period| period.is_of(&self.of));
        found.periods =
            periods[periods.len().saturating_sub(PERIODS_MAX)..].iter().map(Period::to_json).collect();
        Ok(Report { survey: Some(Box::new(found)), ..report })
    }
}

impl Findings {
    fn add_unmanaged(&mut self, backup: &Listed, ensemble: &str) {
        self.unmanaged += 1;
        self.unmanaged_bytes = self.unmanaged_bytes.saturating_add(backup.size_bytes);
        self.of_other_ensembles += u64::from(backup.ensemble.as_ref().is_some_and(|name| name != ensemble));
        self.unreadable += u64::from(backup.flaw.is_some());
        if self.newest_unmanaged.len() < PATHS_MAX {
            self.newest_unmanaged.push(backup.path.clone());
        }
    }

    /// Removes the least important path, or else the oldest period, to shorten a report.
    pub(super) fn pop_path(&mut self) -> Option<String> {
        self.newest_unmanaged
            .pop()
            .or_else(|| self.newest_earlier.take())
            .or_else(|| (!self.periods.is_empty()).then(|| self.periods.remove(0).to_string()))
    }

    pub(super) fn to_json(&self) -> Value {
        let mut found = json!({
                    "unmanaged": self.unmanaged,
                    "unmanagedBytes": self.unmanaged_bytes,
                    "newestUnmanaged": self.newest_unmanaged,
                    "ofOtherEnsembles": self.of_other_ensembles,
                    "unreadable": self.unreadable,
                    "earlier": self.earlier,
                    "newestEarlier": self.newest_earlier,
        });
        if !self.periods.is_empty() {
            found["periods"] = json!(self.periods);
        }
        found
    }
}
