//! The result of one reconciliation of a ZkRestore, and the conditions that show it. Pure.

use jiff::Timestamp;
use zke_api::RestorePhase::{self, Rejected, Succeeded};
use zke_api::{ZkRestoreSpec, ZkRestoreStatus};

use crate::error::Error;
use crate::kubernetes::conditions::{Progress, set_progress};
use crate::model::ensemble::Ensemble;
use crate::model::too_old;

#[derive(Debug)]
pub struct Verdict {
    phase: RestorePhase,
    reason: String,
    message: String,
}

/// The reason why a reconciliation ends early.
#[derive(Debug)]
pub enum Stop {
    Verdict(Verdict),
    Error(Box<Error>),
}

impl Verdict {
    pub fn new(phase: RestorePhase, reason: &str, message: impl Into<String>) -> Self {
        Self { phase, reason: reason.to_owned(), message: message.into() }
    }

    pub fn not_running(ensemble: &str, why: &str) -> Self {
        let message = format!("ZkEnsemble {ensemble} {why}. This ZkRestore will never start: delete it");
        Self::new(Rejected, "EnsembleNotRunning", message)
    }

    pub fn is_final(&self) -> bool {
        self.phase.is_final()
    }

    pub fn write(&self, status: &mut ZkRestoreStatus, now: Timestamp) {
        status.phase = self.phase;
        let progress = match self.phase {
            Succeeded => Progress::Ready,
            phase if phase.is_final() => Progress::Stalled,
            _ => Progress::Reconciling,
        };
        set_progress(
            &mut status.conditions,
            progress,
            &self.reason,
            &self.message,
            status.observed_generation,
            now,
        );
    }
}

impl From<Verdict> for Stop {
    fn from(verdict: Verdict) -> Self {
        Self::Verdict(verdict)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Error(Box::new(error))
    }
}

/// Rejects a restore that is not meant for this ensemble as it is now. A rejection is permanent, so a manifest left in
/// Git cannot change the data later.
pub fn admit(spec: &ZkRestoreSpec, ensemble: &Ensemble) -> Result<(), Verdict> {
    let name = &ensemble.names.name;
    if ensemble.spec.hibernate {
        return Err(Verdict::not_running(name, "hibernates"));
    }
    let Some(id) = ensemble.status.ensemble_id.as_ref().filter(|_| ensemble.is_initialized()) else {
        return Err(Verdict::not_running(
            name,
            "has not served clients yet; spec.bootstrap.restore gives a new ensemble its data",
        ));
    };
    let versions = ensemble.status.members.iter().filter_map(|member| member.version.as_deref());
    if let Some(version) = too_old::find(ensemble, versions) {
        let message = format!(
            "the operator changed nothing, because ZkEnsemble {name} has zkd {version}, which is too old for \
             it. Update the ensemble, and then create another ZkRestore. {}",
            too_old::advice()
        );
        return Err(Verdict::new(Rejected, "VersionTooOld", message));
    }
    if spec.confirm_ensemble_id.as_ref().is_some_and(|confirmed| confirmed != id) {
        let message = format!(
            "the operator changed nothing, because spec.confirmEnsembleID is not the present id of \
             ZkEnsemble {name}. If you do want to restore into this ensemble, create another ZkRestore with \
             spec.confirmEnsembleID set to {id}"
        );
        return Err(Verdict::new(Rejected, "WrongEnsemble", message));
    }
    Ok(())
}
