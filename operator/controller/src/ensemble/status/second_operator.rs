//! Detects another release of the operator that manages the same ensembles. Each Helm release has its own Lease, so
//! nothing prevents the two from undoing each other's work.
//!
//! Each release writes statuses under its own field manager, and Kubernetes stores in each object when a manager last
//! changed it. Clocks are never compared with each other: another release counts as active if its timestamp changes
//! while this operator runs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, Time};
use zke_api::ZkEnsembleStatus;
use zke_api::condition::{self, condition};

use crate::kubernetes::FIELD_MANAGER;

/// The time for which another release is still reported after its last known write. It is long because an idle ensemble
/// is rarely written.
const QUIET: Duration = Duration::from_secs(3_600);
/// The longest field manager name that Kubernetes accepts.
const MANAGER_MAX: usize = 128;

/// Returns the field manager of the release with this Lease.
pub fn manager(lease_namespace: &str, lease_name: &str) -> String {
    format!("{FIELD_MANAGER}/{lease_namespace}/{lease_name}").chars().take(MANAGER_MAX).collect()
}

/// The other releases that have written an ensemble's status.
#[derive(Debug, Default)]
pub struct Writers {
    begun: Option<Instant>,
    /// The time of the last write of each release.
    known: BTreeMap<String, Timestamp>,
    /// The other release that has written a status while this operator was running, and when that was observed.
    active: Option<(String, Instant)>,
}

impl Writers {
    /// Records which releases have written, and reports another active one in the status.
    pub fn report(
        &mut self,
        fields: &[ManagedFieldsEntry],
        own: &str,
        status: &mut ZkEnsembleStatus,
        (now, seen): (Timestamp, Instant),
    ) {
        let others = fields.iter().filter_map(|entry| {
            let release =
                entry.manager.as_ref().filter(|manager| manager.starts_with(&format!("{FIELD_MANAGER}/")))?;
            let writes_status = release != own && entry.subresource.as_deref() == Some("status");
            Some((release.clone(), entry.time.as_ref().filter(|_| writes_status)?.0))
        });
        let others: BTreeMap<_, _> = others.collect();
        let newer = others.iter().find(|(release, time)| self.known.get(*release) != Some(time));
        if let (Some((release, _)), Some(_)) = (newer, self.begun) {
            self.active = Some((release.clone(), seen));
        }
        self.known = others;
        let begun = *self.begun.get_or_insert(seen);
        match &self.active {
            Some((other, at)) if seen.duration_since(*at) < QUIET => {
                // Both releases must write the same text, or they would overwrite each other's status for ever.
                let mut both = [own, other.as_str()];
                both.sort_unstable();
                let message = format!(
                    "two releases of the operator manage this ZkEnsemble and undo each other's work: {}. Uninstall one of them, or give each its own namespaces with watchNamespaces",
                    both.join(" and ")
                );
                let generation = status.observed_generation;
                // Reason `SecondOperator`: Two Helm releases of the operator undo each other's changes.
                let said = condition(
                    condition::OPERATOR_CONFLICT,
                    true,
                    "SecondOperator",
                    message,
                    generation,
                    Time(now),
                );
                condition::set(&mut status.conditions, said);
            }
            None if seen.duration_since(begun) < QUIET && !self.known.is_empty() => {}
            _ => condition::clear(&mut status.conditions, condition::OPERATOR_CONFLICT),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(manager: &str, second: i64) -> ManagedFieldsEntry {
        ManagedFieldsEntry {
            manager: Some(manager.to_owned()),
            subresource: Some("status".to_owned()),
            time: Some(Time(Timestamp::from_second(second).unwrap())),
            ..ManagedFieldsEntry::default()
        }
    }

    #[test]
    fn a_second_operator_is_reported_only_if_it_writes_while_this_operator_runs() {
        let (own, other) = (manager("zke-system", "zke-operator"), manager("tools", "zke"));
        let (start, mut writers) = (Instant::now(), Writers::default());
        let mut status = ZkEnsembleStatus::default();
        let mut is_said = |fields: &[ManagedFieldsEntry], seconds| {
            let seen = start + Duration::from_secs(seconds);
            writers.report(fields, &own, &mut status, (Timestamp::UNIX_EPOCH, seen));
            status.conditions.first().map(|condition| condition.message.clone())
        };
        // The other release wrote before this one started.
        assert_eq!(is_said(&[entry(&own, 5), entry(&other, 7)], 0), None);
        assert_eq!(is_said(&[entry(&own, 9), entry(&other, 7), entry("kubectl", 11)], 60), None);
        let said = is_said(&[entry(&own, 9), entry(&other, 12)], 120).unwrap();
        assert!(said.contains("zke-operator/tools/zke and zke-operator/zke-system/zke-operator"), "{said}");
        assert!(is_said(&[entry(&own, 13), entry(&other, 12)], 3_000).is_some());
        assert_eq!(is_said(&[entry(&own, 13), entry(&other, 12)], 4_000), None);
    }
}
