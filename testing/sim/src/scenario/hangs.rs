//! A bad day: disks hang for longer than sessions last, while large writes fill the queues of the logs. Raft's thread is
//! blocked, and a leader is killed on slow disks.
//!
//! The rule TOLD: an active client at a running member is disconnected before its session expires. The [`holders`] check
//! it. [`rules`] has what the members without the fault must do meanwhile.

mod holders;
mod rules;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt, SeedableRng};
use zke_consensus::Options;
use zke_tree::WriteOp;

use self::holders::Holders;
use self::rules::{Fault, Rules};
use crate::commands;
use crate::random::{self, Crowd, Outcome};
use crate::world::{End, World};

/// A node that does not exist. Its writes fill the logs, but change nothing that the checker would have to know.
const LARGE_NODE: &str = "/large";
/// The size of a large write. The queues are so short that a few of them fill one.
const LARGE_BYTES: usize = 8 << 10;
const WRITE_INTERVAL: Duration = Duration::from_millis(80);
/// Maximum number of pending large writes of one member.
const WRITES_PENDING_MAX: u64 = 4;
const SLOW_FLUSH_MS: u64 = 6_000;
const RECOVERY_DEADLINE: Duration = Duration::from_secs(30);

struct Day {
    world: World,
    random: StdRng,
    voters: usize,
    holders: Holders,
    options: Options,
}

pub(super) fn run(seed: u64) -> Outcome {
    let mut random = StdRng::seed_from_u64(seed);
    let options = Options {
        log_queue_bytes: 1 << random.random_range(13..19),
        // In half of the runs, a member that lags needs a snapshot.
        snapshot_log_bytes: random.random_bool(0.5).then_some(256 << 10),
        ..Options::default()
    };
    random::judged(seed, options.clone(), move |world| async move {
        let voters = [1, 3, 3, 3, 3, 3, 5, 5][random.random_range(0..8)];
        world.start_with_session(voters).await;
        if random.random_bool(0.4) {
            world.start_observer().await;
        }
        let timeout_ms = [4_000, 4_000, 6_000, 10_000, 18_000][random.random_range(0..5)];
        let pause_ms = if random.random() { 200 } else { timeout_ms / 3 };
        world.note(format!(
            "stalls: {voters} voters of {} members, sessions of {timeout_ms} ms, queues of {} bytes",
            world.machines(),
            options.log_queue_bytes
        ));
        let holders = Holders::start(&world, timeout_ms, pause_ms);
        Day { world, random, voters, holders, options }.run().await;
    })
}

impl Day {
    async fn run(mut self) {
        let world = self.world.clone();
        world.spawn(super::stalls::note_changes(world.clone()));
        let crowd = Crowd::start(&world, 2);
        let writes = write_steadily(world.clone());
        let faults = async {
            for _ in 0..self.random.random_range(1..3) {
                self.recover().await;
                self.cause_fault().await;
            }
            self.recover().await;
        };
        tokio::select! {
            biased;
            () = faults => {}
            () = writes => {}
        }
        self.holders.stop();
        crowd.end(&world).await;
    }

    /// Starts the processes that have ended, and waits until all members serve, with fresh times of their flushes.
    async fn recover(&self) {
        let world = &self.world;
        for member in (0..world.machines()).filter(|member| world.process(*member).is_none()) {
            world.boot(member).await;
        }
        for _ in 0..2 {
            world.sleep(Duration::from_secs(1)).await;
            let is_well =
                || world.running().iter().all(|it| world.serves(*it) && self.holders.is_connected(*it));
            world.wait_until("all serve their clients", RECOVERY_DEADLINE, is_well).await;
        }
    }

