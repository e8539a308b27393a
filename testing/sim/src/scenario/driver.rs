//! Sends the steps of a long operation to the members, and injects faults while a step is in flight.
//!
//! Each phase of the operation must get each fault. A fault counts only if the replicated state is in the same phase before
//! and after it, on the member that was elected, restarted or sent a snapshot.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use zke_consensus::{AsyncRuntime, Options, Role};
use zke_sim_runtime::SimRuntime;
use zke_tree::{Command, State, WriteOp, newest_apply_level};

use crate::commands;
use crate::random::{self, Outcome};
use crate::world::{End, World};

/// Time limit for the recovery from one fault.
pub const DEADLINE: Duration = Duration::from_secs(15);
/// The time after which the outcome of a step counts as unknown. It is about as long as an election.
const CALL_DEADLINE: Duration = Duration::from_millis(400);
/// The time from the proposal of a step to its fault, in microseconds. A commit takes up to about as long.
const FAULT_DELAY_US: Range<u64> = 0..6_000;
/// The size of log segments, and of the log that causes a snapshot.
const SEGMENT_BYTES: u64 = 4 << 10;
/// The number of faults that may hit any step of a run, besides those that its phases require.
const EXTRA_FAULTS_MAX: u32 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    LeaderChange,
    Crash,
    SnapshotTransfer,
}

const FAULTS: [Fault; 3] = [Fault::LeaderChange, Fault::Crash, Fault::SnapshotTransfer];

/// Returns the phase in which a state is, or `None` outside of the operation.
type PhaseOf = Box<dyn Fn(&State) -> Option<&'static str> + Send + Sync>;

/// The member that proposes a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Via {
    Leader,
    AnyMember,
}

pub struct Driver {
    pub world: World,
    pub random: StdRng,
    phase_of: PhaseOf,
    /// The faults that have not hit their phase yet.
    missing: Vec<(&'static str, Fault)>,
    extra_faults: u32,
    interrupts_next: bool,
    /// A former leader that is still cut off. Its pending step reaches the log after later ones.
    isolated: Option<usize>,
}

/// Returns the size of the ensemble for a seed.
pub fn members(seed: u64) -> usize {
    if seed.is_multiple_of(4) { 5 } else { 3 }
}

/// Runs a scenario on a new ensemble. The run fails unless each fault has hit each required phase.
pub fn run(seed: u64, options: Options, scenario: fn(&mut Driver) -> BoxFuture<'_, ()>) -> Outcome {
    let options =
        Options { snapshot_log_bytes: Some(SEGMENT_BYTES), container_check_interval_ms: 200, ..options };
    let outcome = random::judged(seed, options, move |world| async move {
        world.set_segment_bytes(SEGMENT_BYTES);
        world.start_members(members(seed)).await;
        world.wait_level(newest_apply_level(), DEADLINE).await;
        let mut driver = Driver {
            world,
            random: StdRng::seed_from_u64(seed),
            phase_of: Box::new(|_| None),
            missing: Vec::new(),
            extra_faults: 0,
            interrupts_next: false,
            isolated: None,
        };
        scenario(&mut driver).await;
        assert!(driver.missing.is_empty(), "these faults did not hit their phase: {:?}", driver.missing);
    });
    let count = |fault| format!("{} × {fault:?}", outcome.notes(&format!("{fault:?} hit")));
    Outcome { summary: FAULTS.map(count).join(", "), ..outcome }
}

/// Fails the run with the first key whose values differ.
pub fn expect_equal<K: Ord + Debug, V: PartialEq + Debug>(
    member: usize,
    found: &BTreeMap<K, V>,
    expected: &BTreeMap<K, V>,
) {
    for key in found.keys().chain(expected.keys()) {
        let (found, expected) = (found.get(key), expected.get(key));
        assert!(found == expected, "MODEL: member {member} has {key:?} as {found:?} instead of {expected:?}");
    }
}

impl Driver {
    /// Requires that each fault hits this phase.
    pub fn require(&mut self, phase: &'static str) {
        self.missing.extend(FAULTS.map(|fault| (phase, fault)));
    }

    pub fn set_phases(&mut self, phase_of: impl Fn(&State) -> Option<&'static str> + Send + Sync + 'static) {
        self.phase_of = Box::new(phase_of);
    }

