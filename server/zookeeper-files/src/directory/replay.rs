//! Restores the state of a server: reads its newest intact snapshot, and replays the log after it.

use std::io::{BufReader, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use zke_wire::transaction::{Change, Transaction, is_next};
use zke_wire::{Acl, Zxid};

use super::missing::{EpochSnapshot, Loss};
use super::progress::{Progress, ProgressReader, read};
use super::{Directory, DirectoryError, FileDamage, epoch_of};
use crate::compression::decompressed;
use crate::damage::Damage;
use crate::data_tree::{DataTree, Node, Stat};
use crate::log::Log;
use crate::snapshot::{Snapshot, TreeDigest};

/// The state of a server, restored from its files.
#[derive(Debug)]
pub struct Restored {
    pub tree: DataTree,
    /// The zxid of the last transaction in the state.
    pub zxid: i64,
    /// The epoch, as in [`Position`](super::Position). If changes are lost, it is the epoch of `zxid`, because later
    /// elections do not concern this state.
    pub epoch: i64,
    /// Snapshots that could not be read. If `loss` is `None`, they were not needed.
    pub passed_over: Vec<FileDamage>,
    pub loss: Option<Loss>,
    /// A log that ends before the snapshot, unless `loss` is more than a wrong digest. Either the server received the
    /// snapshot from its leader, or a newer log is missing: the files do not show which.
    pub short_log: Option<FileDamage>,
}

impl Directory {
    /// Reads the newest intact snapshot, and replays the log.
    ///
    /// # Errors
    /// [`DirectoryError`], if there is no state at all. If only a part is missing, the result has a
    /// [`loss`](Restored::loss).
    pub fn restore(&self, progress: &mut dyn FnMut(Progress<'_>)) -> Result<Restored, DirectoryError> {
        self.restore_assuming(EpochSnapshot::Own, progress)
    }

    fn restore_assuming(
        &self,
        assumed: EpochSnapshot,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Restored, DirectoryError> {
        // A log that starts at counter 1 of a later epoch may still be the server's first log: see `judge`.
        if let (true, Some(first)) = (self.snapshots.is_empty(), self.logs.first())
            && first.zxid as u32 > 1
        {
            return Err(DirectoryError::NoSnapshot { path: first.path.clone() });
        }
        let mut passed_over = Vec::new();
        let mut begun = None;
        for file in &self.snapshots {
            match read_snapshot(&file.path, progress)? {
                Ok(snapshot) => {
                    begun = Some(Replay::new(snapshot, file.zxid));
                    break;
                }
                Err(damage) => passed_over.push(FileDamage { path: file.path.clone(), damage }),
            }
        }
        // ZooKeeper 3.4 starts without a snapshot. If the log begins with the first transaction, no snapshot is needed.
        let mut replay = begun.unwrap_or_else(|| Replay::new(Snapshot { tree: fresh(), digest: None }, 0));
        let damage = self.replay(&mut replay, assumed, progress)?;
        if assumed == EpochSnapshot::Own && self.may_have_gap(&replay) {
            // Only the state before the gap is intact. Free the tree first, so that it is not in memory twice.
            drop(replay);
            return self.restore_assuming(EpochSnapshot::Received, progress);
        }
        let without_snapshot = damage.as_ref().filter(|_| self.snapshots.is_empty());
        if let (0, Some(damage)) = (replay.last, passed_over.first().or(without_snapshot)) {
            return Err(DirectoryError::NoState { damage: damage.clone() });
        }
        let damage = damage.or_else(|| self.judge(&replay, &passed_over));
        let is_only_digest = damage.is_none();
        let loss = damage.or_else(|| self.wrong_digest(&replay)).map(|damage| {
            // If the last log can be read, it shows how much is missing.
            let end = self.position().map_or(0, |position| position.zxid);
            let known_zxid = self.known_zxid().max(replay.highest).max(replay.last).max(end);
            Loss { damage, known_zxid, is_only_digest }
        });
        let short_log = self.short_log(&replay).filter(|_| is_only_digest);
        let Replay { mut tree, last: zxid, .. } = replay;
        let epoch = self.current_epoch.filter(|_| loss.is_none()).unwrap_or_else(|| epoch_of(zxid));
        tree.close_lists();
        Ok(Restored { tree, zxid, epoch, passed_over, loss, short_log })
    }

    /// Applies the logs. Returns the damage at which it stopped, if any.
    fn replay(
        &self,
        replay: &mut Replay,
        assumed: EpochSnapshot,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Option<FileDamage>, DirectoryError> {
        // Start with the last log that began before the snapshot.
        let first = self.logs.partition_point(|log| log.zxid <= replay.last).saturating_sub(1);
        for (index, file) in self.logs.iter().enumerate().skip(first) {
            let Err(damage) = self.replay_log(replay, assumed, read(&file.path, progress)?) else { continue };
            // A log is named after its first transaction. If that is the next one, nothing is missing. The first
            // transaction of a new epoch does not prove this.
            if self.logs.get(index + 1).is_none_or(|next| next.zxid - 1 != replay.last) {
                return Ok(Some(FileDamage { path: file.path.clone(), damage }));
            }
        }
        Ok(None)
    }

    /// Applies one log, up to its end or its first damage.
    fn replay_log(&self, replay: &mut Replay, assumed: EpochSnapshot, file: Bytes) -> Result<(), Damage> {
        let Some(mut log) = Log::open(file)? else { return Ok(()) };
        while let Some((offset, transaction)) = log.next()? {
            let zxid = transaction.zxid;
            if zxid <= replay.begun {
                replay.skipped = replay.skipped.max(zxid);
            } else if replay.is_next(zxid) && !self.has_snapshot_between(replay.last, zxid, assumed) {
                replay.apply(&transaction);
            } else {
                let (after, found) = (Zxid(replay.last), Zxid(zxid));
                let what =
                    format!("transaction {found} follows {after}: the transactions between them are missing");
                return Err(Damage::at(offset, what));
            }
        }
        Ok(())
    }
}

/// The state during the replay of the log.
pub(super) struct Replay {
    pub tree: DataTree,
    /// The zxid in the name of the snapshot.
    pub begun: i64,
    /// The highest zxid in the log that was not applied, because the snapshot contains it.
    pub skipped: i64,
    pub last: i64,
    /// The highest zxid of any node in the snapshot. The snapshot may contain changes that are also in the log after
    /// it.
    pub highest: i64,
    /// The last digest in the files.
    pub digest: Option<TreeDigest>,
}

impl Replay {
    fn new(Snapshot { tree, digest }: Snapshot, zxid: i64) -> Replay {
        let highest = tree.highest_zxid();
        Replay { tree, begun: zxid, skipped: 0, last: zxid, highest, digest }
    }

    /// Whether no transaction is missing before `zxid`. Transactions are numbered without gaps, from 1 in each epoch. A
    /// repeated transaction is harmless.
    pub fn is_next(&self, zxid: i64) -> bool {
        zxid <= self.last || is_next(self.last, zxid)
    }

    fn apply(&mut self, transaction: &Transaction) {
        self.tree.apply(transaction);
        let Transaction { zxid, digest, ref change, .. } = *transaction;
        self.digest = match (digest, self.digest) {
            (Some(value), _) => Some(TreeDigest { zxid, value }),
            // The transaction did not change the tree.
            (None, Some(before)) if before.zxid == self.last && matches!(change, Change::Nothing) => {
                Some(TreeDigest { zxid, ..before })
            }
            (None, Some(later)) if later.zxid >= zxid => Some(later),
            _ => None,
        };
        self.last = self.last.max(zxid);
    }
}

fn read_snapshot(
    path: &Path,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Result<Snapshot, Damage>, DirectoryError> {
    let file = BufReader::with_capacity(1 << 20, ProgressReader::open(path, progress)?);
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    match Snapshot::read(decompressed(name, file)) {
        Err(damage) if damage == Damage::OUT_OF_MEMORY => {
            Err(DirectoryError::Io { path: path.to_owned(), source: ErrorKind::OutOfMemory.into() })
        }
        snapshot => Ok(snapshot),
    }
}

/// The state in which ZooKeeper 3.4 starts for the first time.
pub(super) fn fresh() -> DataTree {
    let mut tree = DataTree::default();
    for path in ["", "/zookeeper", "/zookeeper/quota"] {
        let node =
            Node { data: Some(Box::default()), acl: Some(Arc::from([Acl::open()])), stat: Stat::default() };
        tree.add_node(path.to_owned(), node).expect("parents come first");
    }
    tree
}
