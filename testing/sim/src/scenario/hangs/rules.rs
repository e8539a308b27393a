//! What must hold at each moment of a hang, besides the rule TOLD.

use std::time::Duration;

use zke_consensus::runtime::clock::Instant as _;
use zke_consensus::{Options, Role};
use zke_sim_runtime::SimInstant;

use super::holders::Holders;
use crate::world::{End, World};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const READ_WAIT_MAX: Duration = Duration::from_secs(1);
/// Time limit for the next write: a second with a full queue, a check of the leader, and its hand-over.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(2);
/// The time for which two members may report that they lead.
const TWO_LEADERS_MAX: Duration = Duration::from_secs(1);
/// The time from a leader's hand-over for a hanging disk to the end of its process.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(2);
/// The size of the request that finds the last room in a queue.
const REQUEST_BYTES_MAX: u64 = 1_100 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    HungDisk,
    SlowDisk,
    BlockedThread,
}

pub(super) struct Rules<'a> {
    world: &'a World,
    holders: &'a Holders,
    options: &'a Options,
    fault: Fault,
    victims: &'a [usize],
    /// Whether the voters without the fault are a quorum.
    others_commit: bool,
    has_sole_voter: bool,
    begun: SimInstant,
    /// The highest commit index so far, and when it was reached.
    committed: (u64, SimInstant),
    /// When at most one member last reported that it leads.
    one_leader: SimInstant,
}

impl<'a> Rules<'a> {
    pub(super) fn new(
        world: &'a World,
        holders: &'a Holders,
        options: &'a Options,
        fault: Fault,
        victims: &'a [usize],
    ) -> Rules<'a> {
        let (voters, now) = (world.voters(), SimInstant::now());
        let others = voters.iter().filter(|voter| !victims.contains(voter)).count();
        Rules {
            world,
            holders,
            options,
            fault,
            victims,
            others_commit: others > voters.len() / 2,
            has_sole_voter: voters.len() == 1,
            begun: now,
            committed: (0, now),
            one_leader: now,
        }
    }

    /// Checks the rules during a fault that begins now. Ends the processes that give up.
    pub(super) async fn hold_for(mut self, length: Duration) {
        while self.begun.elapsed() + CHECK_INTERVAL < length {
            self.world.sleep(CHECK_INTERVAL).await;
            for member in self.world.running() {
                self.check_reads(member);
                self.check_process(member).await;
            }
            self.check_writes_and_leaders();
        }
        self.world.sleep(CHECK_INTERVAL).await;
    }

    /// QUIET: a member answers reads, unless it has the fault itself and the others continue without it.
    fn check_reads(&self, member: usize) {
        let is_victim = self.victims.contains(&member);
        let must_answer = match self.fault {
            _ if self.others_commit => !is_victim,
            // Only the sole voter needs no lease.
            Fault::BlockedThread => is_victim && self.has_sole_voter,
            Fault::HungDisk | Fault::SlowDisk => true,
        };
        let waited = self.holders.waited(member);
        assert!(
            !must_answer || waited.is_some_and(|waited| waited < READ_WAIT_MAX),
            "QUIET: during a {:?} of {:?}, a read at member {member} has waited for {waited:?}",
            self.fault,
            self.victims
        );
    }

    async fn check_process(&self, member: usize) {
        let (handle, sync_limit) =
            (self.world.member(member), Duration::from_millis(self.options.sync_limit_ms));
        let lasted = |fault| {
            if self.fault == fault && self.victims.contains(&member) {
                self.begun.elapsed()
            } else {
                Duration::ZERO
            }
        };
        let queued_bytes = handle.status().log_queue_bytes;
        assert!(
            queued_bytes <= self.options.log_queue_bytes + REQUEST_BYTES_MAX,
            "COST: {queued_bytes} bytes wait for the disk of member {member}"
        );
        // The thread has last run at a check, shortly before it was blocked.
        let blocked = lasted(Fault::BlockedThread);
        let is_right = if handle.is_blocked() {
            blocked + 4 * CHECK_INTERVAL > sync_limit
        } else {
            blocked <= sync_limit
        };
        assert!(
            is_right,
            "MODEL: the probe of member {member} is wrong after its thread was blocked for {blocked:?}"
        );
        if !self.world.is_well(member) {
            let hung = lasted(Fault::HungDisk);
            assert!(
                hung > sync_limit + SUCCESSOR_WAIT,
                "QUIET: member {member} gives up after a hang of {hung:?}"
            );
            self.world.end(member, End::PowerLoss).await;
        }
    }

    fn check_writes_and_leaders(&mut self) {
        let members = self.world.running().into_iter().map(|member| self.world.member(member).status());
        let statuses: Vec<_> = members.collect();
        let index = statuses.iter().map(|status| status.commit_index.0).max().unwrap_or(0);
        if index > self.committed.0 {
            self.committed = (index, SimInstant::now());
        }
        assert!(
            !self.others_commit || self.committed.1.elapsed() < WRITE_WAIT_MAX,
            "LIVE: a quorum works, but nothing was committed for {WRITE_WAIT_MAX:?}"
        );
        if statuses.iter().filter(|status| status.role == Role::Leader).count() <= 1 {
            self.one_leader = SimInstant::now();
        }
        assert!(
            self.one_leader.elapsed() <= TWO_LEADERS_MAX,
            "MODEL: a replaced member reports that it leads"
        );
    }
}
