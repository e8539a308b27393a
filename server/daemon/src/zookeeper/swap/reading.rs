//! Reads the files of ZooKeeper on this server, and reports every finding. It judges none, and changes nothing.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail};
use zke_consensus::swap_verdict::{Content, Reading};
use zke_consensus::{OldFiles as _, OldPosition, SWAP_LOG};
use zke_tree::{CONFIG_PATH, State};
use zke_wire::Zxid;
use zke_zookeeper_files::{DataTree, DirectoryError, FOLDER, Place, Restored, search};

use super::files::{Files, last_write_in};
use super::place::owner_advice;
use crate::zookeeper::import;
use crate::zookeeper::neighbours::lists_weights;

/// The size of a request `setData` without its path and its data.
const SET_DATA_BYTES: usize = 20;

pub(super) struct Found {
    pub reading: Reading,
    /// Only if the files have no damage.
    pub tree: Option<State>,
    /// Whether `/zookeeper/config` has groups or weights. A damaged copy may be the only one that shows them.
    pub has_weights: bool,
}

/// `volumes` are searched for other files of ZooKeeper. `export` is the last zxid of an earlier hand-back. Fails only if
/// the system cannot read the files.
pub(super) fn read(files: &Files, volumes: &[PathBuf], export: Zxid) -> Result<Found> {
    let mut has_weights = false;
    let restored = match elsewhere(files, volumes) {
        Some(reading) => Ok((reading, None)),
        None => restore(files, export, &mut has_weights),
    };
    let (reading, tree) = match restored {
        Ok(found) => found,
        Err(error) if matches!(error.downcast_ref(), Some(DirectoryError::Io { .. })) => {
            return Err(error.context(owner_advice(&files.place)));
        }
        Err(error) => {
            (Reading::Unusable { why: format!("{error:#}"), position: files.position().ok().flatten() }, None)
        }
    };
    Ok(Found { reading, tree, has_weights })
}

/// Reports files in another folder that may be the real ones: they are newer, or the expected folder has no log.
fn elsewhere(files: &Files, volumes: &[PathBuf]) -> Option<Reading> {
    let Place { data_dir, log_dir } = &files.place;
    let own = files.last_write().ok()?.filter(|_| files.place.has_logs().unwrap_or_default());
    let report =
        |why, zxid: i64| Reading::Elsewhere { why, position: OldPosition { epoch: zxid >> 32, zxid } };
    let is_other = |dir: &PathBuf| dir != data_dir && dir != log_dir;
    for found in volumes.iter().flat_map(|volume| search(volume, usize::MAX)) {
        let last =
            found.and_then(|dir| Ok(if is_other(&dir) { last_write_in(&dir)?.zip(Some(dir)) } else { None }));
        match last {
            Ok(Some((last, dir)))
                if own.is_none_or(|own| last.zxid > own.zxid && last.time_ms >= own.time_ms) =>
            {
                let why = format!(
                    "{} has files of ZooKeeper, but the chart expects them in {} and its log in {}. Roll \
                     back to ZooKeeper, and move the files to where the chart expects them. If the files \
                     are only a copy, rename their folder {FOLDER} instead",
                    dir.display(),
                    data_dir.display(),
                    log_dir.display()
                );
                return Some(report(why, last.zxid));
            }
            Err(error) if own.is_none() => return Some(report(error.to_string(), 0)),
            _ => {}
        }
    }
    None
}

fn restore(files: &Files, export: Zxid, has_weights: &mut bool) -> Result<(Reading, Option<State>)> {
    let Some(directory) = files.directory()? else { return Ok((Reading::Nothing, None)) };
    // No finding may be forgotten.
    let Restored { tree, zxid, epoch: _, passed_over, loss, short_log } = directory.restore(&mut |_| {})?;
    let servers = import::servers(&tree);
    *has_weights = lists_weights(&servers);
    if let Some(position) = directory.position_without_log() {
        let position = OldPosition { epoch: position.epoch, zxid: position.zxid };
        let is_unused = passed_over.is_empty() && position.zxid as u32 == 0 && is_unused(&tree);
        return Ok((Reading::NoLog { position, is_unused }, None));
    }
    if let Some(loss) = loss.as_ref().filter(|loss| !loss.is_only_digest) {
        bail!("they are damaged: {}", loss.damage);
    }
    for damage in passed_over {
        tracing::warn!(target: SWAP_LOG, "used an older snapshot of ZooKeeper and the transaction log after \
                                          it, because a newer snapshot is damaged: {damage}");
    }
    // Each list is read only once, because many nodes may share a long one.
    let mut seen = BTreeSet::new();
    let lists = tree
        .nodes()
        .filter_map(|(_, node)| node.acl.as_deref())
        .filter(|list| seen.insert(list.as_ptr().addr()));
    let schemes: BTreeSet<&str> = lists.flatten().map(|entry| &*entry.id.scheme).collect();
    let sizes = tree.nodes().map(|(path, node)| {
        (SET_DATA_BYTES + path.len() + node.data.as_deref().map_or(0, <[u8]>::len), path)
    });
    let content = Content {
        position: files.position()?.context("the files were deleted meanwhile")?,
        accepted_epoch: directory.accepted_epoch().try_into().unwrap_or_default(),
        has_voted: directory.has_voted().filter(|has_voted| *has_voted || zxid != export.0),
        voters: servers.matches(":participant").count() as u32,
        short_log: short_log.map(|finding| finding.to_string()),
        wrong_digest: loss.map(|loss| loss.damage.to_string()),
        has_sasl_acl: schemes.contains("sasl"),
        has_x509_acl: schemes.contains("x509"),
        largest: sizes.max().map(|(bytes, path)| (bytes, path.to_owned())).unwrap_or_default(),
    };
    let converted = import::convert(tree, zxid, &mut |note| tracing::warn!(target: SWAP_LOG, "{note}"));
    Ok((Reading::Read(content), Some(converted.map_err(|why| anyhow!(why))?.state)))
}

/// Whether the tree is that of a new server.
fn is_unused(tree: &DataTree) -> bool {
    let is_own = |path| ["", "/zookeeper", "/zookeeper/quota"].contains(&path);
    tree.sessions().len() == 0
        && tree.nodes().all(|(path, node)| {
            path == CONFIG_PATH
                || is_own(path) && (node.stat.mzxid, node.stat.pzxid, node.stat.aversion) == (0, 0, 0)
        })
}
