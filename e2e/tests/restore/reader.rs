//! One client that runs through all restores of a test, and records each tree that it sees.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::scenario::Scenario;
use zke_kit::process::Running;
use zke_kit::wait::wait_for;

pub struct Reader {
    _client: Running,
    log: PathBuf,
    checked: usize,
}

impl Reader {
    pub fn start(scenario: &Scenario, ensemble: &Ensemble<'_>) -> Result<Self> {
        let log = scenario.fresh_file("reader.log")?;
        let client = scenario.script("reader.py").arg(ensemble.service_address()?).spawn(&log)?;
        Ok(Self { _client: Running(client), log, checked: 0 })
    }

    /// Checks that the next change of the session or the tree shows these children of the root. Returns for how many
    /// seconds the client had no reply before it.
    pub fn sees_next(&mut self, expected: &str) -> Result<f64> {
        let (seconds, children) = wait_for(&format!("a client that sees {expected}"), READY_LIMIT, || {
            let log = fs::read_to_string(&self.log)?;
            let mut changes = log.lines().filter_map(|line| line.strip_prefix("read ")?.split_once(' '));
            Ok(changes.nth(self.checked).map(|(seconds, children)| (seconds.parse(), children.to_owned())))
        })?;
        self.checked += 1;
        ensure!(children == expected, "the client saw {children} instead of {expected}");
        Ok(seconds?)
    }
}
