//! Observes an ensemble: reads its objects from the API server, and asks each member for its status.
//!
//! Nothing that a step depends on comes from a cache. A member that does not answer is missing from the result; no
//! value is assumed for it.

mod backoff;
mod backups;
mod external;
pub mod labels;
pub mod leadership;
pub mod placement;
pub mod pod_state;
pub mod policies;
pub mod rebuild;
mod recoveries;
mod volumes;

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use zke_admin::v1::{self, LeaderStatusResponse, StatusResponse};
use zke_api::{ExternalEndpoint, NAME_LABEL, ZkBackup};
use zke_net::tls::ClientIdentity;
use zke_plan::{Consent, ORDINALS_MAX, Resize};

use crate::admin::Member;
use crate::ensemble::claims::{is_initialized, retained_prefix};
use crate::ensemble::initial_data::chart::expect_nothing_to_move;
use crate::ensemble::initial_data::in_place::InPlace;
use crate::ensemble::initial_data::{self, Restoration, Sets};
pub use crate::ensemble::observe::backoff::Backoff;
pub use crate::ensemble::observe::backups::Backups;
use crate::ensemble::observe::placement::Placement;
use crate::ensemble::observe::policies::Policies;
use crate::ensemble::observe::volumes::Volumes;
use crate::error::Error;
use crate::job::objects::server;
use crate::kubernetes::warnings::Warnings;
use crate::kubernetes::{pages, pods};
use crate::model::ensemble::{Ensemble, MEMBERS_MAX};
use crate::model::ownership::{OfChart, Ownership};
use crate::model::too_old;

/// The result of one observation. [`Observation::observed`] turns it into the plan's input.
#[cfg_attr(test, derive(Default))]
pub struct Observation {
    pub stateful_set: Option<StatefulSet>,
    pub budget: Option<PodDisruptionBudget>,
    pub pods: BTreeMap<u32, Pod>,
    /// A message for each member whose pod is not in `pods` because it lacks labels.
    pub unlabelled: BTreeMap<u32, String>,
    pub claims: BTreeMap<u32, PersistentVolumeClaim>,
    /// Claims that do not belong to us but have the names of present or next members' claims. A StatefulSet uses them.
    pub taken: BTreeMap<u32, ObjectMeta>,
    /// The name prefixes of all claims with data of an ensemble of this name.
    pub retained_prefixes: Vec<String>,
    pub members: BTreeMap<u32, Member>,
    pub answers: BTreeMap<u32, StatusResponse>,
    /// The error of each member that did not answer.
    pub silent: BTreeMap<u32, String>,
    pub warnings: Warnings,
    pub restoration: Restoration,
    pub in_place: InPlace,
    /// The backups of this ensemble, including failed ones. `None` until they are known.
    pub backups: Option<Vec<ZkBackup>>,
    /// `None` if it is not known.
    pub rebuild: Option<rebuild::Rebuild>,
    /// The ordinal of the leader, and its answer.
    pub leader: Option<(u32, LeaderStatusResponse)>,
    pub volumes: Volumes,
    /// `None` if it is unknown, or an operation may still change it.
    pub placement: Option<Placement>,
    pub external: Option<ExternalEndpoint>,
    /// The consent to a recovery. It is read only while there is no leader.
    pub consent: Option<Consent>,
    /// The pods that may get the wanted template in place. Empty until that template is chosen.
    pub resizes: BTreeMap<u32, Resize>,
    /// A result of [`crate::ensemble::act::admission::examine`]: the pods that Kubernetes would refuse, and why.
    pub refusal: Option<(zke_plan::Refusal, String)>,
    /// The result of [`crate::ensemble::act::storage::lower_requests`]: why a request was not lowered.
    pub lowering_failure: Option<String>,
    /// The NetworkPolicies of the namespace. Empty until [`crate::ensemble::act::network_policies::ensure`] has
    /// listed them.
    pub policies: Policies,
    /// Whether a new StatefulSet is due, but the API server refuses it or an object that its pods need, or a claim is
    /// `taken`.
    pub is_next_set_refused: bool,
    /// A version of the members or of the spec that this operator does not run.
    pub too_old: Option<String>,
}

impl Observation {
    /// Whether the pods' template and the objects around the pods must not change.
    pub fn is_frozen(&self, ensemble: &Ensemble) -> bool {
        ensemble.spec.suspend || self.too_old.is_some()
    }

