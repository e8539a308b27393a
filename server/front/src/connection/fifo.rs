//! Keeps the requests of one session in order, and decides which may be answered now.
//!
//! Answers are sent in the order of the requests. A read is evaluated after all earlier writes of its session, and
//! before any later one. A connection with nothing outstanding does not need the queue: its reads are evaluated on
//! arrival.
//!
//! The thread that completes a write also answers the cheap reads after it, but only a limited number, so that its
//! other work is not delayed noticeably. Further reads are expensive: they wait for a thread that has time for them,
//! and no later write is proposed until they are answered.
//!
//! This module never evaluates or answers anything itself. It is a data structure without clock, lock or wait, and its
//! owner calls it under the connection's lock.

use std::collections::VecDeque;

/// The requests of one connection, oldest first. `W` is the data for answering a write, and `R` the data for any other
/// request.
#[derive(Debug)]
pub struct Fifo<W, R> {
    waiting: VecDeque<QueuedRequest<W, R>>,
    /// The read barriers that were requested and reached so far, numbered from 1 in the order of their syncs.
    barriers_asked: u64,
    barriers_reached: u64,
    /// Sum of the costs of the cheap reads that wait.
    cheap_cost: usize,
    /// The number of pending expensive reads.
    expensive: u32,
    /// The number of writes that are not applied yet.
    writes: u32,
}

/// Limit on the total cost of pending cheap reads, in bytes to be copied: about 50 microseconds of work. It is enough
/// for dozens of small reads between two writes of a client that does not wait for answers.
pub const CHEAP_COST_MAX: usize = 256 << 10;

#[derive(Debug)]
enum QueuedRequest<W, R> {
    /// A write that was proposed. It completes when it is applied.
    Write(W),
    /// A sync that waits for the read barrier with this number.
    Sync(u64, R),
    /// A read, ping or refusal that waits only for earlier requests.
    Cheap(usize, R),
    /// A read that waits for earlier requests, and is then answered on the connection's own thread.
    Expensive(R),
}

/// The error for an applied write that the connection does not expect. The order of answers can no longer be trusted,
/// so the connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot answer in order: a write was applied that is not the next one of its session")]
pub struct OutOfOrder;

impl<W, R> Default for Fifo<W, R> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            barriers_asked: 0,
            barriers_reached: 0,
            cheap_cost: 0,
            expensive: 0,
            writes: 0,
        }
    }
}

impl<W, R> Fifo<W, R> {
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether a write may be proposed now. It may not while a sync waits for its barrier or an expensive read waits:
    /// the write could be applied before those are answered, and a read between them would see it.
    pub fn takes_writes(&self) -> bool {
        self.barriers_asked == self.barriers_reached && self.expensive == 0
    }

    /// Queues a write that was just proposed. Allowed only while [`takes_writes`](Self::takes_writes) is true.
    pub fn push_write(&mut self, request: W) {
        debug_assert!(self.takes_writes());
        self.writes += 1;
        self.waiting.push_back(QueuedRequest::Write(request));
    }

    /// Queues a read whose answer costs about as much as copying `cost` bytes.
    pub fn push_read(&mut self, request: R, cost: usize) {
        if self.cheap_cost.saturating_add(cost) <= CHEAP_COST_MAX {
            self.cheap_cost += cost;
            self.waiting.push_back(QueuedRequest::Cheap(cost, request));
        } else {
            self.expensive += 1;
            self.waiting.push_back(QueuedRequest::Expensive(request));
        }
    }

    /// Puts an unfinished read back into the queue, as an expensive read. Not allowed while there are
    /// [writes](Self::has_writes).
    pub fn put_back(&mut self, request: R) {
        self.expensive += 1;
        self.waiting.push_front(QueuedRequest::Expensive(request));
    }

    /// Queues a sync and returns the number of the barrier it waits for.
    pub fn push_sync(&mut self, request: R) -> u64 {
        self.barriers_asked += 1;
        self.waiting.push_back(QueuedRequest::Sync(self.barriers_asked, request));
        self.barriers_asked
    }

    /// Records that every barrier up to `number` is reached. Call [`next_ready`](Self::next_ready) afterwards.
    pub fn barrier_reached(&mut self, number: u64) {
        self.barriers_reached = self.barriers_reached.max(number);
    }

    /// Removes and returns the oldest write, which was applied. Call [`next_ready`](Self::next_ready) afterwards.
    ///
    /// # Errors
    /// [`OutOfOrder`] if the oldest request is not a write.
    pub fn complete_write(&mut self) -> Result<W, OutOfOrder> {
        match self.waiting.pop_front() {
            Some(QueuedRequest::Write(request)) => {
                self.writes -= 1;
                self.free_unused();
                Ok(request)
            }
            _ => Err(OutOfOrder),
        }
    }

    /// Takes the next request if it is cheap and nothing before it is outstanding. It must be answered at once.
    pub fn next_ready(&mut self) -> Option<R> {
        let reached = self.barriers_reached;
        let ready = self.waiting.pop_front_if(|front| match front {
            QueuedRequest::Write(_) | QueuedRequest::Expensive(_) => false,
            QueuedRequest::Sync(number, _) => *number <= reached,
            QueuedRequest::Cheap(..) => true,
        })?;
        self.free_unused();
        match ready {
            QueuedRequest::Write(_) | QueuedRequest::Expensive(_) => None,
            QueuedRequest::Sync(_, request) => Some(request),
            QueuedRequest::Cheap(cost, request) => {
                self.cheap_cost -= cost;
                Some(request)
            }
        }
    }

    /// Whether a write waits to be applied. If so, no read before it may be postponed.
    pub fn has_writes(&self) -> bool {
        self.writes > 0
    }

