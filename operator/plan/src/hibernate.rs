//! Removes all pods of an ensemble while `spec.hibernate` is set. The volumes are kept, with the ids on them.
//!
//! Before the pods are removed, an operation is latched that records two facts that only the pods show: their number,
//! and the template that worked. When the ensemble wakes, all pods get the present template at once. If that template
//! does not work, the recorded one is restored.

use crate::running::known_replicas;
use crate::template::proven_revision;
use crate::{Decision, Observed, Operation, OperationKind, Reason, Step};

/// Returns the next step towards an ensemble without pods.
pub(crate) fn hibernate(observed: &Observed, latched: Option<&Operation>) -> Decision {
    let from = observed.stateful_set;
    if from.unwrap_or(0) == 0 && observed.pods.is_empty() {
        // A budget without pods looks like an ensemble without its quorum.
        return match observed.budget.min_available {
            Some(_) => Decision::Act(Step::SetBudget { min_available: None }),
            None => Decision::Wait(Reason::Hibernated),
        };
    }
    if from == Some(0) {
        return Decision::Wait(Reason::PodsEnding);
    }
    // A claim without a pod is left over, and may remain for a long time.
    let has_pod = |ordinal: &u32| *ordinal < from.unwrap_or(0) || observed.pods.contains_key(ordinal);
    if let Some(reason) = observed.data_at_risk(observed.claims.keys().copied().filter(has_pod)) {
        return Decision::Wait(reason);
    }
    remember(observed, latched).unwrap_or(Decision::Act(Step::SetReplicas { from, to: 0 }))
}

/// Records the Hibernate operation in the status. An ensemble that has not served clients yet keeps the operation that
/// starts it, and continues with that when it wakes. So does an ensemble that is being restored.
fn remember(observed: &Observed, latched: Option<&Operation>) -> Option<Decision> {
    let has_served = observed.initialized && observed.replicas.is_some();
    let may_replace = latched.is_none_or(|latched| {
        latched.kind.requires_initialized()
            && !matches!(latched.kind, OperationKind::Hibernate | OperationKind::PrepareRestore)
    });
    let ensemble_id = observed.ensemble_id.filter(|_| has_served && may_replace)?;
    let before = latched.and_then(|latched| latched.good.clone());
    // The pods of an ensemble that has just woken may have a template that never worked.
    let wakes = latched.is_some_and(|latched| latched.kind == OperationKind::Wake);
    let good = if wakes { before } else { proven_revision(observed).or(before) };
    // Pods beyond the known members may belong to voters that a scaling has just added.
    let replicas = known_replicas(observed, latched).max(observed.possible_pods());
    let operation = Operation::new(OperationKind::Hibernate, replicas, ensemble_id);
    Some(Decision::Act(Step::Begin(Operation { good, ..operation })))
}

/// Replaces the latched Hibernate operation after `spec.hibernate` is cleared.
pub(crate) fn wake(latched: Option<&Operation>) -> Option<Decision> {
    let asleep = latched.filter(|latched| latched.kind == OperationKind::Hibernate)?;
    Some(Decision::Act(Step::Begin(Operation { kind: OperationKind::Wake, ..asleep.clone() })))
}
