//! Collects the facts for the [verdict](swap_verdict) on this server's files, and checks the machine. Changes nothing.

use std::sync::Arc;

use anyhow::{Result, anyhow, ensure};
use zke_consensus::swap_verdict::{self, Settings, Verdict};
use zke_consensus::{Condition, Examined, SWAP_LOG, Swap, memory_holds, memory_limit_for, volume_bytes_min};
use zke_storage::ReadOnlyDisk;
use zke_tree::State;
use zke_zookeeper_files::Place;

use super::files::{Files, expect_free};
use super::place;
use super::reading::{self, Found};
use crate::config::{Config, Ensemble, Role};
use crate::membership::Membership;
use crate::process::{memory, open_files};
use crate::zookeeper::neighbours::Neighbours;
use crate::zookeeper::old_clients::{OldClients, Room};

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

/// Reads all files, and asks the other servers about ZooKeeper.
pub(super) async fn examine(
    config: &Config,
    files: &Arc<Files>,
    swap: &Swap,
) -> Result<(Examined, Option<State>)> {
    let volumes = if config.is_in_chart { place::mounted(config) } else { Vec::new() };
    let (owned, export) = (Arc::clone(files), swap.last_export());
    let reading = tokio::task::spawn_blocking(move || reading::read(&owned, &volumes, export));
    let neighbours = Neighbours::of(config);
    let running = neighbours.running_zookeeper().await;
    // While ZooKeeper serves, no client waits for this.
    let old_clients = if running.serves { neighbours.old_clients().await } else { Vec::new() };
    let Found { reading, tree, has_weights } = reading.await??;
    let settings = settings(config, swap, has_weights);
    let Verdict { examined, message } =
        swap_verdict::judge(reading, &running, &settings).map_err(|why| anyhow!(why))?;
    tree.iter().try_for_each(|tree| expect_room(config, tree))?;
    warn_of_clients(config, &old_clients);
    let (nodes, zxid) = (tree.as_ref().map(State::node_count), tree.as_ref().map(State::last_zxid));
    let (zxid, directory) = (zxid.map(tracing::field::display), files.place.data_dir.display());
    match examined.condition {
        Condition::Damaged => tracing::warn!(target: SWAP_LOG, %directory, "{message}"),
        _ => tracing::info!(target: SWAP_LOG, nodes, zxid, %directory, "{message}"),
    }
    Ok((examined, tree.filter(|_| examined.condition == Condition::Intact)))
}

fn settings(config: &Config, swap: &Swap, stores_weights: bool) -> Settings {
    let security = &config.security;
    Settings {
        voters: Membership::of(config).listed().iter().filter(|server| server.votes).count(),
        is_observer: matches!(&config.ensemble, Ensemble::ZooCfg { my_id, servers, .. }
            if servers.iter().any(|server| server.id == *my_id && server.role == Role::Observer)),
        is_in_chart: config.is_in_chart,
        is_fenced: swap.is_fenced(),
        has_weights: config.has_weights || stores_weights,
        accepts_wrong_digest: config.accepts_wrong_digest,
        request_bytes_max: config.client_options.max_message_len,
        serves_tls: security.tls.is_some(),
        requires_login: !security.required_schemes.is_empty(),
        grants_sasl: security.skips_acl || security.sasl_options.is_some(),
        grants_x509: security.skips_acl || security.tls.as_ref().is_some_and(|tls| tls.trust_store.is_some()),
    }
}

/// The clients of this server have moved to the others. Call this while the tree is in memory.
fn warn_of_clients(config: &Config, old: &[OldClients]) {
    let by_files = open_files::for_clients(config, open_files::raise());
    let connections = config.max_cnxns.map_or(by_files, |max| by_files.min(max.get() as usize));
    let room = Room::of(memory::limits(config.client_options.limits), connections);
    for warning in room.warnings(Membership::of(config).listed().len(), old) {
        tracing::warn!(target: SWAP_LOG, "{warning}");
    }
}

fn expect_room(config: &Config, state: &State) -> Result<()> {
    let tree_bytes = state.memory_bytes();
    ensure!(
        memory::limit_bytes(config.client_options.limits)
            .is_none_or(|limit| memory_holds(limit as u64, tree_bytes)),
        "the tree takes {} MiB of memory, which is too much for this server: raise the memory limit to {}Mi \
         or more",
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
