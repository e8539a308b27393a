//! Decides which ensemble the blank servers of a file create, and which of them are its first voters. Pure.
//!
//! Servers start in any order, and some start late or never. The disks therefore agree on one [`InitialConfig`]
//! with the rules of Paxos for a single value (Lamport, *Paxos Made Simple*, 2001). Before any server acts on
//! it, a majority of the participants in the file has it on disk. Any two majorities share a disk, so there
//! is only one ensemble, whichever servers are missing and however often they try.
//!
//! No ensemble is created if a server already has one, or if a blank disk has seen one and servers are missing, or
//! while an [`Occupant`] runs in the place of a server. The promises on a lost disk are lost too. While the other
//! servers are stopped, the loss of a majority of the disks cannot be distinguished from a first start.
//!
//! The disk of a standalone server answers as the member of an ensemble, so blank servers create no other one. It
//! begins the ensemble of the file only after all of them have recorded that: see [`conversion_obstacle`].

mod frame;
mod occupant;

use std::collections::{BTreeMap, BTreeSet};

use zke_tree::{EnsembleId, MemberId};

use crate::types::PeerNode;

pub(crate) use frame::Answer;
pub use occupant::Occupant;
pub(crate) use occupant::UNKNOWN_ENSEMBLE;

/// A server that is listed in the file from which a new ensemble starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialServer {
    pub node: PeerNode,
    /// True for a participant, false for an observer.
    pub votes: bool,
}

/// The number of one attempt. Numbers are unique, and the higher of two attempts has priority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ballot {
    /// The round number. 0 means that there was no attempt.
    pub round: u64,
    pub by: MemberId,
}

/// The value that the disks agree on: the new ensemble and its first voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitialConfig {
    pub ensemble: EnsembleId,
    pub voters: BTreeMap<MemberId, PeerNode>,
}

/// A disk's promises and accepted value for creating an ensemble. The record is durable before it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub member: MemberId,
    /// The id of an ensemble that another server had while this disk was blank.
    pub met: Option<EnsembleId>,
    /// The newest attempt that this disk has promised to support. Earlier ones are refused.
    pub promised: Ballot,
    pub agreed: Option<(Ballot, InitialConfig)>,
}

/// A request from one server to the disk of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FoundingRequest {
    Status,
    Promise(Ballot),
    Agree(Ballot, InitialConfig),
    /// Like `Status`, with the `server.N` lines of the sender: see [`super::chart_lists`].
    Announce(String),
    /// Like `Status`, and asks about the files of ZooKeeper: see [`super::swap`].
    Swap,
    /// Like `Swap`, and asks whether an export is possible. The receiver then checks itself whether a hand-back has begun.
    HandBack,
}

impl FoundingRequest {
    /// Whether the request does more than ask about the disk.
    pub fn has_effect(&self) -> bool {
        !matches!(self, FoundingRequest::Status | FoundingRequest::Swap)
    }

    pub fn is_about_swap(&self) -> bool {
        matches!(self, FoundingRequest::Swap | FoundingRequest::HandBack)
    }
}

impl Ballot {
    /// The id of the ensemble that this attempt proposes, computed from a random one. Every attempt has a
    /// different id, so one id never stands for two initial configurations.
    pub fn ensemble(self, random: EnsembleId) -> EnsembleId {
        let own = u128::from(self.by.0) << 64 | u128::from(self.round);
        EnsembleId((u128::from_be_bytes(random.0) ^ own).to_be_bytes())
    }
}

impl Record {
    pub fn new(member: MemberId) -> Record {
        Record { member, met: None, promised: Ballot::default(), agreed: None }
    }

    /// Returns the record for the disk of `member`. If the record belonged to another member, that member has left an
    /// ensemble.
    pub fn of(self, member: MemberId) -> Record {
        if self.member == member {
            return self;
        }
        let met = self.met.or_else(|| self.agreed.map(|(_, initial_config)| initial_config.ensemble));
        Record { met, promised: self.promised, ..Record::new(member) }
    }

    /// Applies the request, unless this disk has promised to support a later attempt. The updated record shows the
    /// sender which of the two happened.
    pub fn apply(&mut self, question: &FoundingRequest) {
        match question {
            FoundingRequest::Promise(ballot) if *ballot > self.promised => self.promised = *ballot,
            FoundingRequest::Agree(ballot, initial_config) if *ballot >= self.promised => {
                self.promised = *ballot;
                self.agreed = Some((*ballot, initial_config.clone()));
            }
            FoundingRequest::Status
            | FoundingRequest::Promise(_)
            | FoundingRequest::Agree(..)
            | FoundingRequest::Announce(_)
            | FoundingRequest::Swap
            | FoundingRequest::HandBack => {}
        }
    }

