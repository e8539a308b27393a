//! Actions on members, and waiting for their effects.

use std::future::Future;
use std::time::Duration;

use zke_consensus::AsyncRuntime;
use zke_consensus::runtime::clock::Instant;
use zke_sim_runtime::{SimInstant, SimRuntime};
use zke_storage::DiskState;
use zke_tree::Command;
use zke_wire::SessionId;

use super::{Member, World};

impl World {
    /// Runs a task in parallel to the scenario, until the world ends.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        SimRuntime::spawn(task);
    }

    pub async fn sleep(&self, duration: Duration) {
        SimRuntime::sleep(duration).await;
    }

    /// Waits until the condition holds. Returns false if it does not hold in time.
    pub async fn holds_within(&self, deadline: Duration, holds: impl Fn() -> bool) -> bool {
        let start = SimInstant::now();
        while !holds() {
            if SimInstant::now() - start >= deadline {
                return false;
            }
            SimRuntime::sleep(Duration::from_millis(5)).await;
        }
        true
    }

    pub async fn wait_until(&self, what: &str, deadline: Duration, holds: impl Fn() -> bool) {
        let seed = self.inner.seed;
        assert!(self.holds_within(deadline, holds).await, "LIVE: seed {seed}: not in time: {what}");
        self.note(what);
    }

    pub async fn wait_serving(&self, member: usize, deadline: Duration) {
        self.wait_until(&format!("member {member} serves"), deadline, || self.serves(member)).await;
    }

    pub async fn wait_all_serving(&self, deadline: Duration) {
        let running = self.running();
        self.wait_until("all serve", deadline, || running.iter().all(|member| self.serves(*member))).await;
    }

    /// Waits until all running members have this apply level.
    pub async fn wait_level(&self, level: u32, deadline: Duration) {
        let members: Vec<Member> = self.running().into_iter().map(|member| self.member(member)).collect();
        let all_have = || members.iter().all(|member| member.state().read().apply_level() >= level);
        self.wait_until(&format!("all are at apply level {level}"), deadline, all_have).await;
    }

    pub async fn wait_retired(&self, member: usize, deadline: Duration) {
        let ensemble = self.member(member);
        let retired = || ensemble.status().identity.state == DiskState::Retired;
        self.wait_until(&format!("member {member} knows that it is retired"), deadline, retired).await;
    }

    /// Waits until all of `members` have applied the same entries and have the same digest.
    pub async fn wait_equal_among(&self, members: &[usize], deadline: Duration) {
        let ensembles: Vec<Member> = members.iter().map(|member| self.member(*member)).collect();
        let views = || {
            ensembles.iter().map(|ensemble| {
                let state = ensemble.state().read();
                (state.applied(), state.digest())
            })
        };
        self.wait_until("all equal", deadline, || views().all(|view| Some(view) == views().next())).await;
    }

    pub async fn wait_equal(&self, deadline: Duration) {
        self.wait_equal_among(&self.running(), deadline).await;
    }

    pub fn propose(&self, member: usize, command: Command) -> u64 {
        self.member(member).propose(command).expect("there is room")
    }

    /// Waits until a member has applied its own command with this sequence number.
    pub async fn wait_own(&self, member: usize, sequence: u64) {
        let ensemble = self.member(member);
        let applied = || {
            let state = ensemble.state().read();
            state.mark(ensemble.origin()) >= sequence
        };
        self.wait_until(&format!("member {member} applied its {sequence}"), Duration::from_secs(10), applied)
            .await;
    }

    /// Proposes a command on one member and waits until that member has applied it.
    pub async fn propose_and_wait(&self, member: usize, command: Command) {
        let sequence = self.propose(member, command);
        self.wait_own(member, sequence).await;
    }

    /// Reports the activity of a session that is connected to `member`.
    pub fn touch(&self, member: usize, session: SessionId) {
        let process = self.process(member).expect("this member runs");
        process.witness.touched.lock().push(session);
    }

    /// Pauses the process of a member until [`World::resume`].
    pub fn pause(&self, member: usize) {
        if let Some(process) = self.process(member) {
            process.time.pause();
        }
    }

    pub fn resume(&self, member: usize) {
        if let Some(process) = self.process(member) {
            process.time.resume();
        }
    }

    /// Blocks Raft's thread of a member for this time. The thread of its clients keeps running.
    pub fn block_raft(&self, member: usize, length: Duration) {
        let until = SimInstant::now() + length;
        let process = self.process(member).expect("this member runs");
        process.raft_time.block_while(Box::new(move || SimInstant::now() < until));
    }

    pub fn cut_off(&self, member: usize) {
        self.note(format!("member {member} is cut off"));
        self.inner.network.cut_off(member);
    }

    pub fn heal(&self) {
        self.note("the network heals");
        self.inner.network.heal();
    }
}
