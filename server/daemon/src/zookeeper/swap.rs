//! Prepares the start of a server beside the files of ZooKeeper. The rules are in [`zke_consensus::Swap`].

mod examination;
mod files;
mod place;
mod reading;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use zke_consensus::{Resumed, Swap};
use zke_storage::RealDisk;

pub(crate) use self::files::Files;
use crate::config::Config;
use crate::sockets;

/// Says with which directories ZooKeeper must start after a hand-back. In the chart, they cannot have changed.
pub(crate) fn directories_for_zookeeper(config: &Config) -> String {
    let place = place::find(config);
    let (data, log) = (place.data_dir.display(), place.log_dir.display());
    let settings = match place.data_dir == place.log_dir {
        true => format!("dataDir={data} and no other dataLogDir"),
        false => format!("dataDir={data} and dataLogDir={log}"),
    };
    match place.has_files() {
        _ if config.is_in_chart => String::new(),
        Ok(false) => format!(
            "Warning: on this server, start ZooKeeper with {settings}, although none of ZooKeeper's files \
             is there now. The hand-back writes the data there. With other directories, ZooKeeper would \
             serve an outdated tree. Check the directories of the other servers too.\n"
        ),
        _ => format!("On this server, start ZooKeeper with {settings}.\n"),
    }
}

/// Checks that this user can write the fence and an export.
pub(crate) fn expect_writable(config: &Config) -> Result<()> {
    place::expect_writable(&place::find(config))
}

pub(crate) async fn expect_stopped(config: &Config, files: &Files) -> Result<()> {
    examination::expect_stopped(config, &files.place).await.with_context(|| attempt(files))
}

/// Returns this server's part in the swap. Fails for everything that can be known in advance, before any fence is added.
pub(crate) async fn open(
    config: &Config,
    disk: &RealDisk,
    files: &Arc<Files>,
    resumed: Resumed,
) -> Result<Swap> {
    let opening = async {
        let swap = Swap::open(disk, files.clone(), resumed)?;
        if swap.is_undecided() {
            if !swap.is_fenced() {
                expect_socket(&config.admin_socket())?;
            }
            let (examined, tree) = examination::examine(config, files, &swap).await?;
            swap.offer(examined, tree)?;
        }
        anyhow::Ok(swap)
    };
    opening.await.with_context(|| attempt(files))
}

/// Checks that the admin socket can be created, because a hand-back needs it. Some volumes cannot hold sockets.
fn expect_socket(path: &Path) -> Result<()> {
    drop(sockets::admin::listen(path)?);
    fs::remove_file(path)
        .with_context(|| format!("cannot delete {}: name another file with zke.adminSocket", path.display()))
}

fn attempt(files: &Files) -> String {
    format!("cannot start on ZooKeeper's directory {}", files.place.data_dir.display())
}
