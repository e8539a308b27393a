//! Finds what would make a swap fail, so that the first server stops while ZooKeeper still serves. Changes nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use zke_consensus::{
    Condition, Examined, OldFiles as _, OldPosition, memory_holds, memory_limit_for, volume_bytes_min,
};
use zke_storage::ReadOnlyDisk;
use zke_tree::{CONFIG_PATH, State};
use zke_wire::Zxid;
use zke_zookeeper_files::{DataTree, DirectoryError, Place, Restored};

use super::files::{Files, expect_free};
use super::place::{self, owner_advice};
use crate::config::Config;
use crate::existing_data::import;
use crate::existing_data::neighbours::{Neighbours, RunningZooKeeper};
use crate::files::writable::expect_writable;
use crate::membership::Membership;
use crate::process::memory;

/// The content of intact files.
struct Intact {
    examined: Examined,
    state: State,
    /// Whether the server has taken part in an election. `None` for an export on which it has done nothing.
    has_voted: Option<bool>,
    /// The schemes that the ACLs name.
    schemes: BTreeSet<String>,
}

/// Checks that this user can write the fence and the files of zkd.
pub fn expect_permissions(config: &Config) -> Result<()> {
    place::expect_writable(&place::find(config))?;
    [&config.data_dir, &config.log_dir].into_iter().try_for_each(|dir| expect_writable(dir))
}

/// Checks that no ZooKeeper uses the files. It takes no lock, and only a start reads the fence.
pub(super) async fn expect_stopped(config: &Config, place: &Place) -> Result<()> {
    let is_running = !place.is_fenced()? && (is_open(place) || Neighbours::of(config).serves_here().await);
    ensure!(!is_running, "ZooKeeper still runs on this server: stop it first");
    Ok(())
}

/// Whether a visible process writes to a log.
#[cfg(target_os = "linux")]
fn is_open(place: &Place) -> bool {
    use procfs::process::{FDPermissions, FDTarget, all_processes};
    use zke_zookeeper_files::FOLDER;
    let Ok(folder) = place.log_dir.join(FOLDER).canonicalize() else { return false };
    let processes = all_processes().into_iter().flatten().flatten();
    processes.filter_map(|process| process.fd().ok()).flatten().flatten().any(|file| {
        file.mode().contains(FDPermissions::WRITE)
            && matches!(&file.target, FDTarget::Path(path) if path.starts_with(&folder) && path.exists())
    })
}

#[cfg(not(target_os = "linux"))]
fn is_open(_place: &Place) -> bool {
    false
}

/// Reads all files, and asks the other servers about ZooKeeper. `export` is the last zxid of an earlier hand-back.
///
/// A server without usable files continues if ZooKeeper serves nobody, because the others may have an intact majority.
pub(super) async fn examine(
    config: &Config,
    files: &Arc<Files>,
    export: Zxid,
) -> Result<(Examined, Option<State>)> {
    let listed = Membership::of(config).listed().iter().filter(|server| server.votes).count();
    let owned = Arc::clone(files);
    let reading = tokio::task::spawn_blocking(move || read(&owned, export));
    let running = Neighbours::of(config).running_zookeeper().await;
    ensure!(
        !running.has_tls || config.security.tls.is_some(),
        "ZooKeeper serves clients with TLS, and zkd would not: set secureClientPort, or tls.client in the chart"
    );
    if let Some(voters) = running.voters.filter(|voters| *voters != listed) {
        bail!("{}", changed_size(voters, listed));
    }
    match reading.await? {
        Ok(Some(mut copy)) => {
            copy.examined.voters = voters(&copy, &running, listed)?;
            expect_logins(config, &copy.schemes)?;
            expect_room(config, &copy.state)?;
            let (nodes, zxid) = (copy.state.node_count(), copy.state.last_zxid());
            tracing::info!(nodes, %zxid, directory = %files.place.data_dir.display(), "the files of ZooKeeper are intact");
            Ok((copy.examined, Some(copy.state)))
        }
        Ok(None) if running.serves => bail!(
            "this server has no files of ZooKeeper, which still serves on the others: check dataDir and the volumes, and \
             keep the number of servers during the swap"
        ),
        Ok(None) => Ok((Examined::default(), None)),
        Err(error) if matches!(error.downcast_ref(), Some(DirectoryError::Io { .. })) => {
            Err(error.context(owner_advice(&files.place)))
        }
        Err(error) if running.serves || listed == 1 => {
            Err(error.context("its files cannot be imported: roll back, and see docs/reference/swap.md"))
        }
        Err(error) => {
            tracing::warn!("the files of ZooKeeper on this server are not used: {error:#}");
            let position =
                files.position().ok().flatten().unwrap_or(OldPosition { epoch: i64::MAX, zxid: i64::MAX });
            Ok((Examined { condition: Condition::Damaged, position, ..Examined::default() }, None))
        }
    }
}

