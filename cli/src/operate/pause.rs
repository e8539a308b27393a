//! `suspend`, `hibernate` and `resume`, which set fields of the spec.

use std::ops::ControlFlow::Break;

use anyhow::Result;
use serde_json::{Value, json};
use zke_api::condition::READY;

use super::{Change, readiness};
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::cluster::{condition, is_observed};
use crate::reach::{ConnectOptions, Deployment};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DesiredState {
    Suspended,
    Hibernated,
    Running,
}

pub async fn run(place: &ConnectOptions, asked: &Change, wanted: DesiredState, format: Format) -> Result<()> {
    let target = place.find(asked.named.name.as_deref()).await?;
    let managed = match target.deployment {
        Deployment::Operator(managed) => managed,
        Deployment::Chart(ensemble) => {
            return Err(
                ensemble.needs_operator("set replicaCount to 0 to stop the members, and back to start them")
            );
        }
        Deployment::Machines => {
            return Err(Exit::Usage.because(
                "this command is for the operator in Kubernetes. Elsewhere, stop and start the servers with your service manager",
            ));
        }
    };
    if wanted == DesiredState::Hibernated && managed.object["spec"]["suspend"] == true {
        managed.expect_running()?;
    }
    let (spec, doing, result) = match wanted {
        DesiredState::Suspended => (
            json!({"suspend": true}),
            "suspending",
            "is suspended: the operator changes nothing until zke resume",
        ),
        DesiredState::Hibernated => {
            (json!({"hibernate": true}), "hibernating", "is hibernated: no member runs until zke resume")
        }
        DesiredState::Running => (json!({"suspend": false, "hibernate": false}), "resuming", "is ready"),
    };
    managed.patch(json!({"spec": spec})).await?;
    let poll = async || {
        let now = managed.read_again().await?.object;
        if wanted == DesiredState::Running
            && let Some(reason) = pending_update(&now)
        {
            return Ok(Break(format!("{} is resumed; {reason}", managed.name)));
        }
        // An ensemble is often suspended because it is not ready.
        let state =
            if wanted == DesiredState::Suspended && is_observed(&now) { Break(()) } else { readiness(&now)? };
        Ok(state.map_break(|()| format!("{} {result}", managed.name)))
    };
    asked.wait.follow(&managed.name, &output::progress(doing, None), format, poll).await
}

/// Returns why an update has not begun, if the members are healthy otherwise. Such an update may wait for days.
fn pending_update(object: &Value) -> Option<String> {
    let ready = condition(object, READY)?;
    (is_observed(object) && ready.reason == "UpdatePending").then_some(ready.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resume_does_not_wait_for_a_pending_update() {
        let pending = |reason: &str, generation: u32| {
            let ready = json!({
                "type": READY, "status": "False", "reason": reason, "message": "why",
                "observedGeneration": 2, "lastTransitionTime": "2026-01-01T00:00:00Z",
            });
            pending_update(&json!({
                "metadata": {"generation": generation},
                "status": {"observedGeneration": 2, "conditions": [ready]},
            }))
        };
        assert_eq!(pending("UpdatePending", 2).as_deref(), Some("why"));
        assert_eq!(pending("UpdatePending", 3), None);
        assert_eq!(pending("CatchingUp", 2), None);
    }
}
