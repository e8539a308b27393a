//! Restores random subtrees over live nodes, while a client changes the nodes that were already restored.
//!
//! The expected tree and the expected counts are computed before the first batch, from the rules of the manual. They do not
//! depend on the sizes of the batches, on repetitions, or on faults.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use zke_consensus::Options;
use zke_tree::{
    NodeReader, Owner, Pass, RestoreBatch, RestoreNode, RestoreProgress, RestoreRequest, State, StateBuilder,
    StoredNode, WriteOp,
};
use zke_wire::{Acl, CreateMode, Id, Zxid, perms};

use super::driver::{self, DEADLINE, Driver, Via, expect_equal};
use crate::commands::{self, SESSION};
use crate::random::Outcome;

const RESTORING: &str = "restoring";
const EPHEMERAL: Owner = Owner::Session(SESSION);

/// Nodes by their paths, so parents come first.
type Nodes = BTreeMap<String, RestoreNode>;

pub fn run(seed: u64) -> Outcome {
    driver::run(seed, Options::default(), |driver| Box::pin(story(driver)))
}

async fn story(driver: &mut Driver) {
    driver.world.wait_all_serving(DEADLINE).await;
    driver.world.propose_and_wait(0, commands::begin()).await;
    let mut restores: Vec<Restore> = Vec::new();
    for overwrite in [false, true] {
        driver.require(RESTORING);
        while driver.lacks_faults(RESTORING) {
            let path = format!("/tree-{}", restores.len());
            let request = RestoreRequest { token: format!("restore of {path}"), path, overwrite };
            let mut restore = Restore::prepare(driver, request).await;
            while restore.attempt(driver).await.is_none() {}
            restores.push(restore);
        }
    }
    for restore in &mut restores {
        // A finished restore never runs again.
        restore.send(driver, 0..restore.nodes.len()).await;
        driver.settle().await;
        for member in driver.world.running() {
            driver.read(member, |state| restore.judge(member, state));
        }
    }
}

struct Restore {
    /// A batch without nodes, which is the query for the progress.
    query: RestoreBatch,
    /// The nodes of the backup, in the order in which they are sent.
    nodes: Vec<RestoreNode>,
    /// The highest position that a member has reported.
    acknowledged: usize,
    expected: Nodes,
    expected_progress: RestoreProgress,
}

impl Restore {
    /// Draws a backup, and creates live nodes that overlap with it.
    async fn prepare(driver: &mut Driver, request: RestoreRequest) -> Restore {
        let backup = draw_backup(&mut driver.random, &request.path);
        let live = draw_live(&mut driver.random, &request.path);
        let create = |node: &RestoreNode| {
            let RestoreNode { path, data, acl, owner, .. } = node.clone();
            let mode = if owner == EPHEMERAL { CreateMode::Ephemeral } else { CreateMode::Persistent };
            WriteOp::Create { path, data, acl, flags: mode.flags(), with_stat: false }
        };
        let ops = live.values().map(create).collect();
        let leader = driver.settle().await;
        driver.world.propose_and_wait(leader, commands::write(WriteOp::Multi { ops })).await;

        let (expected, expected_progress) = restored(live, &backup, request.overwrite);
        let nodes = read_from_snapshot(&backup, &request.path);
        let query = RestoreBatch { request, source: None, position: 0, nodes: Vec::new(), is_last: false };
        let asked = query.clone();
        driver.set_phases(move |state| {
            let progress = state.preview_restore(&asked).progress;
            (progress.position > 0 && !progress.is_done).then_some(RESTORING)
        });
        Restore { query, nodes, acknowledged: 0, expected, expected_progress }
    }

