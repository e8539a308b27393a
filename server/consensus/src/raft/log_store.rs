//! The write-ahead log, as openraft uses it.
//!
//! An append returns when the log has accepted it, and reports when it is on disk. A vote is on disk before
//! `save_vote` returns. Both use the same queue, so they never overtake each other. Every error is fatal for
//! Raft.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::{Stream, TryStreamExt as _, stream};
use openraft::impls::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{AsyncRuntime, LogState, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;
use zke_net::causes::chain;
use zke_storage::{Done, Entry, LogDriver, LogId, LogReader, Payload, StorageError, Vote};

use crate::raft::sole_member::{self, SoleMember};
use crate::runtime::flushes::Flushes;
use crate::types::{self, RaftEntry, RaftLogId, RaftVote, TypeConfig, codec, log_id};

/// Maximum size of the entries in one replication request, except for a single larger entry. A request must
/// be transferred well within a heartbeat interval on an ordinary network.
const REPLICATION_BYTES_MAX: usize = 1 << 20;

/// The log of this member. Its I/O runs on a separate thread, or in the caller.
pub struct LogStore<L: LogDriver> {
    driver: Arc<L>,
    flushes: Arc<Flushes>,
    sole_member: Arc<SoleMember>,
}

impl<L: LogDriver> LogStore<L> {
    pub(crate) fn new(driver: L, flushes: Arc<Flushes>, sole_member: Arc<SoleMember>) -> LogStore<L> {
        LogStore { driver: Arc::new(driver), flushes, sole_member }
    }

    /// Counts an operation as pending until `report` is called.
    fn counted(&self, report: impl FnOnce(Result<(), StorageError>) + Send + 'static) -> Done {
        self.flushes.begin();
        let flushes = self.flushes.clone();
        Box::new(move |result| {
            flushes.end();
            report(result);
        })
    }

    /// Runs one operation and waits until it is durable.
    async fn durable(&self, operation: impl FnOnce(&L, Done)) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        let report = self.counted(move |result| {
            // Sending fails only while Raft shuts down.
            let _ = done.send(result);
        });
        operation(&self.driver, report);
        durable.await.map_err(|_| io::Error::other("the log's thread died"))?.map_err(io::Error::other)
    }
}

impl<R: AsyncRuntime, L: LogDriver> RaftLogStorage<TypeConfig<R>> for LogStore<L> {
    type LogReader = LogView<L>;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<R>>> {
        let reader = self.driver.reader();
        Ok(LogState {
            last_purged_log_id: reader.purged().map(to_raft),
            last_log_id: reader.last().map(to_raft),
        })
    }

    async fn get_log_reader(&mut self) -> LogView<L> {
        LogView { reader: self.driver.reader() }
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("unsynced-vote") {
            return Ok(());
        }
        let leader = vote.leader_id;
        let vote = Vote { term: leader.term, member: Some(leader.voted_for), committed: vote.committed };
        self.durable(|log, done| log.save_vote(vote, done)).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().map(to_entry).collect();
        let done = self.counted(move |result| callback.io_completed(result.map_err(io::Error::other)));
        let small = sole_member::are_small(entries.iter().map(|entry| entry.payload.bytes().len()));
        if small && self.sole_member.is_alone() {
            self.driver.append_here(entries, done);
        } else {
            self.driver.append(entries, done);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<RaftLogId>) -> io::Result<()> {
        let after = last_log_id.map(from_raft);
        self.durable(|log, done| log.truncate_after(after, done)).await
    }

    /// Purges the log without waiting until the purge is durable. A crash before that does no harm, and if the log
    /// waits for space, Raft must continue with the snapshot that frees it.
    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        // Raft gets the error of the next operation, which does not name the cause.
        let done = self.counted(|result| {
            if let Err(error) = result {
                tracing::error!(error = chain(&error), "cannot purge the log");
            }
        });
        self.driver.purge(from_raft(upto), done);
        Ok(())
    }
}

/// Reads the log while it is written.
pub struct LogView<L: LogDriver> {
    reader: LogReader<L::Disk>,
}

impl<L: LogDriver> LogView<L> {
    /// Reads as many entries from the start of `range` as fit into a replication request.
    async fn first_of<R: AsyncRuntime>(&self, range: Range<u64>) -> io::Result<Vec<RaftEntry>> {
        if L::IS_INLINE || self.reader.is_in_memory(range.start) {
            return read(&self.reader, range, REPLICATION_BYTES_MAX);
        }
        // Heartbeats must not wait for the disk.
        let reader = self.reader.clone();
        R::spawn_blocking(move || read(&reader, range, REPLICATION_BYTES_MAX)).await?
    }
}

