//! Detects changes that the server had applied but that are missing from its files.

use zke_wire::Zxid;

use super::replay::Replay;
use super::{Directory, FileDamage, ZxidFile, epoch_of};
use crate::damage::Damage;
use crate::snapshot::TreeDigest;

/// The reason why the state may lack changes that the server had.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    pub damage: FileDamage,
    /// The highest zxid in any file or file name.
    pub known_zxid: i64,
    /// Whether a wrong digest is the only sign of a loss. ZooKeeper itself writes one in some cases, for example for a
    /// multi that changes the root and creates a child of it.
    pub is_only_digest: bool,
}

/// The meaning of an unreadable snapshot whose zxid has the counter 0. A leader creates such a snapshot of its own
/// state, but a follower may receive one in place of transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EpochSnapshot {
    Own,
    Received,
}

impl Directory {
    /// Whether the name of any snapshot, readable or not, has a zxid between `last` and `next`. If so, transactions are
    /// missing between them. The two zxids alone do not show this, because the counter restarts in each epoch.
    pub(super) fn has_snapshot_between(&self, last: i64, next: i64, assumed: EpochSnapshot) -> bool {
        let counts = |zxid: i64| zxid as u32 != 0 || assumed == EpochSnapshot::Received;
        let is_between = |zxid: i64| last < zxid && zxid < next && counts(zxid);
        next > last + 1 && self.snapshots.iter().any(|snapshot| is_between(snapshot.zxid))
    }

    /// Whether the replay has passed an [`EpochSnapshot`], and no digest shows that the state is complete.
    pub(super) fn may_have_gap(&self, replay: &Replay) -> bool {
        let is_passed = |zxid: i64| replay.begun < zxid && zxid < replay.last && zxid as u32 == 0;
        let confirms =
            |digest: TreeDigest| digest.zxid == replay.last && replay.tree.has_digest(digest.value);
        self.snapshots.iter().any(|snapshot| is_passed(snapshot.zxid)) && !replay.digest.is_some_and(confirms)
    }

    /// Checks that the state is complete after every log was read. Returns the reason if it is not.
    pub(super) fn judge(&self, replay: &Replay, passed_over: &[FileDamage]) -> Option<FileDamage> {
        let newest = self.snapshots.first();
        if let (Some(newest), Some(damage)) = (newest, passed_over.first())
            && newest.zxid > replay.last
        {
            return Some(damage.clone());
        }
        let last = self.logs.last().or(newest)?;
        let wrong = |what: String| {
            Some(FileDamage { path: last.path.clone(), damage: Damage { offset: None, what: what.into() } })
        };
        if self.logs.is_empty() {
            return Some(without_log(last));
        }
        if let (true, Some(first)) = (passed_over.len() == self.snapshots.len(), self.logs.first())
            && epoch_of(first.zxid) > 1
        {
            let what = format!(
                "there is no intact snapshot, and the first log begins with {}: all earlier changes may be missing. \
                 If zoo.cfg has a dataLogDir, pass the dataDir as well",
                Zxid(first.zxid)
            );
            return wrong(what);
        }
        // The newest log is empty, but its name shows which transaction was next.
        if last.zxid > replay.last && !replay.is_next(last.zxid) {
            let (end, next) = (Zxid(replay.last), Zxid(last.zxid));
            return wrong(format!(
                "the transactions between {end} and {next} are missing: check that all logs were copied"
            ));
        }
        if replay.highest > replay.last {
            let (last, highest) = (Zxid(replay.last), Zxid(replay.highest));
            return wrong(format!("the log ends with {last}, but the snapshot has changes up to {highest}"));
        }
        // Only a standalone server writes in epoch 0 and has no file `currentEpoch`. It has no leader that could send
        // it a snapshot, so it has logged every transaction of its snapshots.
        let is_standalone = self.current_epoch.is_none() && epoch_of(replay.begun) == 0;
        if is_standalone && let Some(damage) = self.short_log(replay) {
            return Some(damage);
        }
        if replay.tree.lacks_lists() {
            return wrong(
                "the log ends before the access control lists of all nodes in the snapshot".to_owned(),
            );
        }
        None
    }

    /// Reports that the state does not match the digest of its last transaction.
    pub(super) fn wrong_digest(&self, replay: &Replay) -> Option<FileDamage> {
        let TreeDigest { zxid, value } = replay.digest?;
        let path = self.logs.last()?.path.clone();
        let what =
            "the data at the end of the log does not match the digest that ZooKeeper wrote into the log";
        let is_wrong = zxid == replay.last && !replay.tree.has_digest(value);
        is_wrong.then(|| FileDamage { path, damage: Damage { offset: None, what: what.into() } })
    }

    /// Reports that the newest log ends before the snapshot.
    pub(super) fn short_log(&self, replay: &Replay) -> Option<FileDamage> {
        let newest = self.logs.last().filter(|_| replay.last == replay.begun)?;
        // The zxid in the log's name counts too, because an export has an empty log that is named after its snapshot.
        let end = newest.zxid.max(replay.skipped);
        // No transaction has the counter 0.
        let needed = if replay.begun as u32 == 0 { replay.highest } else { replay.begun };
        (end < needed).then(|| {
            let what = format!(
                "the log ends with {}, before the snapshot of {}. Check that the newest log was copied, and that the \
                 dataLogDir is the one in zoo.cfg",
                Zxid(end),
                Zxid(replay.begun)
            );
            FileDamage { path: newest.path.clone(), damage: Damage { offset: None, what: what.into() } }
        })
    }

    /// The highest zxid in the name of a file.
    pub(super) fn known_zxid(&self) -> i64 {
        self.snapshots.first().into_iter().chain(self.logs.last()).map(|file| file.zxid).max().unwrap_or(0)
    }
}

/// Reports that a directory has no log. Even a server with only its first snapshot may have a log in another directory,
/// with everything that clients wrote.
pub(super) fn without_log(snapshot: &ZxidFile) -> FileDamage {
    let what = "there is no transaction log for this snapshot. If zoo.cfg has a dataLogDir, pass both folders as \
         DATA_DIR,DATA_LOG_DIR. If it is a backup from /commands/snapshot, pass the file itself";
    FileDamage { path: snapshot.path.clone(), damage: Damage { offset: None, what: what.into() } }
}
