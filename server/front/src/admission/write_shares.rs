//! Limits the writes that one client address has proposed and that are not applied yet. A write counts with its length,
//! plus the work that its length does not show.
//!
//! Writes are applied in the order of their proposal, so this also limits the delay that one address causes to the
//! writes of others. Further writes wait in the readers of their connections, and are admitted in the order in which
//! they began to wait. A reader handles no later request meanwhile, so the order of a session never changes.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zke_tree::{Session, WriteOp};

/// The maximum that the length of one write counts. A longer write fills one batch, too.
const LENGTH_MAX_BYTES: usize = 1 << 20;
/// The share of one address: enough for the four batches that are in flight and for the next one, whatever the length
/// of the writes. More would only wait in the backlog.
const SHARE_BYTES: usize = 5 * LENGTH_MAX_BYTES;
/// A write up to this length is not counted, so it takes no further lock. A full backlog of them has only 4 MiB.
const SHORT_BYTES: u32 = 256;
/// Added for each level of a path, because every connection can have a recursive watch on each level.
const LEVEL_BYTES: usize = 16;
/// Added for each operation of a multi, because the check of its ACL can take 10 µs.
const OPERATION_BYTES: usize = 128;
/// Added for each ephemeral node that the end of a session deletes. A session with the maximum number takes up to
/// 200 ms, and needs nearly the whole share.
const EPHEMERAL_BYTES: usize = 256;

/// The part of the share that a request needs.
pub fn counted_bytes(length: usize, extra_bytes: usize) -> u32 {
    (length.min(LENGTH_MAX_BYTES) + extra_bytes).min(SHARE_BYTES) as u32
}

/// The bytes that a write counts in addition to its length.
pub fn extra_bytes_of_write(op: &WriteOp) -> usize {
    match op {
        WriteOp::Create { path, .. }
        | WriteOp::CreateContainer { path, .. }
        | WriteOp::CreateTtl { path, .. }
        | WriteOp::Delete { path, .. }
        | WriteOp::SetData { path, .. } => LEVEL_BYTES * path.bytes().filter(|byte| *byte == b'/').count(),
        WriteOp::Multi { ops } => ops.iter().map(|op| OPERATION_BYTES + extra_bytes_of_write(op)).sum(),
        // These trigger no watch.
        WriteOp::SetAcl { .. } | WriteOp::Check { .. } | WriteOp::Reconfig(_) => 0,
    }
}

/// The bytes that the end of a session counts in addition to its length.
pub fn extra_bytes_of_close(session: &Session) -> usize {
    EPHEMERAL_BYTES * session.weighted_ephemerals()
}

/// The shares of the addresses that have connections, each with the number of these connections.
///
/// A share is removed with its last connection, even if writes are pending. A new connection cannot write before they
/// are applied, because its attach is proposed after them.
#[derive(Debug, Default)]
pub struct WriteShares(HashMap<IpAddr, (WriteShare, usize)>);

/// The share of one address. Clones use the same share.
#[derive(Debug, Clone)]
pub struct WriteShare(Arc<Semaphore>);

/// The part of a share that one write occupies, until this value is dropped.
#[derive(Debug, Default)]
pub struct Reservation {
    permit: Option<OwnedSemaphorePermit>,
}

impl Reservation {
    pub fn covers(&self, bytes: u32) -> bool {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits) >= bytes as usize
    }
}

impl WriteShares {
    /// Returns the share for a new connection.
    pub fn join(&mut self, address: IpAddr) -> WriteShare {
        let (share, connections) = self.0.entry(address).or_default();
        *connections += 1;
        share.clone()
    }

    /// Records that a connection was closed.
    pub fn leave(&mut self, address: IpAddr) {
        let Some((_, connections)) = self.0.get_mut(&address) else { return };
        *connections -= 1;
        if *connections == 0 {
            self.0.remove(&address);
        }
    }
}

impl Default for WriteShare {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(SHARE_BYTES)))
    }
}

impl WriteShare {
    /// Reserves the [`counted_bytes`] of a write. Returns `None` if there is too little, or if other writes wait.
    pub fn try_reserve(&self, bytes: u32) -> Option<Reservation> {
        if bytes <= SHORT_BYTES {
            return Some(Reservation::default());
        }
        let permit = Arc::clone(&self.0).try_acquire_many_owned(bytes).ok()?;
        Some(Reservation { permit: Some(permit) })
    }

    /// Like [`try_reserve`](Self::try_reserve), but waits for room.
    pub async fn reserve(&self, bytes: u32) -> Reservation {
        let permit = Arc::clone(&self.0).acquire_many_owned(bytes).await;
        Reservation { permit: Some(permit.expect("the semaphore is never closed")) }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_full_share_delays_only_the_long_writes_of_its_address_and_admits_them_in_order() {
        let (mut shares, address) = (WriteShares::default(), IpAddr::from([10, 0, 0, 1]));
        let (first, second) = (shares.join(address), shares.join(address));
        let mut pending: Vec<_> =
            std::iter::from_fn(|| first.try_reserve(counted_bytes(16 << 20, 0))).collect();
        assert_eq!(pending.len(), 5);
        assert!(second.try_reserve(SHORT_BYTES).is_some());
        assert!(shares.join([10, 0, 0, 2].into()).try_reserve(1 << 20).is_some());

        let mut waiting = pin!(second.reserve(1 << 20));
        assert!(waiting.as_mut().now_or_never().is_none());
        pending.truncate(4);
        assert!(first.try_reserve(1 << 10).is_none(), "the room is for the write that waits");
        assert!(waiting.now_or_never().is_some());

        (0..2).for_each(|_| shares.leave(address));
        assert!(!shares.0.contains_key(&address));
    }
}
