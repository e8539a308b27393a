//! A small simulation of Raft: elections, learners, joint changes of voters, and members that are retired.

use std::collections::{BTreeMap, BTreeSet};

use zke_plan::{Disk, DiskState, EnsembleId, Leader, Member, MemberId};

use crate::simulation::users::Archive;
use crate::simulation::world::World;

#[derive(Debug)]
pub(crate) struct Ensemble {
    /// The archive from which the ensemble was restored.
    pub(crate) archive: Option<Archive>,
    pub(crate) config_index: u64,
    pub(crate) term: u64,
    pub leader: Option<MemberId>,
    pub serving: bool,
    pub members: BTreeMap<MemberId, u32>,
    pub voter_sets: Vec<BTreeSet<MemberId>>,
    pub(crate) synced: BTreeSet<MemberId>,
    pub(crate) retired: BTreeSet<MemberId>,
    pub commit_index: u64,
    pub matched: BTreeMap<MemberId, u64>,
}

impl World {
    pub(crate) fn run_ensembles(&mut self) {
        let up: BTreeMap<MemberId, u32> = self
            .volumes
            .iter()
            .filter(|(_, volume)| volume.works())
            .map(|(ordinal, volume)| (volume.disk.member_id, *ordinal))
            .collect();
        for (id, ensemble) in &mut self.ensembles {
            let alive = |set: &BTreeSet<MemberId>| {
                set.iter().filter(|member| up.contains_key(member)).count() > set.len() / 2
            };
            if !ensemble.voter_sets.iter().all(alive) {
                ensemble.leader = None;
                continue;
            }
            let elects = self.faults && self.random.one_in(30);
            let lost = |leader| !up.contains_key(&leader) || !ensemble.is_voter(leader);
            if elects || ensemble.leader.is_none_or(lost) {
                let candidates: Vec<_> =
                    up.keys().filter(|member| ensemble.is_voter(**member)).copied().collect();
                ensemble.leader = candidates.get(self.random.below(candidates.len())).copied();
                ensemble.term += 1;
            }
            ensemble.commit_index += 1;
            if ensemble.voter_sets.len() == 2 && (!self.faults || self.random.one_in(3)) {
                ensemble.voter_sets.remove(0);
                ensemble.config_index += 1;
                let stay = ensemble.voter_sets[0].clone();
                let retired = ensemble.retired.clone();
                ensemble.members.retain(|member, _| stay.contains(member) || !retired.contains(member));
            }
            for (member, ordinal) in &up {
                let volume = self.volumes.get_mut(ordinal).expect("it is up");
                if volume.disk.ensemble_id != Some(*id) {
                    continue;
                }
                if ensemble.retired.contains(member) && !ensemble.is_voter(*member) {
                    // The disk may be notified of its retirement a little later. Without a membership, it contacts
                    // no other member and is never notified.
                    if (!self.faults || self.random.one_in(2)) && volume.disk.state == DiskState::Member {
                        volume.disk.state = DiskState::Retired;
                    }
                } else if ensemble.members.contains_key(member) {
                    // The leader reaches all other members by their address.
                    let found = ensemble.leader == Some(*member) || !self.misplaced.contains(member);
                    if found && (!self.faults || self.random.one_in(3)) {
                        volume.disk.state = DiskState::Member;
                        ensemble.synced.insert(*member);
                        ensemble.matched.insert(*member, ensemble.commit_index);
                    }
                }
            }
        }
    }

    pub(crate) fn leader_view(&self) -> Option<Leader> {
        let (_, ensemble) = self.live()?;
        let members = ensemble.members.iter().map(|(id, ordinal)| {
            let matched_index = ensemble.matched.get(id).copied().unwrap_or(0);
            let in_sync = ensemble.synced.contains(id) && ensemble.keeps_up(*id);
            (
                *id,
                Member {
                    ordinal: *ordinal,
                    matched_index,
                    in_sync,
                    silent: !self
                        .volumes
                        .values()
                        .any(|volume| volume.works() && volume.disk.member_id == *id),
                    moved: self.misplaced.contains(id) != self.wrong_domain,
                },
            )
        });
        Some(Leader {
            member_id: ensemble.leader?,
            term: ensemble.term,
            config_index: ensemble.config_index,
            commit_index: ensemble.commit_index,
            serving: ensemble.serving,
            members: members.collect(),
            voter_sets: ensemble.voter_sets.clone(),
            retired: ensemble.retired.clone(),
        })
    }

    pub(crate) fn live(&self) -> Option<(&EnsembleId, &Ensemble)> {
        self.ensembles
            .iter()
            .find(|(id, ensemble)| ensemble.leader.is_some() && !self.restores.replaced.contains(id))
    }

