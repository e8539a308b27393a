//! Runs the log in a separate thread. Operations that arrive during one fdatasync are included in
//! the next one.
//!
//! If the volume is full and the reserve is used up, the thread waits before it writes records that
//! need a new segment. A purge that arrives in the meantime is done at once, because it frees
//! segments. A failed write or fsync is never repeated.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::driver::{Done, LogDriver};
use super::record::Record;
use super::view::View;
use super::writer::{NumberedRecord, Writer};
use super::{Entry, Log, LogId, LogReader, Vote, zeros};
use crate::{Disk, DiskFile, StorageError};

/// The interval for checking whether a full volume has space again. It is short enough not to be
/// noticed, and long enough that repeatedly creating and removing a part of a segment costs little.
const FULL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs a [`Log`] that any thread can use. Dropping it waits until all operations are durable or
/// have failed.
///
/// Callbacks run on the log's thread and must be short. The callback of a refused operation runs in the call itself.
pub struct LogThread<D: Disk> {
    queue: Arc<Queue>,
    /// The writer of the segment files. It is locked only by the thread that has set [`WriteQueue::writing`] or, while
    /// that flag is not set, by the holder of the queue's lock. No thread ever waits for this lock.
    writer: Arc<Mutex<Writer<D>>>,
    view: Arc<View<D::File>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Queue {
    state: Mutex<WriteQueue>,
    work: Condvar,
    /// Notified when the log is closed or purged. It is separate from `work`, because a thread that
    /// waits for disk space cannot process other operations.
    urgent: Condvar,
}

#[derive(Default)]
struct WriteQueue {
    records: Vec<NumberedRecord>,
    done: Vec<Report>,
    /// Whether a batch is being written, by the log's thread or by a caller. New operations are
    /// written after it.
    writing: bool,
    /// Whether the log's thread must call [`Writer::review_zeros`]. This counts as an operation.
    is_review_due: bool,
    /// Whether an operation was refused as out of order, which means that the callers' view of the log is wrong.
    refused: bool,
    closed: bool,
}

/// The callback of an operation.
struct Report {
    /// The number of records that must be durable before the callback.
    records: usize,
    done: Done,
}

impl<D: Disk> LogThread<D> {
    /// Starts the thread. Operations that `log` has not flushed yet are flushed first.
    pub fn spawn(log: Log<D>) -> io::Result<LogThread<D>> {
        let Log { mut writer, view, pending, refused, .. } = log;
        writer.use_background();
        let queue = Arc::new(Queue::default());
        {
            let mut waiting = queue.state.lock();
            waiting.records = pending;
            waiting.refused = refused.is_some();
        }
        let writer = Arc::new(Mutex::new(writer));
        let thread = std::thread::Builder::new().name("log".to_owned()).spawn({
            let (queue, writer, view) = (queue.clone(), writer.clone(), view.clone());
            move || run(&writer, &view, &queue)
        })?;
        Ok(LogThread { queue, writer, view, thread: Some(thread) })
    }

    /// Queues an operation for the log's thread.
    fn submit(
        &self,
        change: impl FnOnce(&View<D::File>) -> Result<Vec<NumberedRecord>, StorageError>,
        done: Done,
    ) {
        if self.accept(change, done) {
            self.queue.work.notify_one();
        }
    }

    /// Updates the view and queues the records under one lock, so that both have the same order.
    /// Returns true if no write is in progress, so the log's thread must be woken.
    fn accept(
        &self,
        change: impl FnOnce(&View<D::File>) -> Result<Vec<NumberedRecord>, StorageError>,
        done: Done,
    ) -> bool {
        let mut waiting = self.queue.state.lock();
        let records = if waiting.refused { Err(StorageError::Poisoned) } else { change(&self.view) };
        match records {
            Ok(records) => {
                waiting.records.extend(records);
                let records = waiting.records.len();
                waiting.done.push(Report { records, done });
                !waiting.writing
            }
            Err(refused) => {
                waiting.refused = true;
                drop(waiting);
                done(Err(refused));
                false
            }
        }
    }

    /// Writes the pending records in the calling thread. Does nothing if a write is in progress, because the writing
    /// thread picks them up. If a new segment or a review is needed, leaves the work to the log's thread.
    fn write_here(&self) {
        let mut waiting = self.queue.state.lock();
        if waiting.writing {
            return;
        }
        let mut writer = self.writer.lock();
        if waiting.is_review_due || writer.fitting(&waiting.records) < waiting.records.len() {
            self.queue.work.notify_one();
            return;
        }
        let Some(batch) = waiting.take(&self.view) else { return };
        drop(waiting);
        let result = writer.write(&batch.records, &self.view);
        drop(writer);
        batch.answer(result);
        let mut waiting = self.queue.state.lock();
        waiting.writing = false;
        if !waiting.is_empty() {
            self.queue.work.notify_one();
        }
    }
}

impl WriteQueue {
    fn is_empty(&self) -> bool {
        self.records.is_empty() && self.done.is_empty() && !self.is_review_due
    }

    /// Takes all pending operations and marks a write as in progress. The caller must clear that
    /// mark. Returns `None` if there are no operations, or if a write is already in progress.
    fn take(&mut self, view: &View<impl DiskFile>) -> Option<WriteQueue> {
        if self.writing || self.is_empty() {
            return None;
        }
        view.begin_flush();
        let WriteQueue { refused, closed, .. } = *self;
        Some(std::mem::replace(self, WriteQueue { writing: true, refused, closed, ..WriteQueue::default() }))
    }

