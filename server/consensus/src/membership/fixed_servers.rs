//! The rules for an ensemble whose list of servers comes from the Helm chart. Pure.
//!
//! The list may change by mistake, and the new servers may be a majority of it. So only all listed servers together
//! create an ensemble. A change of the list never changes the membership.

use super::founding::{Answer, InitialServer, missing};

const ADVICE: &str = "set replicaCount back. Only the operator can change the number of members: see \
                      docs/tasks/subchart.md";

/// Returns the message for a server whose list has another length than that of its ensemble.
pub fn changed_size(members: usize, listed: usize) -> String {
    format!("the ensemble has {members} members, and not {listed}: {ADVICE}")
}

/// Returns why the blank server waits, where the reason differs from that of [`super::founding::decide`].
pub(crate) fn reason(listed: &[InitialServer], answers: &[Result<Answer, String>]) -> Option<String> {
    let mut replies = answers.iter().flatten();
    match replies.clone().find(|answer| answer.disk.ensemble.is_some()) {
        Some(member) if member.in_your_place.is_some() => None,
        Some(member) => Some(format!(
            "the ensemble of {} does not know this server. If you have raised replicaCount, {ADVICE}",
            member.disk.name
        )),
        None if answers.iter().all(Result::is_ok) => None,
        None if replies.any(|answer| answer.record.has_seen_other_ensemble()) => None,
        None => Some(format!(
            "servers are missing: {}; a new ensemble needs all of them: check their pods",
            missing(listed, answers)
        )),
    }
}
