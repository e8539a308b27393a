//! Asks for the verdict, and takes the durable steps that follow it: the lock, the swap's record, a recovery and a seal.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use anyhow::{Context as _, Result};
use zke_backups::history::epoch_above;
use zke_consensus::{OldSessions, PeerNode, StartError, Swap, stage_recovery};
use zke_storage::{Disk as _, DiskState, Identity, RealDisk, StorageError};

use super::refusal::Refusal;
use super::replay::{InspectError, replayed};
use super::survey::{CHART_FOLDER, Survey, shares_directory};
use super::verdict::{self, State};
use crate::config::Config;
use crate::files::IDENTITY;
use crate::files::writable::{check_access, expect_writable};
use crate::zookeeper::swap::{self, Files};

/// The result of the verdict for a server that may start.
pub(crate) struct Prepared {
    /// `None` without `zke.replaceZooKeeper`.
    pub swap: Option<Arc<Swap>>,
    pub permit: Permit,
}

/// The permission to begin with an empty tree.
pub(crate) struct Permit {
    pub is_given: bool,
    /// The files that give it.
    files: Vec<PathBuf>,
}

impl Permit {
    /// Deletes the files, so that they allow no second empty tree. Call this when the disk belongs to an ensemble.
    pub fn use_up(&self) {
        for file in &self.files {
            if let Err(error) = fs::remove_file(file)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(%error, "cannot delete {}, which allows an empty tree: delete it", file.display());
            }
        }
    }
}

/// Returns the verdict on a start by this thread's user. Changes and locks nothing, so the server may run.
pub fn judge(config: &Config) -> Result<State> {
    with_permissions(judge_for_any_user(config), config)
}

/// The part of [`judge`] that is the same for every user.
pub fn judge_for_any_user(config: &Config) -> Result<State, Refusal> {
    verdict::of_start(&Survey::of(config, Files::beside(config).as_ref()), config)
}

fn with_permissions(verdict: Result<State, Refusal>, config: &Config) -> Result<State> {
    // ZooKeeper's data usually belongs to another user, and needs an import, not a new owner.
    if verdict.as_ref().err().is_none_or(Refusal::may_be_denial) {
        if config.replaces_zookeeper {
            swap::expect_writable(config)?;
        }
        [&config.data_dir, &config.log_dir].into_iter().try_for_each(|dir| expect_writable(dir))?;
    }
    Ok(verdict?)
}

/// Judges directories that zkd has not used yet, so that a refused start leaves no file in them.
pub(crate) fn judge_unused(config: &Config) -> Result<()> {
    let is_used = |dir: &Path| dir.join("lock").exists() && check_access(dir).is_ok();
    if is_used(&config.data_dir) && is_used(&config.log_dir) { Ok(()) } else { judge(config).map(drop) }
}

/// Judges the [locked](lock) directories, and finishes the step of a swap that an earlier process has begun.
pub(crate) async fn open(config: &Config, disk: &RealDisk) -> Result<Prepared> {
    let old = Files::beside(config).map(Arc::new);
    let replaced = old.as_ref().filter(|_| config.replaces_zookeeper);
    if let Some(files) = replaced {
        swap::expect_stopped(config, files).await?;
    }
    let survey = Survey::of_locked(config, old.as_deref(), disk);
    let (verdict, state) = (verdict::of_start(&survey, config), survey.volume.state());
    let resumed = replaced.zip(survey.volume.swap.and_then(Result::ok));
    // The finding must outlast the log that shows it.
    if let (State::Overtaken(_), Some((_, resumed))) = (state, &resumed) {
        resumed.save(disk)?;
    }
    // After a hand-back, a file of the same name shows whether ZooKeeper has started.
    let is_own = matches!(with_permissions(verdict, config)?, State::Own(_));
    let found = survey.found?;
    let permit = Permit {
        is_given: verdict::may_found(&found, config),
        files: if is_own && !config.creates_tree { found.permits } else { Vec::new() },
    };
    let swap = match resumed {
        Some((files, resumed)) => Some(Arc::new(swap::open(config, disk, files, resumed).await?)),
        None => None,
    };
    Ok(Prepared { swap, permit })
}

/// Locks `dataDir` and `dataLogDir`, without reading their files.
pub(crate) fn lock(config: &Config) -> Result<(RealDisk, RealDisk)> {
    let open = |dir: &Path| RealDisk::open(dir).context("cannot open the data directory");
    let disk = open(&config.data_dir)?;
    let log_disk = if shares_directory(config) { disk.clone() } else { open(&config.log_dir)? };
    Ok((disk, log_disk))
}

/// Carries out the recovery or conversion that the disk was prepared for, if any. A server calls this before it starts
/// as `node`, so that only one copy of the tree is in memory at a time.
pub(crate) fn finish_recovery(
    disk: &RealDisk,
    log_disk: &RealDisk,
    node: PeerNode,
) -> Result<(), StartError> {
    let Some(old) = Identity::load(disk)? else { return Ok(()) };
    let sessions = match old.state {
        DiskState::Recovering => OldSessions::End,
        DiskState::Converting => OldSessions::Keep,
        _ => return Ok(()),
    };
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    old.finish_recovery(disk, log_disk, |member| {
        let state = replayed(disk, log_disk, &old).map_err(|flaw| match flaw {
            InspectError::Storage(error) => StartError::Storage(error),
            flaw => StartError::Recovery(io::Error::other(flaw)),
        })?;
        tracing::warn!(zxid = %state.last_zxid(), ?sessions, "beginning a new ensemble with the data up to this zxid");
        // Another survivor may have been recovered before, and have served clients.
        let epoch = match sessions {
            OldSessions::End => epoch_above(state.last_zxid().epoch().into(), now_ms),
            OldSessions::Keep => 0,
        };
        stage_recovery(disk, state, member, node, sessions, epoch)
            .map_err(|error| StartError::Recovery(io::Error::other(error)))
    })
}

/// Keeps every server of the chart from starting on a volume whose data has moved to the operator, also one without data.
/// It can be repeated, and fails while a server runs on the volume.
///
/// The identity moves from the chart's folder to the root of the volume, where the operator keeps its own. Every version
/// since 0.4.0 refuses such a volume in the chart. Nothing is deleted, so the data can still be read.
pub fn seal(volume: &Path, fresh_member_id: u64) -> Result<(), StorageError> {
    let (folder, root) = (RealDisk::open(&volume.join(CHART_FOLDER))?, RealDisk::open(volume)?);
    let failed = |source| StorageError::io("remove", IDENTITY, source);
    match Identity::load(&folder) {
        Ok(None) => return Identity::load_or_create(&root, || fresh_member_id).map(drop),
        Ok(Some(identity)) => identity.save(&root)?,
        // No server starts with this identity anyway.
        Err(error) if error.damage().is_some() => return Ok(()),
        Err(error) => return Err(error),
    }
    folder.remove(IDENTITY).and_then(|()| folder.sync_dir()).map_err(failed)
}
