//! Remembers when each stage last passed. The records are in Cargo's target folder, which CI keeps between runs.
//!
//! Each stage has a file of its own, because stages run as separate processes. A missing or damaged record only makes
//! its stage run again.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use zke_kit::checkout::Checkout;

use super::sources::Revision;
use super::stage::Stage;

#[derive(Serialize, Deserialize, Debug, Default, Clone, PartialEq)]
pub struct Record {
    /// The sources of the stage's last run, if that passed.
    pub passed: Option<Revision>,
    /// The rotations that have left the stage out since it last passed.
    pub missed_runs: usize,
}

/// A record for every stage.
pub type History = BTreeMap<Stage, Record>;

impl Record {
    /// Says when the stage last passed.
    pub fn age(&self, now: &Revision) -> String {
        match &self.passed {
            None => "no recorded pass".to_owned(),
            Some(then) if then.content == now.content => "passed on these sources".to_owned(),
            Some(then) => match now.commits.saturating_sub(then.commits) {
                0 => format!("passed at {}, with other sources", then.commit),
                1 => format!("passed at {}, 1 commit ago", then.commit),
                count => format!("passed at {}, {count} commits ago", then.commit),
            },
        }
    }
}

pub struct Records {
    folder: PathBuf,
}

impl Records {
    pub fn of(checkout: &Checkout) -> Self {
        Self { folder: checkout.cargo_target().join("test-records") }
    }

    pub fn history(&self) -> History {
        Stage::value_variants().iter().map(|stage| (*stage, self.read(*stage))).collect()
    }

    /// Runs a stage, and records the result. If it fails or is interrupted, an earlier pass no longer counts.
    pub fn run(&self, stage: Stage, revision: &Revision, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.write(stage, &Record { passed: None, ..self.read(stage) })?;
        work()?;
        self.write(stage, &Record { passed: Some(revision.clone()), missed_runs: 0 })
    }

    pub fn count_missed_run(&self, stage: Stage) -> Result<()> {
        let record = self.read(stage);
        self.write(stage, &Record { missed_runs: record.missed_runs.saturating_add(1), ..record })
    }

    fn read(&self, stage: Stage) -> Record {
        serde_json::from_slice(&fs::read(self.file(stage)).unwrap_or_default()).unwrap_or_default()
    }

    fn write(&self, stage: Stage, record: &Record) -> Result<()> {
        let (file, json) = (self.file(stage), serde_json::to_vec(record)?);
        let written = fs::create_dir_all(&self.folder).and_then(|()| fs::write(&file, json));
        written.with_context(|| format!("write {}", file.display()))
    }

    fn file(&self, stage: Stage) -> PathBuf {
        self.folder.join(stage.name()).with_extension("json")
    }
}

/// The history of a new machine.
#[cfg(test)]
pub fn empty() -> History {
    Stage::value_variants().iter().map(|stage| (*stage, Record::default())).collect()
}

#[cfg(test)]
mod tests {
    use anyhow::bail;

    use super::*;

    #[test]
    fn a_pass_counts_until_the_stage_fails_or_its_record_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let records = Records { folder: folder.path().join("records") };
        let then = Revision { commit: "abc".into(), commits: 5, content: "1".into() };
        let now = Revision { commit: "def".into(), commits: 8, content: "2".into() };
        let record = || records.history()[&Stage::Kazoo].clone();

        records.count_missed_run(Stage::Kazoo).unwrap();
        records.run(Stage::Kazoo, &then, || Ok(())).unwrap();
        records.count_missed_run(Stage::Kazoo).unwrap();
        assert_eq!(record().age(&then), "passed on these sources");
        assert_eq!(record().age(&now), "passed at abc, 3 commits ago");

        records.run(Stage::Kazoo, &then, || bail!("failed")).unwrap_err();
        assert_eq!(record(), Record { passed: None, missed_runs: 1 });

        fs::write(records.file(Stage::Kazoo), "{\"pas").unwrap();
        assert_eq!(records.history(), empty());
    }
}
