//! Programs that run at the address of a listed server, but do not answer as a member. Each may have the data.

use zke_tree::EnsembleId;

use crate::types::PeerNode;

/// The id that a blank disk records for data whose ensemble id it cannot know.
pub(crate) const UNKNOWN_ENSEMBLE: EnsembleId = EnsembleId([0xff; 16]);

/// The evidence that a listed server is not absent. The strongest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Occupant {
    /// The election port is open. zkd never listens there.
    ZooKeeper,
    /// A server serves clients.
    Serving,
    /// The port for members is open. zkd opens it before it loads its data.
    Silent,
}

impl Occupant {
    /// Whether the program certainly has a tree. The blank servers then still wait after it has stopped, because that
    /// is the first step of an import.
    pub(crate) fn has_tree(self) -> bool {
        self != Occupant::Silent
    }

    /// Says why no ensemble is created, and what to do. `error` is the result of the question to the server.
    pub(crate) fn obstacle(self, node: &PeerNode, error: &str) -> String {
        match self {
            Occupant::ZooKeeper => format!(
                "{node} is a running Apache ZooKeeper: its election port is open. zkd cannot join it, and a new \
                 ensemble would be empty. Start zkd on ZooKeeper's directories with zke.replaceZooKeeper=true, or stop all \
                 servers and run `zkd import`: see docs/tasks/move-in.md"
            ),
            Occupant::Serving => format!(
                "{node} serves clients, but does not answer as a member ({error}), and a new ensemble would be empty. \
                 If it is Apache ZooKeeper, stop it and run `zkd import`. If it is zkd, give it the same server.N \
                 lines and sslQuorum, and check the firewall"
            ),
            Occupant::Silent => format!(
                "{node} is running, but does not answer as that server ({error}): it may still be loading its data, \
                 so no empty ensemble is created. If this lasts, read its log, and check its myid and sslQuorum"
            ),
        }
    }
}
