//! Decides on the next step from the current membership to the configuration. Pure.
//!
//! Rules for every step: no member loses its vote unless a quorum of the configuration's participants is in
//! the ensemble and keeps up. No member gets a vote before it is in sync. A leader hands over before it
//! leaves. The voters that keep up are always a majority. A blank disk never inherits a vote: the id of the
//! lost disk is retired, and its server is then invited like a new one.

use std::collections::{BTreeMap, BTreeSet};

use zke_tree::Configuration;
use zke_wire::{Role, Server};

use crate::membership::founding::is_majority;
use crate::types::PeerNode;

/// The leader's view of one member.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub node: PeerNode,
    pub votes: bool,
    /// Whether the id is retired. Such a member is a learner whose removal was interrupted.
    pub is_retired: bool,
    /// Whether the member had all entries that were committed 640 ms earlier.
    pub keeps_up: bool,
    /// Whether `keeps_up` has been true for five seconds.
    pub in_sync: bool,
    /// Whether the member has answered one of the last heartbeats.
    pub answers: bool,
    /// Whether the member is to be replaced, because its server runs on a blank disk.
    pub is_lost: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Servers in the configuration that are not in the membership yet.
    pub invite: Vec<Server>,
    pub change: Option<Change>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Address { member: u64, node: PeerNode },
    Leader { to: u64 },
    Voters { voters: BTreeSet<u64>, retire: BTreeSet<u64> },
}

/// The next step for the leader `me`. `unfinished` has the new voters of a joint change that was interrupted.
pub(crate) fn next(
    configuration: &Configuration,
    members: &BTreeMap<u64, MemberView>,
    unfinished: Option<&BTreeSet<u64>>,
    me: u64,
) -> Plan {
    let is_member =
        |server: &&Server| members.values().any(|known| known.node.name == PeerNode::of(server).name);
    // During a joint change that only adds voters, the wanted members already vote. But every write still needs a
    // majority of the old voters.
    let finish =
        || unfinished.map(|voters| Change::Voters { voters: voters.clone(), retire: BTreeSet::new() });
    Plan {
        invite: configuration.servers().filter(|server| !is_member(server)).cloned().collect(),
        change: moved(configuration, members)
            .or_else(|| voters(configuration, members, me))
            .or_else(finish)
            .or_else(|| lost(configuration, members)),
    }
}

/// Whether the members match the configuration. Each member is given with a flag that says whether it votes.
pub(super) fn is_settled<'a>(
    configuration: &Configuration,
    members: impl Iterator<Item = (&'a str, bool)>,
) -> bool {
    let mut wanted: BTreeMap<String, Role> =
        configuration.servers().map(|server| (PeerNode::of(server).name, server.role)).collect();
    for (name, votes) in members {
        let role = if votes { Role::Participant } else { Role::Observer };
        if wanted.remove(name) != Some(role) {
            return false;
        }
    }
    !wanted.values().any(|role| *role == Role::Participant)
}

/// Finds a member whose address in the configuration is different.
fn moved(configuration: &Configuration, members: &BTreeMap<u64, MemberView>) -> Option<Change> {
    // A server that listens at all addresses has a wildcard address in its own line. Others cannot connect to it.
    let placed = configuration.servers().filter(|server| !server.peer.host.is_unspecified());
    let nodes: BTreeMap<String, PeerNode> =
        placed.map(PeerNode::of).map(|node| (node.name.clone(), node)).collect();
    members.iter().find_map(|(member, known)| {
        let node = nodes.get(&known.node.name).filter(|node| **node != known.node)?;
        Some(Change::Address { member: *member, node: node.clone() })
    })
}