    /// Whether this disk has seen an ensemble other than the one that it agreed to. Creating the agreed ensemble again,
    /// with the same voters, is harmless.
    pub fn has_seen_other_ensemble(&self) -> bool {
        self.met.is_some_and(|met| {
            self.agreed.as_ref().is_none_or(|(_, initial_config)| initial_config.ensemble != met)
        })
    }
}

/// Returns the value that an attempt must propose, given the records of the disks that answered. Its voters are the
/// disks that promised to support the attempt, unless a majority may already have agreed to another value. `None` if
/// fewer than a majority of the participants promised.
pub(crate) fn initial_config(
    participants: usize,
    ballot: Ballot,
    replies: &[(PeerNode, Record)],
    random: EnsembleId,
) -> Option<InitialConfig> {
    let promised: Vec<_> = replies.iter().filter(|(_, record)| record.promised == ballot).collect();
    if !is_majority(promised.len(), participants) {
        return None;
    }
    let voters = promised.iter().map(|(node, record)| (record.member, node.clone())).collect();
    let fresh = InitialConfig { ensemble: ballot.ensemble(random), voters };
    let agreed = || promised.iter().filter_map(|(_, record)| record.agreed.as_ref());
    let Some((_, newest)) = agreed().max_by_key(|(ballot, _)| *ballot) else { return Some(fresh) };
    let alike = agreed().filter(|(_, initial_config)| initial_config.ensemble == newest.ensemble).count();
    let unheard = participants.saturating_sub(promised.len());
    Some(if is_majority(alike + unheard, participants) { newest.clone() } else { fresh })
}

/// Whether a majority of the participants has agreed to what this attempt proposed.
pub(crate) fn is_agreed(participants: usize, ballot: Ballot, replies: &[(PeerNode, Record)]) -> bool {
    let agreed =
        |(_, record): &&(PeerNode, Record)| record.agreed.as_ref().is_some_and(|(at, _)| *at == ballot);
    is_majority(replies.iter().filter(agreed).count(), participants)
}

pub(crate) fn is_majority(count: usize, participants: usize) -> bool {
    2 * count > participants
}

/// The next step of a blank server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Create an ensemble. `turn` is the number of servers that may try before this one.
    Found {
        turn: usize,
    },
    /// An ensemble exists, and this server is not in it.
    Outside {
        ensemble: EnsembleId,
        why: String,
    },
    Wait {
        why: String,
    },
}

/// Decides for the blank server `me` of a file. `answers` are the answers of the servers in the file, in the
/// same order, including its own. `has_waited` says whether it has waited long enough for missing servers.
pub(crate) fn decide(
    listed: &[InitialServer],
    me: &str,
    answers: &[Result<Answer, String>],
    has_waited: bool,
) -> Decision {
    let replies =
        || listed.iter().zip(answers).filter_map(|(server, answer)| Some((server, answer.as_ref().ok()?)));
    if let Some((server, answer, ensemble)) =
        replies().find_map(|(server, answer)| Some((server, answer, answer.disk.ensemble?)))
    {
        let own = replies().find(|(server, _)| server.node.name == me).map(|(_, answer)| answer.disk.member);
        return Decision::Outside {
            ensemble,
            why: outside(me, own, &server.node.name, answer.in_your_place),
        };
    }
    let wait = |why: String| Decision::Wait { why };
    let participants = listed.iter().filter(|server| server.votes).count();
    let present: Vec<_> = replies().filter(|(server, _)| server.votes).collect();
    let ids: BTreeSet<MemberId> = present.iter().map(|(_, answer)| answer.disk.member).collect();
    if ids.len() < present.len() {
        return wait(
            "two servers have the same member id: a data directory was copied; empty one of them".to_owned(),
        );
    }
    let own = present.iter().find(|(server, _)| server.node.name == me);
    let Some((_, own)) = own else { return wait("observers wait until the ensemble is created".to_owned()) };
    if let Some(why) = present.iter().find_map(|(_, answer)| other_participants(own, answer)) {
        return wait(why);
    }
    if present.len() < participants {
        let missing = missing(listed, answers);
        if let Some((other, _)) = present.iter().find(|(_, answer)| answer.record.has_seen_other_ensemble()) {
            return wait(format!(
                "{} has seen an existing ensemble, but the servers with its data are missing: {missing}; start them, after \
                 `zkd import` if they ran Apache ZooKeeper. If that data is lost, stop all waiting servers, and start \
                 them with new directories",
                other.node.name
            ));
        }
        if !is_majority(present.len(), participants) || !has_waited {
            return wait(format!(
                "servers are missing: {missing}; a majority waits for initLimit, and then creates an empty ensemble"
            ));
        }
    }
    Decision::Found { turn: present.iter().take_while(|(server, _)| server.node.name != me).count() }
}

