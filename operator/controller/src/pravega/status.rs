//! The status of a ZookeeperCluster, with the fields and conditions of pravega's operator. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde_json::{Value, json};
use zke_api::MemberState;
use zke_api::condition::{self, condition};
use zke_plan::OperationKind;

use super::objects::ZookeeperCluster;
use super::old_data::OLD_DATA;
use crate::error::Error;
use crate::kubernetes::conditions::keep_unchanged;
use crate::model::ensemble::Ensemble;

pub fn next(
    cluster: &ZookeeperCluster,
    ensemble: Option<&Ensemble>,
    ignored: &[String],
    old_data: Option<String>,
    error: Option<&Error>,
    now: Timestamp,
) -> Value {
    let mut status = json!(cluster.status.as_object().cloned().unwrap_or_default());
    let members = |is_ready: bool| -> Vec<_> {
        let all = ensemble.iter().flat_map(|it| &it.status.members);
        all.filter(|member| (member.state == MemberState::InSync) == is_ready)
            .map(|member| &member.name)
            .collect()
    };
    // A hibernated ensemble is Ready without a pod.
    let pods_are_ready = ensemble.is_some_and(Ensemble::is_ready) && !members(true).is_empty();
    let failure =
        error.map(|error| (error.reason().to_owned(), error.chain())).or(ensemble.and_then(stalled));
    let mut conditions = [
        ("PodsReady", pods_are_ready, ensemble.and_then(|it| known(it, condition::READY)).map(said)),
        ("Upgrading", ensemble.is_some_and(|it| it.is_in(OperationKind::Update)), None),
        ("Error", failure.is_some(), failure),
        ("FieldsIgnored", !ignored.is_empty(), Some((String::new(), ignored.join(", ")))),
        (OLD_DATA, old_data.is_some(), old_data.map(|message| ("ClusterCreatedAgain".to_owned(), message))),
    ]
    .map(|(type_, holds, said)| {
        let (reason, message) = said.unwrap_or_default();
        condition(type_, holds, &reason, message, None, Time(now))
    });
    keep_unchanged(
        &serde_json::from_value::<Vec<_>>(status["conditions"].take()).unwrap_or_default(),
        &mut conditions,
    );
    status["conditions"] = json!(conditions);

    status["members"] = json!({"ready": members(true), "unready": members(false)});
    // The hook of pravega's chart waits until this count and the version equal those of the spec.
    status["readyReplicas"] = json!(cluster.replicas().min(members(true).len() as u64));
    // Until then, `replicas` is the number of old servers, which the import needs.
    if let Some(ensemble) = ensemble.filter(|it| it.is_initialized()) {
        let (own, endpoints) = (&ensemble.status, ensemble.status.endpoints.as_ref());
        status["replicas"] = json!(own.replicas.unwrap_or_default());
        status["currentVersion"] = json!(
            cluster.spec["image"]["tag"].as_str().or(own.current_version.as_deref()).unwrap_or_default()
        );
        status["internalClientEndpoint"] = json!(endpoints.map_or("", |it| &it.client));
        // Solr's operator compares with this text.
        status["externalClientEndpoint"] =
            json!(endpoints.and_then(|it| it.external.as_ref()).map_or("N/A", |it| &it.client));
    }
    status
}

/// Returns the reason and the message of an ensemble that cannot reach its spec.
pub fn stalled(ensemble: &Ensemble) -> Option<(String, String)> {
    known(ensemble, condition::STALLED).filter(|it| it.status == "True").map(said)
}

fn known<'a>(ensemble: &'a Ensemble, type_: &str) -> Option<&'a Condition> {
    ensemble.status.conditions.iter().find(|it| it.type_ == type_)
}

fn said(condition: &Condition) -> (String, String) {
    (condition.reason.clone(), condition.message.clone())
}