fn voters(configuration: &Configuration, members: &BTreeMap<u64, MemberView>, me: u64) -> Option<Change> {
    let participants: BTreeSet<String> =
        configuration.voters().map(|server| PeerNode::of(server).name).collect();
    let named: BTreeSet<String> = configuration.servers().map(|server| PeerNode::of(server).name).collect();
    let ids = |wanted: &dyn Fn(&MemberView) -> bool| -> BTreeSet<u64> {
        members.iter().filter(|(_, known)| wanted(known)).map(|(id, _)| *id).collect()
    };
    let current = ids(&|known| known.votes);
    let retire = ids(&|known| !named.contains(&known.node.name));
    let wanted = ids(&|known| {
        participants.contains(&known.node.name) && (known.votes || known.in_sync && known.answers)
    });
    // A leader loses its vote if it finishes a joint change that another leader began. Raft lets it continue to lead.
    if !current.contains(&me) {
        let successors = current.iter().filter(|id| members[*id].keeps_up);
        return successors.min_by_key(|id| !wanted.contains(*id)).map(|to| Change::Leader { to: *to });
    }
    // The server of a retired member may be in the configuration again. It is invited only after this removal.
    let retired = ids(&|known| known.is_retired);
    if !retired.is_empty() {
        return Some(Change::Voters { voters: current, retire: retired });
    }
    if wanted == current && retire.is_empty() {
        return None;
    }
    let alive = wanted.iter().filter(|id| **id == me || members[*id].keeps_up).count();
    if alive <= wanted.len() / 2 {
        return None;
    }
    let leaving = current.difference(&wanted).next().is_some();
    if leaving && alive <= participants.len() / 2 {
        // New voters can be added now, because no member loses its vote in this step.
        let all = &current | &wanted;
        return (all != current).then_some(Change::Voters { voters: all, retire: BTreeSet::new() });
    }
    if wanted.contains(&me) {
        return Some(Change::Voters { voters: wanted, retire });
    }
    // The current leader leaves.
    match wanted.intersection(&current).find(|id| members[*id].keeps_up) {
        Some(to) => Some(Change::Leader { to: *to }),
        None => Some(Change::Voters { voters: &current | &wanted, retire: BTreeSet::new() }),
    }
}

/// Retires one member whose disk is lost, if the other voters that are in sync are a majority. A voter waits until the
/// previous new disk has its vote.
fn lost(configuration: &Configuration, members: &BTreeMap<u64, MemberView>) -> Option<Change> {
    let (id, lost) =
        members.iter().filter(|(_, known)| known.is_lost).min_by_key(|(_, known)| known.votes)?;
    let is_joining =
        |known: &MemberView| known.answers && !known.votes && is_participant(configuration, &known.node.name);
    if lost.votes && members.values().any(is_joining) {
        return None;
    }
    let voters = || members.iter().filter(|(_, known)| known.votes);
    let in_sync = voters().filter(|(_, known)| known.in_sync && known.answers).count();
    is_majority(in_sync, voters().count().max(configuration.voters().count())).then(|| Change::Voters {
        voters: voters().map(|(voter, _)| *voter).filter(|voter| voter != id).collect(),
        retire: BTreeSet::from([*id]),
    })
}

