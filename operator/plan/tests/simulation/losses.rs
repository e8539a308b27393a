//! Lost nodes and corrupt disks, and the checks of the steps that replace members and recover ensembles.

use std::collections::{BTreeMap, BTreeSet};

use zke_plan::{
    ClaimRetention, Discard, Disk, DiskState, EnsembleId, LOST_AFTER, Log, MemberId, NodeState, ReplacePolicy,
};

use crate::simulation::pods::Pod;
use crate::simulation::world::{NODE_LOST_AFTER, ObservationStamp, TICK, World};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    pub node: NodeState,
    since: u64,
    /// The tick at which the node comes back with its disk.
    until: Option<u64>,
}

impl World {
    /// Makes a disk corrupt, or its node unavailable.
    pub(crate) fn damage(&mut self) {
        let ordinal = self.random.below(self.volumes.len().max(1)) as u32;
        let has_served = self.status.initialized;
        let volume = self.volumes.get_mut(&ordinal).filter(|volume| has_served && volume.claim.initialized);
        let Some(volume) = volume.filter(|volume| !volume.is_foreign && volume.outage.is_none()) else {
            return;
        };
        let (since, until) = (self.ticks, Some(self.ticks + self.random.below(60) as u64));
        match self.random.below(5) {
            0 => volume.disk = Disk { state: DiskState::Corrupt, ensemble_id: None, member_id: MemberId(0) },
            1 => volume.outage = Some(Outage { node: NodeState::Gone, since, until: None }),
            2 => volume.outage = Some(Outage { node: NodeState::NotReady, since, until: None }),
            3 => volume.outage = Some(Outage { node: NodeState::NotReady, since, until }),
            _ => volume.outage = Some(Outage { node: NodeState::Cordoned, since, until }),
        }
        volume.pod.iter_mut().for_each(Pod::end_process);
        let what = format!("member {ordinal}: {:?}, {:?}", volume.disk.state, volume.outage);
        self.note(&what);
        self.volume_lost = true;
        self.endings += 1;
    }

    /// Takes the node of a member away for maintenance.
    pub(crate) fn cordon(&mut self, ordinal: u32) {
        let volume = self.volumes.get_mut(&ordinal).expect("a member");
        volume.outage = Some(Outage { node: NodeState::Cordoned, since: self.ticks, until: None });
        volume.pod.iter_mut().for_each(Pod::end_process);
    }

    pub(crate) fn run_nodes(&mut self) {
        for volume in self.volumes.values_mut() {
            volume.pod.take_if(|pod| pod.is_deleted && volume.outage.is_none());
            self.endings += u64::from(
                volume
                    .outage
                    .take_if(|outage| outage.until.is_some_and(|until| until <= self.ticks))
                    .is_some(),
            );
        }
    }

    pub(crate) fn seen_nodes(&self, disks: &BTreeMap<u32, Disk>) -> BTreeMap<u32, NodeState> {
        let replicas = self.stateful_set.as_ref().map_or(0, |set| set.replicas);
        let silent = self.volumes.range(..replicas).filter(|(ordinal, _)| !disks.contains_key(ordinal));
        silent.filter_map(|(ordinal, volume)| Some((*ordinal, volume.outage?.node))).collect()
    }

    pub(crate) fn seen_logs(&self, disks: &BTreeMap<u32, Disk>) -> BTreeMap<u32, Log> {
        let log = |disk: &Disk| {
            let ensemble = self.ensembles.get(&disk.ensemble_id?)?;
            let index = ensemble.matched.get(&disk.member_id).copied().unwrap_or(0);
            Some(Log { term: 1, index, voter_sets: ensemble.voter_sets.clone() })
        };
        disks.iter().filter_map(|(ordinal, disk)| Some((*ordinal, log(disk)?))).collect()
    }

    /// Checks a replacement before it retires voters: each retirement has a cause, and a majority remains.
    pub(crate) fn assert_may_retire(&self, config_index: u64, retire: &BTreeSet<MemberId>) {
        let Some((_, ensemble)) = self.live().filter(|(_, ensemble)| ensemble.config_index == config_index)
        else {
            return;
        };
        let voters = self.volumes.iter().filter(|(_, volume)| ensemble.is_voter(volume.disk.member_id));
        let (leaving, staying): (Vec<_>, Vec<_>) =
            voters.partition(|(_, volume)| retire.contains(&volume.disk.member_id));
        for (ordinal, volume) in leaving {
            let is_due = volume.outage.is_some_and(|outage| {
                let age = TICK * (self.ticks - outage.since) as u32;
                outage.node == NodeState::Gone && age >= LOST_AFTER
                    || outage.node == NodeState::NotReady && age >= NODE_LOST_AFTER
            });
            let is_asked = volume.claim.replace_asked || volume.storage != self.storage;
            // The spec no longer asks for this member, and a lower ordinal has no voter.
            let makes_room = *ordinal >= self.desired.replicas.max(ensemble.voter_sets[0].len() as u32);
            assert!(
                is_asked || makes_room || is_due && self.desired.replace != ReplacePolicy::Manual,
                "replaced without a cause: {volume:?}"
            );
            let working = staying.iter().filter(|(_, volume)| volume.works()).count();
            assert!(
                working * 2 > ensemble.voter_sets[0].len(),
                "I3: a replacement leaves no majority\n{self:#?}"
            );
        }
    }

