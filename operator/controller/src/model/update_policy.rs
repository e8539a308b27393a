//! Decides whether the update policy of an ensemble allows healthy members to restart now. Pure.

use std::time::Duration;

use jiff::Timestamp;
use zke_api::{MaintenanceWindow, PolicyType, UpdatePolicy};
use zke_plan::{Cron, Hold, time_zone};

use crate::error::Error;

/// Returns why the policy delays restarts. A window that cannot be read is never open.
pub fn hold(policy: &UpdatePolicy, now: Timestamp) -> Option<Hold> {
    let windows = &policy.maintenance_windows;
    let is_open = windows.is_empty() || windows.iter().any(|window| matches!(is_open(window, now), Ok(true)));
    (policy.type_ == PolicyType::Manual).then_some(Hold::Manual).or((!is_open).then_some(Hold::OutsideWindow))
}

/// Fails if a window cannot be read.
pub fn check(policy: &UpdatePolicy, now: Timestamp) -> Result<(), Error> {
    policy.maintenance_windows.iter().try_for_each(|window| is_open(window, now).map(drop))
}

fn is_open(window: &MaintenanceWindow, now: Timestamp) -> Result<bool, Error> {
    let wrong = |why: String| Error::Spec(format!("correct spec.updatePolicy.maintenanceWindows: {why}"));
    let cron = window.schedule.parse::<Cron>().map_err(|error| wrong(error.to_string()))?;
    let zone = time_zone(&window.time_zone).ok_or_else(|| {
        wrong(format!("the time zone {:?} is unknown: write a name such as Europe/Berlin", window.time_zone))
    })?;
    let earliest = now.checked_sub(Duration::from(window.duration)).unwrap_or(now);
    Ok(cron.latest(earliest, now, &zone).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_restart_only_inside_a_window_of_its_time_zone() {
        let policy = |zone: &str| {
            let window = format!("{{schedule: '0 23 * * 6', duration: 2h, timeZone: {zone}}}");
            crate::tests::from_yaml(&format!("maintenanceWindows: [{window}]")).unwrap()
        };
        let held =
            |zone, time: &str| hold(&policy(zone), format!("2027-01-{time}:00Z").parse().unwrap()).is_some();
        let times = ["02T21:59", "02T22:00", "02T23:59", "03T00:00", "03T22:30"];
        assert_eq!(times.map(|time| held("Europe/Berlin", time)), [true, false, false, true, true]);
        assert!(held("Berlin", "02T23:00"));
        assert!(
            check(&policy("Berlin"), Timestamp::UNIX_EPOCH).unwrap_err().to_string().contains("\"Berlin\"")
        );
    }
}
