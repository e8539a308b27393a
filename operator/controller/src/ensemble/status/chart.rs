//! Finds the cause for which a move from the chart waits. Pure.

use kube::ResourceExt;
use zke_api::MOVED_TO_ANNOTATION;
use zke_plan::{ChartClaims, JobState, Reason};

use crate::ensemble::initial_data::chart::Move;
use crate::ensemble::observe::Observation;

pub(super) fn details(reason: &Reason, observation: &Observation) -> Option<String> {
    let restoration = &observation.restoration;
    let from = restoration.chart.as_ref()?;
    let of_checks = restoration.check_message.clone();
    match reason {
        Reason::ReadyToMove => from.forecast.as_ref().map(ToString::to_string),
        Reason::MoveRefused => from.obstacle.clone().or_else(|| of_claims(from)).or(of_checks),
        Reason::MovePreparing => from.preparation.message.clone(),
        Reason::ChartStopping => {
            let pods: Vec<_> = from.writers.iter().map(ResourceExt::name_any).collect();
            let advice = "If a pod does not end, delete it. If its node is lost, first switch the node off, \
                and then delete the pod with --force";
            (!pods.is_empty())
                .then(|| format!("These pods still use the chart's PVCs: {}. {advice}", pods.join(", ")))
        }
        Reason::MoveInterrupted => of_checks.filter(|_| restoration.check == JobState::Failed),
        Reason::Sealing | Reason::SealFailed => from.seal_message.clone(),
        _ => of_checks,
    }
}

/// Returns why the claims of the chart cannot be imported.
fn of_claims(from: &Move) -> Option<String> {
    let rebuild = "To rebuild an ensemble that has moved, set bootstrap.restore to one of its backups";
    let (moved, chart) = (from.moved().join(", "), from.observed());
    match chart.claims {
        ChartClaims::Missing => Some(format!("The chart has no claims. {rebuild}")),
        ChartClaims::Current if from.set.is_none() && chart.only_checks() => Some(
            "The StatefulSet of the chart is missing: apply the chart with ensemble.moveToOperator set to check"
                .to_owned(),
        ),
        ChartClaims::Current | ChartClaims::Blank => None,
        _ => Some(format!(
            "The claims {moved} have moved before, and lack all later writes. {rebuild}. If that move never served a client, remove their annotation {MOVED_TO_ANNOTATION}"
        )),
    }
}
