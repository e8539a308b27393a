//! Decides the next step of a blank disk that lies beside the files of ZooKeeper. Pure.
//!
//! Nobody adds a fence before all participants run zkd and the swap can succeed. Nobody imports before all have their
//! fences. Fenced files do not change, so all servers choose the same copy, also after a crash. Each acknowledged write
//! is on a majority, so the newest copy of any intact majority has it.

use std::cmp::Reverse;

use super::standing::{Condition, Examined, OldPosition, Phase, Standing};
use crate::membership::founding::{Answer, InitialServer, is_majority, missing, other_participants};

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Record this standing, behind a fence.
    Advance(Standing),
    /// Begin the ensemble with the files of this server.
    Import {
        epoch_above: u64,
    },
    /// No server has files, so the usual first start follows.
    BeginEmpty,
    /// Wait for a reason that the usual first start has too.
    WaitAsUsual,
    Wait(String),
}

/// Decides for the server `me`. `answers` are as for [`crate::membership::founding::decide`]. Only the chart
/// `may_begin_empty`, because it uses the same settings for a new installation.
pub(crate) fn next(
    listed: &[InitialServer],
    (me, own): (&str, Standing),
    answers: &[Result<Answer, String>],
    may_begin_empty: bool,
) -> Step {
    let members: Vec<_> = answers.iter().flatten().filter(|answer| answer.disk.ensemble.is_some()).collect();
    if !members.is_empty() {
        return join(own, &members);
    }
    let voting = || listed.iter().zip(answers).filter(|(server, _)| server.votes);
    let present: Vec<&Answer> = voting().flat_map(|(_, answer)| answer).collect();
    let Some(own_answer) = present.iter().find(|answer| answer.disk.name == me) else {
        return Step::WaitAsUsual;
    };
    let is_new = may_begin_empty && present.iter().filter_map(|it| it.standing()).all(|it| it.is_untouched());
    if let Some(why) = present.iter().find_map(|answer| misfit(own_answer, answer, is_new)) {
        return Step::Wait(why);
    }
    let all: Vec<_> = present.iter().filter_map(|it| Some((it.disk.name.as_str(), it.standing()?))).collect();
    if all.len() < voting().count() {
        return if is_new { Step::WaitAsUsual } else { Step::Wait(absent(own, &missing(listed, answers))) };
    }
    if let Some(why) = obstacle(&all).filter(|_| !is_new) {
        return Step::Wait(why);
    }
    if own.phase == Phase::Unfenced {
        return Step::Advance(Standing { phase: Phase::Fenced, ..own });
    }
    if let Some((name, _)) = all.iter().find(|(_, it)| it.phase == Phase::Unfenced) {
        return Step::Wait(format!("{name} has not fenced its files yet: if this lasts, read its log"));
    }
    let intact = all.iter().filter(|(_, it)| it.files.condition == Condition::Intact);
    match intact.min_by_key(|(_, it)| Reverse(position(it))) {
        None => Step::BeginEmpty,
        Some((name, _)) if *name == me => Step::Import {
            epoch_above: all.iter().map(|(_, it)| it.files.accepted_epoch).max().unwrap_or_default(),
        },
        Some((name, _)) => Step::Wait(format!("{name} imports the newest copy: if this lasts, read its log")),
    }
}

fn join(own: Standing, members: &[&Answer]) -> Step {
    let (name, standings) = (&members[0].disk.name, members.iter().filter_map(|member| member.standing()));
    let phase = standings.clone().map(|it| it.phase).fold(Phase::Joined, Phase::max);
    if phase == Phase::HandedBack || phase.is_handing_back() && own.has_returned() {
        return Step::Wait(format!("{name} has handed the data back: start ZooKeeper on all servers"));
    }
    if own.phase >= Phase::Joined {
        return Step::WaitAsUsual;
    }
    let covered = standings.map(|it| it.files.position).max().unwrap_or_default();
    let was_outvoted = own.phase == Phase::Fenced && own.files.condition == Condition::Damaged;
    if position(&own).is_after(covered) && !was_outvoted {
        return Step::Wait(format!(
            "the files of ZooKeeper on this server may have writes that the ensemble of {name} lacks. To continue with \
             them, move the files of zkd away on all servers. To join that ensemble, give this server an empty volume: \
             see docs/reference/swap.md"
        ));
    }
    Step::Advance(Standing { phase: phase.min(Phase::Stopped), ..Standing::joined(covered) })
}

