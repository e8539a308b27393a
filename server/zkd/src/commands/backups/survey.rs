//! `zkd survey`: compares the backups at a destination with those that a ZkBackupSchedule manages.
//!
//! The Job compares them, because its report has no room for a listing. Its log names every backup that it has counted.

mod rebuild;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use zke_backups::log::Period;
use zke_backups::{FlawKind, Listed, Purpose};

use super::list::Destination;
use crate::commands::ReportTo;
use crate::commands::report::{Outcome, Report};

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
    /// Also report what a new ensemble would get from the destination
    #[arg(long, env = "ZKD_SURVEY_REBUILD")]
    rebuild: bool,
    /// The age key of that ensemble. A wrong one does not fail the survey
    #[arg(long, value_name = "FILE", env = "ZKD_SURVEY_REBUILD_KEY_FILE")]
    rebuild_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Survey {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let (listing, report) = self.destination.list()?;
        let managed: BTreeSet<&str> = self.managed.iter().map(String::as_str).collect();
        let counts = |backup: &&Listed| {
            !backup.is_nested()
                && backup.purpose != Purpose::Replay
                && backup.created_ms <= self.until_ms
                && backup.flaw_kind() != Some(FlawKind::Unfinished)
        };
        let mut found = zke_report::Survey::default();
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
                add_unmanaged(&mut found, backup, &self.of);
            }
        }
        let mut periods = self.destination.periods(&listing)?;
        periods.retain(|period| period.is_of(&self.of));
        found.periods =
            periods[periods.len().saturating_sub(PERIODS_MAX)..].iter().map(Period::to_report).collect();
        found.rebuild = self.rebuild.then(|| {
            rebuild::examine(&self.destination, &listing, &self.of, self.rebuild_key_file.as_deref())
        });
        Ok(Report { survey: Some(Box::new(found)), ..report })
    }
}

fn add_unmanaged(found: &mut zke_report::Survey, backup: &Listed, ensemble: &str) {
    found.unmanaged += 1;
    found.unmanaged_bytes = found.unmanaged_bytes.saturating_add(backup.size_bytes);
    found.of_other_ensembles += u64::from(backup.ensemble.as_ref().is_some_and(|name| name != ensemble));
    found.unreadable += u64::from(backup.flaw.is_some());
    if found.newest_unmanaged.len() < PATHS_MAX {
        found.newest_unmanaged.push(backup.path.clone());
    }
}
