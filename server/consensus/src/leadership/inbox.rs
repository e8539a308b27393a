//! The batches of one link that are received and not appended yet. Adding one never waits.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::proposals::proposer::{BATCHES_IN_FLIGHT_MAX, Batch};

/// Maximum number of batches: those in flight, and as many resent copies of appended ones. If a faulty member sends more,
/// the oldest is dropped, and the sequencer asks for it again.
const BATCHES_MAX: usize = 2 * BATCHES_IN_FLIGHT_MAX;

#[derive(Default)]
pub(super) struct Inbox {
    /// In the order of their sequence numbers.
    batches: Mutex<VecDeque<Batch>>,
    added: Notify,
}

impl Inbox {
    pub(super) fn add(&self, batch: Batch) {
        let mut batches = self.batches.lock();
        // A member that resends a batch also resends all later ones.
        batches.retain(|earlier| earlier.last_sequence < batch.first_sequence);
        if batches.len() == BATCHES_MAX {
            batches.pop_front();
        }
        batches.push_back(batch);
        self.added.notify_one();
    }

    /// Waits for a batch, and removes it. Only one caller may wait.
    pub(super) async fn take(&self) -> Batch {
        loop {
            if let Some(batch) = self.batches.lock().pop_front() {
                return batch;
            }
            self.added.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use bytes::Bytes;
    use futures::FutureExt as _;

    use super::*;

    fn kept_of(sequences: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let inbox = Inbox::default();
        for sequence in sequences {
            inbox.add(Batch { first_sequence: sequence, last_sequence: sequence, encoded: Bytes::new() });
        }
        iter::from_fn(|| inbox.take().now_or_never()).map(|batch| batch.first_sequence).collect()
    }

    #[test]
    fn a_resent_batch_replaces_its_copy_and_all_later_batches() {
        assert_eq!(kept_of([1, 2, 3, 4, 2, 3]), [1, 2, 3]);
    }

    #[test]
    fn the_oldest_batch_is_dropped_at_the_limit() {
        assert_eq!(kept_of(1..=17), Vec::from_iter(2..=17));
    }
}
