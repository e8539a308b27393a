//! The ensemble of the chart: its StatefulSet, its claims, and a Raft whose logs lag and have uncommitted tails.

use std::collections::{BTreeMap, BTreeSet};

use zke_plan::{ChartClaims, ChartLog, ChartMembers, ClaimJob, Log, MemberId};

use crate::simulation::random::Random;

/// The term of each entry. A term and a position identify a write.
pub type Entries = Vec<u64>;

#[derive(Debug, Default)]
pub struct Members {
    pub set: Option<ChartSet>,
    pub claims: BTreeMap<u32, OldClaim>,
    /// The pods from ordinal 0 are the voters. Further claims are left over.
    pub replicas: u32,
    pub acknowledged: Entries,
    /// The member that will return with another history. The others were restored from snapshots.
    returning: Option<u32>,
    leader: Option<u32>,
    term: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct ChartSet {
    pub uid: u64,
    pub may_move: bool,
}

#[derive(Debug, Default)]
pub struct OldClaim {
    /// Empty on a blank volume.
    pub entries: Entries,
    voter_sets: Vec<BTreeSet<MemberId>>,
    is_of_other_ensemble: bool,
    /// The history conflicts with the leader's, so the member takes no part.
    pub is_isolated: bool,
    /// A file is damaged. Only a Job that reads the stopped member's files notices that.
    pub is_damaged: bool,
    pub is_sealed: bool,
    pub is_marked: bool,
    /// The node of the volume is away, so no process starts on it.
    pub is_away: bool,
    has_pod: bool,
    pub runs: bool,
}

impl Members {
    pub fn new(random: &mut Random) -> Self {
        let replicas = [1, 3, 3, 5][random.below(4)];
        let ids = |ordinals: std::ops::Range<u32>| ordinals.map(member_id).collect::<BTreeSet<_>>();
        let claim = |entries, voter_sets| OldClaim { entries, voter_sets, ..OldClaim::default() };
        let mut claims: BTreeMap<_, _> =
            (0..replicas).map(|ordinal| (ordinal, claim(vec![1; 3], vec![ids(0..replicas)]))).collect();
        // A shrink has left claims. One has received the joint change of voters, and the other has not.
        let (before, kind) = (ids(0..replicas + 2), random.below(10));
        if kind < 2 {
            claims.insert(replicas, claim(vec![1; 2], vec![before.clone(), ids(0..replicas)]));
        }
        if kind == 1 || kind == 2 {
            claims.insert(replicas + 1, claim(vec![1], vec![before]));
        }
        // An earlier ensemble of this name has left claims. Two of them can be its majority.
        for ordinal in (replicas..replicas + 2).filter(|_| kind == 3) {
            let other = claim(vec![u64::MAX], vec![ids(0..replicas + 2)]);
            claims.insert(ordinal, OldClaim { is_of_other_ensemble: true, ..other });
        }
        if kind == 4 {
            let other = claim(vec![u64::MAX], vec![ids(replicas..replicas + 1)]);
            claims.insert(replicas, OldClaim { is_of_other_ensemble: true, ..other });
        }
        let returning =
            (matches!(kind, 5 | 6) && replicas > 1).then(|| random.below(replicas as usize) as u32);
        let mut members =
            Self { claims, replicas, acknowledged: vec![1; 3], returning, term: 1, ..Self::default() };
        if kind == 5 {
            members.isolate();
        }
        members
    }

    /// Gives the returning member a log with the highest term, which lacks all later writes of the others.
    fn isolate(&mut self) {
        if let Some(claim) = self.returning.take().and_then(|ordinal| self.claims.get_mut(&ordinal)) {
            (claim.entries, claim.is_isolated) = (vec![1, 1, u64::MAX], true);
        }
    }

    pub fn has_isolated(&self) -> bool {
        self.claims.values().any(|claim| claim.is_isolated)
    }

    /// Gives the isolated member a new disk, with the data of the others. Returns whether there was such a member.
    pub fn replace_isolated(&mut self) -> bool {
        let Some(claim) = self.claims.values_mut().find(|claim| claim.is_isolated) else { return false };
        (claim.entries, claim.is_isolated) = (self.acknowledged.clone(), false);
        true
    }

