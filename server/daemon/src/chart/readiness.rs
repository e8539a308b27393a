//! Decides when a pod is ready, and logs what an update waits for.
//!
//! - A member that serves is ready once it has the role of its list, and has reached the other members. Two restarted
//!   members can each have the other's old address from DNS, and would be no quorum when the third one stops.
//! - The first pod is updated last. It is ready only when it serves and a shrink is complete, so `--wait` tells the truth.
//! - Any other pod is also ready while it is certain that nobody serves, so that a correction reaches the broken pods
//!   below it. A server that is only silent may be part of a quorum.
//! - So is a pod that [waits for a swap](swap), or has handed its data back.
//! - A member that was ready stays so for a [`grace`] after it has lost its lease.

mod grace;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use zke_consensus::{MemberHandle, MemberStatus, NotServing, PeerNode, Serving};

use super::swap;
use crate::config::{Config, Ensemble, Role, Server};
use crate::zookeeper::neighbours::is_down;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a finding must last. Pods that start together differ by a few seconds.
const LASTING: Duration = Duration::from_secs(5);
/// The time after which an outdated DNS answer is no longer the cause of a silence. Clusters cache answers for 30 seconds.
const DNS_DELAY_MAX: Duration = Duration::from_secs(45);
/// The time that the clients of a restarted member get to connect again, before the next one stops. `minReadySeconds`
/// would also add it to the pause of a swap.
const UPTIME_MIN: Duration = Duration::from_secs(5);

pub(crate) struct Readiness {
    own: Server,
    /// The voters in this server's list.
    listed: Vec<Server>,
    /// What has been found for long enough.
    finding: Mutex<Finding>,
    has_reached_all: AtomicBool,
    /// Set once the ensemble has at most as many voters as the list. It stays set, so growth does not make the pod unready.
    has_shrunk: AtomicBool,
    /// Set from the moment at which the next ZooKeeper may be replaced, until this member serves.
    awaits_swap: AtomicBool,
    /// Whether the member was ready at the last probe. A pod that only lets an update pass does not count.
    was_ready: AtomicBool,
    /// `syncLimit` × `tickTime`.
    grace_max: Duration,
    started: Instant,
}

/// Why this server has no quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Finding {
    #[default]
    Nothing,
    NobodyServes,
    /// These pods with lower numbers do not answer, but may serve.
    Silent(String),
    /// Pods were removed before their members had lost their votes.
    DirectShrink {
        voters: usize,
        listed: usize,
    },
}

impl Finding {
    fn message(&self) -> Option<String> {
        Some(match self {
            Finding::Nothing => return None,
            Finding::NobodyServes => {
                "nobody serves clients: this pod is ready only so that an update reaches the broken pods"
                    .to_owned()
            }
            Finding::Silent(pods) => format!(
                "this server has no quorum, so an update does not pass its pod. If the pods before it are not ready, and you \
                 have corrected their values, run `kubectl delete pod {pods}`"
            ),
            Finding::DirectShrink { voters, listed } => format!(
                "the ensemble has {voters} members, and not {listed}: set replicaCount back to {voters}. To shrink it, \
                 first set ensemble.voters: see docs/tasks/chart-operations.md"
            ),
        })
    }
}

/// What runs in the place of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Down,
    Blank,
    Member,
    Silent,
}

impl Readiness {
    /// Returns `None` outside the chart.
    pub(crate) fn of(config: &Config) -> Option<Self> {
        let Ensemble::ZooCfg { my_id, servers, .. } = &config.ensemble else { return None };
        let own = servers.iter().find(|server| config.is_in_chart && server.id == *my_id)?.clone();
        let listed = servers.iter().filter(|server| server.role == Role::Participant).cloned().collect();
        Some(Self {
            own,
            listed,
            finding: Mutex::default(),
            has_reached_all: false.into(),
            has_shrunk: false.into(),
            awaits_swap: false.into(),
            was_ready: false.into(),
            grace_max: Duration::from_millis(config.client_options.tick_ms.unsigned_abs().into())
                * config.sync_limit_ticks.unsigned_abs(),
            started: Instant::now(),
        })
    }