    async fn cause_fault(&mut self) {
        let world = self.world.clone();
        let leader = world.leader().expect("all members serve");
        let length = Duration::from_millis(self.random.random_range(3_000..26_000));
        let (fault, victims) = match self.random.random_range(0..10) {
            0..2 if self.voters > 1 => return self.kill_on_slow_disks(leader).await,
            0..3 => (Fault::SlowDisk, vec![leader]),
            3..5 => (Fault::BlockedThread, self.one_victim(leader)),
            5..8 => (Fault::HungDisk, self.one_victim(leader)),
            8 => (Fault::HungDisk, self.some_members(self.voters / 2 + 1)),
            _ => (Fault::HungDisk, world.running()),
        };
        world.note(format!("stalls: {fault:?} of {victims:?} for {length:?}; {leader} leads"));
        for &member in &victims {
            match fault {
                Fault::SlowDisk => world.set_flush_time_ms(member, Some(SLOW_FLUSH_MS..SLOW_FLUSH_MS + 1)),
                Fault::HungDisk => world.hang_disk(member, length),
                Fault::BlockedThread => world.block_raft(member, length),
            }
        }
        Rules::new(&world, &self.holders, &self.options, fault, &victims).hold_for(length).await;
        if fault == Fault::SlowDisk {
            world.set_flush_time_ms(leader, None);
            world.sleep(Duration::from_millis(SLOW_FLUSH_MS)).await;
        }
    }

    /// Kills the leader while all disks are slow. The others may notice it late, and must still need only one election.
    async fn kill_on_slow_disks(&mut self, leader: usize) {
        let (world, flush_ms) = (self.world.clone(), self.random.random_range(300..1_500));
        let late_ms = if self.random.random_bool(0.7) { self.random.random_range(200..400) } else { 0 };
        world.note(format!(
            "stalls: flushes take {flush_ms} ms, and the end of {leader} is noticed {late_ms} ms late"
        ));
        let members = world.running();
        members.iter().for_each(|member| world.set_flush_time_ms(*member, Some(flush_ms * 9 / 10..flush_ms)));
        world.sleep(Duration::from_millis(5 * flush_ms + self.random.random_range(0..flush_ms))).await;
        let (leader, term) =
            (world.leader().expect("slow disks end no term"), world.member(leader).status().term);
        members.iter().for_each(|member| world.pause(*member));
        world.end(leader, End::Kill).await;
        world.sleep(Duration::from_millis(late_ms)).await;
        members.iter().for_each(|member| world.resume(*member));
        // The last voter may be the only one with the whole log. Its election then takes four flushes.
        let deadline =
            Duration::from_millis(500 + (self.voters as u64 - 2) * flush_ms * 3 / 2 + 4 * flush_ms);
        world.wait_until("another member leads", deadline, || world.leader().is_some()).await;
        let terms = world.member(world.leader().expect("it was elected")).status().term.0 - term.0;
        assert!(terms == 1, "LIVE: the votes have split, so that {terms} elections were needed");
        members.iter().for_each(|member| world.set_flush_time_ms(*member, None));
    }

    /// Returns the leader, or any one member.
    fn one_victim(&mut self, leader: usize) -> Vec<usize> {
        if self.random.random_bool(0.3) { vec![leader] } else { self.some_members(1) }
    }

    fn some_members(&mut self, count: usize) -> Vec<usize> {
        let mut members = self.world.running();
        members.shuffle(&mut self.random);
        members.truncate(count);
        members
    }
}

/// Offers large writes at one member after the other. Never returns.
async fn write_steadily(world: World) {
    let data = bytes::Bytes::from(vec![b'x'; LARGE_BYTES]);
    for turn in 0..usize::MAX {
        world.sleep(WRITE_INTERVAL).await;
        let has_room =
            |member: &usize| world.member(*member).status().outstanding_proposals < WRITES_PENDING_MAX;
        let members: Vec<usize> = world.running().into_iter().filter(has_room).collect();
        if !members.is_empty() {
            let op = WriteOp::SetData { path: LARGE_NODE.to_owned(), data: Some(data.clone()), version: -1 };
            world.propose(members[turn % members.len()], commands::write(op));
        }
    }
}
