//! Restores in place: the ZkRestore, its safety backup, and the checks that clients get the old or the restored tree.

use std::collections::BTreeSet;

use zke_plan::{
    Decision, DiskState, EnsembleId, InPlace, JobState, Operation, OperationKind, Reason, RestoreRequest,
    Step,
};

use crate::simulation::mutant::Mutant;
use crate::simulation::operator::reconcile;
use crate::simulation::random::Random;
use crate::simulation::users::Archive;
use crate::simulation::world::World;
use crate::simulation::{ROUNDS_TO_RECOVER, ROUNDS_WITH_FAULTS, detect, recover, settle};

/// The number of ticks after which either operation is overdue.
const DEADLINE: u64 = 60;

#[derive(Debug, Default)]
pub struct Restores {
    asked: Option<ZkRestore>,
    /// The state of the safety backup, and the number of writes that it contains.
    safety_backup: (JobState, u64),
    safety_backup_fails: bool,
    /// The pod of the safety backup finds no node.
    lacks_node: bool,
    /// The safety backup has not taken its snapshot yet.
    awaits_stop: bool,
    skips_backup: bool,
    /// The number of acknowledged writes.
    writes: u64,
    began_at: u64,
    /// The ensembles whose data a restore has given up. The operator ignores their leaders.
    pub replaced: BTreeSet<EnsembleId>,
    /// The archive of the last restore that has recorded a new id.
    pub archive: Option<Archive>,
    /// An archive that was deleted after its check.
    pub vanished: Option<Archive>,
}

#[derive(Clone, Copy, Debug)]
struct ZkRestore {
    confirmed: Option<EnsembleId>,
    archive: Archive,
    accepts_loss: bool,
}

impl World {
    /// Creates a ZkRestore for a new archive.
    fn ask_to_restore(&mut self, accepts_loss: bool) -> Archive {
        self.minted += 1;
        let archive = Archive(self.minted * 2 + 1);
        self.note(&format!("a ZkRestore asks for {archive:?}"));
        self.restores.asked = Some(ZkRestore { confirmed: self.status.ensemble_id, archive, accepts_loss });
        archive
    }

    pub(crate) fn is_in(&self, kind: OperationKind) -> bool {
        self.status.operation.as_ref().is_some_and(|operation| operation.kind == kind)
    }

    pub(crate) fn restore_may_fence(&self) -> bool {
        self.is_in(OperationKind::Restore) || self.restores.asked.is_some_and(|asked| asked.accepts_loss)
    }

    pub(crate) fn seen_in_place(&self) -> InPlace {
        let asked = self.restores.asked.filter(|asked| asked.confirmed == self.status.ensemble_id);
        InPlace {
            request: asked.map(|asked| RestoreRequest {
                can_back_up: !self.restores.skips_backup,
                skips_backup: self.restores.skips_backup,
                accepts_loss: asked.accepts_loss,
            }),
            safety_backup: self.restores.safety_backup.0,
            has_ready_member: false,
            overdue: self.ticks > self.restores.began_at + DEADLINE,
            stopped_ids: self.status.stopped_ids.clone(),
        }
    }

    /// Lets clients write, checks the tree that they get, and runs the safety backup.
    pub(crate) fn run_restores(&mut self) {
        for ensemble in self.ensembles.values().filter(|it| it.serving && it.leader.is_some()) {
            self.restores.writes += 1;
            let is_right = self.restores.archive.is_none() || ensemble.archive == self.restores.archive;
            assert!(is_right, "clients get another tree than the restored one\n{self:#?}");
        }
        if self.restores.safety_backup.0 == JobState::Waiting
            && !self.restores.lacks_node
            && self.random.one_in(3)
        {
            self.restores.safety_backup.0 = JobState::Running;
        }
        let runs = self.restores.safety_backup.0 == JobState::Running;
        if runs && self.restores.awaits_stop && self.led().is_some_and(|ensemble| !ensemble.serving) {
            (self.restores.safety_backup.1, self.restores.awaits_stop) = (self.restores.writes, false);
        }
        if runs && !self.restores.awaits_stop && self.random.one_in(3) {
            let fails = self.restores.safety_backup_fails;
            self.restores.safety_backup.0 = if fails { JobState::Failed } else { JobState::Succeeded };
        }
    }

    pub(crate) fn create_safety_backup(&mut self) {
        self.restores.safety_backup = (JobState::Waiting, self.restores.writes);
        self.restores.awaits_stop = true;
    }

