//! The random runs of a move, and their mutants.

use zke_plan::{Decision, Reason};

use crate::simulation::mutant::Mutant;
use crate::simulation::operator::reconcile;
use crate::simulation::random::Random;
use crate::simulation::world::World;
use crate::simulation::{ROUNDS_TO_RECOVER, ROUNDS_WITH_FAULTS, detect, steps};

/// The rounds without a step after which a user acts. This is longer than the deadlines for pods and lost nodes.
const PATIENCE: u32 = 60;

fn run_with(seed: u64, mutant: Option<Mutant>) -> World {
    println!("seed {seed}");
    let (mut world, mut people) = (World::with_chart(seed), Random::new(seed ^ 0x30fe));
    world.mutant = mutant;
    for _ in 0..people.below(ROUNDS_WITH_FAULTS as usize) {
        if people.one_in(200) {
            world.desired.replicas = [1, 3, 5][people.below(3)];
        }
        if people.one_in(if world.desired.hibernate { 5 } else { 300 }) {
            world.desired.hibernate = !world.desired.hibernate;
        }
        if let Decision::Wait(reason) = round(&mut world)
            && people.one_in(8)
            && is_urgent(&reason)
        {
            world.follow_advice(&reason);
        }
    }
    if !world.moving().has_begun_to_seal && world.moving().late.is_empty() && people.one_in(2) {
        roll_back(&mut world);
    }
    world.stop_faults();
    world.desired.hibernate = false;
    finish(&mut world);
    world
}

/// Whether users follow the advice at once.
fn is_urgent(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::ReadyToMove | Reason::MoveRefused | Reason::MoveAmbiguous { .. } | Reason::MoveInterrupted
    )
}

fn round(world: &mut World) -> Decision {
    world.tick();
    if !world.is_name_taken() {
        return reconcile(world);
    }
    if !world.faults || world.moving().random.one_in(5) {
        world.moving().members.set = None;
    }
    Decision::Wait(Reason::ChartStopping)
}

fn roll_back(world: &mut World) {
    world.stop_faults();
    world.delete_ensemble();
    world.apply_chart(false);
    let before = world.moving().members.acknowledged.len();
    (0..10).for_each(|_| world.tick());
    let members = &world.moving().members;
    let is_whole = members.claims.range(..members.replicas).all(|(_, claim)| claim.runs && !claim.is_marked);
    assert!(is_whole && members.acknowledged.len() > before, "M4: the rollback has failed\n{world:#?}");
}

/// Follows the advice until the ensemble is ready. Only the loss of volumes that have served may prevent that.
fn finish(world: &mut World) {
    let mut idle = 0;
    for _ in 0..3 * ROUNDS_TO_RECOVER {
        let reason = match round(world) {
            Decision::Done => return world.assert_ready(),
            Decision::Act(_) => {
                idle = 0;
                continue;
            }
            Decision::Wait(reason) => reason,
        };
        idle += 1;
        if (is_urgent(&reason) || idle >= PATIENCE) && world.follow_advice(&reason) {
            idle = 0;
        } else if idle >= PATIENCE {
            let is_explained = reason == Reason::MoveRefused || world.allows_wait(&reason);
            let is_lost = world.volume_lost && world.moving().served.is_some();
            assert!(is_explained && is_lost, "M6: no advice helps after {reason:?}\n{world:#?}");
            return;
        }
    }
    panic!("M6: the move does not end\n{world:#?}");
}

/// Changes the values at any step, as rollbacks and their retries do. Nobody does anything else, and one claim may be damaged.
fn run_rollbacks(seed: u64, mutant: Option<Mutant>) -> World {
    println!("seed {seed}");
    let (mut world, mut helm) = (World::with_chart(seed), Random::new(seed ^ 0x4e1f));
    world.mutant = mutant;
    world.stop_faults();
    world.apply_chart(true);
    let members = &mut world.moving().members;
    let damaged = members.claims.get_mut(&(helm.below(5) as u32)).filter(|_| members.replicas > 1);
    damaged.into_iter().for_each(|claim| claim.is_damaged = true);
    for _ in 0..helm.below(40) {
        round(&mut world);
        world.moving().is_check_only = helm.one_in(2);
        if world.moving().is_check_only && helm.one_in(2) {
            world.apply_chart(true);
        }
    }
    (0..ROUNDS_TO_RECOVER).for_each(|_| drop(round(&mut world)));
    let before = world.moving().members.acknowledged.len();
    world.tick();
    let chart_serves = world.moving().members.acknowledged.len() > before;
    assert!(chart_serves || world.is_ready(), "M7: nobody serves\n{world:#?}");
    world
}

#[test]
fn members_serve_again_after_any_order_of_values() {
    let seeds = steps() / 500;
    let moved = (0..seeds).filter(|seed| run_rollbacks(*seed, None).is_ready()).count() as u64;
    assert!(moved * 2 >= seeds, "only {moved} of {seeds} ensembles have moved");
    [Mutant::HaltsAfterStop, Mutant::ForgetsTheChartsId].into_iter().for_each(|it| detect(it, run_rollbacks));
}

#[test]
fn no_move_breaks_a_rule_and_most_end_ready() {
    let seeds = steps() / 500;
    let ready = (0..seeds).filter(|seed| run_with(*seed, None).is_ready()).count() as u64;
    println!("{ready} of {seeds} moves ended ready");
    assert!(ready * 10 >= seeds * 8, "only {ready} of {seeds} moves ended ready");
}

#[test]
fn the_simulation_detects_every_mutant_of_a_move() {
    Mutant::OF_MOVES.into_iter().for_each(|mutant| detect(mutant, run_with));
}

#[test]
fn an_isolated_member_keeps_the_chart_running_until_its_disk_is_replaced() {
    let worlds = (0..200).map(World::with_chart);
    let worlds =
        worlds.filter(|world| world.chart.as_ref().is_some_and(|chart| chart.members.has_isolated()));
    let moved = worlds.map(|mut world| {
        world.stop_faults();
        world.apply_chart(true);
        world.moving().is_check_only = false;
        let decisions: Vec<_> = (0..PATIENCE).map(|_| round(&mut world)).collect();
        assert!(decisions.contains(&Decision::Wait(Reason::MoveRefused)), "{decisions:?}");
        assert!(world.moving().members.set.is_some(), "M3: stopped despite an isolated member");
        finish(&mut world);
        assert!(world.is_ready());
    });
    assert!(moved.count() > 5);
}

#[test]
fn moves_that_have_shown_faults_pass() {
    for seed in [14, 38, 77, 133, 317, 641, 1985, 382, 3256, 3993, 7695, 12_087] {
        run_with(seed, None);
    }
}
