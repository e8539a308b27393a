//! Decides, from the leader's probes, which silent members have lost their disk. Pure.
//!
//! Only a blank disk is evidence of a loss. A disk with data displaces no member, whether it is retired or foreign.

use std::collections::BTreeMap;

use zke_tree::{EnsembleId, MemberId};

use crate::membership::probe::ProbeAnswer;
use crate::types::PeerNode;

/// The number of probes in a row, about three seconds, that must find the same blank disk. A container that restarts
/// again and again without its volume therefore changes nothing.
const GRACE_PROBES: u32 = 6;

/// The result of a probe at the address of a silent member.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    OwnDisk,
    Blank(MemberId),
    /// A server that cannot take the member's place, with the message for the log.
    Unusable(String),
}

impl Finding {
    pub fn of(member: u64, node: &PeerNode, ensemble: Option<EnsembleId>, answer: &ProbeAnswer) -> Finding {
        if let Some(why) = misfit(node, ensemble, answer) {
            return Finding::Unusable(why);
        }
        match answer.ensemble {
            _ if answer.member.0 == member => Finding::OwnDisk,
            None => Finding::Blank(answer.member),
            Some(_) => Finding::Unusable(format!(
                "{node} runs on the disk {}, which was replaced by {}: start it with that disk, or move its data \
                 away and start it with only its myid",
                answer.member,
                MemberId(member)
            )),
        }
    }
}

/// Returns why the server that has answered at the address of `node` can never be that member of `ensemble`.
pub(crate) fn misfit(node: &PeerNode, ensemble: Option<EnsembleId>, answer: &ProbeAnswer) -> Option<String> {
    if answer.name != node.name {
        return Some(format!(
            "{node} reports the name {}, so two servers may have the same myid: correct its myid, or its server.N line",
            answer.name
        ));
    }
    (answer.ensemble.is_some() && answer.ensemble != ensemble).then(|| {
        format!(
            "{node} has the data of another ensemble. If that is the data you need, stop all servers, run \
             `zkd recover` on that one, and follow its advice. If not, move its data away"
        )
    })
}

/// The blank disks at the addresses of members, each with the number of probes that have found it.
#[derive(Debug, Default)]
pub(crate) struct BlankDisks(BTreeMap<u64, (MemberId, u32)>);

impl BlankDisks {
    /// Records one round of probes, and forgets the members that have no blank disk in it.
    pub fn record(&mut self, findings: &[(u64, Finding)]) {
        let counted = findings.iter().filter_map(|(member, finding)| {
            let Finding::Blank(disk) = finding else { return None };
            let before = self.0.get(member).filter(|(seen, _)| seen == disk);
            Some((*member, (*disk, before.map_or(1, |(_, probes)| probes.saturating_add(1)))))
        });
        self.0 = counted.collect();
    }

    /// Whether a blank disk has been in the place of this member for the grace period.
    pub fn is_lost(&self, member: u64) -> bool {
        self.0.get(&member).is_some_and(|(_, probes)| *probes >= GRACE_PROBES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blank_disk_with_the_members_name_can_take_its_place() {
        let [own, other] = [1, 2].map(|byte| Some(EnsembleId([byte; 16])));
        let node = PeerNode { name: "server.2".to_owned(), address: "h2:1".to_owned() };
        for (disk, ensemble, name, expected) in [
            (9, None, "server.2", "Blank"),
            // A new member is blank until the leader's first message arrives.
            (2, None, "server.2", "OwnDisk"),
            (9, own, "server.2", "was replaced"),
            (9, other, "server.2", "another ensemble"),
            (9, None, "server.3", "the same myid"),
        ] {
            let answer = ProbeAnswer { member: MemberId(disk), ensemble, name: name.to_owned() };
            let finding = format!("{:?}", Finding::of(2, &node, own, &answer));
            assert!(finding.contains(expected), "{answer:?}: {finding}");
        }
    }

    #[test]
    fn the_grace_period_begins_again_after_a_gap_and_for_each_disk() {
        let mut disks = BlankDisks::default();
        for interruption in [vec![], vec![(2, Finding::Blank(MemberId(8)))], vec![]] {
            disks.record(&interruption);
            for _ in 0..GRACE_PROBES {
                assert!(!disks.is_lost(2));
                disks.record(&[(2, Finding::Blank(MemberId(9)))]);
            }
            assert!(disks.is_lost(2));
        }
    }
}
