//! Divides the pause of a restore in place into phases, by the steps in the operator's log.

use anyhow::{Context, Result};
use serde_json::Value;
use zke_e2e::scenario::Scenario;

use crate::restore::text;

/// The name of each phase, and the start of the step that ends it. The first phase begins with `StopServing`.
pub const PHASES: [(&str, &str); 4] = [
    ("safety backup", "Begin"),
    ("old data set aside", "Restore"),
    ("first member", "Join"),
    ("other members", "SetServing"),
];
const DAY_S: f64 = 86_400.0;

/// Returns the seconds of each phase of the last restore in the scenario's namespace.
pub fn of_last_restore(scenario: &Scenario) -> Result<Vec<f64>> {
    let log = scenario
        .kubectl
        .run("logs --namespace zke-system --selector=app.kubernetes.io/name=zke-operator --tail=-1")?;
    let own = log.lines().filter(|line| line.contains(&scenario.namespace));
    let lines: Vec<Value> = own.filter_map(|line| line.parse().ok()).collect();
    let is_step = |line: &Value, step: &str| text(&line["fields"]["step"]).starts_with(step);
    let stop =
        lines.iter().rposition(|line| is_step(line, "StopServing")).context("find StopServing in the log")?;
    let mut times = vec![second_of_day(&lines[stop])?];
    for (_, step) in PHASES {
        let end = lines[stop..].iter().find(|line| is_step(line, step));
        times.push(second_of_day(end.with_context(|| format!("find {step} in the log"))?)?);
    }
    Ok(times.windows(2).map(|pair| (pair[1] - pair[0]).rem_euclid(DAY_S)).collect())
}

fn second_of_day(line: &Value) -> Result<f64> {
    let (_, time) = text(&line["timestamp"]).split_once('T').context("read the time of a log line")?;
    time.trim_end_matches('Z').split(':').try_fold(0.0, |sum, part| Ok(sum * 60.0 + part.parse::<f64>()?))
}