    fn answer(self, result: Result<(), StorageError>) {
        for report in self.done {
            (report.done)(result.clone());
        }
    }

    /// Calls the callbacks whose records are among the first `written`.
    fn answer_written(&mut self, written: usize) {
        let count = self.done.partition_point(|report| report.records <= written);
        for report in self.done.drain(..count) {
            (report.done)(Ok(()));
        }
    }
}

fn run<D: Disk>(writer: &Mutex<Writer<D>>, view: &View<D::File>, queue: &Queue) {
    let _answers = AnswerPendingOnDrop(queue);
    let (begun, mut needs_review) = (Instant::now(), true);
    let mut waiting = queue.state.lock();
    loop {
        match waiting.take(view) {
            Some(mut batch) => {
                drop(waiting);
                let result = write(&mut writer.lock(), &mut batch, view, queue);
                batch.answer(result);
                needs_review = writer.lock().review_zeros(begun.elapsed());
                waiting = queue.state.lock();
                waiting.writing = false;
            }
            None if waiting.closed => return,
            None if needs_review => {
                waiting.is_review_due |= queue.work.wait_for(&mut waiting, zeros::PERIOD).timed_out();
            }
            None => queue.work.wait(&mut waiting),
        }
    }
}

/// Writes segment by segment, and ensures that there is space before each new segment. Reports durable records before
/// waiting for space. Otherwise they could not be applied, and no snapshot could free space.
fn write<D: Disk>(
    writer: &mut Writer<D>,
    batch: &mut WriteQueue,
    view: &View<D::File>,
    queue: &Queue,
) -> Result<(), StorageError> {
    if batch.records.is_empty() && !batch.done.is_empty() {
        return writer.write(&[], view);
    }
    let mut written = 0;
    while written < batch.records.len() {
        let mut count = writer.fitting(&batch.records[written..]);
        if count == 0 {
            batch.answer_written(written);
            wait_for_space(writer, &batch.records[written..], view, queue).inspect_err(|_| writer.stop())?;
            count = 1;
        }
        let begun = Instant::now();
        writer.write(&batch.records[written..written + count], view)?;
        writer.add_flush_time(begun.elapsed());
        written += count;
    }
    Ok(())
}

/// Waits until there is a segment for the first record of `rest`. If the log is closed meanwhile, `rest` is not
/// written.
fn wait_for_space<D: Disk>(
    writer: &mut Writer<D>,
    rest: &[NumberedRecord],
    view: &View<D::File>,
    queue: &Queue,
) -> Result<(), StorageError> {
    loop {
        let reserved = writer.reserve(&rest[0].record);
        let full = matches!(&reserved, Err(error) if error.is_full());
        view.set_full(full);
        if !full {
            return reserved;
        }
        let purge = {
            let waiting = queue.state.lock();
            if waiting.closed {
                return reserved;
            }
            first_purge(rest.iter().chain(&waiting.records))
        };
        if let Some(upto) = purge
            && writer.purge_ahead(upto, view)?
        {
            continue;
        }
        let mut waiting = queue.state.lock();
        if !waiting.closed {
            queue.urgent.wait_for(&mut waiting, FULL_INTERVAL);
        }
    }
}

/// The newest purge that can be done before the other operations in `records`. Purges after a truncation are ignored,
/// because their indexes refer to new entries, not to those on disk.
fn first_purge<'a>(records: impl Iterator<Item = &'a NumberedRecord>) -> Option<LogId> {
    let same_log = records.take_while(|given| !matches!(given.record, Record::TruncateAfter(_)));
    let purges = same_log.filter_map(|given| match given.record {
        Record::Purge(upto) => Some(upto),
        _ => None,
    });
    purges.last()
}

/// A guard that answers all pending operations when the thread ends or panics, so that no caller waits forever.
struct AnswerPendingOnDrop<'a>(&'a Queue);

impl Drop for AnswerPendingOnDrop<'_> {
    fn drop(&mut self) {
        let rest = std::mem::replace(
            &mut *self.0.state.lock(),
            WriteQueue { refused: true, ..WriteQueue::default() },
        );
        rest.answer(Err(StorageError::Poisoned));
    }
}

impl<D: Disk> LogDriver for LogThread<D> {
    type Disk = D;

    const IS_INLINE: bool = false;

    fn append(&self, entries: Vec<Entry>, done: Done) {
        self.submit(|view| view.append(&entries), done);
    }

    fn append_here(&self, entries: Vec<Entry>, done: Done) {
        if self.accept(|view| view.append(&entries), done) {
            self.write_here();
        }
    }

    fn save_vote(&self, vote: Vote, done: Done) {
        self.submit(|view| view.save_vote(vote), done);
    }

    fn truncate_after(&self, after: Option<LogId>, done: Done) {
        self.submit(|view| view.truncate_after(after), done);
    }

    fn purge(&self, upto: LogId, done: Done) {
        self.submit(|view| view.purge(upto), done);
        self.queue.urgent.notify_one();
    }

    fn reader(&self) -> LogReader<D> {
        LogReader { view: self.view.clone() }
    }
}

impl<D: Disk> Drop for LogThread<D> {
    /// Stops the log's thread. No caller can be writing now, because a writing caller holds a handle.
    fn drop(&mut self) {
        self.queue.state.lock().closed = true;
        self.queue.work.notify_one();
        self.queue.urgent.notify_one();
        if let Some(thread) = self.thread.take()
            // A callback may drop the last handle. The thread then ends by itself.
            && thread.thread().id() != std::thread::current().id()
        {
            let _ = thread.join();
        }
    }
}