    /// Records the beginning and the end of a restore, before the status gets its next operation.
    pub(crate) fn latch_restore(&mut self, step: &Step) {
        match step {
            Step::Begin(Operation { kind: OperationKind::PrepareRestore, .. }) => {
                (self.restores.safety_backup, self.restores.began_at) = ((JobState::Absent, 0), self.ticks);
            }
            Step::Begin(Operation { kind: OperationKind::Restore, seed: None, .. }) => self.give_up_id(),
            Step::Begin(_) | Step::Finish { .. } if self.is_in(OperationKind::PrepareRestore) => {
                self.restores.asked = None;
            }
            // After an unanswered call, the next one has a new control epoch, so the leader refuses the earlier one.
            Step::StopServing => self.late.retain(|late| late.step != Step::SetServing),
            _ => {}
        }
    }

    /// Checks the point of no return: no acknowledged write is lost without consent.
    fn give_up_id(&mut self) {
        let old_id = self.status.ensemble_id.expect("it has begun");
        let asked = self.restores.asked.filter(|asked| asked.confirmed == Some(old_id));
        if self.is_in(OperationKind::PrepareRestore) {
            let complete = if self.restores.skips_backup {
                (JobState::Absent, 0)
            } else {
                (JobState::Succeeded, self.restores.writes)
            };
            assert_eq!(self.restores.safety_backup, complete, "the safety backup lacks writes");
            assert!(asked.is_some(), "a deleted ZkRestore is carried out");
            self.status.stopped_ids.insert(old_id);
        } else if self.is_in(OperationKind::Restore) {
            assert!(
                self.ensembles.get(&old_id).is_none_or(|old| !old.serving),
                "a restore is repeated after writes"
            );
            self.status.stopped_ids.insert(old_id);
        } else {
            assert!(asked.is_some_and(|asked| asked.accepts_loss), "restored without a backup or consent");
            let is_lost = self.has_lost_a_quorum() || !self.ensembles.contains_key(&old_id);
            assert!(is_lost, "restored without a backup, although a majority exists");
        }
        self.restores.archive = asked.map(|asked| asked.archive).or(self.restores.archive);
        self.restores.began_at = self.ticks;
        self.status.former_ids.insert(old_id);
        self.restores.replaced.insert(old_id);
        self.status.config_index = 0;
        // Calls to the old leader cannot reach the new one.
        self.late.retain(|late| matches!(late.step, Step::SetAside { .. } | Step::Join { .. }));
    }

    pub(crate) fn served_archive(&self) -> Option<Archive> {
        self.ensembles[&self.serving_ensemble().expect("clients are served")].archive
    }
}

fn running(seed: u64, replicas: u32) -> World {
    let mut world = World::new(seed);
    world.stop_faults();
    world.ask_for(world.archive.map(|_| Archive(1)));
    world.correct_template();
    world.desired.replicas = replicas;
    settle(&mut world);
    world
}

pub(crate) fn run_until(world: &mut World, is_reached: impl Fn(&World, &Decision) -> bool) {
    let reached = (0..ROUNDS_TO_RECOVER).any(|_| {
        world.tick();
        let decision = reconcile(world);
        is_reached(world, &decision)
    });
    assert!(reached, "{world:#?}");
}

fn run_with_faults(seed: u64, mutant: Option<Mutant>) -> World {
    println!("seed {seed}");
    let mut people = Random::new(seed ^ 0x2e57);
    let mut world = running(seed, [1, 3, 3, 5][people.below(4)]);
    (world.faults, world.mutant) = (true, mutant);
    world.restores.skips_backup = seed % 4 == 3;
    for _ in 0..ROUNDS_WITH_FAULTS {
        if people.one_in(40) && !world.is_in(OperationKind::PrepareRestore) {
            world.ask_to_restore(people.one_in(2));
            world.restores.safety_backup_fails = people.one_in(4);
        }
        if people.one_in(60) {
            world.restores.asked = None;
        }
        if people.one_in(150) {
            world.desired.replicas = [1, 3, 5][people.below(3)];
        }
        if people.one_in(if world.desired.hibernate { 10 } else { 200 }) {
            world.desired.hibernate = !world.desired.hibernate;
        }
        world.tick();
        reconcile(&mut world);
    }
    world.stop_faults();
    world.desired.hibernate = false;
    while recover(&mut world, seed).is_some_and(|reason| world.intervene(&reason)) {}
    world
}

#[test]
fn with_faults_clients_get_the_old_tree_or_the_restored_one() {
    let seeds = crate::simulation::steps() / 1_000;
    let worlds = (0..seeds).map(|seed| run_with_faults(seed, None));
    let restored = worlds.filter(|world| world.is_ready() && world.restores.archive.is_some()).count() as u64;
    assert!(restored * 10 >= seeds * 7, "only {restored} of {seeds} runs ended with a restored tree");
}

#[test]
fn the_simulation_detects_every_mutant_of_a_restore() {
    Mutant::OF_RESTORES.into_iter().for_each(|mutant| detect(mutant, run_with_faults));
}

