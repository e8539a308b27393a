//! Gives one, several or all members an earlier copy of their disk, and lets the others return later.
//!
//! Writes from before a rollback may be lost, so the checker cannot judge these runs. [`rules`] does. In the last
//! round, members know that their disks are copies: see [`claims`].

mod claims;
mod rules;

use std::time::Duration;

use futures::FutureExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use zke_consensus::Options;

use self::rules::{Copy, Rules};
use crate::commands::create_with;
use crate::random::{self, Outcome};
use crate::world::{End, World};

/// The time between two steps of the writer and of the supervisor that restarts members.
const TICK: Duration = Duration::from_millis(20);
/// Time limit until each member serves or reports a conflict, after all faults are repaired.
const SETTLE_DEADLINE: Duration = Duration::from_secs(20);
/// The time for which an ensemble must stay without a serving member before that counts as its result. It is longer
/// than any election.
const STUCK: Duration = Duration::from_secs(6);
/// The time in which a returning member meets the others, and a note about the history reaches each disk.
const RETURN_MS: u64 = 2_500;
const NOTE_MS: u64 = 300;

pub fn run(seed: u64) -> Outcome {
    let mut random = StdRng::seed_from_u64(seed);
    // A purged log hides where two histories part.
    let is_short = random.random_bool(0.7);
    let options = Options {
        session_timeout_ms_min: 2_000,
        snapshot_log_bytes: is_short.then(|| random.random_range(4..16) << 10),
        ..Options::default()
    };
    random::judged(seed, options, |world| Box::pin(story(world, random)))
}

async fn story(world: World, mut random: StdRng) {
    world.set_segment_bytes(4 << 10);
    world.note_histories();
    let members = if random.random_bool(0.8) { 3 } else { 5 };
    world.start_with_session(members).await;
    for member in 0..members {
        let slowest_ms = random.random_range(2..8);
        world.set_flush_time_ms(member, Some(0..slowest_ms));
    }
    let rules = Rules::watch(&world);
    let mut story = Story { world, random, rules, copies: Vec::new(), writes: 0 };
    story.idle(NOTE_MS).await;
    story.copy_disks();
    for _ in 0..2 {
        story.round().await;
    }
    story.round_with_claims().await;
}

struct Story {
    world: World,
    random: StdRng,
    rules: Rules,
    /// Copies of all disks, one set for each moment.
    copies: Vec<Vec<Copy>>,
    writes: u64,
}

impl Story {
    async fn round(&mut self) {
        self.live(0..3).await;
        self.copy_disks();
        self.live(1..7).await;

        let mut members = self.members();
        members.shuffle(&mut self.random);
        let count = if self.random.random_bool(0.6) {
            members.len() / 2 + 1
        } else {
            self.random.random_range(1..=members.len())
        };
        let (old, away) = members.split_at(count);
        self.world.heal();
        for member in away {
            self.take_away(*member).await;
        }
        self.roll_back(old).await;
        for member in old {
            self.world.boot(*member).await;
            let pause_ms = self.random.random_range(0..1_000);
            self.write(pause_ms).await;
        }
        self.live_among(old, 0..4).await;
        self.bring_back(away).await;
        self.settle().await;
        self.repair().await;
    }

    fn members(&self) -> Vec<usize> {
        (0..self.world.machines()).collect()
    }

    fn serving(&self) -> Vec<usize> {
        self.members().into_iter().filter(|member| self.world.serves(*member)).collect()
    }

    fn copy_disks(&mut self) {
        self.world.note(format!("the disks are copied, as set {}", self.copies.len()));
        let loses_unsynced = self.random.random_bool(0.3);
        self.copies
            .push(self.members().iter().map(|member| self.rules.copy(*member, loses_unsynced)).collect());
    }

    async fn live(&mut self, steps: std::ops::Range<u32>) {
        self.live_among(&self.members(), steps).await;
    }

    /// Writes, and causes elections and partitions. Afterwards all of these members run.
    async fn live_among(&mut self, members: &[usize], steps: std::ops::Range<u32>) {
        for _ in 0..self.random.random_range(steps) {
            let anyone = *members.choose(&mut self.random).expect("there are members");
            let leader = self.world.leader().filter(|leader| members.contains(leader)).unwrap_or(anyone);
            let (victim, length_ms) = (
                if self.random.random_bool(0.6) { leader } else { anyone },
                self.random.random_range(100..1_200),
            );
            match self.random.random_range(0..8) {
                0..3 => {
                    // The leader may have no successor.
                    let _ = self.world.member(leader).hand_over().await;
                }
                3 => {
                    self.end(victim).await;
                    self.write(length_ms).await;
                    self.world.boot(victim).await;
                }
                4 if members.len() == self.world.machines() => {
                    self.world.cut_off(victim);
                    self.write(length_ms).await;
                    self.world.heal();
                }
                5 => self.copy_disks(),
                _ => {}
            }
            self.write(length_ms).await;
        }
    }

    async fn end(&mut self, member: usize) {
        let how = [End::Stop, End::Stop, End::Kill, End::PowerLoss][self.random.random_range(0..4)];
        self.rules.before_end(member, how);
        self.world.end(member, how).await;
    }