    /// Whether a fault still has to hit this phase.
    pub fn lacks_faults(&self, phase: &str) -> bool {
        self.missing.iter().any(|(missing, _)| *missing == phase)
    }

    /// Ensures that some fault hits the next step.
    pub fn interrupt_next(&mut self) {
        self.interrupts_next = true;
    }

    pub fn read<T>(&self, member: usize, read: impl FnOnce(&State) -> T) -> T {
        read(&self.world.member(member).state().read())
    }

    /// Waits for a leader that is not cut off, and has applied its whole log.
    pub async fn leader(&self) -> usize {
        self.world.wait_until("there is a leader", DEADLINE, || self.idle_leader().is_some()).await;
        self.idle_leader().expect("no time has passed")
    }

    /// Returns a random member that is not cut off.
    pub fn any_member(&mut self) -> usize {
        *self.connected().choose(&mut self.random).expect("a majority is connected")
    }

    /// Repairs the network, and waits until no step is pending and all members are equal. Returns the leader.
    pub async fn settle(&mut self) -> usize {
        self.heal();
        let is_settled = || {
            let Some(leader) = self.idle_leader() else { return false };
            let last = self.world.member(leader).status().applied_index;
            let mut all = self.connected().into_iter().map(|member| self.world.member(member).status());
            all.all(|status| status.applied_index == last && status.outstanding_proposals == 0)
        };
        self.world.wait_until("no step is pending", DEADLINE, is_settled).await;
        self.leader().await
    }

    /// Runs one step on a member, possibly with a fault. Returns `None` if its outcome is unknown.
    pub async fn call<T: Send>(&mut self, member: usize, step: impl Future<Output = T> + Send) -> Option<T> {
        let mut answer = None;
        let step = async { answer = SimRuntime::timeout(CALL_DEADLINE, step).await.ok() };
        self.run_step(member, Box::pin(step)).await;
        answer
    }

    /// Commits a command exactly once, and requires that it has this effect.
    pub async fn commit(&mut self, via: Via, command: Command, effect: &(dyn Fn(&State) -> bool + Sync)) {
        loop {
            let leader = self.settle().await;
            assert!(!self.read(leader, effect), "MODEL: {command:?} has its effect before it is proposed");
            let member = if via == Via::Leader { leader } else { self.any_member() };
            let (world, handle) = (self.world.clone(), self.world.member(member));
            let term = handle.status().term;
            let applied = async {
                let sequence = handle.propose(command.clone()).expect("no other command is pending");
                world.holds_within(DEADLINE, || handle.state().read().mark(handle.origin()) >= sequence).await
            };
            let is_applied = self.call(member, applied).await.is_some();
            let leader = self.settle().await;
            if self.read(leader, effect) {
                return;
            }
            // A new leader refuses the commands that only a leader may propose.
            let may_be_refused = via == Via::Leader && self.world.member(leader).status().term > term;
            assert!(!is_applied || may_be_refused, "MODEL: {command:?} was applied without its effect");
        }
    }

    async fn run_step(&mut self, member: usize, step: BoxFuture<'_, ()>) {
        if self.random.random_bool(0.3) {
            self.heal();
        }
        let Some(fault) = self.choose_fault(member) else { return step.await };
        let leader = self.settle().await;
        let before = self.read(leader, &self.phase_of);
        let affected = match fault {
            Fault::LeaderChange => futures::join!(step, self.replace_leader(leader)).1,
            Fault::Crash => futures::join!(step, self.crash(member)).1,
            Fault::SnapshotTransfer => {
                let others = self.connected().into_iter().filter(|other| ![member, leader].contains(other));
                let behind = others.choose(&mut self.random).expect("there are at least three members");
                self.world.end(behind, End::Kill).await;
                step.await;
                self.transfer_snapshot(behind).await;
                behind
            }
        };
        let after = self.read(affected, &self.phase_of);
        self.world
            .note(format!("{fault:?} hit member {affected}, between the phases {before:?} and {after:?}"));
        self.missing.retain(|(phase, missing)| *missing != fault || [before, after] != [Some(*phase); 2]);
    }

