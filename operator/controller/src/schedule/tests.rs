//! Tests what follows from the spec of a schedule: its backups, their times, and their deletion.

mod destination;
mod health;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;
use zke_api::RetentionRule;

use super::*;
use crate::kubernetes::fake_api;
use crate::runtime::fake_context;

fn at(time: &str) -> Timestamp {
    format!("2026-06-01T{time}Z").parse().unwrap()
}

fn schedule(more: &str) -> ZkBackupSchedule {
    crate::tests::from_yaml(&format!(
        r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata: {{name: nightly, namespace: retail, uid: u}}
spec:
  ensembleRef: {{name: shop}}
  schedule: "30 4 * * *"
  template:
    destination: {{persistentVolumeClaim: {{claimName: vault, subPath: zk}}}}
    deadlineSeconds: 77
    deletionPolicy: Retain
    source: PreferFollower
{more}"#
    ))
    .unwrap()
}

#[test]
fn a_scheduled_backup_matches_the_template() {
    let schedule = schedule("");
    let ZkBackup { metadata, spec, .. } = backup_of(&schedule, at("04:30:00"));
    assert_eq!(metadata.name.as_deref(), Some("nightly-20260601-0430"));
    let said = serde_json::json!({
        "ensembleRef": {"name": "shop"},
        "destination": {"persistentVolumeClaim": {"claimName": "vault", "subPath": "zk"}},
        "deadlineSeconds": 77,
        "deletionPolicy": "Retain",
        "source": "PreferFollower",
    });
    assert_eq!(serde_json::to_value(spec).unwrap(), said);
}

#[test]
fn backups_start_at_the_times_in_the_spec() {
    let turn_at = |more: &str, time: &str| {
        let progress = Progress { created: at("00:00:00"), settled: None, earliest: None, under_way: false };
        turn(&timetable(&schedule(more).spec).unwrap(), &progress, at(time))
    };
    assert_eq!(turn_at("", "04:29:59"), ScheduleAction::Rest);
    assert_eq!(turn_at("", "05:00:00"), ScheduleAction::Start(at("04:30:00")));
    assert_eq!(turn_at("  timeZone: Europe/Berlin", "03:00:00"), ScheduleAction::Start(at("02:30:00")));
    assert_eq!(turn_at("  suspend: true", "05:00:00"), ScheduleAction::Pass(at("04:30:00")));
    assert_eq!(turn_at("  immediate: true", "00:00:01"), ScheduleAction::Start(at("00:00:00")));
    assert_eq!(turn_at("  startingDeadlineSeconds: 60", "05:00:00"), ScheduleAction::Miss(at("04:30:00")));
}

#[test]
fn a_change_of_the_spec_starts_no_backup_for_a_time_that_was_not_scheduled() {
    // The slot is 04:30. `next` is the time that the status of generation 1 announced.
    let turn_of = |generation: i64, more: &str, next: Option<&str>| {
        let mut schedule = schedule(more);
        schedule.metadata.generation = Some(generation);
        let status = serde_json::json!({
            "observedGeneration": 1,
            "settledTime": at("01:00:00").to_string(),
            "nextScheduleTime": next.map(|next| at(next).to_string()),
        });
        schedule.status = Some(serde_json::from_value(status).unwrap());
        let observation = Observation {
            backups: Vec::new(),
            others: Vec::new(),
            referenced: Default::default(),
            missing: None,
            inherited: Default::default(),
            ensemble: Default::default(),
            subtree_restored: None,
            rebuild: None,
            log: Default::default(),
            hibernates: false,
        };
        turn(&timetable(&schedule.spec).unwrap(), &progress(&schedule, &observation), at("05:00:00"))
    };
    let (skipped, started) = (ScheduleAction::Pass(at("04:30:00")), ScheduleAction::Start(at("04:30:00")));
    assert_eq!(turn_of(2, "", Some("09:00:00")), skipped);
    assert_eq!(turn_of(2, "  startingDeadlineSeconds: 30", Some("09:00:00")), skipped);
    assert_eq!(turn_of(2, "", None), skipped, "the schedule was suspended or invalid");
    assert_eq!(turn_of(2, "", Some("04:30:00")), started, "the operator was down");
    assert_eq!(turn_of(1, "", Some("09:00:00")), started, "the slot has waited for another backup");
}