    /// Answers a probe: returns why the pod is not ready. `problem` is why its member does not serve or complete writes.
    pub(crate) fn probe(
        &self,
        member: &MemberHandle,
        status: &MemberStatus,
        problem: Option<String>,
    ) -> Option<String> {
        let seen = grace::Observation {
            was_ready: self.was_ready.load(Relaxed),
            serving: status.serving,
            stalled: status.stalled,
            without_lease: Duration::from_millis(member.without_lease_ms()),
            disk_stall: member.disk_stall(),
        };
        let has_role = status.is_voter() || !self.needs_vote();
        let problem = problem.filter(|_| !(has_role && grace::applies(seen, self.grace_max)));
        let problem = problem.or_else(|| self.obstacle(status));
        self.was_ready.store(problem.is_none(), Relaxed);
        problem.filter(|_| !self.lets_update_pass(status))
    }

    /// Whether the pod is ready although its member does not serve.
    fn lets_update_pass(&self, status: &MemberStatus) -> bool {
        let is_swapping = self.awaits_swap.load(Relaxed)
            || matches!(status.serving, Serving::No(NotServing::HandingBack | NotServing::HandedBack));
        is_swapping && !self.is_first()
            || lacks_quorum(status) && *self.finding.lock() == Finding::NobodyServes
    }

    fn is_first(&self) -> bool {
        self.listed.first() == Some(&self.own)
    }

    pub(crate) fn needs_vote(&self) -> bool {
        self.own.role == Role::Participant
    }

    /// Returns why the pod is not ready, although its member serves.
    fn obstacle(&self, status: &MemberStatus) -> Option<String> {
        if !self.has_reached_all.load(Relaxed) {
            return Some(
                "this member has not reached all others yet: DNS may still have their old addresses"
                    .to_owned(),
            );
        }
        if !self.is_first() && self.started.elapsed() < UPTIME_MIN {
            return Some("this member has just started, and its clients may still be moving".to_owned());
        }
        self.has_shrunk.fetch_or(voters(status) <= self.listed.len(), Relaxed);
        (self.is_first() && !self.has_shrunk.load(Relaxed)).then(|| {
            format!("the ensemble still has {} voters: do not lower replicaCount yet", voters(status))
        })
    }

    /// Returns what this server has found out about its missing quorum.
    pub(crate) fn problem(&self, status: &MemberStatus) -> Option<String> {
        self.finding.lock().message().filter(|_| lacks_quorum(status))
    }

    /// Looks at the other servers, for as long as it is polled.
    pub(crate) async fn watch(&self, member: &MemberHandle) {
        let joining = async {
            self.awaits_swap.store(swap::may_continue(member, &self.own, &self.listed).await, Relaxed);
            self.reach_all(member).await;
            self.awaits_swap.store(false, Relaxed);
        };
        tokio::join!(joining, self.watch_quorum(member));
    }

