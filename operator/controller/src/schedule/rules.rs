//! Remembers the earlier retention settings of a schedule, so that a typing mistake can be corrected before it deletes
//! backups. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::{RetentionRule, ZkBackupSchedule};
use zke_plan::schedule::{Timetable, is_slot};

/// The time for which replaced settings still keep backups. It is longer than a weekend.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_hours(72);

/// Returns the rules that apply now, the oldest first. The last one is that of the spec.
pub fn next(schedule: &ZkBackupSchedule, now: Timestamp) -> Vec<RetentionRule> {
    let spec = &schedule.spec;
    let present = RetentionRule {
        schedule: spec.schedule.clone(),
        time_zone: spec.time_zone.clone(),
        keep_last: spec.retention.keep_last,
        keep_within: spec.retention.keep_within,
        until: None,
    };
    let mut rules = schedule.status.as_ref().map(|status| status.retention_rules.clone()).unwrap_or_default();
    // After a correction, the equal earlier rule stays: only it ignores the backups that the mistake has created.
    rules.retain(|rule| *rule != present);
    rules.retain_mut(|rule| now < rule.until.get_or_insert(Time(now + GRACE_PERIOD)).0);
    // The oldest rule stays, because it keeps the backups from before all recent changes.
    rules.truncate(RetentionRule::COUNT_MAX - 1);
    rules.push(present);
    rules
}

/// Returns the schedule with the settings of the rule.
pub fn applied(rule: &RetentionRule, schedule: &ZkBackupSchedule) -> ZkBackupSchedule {
    let mut schedule = schedule.clone();
    schedule.spec.schedule.clone_from(&rule.schedule);
    schedule.spec.time_zone.clone_from(&rule.time_zone);
    schedule.spec.retention.keep_last = rule.keep_last;
    schedule.spec.retention.keep_within = rule.keep_within;
    schedule
}

/// Returns whether the backup of `slot` would also exist if the rule that ends at `until` had not been replaced.
pub fn covers(until: Timestamp, timetable: &Timetable, slot: Timestamp) -> bool {
    until.duration_since(slot) >= GRACE_PERIOD || is_slot(timetable, slot)
}