    /// Starts and ends pods. A process ends some time after its StatefulSet was deleted.
    pub fn run_pods(&mut self, random: &mut Random, faults: bool) {
        for ordinal in (0..self.replicas).filter(|_| self.set.is_some()) {
            self.claims.entry(ordinal).or_default().has_pod = true;
        }
        for claim in self.claims.values_mut() {
            claim.is_away = faults && claim.is_away != random.one_in(if claim.is_away { 15 } else { 100 });
            claim.has_pod &= self.set.is_some() || faults && !random.one_in(3);
            let starts = self.set.is_some() && !claim.is_sealed && (!faults || random.one_in(2));
            let ends = !claim.has_pod || claim.is_away || faults && random.one_in(20);
            claim.runs = (claim.runs || starts) && !ends;
        }
        // This can happen after the member's check has passed.
        let meets_leader = self.leader.is_some()
            && self.returning.is_some_and(|it| self.claims.get(&it).is_some_and(|claim| claim.runs));
        if faults && meets_leader && random.one_in(10) {
            self.isolate();
        }
    }

    /// Appends a write. Returns whether it was acknowledged.
    pub fn write(&mut self, random: &mut Random, faults: bool) -> bool {
        let up: Vec<_> = self.voters().filter(|(_, claim)| claim.runs).map(|(ordinal, _)| *ordinal).collect();
        self.leader.take_if(|leader| !up.contains(leader));
        if self.leader.is_none() && self.is_majority(up.len()) {
            let end = |ordinal| (self.claims[ordinal].entries.last(), self.claims[ordinal].entries.len());
            let wins = |it| self.is_majority(up.iter().filter(|voter| end(*voter) <= end(it)).count());
            let candidates: Vec<_> = up.iter().filter(|it| wins(*it)).collect();
            self.leader = Some(*candidates[random.below(candidates.len())]);
            self.term += 1;
        }
        let Some(leader) = self.leader else { return false };
        let entries = [self.claims[&leader].entries.as_slice(), &[self.term]].concat();
        let mut copies = 0;
        for ordinal in up.into_iter().filter(|it| *it == leader || !faults || random.one_in(2)) {
            self.claims.get_mut(&ordinal).expect("it runs").entries.clone_from(&entries);
            copies += 1;
        }
        if self.is_majority(copies) {
            assert!(entries.starts_with(&self.acknowledged), "the chart has lost a write");
            self.acknowledged = entries;
        }
        self.is_majority(copies)
    }

    /// Whether a majority runs, or would start with a StatefulSet.
    pub fn can_serve(&self) -> bool {
        self.is_majority(self.voters().filter(|(_, claim)| !claim.is_sealed).count())
    }

    fn voters(&self) -> impl Iterator<Item = (&u32, &OldClaim)> {
        self.claims
            .range(..self.replicas)
            .filter(|(_, claim)| !claim.entries.is_empty() && !claim.is_isolated)
    }

    fn is_majority(&self, voters: usize) -> bool {
        2 * voters > self.replicas as usize
    }

    pub fn log(&self, ordinal: u32) -> Option<ChartLog> {
        let claim = self.claims.get(&ordinal)?;
        let (term, index) = (*claim.entries.last()?, claim.entries.len() as u64);
        Some(ChartLog {
            ensemble: if claim.is_of_other_ensemble { "other" } else { "chart" }.to_owned(),
            member: member_id(ordinal),
            log: Log { term, index, voter_sets: claim.voter_sets.clone() },
        })
    }

    /// Returns whether there was such a claim.
    pub fn delete_claim_of_other_ensemble(&mut self) -> bool {
        let before = self.claims.len();
        self.claims.retain(|_, claim| !claim.is_of_other_ensemble);
        self.claims.len() < before
    }

    pub fn seen_members(&self) -> ChartMembers {
        match self.set {
            Some(set) => ChartMembers::Running { uid: set.uid.to_string() },
            None if self.claims.values().any(|claim| claim.has_pod) => ChartMembers::Ending,
            None => ChartMembers::Gone,
        }
    }

    pub fn seen_claims(&self, checks: &[ClaimJob]) -> ChartClaims {
        ChartClaims::of(
            self.claims.len(),
            self.claims.values().filter(|claim| claim.is_marked).count(),
            checks,
        )
    }
}

fn member_id(ordinal: u32) -> MemberId {
    MemberId(u64::from(ordinal) + 1)
}
