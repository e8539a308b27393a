//! Finds out whether a leader lacks entries that this member knows to be committed.
//!
//! Raft rules that out, unless a disk loses what it has acknowledged: for example, a member starts from an older copy of
//! its disk and helps to elect a leader. This member may then have the only copy of acknowledged writes. So each request
//! of a leader is compared with the committed history before Raft gets it, because Raft would overwrite that history.
//!
//! A conflict is reported only if two committed entries or two elections contradict each other, which no failover can cause.

use std::cmp::Ordering;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use zke_storage::{Disk, HistoryNote, LogId, LogReader, StorageError};
use zke_tree::Origin;

use crate::member::Member;
use crate::raft::log_store;
use crate::replica::Replica;
use crate::types::stored::from_raft;
use crate::types::{RaftEntry, RaftLogId, RaftVote};

type Persist = Box<dyn Fn(&HistoryNote) -> Result<(), StorageError> + Send>;

/// What one request shows of a leader's log.
pub(crate) struct LeaderLog<'a> {
    pub vote: RaftVote,
    pub committed: Option<RaftLogId>,
    /// The entry before `entries`.
    pub previous: Option<RaftLogId>,
    pub entries: &'a [RaftEntry],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Raft may handle the request.
    Compatible,
    /// The request would overwrite committed entries, but the leader has not committed its own yet.
    Undecided,
    Conflict,
}

/// The committed history of this member.
pub(crate) struct History {
    member: Arc<Member>,
    replica: Arc<Replica>,
    /// The note of the previous process. Until a leader answers, the replica has only the newest snapshot.
    noted: HistoryNote,
    /// Returns the entry of the log at an index, unless it is purged or cannot be read.
    entry_at: Box<dyn Fn(u64) -> Option<RaftEntry> + Send + Sync>,
    persist: Mutex<Persist>,
}

impl History {
    /// Reads the note on `disk`. After a conflict, isolates the member and applies its whole log, so that a backup has
    /// every write that may have been acknowledged. Call this before Raft starts.
    pub(crate) fn open<D: Disk>(
        disk: D,
        log: LogReader<D>,
        member: Arc<Member>,
        replica: Arc<Replica>,
    ) -> io::Result<History> {
        let id = member.id();
        let mut noted = HistoryNote::load(&disk, id).map_err(io::Error::other)?;
        let read = move |index: u64| {
            log_store::read(&log, index..index.saturating_add(1), usize::MAX).map(|mut found| found.pop())
        };
        if noted.conflicts {
            member.isolate();
            while let Some(entry) = read(replica.applied().0.map_or(0, |last| last.index + 1))? {
                replica.apply(entry)?;
            }
        } else if let Some(committed) = noted.committed
            && read(committed.index)?.map(|entry| from_raft(entry.log_id)) != Some(committed)
        {
            // The snapshot is newer than the note, or the log is older and has nothing to protect.
            noted = HistoryNote::default();
        }
        let persist: Persist = Box::new(move |note| note.save(&disk, id));
        let entry_at = Box::new(move |index| read(index).ok().flatten());
        Ok(History { member, replica, noted, entry_at, persist: Mutex::new(persist) })
    }

    /// Whether an earlier process found a conflict, so that the replica contains the whole log.
    pub(crate) fn is_final(&self) -> bool {
        self.noted.conflicts
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.replica.last_applied().map(from_raft).max(self.noted.committed)
    }

    pub(crate) fn compare(&self, own_vote: RaftVote, leader: &LeaderLog<'_>) -> Verdict {
        judge(own_vote, self.committed(), &self.entry_at, leader)
    }

    /// Returns commands that a snapshot up to `last` must contain. Its position alone does not show which entries it covers.
    pub(crate) fn commands_before(&self, last: Option<RaftLogId>) -> Vec<(Origin, u64)> {
        // The commands are read first, so that none of them is later than the committed entry.
        let commands = self.replica.summary().marks().chain(self.noted.last_command).collect();
        let is_later = last.map(|last| last.index) >= self.committed().map(|own| own.index);
        if is_later { commands } else { Vec::new() }
    }

    /// Writes the note for the next process. Blocks while the disk works.
    pub(crate) fn record(&self) -> Result<(), StorageError> {
        if self.is_final() {
            return Ok(());
        }
        let persist = self.persist.lock();
        let (applied, committed) = (self.replica.last_command(), self.committed());
        let last_command = if committed > self.noted.committed { applied } else { self.noted.last_command };
        persist(&HistoryNote { committed, last_command, conflicts: self.member.is_isolated() })
    }
}