/// A slot is skipped only if the schedule is reconciled between that slot and the end of the suspension. The slots
/// after a hibernation must not be missed.
#[test]
fn the_schedule_is_reconciled_in_time_for_the_slot_after_a_skipped_slot() {
    let rest = |more: &str, hibernates: bool, started: &str, now: &str| {
        let observation = Observation {
            backups: Vec::new(),
            others: Vec::new(),
            referenced: Default::default(),
            missing: None,
            inherited: Default::default(),
            ensemble: Default::default(),
            subtree_restored: None,
            rebuild: None,
            log: Default::default(),
            hibernates,
        };
        let timetable = timetable(&schedule(more).spec).unwrap();
        requeue_after(&timetable, ScheduleAction::Pass(at(started)), &observation, at(started), at(now))
    };
    // The slot is 04:30.
    for more in ["", "  suspend: true"] {
        for hibernates in [false, true] {
            assert_eq!(rest(more, hibernates, "04:29:40", "04:29:50"), Duration::from_millis(10_050));
            assert_eq!(rest(more, hibernates, "04:29:59", "04:30:01"), Duration::from_millis(50));
        }
        assert_eq!(rest(more, false, "04:00:00", "04:00:00"), LONGEST_REST);
        let hibernating = rest(more, true, "04:00:00", "04:00:00");
        assert_eq!(hibernating, WHILE_HIBERNATING, "the status must show that the ensemble has woken");
    }
}

#[test]
fn backups_that_a_user_adds_neither_replace_nor_hold_those_of_the_schedule() {
    let schedule = schedule("  retention: {keepLast: 2}");
    let hourly = Timetable { cron: "0 * * * *".parse().unwrap(), ..timetable(&schedule.spec).unwrap() };
    let good = |slot: &str, ended: &str| {
        let status = serde_json::json!({"phase": "Succeeded", "completionTime": at(ended).to_string()});
        ZkBackup { status: Some(serde_json::from_value(status).unwrap()), ..backup_of(&schedule, at(slot)) }
    };
    let with = |added: ZkBackup| Observation {
        backups: vec![good("03:00:00", "03:01:00"), good("05:00:00", "05:01:00"), added],
        others: Vec::new(),
        referenced: Default::default(),
        missing: None,
        inherited: Default::default(),
        ensemble: Default::default(),
        subtree_restored: None,
        rebuild: None,
        log: Default::default(),
        hibernates: false,
    };
    let deleted = |added: ZkBackup| backups_to_delete(&schedule, &hourly, &with(added), at("05:30:00"));
    assert_eq!(deleted(good("04:00:00", "04:01:00")), ["nightly-20260601-0300"]);

    let late = good("01:00:00", "05:20:00");
    assert_eq!(with(late.clone()).newest_success().unwrap().name_any(), "nightly-20260601-0500");
    assert_eq!(deleted(late), ["nightly-20260601-0100"]);
    assert!(deleted(good("04:59:00", "05:20:00")).is_empty());
    let mut elsewhere = good("04:00:00", "05:20:00");
    elsewhere.spec.destination.persistent_volume_claim.as_mut().unwrap().claim_name = "scratch".to_owned();
    assert!(deleted(elsewhere).is_empty());

    assert!(with(backup_of(&schedule, at("04:00:00"))).active().is_none());
}

