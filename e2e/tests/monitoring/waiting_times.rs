//! Checks the unchanged rules with `promtool test rules` and the cases in `waiting_times.txt`.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

const CASES: &str = include_str!("waiting_times.txt");
/// The duration of each test series. It exceeds the longest `for` of any rule.
const MINUTES: u32 = 61;
const ENSEMBLE: &str = r#"namespace="retail",ensemble="shop""#;

#[test]
#[ignore = "installs Prometheus: cargo xtask test --all"]
fn each_alert_fires_after_its_waiting_time_and_not_before() -> Result<()> {
    crate::monitoring::prometheus::install()?;
    let rules = Checkout::find()?.path("charts/zke-operator/monitoring/rules.yaml");
    for alert in fs::read_to_string(&rules)?.lines().filter_map(|line| line.strip_prefix("  - alert: ")) {
        ensure!(CASES.contains(&format!("=> {alert} ")), "{alert} has no case");
    }
    let tests = CASES.split("\n\n").skip(1).map(case).collect::<Result<Vec<_>>>()?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, json!({"rule_files": [rules], "tests": tests}).to_string())?;
    ensure!(Program::new("promtool").args(["test", "rules"]).arg(file.path()).shown()?, "a case has failed");
    Ok(())
}

fn case(text: &str) -> Result<Value> {
    let (name, lines) = text.split_once('\n').context("a case has no lines")?;
    let operator = (!lines.contains("zke_operator_leader")).then_some("zke_operator_leader{} 1");
    let (mut input, mut alerts) = (Vec::new(), Vec::new());
    for line in lines.lines().chain(operator) {
        let (subject, values) = line.trim_start_matches("=> ").split_once(' ').context(line.to_owned())?;
        if line.starts_with("=> ") {
            alerts.push((subject, values.parse::<u32>()?));
            continue;
        }
        let values = format!("{values}x{MINUTES}");
        input.extend(series(subject).iter().map(|series| json!({"series": series, "values": values})));
    }
    let check = |minute: u32| {
        let firing = alerts.iter().filter(|(_, from)| *from <= minute);
        let samples =
            firing.map(|(alert, _)| json!({"labels": format!("{{alertname=\"{alert}\"}}"), "value": 1}));
        json!({
            "expr": format!("group by (alertname) (ALERTS{{alertstate=\"firing\"}}) {name}"),
            "eval_time": format!("{minute}m"),
            "exp_samples": samples.collect::<Vec<_>>(),
        })
    };
    Ok(
        json!({"interval": "1m", "input_series": input, "promql_expr_test": (0..MINUTES).map(check).collect::<Vec<_>>()}),
    )
}

/// Adds the labels that a scrape adds.
fn series(subject: &str) -> Vec<String> {
    match subject.split_once('@') {
        Some((metric, pods)) => {
            pods.chars().map(|pod| format!(r#"{metric}{{{ENSEMBLE},job="zkd",pod="shop-{pod}"}}"#)).collect()
        }
        None => vec![subject.replace('{', &format!("{{{ENSEMBLE},"))],
    }
}