/// Compares a leader's log with this member's, which is committed up to `committed`. `entry_at` is called only for
/// entries that the leader repeats, and while it has committed only entries of earlier terms.
fn judge(
    own_vote: RaftVote,
    committed: Option<LogId>,
    entry_at: impl Fn(u64) -> Option<RaftEntry>,
    leader: &LeaderLog<'_>,
) -> Verdict {
    let (elected, sender) = (own_vote.leader_id, leader.vote.leader_id);
    if own_vote.committed && elected.term == sender.term && elected.voted_for != sender.voted_for {
        return Verdict::Conflict;
    }
    let Some(own) = committed else { return Verdict::Compatible };
    // After a snapshot was installed, the log may still have uncommitted entries before it.
    let is_own_log = || entry_at(own.index).is_some_and(|entry| from_raft(entry.log_id) == own);
    let contradicts = |id: &RaftLogId| match from_raft(*id).term.cmp(&own.term) {
        Ordering::Equal => false,
        Ordering::Greater => id.index <= own.index,
        Ordering::Less => {
            id.index >= own.index
                || entry_at(id.index).is_some_and(|entry| entry.log_id != *id) && is_own_log()
        }
    };
    // Members that have forgotten a term can use it again, so equal ids do not imply equal entries.
    let repeated = leader.entries.iter().rfind(|entry| entry.log_id.index <= own.index);
    let changed = repeated
        .filter(|sent| entry_at(sent.log_id.index).is_some_and(|entry| entry != **sent) && is_own_log());
    let ids = [leader.committed, leader.previous, repeated.map(|entry| entry.log_id)];
    let differing = ids.into_iter().flatten().filter(contradicts).chain(changed.map(|entry| entry.log_id));
    match differing.map(|id| id.index).min() {
        Some(index) if leader.committed.is_some_and(|committed| index <= committed.index) => {
            Verdict::Conflict
        }
        // Raft refuses a deposed leader itself, and tells it the newer term.
        Some(_) if sender.term >= elected.term => Verdict::Undecided,
        _ => Verdict::Compatible,
    }
}

#[cfg(test)]
mod tests {
    use openraft::impls::EntryPayload;

    use super::Verdict::{Compatible, Conflict, Undecided};
    use super::*;
    use crate::types::{Payload, log_id};

    /// Makes a log from words such as `2a`: the term of an entry, and its content.
    fn log(words: &'static str) -> Vec<RaftEntry> {
        let entry = |(index, word): (u64, &'static str)| RaftEntry {
            log_id: log_id(word[..1].parse().unwrap(), index),
            payload: EntryPayload::Normal(Payload(word.as_bytes().into())),
        };
        (0..).zip(words.split(' ')).map(entry).collect()
    }

    #[test]
    fn only_committed_entries_and_elections_can_conflict() {
        // The leader's term and id, its log, its committed index, and the first index that it sends.
        let cases = [
            ("the same leader", (3, 1), "1 1 3 3 3 3", 4, 1, Compatible),
            ("a successor without the uncommitted entry", (4, 2), "1 1 3 3 4", 4, 4, Compatible),
            ("a restarted successor", (4, 2), "1 1 3 3 4", 0, 1, Compatible),
            ("a deposed leader", (2, 2), "1 1 2 2 2", 1, 3, Compatible),
            ("another history that is not committed yet", (4, 2), "1 1 4", 1, 2, Undecided),
            ("a shorter history", (4, 2), "1 1 4", 2, 3, Conflict),
            ("a longer history", (4, 2), "1 1 4 4 4 4 4", 6, 2, Conflict),
            ("a shorter history in an earlier term", (2, 2), "1 1 2", 2, 3, Conflict),
            ("a longer history in an earlier term", (2, 2), "1 1 2 2 2 2", 5, 6, Conflict),
            ("another leader in the same term", (3, 2), "1 1 3", 1, 3, Conflict),
            ("other entries in the same term", (3, 1), "1 1 3 3x", 3, 2, Conflict),
        ];
        let own = log("1 1 3 3 3");
        for (case, (term, id), words, committed, first, expected) in cases {
            let entries = log(words);
            let leader = LeaderLog {
                vote: RaftVote::new_committed(term, id),
                committed: Some(entries[committed].log_id),
                previous: Some(entries[first - 1].log_id),
                entries: &entries[first..],
            };
            let entry_at = |index: u64| own.get(index as usize).cloned();
            let found =
                judge(RaftVote::new_committed(3, 1), Some(LogId { term: 3, index: 3 }), entry_at, &leader);
            assert_eq!(found, expected, "{case}");
        }
    }

    #[test]
    fn entries_that_a_snapshot_has_superseded_are_not_compared() {
        let (stale, entries, vote) = (log("1 1 1"), log("1 2 2"), RaftVote::new_committed(3, 1));
        let leader = LeaderLog { vote, committed: Some(log_id(2, 2)), previous: None, entries: &entries };
        let entry_at = |index: u64| stale.get(index as usize).cloned();
        assert_eq!(judge(vote, Some(LogId { term: 3, index: 9 }), entry_at, &leader), Compatible);
    }
}