    /// Continues at the recorded position, like one run of `zkd restore --path`. Returns `None` if it is interrupted.
    async fn attempt(&mut self, driver: &mut Driver) -> Option<()> {
        let leader = driver.leader().await;
        let mut position =
            driver.read(leader, |state| state.preview_restore(&self.query).progress.position) as usize;
        assert!(
            position >= self.acknowledged,
            "DUR: a restore went from {} back to {position}",
            self.acknowledged
        );
        while position < self.nodes.len() {
            let end = self.nodes.len().min(position + driver.random.random_range(1..5));
            // Batches overlap if an earlier run is still sending.
            let repeated =
                if driver.random.random_bool(0.2) { driver.random.random_range(0..=position) } else { 0 };
            self.send(driver, position - repeated..end).await?;
            position = end;
            if driver.random.random_bool(0.25) {
                self.change_restored_node(driver).await;
            }
        }
        Some(())
    }

    async fn send(&mut self, driver: &mut Driver, range: Range<usize>) -> Option<()> {
        let batch = RestoreBatch {
            request: self.query.request.clone(),
            source: Some([7; 32]),
            position: range.start as u64,
            is_last: range.end == self.nodes.len(),
            nodes: self.nodes[range.clone()].to_vec(),
        };
        let member = driver.any_member();
        let handle = driver.world.member(member);
        let result = driver.call(member, handle.restore_subtree(batch)).await?.ok()?;
        let position = result.progress.position as usize;
        assert!(
            result.stop.is_none()
                && (range.end.max(self.acknowledged)..=self.nodes.len()).contains(&position),
            "MODEL: the batch {range:?} of {} nodes has the result {result:?}",
            self.nodes.len()
        );
        self.acknowledged = position;
        Some(())
    }

    /// Writes to a node that the restore has passed. No later batch may undo that.
    async fn change_restored_node(&mut self, driver: &mut Driver) {
        let passed = self.nodes[..self.acknowledged].choose(&mut driver.random);
        let Some(node) = passed.and_then(|node| self.expected.get_mut(&node.path)) else { return };
        node.version += 1;
        node.data = Some(format!("version {} of a client", node.version).into());
        let op = WriteOp::SetData { path: node.path.clone(), data: node.data.clone(), version: -1 };
        let is_written =
            |state: &State| state.get_data(&node.path, &[]).is_ok_and(|(data, _)| data == node.data);
        driver.commit(Via::AnyMember, commands::write(op), &is_written).await;
    }

    fn judge(&self, member: usize, state: &State) {
        let mut found = Nodes::new();
        state.each_stored_node(&mut |stored| {
            if stored.path.split('/').nth(1) == self.query.request.path.strip_prefix('/') {
                let node = RestoreNode {
                    path: stored.path.to_owned(),
                    data: stored.data.map(Bytes::copy_from_slice),
                    acl: stored.acl.to_vec(),
                    owner: Owner::from_stored(stored.owner),
                    version: stored.version,
                    aversion: stored.aversion,
                    next_sequence: stored.cversion,
                };
                found.insert(node.path.clone(), node);
            }
        });
        expect_equal(member, &found, &self.expected);
        let (progress, expected) = (state.preview_restore(&self.query).progress, self.expected_progress);
        assert!(progress == expected, "MODEL: member {member} reports {progress:?} instead of {expected:?}");
    }
}

/// Returns the subtree and the progress after a complete restore.
fn restored(mut tree: Nodes, backup: &Nodes, overwrite: bool) -> (Nodes, RestoreProgress) {
    // The position also counts `/`.
    let mut progress =
        RestoreProgress { position: backup.len() as u64 + 1, is_done: true, ..Default::default() };
    for (path, saved) in backup {
        let is_lasting = |node: &RestoreNode| node.owner != EPHEMERAL;
        let has_parent = parent(path).is_empty() || tree.get(parent(path)).is_some_and(is_lasting);
        if !has_parent || !is_lasting(saved) || !tree.get(path).is_none_or(is_lasting) {
            progress.skipped += 1;
            continue;
        }
        let Some(live) = tree.get_mut(path) else {
            add(&mut tree, saved.clone());
            progress.created += 1;
            continue;
        };
        live.next_sequence = live.next_sequence.max(saved.next_sequence);
        if overwrite && (live.data != saved.data || live.acl != saved.acl) {
            live.version += i32::from(live.data != saved.data);
            live.aversion += i32::from(live.acl != saved.acl);
            (live.data, live.acl) = (saved.data.clone(), saved.acl.clone());
            progress.overwritten += 1;
        } else {
            progress.skipped += 1;
        }
    }
    (tree, progress)
}