#[test]
fn a_backup_that_is_being_deleted_gets_retain_but_does_not_count() {
    let schedule = schedule("status: {lastScheduleTime: \"2026-06-01T04:30:00Z\"}");
    let mut backup = backup_of(&schedule, at("04:30:00"));
    backup.spec.deletion_policy = zke_api::DeletionPolicy::Delete;
    let mut deleted = backup.clone();
    deleted.metadata.deletion_timestamp = Some(Time(at("05:00:00")));
    let (backups, others) = observe::split([backup, deleted].into_iter(), &schedule);
    assert_eq!((backups.len(), others.len()), (1, 1));
    assert!(others[0].metadata.deletion_timestamp.is_some());
    let patch = ownership::correction(&others[0], &schedule, None).unwrap();
    assert_eq!(patch["spec"]["deletionPolicy"], "Retain");
}

#[test]
fn no_backup_expires_by_age_while_the_schedule_is_suspended() {
    let deleted = |suspend: bool| {
        let schedule = schedule(&format!("  suspend: {suspend}\n  retention: {{keepWithin: 2h}}"));
        let good = |slot: &str| {
            let status = serde_json::json!({"phase": "Succeeded", "completionTime": at(slot).to_string()});
            ZkBackup {
                status: Some(serde_json::from_value(status).unwrap()),
                ..backup_of(&schedule, at(slot))
            }
        };
        let observation = Observation {
            backups: vec![good("03:00:00"), good("04:00:00")],
            others: Vec::new(),
            referenced: Default::default(),
            missing: None,
            inherited: Default::default(),
            ensemble: Default::default(),
            subtree_restored: None,
            rebuild: None,
            log: Default::default(),
            hibernates: false,
        };
        backups_to_delete(&schedule, &timetable(&schedule.spec).unwrap(), &observation, at("23:00:00"))
    };
    assert_eq!(deleted(false), ["nightly-20260601-0300"]);
    assert!(deleted(true).is_empty());
}

#[test]
fn the_retention_is_read_from_the_spec() {
    let kept = |more: &str| retention(&schedule(more).spec);
    let all = Retention { keep_last: None, keep_within_s: None, failed_history_limit: 3 };
    assert_eq!(kept(""), all);
    let said = "  retention: {keepLast: 5, keepWithin: 2h, failedHistoryLimit: 1}";
    let some = Retention { keep_last: Some(5), keep_within_s: Some(7_200), failed_history_limit: 1 };
    assert_eq!(kept(said), some);
}

/// Reconciles a schedule that has a successful backup for each of `slots`, and stores its status. Returns the number
/// of deleted backups.
async fn deletions(schedule: &mut ZkBackupSchedule, slots: &[Timestamp]) -> usize {
    let backups = succeeded(schedule, slots);
    deletions_among(schedule, &backups).await
}

fn succeeded(schedule: &ZkBackupSchedule, slots: &[Timestamp]) -> Vec<ZkBackup> {
    let good = |slot: &Timestamp| {
        let status = json!({"phase": "Succeeded", "completionTime": slot.to_string()});
        ZkBackup { status: Some(serde_json::from_value(status).unwrap()), ..backup_of(schedule, *slot) }
    };
    slots.iter().map(good).collect()
}

async fn deletions_among(schedule: &mut ZkBackupSchedule, backups: &[ZkBackup]) -> usize {
    let (client, writes) = fake_api::recording_client(
        json!({"zkbackups": backups, "zkensembles": [{"metadata": {"name": "shop"}}], "vault": {"metadata": {}}, "status": schedule}),
    );
    let run = Run {
        context: &fake_context(client.clone()).await,
        schedules: &Api::default_namespaced(client.clone()),
        backups: Api::default_namespaced(client),
        schedule: schedule.clone(),
    };
    run.once(None).await.unwrap();
    let writes = writes.lock().unwrap();
    if let Some((_, written)) = writes.iter().find(|(method, _)| method == "PUT") {
        *schedule = serde_json::from_value(written.clone()).unwrap();
    }
    writes.iter().filter(|(method, _)| method == "DELETE").count()
}