impl<R: AsyncRuntime, L: LogDriver> RaftLogReader<TypeConfig<R>> for LogView<L> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<RaftEntry>> {
        read(&self.reader, indexes(range), usize::MAX)
    }

    /// Returns nothing if the entry at `start` is purged. openraft would send the later entries without a check, and the
    /// gap would stop the follower.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        let entries = self.first_of::<R>(start..end).await?;
        let has_gap = entries.first().is_some_and(|first| first.log_id.index != start);
        Ok(if has_gap { Vec::new() } else { entries })
    }

    /// Reads the entries to apply in parts, because after a start they can take gigabytes. None of them is purged
    /// meanwhile: Raft purges only what an applied state contains.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<RaftEntry>> + OptionalSend {
        let (view, Range { start, end }) = (&*self, indexes(range));
        let parts = stream::try_unfold(start, move |start| async move {
            let entries = if start < end { view.first_of::<R>(start..end).await? } else { Vec::new() };
            let next = entries.last().map(|last| last.log_id.index + 1);
            io::Result::Ok(next.map(|next| (stream::iter(entries.into_iter().map(Ok)), next)))
        });
        parts.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        let Some(vote) = self.reader.vote() else { return Ok(None) };
        let member = vote.member.ok_or_else(|| io::Error::other("the stored vote has no member id"))?;
        Ok(Some(match vote.committed {
            true => RaftVote::new_committed(vote.term, member),
            false => RaftVote::new(vote.term, member),
        }))
    }
}

fn indexes(range: impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

pub(crate) fn read<D: zke_storage::Disk>(
    reader: &LogReader<D>,
    range: Range<u64>,
    bytes_max: usize,
) -> io::Result<Vec<RaftEntry>> {
    let entries = reader.entries(range, bytes_max).map_err(io::Error::other)?;
    entries.into_iter().map(to_raft_entry).collect()
}

fn to_raft(id: LogId) -> RaftLogId {
    log_id(id.term, id.index)
}

pub(crate) fn from_raft(id: RaftLogId) -> LogId {
    LogId { term: codec::term_of(&id), index: id.index }
}

fn to_entry(entry: RaftEntry) -> Entry {
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(proposal) => Payload::Proposal(proposal.0),
        EntryPayload::Membership(membership) => Payload::Membership(codec::encode_membership(&membership)),
    };
    Entry { id: from_raft(entry.log_id), payload }
}

fn to_raft_entry(entry: Entry) -> io::Result<RaftEntry> {
    let payload = match entry.payload {
        Payload::Blank => EntryPayload::Blank,
        Payload::Proposal(bytes) => EntryPayload::Normal(types::Payload(bytes)),
        Payload::Membership(bytes) => {
            EntryPayload::Membership(codec::decode_membership(bytes).map_err(io::Error::other)?)
        }
    };
    Ok(RaftEntry { log_id: to_raft(entry.id), payload })
}

#[cfg(test)]
pub(crate) mod suite;

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use openraft_rt_tokio::TokioRuntime;
    use zke_storage::{Log, LogOptions, LogThread, SimDisk};
    use zke_tree::MemberId;

    use super::*;

    #[tokio::test]
    async fn entries_to_apply_are_read_in_parts() {
        let options =
            LogOptions { segment_bytes: 2 << 20, tail_cache_bytes: 0, ..LogOptions::new(MemberId(1)) };
        let (mut log, _) = Log::open(SimDisk::new(1), options).unwrap();
        let mut view = LogView::<LogThread<SimDisk>> { reader: log.reader() };
        let payload = Payload::Proposal(vec![7; REPLICATION_BYTES_MAX / 3].into());
        let mut append = |indexes: Range<u64>| {
            let entry = |index| Entry { id: LogId { term: 1, index }, payload: payload.clone() };
            log.append(&indexes.map(entry).collect::<Vec<_>>());
            log.flush().unwrap();
        };
        append(0..5);
        let entries = RaftLogReader::<TypeConfig<TokioRuntime>>::entries_stream(&mut view, 1..8).await;
        let mut indexes = pin!(entries.map_ok(|entry| entry.log_id.index));
        assert_eq!(indexes.try_next().await.unwrap(), Some(1));
        // If the stream had read everything in advance, it would miss these entries.
        append(5..9);
        assert_eq!(indexes.try_collect::<Vec<_>>().await.unwrap(), [2, 3, 4, 5, 6, 7]);
    }

    #[tokio::test]
    async fn replication_gets_no_entries_after_a_gap() {
        let options = LogOptions { segment_bytes: 64 << 10, ..LogOptions::new(MemberId(1)) };
        let (mut log, _) = Log::open(SimDisk::new(1), options).unwrap();
        let id = |index| LogId { term: 1, index };
        log.append(&[0, 1, 2, 3, 4].map(|index| Entry { id: id(index), payload: Payload::Blank }));
        log.purge(id(2));
        log.flush().unwrap();
        let mut view = LogView::<LogThread<SimDisk>> { reader: log.reader() };
        for (start, count) in [(2, 0), (3, 2)] {
            let read =
                RaftLogReader::<TypeConfig<TokioRuntime>>::limited_get_log_entries(&mut view, start, 5);
            assert_eq!(read.await.unwrap().len(), count, "from {start}");
        }
    }
}