    async fn take_away(&mut self, member: usize) {
        match self.random.random_range(0..8) {
            0 => self.world.note(format!("member {member} stays")),
            1 => self.world.cut_off(member),
            2 => {
                self.world.note(format!("member {member} is paused"));
                self.world.pause(member);
            }
            _ => self.end(member).await,
        }
    }

    /// Gives these members copies from one moment, or from several.
    async fn roll_back(&mut self, members: &[usize]) {
        let common = self.random.random_bool(0.7).then(|| self.random.random_range(0..self.copies.len()));
        for member in members {
            let set = common.unwrap_or_else(|| self.random.random_range(0..self.copies.len()));
            self.restore(*member, set).await;
        }
    }

    async fn restore(&mut self, member: usize, set: usize) {
        self.world.end(member, End::Kill).await;
        self.world.note(format!("member {member} gets its disk of set {set}"));
        self.rules.restore(member, &self.copies[set][member]);
    }

    /// Lets these members return: beside a majority that serves, or while one of the others restarts or is cut off.
    async fn bring_back(&mut self, members: &[usize]) {
        let others: Vec<usize> =
            self.members().into_iter().filter(|other| !members.contains(other)).collect();
        self.write(NOTE_MS).await;
        self.idle(NOTE_MS).await;
        self.rules.note_majority(&others);
        let absent = others.choose(&mut self.random).copied().filter(|_| self.random.random_bool(0.4));
        self.world.heal();
        match absent {
            Some(absent) if self.random.random_bool(0.3) => self.world.cut_off(absent),
            Some(absent) => self.end(absent).await,
            None => {}
        }
        let stopped: Vec<usize> =
            members.iter().copied().filter(|member| self.world.process(*member).is_none()).collect();
        for member in members {
            self.world.note(format!("member {member} returns"));
            self.world.resume(*member);
            if stopped.contains(member) {
                self.world.boot(*member).await;
            }
        }
        let (mut was_interrupted, mut has_served) = (false, false);
        for _ in 0..RETURN_MS / TICK.as_millis() as u64 {
            self.write(0).await;
            was_interrupted |= !self.rules.majority_serves();
            has_served |= stopped.iter().any(|member| self.world.serves(*member));
        }
        // A member with the same history may cause an election.
        let is_other_history = members.iter().all(|member| self.rules.reports_conflict(*member));
        if is_other_history && absent.is_none() && self.rules.has_majority() {
            assert!(!was_interrupted, "MODEL: the majority has stopped serving when {members:?} returned");
            assert!(!has_served, "EQ: one of {stopped:?} has served another history than that of its leader");
        }
    }

    /// Repairs all faults, waits for a stable result, and judges it.
    async fn settle(&mut self) {
        self.world.heal();
        for member in self.members() {
            if self.world.process(member).is_none() {
                self.world.boot(member).await;
            }
        }
        let (mut waited, mut stable) = (Duration::ZERO, Duration::ZERO);
        while stable < if self.serving().is_empty() { STUCK } else { Duration::from_millis(NOTE_MS) } {
            let is_silent =
                |member: &usize| !self.world.serves(*member) && !self.rules.reports_conflict(*member);
            let silent = self.members().into_iter().find(is_silent);
            if let Some(member) = silent.filter(|_| waited > SETTLE_DEADLINE) {
                let serving = self.world.member(member).serving().get();
                panic!("LIVE: member {member} neither serves nor reports a conflict: {serving:?}");
            }
            (waited, stable) = (waited + TICK, if silent.is_some() { Duration::ZERO } else { stable + TICK });
            self.idle(0).await;
        }
        let serving = self.serving();
        self.world.note(format!("members {serving:?} serve"));
        for member in &serving {
            let sequence = self.propose(*member);
            self.world.wait_own(*member, sequence).await;
        }
        self.rules.judge(&serving, self.writes).await;
    }

    /// Gives the members that do not serve their first disk, which is part of every history.
    async fn repair(&mut self) {
        let serving = self.serving();
        for member in self.members().into_iter().filter(|member| !serving.contains(member)) {
            // A member can stay shut out, and be copied in that state.
            if serving.is_empty() || self.random.random_bool(0.9) {
                self.restore(member, 0).await;
            }
        }
        self.settle().await;
    }

    fn propose(&mut self, member: usize) -> u64 {
        self.writes += 1;
        self.world.propose(member, create_with(rules::path(self.writes), vec![7; 100]))
    }

    /// Writes through random members for this time, and for at least one tick.
    async fn write(&mut self, time_ms: u64) {
        for _ in 0..=time_ms / TICK.as_millis() as u64 {
            if let Some(member) = self.serving().choose(&mut self.random) {
                self.propose(*member);
            }
            self.idle(0).await;
        }
    }

    /// Waits for this time, and for at least one tick. Restarts the members that ask for it, as the daemon does.
    async fn idle(&mut self, time_ms: u64) {
        self.world.sleep(TICK.max(Duration::from_millis(time_ms))).await;
        for member in self.world.running() {
            assert!(self.world.is_well(member), "MODEL: member {member} has failed");
            if self.world.member(member).restart_wanted().now_or_never().is_some() {
                self.rules.on_isolated(member);
                self.world.restart(member).await;
            }
        }
    }
}