/// Returns a schedule for which no backup is due.
fn settled(retention: &str) -> ZkBackupSchedule {
    let status = "{settledTime: '2999-01-01T00:00:00Z', lastScheduleTime: '2999-01-01T00:00:00Z'}";
    schedule(&format!("  retention: {{{retention}}}\nstatus: {status}"))
}

/// Returns the slots of the days before today, the newest first.
fn past_slots(days: i64) -> Vec<Timestamp> {
    let today: Timestamp = Timestamp::now().strftime("%FT04:30:00Z").to_string().parse().unwrap();
    (1..=days).map(|day| today - SignedDuration::from_hours(24 * day)).collect()
}

#[tokio::test]
async fn a_mistyped_retention_is_reported_before_it_deletes_backups() {
    for (meant, typed) in
        [("keepLast: 14", "keepLast: 1"), ("keepWithin: 720h", "keepWithin: 720m"), ("", "keepLast: 1")]
    {
        let (mut schedule, slots) = (settled(meant), past_slots(14));
        for (retention, expected) in [
            (meant, "Scheduled"),
            (typed, "RetentionChanged"),
            (typed, ""),
            (meant, ""),
            (typed, "RetentionChanged"),
        ] {
            schedule.spec = settled(retention).spec;
            let before = schedule.status.clone().unwrap();
            assert_eq!(deletions(&mut schedule, &slots).await, 0, "{retention}");
            let events = status::events_for_change(&before, schedule.status.as_ref().unwrap());
            assert_eq!(events.into_iter().map(|event| event.reason).collect::<String>(), expected);
        }
        let mut later = json!(schedule);
        for earlier in 0..3 {
            later["status"]["retentionRules"][earlier]["until"] = json!(slots[0].to_string());
        }
        assert_eq!(deletions(&mut serde_json::from_value(later).unwrap(), &slots).await, 13, "{typed}");
    }
}

#[tokio::test]
async fn a_schedule_that_runs_too_often_does_not_replace_the_earlier_backups_at_once() {
    let (mut schedule, mut slots) = (settled("keepLast: 3"), past_slots(3));
    assert_eq!(deletions(&mut schedule, &slots).await, 0);
    schedule.spec.schedule = "* 4 * * *".to_owned();
    let newest = slots[0];
    slots.extend((1..=4).map(|minute| newest + SignedDuration::from_mins(minute)));
    assert_eq!(deletions(&mut schedule, &slots).await, 1, "three backups of each schedule are kept");
}

#[tokio::test]
async fn a_mistyped_schedule_and_its_correction_keep_the_backups_of_an_earlier_time() {
    let (mut schedule, mut slots) = (settled("keepLast: 3"), past_slots(3));
    schedule.spec.schedule = "0 2 * * *".to_owned();
    assert_eq!(deletions(&mut schedule, &slots).await, 0);
    let tomorrow = slots[0] + SignedDuration::from_hours(48);
    slots.extend((1..=3).map(|minute| tomorrow + SignedDuration::from_mins(minute)));
    for times in ["* * * * *", "0 2 * * *"] {
        schedule.spec.schedule = times.to_owned();
        assert_eq!(deletions(&mut schedule, &slots).await, 0, "{times}");
    }
}

#[tokio::test]
async fn each_change_that_puts_more_backups_at_risk_is_reported() {
    let (mut schedule, slots) = (settled("keepLast: 14"), past_slots(14));
    deletions(&mut schedule, &slots).await;
    for keep_last in [12, 2] {
        schedule.spec.retention.keep_last = Some(keep_last);
        let before = schedule.status.clone().unwrap();
        assert_eq!(deletions(&mut schedule, &slots).await, 0);
        assert_eq!(status::events_for_change(&before, schedule.status.as_ref().unwrap()).len(), 1);
    }
}

