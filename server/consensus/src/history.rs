//! The committed history of this member, and its comparison with that of others.
//!
//! Raft assumes that a disk keeps what it has acknowledged. Members that start from older copies of their disks can elect
//! a leader that lacks committed entries, and another member may then have the only copy of acknowledged writes. One rule
//! protects them: **a leader leads only members whose history it contains.** It compares the member's [`Outline`] with its
//! log before it sends a request. If it lacks a part, then:
//!
//! - If a quorum still confirms it, there is a *conflict*. The member is isolated permanently, and keeps its disk.
//! - If the member has a later vote, this is an ordinary deposed leader.
//! - Otherwise there is a *dispute*. Both report it and can be backed up, until a quorum decides.
//!
//! Without an old disk, only the second case occurs: a leader has all entries that were committed up to its term.
//!
//! A member that knows its disk to be a copy does not help to elect such a leader: see [`claim`].

pub(crate) mod claim;
mod dispute;
mod entries;
pub(crate) mod frames;
pub(crate) mod outline;
mod pending;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use zke_storage::{Disk, Entry, HistoryNote, LogId, Payload, StorageError};
use zke_tree::{Origin, Proposal};

use self::claim::Claim;
use self::dispute::Dispute;
use self::entries::Entries;
use self::outline::{Log, Outline, Sample};
use self::pending::Pending;
use crate::member::Member;
use crate::replica::Replica;
use crate::runtime::clock::Clock;
use crate::runtime::worker::Worker;
use crate::space::log_room::LogRoom;
use crate::types::stored::{from_raft, to_raft_entry};

/// Maximum number of commands in an outline, which makes it 100 kB long. There is one for each start of a member.
const COMMANDS_MAX: usize = 4_096;
/// Maximum size of the entries that are read at a time. Heartbeats may have to wait meanwhile.
const READ_BYTES_MAX: usize = 4 << 20;

type Persist = Box<dyn Fn(&HistoryNote) -> Result<(), StorageError> + Send>;

pub(crate) struct History {
    pub(crate) claim: Claim,
    member: Arc<Member>,
    replica: Arc<Replica>,
    log: Arc<LogRoom>,
    clock: Arc<dyn Clock>,
    /// The note of the previous process. Until a leader answers, the replica may have only the newest snapshot.
    noted: HistoryNote,
    persist: Mutex<Persist>,
    dispute: Mutex<Dispute>,
    worker: Worker,
}

impl History {
    /// Reads the note on `disk`. After a conflict, isolates the member and applies its whole log, so that a backup has
    /// every write that may have been acknowledged. Call this before Raft starts.
    pub(crate) fn open<D: Disk>(
        disk: D,
        log: Arc<LogRoom>,
        member: Arc<Member>,
        replica: Arc<Replica>,
        clock: Arc<dyn Clock>,
        worker: Worker,
    ) -> io::Result<History> {
        let id = member.id();
        let mut noted = HistoryNote::load(&disk, id).map_err(io::Error::other)?;
        if noted.conflicts {
            member.isolate();
            apply_log(&log, &replica, u64::MAX)?;
        } else if let Some(committed) = noted.committed
            && entry_at(&log, committed.index).map_err(io::Error::other)?.map(|entry| entry.id)
                != Some(committed)
        {
            // The snapshot is newer than the note, or the log is older and has nothing to protect.
            noted = HistoryNote::default();
        }
        let claim = Claim::open(disk.clone(), worker.clone()).map_err(io::Error::other)?;
        let persist: Persist = Box::new(move |note| note.save(&disk, id));
        Ok(History {
            claim,
            member,
            replica,
            log,
            clock,
            noted,
            persist: Mutex::new(persist),
            dispute: Mutex::default(),
            worker,
        })
    }

    /// Applies the entries that the previous process has noted as committed. Call this before Raft starts.
    pub(crate) fn replay(&self) -> io::Result<()> {
        self.noted.committed.map_or(Ok(()), |last| apply_log(&self.log, &self.replica, last.index + 1))
    }

    /// Whether an earlier process found a conflict, so that the replica contains the whole log.
    pub(crate) fn is_final(&self) -> bool {
        self.noted.conflicts
    }

