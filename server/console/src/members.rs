//! Derives the state of each member, and of the whole ensemble, from a survey. This module is pure.

use std::collections::BTreeMap;

use zke_consensus::{MemberReport, MemberStatus, Replication};
use zke_tree::MemberId;

use crate::text;

pub struct Member {
    pub name: String,
    pub address: String,
    pub is_own: bool,
    pub role: Role,
    pub health: Health,
    pub report: Option<MemberReport>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Observer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    InSync,
    Lags {
        entries: u64,
    },
    /// The member runs, but no leader reports it as a follower.
    WithoutLeader,
    /// The member answers neither this member nor the leader. The lag is 0 if it is unknown.
    Silent {
        entries: u64,
    },
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
        }
    }
}

impl Health {
    fn of(answer: Option<&MemberReport>, replication: Option<&Replication>) -> Self {
        match (answer, replication) {
            (_, Some(Replication { is_heard: true, lag_entries: 0 })) => Self::InSync,
            (Some(_), Some(&Replication { lag_entries: entries @ 1.., .. }))
            | (None, Some(&Replication { lag_entries: entries, is_heard: true })) => Self::Lags { entries },
            (Some(_), _) => Self::WithoutLeader,
            (None, _) => Self::Silent { entries: replication.map_or(0, |known| known.lag_entries) },
        }
    }

    /// Returns the CSS class and the label of this state.
    pub fn class_and_label(self) -> (&'static str, &'static str) {
        match self {
            Self::InSync => ("good", "in sync"),
            Self::Lags { .. } => ("warn", "lags"),
            Self::WithoutLeader => ("warn", "no leader"),
            Self::Silent { .. } => ("bad", "no answer"),
        }
    }

    pub fn lag(self) -> String {
        match self {
            Self::InSync => "0".to_owned(),
            Self::WithoutLeader | Self::Silent { entries: 0 } => "–".to_owned(),
            Self::Lags { entries } | Self::Silent { entries } => text::number(entries),
        }
    }
}

/// Returns all members in the order of their numbers.
pub fn of(status: &MemberStatus, survey: &BTreeMap<MemberId, MemberReport>) -> Vec<Member> {
    // A leader that is cut off still reports that it leads: in an older term, or without a majority.
    let leaders = survey.iter().filter(|(_, report)| !report.replication.is_empty());
    let leader = leaders.max_by_key(|(_, report)| report.term);
    let leader =
        leader.filter(|(_, report)| status.voter_sets.iter().all(|voters| hears_majority(report, voters)));
    let members = status.members.iter().map(|(id, node)| {
        let health = Health::of(survey.get(id), leader.and_then(|(_, leader)| leader.replication.get(id)));
        let (role, health) = match leader {
            Some((leader, _)) if leader == id => (Role::Leader, Health::InSync),
            _ if status.voter_sets.iter().any(|voters| voters.contains(id)) => (Role::Follower, health),
            _ => (Role::Observer, health),
        };
        let (name, address, report) = (node.name.clone(), node.address.clone(), survey.get(id).cloned());
        Member { name, address, is_own: *id == status.identity.member, role, health, report }
    });
    let mut members: Vec<Member> = members.collect();
    members.sort_by_key(|member| (member.name.len(), member.name.clone()));
    members
}

fn hears_majority(leader: &MemberReport, voters: &[MemberId]) -> bool {
    let heard =
        voters.iter().filter(|voter| leader.replication.get(voter).is_some_and(|known| known.is_heard));
    heard.count() > voters.len() / 2
}

/// Returns a CSS class, a word and a sentence for the whole ensemble.
pub fn verdict(members: &[Member]) -> (&'static str, &'static str, String) {
    let voters = || members.iter().filter(|member| member.role != Role::Observer);
    let following = voters().filter(|voter| matches!(voter.health, Health::InSync | Health::Lags { .. }));
    let answering = voters().filter(|voter| !matches!(voter.health, Health::Silent { .. })).count();
    let majority = voters().count() / 2 + 1;
    let margin = match following.count().checked_sub(majority) {
        None if answering >= majority => {
            let reason =
                "A majority runs, but no leader confirms it. The leader is slow, or one is being elected.";
            return ("warn", "Uncertain", reason.to_owned());
        }
        None => return ("bad", "No quorum", "This member cannot reach a majority of the voters.".to_owned()),
        Some(0) => "Writes stop if one voter fails.".to_owned(),
        Some(spare) => format!("Writes continue after the loss of {}.", text::counted(spare, "voter")),
    };
    let in_sync = members.iter().filter(|member| member.health == Health::InSync).count();
    let (class, word) = if in_sync == members.len() { ("good", "Healthy") } else { ("warn", "Degraded") };
    (class, word, format!("{in_sync} of {} in sync. {margin}", text::counted(members.len(), "member")))
}

#[cfg(test)]
mod tests {
    use zke_tree::Term;
    use zke_wire::Zxid;

    use super::*;

    #[test]
    fn a_member_is_silent_only_if_it_answers_neither_the_leader_nor_the_console() {
        let answer = MemberReport {
            is_ready: true,
            is_leaving: false,
            note: String::new(),
            term: Term(1),
            last_zxid: Zxid(1),
            low_on_space: false,
            replication: BTreeMap::new(),
        };
        let health =
            |answer, lag_entries, is_heard| Health::of(answer, Some(&Replication { lag_entries, is_heard }));
        assert_eq!(health(None, 0, true), Health::InSync);
        assert_eq!(health(None, 5, true), Health::Lags { entries: 5 });
        assert_eq!(health(None, 5, false), Health::Silent { entries: 5 });
        assert_eq!(health(Some(&answer), 5, false), Health::Lags { entries: 5 });
        assert_eq!(health(Some(&answer), 0, false), Health::WithoutLeader);
        assert_eq!(Health::of(Some(&answer), None), Health::WithoutLeader);
    }

    #[test]
    fn observers_do_not_count_for_the_quorum() {
        let word = |healths: [Health; 4]| {
            let roles = [Role::Leader, Role::Follower, Role::Follower, Role::Observer];
            let members = roles.into_iter().zip(healths).map(|(role, health)| {
                let (name, address) = Default::default();
                Member { name, address, is_own: false, role, health, report: None }
            });
            verdict(&Vec::from_iter(members)).1
        };
        let (up, down) = (Health::InSync, Health::Silent { entries: 0 });
        assert_eq!(word([up; 4]), "Healthy");
        assert_eq!(word([up, up, down, down]), "Degraded");
        assert_eq!(word([down, Health::WithoutLeader, Health::WithoutLeader, down]), "Uncertain");
        assert_eq!(word([up, down, down, up]), "No quorum");
    }
}
