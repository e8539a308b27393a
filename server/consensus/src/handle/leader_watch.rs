//! Passes each vote of this member to [`LeaderChanges`](crate::leader_changes::LeaderChanges), and logs the changes.

use openraft::AsyncRuntime;
use zke_admin::leader_change::LeaderChange;

use super::MemberHandle;
use crate::core::Core;
use crate::leader_changes::Sighting;
use crate::raft::server_metrics::ServerMetrics;

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Returns the last changes of the leader that this process has seen, the newest first.
    pub fn leader_changes(&self) -> Vec<LeaderChange> {
        self.parts.core.leader_changes.lock().recent()
    }
}

/// Runs until Raft has stopped.
pub(super) async fn run<R: AsyncRuntime>(core: &Core<R>) {
    let mut metrics = core.watch_server();
    let stored = sighting(core, &metrics);
    core.leader_changes.lock().on_start(stored);
    while metrics.changed().await.is_ok() {
        let seen = sighting(core, &metrics);
        let change = core.leader_changes.lock().on_vote(core.member.name(), seen);
        if let Some(change) = change {
            tracing::info!(term = change.term, "{change}");
        }
    }
}

fn sighting<R: AsyncRuntime>(core: &Core<R>, metrics: &ServerMetrics<R>) -> Sighting {
    let now = metrics.borrow_watched();
    // A new member learns the name of its leader only with a later membership.
    let leader = now.membership_config.get_node(&now.vote.leader_id.voted_for).filter(|_| now.vote.committed);
    Sighting {
        term: now.vote.leader_id.term,
        leader: leader.map(|node| node.name.clone()),
        silent_ms: core.checks.has_heard_leader().then(|| core.checks.since_leader_ms()),
        time_ms: core.clock.wall_ms().unsigned_abs(),
    }
}
