//! The error policy: which failure blocks which work.
//!
//! Besides taking a step, each round maintains objects and checks the spec. Each of these parts can fail on its own.
//! A failure blocks only the work that needs the part. Otherwise it is a *problem*: it is reported, and the work
//! continues.

use std::collections::BTreeMap;

use crate::{Decision, Operation};

/// A part of a round. Of several problems, the first in this order is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The check of `spec.podTemplate` and of the settings. If it fails, pods keep the latched template.
    PodTemplate,
    /// The removal of owners that would delete the claims, and the other writes that keep their data.
    ClaimOwners,
    NetworkPolicy,
    /// The Secrets with the certificates of the operator and of the Jobs.
    CallerCertificates,
    Finalizer,
    /// The Secret with the certificates that members show each other.
    MemberCertificates,
    /// The ConfigMaps, stored templates, ServiceAccount and headless Service that pods need.
    PodObjects,
    /// The Secret with the users and the certificates for clients.
    Access,
    /// The check that members have a certificate to show to clients, if they need one.
    ServerCertificate,
    /// The write of the template to the StatefulSet, and the deletion of restore Jobs after it.
    StatefulSet,
    /// The Service and the ConfigMap through which clients find the members.
    ClientObjects,
    /// The dry run of a StatefulSet with new claim templates.
    NextSet,
    /// The size and the attributes of existing claims.
    ClaimSizes,
    MaintenanceWindows,
    /// The check that the members' CA can sign.
    Authority,
    /// The check that the claims in use belong to the ensemble.
    ClaimsInUse,
    /// The check that a new ensemble neither ignores its retained claims nor uses foreign ones.
    ExistingClaims,
}

/// Work that a failure can block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// All later writes of the round, except the report of the failure. [`Outcomes::note`] returns such a failure at once.
    Round,
    /// A new pod template, and every step that is not a repair.
    Change,
    /// A step for which [`crate::Step::is_repair`] is true.
    Repair,
    /// A new StatefulSet for a changed `spec.storage`. While it is blocked, the plan must not see the change, because
    /// it would put the new StatefulSet before all repairs.
    SetRenewal,
}

/// Whether the ensemble id has been chosen. Members can exist only after that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    New,
    Begun,
}

impl Work {
    /// Returns the parts whose failure blocks this work. Of several, the first is reported.
    fn needs(self, stage: Stage) -> &'static [Part] {
        use Part::*;
        match (self, stage) {
            // A new ensemble must not start with ports open that its spec closes, without Secrets for its Jobs, or
            // on the wrong claims.
            (Self::Round, Stage::New) => &[CallerCertificates, ExistingClaims, NetworkPolicy],
            (Self::Round, Stage::Begun) => &[],
            // A new ensemble waits until clients can find it. An existing one must still wake up and be updated.
            (Self::Change, Stage::New) => {
                &[MemberCertificates, PodObjects, ClientObjects, Access, ServerCertificate]
            }
            (Self::Change, Stage::Begun) => &[MemberCertificates, PodObjects, Access, ServerCertificate],
            // The new pod uses the objects of the present template, but cannot start without a certificate.
            (Self::Repair, _) => &[ServerCertificate],
            // Without a StatefulSet, no deleted pod is created again. `MemberCertificates` depends on the decision,
            // so its outcome is not known in time.
            (Self::SetRenewal, _) => &[PodObjects, Access, ServerCertificate, NextSet],
        }
    }

    /// Returns the work that a decision asks for. Without a step, only the pod template can change.
    pub fn of(decision: &Decision, latched: Option<&Operation>) -> Self {
        match decision {
            Decision::Act(step) if step.is_repair(latched) => Self::Repair,
            _ => Self::Change,
        }
    }
}

/// The outcomes of the parts that have run in one round. `E` is the caller's type of error.
#[derive(Debug)]
pub struct Outcomes<E> {
    stage: Stage,
    failures: BTreeMap<Part, E>,
}

impl<E> Outcomes<E> {
    pub fn new(stage: Stage) -> Self {
        Self { stage, failures: BTreeMap::new() }
    }

    /// Records the outcome of a part, and returns its value if it has succeeded.
    ///
    /// # Errors
    /// The part's error, if it blocks [`Work::Round`].
    pub fn note<T>(&mut self, part: Part, outcome: Result<T, E>) -> Result<Option<T>, E> {
        match outcome {
            Err(error) if !Work::Round.needs(self.stage).contains(&part) => {
                self.failures.insert(part, error);
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    pub fn failure(&self, part: Part) -> Option<&E> {
        self.failures.get(&part)
    }

    pub fn allows(&self, work: Work) -> bool {
        self.blocker(work).is_none()
    }

    /// Returns the first failure that blocks this work.
    pub fn blocker(&self, work: Work) -> Option<&E> {
        work.needs(self.stage).iter().find_map(|part| self.failure(*part))
    }

    /// Returns the first failure that does not block this work.
    pub fn problem(&self, work: Work) -> Option<&E> {
        let needed = work.needs(self.stage);
        self.failures.iter().find(|(part, _)| !needed.contains(part)).map(|(_, error)| error)
    }
}