/// Whether the configuration gives a vote to the server with this name.
pub(super) fn is_participant(configuration: &Configuration, name: &str) -> bool {
    configuration.voters().any(|server| PeerNode::of(server).name == name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::membership::configuration::tests::configured;

    /// A configuration from words such as `1` (a participant) and `2o` (an observer).
    fn configuration(words: &str) -> Configuration {
        let line = |word: &str| {
            let (id, role) = match word.strip_suffix('o') {
                Some(id) => (id, "observer"),
                None => (word, "participant"),
            };
            format!("server.{id}=h{id}:1:2:{role}\n")
        };
        configured(words.split_whitespace().map(line).collect())
    }

    /// Members from words such as `1` (a voter that keeps up), `2-` (a voter that does not), `3~` (a learner
    /// that keeps up) and `4=` (a learner in sync). A final `!` marks a lost disk, and `?` a member that has just become
    /// silent.
    fn members(words: &str) -> BTreeMap<u64, MemberView> {
        let member = |word: &str| {
            let (answers, is_lost) = (!word.ends_with(['!', '?']), word.ends_with('!'));
            let word = word.trim_end_matches(['!', '?']);
            let id: u64 = word.trim_end_matches(['-', '~', '=']).parse().expect("a number");
            let node = PeerNode { name: format!("server.{id}"), address: format!("h{id}:1") };
            let votes = !word.ends_with(['~', '=']);
            let keeps_up = !word.ends_with('-');
            let in_sync = keeps_up && !word.ends_with('~');
            (id, MemberView { node, votes, is_retired: false, keeps_up, in_sync, answers, is_lost })
        };
        words.split_whitespace().map(member).collect()
    }

    fn show(plan: &Plan) -> String {
        let list = |ids: &BTreeSet<u64>| ids.iter().map(u64::to_string).collect::<Vec<_>>().join(" ");
        let mut steps: Vec<String> = match &plan.change {
            None => Vec::new(),
            Some(Change::Address { member, node }) => vec![format!("{member} is at {}", node.address)],
            Some(Change::Leader { to }) => vec![format!("{to} leads")],
            Some(Change::Voters { voters, retire }) if retire.is_empty() => {
                vec![format!("{} vote", list(voters))]
            }
            Some(Change::Voters { voters, retire }) => {
                vec![format!("{} vote, {} go", list(voters), list(retire))]
            }
        };
        steps.extend(plan.invite.iter().map(|server| format!("ask {}", server.id)));
        steps.join("; ")
    }

    /// The plan of member 1 as the leader.
    fn planned(wanted: &str, there: &str) -> String {
        show(&next(&configuration(wanted), &members(there), None, 1))
    }

    #[test]
    fn the_steps() {
        for (wanted, there, steps) in [
            ("1 2 3", "1 2 3", ""),
            // A server joins: it is contacted, becomes a learner, and gets a vote.
            ("1 2 3 4", "1 2 3", "ask 4"),
            ("1 2 3 4", "1 2 3 4~", ""),
            ("1 2 3 4", "1 2 3 4=", "1 2 3 4 vote"),
            ("1 2 3 4o", "1 2 3 4=", ""),
            // A server leaves, or loses its vote, if the remaining ones are a quorum of the new
            // configuration.
            ("1 2", "1 2 3", "1 2 vote, 3 go"),
            ("1 2", "1 2- 3", ""),
            ("1 2 3", "1 2 3 4=", "1 2 3 vote, 4 go"),
            ("1 2 3o", "1 2 3", "1 2 vote"),
            // The leader leaves.
            ("2 3", "1 2- 3", ""),
            ("2 3", "1 2 3", "2 leads"),
            // The leader has lost its vote, because it has finished the change of another leader.
            ("2 3", "1= 2 3", "2 leads"),
            ("1o 2 3", "1= 2- 3", "3 leads"),
            ("3 4", "1= 2 3", "3 leads; ask 4"),
            // All servers are replaced: none leaves before a quorum of the new ones is there.
            ("4 5 6", "1 2 3", "ask 4; ask 5; ask 6"),
            ("4 5 6", "1 2 3 4=", "1 2 3 4 vote; ask 5; ask 6"),
            ("4 5 6", "1 2 3 4", "ask 5; ask 6"),
            ("4 5 6", "1 2 3 4 5=", "4 leads; ask 6"),
            // A missing server does not delay others.
            ("1 2 9", "1 2 3", "1 2 vote, 3 go; ask 9"),
        ] {
            assert_eq!(planned(wanted, there), steps, "{there} -> {wanted}");
        }
        let mut elsewhere = members("1 2 3");
        elsewhere.get_mut(&2).expect("it is there").node.address = "old:1".to_owned();
        assert_eq!(show(&next(&configuration("1 2 3"), &elsewhere, None, 1)), "2 is at h2:1");
        let nowhere = configured("server.1=h1:1:2\nserver.2=0.0.0.0:1:2\nserver.3=h3:1:2\n".to_owned());
        assert_eq!(show(&next(&nowhere, &elsewhere, None, 1)), "");
    }

    #[test]
    fn lost_disks_are_retired_one_at_a_time_while_the_other_voters_are_a_majority() {
        for (wanted, there, steps) in [
            ("1 2 3", "1 2 3-!", "1 2 vote, 3 go"),
            ("1 2 3", "1 2 3~!", "1 2 vote, 3 go"),
            ("1 2 3 4o", "1 2 3 4~!", "1 2 3 vote, 4 go"),
            ("1 2", "1 2!", ""),
            ("1 2 3", "1 2- 3!", ""),
            ("1 2 3", "1 2? 3!", ""),
            ("1 2 3 4 5", "1 2 3!", "ask 4; ask 5"),
            ("1 2 3 4 5", "1 2 3 4! 5!", "1 2 3 5 vote, 4 go"),
            ("1 2 3 4 5", "1 2 3 4~ 5!", ""),
            // A new disk that has stopped blocks nothing, and gets no vote.
            ("1 2 3 4 5", "1 2 3 4=? 5!", "1 2 3 vote, 5 go"),
        ] {
            assert_eq!(planned(wanted, there), steps, "{there} -> {wanted}");
        }
    }

    #[test]
    fn an_interrupted_change_that_only_adds_voters_is_finished() {
        let (all, new) = ("1 2 3 4 5", (1..=5).collect());
        assert_eq!(show(&next(&configuration(all), &members(all), Some(&new), 1)), "1 2 3 4 5 vote");
    }

    #[test]
    fn a_membership_is_settled_when_every_member_has_its_configured_role() {
        let settled = |wanted: &str, there: &str| {
            let there = members(there);
            is_settled(
                &configuration(wanted),
                there.values().map(|known| (known.node.name.as_str(), known.votes)),
            )
        };
        assert!(settled("1 2 3", "1 2 3") && settled("1 2 3o", "1 2 3=") && settled("1 2 3o", "1 2"));
        assert!(!settled("1 2 3", "1 2") && !settled("1 2", "1 2 3=") && !settled("1 2 3o", "1 2 3"));
    }

    proptest! {
        /// Repeating the steps makes the membership match the configuration, if every contacted server answers and
        /// every learner gets in sync. Every intermediate set of voters has a majority that keeps up.
        #[test]
        fn repeated_steps_make_the_membership_match_the_configuration(
            wanted in prop::collection::btree_map(1..8u64, any::<bool>(), 1..7),
            start in prop::collection::btree_set(1..8u64, 1..6),
        ) {
            let words = |(id, votes): (&u64, &bool)| if *votes { format!("{id} ") } else { format!("{id}o ") };
            let first = *wanted.keys().next().expect("one at least");
            let wanted: String = format!("{first} ") + &wanted.iter().skip(1).map(words).collect::<String>();
            let configuration = configuration(&wanted);
            let mut there = members(&start.iter().map(|id| format!("{id} ")).collect::<String>());
            let mut leader = *start.iter().next().expect("one at least");
            for _ in 0..40 {
                let plan = next(&configuration, &there, None, leader);
                if plan == Plan::default() {
                    break;
                }
                for server in plan.invite {
                    there.extend(members(&format!("{}=", server.id)));
                }
                match plan.change {
                    None => {}
                    Some(Change::Address { .. }) => panic!("nobody moved"),
                    Some(Change::Leader { to }) => leader = to,
                    Some(Change::Voters { voters, retire }) => {
                        prop_assert!(voters.contains(&leader), "the leader is never voted out");
                        prop_assert!(voters.is_disjoint(&retire));
                        there.retain(|id, _| !retire.contains(id));
                        there.iter_mut().for_each(|(id, known)| known.votes = voters.contains(id));
                    }
                }
            }
            let members = there.values().map(|known| (known.node.name.as_str(), known.votes));
            prop_assert!(is_settled(&configuration, members), "{wanted} from {start:?}: {there:?}");
        }
    }
}
