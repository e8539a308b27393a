//! Reads the problems that only events report: why the API server refuses pods, why a claim has no volume, and why the
//! containers of a pod are not created. Events are read only while a pod or a volume is missing.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};

use crate::kubernetes::FIELD_MANAGER;

pub const OF_PODS: &[&str] = &["FailedCreate"];
const OF_CLAIMS: &[&str] = &["ProvisioningFailed", "FailedBinding"];
pub const OF_CONTAINERS: &[&str] = &["FailedAttachVolume", "FailedMount", "FailedCreatePodSandBox"];
/// The maximum number of events read about one object. Kubernetes combines equal events, and deletes them after an
/// hour.
const EVENTS_MAX: u32 = 200;

#[derive(Clone, Debug, Default)]
pub struct Warnings {
    /// The reason why the StatefulSet's controller could not create a pod, according to the newest event. For a pod
    /// that stays missing, the refusal of a dry run replaces it.
    pub pods: Option<String>,
    /// Warnings by ordinal: why a claim has no volume, or why the containers of a pod are not created. If several
    /// members wait for the same thing, only one is listed.
    pub members: BTreeMap<u32, String>,
}

impl Warnings {
    /// Reads the events. Best effort: a status without these texts is better than none.
    pub async fn read(
        client: &Client,
        namespace: &str,
        set: Option<&StatefulSet>,
        pods: &BTreeMap<u32, Pod>,
        claims: &BTreeMap<u32, PersistentVolumeClaim>,
    ) -> Self {
        let api: Api<Event> = Api::namespaced(client.clone(), namespace);
        let mut read = Self::default();
        if let Some(set) = set.filter(|set| lacks_any(set, pods)) {
            let mut events = about(&api, set).await;
            read.pods = newest(&events, OF_PODS, last_change(set));
            if read.pods.is_none() && lacks_any(set, claims) {
                // The refusal of a claim does not depend on the pod template, and Kubernetes may not repeat it for minutes.
                events.retain(|event| event.message.as_ref().is_some_and(|said| said.contains(" Claim ")));
                read.pods = newest(&events, OF_PODS, None);
            }
        }
        if let Some((ordinal, pod)) = pods.iter().find(|(_, pod)| lacks_containers(pod)) {
            let said = newest(&about(&api, pod).await, OF_CONTAINERS, None);
            read.members.extend(said.map(|said| (*ordinal, said)));
        }
        let pending = claims.iter().find(|(ordinal, claim)| {
            let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
            phase == Some("Pending") && pods.contains_key(ordinal)
        });
        if let Some((ordinal, claim)) = pending {
            let said = newest(&about(&api, claim).await, OF_CLAIMS, None);
            read.members.extend(said.map(|said| (*ordinal, format!("claim without a volume: {said}"))));
        }
        read
    }
}

/// Whether the pod or the claim of a member is missing from `objects`.
fn lacks_any<K>(set: &StatefulSet, objects: &BTreeMap<u32, K>) -> bool {
    let wanted = set.spec.as_ref().map_or(0, |spec| spec.replicas.unwrap_or(1));
    (0..u32::try_from(wanted).unwrap_or(0)).any(|ordinal| !objects.contains_key(&ordinal))
}

/// Whether the node is still preparing the volumes and the network for the pod. If that fails, the pod itself does not
/// show why.
pub fn lacks_containers(pod: &Pod) -> bool {
    let containers = pod.status.as_ref().and_then(|status| status.container_statuses.as_ref());
    let mut waiting = containers.into_iter().flatten().filter_map(|it| it.state.as_ref()?.waiting.as_ref());
    pod.metadata.deletion_timestamp.is_none()
        && waiting.any(|waiting| waiting.reason.as_deref() == Some("ContainerCreating"))
}

pub async fn about<K: Resource<DynamicType = ()>>(api: &Api<Event>, object: &K) -> Vec<Event> {
    let uid = object.meta().uid.as_deref().unwrap_or_default();
    let params = ListParams::default().fields(&format!("involvedObject.uid={uid}")).limit(EVENTS_MAX);
    match api.list(&params).await {
        Ok(events) => events.items,
        Err(error) => {
            tracing::debug!(object = object.name_any(), %error, "cannot read the events of an object");
            Vec::new()
        }
    }
}