    pub(crate) fn bootstrap(
        &mut self,
        ordinal: u32,
        member_id: MemberId,
        ensemble_id: EnsembleId,
        archive: Option<Archive>,
    ) {
        let Some(disk) = self.blank_disk(ordinal, member_id) else { return };
        disk.state = DiskState::Member;
        disk.ensemble_id = Some(ensemble_id);
        let ensemble = Ensemble {
            archive,
            config_index: 1,
            term: 1,
            leader: Some(member_id),
            serving: false,
            members: BTreeMap::from([(member_id, ordinal)]),
            voter_sets: vec![BTreeSet::from([member_id])],
            synced: BTreeSet::from([member_id]),
            retired: BTreeSet::new(),
            commit_index: 1,
            matched: BTreeMap::from([(member_id, 1)]),
        };
        self.give_address(member_id);
        let twice = self.ensembles.insert(ensemble_id, ensemble);
        assert!(twice.is_none(), "I1: ensemble {ensemble_id:?} was founded twice");
    }

    pub(crate) fn join(&mut self, ordinal: u32, member_id: MemberId, ensemble_id: EnsembleId) {
        let volume = self.volumes.get_mut(&ordinal).filter(|volume| volume.works());
        let Some(volume) = volume.filter(|volume| volume.disk.member_id == member_id) else { return };
        match volume.disk.state {
            DiskState::Blank => {
                volume.disk.state = DiskState::Joining;
                volume.disk.ensemble_id = Some(ensemble_id);
            }
            DiskState::Retired => {
                assert_eq!(
                    volume.disk.ensemble_id,
                    Some(ensemble_id),
                    "I1: the data of another is set aside"
                );
                let ensemble = &self.ensembles[&ensemble_id];
                // A learner that was retired, and not removed yet, no longer counts as a copy.
                let learns =
                    ensemble.members.contains_key(&member_id) && !ensemble.retired.contains(&member_id);
                assert!(
                    !learns && !ensemble.is_voter(member_id),
                    "I7: the data of member {ordinal} is set aside"
                );
                volume.renewing = true;
            }
            _ => {}
        }
    }

    pub(crate) fn add_learner(&mut self, ordinal: u32, member_id: MemberId, config_index: u64) {
        let Some(ensemble) = self.led().filter(|ensemble| ensemble.config_index == config_index) else {
            return;
        };
        // I5: the disk may not have been notified of its retirement. The leader refuses it.
        if ensemble.retired.contains(&member_id) {
            return;
        }
        ensemble.members.insert(member_id, ordinal);
        ensemble.config_index += 1;
        self.give_address(member_id);
    }

    fn give_address(&mut self, member_id: MemberId) {
        if self.wrong_domain {
            self.misplaced.insert(member_id);
        } else {
            self.misplaced.remove(&member_id);
        }
    }

    pub(crate) fn change_voters(
        &mut self,
        config_index: u64,
        voters: BTreeSet<MemberId>,
        retire: BTreeSet<MemberId>,
    ) {
        let joint = self.faults && self.random.one_in(2);
        let half_way = self.faults && self.random.one_in(4) || self.leader_stops_half_way;
        let lost = self.volume_lost;
        let Some(ensemble) = self.led().filter(|ensemble| ensemble.config_index == config_index) else {
            return;
        };
        assert!(!voters.is_empty(), "I4: no voter would be left");
        // A disk may not have been notified of its retirement. The leader refuses it.
        if !voters.is_disjoint(&ensemble.retired) {
            return;
        }
        for voter in &voters {
            assert!(ensemble.members.contains_key(voter), "I4: {voter:?} is no member");
            assert!(lost || ensemble.synced.contains(voter), "I4: {voter:?} is not in sync");
        }
        ensemble.retired.extend(&retire);
        ensemble.config_index += 1;
        let old = ensemble.voter_sets.last().cloned().unwrap_or_default();
        if joint && old != voters {
            ensemble.voter_sets = vec![old, voters];
        } else {
            if !half_way {
                ensemble.members.retain(|member, _| voters.contains(member) || !retire.contains(member));
            }
            ensemble.voter_sets = vec![voters];
        }
    }

    pub(crate) fn led(&mut self) -> Option<&mut Ensemble> {
        let id = *self.live()?.0;
        self.ensembles.get_mut(&id)
    }

    pub(crate) fn blank_disk(&mut self, ordinal: u32, member_id: MemberId) -> Option<&mut Disk> {
        let volume = self.volumes.get_mut(&ordinal).filter(|volume| volume.works())?;
        let disk = &mut volume.disk;
        (disk.member_id == member_id && disk.state == DiskState::Blank).then_some(disk)
    }
}

impl Ensemble {
    /// Whether the member was in sync recently: the leader's own measure covers the same time.
    pub fn keeps_up(&self, id: MemberId) -> bool {
        self.matched.get(&id).is_some_and(|matched| matched + 3 >= self.commit_index)
    }

    pub fn is_voter(&self, id: MemberId) -> bool {
        self.voter_sets.iter().any(|set| set.contains(&id))
    }
}