fn draw_backup(random: &mut StdRng, root: &str) -> Nodes {
    let count = random.random_range(30..60);
    let mut nodes = draw_tree(random, root, count);
    let lasting = nodes.values().filter(|node| node.owner != EPHEMERAL);
    let parents: Vec<String> = lasting.map(|node| parent(&node.path).to_owned()).collect();
    for node in nodes.values_mut() {
        (node.version, node.aversion) = (random.random_range(0..4), random.random_range(0..3));
        node.next_sequence += random.random_range(0..3);
        // Only the running restore keeps such a node from expiring before its first child arrives.
        if parents.contains(&node.path) {
            node.owner =
                [Owner::Nobody, Owner::Container, Owner::Ttl { ttl_ms: 1 }][random.random_range(0..3)];
        }
    }
    nodes
}

fn draw_live(random: &mut StdRng, root: &str) -> Nodes {
    let count = if random.random_bool(0.15) { 0 } else { random.random_range(5..30) };
    draw_tree(random, root, count)
}

/// Draws new nodes from few names and values, so that two trees have equal and different nodes at the same paths.
fn draw_tree(random: &mut StdRng, root: &str, count: usize) -> Nodes {
    let mut nodes = Nodes::new();
    while nodes.len() < count {
        let above = nodes.values().filter(|node| node.owner != EPHEMERAL).choose(random);
        let path =
            above.map_or(root.to_owned(), |above| format!("{}/{}", above.path, random.random_range(0..4)));
        let data = [None, Some("one"), Some("two")][random.random_range(0..3)].map(Bytes::from);
        let perms = if random.random_bool(0.3) { perms::ALL & !perms::ADMIN } else { perms::ALL };
        let acl = vec![Acl { perms, id: Id::anyone() }];
        let owner = if path.ends_with("/3") && random.random_bool(0.4) { EPHEMERAL } else { Owner::Nobody };
        if !nodes.contains_key(&path) {
            add(
                &mut nodes,
                RestoreNode { path, data, acl, owner, version: 0, aversion: 0, next_sequence: 0 },
            );
        }
    }
    nodes
}

fn add(nodes: &mut Nodes, node: RestoreNode) {
    if let Some(parent) = nodes.get_mut(parent(&node.path)) {
        parent.next_sequence += 1;
    }
    nodes.insert(node.path.clone(), node);
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// Writes the backup as a snapshot, and reads it with the code of `zkd restore --path`.
fn read_from_snapshot(backup: &Nodes, root: &str) -> Vec<RestoreNode> {
    let mut builder = StateBuilder::default();
    builder.add_session(SESSION, [1; 16], 10_000);
    for node in backup.values() {
        let stored = StoredNode {
            path: &node.path,
            data: node.data.as_deref(),
            acl: &node.acl.clone().into(),
            czxid: Zxid(1),
            mzxid: Zxid(1),
            pzxid: Zxid(1),
            ctime_ms: 0,
            mtime_ms: 0,
            version: node.version,
            cversion: node.next_sequence,
            aversion: node.aversion,
            owner: node.owner.stored(),
        };
        builder.add_node(&stored).expect("parents come first");
    }
    let (mut state, mut content) = (builder.finish(Zxid(1)), Vec::new());
    let mut snapshot = state.snapshot_begin();
    state.snapshot_next(&mut snapshot, &mut content, usize::MAX);
    let (mut reader, mut nodes) = (NodeReader::new(root), Vec::new());
    loop {
        reader.feed(&content, &mut |node| nodes.push(node.into())).expect("the snapshot is intact");
        if reader.end_pass().expect("the snapshot is complete") != Pass::Again {
            return nodes;
        }
    }
}