#[test]
fn the_operator_is_killed_at_each_step() {
    let accidents: [fn(&mut World); 4] = [
        |_| {},
        |world| world.volumes.values_mut().for_each(|volume| volume.pod = None),
        |world| world.restores.asked = None,
        |world| world.restores.safety_backup = (JobState::Failed, 0),
    ];
    for (replicas, accident) in
        [1, 3, 5].into_iter().flat_map(|replicas| (0..4).map(move |it| (replicas, it)))
    {
        for steps in 1.. {
            let mut world = running(0, replicas);
            let (old_id, volumes) = (world.status.ensemble_id, world.uids_of_volumes());
            let archive = world.ask_to_restore(false);
            let killed_at = world.history().len() + steps;
            world.killed_at = Some(killed_at);
            run_until(&mut world, |world, next| {
                world.history().len() == killed_at || *next == Decision::Done
            });
            if world.history().len() < killed_at {
                assert!(steps > 10, "{:#?}", world.history());
                break;
            }
            world.killed_at = None;
            let goes_forward = accident < 2 || world.status.ensemble_id != old_id;
            accidents[accident](&mut world);
            settle(&mut world);
            world.assert_ready();
            assert_eq!(world.served_archive(), goes_forward.then_some(archive), "{:#?}", world.history());
            assert_eq!(world.uids_of_volumes(), volumes);
            for volume in world.volumes.values() {
                assert_eq!(
                    [volume.claim.ensemble_id, volume.disk.ensemble_id],
                    [world.status.ensemble_id; 2]
                );
            }
        }
    }
}

#[test]
fn all_members_vote_before_clients_return_and_no_pod_is_replaced() {
    let mut world = running(0, 3);
    let pods = |world: &World| world.seen_pods().into_values().map(|pod| pod.uid).collect::<Vec<_>>();
    let before = pods(&world);
    (world.desired.hold, world.template) =
        (Some(zke_plan::Hold::Manual), crate::simulation::template::Template(1));
    world.ask_to_restore(false);
    // The new members cannot catch up for a while.
    world.wrong_domain = true;
    run_until(&mut world, |_, next| matches!(next, Decision::Wait(Reason::CatchingUp { .. })));
    world.wrong_domain = false;
    run_until(&mut world, |_, next| *next == Decision::Act(Step::SetServing));
    assert_eq!(world.live().unwrap().1.voter_sets[0].len(), 3);
    assert_eq!(pods(&world), before);
}

#[test]
fn a_member_that_is_away_delays_nothing_and_loses_its_old_tree_when_it_returns() {
    let mut world = running(0, 3);
    world.cordon(0);
    let archive = world.ask_to_restore(false);
    run_until(&mut world, |_, next| *next == Decision::Act(Step::SetServing));
    assert!(!world.seen_in_place().overdue);
    world.volumes.get_mut(&0).unwrap().outage = None;
    settle(&mut world);
    world.assert_ready();
    assert_eq!(world.served_archive(), Some(archive));
}

#[test]
fn a_safety_backup_that_never_starts_ends_the_restore_and_stops_no_client() {
    let mut world = running(0, 3);
    world.restores.lacks_node = true;
    world.ask_to_restore(false);
    run_until(&mut world, |world, _| {
        world.is_in(OperationKind::PrepareRestore) && world.ticks == world.restores.began_at + DEADLINE
    });
    assert!(world.led().unwrap().serving);
    settle(&mut world);
    assert_eq!(world.served_archive(), None);
}

#[test]
fn a_safety_backup_is_not_used_if_members_have_served_since() {
    let mut world = running(0, 3);
    world.ask_to_restore(false);
    run_until(&mut world, |_, next| *next == Decision::Act(Step::CreateSafetyBackup));
    (world.restores.safety_backup.0, world.led().unwrap().serving) = (JobState::Succeeded, true);
    settle(&mut world);
    assert_eq!(world.served_archive(), None);
}

#[test]
fn another_restore_takes_over_if_the_archive_has_vanished() {
    let mut world = running(0, 3);
    world.restores.vanished = Some(world.ask_to_restore(false));
    run_until(&mut world, |_, next| *next == Decision::Wait(Reason::ReplacingDataFailed));
    let archive = world.ask_to_restore(false);
    settle(&mut world);
    assert_eq!(world.served_archive(), Some(archive));
}

#[test]
fn an_ensemble_that_has_lost_all_disks_is_restored_only_with_consent() {
    for state in [DiskState::Blank, DiskState::Corrupt] {
        let mut world = running(0, 3);
        for ordinal in 0..3 {
            let disk = zke_plan::Disk { state, ..world.blank_volume(ordinal).disk };
            world.volumes.get_mut(&ordinal).unwrap().disk = disk;
        }
        world.ask_to_restore(false);
        assert!(matches!(recover(&mut world, 0), Some(Reason::DisksLost { .. })));
        let archive = world.ask_to_restore(true);
        settle(&mut world);
        assert_eq!(world.served_archive(), Some(archive));
    }
}
