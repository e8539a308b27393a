//! The end of a run: reads the tree from every member, and judges the history with the checker.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::runtime::Runtime;
use zke_check::event::Event;
use zke_check::{History, HistoryError};

use crate::admin::{self, Admin, Tree};
use crate::ensemble::Ensemble;
use crate::record::Record;
use crate::scene::Scene;

/// The number of zxids between two digests of a member. The harness uses up that many zxids, so that a digest follows
/// all other changes.
const DIGEST_INTERVAL: usize = 128;
/// Time limit for sessions that were not closed to expire, and for their ephemeral nodes to be
/// deleted.
const EQUAL_LIMIT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The result of the checker.
#[derive(Debug, Default)]
pub struct Judgement {
    pub operations: usize,
    pub findings: Vec<String>,
    /// The checker's descriptions of aborted searches for the order of writes of unknown outcome.
    pub too_hard: Vec<String>,
}

/// Ends the load and records the state of every member. Returns the findings so far.
pub fn read_back(scene: Scene) -> Result<Vec<String>> {
    let Scene { ensemble, record, runtime, load, .. } = scene;
    let mut findings = load.end(&runtime)?;
    record.note("the load has ended");
    let addresses: Vec<_> =
        (0..ensemble.len()).map(|member| ensemble.network.client_address(member)).collect();
    match equal_tree(&runtime, &addresses) {
        Ok((tree, zxid)) => dump(&record, tree, zxid),
        Err(difference) => findings.push(difference),
    }
    let mut admin = Admin::connect(&runtime, addresses[0])?;
    admin.use_zxids(DIGEST_INTERVAL)?;
    admin.close()?;
    // After this, all members have applied all acknowledged writes, so the last digest exists.
    findings.extend(equal_tree(&runtime, &addresses).err());
    findings.extend(digests(&ensemble, &record)?);
    Ok(findings)
}

/// The tree of each member, and the newest zxid that any of them returned.
fn trees(runtime: &Runtime, members: &[SocketAddr]) -> Result<(Vec<Tree>, i64)> {
    let (mut trees, mut newest) = (Vec::new(), 0);
    for (member, address) in members.iter().enumerate() {
        let read = || format!("read the tree from member {member}");
        let mut admin = Admin::connect(runtime, *address).with_context(read)?;
        trees.push(admin.tree().with_context(read)?);
        newest = newest.max(admin.last_zxid.0);
        admin.close().with_context(read)?;
    }
    Ok((trees, newest))
}

/// The tree that all members return. If they do not become equal in time, the differences.
pub fn equal_tree(runtime: &Runtime, members: &[SocketAddr]) -> Result<(Tree, i64), String> {
    let begun = Instant::now();
    loop {
        let differs = match trees(runtime, members) {
            Ok((mut trees, zxid)) => match trees.iter().position(|tree| *tree != trees[0]) {
                Some(member) => difference(&trees[0], &trees[member], member),
                None if trees[0].nodes.values().all(|(_, stat)| stat.ephemeral_owner == 0) => {
                    return Ok((trees.swap_remove(0), zxid));
                }
                None => "the ephemeral node of an expired session is not deleted".to_owned(),
            },
            // Nodes may be deleted with their sessions while the tree is read.
            Err(error) => format!("{error:#}"),
        };
        if begun.elapsed() > EQUAL_LIMIT {
            return Err(format!("EQ: {differs}"));
        }
        sleep(POLL_INTERVAL);
    }
}

fn difference(first: &Tree, other: &Tree, member: usize) -> String {
    let paths = first.nodes.keys().chain(other.nodes.keys());
    let differing = paths.filter(|path| first.nodes.get(*path) != other.nodes.get(*path)).take(3);
    let shown: Vec<String> = differing
        .map(|path| format!("{path}: {:?} and {:?}", first.nodes.get(path), other.nodes.get(path)))
        .collect();
    format!("members 0 and {member} show different trees: {}", shown.join("; "))
}

pub fn dump(record: &Arc<Record>, tree: Tree, zxid: i64) {
    let nodes = tree.nodes.len();
    for (path, (data, stat)) in tree.nodes {
        record.add_event(Event::Node { path, data: Some(data.into()), stat });
    }
    record.add_event(Event::Dump { at_us: record.now_us(), zxid, roots: vec!["/".to_owned()], nodes });
}

/// Records the digests of each member for the check EQ. All members must get a digest for the same zxid. A member may
/// still be applying the last write, which has closed a session at another one.
fn digests(ensemble: &Ensemble, record: &Arc<Record>) -> Result<Option<String>> {
    let begun = Instant::now();
    loop {
        let of_member = |member| admin::digests(ensemble.network.http_address(member));
        let all = (0..ensemble.len()).map(of_member).collect::<Result<Vec<_>>>()?;
        let newest = Vec::from_iter(all.iter().map(|digests| digests.last().map(|digest| digest.zxid)));
        let same = newest[0].is_some() && newest.iter().all(|zxid| *zxid == newest[0]);
        if !same && begun.elapsed() <= EQUAL_LIMIT {
            sleep(POLL_INTERVAL);
            continue;
        }
        for (member, digests) in all.into_iter().enumerate() {
            for digest in digests {
                record.add_event(Event::Member {
                    at_us: record.now_us(),
                    member: format!("m{member}"),
                    zxid: digest.zxid,
                    index: None,
                    digest: format!("{:016x}", digest.digest),
                });
            }
        }
        return Ok(
            (!same).then(|| format!("EQ: the members' newest digests are of different zxids: {newest:x?}"))
        );
    }
}

/// Runs the checker.
pub fn judge(history: Result<History, HistoryError>) -> Judgement {
    let history = match history {
        Ok(history) => history,
        Err(error) => {
            let findings = vec![format!("the history cannot be read: {error}")];
            return Judgement { findings, ..Judgement::default() };
        }
    };
    let report = zke_check::check(&history, &zke_check::Options::default());
    let told = report.findings.iter().map(|finding| format!("{}: {}", finding.oracle, finding.message));
    Judgement {
        operations: report.figures.operations,
        findings: told.collect(),
        too_hard: report.too_hard.clone(),
    }
}