fn position(standing: &Standing) -> OldPosition {
    #[cfg(feature = "fault")]
    if zke_tree::fault::is_on("any-copy-chosen") {
        return OldPosition::default();
    }
    standing.files.position
}

/// Returns why a blank server cannot take part.
fn misfit(own: &Answer, other: &Answer, is_new: bool) -> Option<String> {
    let name = &other.disk.name;
    match other.standing() {
        None => Some(format!("{name} lacks zke.replaceZooKeeper=true: set it on all servers")),
        Some(standing) if standing.phase >= Phase::Joined && !is_new => Some(format!(
            "the volume of {name} has belonged to an ensemble of zkd, so the files of ZooKeeper are outdated: start the \
             servers that have the data of zkd. If it is lost, restore a backup, or begin with empty volumes"
        )),
        Some(_) => other_participants(own, other),
    }
}

fn absent(own: Standing, missing: &str) -> String {
    let way_out = match own.phase {
        Phase::Unfenced => "The files of ZooKeeper on this server are unchanged, so you can still roll back",
        _ => "The files of ZooKeeper on this server are fenced, so do not roll back",
    };
    format!(
        "these servers do not run zkd yet: {missing}. Replace ZooKeeper there too, or read their logs. {way_out}"
    )
}

/// Returns why the files of all participants together may lack an acknowledged write.
fn obstacle(all: &[(&str, Standing)]) -> Option<String> {
    let (intact, others): (Vec<_>, Vec<_>) =
        all.iter().partition(|(_, it)| it.files.condition == Condition::Intact);
    if !is_majority(intact.len(), all.len()) {
        let names: Vec<_> = others.iter().map(|(name, _)| *name).collect();
        return Some(format!(
            "a majority needs intact files of ZooKeeper, but those of {} are missing or damaged: check dataDir and \
             dataLogDir, or roll back. To begin with an empty tree, remove zke.replaceZooKeeper",
            names.join(", ")
        ));
    }
    // An ensemble that has grown may not have written a snapshot since.
    let fits = |Examined { voters, .. }| {
        voters as usize == all.len() || (voters as usize) < all.len() && others.is_empty()
    };
    let mut known = intact.iter().map(|(_, it)| it.files).filter(|files| files.voters > 0);
    let voters = known.clone().next()?.voters;
    (!known.any(fits)).then(|| {
        format!(
            "ZooKeeper had {voters} voters, but {} are listed: roll back, and keep the size during the swap",
            all.len()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A digit stands for intact files with that number of voters, and `-` for missing ones.
    #[test]
    fn the_swap_needs_an_intact_majority_of_the_old_size() {
        for (cases, expected) in [
            ("1 333 33- 00- 33333 553 555--", None),
            ("- 3-- 55---", Some("missing or damaged")),
            ("3 555 550 333--", Some("keep the size")),
        ] {
            for case in cases.split(' ') {
                let server = |sign: char| {
                    let intact =
                        |voters| Examined { condition: Condition::Intact, voters, ..Examined::default() };
                    (
                        "server",
                        Standing {
                            files: sign.to_digit(10).map(intact).unwrap_or_default(),
                            ..Standing::default()
                        },
                    )
                };
                let found = obstacle(&Vec::from_iter(case.chars().map(server)));
                assert_eq!(found.is_some(), expected.is_some(), "{case}: {found:?}");
                assert!(found.zip(expected).is_none_or(|(found, text)| found.contains(text)), "{case}");
            }
        }
    }
}