    /// Returns the member that a request of `zke` names, if its ticket is unused and the ensemble is not suspended.
    pub fn member_with_ticket(&self, ensemble: &Ensemble, pod: &str, ticket: u32) -> Option<Member> {
        let ordinal = ensemble.names.pod_ordinal(pod).filter(|_| !ensemble.spec.suspend)?;
        self.answers.get(&ordinal).filter(|answer| answer.close_ticket == ticket)?;
        self.members.get(&ordinal).cloned()
    }

    /// Makes an observation. `silences` are the members that did not answer earlier.
    pub async fn take(
        client: &Client,
        ensemble: &Ensemble,
        identity: &ClientIdentity,
        backups: &Backups,
        silences: &mut BTreeMap<u32, Backoff>,
    ) -> Result<Self, Error> {
        let names = &ensemble.names;
        let namespace = &names.namespace;
        let selector =
            names.selector().iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>();
        let ours = ListParams::default().labels(&selector.join(","));

        let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
        let budgets: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), namespace);
        let pod_api: Api<Pod> = Api::namespaced(client.clone(), namespace);
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
        let (set_name, budget_name) = (names.stateful_set(), names.budget());
        let named = ListParams::default().labels(&format!("{NAME_LABEL}={}", names.name));
        // If the API server is slow for one call, it is slow for all. Calls that do not depend on each other therefore
        // run at the same time.
        let (mut stateful_set, budget, pods, listed) = tokio::try_join!(
            async { sets.get_opt(&set_name).await.map_err(Error::kubernetes("reading the StatefulSet")) },
            async {
                budgets
                    .get_opt(&budget_name)
                    .await
                    .map_err(Error::kubernetes("reading the PodDisruptionBudget"))
            },
            async { pages::read(&pod_api, &ours).await.map_err(Error::kubernetes("listing the pods")) },
            async { pages::read(&claims, &named).await.map_err(Error::kubernetes("listing the claims")) },
        )?;
        let of_chart = stateful_set
            .take_if(|set| {
                ensemble.moves_from().is_some()
                    && ensemble.ownership(&set.metadata, None) == Ownership::Others
            })
            .map(Box::new);
        let has_served = listed.iter().any(is_initialized);
        Box::pin(expect_nothing_to_move(client, ensemble, stateful_set.as_ref(), has_served)).await?;
        let stateful_set = own(ensemble, "StatefulSet", stateful_set)?;
        if stateful_set.as_ref().is_some_and(|set| set.metadata.deletion_timestamp.is_some()) {
            return Err(Error::Predecessor { object: format!("StatefulSet {set_name}") });
        }
        let budget = own_budget(ensemble, budget)?;
        let set_uid = stateful_set.as_ref().and_then(|set| set.metadata.uid.as_deref());
        let retained_prefixes = listed.iter().filter_map(|claim| retained_prefix(ensemble, claim)).collect();
        let (claims, taken) = own_claims(&claims, listed.items, ensemble, stateful_set.as_ref()).await?;
        let mut pods = by_ordinal(pods.items, |pod| names.pod_ordinal(pod));
        // Pods without an owner count as ours: `kubectl delete statefulset --cascade=orphan` leaves them, and the next
        // StatefulSet adopts them.
        pods.retain(|_, pod| ensemble.ownership(&pod.metadata, set_uid) == Ownership::Ours);
        let seed = ensemble.status.operation.as_ref().and_then(|operation| operation.seed_member_id.as_ref());
        let seed = seed.and_then(|seed| seed.parse().ok());
        let target = pods.get(&0).map(|pod| initial_data::target(pod, claims.get(&0)));
        let (backups, sets) =
            (backups.of(ensemble), Sets { of_chart, own_uid: set_uid, own_claims: &claims });
        let (rebuild, restoration, warnings, (members, answers)) = tokio::join!(
            Box::pin(rebuild::Rebuild::read(client, ensemble, backups.as_deref())),
            Box::pin(Restoration::read(client, ensemble, seed, target, sets)),
            Warnings::read(client, namespace, stateful_set.as_ref(), &pods, &claims),
            ask_members(ensemble, identity, &pods, silences),
        );
        let restoration = restoration?;
        let chosen = answers.iter().find(|(_, answer)| seed.is_some_and(|seed| seed.0 == answer.member_id));
        let target = chosen
            .and_then(|(ordinal, _)| Some(initial_data::target(pods.get(ordinal)?, claims.get(ordinal))));
        // The leader is asked later, so its view is newer than the result of the safety backup.
        let in_place = Box::pin(InPlace::read(client, ensemble, target)).await?;
        let silent = silences.iter().map(|(ordinal, silence)| (*ordinal, silence.cause.clone())).collect();
        let versions = pods.iter().filter_map(|(ordinal, pod)| {
            let reported = answers.get(ordinal).map(|answer| answer.version.as_str());
            reported.or_else(|| too_old::version_of(ensemble, server(pod.spec.as_ref()?)?.image.as_ref()?))
        });
        let too_old = too_old::find(ensemble, versions);
        let mut observation = Self {
            stateful_set,
            budget,
            pods,
            unlabelled: BTreeMap::new(),
            claims,
            taken,
            retained_prefixes,
            members,
            answers,
            silent,
            warnings,
            restoration,
            in_place,
            backups,
            rebuild,
            leader: None,
            volumes: Volumes::default(),
            placement: None,
            external: None,
            consent: None,
            resizes: BTreeMap::new(),
            refusal: None,
            lowering_failure: None,
            policies: Policies::default(),
            is_next_set_refused: false,
            too_old,
        };
        observation.unlabelled = labels::read(&pod_api, names, observation.ordinals_without_pod()).await;
        (observation.volumes, observation.external, observation.placement) = tokio::join!(
            Volumes::read(client, ensemble, &observation),
            external::read(client, ensemble, &observation),
            placement::read(client, ensemble, &observation)
        );
        observation.ask_leader(ensemble).await;
        if observation.leader.is_none() {
            observation.consent = recoveries::consent(client, ensemble).await;
        }
        Ok(observation)
    }

    /// Asks the leader with the highest term for its view of the membership. It answers after its own read barrier.
    /// Leaders of other ensembles are ignored, also of the one from before a recovery.
    async fn ask_leader(&mut self, ensemble: &Ensemble) {
        let ours = ensemble.status.ensemble_id.as_ref();
        let leading = self
            .answers
            .iter()
            .filter(|(_, answer)| answer.role() == v1::Role::Leader && Some(&answer.ensemble_id) == ours);
        let Some(ordinal) = leading.max_by_key(|(_, answer)| answer.term).map(|(ordinal, _)| *ordinal) else {
            return;
        };
        let Some(member) = self.members.get_mut(&ordinal) else { return };
        let member_ids = self.answers.values().map(|answer| answer.member_id).collect();
        match member.leader_status(member_ids).await {
            Ok(answer) => self.leader = Some((ordinal, answer)),
            Err(error) => {
                tracing::debug!(
                    ensemble = ensemble.names.name,
                    error = error.chain(),
                    "cannot read the leader's view"
                );
            }
        }
    }

    /// Returns the replicas of the StatefulSet, but at most [`ORDINALS_MAX`].
    pub fn replicas(&self) -> Option<u32> {
        self.unbounded_replicas().map(|replicas| replicas.min(ORDINALS_MAX))
    }

    /// Returns the replicas of the StatefulSet. A user can set any number, so it must not be the bound of a loop.
    pub fn unbounded_replicas(&self) -> Option<u32> {
        let spec = self.stateful_set.as_ref()?.spec.as_ref()?;
        // For Kubernetes, a missing `replicas` means 1.
        Some(u32::try_from(spec.replicas.unwrap_or(1)).unwrap_or(0))
    }

    /// Returns the members of the StatefulSet whose pods were not found. A healthy ensemble has none.
    pub fn ordinals_without_pod(&self) -> Vec<u32> {
        let members = self.replicas().unwrap_or(0).min(MEMBERS_MAX);
        (0..members).filter(|ordinal| !self.pods.contains_key(ordinal)).collect()
    }

    /// The claims that the pods of the StatefulSet use.
    pub fn claims_in_use(&self) -> impl Iterator<Item = &PersistentVolumeClaim> {
        self.claims.range(..self.replicas().unwrap_or(0)).map(|(_, claim)| claim)
    }

    /// Returns the foreign claims that the StatefulSet would begin to use with this number of replicas.
    pub fn taken_by_new_pods(&self, replicas: u32) -> impl Iterator<Item = &ObjectMeta> {
        (self.replicas().unwrap_or(0)..replicas).filter_map(|ordinal| self.taken.get(&ordinal))
    }

    /// Returns the error for the first foreign claim that the StatefulSet already uses.
    pub fn foreign_claim_error(&self, ensemble: &Ensemble) -> Option<Error> {
        let (ordinal, _) = self.taken.range(..self.replicas()?).next()?;
        let names = &ensemble.names;
        Some(Error::ForeignClaim { claim: names.claim(*ordinal), ensemble: names.name.clone() })
    }
}

