//! An ordinary day in a cloud: disks, processes and links stall for seconds, and nothing breaks.
//!
//! The rule QUIET: with default settings, a stall of up to a fifth of the session timeout, and at most 6 s, causes no
//! disconnect, no failed request and no ended process. While only disks stall, every member also serves and stays ready.
//! The logs are never purged, so no member needs a snapshot, and the writes fill no queue.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt, SeedableRng};
use zke_consensus::Options;
use zke_handle::Habit;

use crate::client::Steady;
use crate::random::{self, Crowd, Outcome};
use crate::world::{End, World};

const STALL_MS_MAX: u64 = 6_000;
const FLUSH_MS_MAX: u64 = 2_000;
const START_DEADLINE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    Disk,
    Process,
    Links,
    Sending,
    Receiving,
}

struct Day {
    world: World,
    random: StdRng,
    timeout_ms: u64,
}

pub(super) fn run(seed: u64) -> Outcome {
    random::judged(seed, Options::default(), move |world| async move {
        let mut random = StdRng::seed_from_u64(seed);
        let timeout_ms = [4_000, 6_000, 10_000, 18_000, 30_000, 30_000, 40_000][random.random_range(0..7)];
        Day { world, random, timeout_ms }.run().await;
    })
}

impl Day {
    async fn run(mut self) {
        let world = self.world.clone();
        let down = self.start_members().await;
        world.spawn(note_changes(world.clone()));
        let has_writers = self.random.random_bool(0.8);
        let crowd = self.start_clients(has_writers);
        world.sleep(Duration::from_secs(1)).await;
        if has_writers && self.random.random_bool(0.4) {
            self.slow_down_disks().await;
        }
        for _ in 0..self.random.random_range(1..4) {
            self.stall().await;
        }
        for member in world.running() {
            assert!(world.is_well(member), "QUIET: the process of member {member} has ended");
            world.set_flush_time_ms(member, None);
        }
        for member in down {
            world.boot(member).await;
        }
        crowd.end(&world).await;
    }

    /// Starts an ensemble, and sometimes kills a minority. Returns that minority.
    async fn start_members(&mut self) -> Vec<usize> {
        let members = [1, 3, 3, 3, 3, 3, 3, 3, 5, 5][self.random.random_range(0..10)];
        self.world.start_members(members).await;
        self.world.wait_all_serving(START_DEADLINE).await;
        let count = if self.random.random_bool(0.3) { members / 2 } else { 0 };
        let down = self.some_members(count);
        for member in &down {
            self.world.end(*member, End::Kill).await;
        }
        self.world.sleep(Duration::from_secs(1)).await;
        down
    }

    /// Gives each member a busy client, and one that sends only as often as a library pings.
    fn start_clients(&self, has_writers: bool) -> Crowd {
        let (timeout_ms, busy) =
            (self.timeout_ms, if has_writers { Habit::Everything } else { Habit::Looks });
        self.world
            .note(format!("stalls: sessions of {timeout_ms} ms, {busy:?}, at {:?}", self.world.running()));
        let clients = self.world.running().into_iter().flat_map(|member| {
            [(busy, 150), (Habit::Looks, timeout_ms / 3)]
                .map(|(habit, pause_ms)| (habit, Some(Steady { member, timeout_ms, pause_ms })))
        });
        Crowd::with(&self.world, clients.collect())
    }

    /// Makes some disks slow for the rest of the run.
    async fn slow_down_disks(&mut self) {
        let (slow, flush_ms) = (self.victims(), self.length_ms(FLUSH_MS_MAX));
        self.world.note(format!("stalls: flushes take up to {flush_ms} ms at {slow:?}"));
        for member in slow {
            self.world.set_flush_time_ms(member, Some(flush_ms * 3 / 4..flush_ms + 1));
        }
        self.expect_ready(2_000 + 4 * flush_ms).await;
    }

    /// Causes one stall, and leaves time to recover from it.
    async fn stall(&mut self) {
        use Stall::{Disk, Links, Process, Receiving, Sending};
        const KINDS: [&[Stall]; 6] =
            [&[Disk], &[Disk], &[Process], &[Links], &[Sending, Receiving], &[Disk, Process, Links]];
        let (world, length_ms) = (self.world.clone(), self.length_ms(STALL_MS_MAX));
        let (length, kinds) =
            (Duration::from_millis(length_ms), KINDS[self.random.random_range(0..KINDS.len())]);
        for member in self.victims() {
            let stall = *kinds.choose(&mut self.random).expect("no list is empty");
            world.note(format!("stalls: {stall:?} of {member} for {length:?}; {:?} leads", world.leader()));
            let others = (0..world.machines()).filter(|other| *other != member);
            match stall {
                Disk => world.hang_disk(member, length),
                Process => world.pause(member),
                Links => world.cut_off(member),
                Sending => world.network().cut(others.map(|other| (member, other))),
                Receiving => world.network().cut(others.map(|other| (other, member))),
            }
        }
        let recovery_ms = length_ms + self.random.random_range(2_000..3_000);
        if kinds == [Disk] {
            return self.expect_ready(length_ms + recovery_ms).await;
        }
        world.sleep(length).await;
        world.heal();
        world.running().into_iter().for_each(|member| world.resume(member));
        world.sleep(Duration::from_millis(recovery_ms)).await;
    }

    async fn expect_ready(&self, ms: u64) {
        const INTERVAL_MS: u64 = 100;
        for _ in 0..ms / INTERVAL_MS {
            self.world.sleep(Duration::from_millis(INTERVAL_MS)).await;
            for member in self.world.running() {
                let status = self.world.member(member).status();
                let (serving, stalled) = (status.serving, status.stalled);
                assert!(
                    serving.is_ready() && stalled.is_none(),
                    "QUIET: only disks stall, but member {member} reports {serving:?} and {stalled:?}"
                );
            }
        }
    }

    /// Returns a length that the rule covers: in half of the cases, the longest one.
    fn length_ms(&mut self, ms_max: u64) -> u64 {
        let ms_max = ms_max.min(self.timeout_ms / 5);
        if self.random.random_bool(0.5) { ms_max } else { self.random.random_range(50..ms_max) }
    }

    /// Returns the leader, all members, or some of them.
    fn victims(&mut self) -> Vec<usize> {
        match self.random.random_range(0..4) {
            0 => self.world.leader().into_iter().collect(),
            1 => self.world.running(),
            2 => self.some_members(1),
            _ => self.some_members(self.world.machines() / 2 + 1),
        }
    }

    fn some_members(&mut self, count: usize) -> Vec<usize> {
        let mut members = self.world.running();
        members.shuffle(&mut self.random);
        members.truncate(count);
        members
    }
}

/// Records each change of a member's role or serving state, which explains a failed seed.
pub(super) async fn note_changes(world: World) {
    let mut before = vec![None; world.machines()];
    loop {
        for member in world.running() {
            let status = world.member(member).status();
            let now = (status.term, status.role, status.serving);
            if before[member].replace(now) != Some(now) {
                world.note(format!("stalls: member {member} has {now:?}"));
            }
        }
        world.sleep(Duration::from_millis(200)).await;
    }
}