    /// The last entry that is known to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.replica.last_applied().map(from_raft).max(self.noted.committed)
    }

    /// Returns the last committed command of each origin, and then an index that includes them all.
    pub(crate) fn commands(&self) -> (Vec<(Origin, u64)>, Option<LogId>) {
        let marks: Vec<_> = self.replica.summary().marks().collect();
        let latest = self.noted.last_command.into_iter().chain(self.replica.last_command());
        (latest.chain(marks).take(COMMANDS_MAX).collect(), self.committed())
    }

    pub(crate) async fn outline(self: &Arc<Self>) -> io::Result<Outline> {
        let outline = |history: &History, entries: &Entries<'_>| {
            let (commands, committed) = history.commands();
            let samples = history.own_log(entries).samples(committed);
            // A leader may replace entries meanwhile, and no old command may come before a new sample.
            let pending = history.pending(entries);
            Outline {
                incarnation: history.member.origin().incarnation,
                committed: committed.map(|committed| committed.index),
                samples,
                commands,
                pending,
            }
        };
        self.read(outline).await
    }

    /// Returns the first unapplied commands. It reads at most `READ_BYTES_MAX`, because a comparison has a deadline.
    fn pending(&self, entries: &Entries<'_>) -> Vec<Pending> {
        let unapplied = self.replica.applied_index() + 1..self.log.last().map_or(0, |last| last.index + 1);
        let marks: BTreeMap<Origin, u64> = self.replica.summary().marks().collect();
        let entries = if unapplied.is_empty() { Vec::new() } else { entries.read(unapplied, READ_BYTES_MAX) };
        let mark = |origin: Origin| marks.get(&origin).copied().unwrap_or(0);
        Pending::among(entries.into_iter().filter_map(sequences_of), mark)
    }

    /// Whether this member, which leads in `term`, has the history of another member.
    pub(crate) async fn contains(self: &Arc<Self>, term: u64, other: Outline) -> io::Result<bool> {
        let contains = move |history: &History, entries: &Entries<'_>| {
            let log = history.own_log(entries);
            log.contains(term, &other, || history.has_commands(entries, &other))
                && log.purged.is_none_or(|purged| history.has_pending(purged, &other))
        };
        self.read(contains).await
    }

    /// Runs `read` with the entries in memory. If it needs others, runs it again on a thread that may wait for the disk.
    async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl Fn(&History, &Entries<'_>) -> T + Send + 'static,
    ) -> io::Result<T> {
        {
            let entries = Entries::in_memory(&self.log);
            let result = read(self, &entries);
            if !entries.has_missed() {
                return Ok(result);
            }
        }
        let history = self.clone();
        self.worker.run(move || read(&history, &Entries::on_disk(&history.log))).await
    }

    fn own_log(&self, entries: &Entries<'_>) -> Log<impl Fn(u64) -> Option<Sample>> {
        let sample_at = |index: u64| entries.read(index..index.saturating_add(1), 0).first().map(Sample::of);
        // After a snapshot was installed, the log may still have uncommitted entries before it.
        let is_superseded =
            |applied: &LogId| sample_at(applied.index).is_none_or(|sample| sample.id != *applied);
        let purged = self.replica.last_applied().map(from_raft).filter(is_superseded).max(self.log.purged());
        let last = self.log.last().into_iter().chain(purged).map(|last| last.index).max();
        Log { purged, end: last.map_or(0, |last| last + 1), sample_at }
    }

    /// Whether the state and the log have the commands of an outline. True if too much of the log is not applied yet.
    fn has_commands(&self, entries: &Entries<'_>, other: &Outline) -> bool {
        // The summary changes before the index does.
        let unapplied =
            self.replica.applied_index() + 1..other.committed.map_or(0, |index| index.saturating_add(1));
        let mut logged = BTreeMap::<Origin, u64>::new();
        if !unapplied.is_empty() {
            let entries = entries.read(unapplied.clone(), READ_BYTES_MAX);
            if entries.len() as u64 != unapplied.end - unapplied.start {
                return true;
            }
            for (_, origin, sequences) in entries.into_iter().filter_map(sequences_of) {
                let end = logged.entry(origin).or_default();
                *end = (*end).max(sequences.end);
            }
        }
        let applied = self.replica.summary();
        other.commands.iter().all(|(origin, sequence)| {
            applied.has_command(*origin, *sequence) || logged.get(origin).is_some_and(|end| sequence < end)
        })
    }

    /// Whether the state has the uncommitted commands of an outline that must be in the purged entries.
    fn has_pending(&self, purged: LogId, other: &Outline) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("pending-commands-ignored")
            || zke_tree::fault::is_on("rival-writes-ignored")
        {
            return true;
        }
        // The log can be purged before a received snapshot is in the state.
        let (applied, summary) = (self.replica.applied_index(), self.replica.summary());
        (other.pending.iter())
            .filter(|command| command.entry.index <= applied && command.is_within(purged, &other.samples))
            .all(|command| summary.has_command(command.origin, command.sequence))
    }

    /// Whether an entry with this id cannot be in one log with the committed ones.
    pub(crate) fn excludes(&self, id: LogId) -> bool {
        self.committed().is_some_and(|own| match id.term.cmp(&own.term) {
            Ordering::Equal => false,
            Ordering::Greater => id.index <= own.index,
            Ordering::Less => id.index >= own.index,
        })
    }

    /// Returns the index of the first entry in the log whose term is above `term`.
    pub(crate) async fn first_after_term(self: &Arc<Self>, term: u64) -> io::Result<Option<u64>> {
        let find = move |history: &History, entries: &Entries<'_>| {
            let last = history.log.last().filter(|last| last.term > term)?;
            let first = history.log.purged().map_or(0, |purged| purged.index + 1);
            (first <= last.index).then(|| history.own_log(entries).start_of(term + 1, first..last.index + 1))
        };
        self.read(find).await
    }

    /// Called when this member has met another history, and no quorum has decided between them.
    pub(crate) fn on_dispute(&self) {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("silent-dispute") {
            return;
        }
        self.dispute.lock().on_meeting(self.clock.boot_ms());
    }

    /// Called while this member follows a leader with a quorum.
    pub(crate) fn end_dispute(&self) {
        *self.dispute.lock() = Dispute::default();
    }

    pub(crate) fn is_disputed(&self) -> bool {
        self.dispute.lock().has_lasted(self.clock.boot_ms())
    }

    /// Whether this member's replica contains its whole log.
    pub(crate) fn is_applied(&self) -> bool {
        self.log.last().is_none_or(|last| last.index <= self.replica.applied_index())
    }

    /// Applies this member's whole log to a replica that Raft does not use.
    pub(crate) fn apply_to(&self, replica: &Replica) -> io::Result<()> {
        apply_log(&self.log, replica, u64::MAX)
    }

    /// Like [`History::record`], for a thread that must not wait for the disk.
    pub(crate) async fn record_on_worker(self: Arc<Self>) -> io::Result<()> {
        let worker = self.worker.clone();
        worker.run(move || self.record()).await?.map_err(io::Error::other)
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

fn entry_at(log: &LogRoom, index: u64) -> Result<Option<Entry>, StorageError> {
    Ok(log.entries(index..index.saturating_add(1), usize::MAX)?.pop())
}

/// Returns the sequence numbers of the commands in an entry, with its id and their origin.
fn sequences_of(entry: Entry) -> Option<(LogId, Origin, Range<u64>)> {
    let Payload::Proposal(encoded) = entry.payload else { return None };
    // Apply reports an entry that cannot be decoded.
    let Proposal { origin, first_sequence, commands, .. } = Proposal::decode(encoded).ok()?;
    Some((entry.id, origin, first_sequence..first_sequence.saturating_add(commands.len() as u64)))
}

/// Applies the entries of the log before the index `end`.
fn apply_log(log: &LogRoom, replica: &Replica, end: u64) -> io::Result<()> {
    loop {
        let next = replica.last_applied().map_or(0, |last| last.index + 1);
        let entries = log.entries(next..end.max(next), READ_BYTES_MAX).map_err(io::Error::other)?;
        if entries.first().is_none_or(|first| first.id.index != next) {
            return Ok(());
        }
        entries.into_iter().try_for_each(|entry| replica.apply(to_raft_entry(entry)?))?;
    }
}
