//! Prepares the volumes while the members of the chart still serve, so that clients wait for less.
//!
//! Each new claim gets its volume on the node of the old member. A Job beside each member, its *holder*, keeps the old volumes
//! attached for the Jobs that read and seal them. A holder is deleted as soon as a pod on another node needs its claim.

use std::collections::BTreeMap;

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{Api, Client, ResourceExt};
use zke_api::ServerClaim;
use zke_plan::JobState;

use super::{Move, names_of, uses};
use crate::ensemble::claims::{claim_of, volume_name};
use crate::ensemble::initial_data::{create, explain, jobs, state};
use crate::error::Error;
use crate::kubernetes::apply::post_params;
use crate::kubernetes::pods::is_ready;
use crate::model::ensemble::Ensemble;
use crate::text::digest;

/// The annotation with which the scheduler asks for a volume that this node can use.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

#[derive(Clone, Debug, Default)]
pub struct Preparation {
    /// What the move waits for.
    pub message: Option<String>,
    /// The holders that must be deleted.
    pub(super) outdated: Vec<Job>,
    missing_claims: Vec<PersistentVolumeClaim>,
    pub(super) missing_holders: Vec<Job>,
}

impl Preparation {
    /// Observes the new claims and the holders.
    pub(super) async fn read(
        client: &Client,
        ensemble: &Ensemble,
        from: &Move,
        claims: &BTreeMap<u32, PersistentVolumeClaim>,
        jobs: &BTreeMap<String, Job>,
    ) -> Result<Self, Error> {
        let holders = jobs.values().filter(|job| job.labels().contains_key(jobs::HOLDS_LABEL));
        let holders = holders.filter(|job| job.metadata.deletion_timestamp.is_none());
        if from.set.is_none() {
            let outdated = holders.filter(|job| is_in_the_way(from, job)).cloned().collect();
            return Ok(Self { outdated, ..Self::default() });
        }
        let (mut seen, mut wanted) = (Self::default(), Vec::new());
        for (ordinal, server) in from.servers.iter().filter(|_| !from.observed().only_checks()) {
            let Some(node) = from.member(ensemble, *ordinal).and_then(node_of) else { continue };
            if *ordinal < ensemble.spec.replicas {
                seen.note_claim(ensemble, *ordinal, node, claims.get(ordinal));
            }
            let holder = holder(ensemble, server, node);
            match jobs.get(&holder.name_any()).map(|job| (job, state(Some(job)))) {
                None => seen.missing_holders.push(holder.clone()),
                // Its time is over.
                Some((_, JobState::Succeeded)) => continue,
                // A failed holder only makes the pause longer.
                Some((job, state))
                    if state == JobState::Failed || pod_of(from, job).is_some_and(is_ready) => {}
                Some((job, _)) => {
                    let starting = || format!("Job {} is starting", job.name_any());
                    seen.message.get_or_insert(explain(client, job).await?.unwrap_or_else(starting));
                }
            }
            wanted.push(holder.name_any());
        }
        seen.outdated = holders.filter(|job| !wanted.contains(&job.name_any())).cloned().collect();
        Ok(seen)
    }

    pub(super) fn state(&self) -> JobState {
        match self.message {
            _ if !self.missing_claims.is_empty() || !self.missing_holders.is_empty() => JobState::Absent,
            Some(_) => JobState::Running,
            None => JobState::Succeeded,
        }
    }

    fn note_claim(
        &mut self,
        ensemble: &Ensemble,
        ordinal: u32,
        node: &str,
        found: Option<&PersistentVolumeClaim>,
    ) {
        match found {
            None => {
                let mut claim = claim_of(ensemble, ordinal);
                claim.annotations_mut().insert(SELECTED_NODE.to_owned(), node.to_owned());
                self.missing_claims.push(claim);
            }
            Some(claim) if volume_name(claim).is_none() => {
                let name = claim.name_any();
                self.message.get_or_insert(format!(
                    "PVC {name} has no volume yet. If that lasts, `kubectl describe pvc {name}` shows the cause. \
                     After you have removed it, delete this empty PVC"
                ));
            }
            Some(_) => {}
        }
    }

    /// Creates the missing claims and holders.
    pub async fn begin(&self, client: &Client, ensemble: &Ensemble) -> Result<(), Error> {
        let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
        for claim in &self.missing_claims {
            let created = api.create(&post_params(), claim).await;
            created.map_err(Error::kubernetes(format!("creating PVC {}", claim.name_any())))?;
        }
        for job in &self.missing_holders {
            create(client, ensemble, job.clone()).await?;
        }
        Ok(())
    }
}

/// Builds a holder. The pod of a Job never changes, so the name depends on the whole pod.
fn holder(ensemble: &Ensemble, server: &ServerClaim, node: &str) -> Job {
    let mut job = jobs::hold(ensemble, String::new(), server, node);
    job.metadata.name = Some(ensemble.names.hold_job(&format!("{:.8}", digest(&job.spec))));
    job
}

/// Whether the claims of a holder are being deleted, or a pod on another node waits for them.
fn is_in_the_way(from: &Move, holder: &Job) -> bool {
    let Some(holder) = pod_of(from, holder) else { return false };
    let mut all = from.servers.values().map(|server| Vec::from_iter(names_of(server)));
    let Some(claims) = all.find(|claims| uses(claims, holder)) else { return true };
    let mut users = from.readers.iter().filter(|pod| uses(&claims, pod));
    users.any(|pod| node_of(pod).is_some_and(|node| Some(node) != node_of(holder)))
}

fn pod_of<'a>(from: &'a Move, holder: &Job) -> Option<&'a Pod> {
    from.holders().find(|pod| {
        pod.owner_references().iter().any(|owner| Some(&owner.uid) == holder.metadata.uid.as_ref())
    })
}

fn node_of(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}
