//! A model of the running servers of ZooKeeper: their election, their quorum, and what each write leaves on their disks.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::folder::{Data, SharedFolder};

pub struct ZooKeepers {
    /// The weight of each server. An observer has none, and writes no log, as with `syncEnabled=false`.
    pub weights: Vec<usize>,
    /// A fence stops only a start, so these continue behind one.
    pub running: BTreeSet<usize>,
    /// The servers of the last election, and the data of their leader if they are a quorum.
    elected: BTreeSet<usize>,
    pub leader: Option<Data>,
}

impl ZooKeepers {
    pub fn new(weights: Vec<usize>) -> ZooKeepers {
        ZooKeepers { weights, running: BTreeSet::new(), elected: BTreeSet::new(), leader: None }
    }

    pub fn voters(&self) -> usize {
        self.weights.iter().filter(|weight| **weight > 0).count()
    }

    pub fn has_weights(&self) -> bool {
        self.weights.iter().any(|weight| *weight > 1)
    }

    fn is_quorum(&self, servers: impl IntoIterator<Item = usize>) -> bool {
        2 * servers.into_iter().map(|server| self.weights[server]).sum::<usize>() > self.weights.iter().sum()
    }

    /// Holds an election if the running servers have changed, and returns whether they have.
    pub fn elect(&mut self, folders: &[SharedFolder], random: &mut StdRng) -> bool {
        let has_changed = self.elected != self.running;
        if has_changed {
            self.elected.clone_from(&self.running);
            self.elect_now(folders, random);
        }
        has_changed
    }

    /// Elects the newest of the running servers. It sends the others its log or a snapshot.
    /// An empty server has no vote, because ZooKeeper itself could lose writes through it.
    fn elect_now(&mut self, folders: &[SharedFolder], random: &mut StdRng) {
        let copies = self.running.iter().filter(|server| self.weights[**server] > 0);
        let copies = Vec::from_iter(
            copies.filter_map(|server| Some((*server, folders[*server].lock().data.clone()?))),
        );
        let has_quorum = self.is_quorum(copies.iter().map(|(server, _)| *server));
        self.leader =
            copies.into_iter().map(|(_, data)| data).max_by_key(|data| data.position).filter(|_| has_quorum);
        let Some(leader) = &mut self.leader else { return };
        leader.position.epoch += 1;
        for server in &self.running {
            let mut folder = folders[*server].lock();
            let own = folder.data.as_ref().map(|data| data.position.zxid);
            if own == Some(leader.position.zxid) {
                folder.data = Some(leader.clone());
            } else if own.is_none() || self.weights[*server] == 0 || random.random() {
                folder.receive_snapshot(leader);
            } else {
                folder.receive_log(leader);
            }
        }
    }

    /// Creates a node, which reaches each running participant with this `chance`. Returns whether it is acknowledged.
    pub fn write(&mut self, path: &str, chance: f64, folders: &[SharedFolder], random: &mut StdRng) -> bool {
        let voters = self.running.iter().copied().filter(|server| self.weights[*server] > 0);
        let reached = Vec::from_iter(voters.filter(|_| random.random_bool(chance)));
        let is_committed = self.is_quorum(reached.iter().copied());
        let Some(leader) = &mut self.leader else { return false };
        leader.create(path.to_owned());
        for server in &self.running {
            let mut folder = folders[*server].lock();
            if reached.contains(server) {
                folder.receive_log(leader);
            }
            if is_committed
                && (reached.contains(server) || self.weights[*server] == 0)
                && random.random_bool(0.2)
            {
                folder.receive_snapshot(leader);
            }
        }
        is_committed
    }
}