/// Returns the object if it belongs to the ensemble.
///
/// A foreign object with this name is an error for an ensemble that has not begun. Later, the object counts as missing:
/// the step that needs the name fails with a message, and everything else continues.
fn own<K: Resource>(ensemble: &Ensemble, kind: &str, object: Option<K>) -> Result<Option<K>, Error> {
    let Some(object) = object else { return Ok(None) };
    match ensemble.must_own(kind, object.meta(), None) {
        Ok(()) => Ok(Some(object)),
        Err(Error::NameTaken { .. }) if ensemble.has_begun() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the budget if it belongs to the ensemble. Another object with its name is an error only if the ensemble
/// needs a budget.
fn own_budget(
    ensemble: &Ensemble,
    budget: Option<PodDisruptionBudget>,
) -> Result<Option<PodDisruptionBudget>, Error> {
    let needed = ensemble.spec.pod_disruption_budget.enabled
        && ensemble.spec.replicas.max(ensemble.status.replicas.unwrap_or(0)) > 1;
    const KIND: &str = "PodDisruptionBudget";
    let found =
        own(ensemble, KIND, budget.filter(|it| ensemble.of_chart(KIND, &it.metadata) != Some(OfChart::Left)));
    if needed { found } else { Ok(found.unwrap_or_default()) }
}

/// Returns the claims of this ensemble among those `listed`, and foreign claims that have the names of the present
/// or next members' claims.
async fn own_claims(
    api: &Api<PersistentVolumeClaim>,
    listed: Vec<PersistentVolumeClaim>,
    ensemble: &Ensemble,
    set: Option<&StatefulSet>,
) -> Result<(BTreeMap<u32, PersistentVolumeClaim>, BTreeMap<u32, ObjectMeta>), Error> {
    const KIND: &str = "PersistentVolumeClaim";
    let names = &ensemble.names;
    let set_uid = set.and_then(|set| set.metadata.uid.as_deref());
    let mut claims = by_ordinal(listed, |claim| names.claim_ordinal(claim));
    claims.retain(|_, claim| ensemble.ownership(&claim.metadata, set_uid) == Ownership::Ours);
    let leaving = claims.values().find(|claim| claim.metadata.deletion_timestamp.is_some());
    if let Some(claim) = leaving.filter(|_| !ensemble.has_begun()) {
        return Err(Error::Predecessor { object: format!("{KIND} {}", claim.name_any()) });
    }

    let mut taken = BTreeMap::new();
    for ordinal in ordinals_without_claim(ensemble, set, &claims) {
        let found = api.get_metadata_opt(&names.claim(ordinal)).await;
        let Some(found) = found.map_err(Error::kubernetes("reading a claim"))? else { continue };
        if ensemble.ownership(&found.metadata, set_uid) != Ownership::Ours {
            taken.insert(ordinal, found.metadata);
        }
    }
    Ok((claims, taken))
}

/// Returns the present and next members that have none of our `claims`. Each costs one call; a healthy ensemble has none.
fn ordinals_without_claim(
    ensemble: &Ensemble,
    set: Option<&StatefulSet>,
    claims: &BTreeMap<u32, PersistentVolumeClaim>,
) -> Vec<u32> {
    let pods = set.and_then(|set| set.spec.as_ref()).map_or(0, |spec| spec.replicas.unwrap_or(1));
    let latched = ensemble.status.operation.as_ref().map_or(0, |operation| operation.replicas);
    // A user can scale the StatefulSet to any number, so its pods count only up to the largest ensemble.
    let members = u32::try_from(pods).unwrap_or(0).min(MEMBERS_MAX).max(ensemble.spec.replicas).max(latched);
    (0..members).filter(|ordinal| !claims.contains_key(ordinal)).collect()
}

/// Asks all members at the same time, except those that recently did not answer.
async fn ask_members(
    ensemble: &Ensemble,
    identity: &ClientIdentity,
    pods: &BTreeMap<u32, Pod>,
    silences: &mut BTreeMap<u32, Backoff>,
) -> (BTreeMap<u32, Member>, BTreeMap<u32, StatusResponse>) {
    let asked = Instant::now();
    let to_ask: Vec<_> = pods
        .iter()
        .filter_map(|(ordinal, pod)| {
            let address = pod.status.as_ref()?.pod_ip.as_deref()?;
            // A pod that is being deleted may still answer, but its answer says nothing about the next pod of this
            // member.
            let stays = pod.metadata.deletion_timestamp.is_none();
            stays.then_some((*ordinal, pod, address))
        })
        .collect();
    silences.retain(|ordinal, _| to_ask.iter().any(|(present, ..)| present == ordinal));
    let answers = to_ask.into_iter().filter(|(ordinal, pod, _)| {
        let version = pod.metadata.resource_version.as_deref();
        !silences.get(ordinal).is_some_and(|silence| silence.is_active(version, asked))
    });
    let answers = answers.map(|(ordinal, pod, address)| async move {
        let answer = Member::ask(&ensemble.names, &pod.name_any(), address, identity).await;
        (ordinal, pod, answer, Instant::now())
    });
    let answers = join_all(answers).await;
    let mut members = BTreeMap::new();
    let mut statuses = BTreeMap::new();
    for (ordinal, pod, answer, now) in answers {
        match answer {
            Ok((member, answer)) => {
                silences.remove(&ordinal);
                members.insert(ordinal, member);
                statuses.insert(ordinal, answer);
            }
            Err(error) => {
                tracing::debug!(
                    ensemble = ensemble.names.name,
                    error = error.chain(),
                    "a member did not answer the status call"
                );
                let seen = (pod.metadata.resource_version.clone(), pods::is_ready(pod));
                let silence = Backoff::new(silences.get(&ordinal), seen, error.cause(), asked, now);
                silences.insert(ordinal, silence);
            }
        }
    }
    (members, statuses)
}

fn by_ordinal<K: Resource>(objects: Vec<K>, ordinal: impl Fn(&str) -> Option<u32>) -> BTreeMap<u32, K> {
    objects.into_iter().filter_map(|object| Some((ordinal(&object.name_any())?, object))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ensemble() -> Ensemble {
        let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, \
                        metadata: {name: shop, namespace: retail, uid: u}, spec: {replicas: 3, storage: {size: 5Gi}}}";
        Ensemble::resolve(crate::tests::from_yaml(manifest).unwrap())
    }

    fn set_of_three() -> StatefulSet {
        crate::tests::from_yaml("{spec: {replicas: 3, selector: {}, template: {}}}").unwrap()
    }

    #[test]
    fn a_claim_is_read_by_name_only_if_a_member_has_none_of_ours() {
        let (ensemble, set) = (ensemble(), set_of_three());
        let mut claims: BTreeMap<u32, _> =
            (0..3).map(|ordinal| (ordinal, PersistentVolumeClaim::default())).collect();
        assert!(ordinals_without_claim(&ensemble, Some(&set), &claims).is_empty());
        claims.remove(&1);
        assert_eq!(ordinals_without_claim(&ensemble, Some(&set), &claims), [1]);
    }

    #[test]
    fn a_foreign_claim_in_use_is_reported_and_does_not_block_scaling() {
        let taken = |ordinal: u32| Observation {
            stateful_set: Some(set_of_three()),
            taken: [(ordinal, ObjectMeta::default())].into(),
            ..Observation::default()
        };
        let (in_use, next) = (taken(1), taken(3));
        let message = in_use.foreign_claim_error(&ensemble()).unwrap().to_string();
        assert!(message.starts_with("PersistentVolumeClaim data-shop-1 is in use"), "{message}");
        assert!(next.foreign_claim_error(&ensemble()).is_none());
        for (replicas, blocking) in [(0, 0), (3, 0), (5, 1)] {
            assert_eq!(in_use.taken_by_new_pods(replicas).count(), 0);
            assert_eq!(next.taken_by_new_pods(replicas).count(), blocking);
        }
    }

    #[test]
    fn huge_counts_in_the_stateful_set_and_the_status_are_bounded() {
        let time = "'2027-01-01T00:00:00Z'";
        let manifest = format!(
            "{{metadata: {{name: shop}}, spec: {{replicas: 3, storage: {{size: 5Gi}}}}, status: {{replicas: 9000, \
             operation: {{type: Adopt, replicas: 9000, specGeneration: 1, startedAt: {time}, deadline: {time}, attempts: 0}}}}}}"
        );
        let ensemble = Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap());
        assert_eq!(ensemble.status.replicas, Some(32));
        assert_eq!(ordinals_without_claim(&ensemble, None, &BTreeMap::new()).len(), 32);

        let set = crate::tests::from_yaml("{spec: {replicas: 9000, selector: {}, template: {}}}").unwrap();
        let observation = Observation { stateful_set: Some(set), ..Observation::default() };
        assert_eq!(observation.replicas(), Some(32));
        let template = crate::ensemble::plan::template::WantedTemplate::of_spec(&ensemble);
        let (clocks, now) = (pod_state::PodClocks::default(), (Instant::now(), jiff::Timestamp::UNIX_EPOCH));
        let observed = observation.observed(&ensemble, &template, zke_plan::EnsembleId(1), &clocks, now);
        assert_eq!(observed.stateful_set, Some(9000));
    }
}
