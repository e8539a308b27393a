//! Limits the memory of requests that have arrived only in part.
//!
//! Each can grow to `jute.maxbuffer`, so clients that stop in the middle of a request could fill the memory from many
//! connections. As long as there is room, this module has no effect. Without room, long requests wait for it, and the
//! connection of a request that is not complete after a while is closed.

use std::time::Duration;

use zke_consensus::AsyncRuntime;
use zke_consensus::clock::Instant;

use crate::stats::Stats;

/// Memory that each connection may always use. Most requests are shorter.
const SHARE_BYTES: usize = 16 << 10;
/// Memory for all connections together: 64 of the longest requests at the default of `jute.maxbuffer`.
const ALL_MAX_BYTES: u64 = 64 << 20;
/// Time limit for a request to arrive while others need the room. A megabyte takes a tenth of that at 16 Mbit/s.
const PATIENCE: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The request that one connection is sending.
pub struct HalfSent<'a, R: AsyncRuntime> {
    stats: &'a Stats,
    bytes: usize,
    begun: R::Instant,
    patience: Duration,
}

impl<'a, R: AsyncRuntime> HalfSent<'a, R> {
    pub fn new(stats: &'a Stats) -> Self {
        Self { stats, bytes: 0, begun: R::Instant::now(), patience: PATIENCE }
    }

    /// Records how many bytes of an incomplete request have arrived. `is_new` means that other requests were completed
    /// since the last call.
    pub fn set(&mut self, bytes: usize, is_new: bool) {
        let bytes = if bytes > SHARE_BYTES { bytes } else { 0 };
        if bytes > 0 && (is_new || self.bytes == 0) {
            self.begun = R::Instant::now();
        }
        self.stats.half_sent_bytes.add(bytes as u64);
        self.stats.half_sent_bytes.sub(self.bytes as u64);
        self.bytes = bytes;
    }

    /// Waits until more of the request may be read. Returns false if the connection has to end.
    pub async fn has_room(&self) -> bool {
        while self.bytes > 0 && self.is_full() {
            if self.begun.elapsed() >= self.patience {
                return false;
            }
            Box::pin(R::sleep(LOOK_INTERVAL)).await;
        }
        true
    }

    /// Returns when the request has taken too long while others need the room.
    pub async fn overdue(&self) {
        if self.bytes == 0 {
            return std::future::pending().await;
        }
        // Boxed, because this is rare. Otherwise every connection would reserve memory for a timer.
        Box::pin(async {
            R::sleep_until(self.begun + self.patience).await;
            while !self.is_full() {
                R::sleep(LOOK_INTERVAL).await;
            }
        })
        .await;
    }

    fn is_full(&self) -> bool {
        self.stats.half_sent_bytes.get() >= ALL_MAX_BYTES
    }
}

impl<R: AsyncRuntime> Drop for HalfSent<'_, R> {
    fn drop(&mut self) {
        self.stats.half_sent_bytes.sub(self.bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;
    use zke_consensus::TokioRuntime;

    use super::*;

    type HalfSent<'a> = super::HalfSent<'a, TokioRuntime>;

    #[tokio::test]
    async fn requests_that_never_end_make_room_for_others() {
        let stats = Stats::default();
        let mut stuck = HalfSent { patience: Duration::from_millis(100), ..HalfSent::new(&stats) };
        stuck.set(ALL_MAX_BYTES as usize, false);
        let mut honest = HalfSent::new(&stats);
        honest.set(SHARE_BYTES, false);
        assert!(honest.has_room().await, "short requests need no room");
        honest.set(100_000, false);
        let ended = async {
            stuck.overdue().await;
            drop(stuck);
        };
        let (room, ()) = tokio::join!(honest.has_room(), ended);
        assert!(room);
        drop(honest);
        assert_eq!(stats.half_sent_bytes.get(), 0);
    }

    #[tokio::test]
    async fn a_slow_request_is_read_as_long_as_there_is_room() {
        let stats = Stats::default();
        let mut slow = HalfSent { patience: Duration::ZERO, ..HalfSent::new(&stats) };
        slow.set(1 << 20, false);
        tokio::select! {
            () = slow.overdue() => panic!("there is room"),
            () = sleep(LOOK_INTERVAL * 3) => {}
        }
        assert!(slow.has_room().await);
    }
}
