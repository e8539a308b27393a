//! The write-ahead log, as openraft uses it.
//!
//! An append returns when the log has accepted it, and reports when it is on disk. A vote is on disk before
//! `save_vote` returns, except for the later note that its candidate has won. Both use the same queue, so they never
//! overtake each other. Every error is fatal for Raft.
//!
//! No call blocks the thread, except for the small appends of a [sole member](crate::raft::sole_member). The queue is
//! limited before Raft gets the entries: see [`crate::log_queue`].

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::{Stream, stream};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{AsyncRuntime, LogState, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;
use zke_net::causes::chain;
use zke_storage::disk::waits;
use zke_storage::{Done, Entry, LogDriver, LogReader, StorageError, Vote};

use crate::raft::placeholders::Placeholders;
use crate::raft::sole_member::{self, SoleMember};
use crate::runtime::flushes::Flushes;
use crate::runtime::worker::Worker;
use crate::types::stored::{from_raft, to_entry, to_raft, to_raft_entry};
use crate::types::{RaftEntry, RaftLogId, RaftVote, TypeConfig};

/// Maximum size of the entries in one replication request, except for a single larger entry. A request must
/// be transferred well within a heartbeat interval on an ordinary network.
const REPLICATION_BYTES_MAX: usize = 1 << 20;

/// The log of this member. Its I/O runs on a separate thread, or in the caller.
pub struct LogStore<L: LogDriver> {
    driver: Arc<L>,
    flushes: Arc<Flushes>,
    sole_member: Arc<SoleMember>,
    placeholders: Arc<Placeholders>,
    /// The last vote for whose flush this process has waited.
    durable_vote: Option<Vote>,
}

impl<L: LogDriver> LogStore<L> {
    pub(crate) fn new(driver: L, flushes: Arc<Flushes>, sole_member: Arc<SoleMember>) -> LogStore<L> {
        LogStore {
            driver: Arc::new(driver),
            flushes,
            sole_member,
            placeholders: Arc::default(),
            durable_vote: None,
        }
    }

    /// Counts an operation as pending until `report` is called.
    fn counted(&self, report: impl FnOnce(Result<(), StorageError>) + Send + 'static) -> Done {
        let begun_ms = self.flushes.begin();
        let flushes = self.flushes.clone();
        Box::new(move |result| {
            flushes.end(begun_ms);
            report(result);
        })
    }

    /// Returns the callback of an operation for which Raft does not wait.
    fn unawaited(&self, operation: &'static str) -> Done {
        // Raft gets the error of the next operation, which does not name the cause.
        self.counted(move |result| {
            if let Err(error) = result {
                tracing::error!(error = chain(&error), "cannot {operation}");
            }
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
        let worker = if L::IS_INLINE { Worker::Inline } else { Worker::pool() };
        LogView { worker, reader: self.driver.reader(), placeholders: self.placeholders.clone() }
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("unsynced-vote") {
            return Ok(());
        }
        let leader = vote.leader_id;
        let vote = Vote { term: leader.term, member: Some(leader.voted_for), committed: vote.committed };
        self.flushes.begin_vote(vote.term);
        // Raft sends and answers no heartbeat while it waits here. The vote for this candidate is already durable, and the
        // result of the election is durable before any entry of the term.
        if vote.committed && self.durable_vote == Some(Vote { committed: false, ..vote }) {
            self.driver.save_vote(vote, self.unawaited("save the result of an election"));
            return Ok(());
        }
        self.durable(|log, done| log.save_vote(vote, done)).await?;
        self.durable_vote = Some(vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<R>>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().inspect(|entry| self.placeholders.on_append(entry));
        let entries: Vec<Entry> = entries.map(to_entry).collect();
        let (flushes, number) = (self.flushes.clone(), self.flushes.begin_append());
        let done = self.counted(move |result| {
            if result.is_ok() {
                flushes.end_append(number);
            }
            callback.io_completed(result.map_err(io::Error::other));
        });
        let small = sole_member::are_small(entries.iter().map(|entry| entry.payload.bytes().len()));
        if small && self.sole_member.is_alone() {
            waits::allow(|| self.driver.append_here(entries, done));
        } else {
            self.driver.append(entries, done);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<RaftLogId>) -> io::Result<()> {
        let after = last_log_id.map(from_raft);
        self.placeholders.on_truncate(after.map_or(0, |after| after.index + 1));
        self.durable(|log, done| log.truncate_after(after, done)).await
    }

    /// Purges the log without waiting until the purge is durable. A crash before that does no harm, and if the log
    /// waits for space, Raft must continue with the snapshot that frees it.
    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        self.driver.purge(from_raft(upto), self.unawaited("purge the log"));
        Ok(())
    }
}

/// Reads the log while it is written.
pub struct LogView<L: LogDriver> {
    reader: LogReader<L::Disk>,
    /// Reads the disk. It reuses its threads, because a start makes several reads for each term in the log.
    worker: Worker,
    placeholders: Arc<Placeholders>,
}

impl<L: LogDriver> LogView<L> {
    /// Reads entries, on another thread if they are not in memory.
    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<RaftEntry>> {
        let entries = match self.reader.cached_entries(range.clone(), bytes_max) {
            Some(entries) => entries,
            None => {
                let reader = self.reader.clone();
                self.worker.run(move || reader.entries(range, bytes_max)).await?.map_err(io::Error::other)?
            }
        };
        entries.into_iter().map(to_raft_entry).collect()
    }
}

impl<R: AsyncRuntime, L: LogDriver> RaftLogReader<TypeConfig<R>> for LogView<L> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<RaftEntry>> {
        self.read(indexes(range), usize::MAX).await
    }

    /// Reads as many entries from `start` on as fit into a replication request.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.read(start..end, REPLICATION_BYTES_MAX).await
    }

    /// Returns [`Placeholders`] for the entries to apply.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<RaftEntry>> + OptionalSend {
        stream::iter(self.placeholders.of(indexes(range)).map(Ok))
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

#[cfg(test)]
pub(crate) mod suite;
