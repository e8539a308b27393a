//! Decides when a pod is ready, and logs what an update waits for.
//!
//! - A member that serves is ready once it has the role of its list.
//! - The first pod is updated last. It is ready only when it serves and a shrink is complete, so `--wait` tells the truth.
//! - Any other pod is also ready while it is certain that nobody serves, so that a correction reaches the broken pods
//!   below it. A server that is only silent may be part of a quorum.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures::future::join_all;
use zke_consensus::{MemberHandle, MemberStatus, NotServing, PeerNode, Serving};

use crate::config::{Config, Ensemble, Role, Server};
use crate::existing_data::neighbours::is_down;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for which a finding must last. Pods that start together differ by a few seconds.
const LASTING: Duration = Duration::from_secs(5);

pub(crate) struct Readiness {
    own: Server,
    /// The voters in this server's list.
    listed: Vec<Server>,
    nobody_serves: AtomicBool,
    /// Whether the ensemble has had no more voters than the list. It has more again when it grows.
    has_shrunk: AtomicBool,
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
        Some(Self { own, listed, nobody_serves: false.into(), has_shrunk: false.into() })
    }

    /// Whether the pod is ready although its member does not serve.
    pub(crate) fn lets_update_pass(&self, status: &MemberStatus) -> bool {
        lacks_quorum(status) && self.nobody_serves.load(Relaxed)
    }

    pub(crate) fn needs_vote(&self) -> bool {
        self.own.role == Role::Participant
    }

    /// Returns why the first pod is not ready, although it serves.
    pub(crate) fn unfinished_shrink(&self, status: &MemberStatus) -> Option<String> {
        self.has_shrunk.fetch_or(voters(status) <= self.listed.len(), Relaxed);
        (self.listed.first() == Some(&self.own) && !self.has_shrunk.load(Relaxed)).then(|| {
            format!("the ensemble still has {} voters: do not lower replicaCount yet", voters(status))
        })
    }

    /// Returns the remedy if pods were removed before their members had lost their votes.
    pub(crate) fn direct_shrink(&self, status: &MemberStatus) -> Option<String> {
        let (voters, listed) = (voters(status), self.listed.len());
        (lacks_quorum(status) && voters >= 2 * listed).then(|| {
            format!(
                "the ensemble has {voters} members, and not {listed}: set replicaCount back to {voters}. To shrink it, \
                 first set ensemble.voters: see docs/tasks/chart-operations.md"
            )
        })
    }

    /// Looks at the other servers while this one has no quorum. Runs as long as it is polled.
    pub(crate) async fn watch(&self, member: &MemberHandle) {
        let (mut before, mut since, mut told) = ((false, None), Instant::now(), None);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let status = member.status();
            let now = if lacks_quorum(&status) { self.look(member, &status).await } else { (false, None) };
            if now != before {
                (before, since) = (now, Instant::now());
            }
            let ((nobody_serves, advice), has_lasted) = (&before, since.elapsed() >= LASTING);
            self.nobody_serves.store(*nobody_serves && has_lasted, Relaxed);
            if has_lasted && *advice != told {
                advice.iter().for_each(|advice| tracing::warn!("{advice}"));
                told.clone_from(advice);
            }
        }
    }

    /// Returns whether the update may pass this pod, and the line for the log.
    async fn look(&self, member: &MemberHandle, status: &MemberStatus) -> (bool, Option<String>) {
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
            return (false, self.direct_shrink(status));
        }
        let found =
            found.iter().map(|(server, found)| (PeerNode::of(server).name, *found)).collect::<Vec<_>>();
        let name = |id| status.members.get(id).map(|node| node.name.as_str()).unwrap_or_default();
        let voter_sets: Vec<Vec<&str>> =
            status.voter_sets.iter().map(|set| set.iter().map(name).collect()).collect();
        if has_no_quorum(&voter_sets, &found) {
            return (
                true,
                Some(
                    "nobody serves clients: this pod is ready only so that an update reaches the broken pods"
                        .to_owned(),
                ),
            );
        }
        let advice = format!(
            "this server has no quorum, so an update does not pass its pod. If the pods before it are not ready, and you have \
             corrected their values, run `kubectl delete pod {}`",
            pods.join(" ")
        );
        (false, Some(advice))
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
    use NotServing::{Blank, NoLeader, NoLease, NotYet};
    matches!(status.serving, Serving::No(Blank | NotYet | NoLeader | NoLease))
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
