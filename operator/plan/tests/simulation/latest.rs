//! The start from the latest backup: the destination, the Job that searches it, and the record of its result.

use zke_plan::{Claim, Decision, IfNone, JobState, Operation, OperationKind, Reason, Search, Step};

use crate::simulation::operator::reconcile;
use crate::simulation::random::Random;
use crate::simulation::restores::run_until;
use crate::simulation::users::Archive;
use crate::simulation::world::World;
use crate::simulation::{ROUNDS_WITH_FAULTS, recover, settle};

const OLDER: Archive = Archive(1);
const LATEST: Archive = Archive(3);
const DAMAGED: Archive = Archive(4);
const NEWER: Archive = Archive(5);

#[derive(Debug, Default)]
pub struct Store {
    /// The oldest first.
    pub backups: Vec<Archive>,
    is_down: bool,
    job: Search,
    found: Option<Archive>,
}

impl World {
    pub(crate) fn seen_search(&self) -> Search {
        self.status.origin.map_or(self.store.job, result)
    }

    pub(crate) fn initial_archive(&self) -> Option<Archive> {
        self.archive.or(self.status.origin.unwrap_or(self.store.found))
    }

    pub(crate) fn needs_search(&self) -> bool {
        self.desired.latest.is_some() && self.seen_search() == Search::Absent
    }

    pub(crate) fn create_search(&mut self) {
        (self.store.job, self.archive_check) = (Search::Running, JobState::Absent);
    }

    pub(crate) fn delete_search(&mut self) {
        (self.store.job, self.store.found) = (Search::Absent, None);
    }

    pub(crate) fn run_search(&mut self) {
        let store = &mut self.store;
        match store.job {
            Search::Running if self.random.one_in(2) => {}
            Search::Running if store.is_down => store.job = Search::Failed,
            Search::Running => {
                store.found = store.backups.last().copied();
                store.job = result(store.found);
            }
            // The controller repeats a failed search after a pause.
            Search::Failed if self.random.one_in(5) => store.job = Search::Absent,
            _ => {}
        }
    }

    pub(crate) fn latch_origin(&mut self, step: &Step) {
        if let Step::Begin(Operation { kind: OperationKind::Bootstrap, seed, .. }) = step {
            let chosen = self.status.origin.filter(Option::is_some);
            self.status.origin = chosen.or(seed.map(|_| self.store.found));
        }
    }
}

fn result(found: Option<Archive>) -> Search {
    if found.is_some() { Search::Found } else { Search::Nothing }
}

fn rebuilt(seed: u64, replicas: u32, backups: &[Archive]) -> World {
    let mut world = World::new(seed);
    world.stop_faults();
    world.ask_for(None);
    world.correct_template();
    (world.desired.replicas, world.desired.latest) = (replicas, Some(IfNone::StartEmpty));
    world.store.backups = backups.to_vec();
    world
}

fn run_rounds(world: &mut World, rounds: u32) {
    for _ in 0..rounds {
        world.tick();
        reconcile(world);
    }
}

#[test]
fn the_latest_backup_is_restored_if_the_operator_is_killed_at_each_step() {
    let accidents: [fn(&mut World); 6] = [
        |_| {},
        |world| world.volumes.values_mut().for_each(|volume| volume.pod = None),
        World::delete_search,
        World::delete_and_create,
        |world| {
            world.delete_and_create();
            world.volumes.clear();
        },
        |world| {
            world.delete_search();
            world.store.backups.push(NEWER);
        },
    ];
    for (replicas, is_down) in [(1, false), (1, true), (3, false), (3, true), (5, true)] {
        for accident in accidents {
            for steps in 1.. {
                let mut world = rebuilt(0, replicas, &[OLDER, LATEST]);
                let killed_at = world.history().len() + steps;
                world.killed_at = Some(killed_at);
                run_until(&mut world, |world, next| {
                    world.history().len() == killed_at || *next == Decision::Done
                });
                if world.history().len() < killed_at {
                    assert!(steps > 8, "{:#?}", world.history());
                    break;
                }
                let recorded = world.status.origin.flatten();
                accident(&mut world);
                (world.killed_at, world.store.is_down) = (None, is_down);
                run_rounds(&mut world, 20);
                world.store.is_down = false;
                settle(&mut world);
                world.assert_ready();
                let expected = recorded.or(world.store.backups.last().copied());
                assert_eq!(world.served_archive(), expected, "{:#?}", world.history());
            }
        }
    }
}

#[test]
fn with_faults_no_ensemble_begins_empty_while_a_backup_exists() {
    let (seeds, mut ready) = (crate::simulation::steps() / 2_000, 0);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut people = Random::new(seed ^ 0x1a7e);
        let mut world = rebuilt(seed, [1, 3, 5][people.below(3)], &[OLDER, LATEST]);
        world.faults = true;
        for _ in 0..ROUNDS_WITH_FAULTS / 2 {
            match people.below(60) {
                0 => world.delete_and_create(),
                1..4 => world.delete_search(),
                4..10 => world.store.is_down = people.one_in(2),
                _ => {}
            }
            run_rounds(&mut world, 1);
        }
        world.stop_faults();
        world.store.is_down = false;
        while recover(&mut world, seed).is_some_and(|reason| world.intervene(&reason)) {}
        assert!(world.ensembles.values().all(|ensemble| ensemble.archive == Some(LATEST)), "{world:#?}");
        ready += u64::from(world.is_ready());
    }
    assert!(ready * 10 >= seeds * 7, "only {ready} of {seeds} runs ended ready");
}

#[test]
fn an_empty_start_needs_the_option_and_a_successful_search() {
    for (if_none, is_down, backups) in [
        (IfNone::Fail, false, &[][..]),
        (IfNone::StartEmpty, true, &[]),
        (IfNone::StartEmpty, false, &[OLDER, DAMAGED]),
    ] {
        let mut world = rebuilt(0, 3, backups);
        (world.desired.latest, world.store.is_down) = (Some(if_none), is_down);
        run_rounds(&mut world, 50);
        run_until(&mut world, |_, next| *next == Decision::Wait(Reason::ArchiveRefused));
        assert!(world.stateful_set.is_none(), "{world:#?}");
    }
    let mut world = rebuilt(0, 3, &[]);
    settle(&mut world);
    assert_eq!(world.served_archive(), None);
}

#[test]
fn existing_volumes_win_with_and_without_marks_even_if_the_store_is_down() {
    for (has_marks, is_down) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut world = rebuilt(0, 3, &[]);
        settle(&mut world);
        let id = world.serving_ensemble();
        (world.store.backups, world.store.is_down) = (vec![LATEST], is_down);
        world.delete_and_create();
        for volume in world.volumes.values_mut().filter(|_| !has_marks) {
            volume.claim = Claim { uid: volume.claim.uid.clone(), ..Claim::default() };
        }
        settle(&mut world);
        assert_eq!((world.serving_ensemble(), world.served_archive()), (id, None));
    }
}
