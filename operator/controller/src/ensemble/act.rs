//! Makes the changes in the cluster and on the members.
//!
//! [`Actor`] carries out one step of the plan. The change is made only if the values that the step expects, such as a
//! uid or a term, are still current. The public modules also maintain objects without a step.

pub mod access;
pub mod admission;
pub mod balance;
pub mod chart_checks;
mod disks;
pub mod end_session;
mod live_settings;
pub mod missing_pods;
pub mod monitoring;
pub mod network_policies;
pub mod passive;
mod pods;
pub mod resize;
pub mod set_renewal;
pub mod storage;

use std::collections::BTreeSet;
use std::time::Instant;

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodTemplateSpec};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, Patch, Preconditions};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tonic::Code;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{
    AddLearnerRequest, BootstrapRequest, ChangeVotersRequest, JoinRequest, Member as AdminMember,
    RaiseApplyLevelRequest, SetServingRequest, TakeControlRequest, TransferLeadershipRequest,
};
use zke_api::{
    ENSEMBLE_ID_ANNOTATION, FORMER_IDS_ANNOTATION, INITIALIZED_ANNOTATION, RESTORED_FROM_ANNOTATION,
};
use zke_plan::{ClaimMark, EnsembleId, MemberId, OperationKind, Revision, Step};

use crate::admin::Member;
use crate::ensemble::build;
use crate::ensemble::claims::next_former_ids;
use crate::ensemble::initial_data::chart::Move;
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::error::Error;
use crate::kubernetes::apply::patch_params;
use crate::model::ensemble::Ensemble;
use crate::model::ownership::apply;
use crate::runtime::lease::LeaseValidity;

pub struct Actor<'a> {
    pub client: &'a Client,
    pub ensemble: &'a Ensemble,
    pub template: &'a WantedTemplate,
    pub observation: &'a mut Observation,
    /// Our control epoch, if we have already taken control of the ensemble.
    pub control_epoch: &'a mut Option<u64>,
    pub holder: &'a str,
    pub held: &'a LeaseValidity,
    /// The time from which the observation is too old for a step.
    pub outdated_at: Instant,
}