    fn choose_fault(&mut self, member: usize) -> Option<Fault> {
        let phase = self.read(member, &self.phase_of);
        let missing = self.missing.iter().filter(|(missing, _)| Some(*missing) == phase);
        let missing = missing.map(|(_, fault)| *fault).choose(&mut self.random);
        let any = FAULTS.choose(&mut self.random).copied();
        if std::mem::take(&mut self.interrupts_next) {
            return missing.or(any);
        }
        if self.extra_faults < EXTRA_FAULTS_MAX && self.random.random_bool(0.03) {
            self.extra_faults += 1;
            return any;
        }
        missing.filter(|_| self.random.random_bool(0.3))
    }

    /// Returns the new leader.
    async fn replace_leader(&mut self, old: usize) -> usize {
        self.delay().await;
        if self.random.random_bool(0.25) && self.world.member(old).hand_over().await.is_ok() {
            let new = self.leader().await;
            if new != old {
                return new;
            }
        }
        self.world.cut_off(old);
        self.isolated = Some(old);
        self.leader().await
    }

    /// Cuts the power of the proposer, of any member, or of all. Returns one of them after its recovery.
    async fn crash(&mut self, proposer: usize) -> usize {
        self.delay().await;
        let member = if self.random.random_bool(0.5) { proposer } else { self.any_member() };
        if self.random.random_bool(0.3) {
            self.world.crash_all().await;
            self.world.restart_all().await;
        } else {
            self.world.crash(member).await;
        }
        self.settle().await;
        member
    }

    /// Starts a stopped member after the others have purged the entries that it lacks.
    async fn transfer_snapshot(&mut self, behind: usize) {
        self.purge_logs().await;
        let world = self.world.clone();
        world.boot(behind).await;
        let mut has_installed = false;
        if self.random.random_bool(0.3) {
            // The power fails before the snapshot is complete.
            world.lose_power_after(behind, self.random.random_range(0..3));
            world.wait_until("the power fails", DEADLINE, || !world.has_power(behind)).await;
            has_installed = world.has_installed_snapshot(behind);
            world.crash(behind).await;
        }
        let leader = self.settle().await;
        assert!(has_installed || world.has_installed_snapshot(behind), "member {behind} needed no snapshot");
        // The next steps then depend on the state that the snapshot has carried.
        let (status, to) = (world.member(leader).status(), world.member(behind).status().identity.member);
        if self.random.random_bool(0.5) {
            let handed =
                world.member(leader).transfer_leadership(status.control_epoch, status.term, Some(to)).await;
            world.note(format!("member {leader} hands over to member {behind}: {handed:?}"));
            self.settle().await;
        }
    }

    /// Appends large writes that fail, until no running member has the segment with the first of them.
    async fn purge_logs(&self) {
        let world = &self.world;
        let fill = async || {
            let data = Some(vec![0; SEGMENT_BYTES as usize].into());
            let op = WriteOp::SetData { path: "/missing".to_owned(), data, version: -1 };
            world.propose_and_wait(self.leader().await, commands::write(op)).await;
            world.sleep(Duration::from_millis(100)).await;
        };
        let segments = |member| world.files(member).into_iter().filter(|file| file.starts_with("log-"));
        fill().await;
        let newest: Vec<_> =
            world.running().into_iter().map(|member| (member, segments(member).max())).collect();
        while newest.iter().any(|(member, newest)| segments(*member).min() <= *newest) {
            fill().await;
        }
    }

    async fn delay(&mut self) {
        self.world.sleep(Duration::from_micros(self.random.random_range(FAULT_DELAY_US))).await;
    }

    fn heal(&mut self) {
        if self.isolated.take().is_some() {
            self.world.heal();
        }
    }

    fn connected(&self) -> Vec<usize> {
        self.world.running().into_iter().filter(|member| Some(*member) != self.isolated).collect()
    }

    fn idle_leader(&self) -> Option<usize> {
        let all = self.connected().into_iter().map(|member| (member, self.world.member(member).status()));
        let (member, status) = all.max_by_key(|(_, status)| (status.term, status.role == Role::Leader))?;
        let is_idle = self.read(member, State::applied) == (status.last_log_index, status.term);
        (status.role == Role::Leader && is_idle).then_some(member)
    }
}
