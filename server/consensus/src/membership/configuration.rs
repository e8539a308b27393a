//! Keeps the configuration in `/zookeeper/config` and the membership of Raft equal.
//!
//! Without an operator, clients change the configuration: a reconfig is a log entry like any other write, and
//! the leader changes the membership step by step until it matches. A new leader continues at the same place.
//! [`plan`] decides on the steps. With an operator, the operator changes the membership, and the
//! configuration shows it to clients.
//!
//! A new server gets a vote only after it is in sync, so a wrong line in a configuration cannot cost the
//! quorum. A server whose directory was emptied is a new server too: [`disks`] detects it.

pub(crate) mod disks;
pub(crate) mod file;
pub(crate) mod plan;

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::AsyncRuntime;
use zke_tree::State;
use zke_wire::{Address, Role, Server, ServerId};

use crate::core::Core;
use crate::options::{Configured, Options};
use crate::types::PeerNode;

/// The time between two checks for the first configuration of a new ensemble.
const CONFIGURED_POLL: Duration = Duration::from_secs(1);
/// The time between two checks while a member waits for the leader to finish a membership change.
const SETTLED_POLL: Duration = Duration::from_millis(20);

/// Whether this member is a participant of a file's ensemble whose vote is not committed yet. During a joint change, the
/// old voters are still needed, so a vote counts only in every set. Also true while apply holds the state of a learner.
pub(crate) fn awaits_vote<R: AsyncRuntime>(core: &Core<R>) -> bool {
    let Configured::ByClients { .. } = core.options.configured else { return false };
    let (_, membership) = core.replica.applied();
    if membership.get_joint_config().iter().all(|voters| voters.contains(&core.member.id().0)) {
        return false;
    }
    let Some(configuration) = core.replica.try_peek(State::configuration) else { return true };
    configuration.is_some_and(|configuration| plan::is_participant(&configuration, core.member.name()))
}

/// See [`crate::MemberHandle::wait_for_membership`].
pub(crate) async fn wait_for_membership<R: AsyncRuntime>(core: &Core<R>, wait_max: Duration) {
    let settled = async {
        while !is_settled(core).await {
            R::sleep(SETTLED_POLL).await;
        }
    };
    if R::timeout(wait_max, settled).await.is_err() {
        tracing::warn!(
            "the ensemble does not match its configuration yet: the joining servers are not in sync"
        );
    }
}

async fn is_settled<R: AsyncRuntime>(core: &Core<R>) -> bool {
    let Some(configuration) = core.replica.peek::<R, _>(State::configuration).await else { return true };
    let membership = core.membership();
    let [voters] = membership.get_joint_config().as_slice() else { return false };
    let members = membership.nodes().map(|(id, node)| (node.name.as_str(), voters.contains(id)));
    plan::is_settled(&configuration, members)
}

/// See [`crate::MemberHandle::compare_with_file`].
pub(crate) async fn compare_with_file<R: AsyncRuntime>(core: &Core<R>) {
    let Configured::ByClients { first } = &core.options.configured else { return };
    while !core.is_stopping() {
        let configuration = core.replica.peek::<R, _>(State::configuration).await;
        if let Some(configuration) = configuration {
            if let Some(differences) = file::differences(first, &configuration) {
                tracing::warn!(
                    "this server's configuration file differs from the membership, which stays unchanged: {differences}"
                );
            }
            return;
        }
        R::sleep(CONFIGURED_POLL).await;
    }
}

/// Returns the configuration line for a pod of the operator. Like ZooKeeper's ids, its number starts at 1.
pub(crate) fn shown(node: &PeerNode, votes: bool) -> Option<Server> {
    let ordinal: u64 = node.name.rsplit_once('-')?.1.parse().ok()?;
    let peer = Address::parse(&node.address)?;
    let role = if votes { Role::Participant } else { Role::Observer };
    Some(Server {
        id: ServerId(ordinal + 1),
        election_port: other_port(peer.port),
        peer,
        role,
        clients: None,
    })
}

/// Returns a line as clients may read it. Curator reads all lines with ZooKeeper's parser, which refuses two equal ports.
/// It then replaces its connection string with their client addresses. No address of a pod suits every client: some use
/// TLS, and some are outside the cluster.
pub(crate) fn published(server: &Server, options: &Options) -> Server {
    let mut server = server.without_zones();
    if server.election_port == server.peer.port {
        server.election_port = other_port(server.peer.port);
    }
    server.clients.take_if(|_| options.is_in_chart);
    server
}

/// Returns an election port for a line, such as 3888 for 2888. zkd does not listen on it.
fn other_port(peer_port: u16) -> u16 {
    peer_port.checked_add(1_000).unwrap_or_else(|| peer_port - 1)
}

/// Compares lines regardless of their order, because members are sorted by id and servers by number.
pub(crate) fn same_lines(one: &str, other: &str) -> bool {
    one.lines().collect::<BTreeSet<_>>() == other.lines().collect::<BTreeSet<_>>()
}

#[cfg(test)]
mod tests {
    use zke_tree::{
        Command, Configuration, LogIndex, MemberId, Now, Origin, Proposal, Settings, State, Term,
    };
    use zke_wire::Zxid;

    use super::*;

    /// A configuration with these lines, created by applying a command.
    pub(super) fn configured(servers: String) -> Configuration {
        let mut state = State::new();
        state.begin_entry(LogIndex(1), Term(1));
        let proposal = Proposal {
            now: Now::default(),
            settings: Settings::default(),
            origin: Origin { member: MemberId(1), incarnation: 1 },
            first_sequence: 1,
            commands: vec![Command::Configure { expect: Zxid(0), servers }],
        };
        state.apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok()));
        state.configuration().expect("it was just written")
    }

    #[test]
    fn the_server_line_of_a_pod_has_two_ports_and_no_client_address() {
        let node =
            PeerNode { name: "prod-2".into(), address: "prod-2.prod-peers.ns.svc.cluster.local:2888".into() };
        assert_eq!(
            shown(&node, true).expect("a pod of a StatefulSet").to_string(),
            "server.3=prod-2.prod-peers.ns.svc.cluster.local:2888:3888:participant"
        );
        assert_eq!(shown(&PeerNode { name: "server".into(), ..node }, true), None);
    }

    #[test]
    fn only_a_line_outside_the_chart_keeps_its_client_address() {
        for (line, is_in_chart, expected) in [
            ("server.1=a:2888:3888;2181", false, "server.1=a:2888:3888:participant;0.0.0.0:2181"),
            ("server.1=a:2888:3888;2181", true, "server.1=a:2888:3888:participant"),
            ("server.1=a:2888:2888:observer", false, "server.1=a:2888:3888:observer"),
            ("server.1=a:65535:65535", false, "server.1=a:65535:65534:participant"),
        ] {
            let options = Options { is_in_chart, ..Options::default() };
            assert_eq!(published(&Server::parse_line(line).expect(line), &options).to_string(), expected);
        }
    }
}
