//! The steps that delete a member's claim or reset its disk.

use kube::api::{DeleteParams, Preconditions};
use zke_admin::v1::{RecoverRequest, SetAsideRequest};
use zke_plan::{ClaimRetention, Discard, EnsembleId, MemberId};

use crate::ensemble::act::Actor;
use crate::ensemble::act::storage::keep_volume;
use crate::ensemble::claims::volume_name;
use crate::error::Error;

impl Actor<'_> {
    /// Keeps the volume, deletes the claim, then deletes the pod. Each part can be repeated.
    pub(super) async fn discard(&self, discard: &Discard) -> Result<(), Error> {
        let Discard { ordinal, claim_uid, volume, pod_uid, force } = discard;
        if *volume == ClaimRetention::Retain
            && let Some(name) = self.observation.claims.get(ordinal).and_then(volume_name)
        {
            keep_volume(self.client, name).await?;
        }
        self.delete_claim(*ordinal, claim_uid).await?;
        let Some(pod) = self.observation.pods.get(ordinal).filter(|_| pod_uid.is_some()) else {
            return Ok(());
        };
        let name = self.ensemble.names.pod(*ordinal);
        // Only a finalizer keeps this pod from being deleted. The error delays the next attempt.
        if pod.metadata.deletion_grace_period_seconds == Some(0) {
            return Err(Error::Predecessor { object: format!("Pod {name}") });
        }
        let params = DeleteParams { grace_period_seconds: force.then_some(0), ..DeleteParams::default() };
        let params = params.preconditions(Preconditions { uid: pod_uid.clone(), resource_version: None });
        self.pods()
            .delete(&name, &params)
            .await
            .map(drop)
            .map_err(Error::kubernetes(format!("deleting pod {name}")))
    }

    pub(super) async fn set_aside(&mut self, ordinal: u32, member_id: MemberId) -> Result<(), Error> {
        let request = SetAsideRequest { expect_member_id: member_id.0 };
        let member = self.member(ordinal, "SetAside")?;
        member.change("SetAside", |mut client| async move { client.set_aside(request).await }).await.map(drop)
    }

    pub(super) async fn recover(
        &mut self,
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
    ) -> Result<(), Error> {
        // The new ensemble counts control epochs from zero.
        *self.control_epoch = None;
        let request = RecoverRequest { ensemble_id: ensemble_id.to_string(), expect_member_id: member_id.0 };
        let member = self.member(ordinal, "Recover")?;
        member.change("Recover", |mut client| async move { client.recover(request).await }).await.map(drop)
    }
}