    /// Whether an expensive read is the next to be answered.
    pub fn is_expensive_next(&self) -> bool {
        matches!(self.waiting.front(), Some(QueuedRequest::Expensive(_)))
    }

    /// Takes the next request if it is an expensive read. Call [`next_ready`](Self::next_ready) after its answer.
    pub fn next_expensive(&mut self) -> Option<R> {
        match self.waiting.pop_front_if(|front| matches!(front, QueuedRequest::Expensive(_)))? {
            QueuedRequest::Expensive(request) => {
                self.expensive -= 1;
                Some(request)
            }
            _ => None,
        }
    }

    /// Frees unused memory, and all memory of an empty queue. Most connections have no pending request most of the time.
    fn free_unused(&mut self) {
        if self.waiting.is_empty() {
            self.waiting = VecDeque::new();
        } else {
            zke_tree::shrink_queue(&mut self.waiting);
        }
    }

    /// Removes all requests, because the connection has ended. Returns how many were not answered.
    pub fn clear(&mut self) -> usize {
        let unanswered = self.waiting.len();
        self.waiting.clear();
        self.barriers_reached = self.barriers_asked;
        (self.cheap_cost, self.expensive, self.writes) = (0, 0, 0);
        unanswered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script of words and returns what was answered, in order, after each word. `w1`, `r1`, `p1`, `s1` and the
    /// expensive `e1` are requests that arrive. `done` means that one write was applied, `barrier2` that barrier 2 is
    /// reached, and `time` that a thread has time for one expensive read.
    fn answers(script: &str) -> String {
        let mut fifo = Fifo::default();
        let mut steps = Vec::new();
        for word in script.split(' ') {
            let mut answered = Vec::new();
            match word.split_at(1) {
                ("w", _) if fifo.takes_writes() => fifo.push_write(word),
                ("w", _) => answered.push("held"),
                ("r" | "p", _) => fifo.push_read(word, 1),
                ("e", _) => fifo.push_read(word, usize::MAX),
                ("t", _) => answered.extend(fifo.next_expensive()),
                ("s", _) => drop(fifo.push_sync(word)),
                ("d", "one") => answered.push(fifo.complete_write().unwrap_or("out-of-order")),
                ("b", barrier) => fifo.barrier_reached(barrier["arrier".len()..].parse().unwrap()),
                _ => panic!("no such word: {word}"),
            }
            answered.extend(std::iter::from_fn(|| fifo.next_ready()));
            steps.push(answered.join("+"));
        }
        steps.join(",")
    }

    #[test]
    fn requests_are_answered_in_the_order_they_came() {
        for (script, expected) in [
            ("r1 p2 r3", "r1,p2,r3"),
            ("w1 r2 p3 w4 r5 done done", ",,,,,w1+r2+p3,w4+r5"),
            ("w1 w2 done r3 done", ",,w1,,w2+r3"),
            ("s1 r2 barrier1 r3", ",,s1+r2,r3"),
            ("w1 s2 r3 barrier1 done", ",,,,w1+s2+r3"),
            ("w1 s2 r3 done barrier1", ",,,w1,s2+r3"),
            ("s1 s2 r3 barrier2", ",,,s1+s2+r3"),
            ("s1 r2 s3 barrier1 barrier2", ",,,s1+r2,s3"),
        ] {
            assert_eq!(answers(script), expected, "{script}");
        }
    }

    #[test]
    fn a_write_is_not_proposed_while_a_sync_waits_for_its_barrier() {
        assert_eq!(answers("s1 w2 barrier1 w2 done"), ",held,s1,,w2");
        // A write may be proposed once the barrier is reached, even if the sync still waits for an earlier write.
        assert_eq!(answers("w1 s2 w3 barrier1 w3 done done"), ",,held,,,w1+s2,w3");
    }

    #[test]
    fn expensive_reads_wait_for_a_free_thread_and_block_later_writes() {
        assert_eq!(answers("w1 e2 r3 w4 done time w4 done"), ",,,held,w1,e2+r3,,w4");
        assert_eq!(answers("w1 r2 e3 e4 time done time w5 time w5"), ",,,,,w1+r2,e3,held,e4,");
        assert_eq!(answers("w1 e2 s3 barrier1 w4 done time w4"), ",,,,held,w1,e2+s3,");
    }

    #[test]
    fn many_cheap_reads_are_expensive() {
        let mut fifo = Fifo::default();
        fifo.push_write(0);
        (0..4).for_each(|_| fifo.push_read(0, CHEAP_COST_MAX / 4));
        assert!(fifo.takes_writes());
        fifo.push_read(0, 1);
        assert!(!fifo.takes_writes());
        fifo.complete_write().unwrap();
        assert_eq!(std::iter::from_fn(|| fifo.next_ready()).count(), 4);
        assert!(fifo.is_expensive_next());
        let read = fifo.next_expensive().unwrap();
        fifo.put_back(read);
        assert!(fifo.is_expensive_next() && !fifo.takes_writes());
        fifo.next_expensive().unwrap();
        assert!(fifo.takes_writes() && fifo.is_empty());
    }

    #[test]
    fn a_completion_without_a_pending_write_is_reported_as_out_of_order() {
        assert_eq!(answers("done"), "out-of-order");
        assert_eq!(answers("w1 done done"), ",w1,out-of-order");
    }

    #[test]
    fn clearing_the_queue_returns_the_number_of_unanswered_requests() {
        let mut fifo = Fifo::default();
        fifo.push_write('w');
        fifo.push_read('r', 1);
        fifo.push_sync('s');
        assert_eq!(fifo.clear(), 3);
        assert!(fifo.is_empty() && fifo.takes_writes());
    }
}
