//! Sends the warnings about a cluster to its owners too: the users of a SolrCloud look only at that.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{EventType, Recorder};
use kube::{Resource as _, ResourceExt};

use super::objects::ZookeeperCluster;
use super::old_data::OLD_DATA;
use super::status;
use crate::error::{Error, Kind};
use crate::kubernetes::events::{event, publish_at};
use crate::model::ensemble::Ensemble;

/// The time after which a warning that still holds is sent again. Kubernetes deletes an event after an hour.
const REPEAT_AFTER: Duration = Duration::from_secs(1_800);

/// A reason and a message.
pub type Warning = (String, String);

/// Returns a warning for each refusal: of the whole spec, of single changes, and by the ensemble. Pure.
pub fn of_refusals(error: Option<&Error>, refused: &[String], ensemble: Option<&Ensemble>) -> Vec<Warning> {
    let error = error.filter(|error| error.kind() != Kind::Temporary);
    let changes = refused.iter().map(|field| ("ChangeRefused".to_owned(), format!("cannot apply {field}")));
    let whole = error.map(|error| (error.reason().to_owned(), error.chain()));
    whole.into_iter().chain(changes).chain(ensemble.and_then(status::stalled)).collect()
}

/// Returns the warning about old data, unless the status has it already. Pure.
pub fn of_old_data(cluster: &ZookeeperCluster, message: Option<&str>) -> Option<Warning> {
    let is_new = cluster.condition(OLD_DATA).is_none_or(|known| known["status"] != "True");
    message.filter(|_| is_new).map(|message| (OLD_DATA.to_owned(), message.to_owned()))
}

/// The warnings that hold for a cluster, with the time at which each was sent.
#[derive(Default)]
pub struct Sent(Vec<(Warning, Instant)>);

impl Sent {
    /// Records the present warnings, and returns those that have to be sent.
    pub fn due(&mut self, mut present: Vec<Warning>, now: Instant) -> Vec<Warning> {
        self.0.retain(|(warning, at)| present.contains(warning) && now.duration_since(*at) < REPEAT_AFTER);
        present.retain(|warning| self.0.iter().all(|(sent, _)| sent != warning));
        self.0.extend(present.iter().map(|warning| (warning.clone(), now)));
        present
    }
}

pub async fn send(recorder: &Recorder, cluster: &ZookeeperCluster, (reason, message): &Warning) {
    let owners = cluster.owner_references().iter().cloned().map(|owner| ObjectReference {
        api_version: Some(owner.api_version),
        kind: Some(owner.kind),
        name: Some(owner.name),
        uid: Some(owner.uid),
        namespace: cluster.namespace(),
        ..ObjectReference::default()
    });
    let note = format!("ZookeeperCluster {}: {message}", cluster.name_any());
    for object in Vec::from_iter(owners.chain([cluster.object_ref(&())])) {
        publish_at(recorder, &object, vec![event(EventType::Warning, reason, note.clone())]).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pravega::tests::with_condition;

    #[test]
    fn each_refusal_is_a_warning_but_a_temporary_failure_is_not() {
        let (stalled, refused) = (with_condition("Stalled", &[]), ["a".to_owned(), "b".to_owned()]);
        let warnings = of_refusals(Some(&Error::Spec("no".to_owned())), &refused, Some(&stalled));
        let reasons = Vec::from_iter(warnings.iter().map(|(reason, _)| reason.as_str()));
        assert_eq!(reasons, ["SpecUnusable", "ChangeRefused", "ChangeRefused", "Why"]);
        assert_eq!(of_refusals(Some(&Error::LeaseLost), &[], Some(&with_condition("Ready", &[]))), []);
    }

    #[test]
    fn a_warning_is_sent_when_it_begins_and_before_its_event_expires() {
        let (mut sent, start) = (Sent::default(), Instant::now());
        for (minute, present, expected) in
            [(0, "a", "a"), (1, "a", ""), (2, "ab", "b"), (30, "ab", "a"), (31, "b", ""), (31, "ab", "a")]
        {
            let present = present.chars().map(|it| (String::new(), it.to_string())).collect();
            let due = sent.due(present, start + Duration::from_secs(minute * 60));
            assert_eq!(String::from_iter(due.into_iter().map(|(_, message)| message)), expected, "{minute}");
        }
    }
}