    pub(crate) fn discard(&mut self, discard: &Discard) {
        let is_fence =
            (self.consent.is_some() || self.restore_may_fence()) && discard.volume == ClaimRetention::Retain;
        let crashes = self.operator_crashes();
        let volume =
            self.volumes.get_mut(&discard.ordinal).filter(|volume| volume.claim.uid == discard.claim_uid);
        let Some(volume) = volume else { return };
        assert!(!volume.is_foreign, "the claim of another ensemble is replaced");
        let ours = self.status.ensemble_id.and_then(|id| self.ensembles.get(&id));
        let votes = ours.is_some_and(|ensemble| ensemble.is_voter(volume.disk.member_id));
        let is_given_up =
            volume.claim.replace_asked || volume.outage.is_some_and(|outage| outage.until.is_none());
        assert!(!votes || is_fence && is_given_up, "I7: the claim of a voter is replaced");
        assert!(
            discard.volume == self.desired.when_scaled || is_fence,
            "I7: a volume is deleted against the spec"
        );
        volume.claim.leaving = true;
        self.volume_lost |= votes;
        if !crashes {
            volume.pod.take_if(|_| discard.force);
            volume.pod.iter_mut().for_each(|pod| pod.is_deleted = true);
        }
    }

    pub(crate) fn set_aside(&mut self, ordinal: u32, member_id: MemberId) {
        let volume = self
            .volumes
            .get_mut(&ordinal)
            .filter(|volume| volume.works() && volume.disk.member_id == member_id);
        let Some(volume) = volume else { return };
        let ours = volume.disk.ensemble_id.filter(|id| Some(*id) == self.status.ensemble_id);
        let is_in_use = ours.is_some_and(|id| {
            self.ensembles
                .get(&id)
                .is_none_or(|ours| !ours.retired.contains(&member_id) || ours.is_voter(member_id))
        });
        assert!(!is_in_use && !volume.is_foreign, "I7: data that is in use is set aside");
        volume.renewing = true;
    }

    /// Checks the choice of a survivor: the old ensemble can never commit again, and no disk has a newer log.
    pub(crate) fn assert_may_recover(&self, old_id: EnsembleId, survivor: MemberId, seen: ObservationStamp) {
        assert!(self.consent.is_some(), "recovered without consent");
        let old = &self.ensembles[&old_id];
        let disks =
            self.volumes.values().filter(|volume| !volume.renewing).map(|volume| volume.disk.member_id);
        let left: BTreeSet<_> = disks.filter(|id| old.is_voter(*id)).collect();
        let has_majority = old.voter_sets.iter().all(|set| set.intersection(&left).count() * 2 > set.len());
        assert!(!has_majority, "I1: the old ensemble can still elect a leader\n{self:#?}");
        let is_newest = left.iter().all(|id| old.matched.get(id) <= old.matched.get(&survivor));
        assert!(is_newest || seen.endings != self.endings, "a recovery loses more data than it must");
    }

    pub(crate) fn recover(&mut self, ordinal: u32, member_id: MemberId, ensemble_id: EnsembleId) {
        let volume = self
            .volumes
            .get_mut(&ordinal)
            .filter(|volume| volume.works() && volume.disk.member_id == member_id);
        let Some(volume) = volume else { return };
        let old =
            volume.disk.ensemble_id.and_then(|id| self.ensembles.get_mut(&id)).expect("it was a member");
        // The remaining disks of the old ensemble are no longer members.
        old.retired.extend(std::mem::take(&mut old.members).into_keys());
        (old.serving, old.voter_sets) = (false, vec![[member_id].into()]);
        let archive = old.archive;
        self.minted += 1;
        volume.disk = Disk { state: DiskState::Blank, ensemble_id: None, member_id: MemberId(self.minted) };
        self.bootstrap(ordinal, MemberId(self.minted), ensemble_id, archive);
    }
}