/// Returns why the server `me` may not yet begin the ensemble of its file with the data of its standalone disk.
/// `answers` are as for [`decide`].
///
/// Every other server must be blank, and must have recorded the ensemble id of this disk. Such a server has no attempt
/// in progress, and makes none while `me` restarts. There is no time limit, because a missing server may have data.
pub(crate) fn conversion_obstacle(
    listed: &[InitialServer],
    me: &str,
    answers: &[Result<Answer, String>],
) -> Option<String> {
    let servers = || listed.iter().map(|server| &server.node).zip(answers);
    let Some((_, Ok(own))) = servers().find(|(node, _)| node.name == me) else {
        return Some(format!("the file has no line for {me}"));
    };
    let others = || answers.iter().flatten().filter(|answer| answer.disk.name != me);
    if let Some(other) = others().find(|answer| answer.disk.ensemble.is_some()) {
        return Some(format!(
            "{} has data too, or belongs to an ensemble, and trees are not merged. Nothing was changed. To keep the \
             data of {me}, stop the other servers, move their data away, and start them. To keep their data, do that \
             with {me}. To compare or copy znodes first, start each server without the list of servers, and use \
             `zke export`: see docs/tasks/change-servers.md",
            other.disk.name
        ));
    }
    let missing = servers().filter_map(|(node, answer)| Some(format!("{node} ({})", answer.as_ref().err()?)));
    let missing: Vec<_> = missing.collect();
    if !missing.is_empty() {
        return Some(format!(
            "servers are missing: {}; start them with the same server.N lines",
            missing.join(", ")
        ));
    }
    others().find_map(|answer| other_participants(own, answer)).or_else(|| {
        let other = others().find(|answer| answer.record.met != own.disk.ensemble)?;
        Some(format!("{} has not reached {me} yet: check the line of {me} in its file", other.disk.name))
    })
}

/// Returns why a server waits whose first start needs all participants, where the reason differs from that of [`decide`].
pub(crate) fn lacks_servers(listed: &[InitialServer], answers: &[Result<Answer, String>]) -> Option<String> {
    let knows_ensemble =
        |answer: &Answer| answer.disk.ensemble.is_some() || answer.record.has_seen_other_ensemble();
    let missing = missing(listed, answers);
    (!missing.is_empty() && !answers.iter().flatten().any(knows_ensemble)).then(|| {
        format!("servers are missing: {missing}; a new ensemble needs all of them: check that they run, and that their lines in this server's file are right")
    })
}

/// The message for two servers whose files list different participants.
pub(super) fn other_participants(own: &Answer, other: &Answer) -> Option<String> {
    (other.participants != own.participants).then(|| {
        format!(
            "the participants differ: {} lists {:?}, but {} lists {:?}; use the same server.N lines on all servers",
            other.disk.name, other.participants, own.disk.name, own.participants
        )
    })
}

pub(super) fn missing(listed: &[InitialServer], answers: &[Result<Answer, String>]) -> String {
    let missing = listed.iter().zip(answers).filter(|(server, _)| server.votes);
    let missing = missing.filter_map(|(server, answer)| Some((&server.node, answer.as_ref().err()?)));
    missing.map(|(node, error)| format!("{node} ({error})")).collect::<Vec<_>>().join(", ")
}

/// The message for a server that is outside of the ensemble of `name`. `known` is the disk that this ensemble
/// has under the name of this server, and `own` is the disk of this server.
fn outside(me: &str, own: Option<MemberId>, name: &str, known: Option<MemberId>) -> String {
    let number = me.trim_start_matches("server.");
    match known {
        Some(_) if known == own => {
            format!("this disk belongs to the ensemble of {name}: waiting for its leader")
        }
        Some(known) => format!(
            "this disk is blank, and the ensemble of {name} has another disk for {me}: {known}. Its leader normally \
             replaces that disk within seconds. If not, check that no other running server has the same myid, and \
             that a majority of the servers runs with its data; if that majority is lost, see `zkd recover --help`. \
             With zke.replaceEmptiedServers=false, mount the old disk again, or run `reconfig -remove {number}` and then \
             `reconfig -add` with the line of {me}"
        ),
        None => format!(
            "{name} is in an ensemble that does not know {me} yet: its leader adds {me} if \
             /zookeeper/config lists it; if not, run `reconfig -add` with its line. If {name} serves no clients, \
             see its log"
        ),
    }
}

#[cfg(test)]
mod tests;