impl Actor<'_> {
    /// Takes `step` once. Does nothing for steps that only change the latch.
    ///
    /// # Errors
    /// If the step failed, or if its result is unknown. The next observation shows the result.
    pub async fn act(&mut self, step: &Step) -> Result<(), Error> {
        let result = match step {
            Step::CheckArchive => {
                self.observation.restoration.check_archive(self.client, self.ensemble).await
            }
            Step::Restore { ordinal, member_id, ensemble_id }
                if self.ensemble.is_in(OperationKind::Restore) =>
            {
                // The new ensemble counts control epochs from zero.
                *self.control_epoch = None;
                let in_place = &self.observation.in_place;
                in_place.restore(self.client, self.ensemble, *ordinal, *member_id, *ensemble_id).await
            }
            Step::Restore { ordinal, member_id, ensemble_id } => {
                let restoration = &self.observation.restoration;
                let pod = self.observation.pods.get(ordinal);
                let ip = pod.and_then(|pod| pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok());
                restoration
                    .restore(self.client, self.ensemble, (*ordinal, ip), *member_id, *ensemble_id)
                    .await
            }
            Step::PrepareMove => self.chart()?.preparation.begin(self.client, self.ensemble).await,
            Step::StopChart { uid } => self.delete_set(uid, DeleteParams::background()).await,
            Step::SealChart => self.chart()?.seal(self.client, self.ensemble).await,
            Step::MarkChartClaims { ensemble_id } => {
                self.chart()?.mark(self.client, self.ensemble, *ensemble_id).await
            }
            Step::Begin(_) | Step::AbandonCopy | Step::Finish { .. } => Ok(()),
            Step::PutBack { good, .. } => self.restore_template(good).await,
            Step::RenewPod { ordinal, uid } => self.delete_pod(*ordinal, uid).await,
            Step::RemovePod { removal, by } => self.remove_pod(removal, *by).await,
            Step::SetReplicas { to, .. } => self.set_replicas(*to).await,
            Step::MarkClaims { claims, ensemble_id, initialized } => {
                self.mark_claims(claims, *ensemble_id, *initialized).await
            }
            Step::SetBudget { min_available } => self.set_budget(*min_available).await,
            Step::DeleteClaim { ordinal, uid } => self.delete_claim(*ordinal, uid).await,
            Step::DeleteStatefulSet { uid } => self.delete_set(uid, DeleteParams::background()).await,
            Step::RecreateStatefulSet { uid } => self.delete_set(uid, DeleteParams::orphan()).await,
            Step::Discard(discard) => self.discard(discard).await,
            Step::SetAside { ordinal, member_id } => self.set_aside(*ordinal, *member_id).await,
            Step::Recover { ordinal, member_id, ensemble_id } => {
                self.recover(*ordinal, *member_id, *ensemble_id).await
            }
            Step::ResizePod { ordinal, .. } => self.resize_pod(*ordinal).await,
            Step::MarkResized { ordinal, revision, .. } => self.mark_resized(*ordinal, revision).await,
            Step::RaiseApplyLevel { to } => self.raise_apply_level(*to).await,
            Step::Bootstrap { ordinal, member_id, ensemble_id } => {
                self.bootstrap(*ordinal, *member_id, *ensemble_id).await
            }
            Step::Join { ordinal, member_id, ensemble_id } => {
                self.join(*ordinal, *member_id, *ensemble_id).await
            }
            Step::AddLearner { ordinal, member_id, config_index } => {
                self.add_learner(*ordinal, *member_id, *config_index).await
            }
            Step::ChangeVoters { config_index, voters, retire } => {
                self.change_voters(*config_index, voters, retire).await
            }
            Step::TransferLeadership { to, term } => self.transfer_leadership(*to, *term).await,
            Step::SetServing | Step::StopServing => self.set_serving(step).await,
            Step::CreateSafetyBackup => {
                self.observation.in_place.create_safety_backup(self.client, self.ensemble).await
            }
        };
        let may_be_outdated = match &result {
            // Our control epoch may be outdated.
            Err(Error::Refused { source, .. }) => source.code() == Code::FailedPrecondition,
            // The call may still arrive late. If we take a new epoch, the leader refuses it.
            Err(Error::Silent { .. }) => true,
            _ => false,
        };
        if may_be_outdated {
            *self.control_epoch = None;
        }
        result
    }

    /// Writes the number of replicas. The precondition is the version that was observed, because the plan's decision is
    /// valid only for that one.
    async fn set_replicas(&self, replicas: u32) -> Result<(), Error> {
        for claim in self.observation.taken_by_new_pods(replicas) {
            self.ensemble.must_own("PersistentVolumeClaim", claim, None)?;
        }
        let live = self.observation.stateful_set.as_ref();
        let mut set = build::stateful_set::next(self.ensemble, self.template, replicas, self.observation);
        set.metadata.resource_version = live.and_then(ResourceExt::resource_version);
        set.metadata.uid = live.and_then(ResourceExt::uid);
        apply(self.client, self.ensemble, &set).await.map(drop)
    }

    /// Restores exactly the template that the StatefulSet's controller keeps as `good`, as `kubectl rollout undo` does.
    /// Applying our own template would not undo changes by other clients, for example the annotation of
    /// `kubectl rollout restart`.
    ///
    /// A webhook may make the same change again. That counts as a failure, so that the next attempt waits: otherwise
    /// the template would be restored again and again without a pause.
    async fn restore_template(&self, good: &Revision) -> Result<(), Error> {
        let namespace = &self.ensemble.names.namespace;
        let revisions: Api<ControllerRevision> = Api::namespaced(self.client.clone(), namespace);
        let kept = revisions.get_opt(&good.0).await;
        let kept = kept.map_err(Error::kubernetes("reading the last good pod template"))?;
        // The stored patch already contains the directive to replace the whole template.
        let template = kept.and_then(|kept| kept.data?.0.pointer("/spec/template").cloned());
        let Some((set, template)) = self.observation.stateful_set.as_ref().zip(template) else {
            return Ok(());
        };
        let patch = json!({"metadata": {"uid": set.uid()}, "spec": {"template": template}});
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), namespace);
        let params = patch_params();
        let patched = api.patch(&set.name_any(), &params, &Patch::Strategic(patch)).await;
        let patched = patched.map_err(Error::kubernetes("restoring the last good pod template"))?;
        if is_template(&patched, &template) {
            Ok(())
        } else {
            Err(Error::TemplateOverridden { set: set.name_any() })
        }
    }

    async fn mark_claims(
        &self,
        claims: &[ClaimMark],
        ensemble_id: EnsembleId,
        initialized: bool,
    ) -> Result<(), Error> {
        let api: Api<PersistentVolumeClaim> =
            Api::namespaced(self.client.clone(), &self.ensemble.names.namespace);
        let mut annotations = json!({
            ENSEMBLE_ID_ANNOTATION: ensemble_id.to_string(),
            INITIALIZED_ANNOTATION: initialized.to_string(),
        });
        match &self.observation.restoration.source {
            // New claims inherit the mark of the other claims. A null value removes the mark of an earlier ensemble
            // from a claim that is reused.
            None => {
                let mut ours =
                    self.observation.claims.values().filter(|claim| self.ensemble.has_marked(*claim));
                let mark = ours.find_map(|claim| claim.annotations().get(RESTORED_FROM_ANNOTATION));
                annotations[RESTORED_FROM_ANNOTATION] = json!(mark);
            }
            Some(source) => {
                if let Some(mark) = source.mark() {
                    annotations[RESTORED_FROM_ANNOTATION] = mark.into();
                }
            }
        }
        for mark in claims {
            let seen = self.observation.claims.get(&mark.ordinal);
            annotations[FORMER_IDS_ANNOTATION] =
                json!(seen.and_then(|claim| next_former_ids(self.ensemble, claim)));
            let patch = json!({"metadata": {
                "uid": mark.uid,
                "resourceVersion": seen.and_then(ResourceExt::resource_version),
                "annotations": annotations,
            }});
            let params = patch_params();
            api.patch(&self.ensemble.names.claim(mark.ordinal), &params, &Patch::Merge(patch))
                .await
                .map_err(Error::kubernetes("marking a claim"))?;
        }
        Ok(())
    }

    async fn set_budget(&self, min_available: Option<u32>) -> Result<(), Error> {
        if let Some(min_available) = min_available {
            let budget = build::budget::budget(self.ensemble, min_available);
            return apply(self.client, self.ensemble, &budget).await.map(drop);
        }
        let api: Api<PodDisruptionBudget> =
            Api::namespaced(self.client.clone(), &self.ensemble.names.namespace);
        let uid = self.observation.budget.as_ref().and_then(ResourceExt::uid);
        let params = DeleteParams::default().preconditions(Preconditions { uid, resource_version: None });
        api.delete(&self.ensemble.names.budget(), &params)
            .await
            .map(drop)
            .map_err(Error::kubernetes("deleting the PodDisruptionBudget"))
    }

    async fn delete_claim(&self, ordinal: u32, uid: &str) -> Result<(), Error> {
        let api: Api<PersistentVolumeClaim> =
            Api::namespaced(self.client.clone(), &self.ensemble.names.namespace);
        let seen = self.observation.claims.get(&ordinal).and_then(ResourceExt::resource_version);
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid: Some(uid.to_owned()), resource_version: seen });
        let name = self.ensemble.names.claim(ordinal);
        let deleted = api.delete(&name, &params).await;
        deleted.map(drop).map_err(Error::kubernetes(format!("deleting PersistentVolumeClaim {name}")))
    }

    async fn delete_set(&self, uid: &str, params: DeleteParams) -> Result<(), Error> {
        let names = &self.ensemble.names;
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), &names.namespace);
        let seen = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let params = params.preconditions(seen);
        let deleted = api.delete(&names.stateful_set(), &params).await;
        deleted.map(drop).map_err(Error::kubernetes("deleting the StatefulSet"))
    }

    async fn bootstrap(
        &mut self,
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    ) -> Result<(), Error> {
        let AdminMember { pod, peer_address, .. } = self.admin_member(ordinal, member_id);
        let request = BootstrapRequest {
            ensemble_id: ensemble_id.to_string(),
            expect_member_id: member_id.0,
            pod,
            peer_address,
        };
        let member = self.member(ordinal, "Bootstrap")?;
        member
            .change("Bootstrap", |mut client| async move { client.bootstrap(request).await })
            .await
            .map(drop)
    }

    async fn join(
        &mut self,
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    ) -> Result<(), Error> {
        let request = JoinRequest { ensemble_id: ensemble_id.to_string(), expect_member_id: member_id.0 };
        let member = self.member(ordinal, "Join")?;
        member.change("Join", |mut client| async move { client.join(request).await }).await.map(drop)
    }

    async fn add_learner(
        &mut self,
        ordinal: u32,
        member_id: MemberId,
        config_index: u64,
    ) -> Result<(), Error> {
        let request = AddLearnerRequest {
            control_epoch: self.control_epoch().await?,
            expect_config_index: config_index,
            member: Some(self.admin_member(ordinal, member_id)),
        };
        let leader = self.leader("AddLearner")?;
        leader
            .change("AddLearner", |mut client| async move { client.add_learner(request).await })
            .await
            .map(drop)
    }

    async fn change_voters(
        &mut self,
        config_index: u64,
        voters: &BTreeSet<MemberId>,
        retire: &BTreeSet<MemberId>,
    ) -> Result<(), Error> {
        let request = ChangeVotersRequest {
            control_epoch: self.control_epoch().await?,
            expect_config_index: config_index,
            voter_member_ids: voters.iter().map(|id| id.0).collect(),
            retire_member_ids: retire.iter().map(|id| id.0).collect(),
        };
        let leader = self.leader("ChangeVoters")?;
        let call = |mut client: AdminClient<_>| async move { client.change_voters(request).await };
        leader.change("ChangeVoters", call).await.map(drop)
    }

    async fn transfer_leadership(&mut self, to: MemberId, term: u64) -> Result<(), Error> {
        let request = TransferLeadershipRequest {
            control_epoch: self.control_epoch().await?,
            expect_term: term,
            to_member_id: to.0,
        };
        let leader = self.leader("TransferLeadership")?;
        let call = |mut client: AdminClient<_>| async move { client.transfer_leadership(request).await };
        leader.change("TransferLeadership", call).await.map(drop)
    }

    async fn set_serving(&mut self, step: &Step) -> Result<(), Error> {
        let request = SetServingRequest {
            control_epoch: self.control_epoch().await?,
            serving: *step == Step::SetServing,
        };
        let leader = self.leader("SetServing")?;
        leader.change("SetServing", |mut client| async move { client.set_serving(request).await }).await?;
        if request.serving && (self.ensemble.is_initialized() || self.ensemble.moves_from().is_some()) {
            self.request_probes().await;
        }
        Ok(())
    }

    async fn raise_apply_level(&mut self, to: u32) -> Result<(), Error> {
        let request = RaiseApplyLevelRequest { control_epoch: self.control_epoch().await?, to };
        let leader = self.leader("RaiseApplyLevel")?;
        let call = |mut client: AdminClient<_>| async move { client.raise_apply_level(request).await };
        leader.change("RaiseApplyLevel", call).await.map(drop)
    }

    /// Returns the control epoch for calls that change the ensemble. The leader refuses calls with an earlier
    /// operator's epoch.
    async fn control_epoch(&mut self) -> Result<u64, Error> {
        if let Some(epoch) = *self.control_epoch {
            return Ok(epoch);
        }
        let request = TakeControlRequest { holder: self.holder.to_owned() };
        let leader = self.leader("TakeControl")?;
        let call = |mut client: AdminClient<_>| async move { client.take_control(request).await };
        let epoch = leader.change("TakeControl", call).await?.control_epoch;
        *self.control_epoch = Some(epoch);
        // An operator that was paused before the call has now taken a newer epoch than its successor. The leader would
        // accept its old step.
        if !self.held.is_held() {
            return Err(Error::LeaseLost);
        }
        if Instant::now() >= self.outdated_at {
            return Err(Error::ObservationOutdated);
        }
        Ok(epoch)
    }

    fn chart(&self) -> Result<&Move, Error> {
        let gone = || Error::ArchiveGone { ensemble: self.ensemble.names.name.clone() };
        self.observation.restoration.chart.as_ref().ok_or_else(gone)
    }

    fn admin_member(&self, ordinal: u32, member_id: MemberId) -> AdminMember {
        let names = &self.ensemble.names;
        let pod = names.pod(ordinal);
        AdminMember { member_id: member_id.0, peer_address: names.peer_address(&pod), pod }
    }

    fn leader(&mut self, call: &'static str) -> Result<&mut Member, Error> {
        let ordinal = self.observation.leader.as_ref().map_or(u32::MAX, |(ordinal, _)| *ordinal);
        self.member(ordinal, call)
    }

    fn member(&mut self, ordinal: u32, call: &'static str) -> Result<&mut Member, Error> {
        let pod = self.ensemble.names.pod(ordinal);
        self.observation.members.get_mut(&ordinal).ok_or_else(|| Error::Silent {
            call,
            pod,
            source: "the member was missing from the last observation".into(),
        })
    }
}

/// Whether the set has this template, in the form that a ControllerRevision keeps.
fn is_template(set: &StatefulSet, kept: &Value) -> bool {
    let kept = serde_json::from_value::<PodTemplateSpec>(kept.clone());
    // A template that cannot be read cannot be compared.
    kept.is_err() || set.spec.as_ref().map(|spec| &spec.template) == kept.ok().as_ref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_changed_by_a_webhook_does_not_match_the_rolled_back_template() {
        let set = |more: &str| -> StatefulSet {
            let template =
                format!("{{metadata: {{labels: {{a: b}}}}, spec: {{{more}containers: [{{name: zkd}}]}}}}");
            crate::tests::from_yaml(&format!("{{spec: {{selector: {{}}, template: {template}}}}}")).unwrap()
        };
        let kept = json!({
            "$patch": "replace",
            "metadata": {"creationTimestamp": null, "labels": {"a": "b"}},
            "spec": {"containers": [{"name": "zkd"}]},
        });
        assert!(!is_template(&set("hostNetwork: true, "), &kept));
        assert!(is_template(&set(""), &kept));
    }
}
