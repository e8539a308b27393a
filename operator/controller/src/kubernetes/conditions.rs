//! Keeps a list of conditions stable, so that an unchanged status is not written again. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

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