fn read(files: &Files, export: Zxid) -> Result<Option<Intact>> {
    ensure!(
        !matches!((files.place.has_files(), files.place.has_logs()), (Ok(true), Ok(false))),
        "there is no transaction log: check dataLogDir. If ZooKeeper is unused, connect a client to it once"
    );
    let Some(directory) = files.directory()? else { return Ok(None) };
    let Restored { tree, zxid, loss, .. } = directory.restore(&mut |_| {})?;
    if let Some(loss) = loss {
        bail!("they are damaged: {}", loss.damage);
    }
    let examined = Examined {
        condition: Condition::Intact,
        position: files.position()?.context("the files were deleted meanwhile")?,
        accepted_epoch: directory.accepted_epoch().try_into().unwrap_or_default(),
        voters: stored_voters(&tree),
    };
    // Each list is read only once, because many nodes may share a long one.
    let mut seen = BTreeSet::new();
    let lists = tree
        .nodes()
        .filter_map(|(_, node)| node.acl.as_deref())
        .filter(|list| seen.insert(list.as_ptr().addr()));
    let schemes = lists.flatten().map(|entry| entry.id.scheme.to_string()).collect();
    let has_voted = directory.has_voted().filter(|has_voted| *has_voted || zxid != export.0);
    let state =
        import::convert(tree, zxid, &mut |note| tracing::warn!("{note}")).map_err(|why| anyhow!(why))?.state;
    Ok(Some(Intact { examined, state, has_voted, schemes }))
}

/// The number of voters at the time of the snapshot. 0 before ZooKeeper 3.5.
fn stored_voters(tree: &DataTree) -> u32 {
    let lines =
        tree.nodes().find(|(path, _)| *path == CONFIG_PATH).and_then(|(_, node)| node.data.as_deref());
    String::from_utf8_lossy(lines.unwrap_or_default()).matches(":participant").count() as u32
}

/// Returns the number of ZooKeeper's voters, or 0 if it is unknown. Fails if it shows a changed size. A number in a
/// snapshot can be outdated, so it is left to the comparison of all servers if ZooKeeper serves nobody.
fn voters(copy: &Intact, running: &RunningZooKeeper, listed: usize) -> Result<u32> {
    let stored = copy.examined.voters as usize;
    match (copy.has_voted, running.voters) {
        (Some(false), _) if listed > 1 => bail!(
            "there is no file version-2/currentEpoch: check dataDir. If ZooKeeper ran alone, {}",
            changed_size(1, listed)
        ),
        (Some(true), _) if listed == 1 && stored != 1 => bail!(
            "these files belong to one server of an ensemble, and may lack acknowledged writes: roll back, and keep the \
             size during the swap. Only if ZooKeeper itself was configured as a single server, delete version-2/currentEpoch"
        ),
        (Some(false) | None, _) => Ok(0),
        (_, Some(voters)) => Ok(voters as u32),
        _ if running.serves && ![0, listed].contains(&stored) => {
            bail!(
                "{}. If that number is outdated, allow the word mntr or conf in ZooKeeper",
                changed_size(stored, listed)
            )
        }
        _ => Ok(stored as u32),
    }
}

fn changed_size(voters: usize, listed: usize) -> String {
    format!(
        "the number of servers would change from {voters} to {listed}: roll back, and keep the size during the swap"
    )
}

fn expect_logins(config: &Config, schemes: &BTreeSet<String>) -> Result<()> {
    let security = &config.security;
    let needs = |scheme| schemes.contains(scheme) && !security.skips_acl;
    ensure!(
        !needs("sasl") || security.sasl_options.is_some(),
        "ACLs name SASL users, but nobody could log in to zkd: set java.security.auth.login.config, or auth.client in the chart"
    );
    ensure!(
        !needs("x509") || security.tls.as_ref().is_some_and(|tls| tls.trust_store.is_some()),
        "ACLs name certificates, but zkd would accept none: set secureClientPort and a trust store, or tls.client in the chart"
    );
    Ok(())
}

fn expect_room(config: &Config, state: &State) -> Result<()> {
    let tree_bytes = state.memory_bytes();
    ensure!(
        memory::limit_bytes(config.client_options.limits)
            .is_none_or(|limit| memory_holds(limit as u64, tree_bytes)),
        "the tree takes {} MiB of memory: raise the memory limit to {}Mi or more",
        tree_bytes >> 20,
        memory_limit_for(tree_bytes).div_ceil(1 << 20)
    );
    for (dir, tree_bytes) in [(&config.data_dir, state.snapshot_bytes()), (&config.log_dir, 0)] {
        let own = ReadOnlyDisk::beside_server(dir)?;
        let usable_bytes = zke_storage::disk::used_bytes(&own)? + zke_storage::set_aside_bytes(&own)?;
        expect_free(dir, volume_bytes_min(tree_bytes).saturating_sub(usable_bytes))?;
    }
    Ok(())
}
