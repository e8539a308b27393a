//! Computes the status of a ZkRecovery from its spec, and from the status and the pods of its ensemble. Pure.
//!
//! A ZkRecovery for an ensemble that serves is rejected permanently, so a manifest left in Git cannot start a recovery
//! later.

use jiff::Timestamp;
use zke_api::RecoveryPhase::{Pending, Rejected, Running, Succeeded};
use zke_api::{
    Candidate, Recovered, RecoveryPhase, ZkEnsemble, ZkEnsembleStatus, ZkRecovery, ZkRecoverySpec,
    ZkRecoveryStatus, condition,
};
use zke_plan::{History, LogRank, newest_first};
use zke_report::RESTART_ADVICE;

use crate::kubernetes::conditions::{Progress, set_progress};
use crate::model::restores::end_of_wait;

pub(super) fn has_ended(status: &ZkRecoveryStatus) -> bool {
    matches!(status.phase, Succeeded | Rejected)
}

pub(super) fn next(
    recovery: &ZkRecovery,
    ensemble: Option<&ZkEnsemble>,
    ready_pods: usize,
    now: Timestamp,
) -> ZkRecoveryStatus {
    let (spec, generation) = (&recovery.spec, recovery.metadata.generation);
    let mut status =
        ZkRecoveryStatus { observed_generation: generation, ..recovery.status.clone().unwrap_or_default() };
    if has_ended(&status) {
        return status;
    }
    let ensemble =
        ensemble.filter(|ensemble| !ensemble.spec.hibernate).and_then(|ensemble| ensemble.status.as_ref());
    let (phase, reason, message) = match ensemble.filter(|ensemble| ensemble.ensemble_id.is_some()) {
        Some(ensemble) => {
            follow(&mut status, spec, ensemble);
            judge(&status, spec, ensemble, ready_pods, now)
        }
        None => {
            let name = &spec.ensemble_ref.name;
            (
                Rejected,
                "EnsembleNotRunning",
                format!("ZkEnsemble {name} does not exist, has never started, or hibernates. {FINAL}"),
            )
        }
    };
    status.phase = phase;
    let progress = match phase {
        Succeeded => Progress::Ready,
        Rejected => Progress::Stalled,
        Pending | Running => Progress::Reconciling,
    };
    set_progress(&mut status.conditions, progress, reason, &message, generation, now);
    status
}

const FINAL: &str = "This ZkRecovery will never start: delete it";

/// Copies the candidates until a survivor is chosen, and the result after that.
fn follow(status: &mut ZkRecoveryStatus, spec: &ZkRecoverySpec, ensemble: &ZkEnsembleStatus) {
    let is_ours = |done: &Recovered| Some(&done.previous_ensemble_id) == spec.confirm_ensemble_id.as_ref();
    if status.phase == Running && ensemble.recoveries.iter().any(is_ours) {
        // If the survivor was lost too, another one was chosen. Report the last one.
        status.result = ensemble.recoveries.last().cloned();
        return;
    }
    let logs = ensemble.members.iter().filter_map(|member| Some((member, member.log?)));
    let ranked = newest_first(logs, |(member, log)| LogRank {
        history: History::of(member.history_conflict == Some(true)),
        term: log.term,
        index: log.index,
    });
    status.candidates =
        ranked.into_iter().map(|(member, log)| Candidate { member: member.name.clone(), log }).collect();
}

fn judge(
    status: &ZkRecoveryStatus,
    spec: &ZkRecoverySpec,
    ensemble: &ZkEnsembleStatus,
    ready_pods: usize,
    now: Timestamp,
) -> (RecoveryPhase, &'static str, String) {
    let find = |type_| ensemble.conditions.iter().find(|known| known.type_ == type_);
    let running = (
        Running,
        "Recovering",
        find(condition::READY).map(|ready| ready.message.clone()).unwrap_or_default(),
    );
    match (&status.result, condition::is_true(&ensemble.conditions, condition::AVAILABLE)) {
        (Some(result), true) => return (Succeeded, "Recovered", describe(result)),
        (Some(_), false) => return running,
        // The condition may be older than an outage, and a rejection is permanent.
        (None, true) if ready_pods * 2 > ensemble.replicas.unwrap_or(0) as usize => {
            return (
                Rejected,
                "NotNeeded",
                format!("the ensemble has a majority and serves clients. {FINAL}"),
            );
        }
        (None, _) => {}
    }
    if !spec.accept_data_loss || spec.confirm_ensemble_id != ensemble.ensemble_id {
        let id = ensemble.ensemble_id.as_deref().unwrap_or_default();
        let message = format!(
            "the recovery waits for your consent, because it can lose writes. Nothing is changed yet. Check \
             status.candidates, which lists the members that still have data. Then set spec.acceptDataLoss \
             to true and spec.confirmEnsembleID to {id}"
        );
        return (Pending, "ConsentMissing", message);
    }
    if let Some(survivor) = &spec.survivor
        && status.candidates.iter().all(|candidate| candidate.member != *survivor)
    {
        return (
            Pending,
            "SurvivorUnknown",
            format!(
                "spec.survivor names {survivor}, which is not in status.candidates (the members that still \
                 have data): correct or remove spec.survivor"
            ),
        );
    }
    match end_of_wait(ensemble, spec.min_wait) {
        Some(begin) if begin <= now => running,
        Some(begin) => (
            Pending,
            "TooEarly",
            format!(
                "the lost members may still return, so the operator waits for spec.minWait. If they do not, \
                 the recovery begins at {begin:.0}"
            ),
        ),
        None => (
            Pending,
            "MembersUnreachable",
            "the recovery waits, because the operator cannot reach the members, and they may still serve \
             clients. See the condition Available of the ZkEnsemble"
                .to_owned(),
        ),
    }
}