/// Returns how many rules would apply in four days, if the schedule were not reconciled until then.
fn rules_after_four_days(schedule: &ZkBackupSchedule) -> usize {
    rules::next(schedule, Timestamp::now() + SignedDuration::from_hours(96)).len()
}

#[tokio::test]
async fn the_grace_period_begins_with_the_first_delayed_deletion() {
    let (mut schedule, mut slots) = (settled("keepLast: 3"), past_slots(3));
    assert_eq!(deletions(&mut schedule, &slots).await, 0);
    schedule.spec.schedule = "* 4 * * *".to_owned();
    assert_eq!((deletions(&mut schedule, &slots).await, rules_after_four_days(&schedule)), (0, 2));
    slots.push(slots[0] + SignedDuration::from_mins(48 * 60 + 1));
    assert_eq!((deletions(&mut schedule, &slots).await, rules_after_four_days(&schedule)), (0, 1));
}

#[tokio::test]
async fn the_grace_period_does_not_end_while_a_suspension_hides_the_mistake() {
    let (mut schedule, slots) = (settled("keepWithin: 720h"), past_slots(3));
    assert_eq!(deletions(&mut schedule, &slots).await, 0);
    schedule.spec = settled("keepWithin: 720m").spec;
    for (suspend, rules) in [(true, 2), (false, 1), (true, 2)] {
        schedule.spec.suspend = suspend;
        assert_eq!((deletions(&mut schedule, &slots).await, rules_after_four_days(&schedule)), (0, rules));
    }
}

#[test]
fn further_changes_neither_shorten_nor_extend_the_time_of_the_first_rule() {
    let mut schedule = settled("");
    for hour in 0..=73_u32 {
        schedule.spec.retention.keep_last = Some(100 - hour);
        let mut rules = rules::next(&schedule, at("00:00:00") + SignedDuration::from_hours(hour.into()));
        if hour == 1 {
            rules[0].until = Some(Time(at("01:00:00") + SignedDuration::from_hours(72)));
        }
        assert!(hour == 0 || rules[rules.len() - 2].keep_last == Some(101 - hour), "the previous rule stays");
        assert!(rules.len() <= RetentionRule::COUNT_MAX);
        assert_eq!(rules[0].keep_last == Some(100), hour < 73, "{hour}");
        schedule.status.as_mut().unwrap().retention_rules = rules;
    }
}

#[tokio::test]
async fn a_changed_destination_does_not_let_extra_backups_replace_the_regular_ones_at_once() {
    let (mut schedule, mut slots) = (settled("keepLast: 3"), past_slots(3));
    slots.extend([1, 2, 3].map(|minute| slots[0] + SignedDuration::from_mins(minute)));
    let backups = succeeded(&schedule, &slots);
    assert_eq!(deletions_among(&mut schedule, &backups).await, 0);
    schedule.spec.template.destination.persistent_volume_claim.as_mut().unwrap().sub_path =
        Some("other".to_owned());
    assert_eq!(deletions_among(&mut schedule, &backups).await, 0);
}

#[tokio::test]
async fn archives_are_removed_one_at_a_time() {
    let mut schedule = settled("keepLast: 1");
    let mut backups = succeeded(&schedule, &past_slots(5));
    backups
        .iter_mut()
        .for_each(|backup| backup.finalizers_mut().push(zke_api::ARTIFACT_FINALIZER.to_owned()));
    assert_eq!(deletions_among(&mut schedule, &backups).await, 1);
    for (minutes_ago, deleted) in [(1, 0), (31, 1)] {
        backups[4].metadata.deletion_timestamp =
            Some(Time(Timestamp::now() - SignedDuration::from_mins(minutes_ago)));
        assert_eq!(deletions_among(&mut schedule, &backups).await, deleted);
    }
    backups[3].spec.destination.persistent_volume_claim.as_mut().unwrap().claim_name = "other".to_owned();
    assert_eq!(deletions_among(&mut schedule, &backups).await, 2, "claims do not wait for each other");
}
