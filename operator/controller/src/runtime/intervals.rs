//! The pauses between reconciliations that wait for a change which no watch reports. Pure.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// The interval during an operation. No watch reports that a member has caught up.
pub const IN_OPERATION: Duration = Duration::from_secs(2);
/// The interval for an idle ensemble. No watch reports the state of disks or the age of certificates.
pub const IDLE: Duration = Duration::from_secs(60);

/// Returns the pause for a condition that depends on Secrets, which no watch reports. It grows while the condition stays
/// false. `None` if there is no such condition.
pub fn until_true(conditions: &[Condition], type_: &str, now: Timestamp) -> Option<Duration> {
    let condition = conditions.iter().find(|condition| condition.type_ == type_)?;
    let lasted = now.duration_since(condition.last_transition_time.0).unsigned_abs();
    Some(if condition.status == "True" { IDLE } else { (lasted / 10).clamp(IN_OPERATION, IDLE) })
}
