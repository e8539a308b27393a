//! Events: one for each change that the conditions show, for each step of an operation, and for each new leader.

use jiff::Timestamp;
use kube::runtime::events::{Event, EventType};
use zke_admin::leader_change::LeaderChange;
use zke_admin::v1::StatusResponse;
use zke_api::{CaPhase, ZkEnsembleStatus, condition};
use zke_plan::{Reason, Step};
use zke_report::RESTART_ADVICE;

use crate::ensemble::status::words::describe_step;
use crate::kubernetes::events::event;

/// Returns the events for changed conditions.
pub fn of_change(before: &ZkEnsembleStatus, after: &ZkEnsembleStatus) -> Vec<Event> {
    let watched = [
        condition::READY,
        condition::AVAILABLE,
        condition::STALLED,
        condition::DEGRADED,
        condition::SETTING_IN_DOUBT,
        condition::BACKUP_HEALTHY,
        condition::ACCESS_READY,
        condition::OPERATOR_CONFLICT,
        condition::LOW_ON_SPACE,
        condition::REBUILD_AT_RISK,
    ];
    let mut events = Vec::new();
    for type_ in watched {
        let old = before.conditions.iter().find(|condition| condition.type_ == type_);
        let new = after.conditions.iter().find(|condition| condition.type_ == type_);
        let abnormal = [
            condition::STALLED,
            condition::DEGRADED,
            condition::OPERATOR_CONFLICT,
            condition::SETTING_IN_DOUBT,
            condition::LOW_ON_SPACE,
            condition::REBUILD_AT_RISK,
        ]
        .contains(&type_);
        match (old, new) {
            (old, Some(new))
                if old.is_none_or(|old| old.status != new.status || old.reason != new.reason) =>
            {
                // A new condition whose status is False is not reported.
                if old.is_none() && !abnormal && new.status == "False" {
                    continue;
                }
                let asked_for = new.reason == Reason::Hibernated.name();
                let lost = old.is_some_and(|old| old.status == "True") && new.status == "False" && !asked_for;
                let warn =
                    abnormal || (lost && [condition::AVAILABLE, condition::BACKUP_HEALTHY].contains(&type_));
                let type_of_event = if warn { EventType::Warning } else { EventType::Normal };
                events.push(event(
                    type_of_event,
                    &new.reason,
                    format!("{type_}={}: {}", new.status, new.message),
                ));
            }
            (Some(_), None) => {
                events.push(event(
                    EventType::Normal,
                    &format!("No{type_}"),
                    format!("the condition {type_} no longer holds"),
                ));
            }
            _ => {}
        }
    }
    if let Some(origin) =
        after.origin.as_ref().filter(|origin| origin.backup.is_some() && before.origin.is_none())
    {
        events.push(event(
            EventType::Normal,
            "LatestBackup",
            format!("{}. {RESTART_ADVICE}", origin.message),
        ));
    }
    let phase = |status: &ZkEnsembleStatus| status.tls.as_ref().map(|tls| tls.internal.phase);
    if let (Some(old), Some(new)) = (phase(before), phase(after))
        && old != new
    {
        let note = match new {
            CaPhase::TrustingBoth => {
                "the CA of the members' certificates is being replaced: the members begin to trust the new CA"
            }
            CaPhase::IssuingNew => {
                "every member trusts the new CA: the members now get certificates signed by it"
            }
            CaPhase::ForgettingOld => {
                "every member uses a certificate of the new CA: the members now stop trusting the old CA"
            }
            CaPhase::Settled => "no member trusts the old CA any longer",
        };
        events.push(event(EventType::Normal, "ReplacingCA", note.to_owned()));
    }
    events
}

/// Returns the event for a step that was taken.
pub fn of_step(step: &Step, target: Option<&str>) -> Event {
    event(EventType::Normal, step.name(), describe_step(step, target))
}

/// Returns the events for the leaders after the term `reported`, up to the present one, the oldest first.
pub fn of_leader_changes<'a>(
    reported: u64,
    leader: &'a StatusResponse,
    answers: impl Iterator<Item = &'a StatusResponse>,
) -> Vec<Event> {
    let members = answers.filter(|answer| answer.ensemble_id == leader.ensemble_id).chain([leader]);
    let lists =
        members.filter_map(|answer| serde_json::from_str::<Vec<LeaderChange>>(&answer.leader_changes).ok());
    let new = lists.flatten().filter(|change| reported < change.term && change.term <= leader.term);
    let of_change = |change: &LeaderChange| {
        let time = Timestamp::from_millisecond(change.time_ms.cast_signed()).unwrap_or_default();
        event(EventType::Normal, "LeaderChanged", format!("at {time:.0}, {change}"))
    };
    LeaderChange::merge(new).iter().rev().map(of_change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_new_leader_gets_one_event() {
        let change = |term| LeaderChange {
            term,
            leader: format!("zk-{term}"),
            reason: "why".into(),
            ..Default::default()
        };
        let leader_changes = serde_json::to_string(&[4, 3, 2, 1].map(change)).unwrap();
        let leader = StatusResponse { term: 3, leader_changes, ..StatusResponse::default() };
        let events = of_leader_changes(1, &leader, [&leader, &StatusResponse::default()].into_iter());
        let notes: Vec<_> = events.into_iter().filter_map(|event| event.note).collect();
        assert_eq!(
            notes,
            [2, 3].map(|pod| format!("at 1970-01-01T00:00:00Z, zk-{pod} became the leader: why"))
        );
    }

    #[test]
    fn an_event_uses_the_singular_for_one_member() {
        for (replicas, said) in
            [(1, "the operation is done: 1 member"), (3, "the operation is done: 3 members")]
        {
            let event = of_step(&Step::Finish { replicas, config_index: 7 }, None);
            assert_eq!(event.note.as_deref(), Some(said));
        }
    }
}