fn describe(Recovered { survivor, log, lost_entries, .. }: &Recovered) -> String {
    let known = match lost_entries {
        0 => "No later write is known, but the lost members may have acknowledged some".to_owned(),
        lost => format!("At least {lost} later log entries are lost"),
    };
    format!(
        "the ensemble serves with the data of {survivor}, up to log index {} of term {}. {known}. All sessions have ended. {RESTART_ADVICE}",
        log.index, log.term
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    /// An ensemble whose condition Available has had this status since the time zero.
    fn ensemble(available: &str) -> ZkEnsemble {
        let member = |name, term, index| json!({"name": name, "role": "Unknown", "state": "CatchingUp", "log": {"term": term, "index": index}});
        let available =
            json!({"type": "Available", "status": available, "lastTransitionTime": "1970-01-01T00:00:00Z"});
        let status = json!({"ensembleID": "0a", "members": [member("zk-0", 2, 90), member("zk-1", 3, 80)], "conditions": [available]});
        from_value(
            json!({"metadata": {}, "spec": {"replicas": 5, "storage": {"size": "1Gi"}}, "status": status}),
        )
        .unwrap()
    }

    fn recovery(field: &str, value: Value) -> ZkRecovery {
        let mut spec =
            json!({"ensembleRef": {"name": "zk"}, "confirmEnsembleID": "0a", "acceptDataLoss": true});
        spec[field] = value;
        ZkRecovery::new("now", from_value(spec).unwrap())
    }

    fn after_ten_minutes(recovery: &ZkRecovery, available: &str) -> ZkRecoveryStatus {
        next(recovery, Some(&ensemble(available)), 5, Timestamp::from_second(600).unwrap())
    }

    #[test]
    fn a_recovery_runs_only_with_the_whole_consent() {
        for (field, value, available, phase, reason) in [
            ("survivor", json!("zk-0"), "False", Running, "Recovering"),
            ("survivor", json!("zk-0"), "Unknown", Pending, "MembersUnreachable"),
            ("survivor", json!("zk-4"), "False", Pending, "SurvivorUnknown"),
            ("acceptDataLoss", json!(false), "False", Pending, "ConsentMissing"),
            ("confirmEnsembleID", json!("0b"), "False", Pending, "ConsentMissing"),
            ("minWait", json!("11m"), "False", Pending, "TooEarly"),
        ] {
            let status = after_ten_minutes(&recovery(field, value), available);
            assert_eq!((status.phase, status.conditions[0].reason.as_str()), (phase, reason));
            assert_eq!(status.candidates[0].member, "zk-1");
        }
    }

    #[test]
    fn a_member_with_a_conflicting_history_is_the_last_candidate() {
        let mut ensemble = ensemble("False");
        ensemble.status.as_mut().unwrap().members[1].history_conflict = Some(true);
        let status = next(&recovery("minWait", json!("0s")), Some(&ensemble), 0, Timestamp::UNIX_EPOCH);
        assert_eq!(Vec::from_iter(status.candidates.iter().map(|it| it.member.as_str())), ["zk-0", "zk-1"]);
    }

    #[test]
    fn a_recovery_requested_for_an_available_ensemble_stays_rejected() {
        let mut early = recovery("minWait", json!("0s"));
        early.status = Some(after_ten_minutes(&early, "True"));
        assert_eq!(after_ten_minutes(&early, "False").phase, Rejected);
    }
}