    /// Waits until this member has reached every member that answers the leader.
    async fn reach_all(&self, member: &MemberHandle) {
        member.serving().until(|serving| serving.is_ready().then_some(())).await;
        let begun = Instant::now();
        while begun.elapsed() < DNS_DELAY_MAX {
            let reports = member.survey().await;
            let led: Vec<_> = reports.values().flat_map(|report| &report.replication).collect();
            if !led.is_empty()
                && led.iter().all(|(id, progress)| !progress.is_heard || reports.contains_key(id))
            {
                break;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        self.has_reached_all.store(true, Relaxed);
    }

    async fn watch_quorum(&self, member: &MemberHandle) {
        let (mut last, mut since) = (Finding::Nothing, Instant::now());
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let status = member.status();
            let now = if lacks_quorum(&status) { self.look(member, &status).await } else { Finding::Nothing };
            if now != last {
                (last, since) = (now.clone(), Instant::now());
            }
            let needed = if matches!(now, Finding::Silent(_)) { DNS_DELAY_MAX } else { LASTING };
            let lasting = if since.elapsed() >= needed { now } else { Finding::Nothing };
            if std::mem::replace(&mut *self.finding.lock(), lasting.clone()) != lasting
                && let Some(message) = lasting.message()
            {
                tracing::warn!("{message}");
            }
        }
    }

    async fn look(&self, member: &MemberHandle, status: &MemberStatus) -> Finding {
        let others: Vec<&Server> = self.listed.iter().filter(|server| **server != self.own).collect();
        let mut searches = Vec::new();
        for server in &others {
            searches.push(self.find(member, server));
        }
        let found: Vec<_> = others.iter().copied().zip(join_all(searches).await).collect();
        let is_broken =
            |server: &Server, found| server.id < self.own.id && matches!(found, Found::Down | Found::Silent);
        let broken = found.iter().filter(|(server, found)| is_broken(server, *found));
        let pods: Vec<_> =
            broken.filter_map(|(server, _)| server.peer.host.as_str().split('.').next()).collect();
        if pods.is_empty() {
            let (voters, listed) = (voters(status), self.listed.len());
            let is_shrunk =
                self.needs_vote() && voters >= 2 * listed && member.survey().await.len() <= listed;
            return if is_shrunk { Finding::DirectShrink { voters, listed } } else { Finding::Nothing };
        }
        let found =
            found.iter().map(|(server, found)| (PeerNode::of(server).name, *found)).collect::<Vec<_>>();
        let name = |id| status.members.get(id).map(|node| node.name.as_str()).unwrap_or_default();
        let voter_sets: Vec<Vec<&str>> =
            status.voter_sets.iter().map(|set| set.iter().map(name).collect()).collect();
        if has_no_quorum(&voter_sets, &found) {
            Finding::NobodyServes
        } else {
            Finding::Silent(pods.join(" "))
        }
    }

    async fn find(&self, member: &MemberHandle, server: &Server) -> Found {
        match member.has_ensemble(&PeerNode::of(server)).await {
            Some(true) => Found::Member,
            Some(false) => Found::Blank,
            None if is_down(server, &self.own.peer.host).await => Found::Down,
            None => Found::Silent,
        }
    }
}

fn voters(status: &MemberStatus) -> usize {
    status.voter_sets.iter().map(Vec::len).max().unwrap_or_default()
}

fn lacks_quorum(status: &MemberStatus) -> bool {
    use NotServing::{Blank, NoLeader, NoLease, NotYet, Swapping};
    matches!(status.serving, Serving::No(Blank | Swapping | NotYet | NoLeader | NoLease))
}

/// Whether no quorum can run. A blank disk knows no voters, so any other server with data could be the only one.
fn has_no_quorum(voter_sets: &[Vec<&str>], others: &[(String, Found)]) -> bool {
    let absent = || others.iter().filter(|(_, found)| matches!(found, Found::Down | Found::Blank));
    if voter_sets.iter().all(Vec::is_empty) {
        return absent().count() == others.len();
    }
    voter_sets.iter().all(|voters| {
        2 * absent().filter(|(name, _)| voters.contains(&name.as_str())).count() >= voters.len()
    })
}

#[cfg(test)]
mod tests {
    use super::Found::*;
    use super::*;

    #[test]
    fn only_servers_that_are_down_or_blank_prove_that_no_quorum_runs() {
        let (blank, one, three) = (vec![], vec!["0"], vec!["0", "1", "2"]);
        for (voters, others, expected) in [
            (&blank, [Down, Blank], true),
            (&blank, [Member, Down], false),
            (&blank, [Silent, Down], false),
            (&three, [Down, Down], true),
            (&three, [Down, Member], false),
            (&three, [Down, Silent], false),
            (&one, [Member, Down], false),
            (&vec!["0", "1", "2", "3", "4"], [Down, Down], false),
        ] {
            let named: Vec<_> = ["0", "1"].map(str::to_owned).into_iter().zip(others).collect();
            assert_eq!(
                has_no_quorum(std::slice::from_ref(voters), &named),
                expected,
                "{voters:?} {others:?}"
            );
        }
    }
}
