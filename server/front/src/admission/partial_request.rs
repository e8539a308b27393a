//! Limits the memory of requests that have arrived only in part.
//!
//! Each can grow to `jute.maxbuffer`, so clients that stop in the middle of a request could fill the memory from many
//! connections. A long request reserves its whole length, so that it can be completed whatever others send. Without
//! room, long requests wait for it, and the connection of a request that is not complete after a while is closed.

use std::time::Duration;

use zke_consensus::AsyncRuntime;
use zke_consensus::runtime::clock::Instant;

use crate::telemetry::stats::Stats;

/// Memory that each connection may always use. Most requests are shorter.
const SHARE_BYTES: usize = 16 << 10;
/// Memory for all connections together: 64 of the longest requests at the default of `jute.maxbuffer`.
const ALL_MAX_BYTES: u64 = 64 << 20;
/// Time limit for a request to arrive while other requests need the memory. A megabyte takes 0.5 s at 16 Mbit/s.
const TIME_LIMIT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The request that one connection is sending.
pub struct PartialRequest<'a, R: AsyncRuntime> {
    stats: &'a Stats,
    /// The announced length of the request, or 0 until the request exceeds `SHARE_BYTES`.
    bytes: usize,
    is_reserved: bool,
    begun: R::Instant,
    time_limit: Duration,
}

impl<'a, R: AsyncRuntime> PartialRequest<'a, R> {
    pub fn new(stats: &'a Stats) -> Self {
        Self { stats, bytes: 0, is_reserved: false, begun: R::Instant::now(), time_limit: TIME_LIMIT }
    }

    /// Records the bytes of an incomplete request, which begin with its length. `is_new` means that other requests were
    /// completed since the last call.
    pub fn set(&mut self, arrived: &[u8], is_new: bool) {
        if is_new {
            self.release();
        }
        if let Some(length) = arrived.first_chunk().filter(|_| self.bytes == 0 && arrived.len() > SHARE_BYTES)
        {
            (self.bytes, self.begun) = (u32::from_be_bytes(*length) as usize, R::Instant::now());
        }
    }

    /// Waits until more of the request may be read. Returns false if the connection has to end.
    pub async fn has_room(&mut self) -> bool {
        while self.bytes > 0 && !self.is_reserved {
            if !self.is_full() {
                self.stats.half_sent_bytes.add(self.bytes as u64);
                // The time spent waiting for memory does not count towards the sender's time limit.
                (self.is_reserved, self.begun) = (true, R::Instant::now());
            } else if self.begun.elapsed() >= self.time_limit {
                return false;
            } else {
                Box::pin(R::sleep(CHECK_INTERVAL)).await;
            }
        }
        true
    }

    /// Returns when the request has exceeded its time limit while other requests need the memory.
    pub async fn overdue(&self) {
        if self.bytes == 0 {
            return std::future::pending().await;
        }
        // The future is boxed, because this wait is rare. Otherwise every connection would reserve memory for a timer.
        Box::pin(async {
            R::sleep_until(self.begun + self.time_limit).await;
            while !self.is_full() {
                R::sleep(CHECK_INTERVAL).await;
            }
        })
        .await;
    }

    /// Ends the reservation, if there is one.
    pub fn release(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        if std::mem::take(&mut self.is_reserved) {
            self.stats.half_sent_bytes.sub(bytes as u64);
        }
    }

    fn is_full(&self) -> bool {
        self.stats.half_sent_bytes.get() >= ALL_MAX_BYTES
    }
}

impl<R: AsyncRuntime> Drop for PartialRequest<'_, R> {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;
    use zke_consensus::TokioRuntime;

    use super::*;

    type PartialRequest<'a> = super::PartialRequest<'a, TokioRuntime>;

    /// Returns the first bytes of a request of this length.
    fn start_of(length: u32, arrived: usize) -> Vec<u8> {
        [&length.to_be_bytes()[..], &vec![0; arrived - 4]].concat()
    }

    #[tokio::test]
    async fn a_request_that_reaches_the_memory_limit_can_still_be_completed() {
        let stats = Stats::default();
        let mut request = PartialRequest { time_limit: Duration::ZERO, ..PartialRequest::new(&stats) };
        for arrived in [100_000, ALL_MAX_BYTES as usize] {
            request.set(&start_of(ALL_MAX_BYTES as u32, arrived), false);
            assert!(request.has_room().await && request.is_full());
        }
        request.set(&[], true);
        assert_eq!(stats.half_sent_bytes.get(), 0);
    }

    #[tokio::test]
    async fn a_stuck_partial_request_times_out_and_frees_memory_for_other_requests() {
        let stats = Stats::default();
        let mut stuck =
            PartialRequest { time_limit: Duration::from_millis(100), ..PartialRequest::new(&stats) };
        stuck.set(&start_of(ALL_MAX_BYTES as u32, 100_000), false);
        assert!(stuck.has_room().await);
        let mut honest = PartialRequest::new(&stats);
        honest.set(&start_of(1 << 20, SHARE_BYTES), false);
        assert!(honest.has_room().await, "short requests need no room");
        honest.set(&start_of(1 << 20, 100_000), false);
        let ended = async {
            stuck.overdue().await;
            drop(stuck);
        };
        let arrived = honest.begun;
        let (room, ()) = tokio::join!(honest.has_room(), ended);
        assert!(room && honest.begun > arrived);
        drop(honest);
        assert_eq!(stats.half_sent_bytes.get(), 0);
    }

    #[tokio::test]
    async fn a_slow_request_is_read_as_long_as_there_is_room() {
        let stats = Stats::default();
        let mut slow = PartialRequest { time_limit: Duration::ZERO, ..PartialRequest::new(&stats) };
        slow.set(&start_of(1 << 20, 100_000), false);
        tokio::select! {
            () = slow.overdue() => panic!("there is room"),
            () = sleep(CHECK_INTERVAL * 3) => {}
        }
        assert!(slow.has_room().await);
    }
}
