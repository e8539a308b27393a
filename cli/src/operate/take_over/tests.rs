//! Interrupts the command at every point, and runs it again. [`world`] checks the safety invariants meanwhile.

mod world;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use zke_admin::follow::Phase;

use self::world::{Fault, Server, World};
use super::steps::{Goal, batches};
use crate::exit::{Exit, sentence};

/// A command with a fault at one point.
#[derive(Clone, Copy, Debug)]
struct Disturbed {
    goal: Goal,
    can_read_stopped_logs: bool,
    fault: (Fault, u32),
}

/// Returns the world after these commands. `None` if one of them has ended before its fault.
fn replay(commands: &[Disturbed]) -> Option<World> {
    let mut world = World::following();
    for command in commands {
        (world.fault, world.can_read_stopped_logs) = (Some(command.fault), command.can_read_stopped_logs);
        if let Some(Ok(_)) = world.run(command.goal) {
            assert_reached(&mut world, command.goal);
        }
        if world.fault.is_some() {
            return None;
        }
    }
    world.can_read_stopped_logs = true;
    Some(world)
}

/// Calls `visit` for each way to continue `earlier` with one disturbed command. Unreadable logs make that command abort.
fn disturb(earlier: &[Disturbed], faults: &[Fault], mut visit: impl FnMut(&[Disturbed], World)) {
    let kinds =
        [(Goal::TakeOver, true), (Goal::TakeOver, false), (Goal::Rehearse, true), (Goal::Abort, true)];
    for (goal, can_read_stopped_logs) in kinds {
        for &fault in faults {
            for point in 0.. {
                let commands =
                    [earlier, &[Disturbed { goal, can_read_stopped_logs, fault: (fault, point) }]].concat();
                let case = AssertUnwindSafe(|| replay(&commands).map(|world| visit(&commands, world)));
                if catch_unwind(case).unwrap_or_else(|_| panic!("after {commands:?}")).is_none() {
                    break;
                }
            }
        }
    }
}

fn assert_reached(world: &mut World, goal: Goal) {
    let expected = match goal {
        Goal::TakeOver => (Phase::TakenOver, [Server::Stopped; 3], true),
        Goal::Abort => (Phase::Following, [Server::Running; 3], false),
        Goal::Rehearse => return,
    };
    world.settle();
    assert_eq!((world.phase(), world.servers, world.is_handed_over), expected);
}

/// Checks that one command takes over. If it must complete an abort instead, the next one does.
fn take_over(world: &mut World) {
    let must_abort = world.must_abort();
    if let Err(error) = world.run(Goal::TakeOver).unwrap() {
        assert!(must_abort && sentence(&error).starts_with("the take-over was aborted"), "{error:#}");
        assert_reached(world, Goal::Abort);
        world.run(Goal::TakeOver).unwrap().unwrap();
    }
    assert_reached(world, Goal::TakeOver);
}

#[test]
fn a_repeated_command_takes_over_after_a_fault_at_any_point() {
    let mut phases = BTreeSet::new();
    disturb(&[], &[Fault::Kill, Fault::Error], |commands, mut world| {
        phases.insert(world.phase().to_string());
        take_over(&mut world);
        let mut later = replay(commands).unwrap();
        later.settle();
        take_over(&mut later);
    });
    assert_eq!(Vec::from_iter(phases), ["Aborted", "Following", "TakenOver", "TakingOver"]);
}

#[test]
fn the_repeated_command_can_be_interrupted_too() {
    disturb(&[], &[Fault::Kill], |first, world| {
        if world.phase() != Phase::Following {
            disturb(first, &[Fault::Kill, Fault::Error], |_, mut world| take_over(&mut world));
        }
    });
}

#[test]
fn an_abort_starts_zookeeper_unless_the_take_over_is_committed() {
    disturb(&[], &[Fault::Kill, Fault::Error], |_, mut world| {
        match world.run(Goal::Abort).unwrap() {
            Ok(_) => assert_reached(&mut world, Goal::Abort),
            Err(error) => assert_eq!((Exit::of(&error), world.phase()), (Exit::Conflict, Phase::TakenOver)),
        }
        take_over(&mut world);
    });
}

#[test]
fn a_rehearsal_changes_nothing_and_reports_an_unfinished_take_over() {
    disturb(&[], &[Fault::Kill, Fault::Error], |_, mut world| {
        let is_unfinished = matches!(world.phase(), Phase::TakingOver | Phase::Aborted);
        let exit = world.run(Goal::Rehearse).unwrap().err().map(|error| Exit::of(&error));
        assert_eq!(exit, is_unfinished.then_some(Exit::Conflict));
    });
}

#[test]
fn after_one_failed_call_the_command_leaves_an_ensemble_that_serves() {
    disturb(&[], &[Fault::Error], |commands, mut world| {
        if let [Disturbed { goal: Goal::TakeOver, can_read_stopped_logs: true, .. }] = commands
            && world.phase() != Phase::TakenOver
        {
            assert_reached(&mut world, Goal::Abort);
        }
    });
}

#[test]
fn a_long_log_is_sent_in_batches() {
    let transactions = [200, 200, 200, 600, 1, 1].map(|kib| "x".repeat(kib << 10));
    assert_eq!(Vec::from_iter(batches(&transactions).map(<[_]>::len)), [2, 1, 1, 2]);
}
