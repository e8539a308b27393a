//! Simulations of disasters and of ordinary days. They run the decisions and the replay of this crate against a model that
//! records every tree.
//!
//! `ZKE_DISASTER_SEEDS=10000` runs more seeds, and `ZKE_DISASTER_SEED=N` repeats one.

mod bench;
mod checks;
mod days;
mod ensemble;
mod store;
mod world;

use std::cell::Cell;
use std::{env, thread};

use self::world::World;
pub(super) use self::world::listed;

const STEPS: usize = 40;

/// A kind of run, like [`run`].
type Run = fn(u64) -> Result<u64, String>;

thread_local! {
    static MUTANT: Cell<&'static str> = const { Cell::new("") };
}

pub(super) fn is_mutant(name: &str) -> bool {
    MUTANT.get() == name
}

/// The numbers of SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) % end as u64) as usize
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        all.get(self.below(all.len().max(1)))
    }
}

/// Returns the number of right restores, or the broken rule after the steps that led to it.
fn run(seed: u64) -> Result<u64, String> {
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        if let Err(broken) = world.step().and_then(|()| world.check()) {
            return Err(format!("{}\nseed {seed}: {broken}", world.story.join("\n")));
        }
    }
    Ok(world.restores)
}

#[test]
fn each_restore_gives_the_right_tree_or_refuses() {
    run_seeds(run, 250, 20);
}

#[test]
fn on_ordinary_days_nothing_is_refused() {
    run_seeds(days::ordinary, 150, 10);
}

#[test]
fn a_copy_does_not_replace_its_original() {
    run_seeds(days::with_second_ensemble, 150, 5);
}

/// Runs `count` seeds by default. `restores_min` is the least average number of checked restores in a run.
fn run_seeds(run: Run, count: u64, restores_min: u64) {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds =
        number("ZKE_DISASTER_SEED").map_or(0..number("ZKE_DISASTER_SEEDS").unwrap_or(count), |it| it..it + 1);
    let (right, broken): (Vec<_>, Vec<_>) = thread::scope(|scope| {
        let count = thread::available_parallelism().map_or(1, usize::from);
        let share = |first| seeds.clone().skip(first).step_by(count);
        let threads = Vec::from_iter(
            (0..count).map(share).map(|own| scope.spawn(move || Vec::from_iter(own.map(run)))),
        );
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).partition(Result::is_ok)
    });
    let broken = Vec::from_iter(broken.into_iter().filter_map(Result::err));
    let rules = Vec::from_iter(broken.iter().filter_map(|story| story.lines().last()).take(20));
    assert!(broken.is_empty(), "{}\n\n{} seeds have failed:\n{}", broken[0], broken.len(), rules.join("\n"));
    let restores: u64 = right.into_iter().flatten().sum();
    println!("{} seeds, {restores} right restores", seeds.end - seeds.start);
    assert!(
        seeds.end - seeds.start == 1 || restores > restores_min * seeds.end,
        "nearly all restores were refused"
    );
}

#[test]
fn each_wrong_rule_is_found() {
    let disasters = [
        "order-by-time",
        "prune-by-time",
        "trust-seal-times",
        "any-chain-continued",
        "keys-ignored",
        "epoch-without-clock",
    ];
    let others: [(_, Run); 3] = [
        ("gap-at-once", days::ordinary),
        ("exact-dates", days::ordinary),
        ("copies-ignored", days::with_second_ensemble),
    ];
    for (mutant, run) in disasters.map(|mutant| (mutant, run as Run)).into_iter().chain(others) {
        MUTANT.set(mutant);
        let story =
            (0..1_000).find_map(|seed| run(seed).err()).unwrap_or_else(|| panic!("{mutant} survives"));
        println!("{mutant}: {}", story.lines().last().unwrap());
    }
}
