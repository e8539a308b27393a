//! Runs the log in the calling thread, for a simulation. The simulation decides when a flush ends.
//!
//! As with [`super::LogThread`], new operations are visible at once, and operations that arrive
//! during a flush are included in the next one.

use std::sync::Arc;

use parking_lot::Mutex;

use super::driver::{Done, LogDriver};
use super::writer::NumberedRecord;
use super::{Entry, Log, LogId, LogReader, Vote};
use crate::Disk;

/// A write and its fdatasync. Dropping it without calling it discards the batch, as a crash would.
pub type Flush = Box<dyn FnOnce() + Send>;

/// A function that runs each flush once, immediately or after a simulated delay. It receives the next flush only after
/// the previous one has run.
pub type Pace = Arc<dyn Fn(Flush) + Send + Sync>;

/// Writes with the timing of a simulated disk. Callbacks run during the flush.
pub struct LogInline<D: Disk> {
    shared: Arc<Shared<D>>,
}

struct Shared<D: Disk> {
    state: Mutex<State<D>>,
    pace: Pace,
}

struct State<D: Disk> {
    log: Log<D>,
    /// The callbacks of the operations that are not in a flush yet.
    done: Vec<Done>,
    flushing: bool,
}

/// The operations of one flush.
struct Batch {
    records: Vec<NumberedRecord>,
    done: Vec<Done>,
}

impl<D: Disk> LogInline<D> {
    /// Creates a driver where every operation is durable when its call returns.
    pub fn new(log: Log<D>) -> LogInline<D> {
        LogInline::paced(log, Arc::new(|flush| flush()))
    }

    pub fn paced(log: Log<D>, pace: Pace) -> LogInline<D> {
        let state = Mutex::new(State { log, done: Vec::new(), flushing: false });
        LogInline { shared: Arc::new(Shared { state, pace }) }
    }

    fn run(&self, operation: impl FnOnce(&mut Log<D>), done: Done) {
        let mut state = self.shared.state.lock();
        operation(&mut state.log);
        state.done.push(done);
        drop(state);
        self.shared.flush_pending();
    }
}

impl<D: Disk> Shared<D> {
    /// Starts a flush of the pending operations. If a flush is in progress, the next one starts when it ends.
    fn flush_pending(self: &Arc<Self>) {
        let Some(batch) = self.state.lock().take() else { return };
        let shared = self.clone();
        (self.pace)(Box::new(move || shared.flush(batch)));
    }

    fn flush(self: Arc<Self>, batch: Batch) {
        let result = self.state.lock().log.write(&batch.records);
        // Release the lock first, because the callbacks may submit the next operation.
        batch.done.into_iter().for_each(|done| done(result.clone()));
        self.state.lock().flushing = false;
        self.flush_pending();
    }
}

impl<D: Disk> State<D> {
    fn take(&mut self) -> Option<Batch> {
        if self.flushing || self.done.is_empty() {
            return None;
        }
        self.flushing = true;
        Some(Batch { records: self.log.begin_flush(), done: std::mem::take(&mut self.done) })
    }
}

impl<D: Disk> LogDriver for LogInline<D> {
    type Disk = D;

    const IS_INLINE: bool = true;

    fn append(&self, entries: Vec<Entry>, done: Done) {
        self.run(|log| log.append(&entries), done);
    }

    fn append_here(&self, entries: Vec<Entry>, done: Done) {
        self.append(entries, done);
    }

    fn save_vote(&self, vote: Vote, done: Done) {
        self.run(|log| log.save_vote(vote), done);
    }

    fn truncate_after(&self, after: Option<LogId>, done: Done) {
        self.run(|log| log.truncate_after(after), done);
    }

    fn purge(&self, upto: LogId, done: Done) {
        self.run(|log| log.purge(upto), done);
    }

    fn reader(&self) -> LogReader<D> {
        self.shared.state.lock().log.reader()
    }
}