/// Returns when we last changed the StatefulSet. A refusal from before that says nothing about the present template.
fn last_change(set: &StatefulSet) -> Option<Timestamp> {
    let ours = set.managed_fields().iter().filter(|entry| {
        entry.manager.as_deref() == Some(FIELD_MANAGER)
            && entry.subresource.as_deref().unwrap_or("").is_empty()
    });
    ours.filter_map(|entry| entry.time.as_ref()).map(|time| time.0).max()
}

pub fn newest(events: &[Event], reasons: &[&str], after: Option<Timestamp>) -> Option<String> {
    let told = events.iter().filter(|event| {
        event.reason.as_deref().is_some_and(|reason| reasons.contains(&reason)) && time(event) >= after
    });
    told.max_by_key(|event| time(event))?.message.clone()
}

fn time(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let known = [
        series.map(|time| time.0),
        event.last_timestamp.as_ref().map(|time| time.0),
        event.event_time.as_ref().map(|time| time.0),
    ];
    known.into_iter().flatten().max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_refusal_of_the_current_template_is_reported() {
        let events: Vec<Event> = crate::tests::from_yaml(
            r"
- {metadata: {}, involvedObject: {}, reason: FailedCreate, message: quota, lastTimestamp: '2027-01-15T08:00:09Z'}
- {metadata: {}, involvedObject: {}, reason: FailedCreate, message: limit, lastTimestamp: '2027-01-15T08:00:12Z'}
- {metadata: {}, involvedObject: {}, reason: SuccessfulCreate, message: made, lastTimestamp: '2027-01-15T08:00:20Z'}
",
        )
        .unwrap();
        let set: StatefulSet = crate::tests::from_yaml(
            r"
metadata:
  managedFields:
  - {manager: zke-operator, operation: Apply, time: '2027-01-15T08:00:10Z'}
  - {manager: kube-controller-manager, operation: Update, subresource: status, time: '2027-01-15T09:00:00Z'}
spec: {replicas: 3, selector: {}, template: {}}
",
        )
        .unwrap();
        let told = |after| newest(&events, OF_PODS, after);
        assert_eq!(told(last_change(&set)).as_deref(), Some("limit"));
        assert_eq!(told(Some("2027-01-15T08:00:13Z".parse().unwrap())), None);
        assert!(lacks_any(&set, &BTreeMap::from([(0, Pod::default()), (2, Pod::default())])));
        let pods = |ordinals: [u32; 3]| BTreeMap::from(ordinals.map(|ordinal| (ordinal, Pod::default())));
        assert!(lacks_any(&set, &pods([0, 2, 3])), "a surplus pod does not replace a missing one");
        assert!(!lacks_any(&set, &pods([0, 1, 2])));
        let preparing = "{metadata: {}, status: {containerStatuses: [{name: zkd, image: i, imageID: '', ready: false, \
                         restartCount: 0, state: {waiting: {reason: ContainerCreating}}}]}}";
        assert!(lacks_containers(&crate::tests::from_yaml(preparing).unwrap()));
        assert!(!lacks_containers(&Pod::default()));
    }

    #[tokio::test]
    async fn the_refusal_of_a_missing_claim_is_reported_also_after_a_change_of_the_template() {
        let set = "{metadata: {managedFields: [{manager: zke-operator, time: '2027-01-15T08:00:10Z'}]}, \
                   spec: {replicas: 1, selector: {}, template: {}}}";
        let set: StatefulSet = crate::tests::from_yaml(set).unwrap();
        let of_claim = "create Claim data-zk-0 for Pod zk-0 in StatefulSet zk failed error: exceeded quota";
        let of_pod = "create Pod zk-0 in StatefulSet zk failed error: exceeded quota";
        for (message, claims, is_told) in [(of_claim, 0, true), (of_claim, 1, false), (of_pod, 0, false)] {
            let client = crate::kubernetes::fake_api::client(serde_json::json!({"events": [{
                "metadata": {}, "involvedObject": {}, "reason": "FailedCreate", "message": message,
                "lastTimestamp": "2027-01-15T08:00:09Z",
            }]}));
            let claims = (0..claims).map(|ordinal| (ordinal, PersistentVolumeClaim::default())).collect();
            let read = Warnings::read(&client, "retail", Some(&set), &BTreeMap::new(), &claims).await;
            assert_eq!(read.pods.as_deref(), is_told.then_some(message));
        }
    }
}
