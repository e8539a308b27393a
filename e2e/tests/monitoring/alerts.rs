//! Compares the alerts that fire with the table in docs/tasks/monitor.md, and runs their commands from the runbook.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::scenario::Scenario;
use zke_kit::document::{commands, section};
use zke_kit::wait::wait_for;

use crate::monitoring::NAME;
use crate::monitoring::objects::{list, text};
use crate::monitoring::prometheus::Prometheus;

/// The time for which alerts must stay unchanged: another scrape of every target, and an evaluation after it.
const STEADY: Duration = Duration::from_secs(3);

pub struct Alerts<'a> {
    scenario: &'a Scenario,
    prometheus: &'a Prometheus,
    runbook: String,
    /// The rows of the table whose faults were not injected yet.
    table: BTreeMap<String, BTreeSet<String>>,
    /// The alerts whose command has run.
    followed: BTreeSet<String>,
}

impl<'a> Alerts<'a> {
    pub fn new(scenario: &'a Scenario, prometheus: &'a Prometheus) -> Result<Self> {
        let page = document::read(scenario, "docs/tasks/monitor.md")?;
        let table = section(&page, "## Faults and their alerts").context("the table is missing")?;
        let rows = table.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" |")).skip(2);
        let names = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        let table = rows.map(|(fault, alerts)| (fault.to_owned(), names(alerts))).collect();
        let runbook = document::read(scenario, "docs/runbook.md")?;
        Ok(Self { scenario, prometheus, runbook, table, followed: BTreeSet::new() })
    }

    /// Waits until exactly the alerts of this fault fire, no other alert is pending, and this state is stable.
    pub fn expect(&mut self, fault: &str) -> Result<()> {
        let expected = self.table.remove(fault).with_context(|| format!("the table has no row {fault}"))?;
        let (begun, mut since) = (Instant::now(), None);
        let firing = wait_for(&format!("{expected:?} after the fault: {fault}"), READY_LIMIT, || {
            let first = since.take().unwrap_or_else(Instant::now);
            let active = self.active()?;
            let names: BTreeSet<_> =
                active.iter().map(|alert| text(&alert["labels"]["alertname"]).to_owned()).collect();
            ensure!(names == expected, "active: {:#}", json!(active));
            since = Some(first);
            let all_fire = active.iter().all(|alert| alert["state"] == "firing");
            Ok((all_fire && first.elapsed() >= STEADY).then_some(active))
        })?;
        println!("| {fault} | {expected:?} | {} s |", begun.elapsed().as_secs());
        for alert in firing {
            let summary = text(&alert["annotations"]["summary"]);
            ensure!(summary.contains(&format!("{}/{NAME}", self.scenario.namespace)), "{summary}");
            println!("    {summary}");
            self.follow_runbook(text(&alert["labels"]["alertname"]), text(&alert["labels"]["pod"]))?;
        }
        Ok(())
    }

    /// Checks that every fault was injected, and that every rule was evaluated and is in the runbook.
    pub fn finish(mut self, rules: &[Value]) -> Result<()> {
        ensure!(self.table.is_empty(), "these faults were not made: {:?}", self.table.keys());
        let loaded = self.prometheus.get("rules", &[])?;
        let healthy = list(&loaded["groups"][0]["rules"]).iter().filter(|rule| rule["health"] == "ok");
        ensure!(healthy.count() == rules.len(), "{loaded:#}");
        for rule in rules {
            let name = text(&rule["alert"]);
            let (anchor, wait) = (name.to_lowercase(), rule["for"].as_str().unwrap_or("0m"));
            let row = format!("| [{name}](#{anchor}) | {} | {wait} |", text(&rule["labels"]["severity"]));
            ensure!(self.runbook.contains(&row), "the runbook has no row {row}");
            ensure!(text(&rule["annotations"]["runbook_url"]).ends_with(&format!("/runbook.md#{anchor}")));
            self.follow_runbook(name, "")?;
            // A misspelt metric would silently disable a part of the rule.
            let words = text(&rule["expr"]).split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            // Only an ensemble that follows ZooKeeper has this one. The test of the take-over checks its name.
            let words = words.filter(|word| *word != "zkd_follow_active");
            // These need a bucket. The tests of the schedule check their names.
            let of_buckets = [
                "zke_operator_log_archived_timestamp_seconds",
                "zke_operator_recovery_point_timestamp_seconds",
            ];
            let words = words.filter(|word| !of_buckets.contains(word));
            for metric in words.filter(|word| word.starts_with("zkd_") || word.starts_with("zke_")) {
                ensure!(
                    !self.prometheus.query(&format!("{metric}[1h]"))?.is_empty(),
                    "{name}: there is no {metric}"
                );
            }
        }
        Ok(())
    }

    /// The alerts that fire or are pending, without those for the ensembles of other tests.
    fn active(&self) -> Result<Vec<Value>> {
        let is_ours = |alert: &&Value| {
            alert["labels"].get("namespace").is_none_or(|name| *name == self.scenario.namespace)
        };
        Ok(list(&self.prometheus.get("alerts", &[])?["alerts"]).iter().filter(is_ours).cloned().collect())
    }

    fn follow_runbook(&mut self, alert: &str, pod: &str) -> Result<()> {
        if !self.followed.insert(alert.to_owned()) {
            return Ok(());
        }
        let section = section(&self.runbook, &format!("## {alert}")).unwrap_or_default();
        ensure!(section.starts_with("\n```sh\n"), "the runbook for {alert} must begin with a command");
        let script = format!(
            "NAMESPACE={} ENSEMBLE={NAME} POD={pod}\n{}",
            self.scenario.namespace,
            commands(section)[0]
        );
        let said = document::typed(self.scenario, &script)?;
        ensure!(!said.trim().is_empty(), "the command for {alert} shows nothing");
        said.lines().take(5).for_each(|line| println!("    > {line}"));
        Ok(())
    }
}
