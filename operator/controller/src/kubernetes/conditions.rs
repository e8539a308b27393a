//! Sets conditions, and keeps their list stable, so that an unchanged status is not written again. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use zke_api::condition::{self, condition};

/// Restores the transition time and the place of conditions whose status has not changed. They may have been removed
/// and set again in between.
pub fn keep_unchanged(before: &[Condition], next: &mut [Condition]) {
    for condition in next.iter_mut() {
        let same = |known: &&Condition| known.type_ == condition.type_ && known.status == condition.status;
        if let Some(known) = before.iter().find(same) {
            condition.last_transition_time = known.last_transition_time.clone();
        }
    }
    let place = |condition: &Condition| before.iter().position(|known| known.type_ == condition.type_);
    next.sort_by_key(|condition| place(condition).unwrap_or(usize::MAX));
}

/// The state of a task that runs once, named after the condition that is true in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Ready,
    Reconciling,
    Stalled,
}

/// Sets the conditions of a task that runs once. Only `Ready` stays while it is false.
pub fn set_progress(
    conditions: &mut Vec<Condition>,
    progress: Progress,
    reason: &str,
    message: &str,
    generation: Option<i64>,
    now: Timestamp,
) {
    for (type_, state) in [
        (condition::READY, Progress::Ready),
        (condition::RECONCILING, Progress::Reconciling),
        (condition::STALLED, Progress::Stalled),
    ] {
        if state == progress || state == Progress::Ready {
            condition::set(
                conditions,
                condition(type_, state == progress, reason, message, generation, Time(now)),
            );
        } else {
            condition::clear(conditions, type_);
        }
    }
}
