//! Exports, for each schedule, the newest slot (scheduled time) whose backup should be complete. One alert can then
//! cover hourly and weekly schedules, and those that have never succeeded. Also exports whether a changed spec
//! will delete backups, the result of the last verification, and the end of the archived log.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::{ZkBackupSchedule, condition};
use zke_plan::{Cron, time_zone};

use crate::runtime::metrics::watched::{Gauge, Sample};
use crate::schedule::log::archived_until;
use crate::schedule::verify::{last, verdict};

pub const GAUGES: &[Gauge<ZkBackupSchedule>] = &[
    Gauge {
        name: "zke_operator_backup_due_timestamp_seconds",
        help: "The latest scheduled time whose backup should be complete by now",
        labels: &["ensemble", "schedule"],
        samples: |schedule, now| {
            Vec::from_iter(due(schedule, now).map(|slot| sample(schedule, slot.as_second())))
        },
        // The ensemble is unknown, so no successful backup matches the sample, and the alert fires.
        unparsed: |name, now| vec![(vec![String::new(), name.to_owned()], now.as_second())],
    },
    Gauge {
        name: "zke_operator_backup_deletion_pending",
        help: "1 while a changed spec of a schedule will delete backups that the earlier spec keeps",
        labels: &["ensemble", "schedule"],
        samples: |schedule, _| vec![sample(schedule, is_deletion_pending(schedule).into())],
        unparsed: |_, _| Vec::new(),
    },
    Gauge {
        name: "zke_operator_backup_verified",
        help: "1 if the last verification of a schedule has succeeded, 0 if it has failed",
        labels: &["ensemble", "schedule"],
        samples: |schedule, _| {
            Vec::from_iter(verdict(schedule).map(|known| sample(schedule, (known.status == "True").into())))
        },
        unparsed: |_, _| Vec::new(),
    },
    Gauge {
        name: "zke_operator_backup_verify_seconds",
        help: "The time that the last verification took to load the tree; absent if it failed",
        labels: &["ensemble", "schedule"],
        samples: |schedule, _| {
            Vec::from_iter(last(schedule).and_then(|last| Some(sample(schedule, last.seconds?.into()))))
        },
        unparsed: |_, _| Vec::new(),
    },
    Gauge {
        name: "zke_operator_backup_verify_timestamp_seconds",
        help: "The end of the last verification of a schedule",
        labels: &["ensemble", "schedule"],
        samples: |schedule, _| {
            Vec::from_iter(last(schedule).map(|last| sample(schedule, last.completion_time.0.as_second())))
        },
        unparsed: |_, _| Vec::new(),
    },
    Gauge {
        name: "zke_operator_log_archived_timestamp_seconds",
        help: "The time up to which the archived log can restore all writes, or else the creation of \
               the schedule; absent during a suspension or hibernation",
        labels: &["ensemble", "schedule"],
        samples: |schedule, _| {
            Vec::from_iter(archived_until(schedule).map(|time| sample(schedule, time.as_second())))
        },
        unparsed: |_, _| Vec::new(),
    },
];

fn sample(schedule: &ZkBackupSchedule, value: i64) -> Sample {
    (vec![schedule.spec.ensemble_ref.name.clone(), schedule.name_any()], value)
}

fn is_deletion_pending(schedule: &ZkBackupSchedule) -> bool {
    let status = schedule.status.as_ref();
    status.is_some_and(|status| condition::is_true(&status.conditions, condition::DELETION_PENDING))
}

/// Returns the newest slot whose deadline has passed. A schedule that cannot be read is always due.
fn due(schedule: &ZkBackupSchedule, now: Timestamp) -> Option<Timestamp> {
    let spec = &schedule.spec;
    if spec.suspend {
        return None;
    }
    let (Ok(cron), Some(zone)) = (spec.schedule.parse::<Cron>(), time_zone(&spec.time_zone)) else {
        return Some(now);
    };
    let created = schedule.creation_timestamp()?.0;
    let until = now.checked_sub(Duration::from_secs(spec.template.deadline_seconds.into())).ok()?;
    cron.latest(created, until, &zone).or((spec.immediate && created <= until).then_some(created))
}

#[cfg(test)]
mod tests {
    use kube::core::DeserializeGuard;
    use kube::runtime::{reflector, watcher};
    use serde_json::json;

    use super::*;
    use crate::runtime::metrics::Metrics;

    #[test]
    fn a_slot_is_due_after_its_deadline() {
        let time = |text: &str| format!("2026-06-{text}:00Z").parse::<Timestamp>().unwrap();
        for (field, now, expected) in [
            ("", "02T03:09", None),
            ("", "02T03:10", Some("02T03:00")),
            ("", "09T03:05", Some("08T03:00")),
            ("immediate: true", "01T12:09", None),
            ("immediate: true", "01T12:10", Some("01T12:00")),
            ("suspend: true", "09T03:05", None),
            ("timeZone: Europe/Berlin", "02T01:10", Some("02T01:00")),
            ("timeZone: Europe/Atlantis", "01T13:00", Some("01T13:00")),
        ] {
            let manifest = r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata: {name: nightly, creationTimestamp: "2026-06-01T12:00:00Z"}
spec:
  ensembleRef: {name: shop}
  schedule: 0 3 * * *
  template: {deadlineSeconds: 600, destination: {persistentVolumeClaim: {claimName: vault}}}"#;
            let schedule = crate::tests::from_yaml(&format!("{manifest}\n  {field}\n")).unwrap();
            assert_eq!(due(&schedule, time(now)), expected.map(time), "{field} at {now}");
        }
    }

    #[test]
    fn a_pending_deletion_of_backups_is_exported() {
        let (store, mut writer) = reflector::store();
        let metrics = Metrics::new().unwrap();
        let _registered = metrics.watch(GAUGES, vec![store]).unwrap();
        let template = json!({"destination": {"persistentVolumeClaim": {"claimName": "vault"}}});
        for (type_, value) in [("DeletionPending", 1), ("Ready", 0)] {
            let object = json!({
                "metadata": {"name": "nightly", "namespace": "retail"},
                "spec": {"ensembleRef": {"name": "shop"}, "schedule": "0 3 * * *", "template": template},
                "status": {"conditions": [{"type": type_, "status": "True", "lastTransitionTime": "2026-06-01T12:00:00Z"}]},
            });
            writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(object).unwrap()));
            let labels = r#"ensemble="shop",namespace="retail",schedule="nightly""#;
            let text = metrics.render().unwrap();
            assert!(
                text.contains(&format!("zke_operator_backup_deletion_pending{{{labels}}} {value}")),
                "{text}"
            );
        }
    }

    #[test]
    fn a_schedule_that_cannot_be_parsed_is_due() {
        let (store, mut writer) = reflector::store();
        let metrics = Metrics::new().unwrap();
        let _registered = metrics.watch(GAUGES, vec![store]).unwrap();
        let object = json!({"metadata": {"name": "nightly", "namespace": "retail"}, "spec": {"schedule": 3}});
        let object: DeserializeGuard<ZkBackupSchedule> = serde_json::from_value(object).unwrap();
        writer.apply_watcher_event(&watcher::Event::Apply(object));
        let labels = r#"ensemble="",namespace="retail",schedule="nightly""#;
        let text = metrics.render().unwrap();
        assert!(text.contains(&format!("zke_operator_backup_due_timestamp_seconds{{{labels}}} ")), "{text}");
    }
}
