//! `suspend`, `hibernate` and `resume`, which set fields of the spec.

use std::ops::ControlFlow::Break;

use anyhow::Result;
use serde_json::json;

use super::readiness;
use crate::args::Change;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::ConnectOptions;
use crate::reach::cluster::is_observed;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DesiredState {
    Suspended,
    Hibernated,
    Running,
}

pub async fn run(place: &ConnectOptions, asked: &Change, wanted: DesiredState, format: Format) -> Result<()> {
    let Some(managed) = place.find(asked.named.name.as_deref()).await?.managed else {
        return Err(Exit::Usage.because(
            "this command is for the operator in Kubernetes. Elsewhere, stop and start the servers with your service manager",
        ));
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
        // An ensemble is often suspended because it is not ready.
        let state =
            if wanted == DesiredState::Suspended && is_observed(&now) { Break(()) } else { readiness(&now)? };
        Ok(state.map_break(|()| format!("{} {result}", managed.name)))
    };
    asked.wait.follow(&managed.name, &output::progress(doing, None), format, poll).await
}
