//! Reserves the memory of a long request that has arrived only in part.
//!
//! Each can grow to `jute.maxbuffer`, so clients that stop in the middle of a request could fill the memory from many
//! connections. A long request reserves its whole length, so that it can be completed whatever others send.

use std::time::Duration;

use zke_consensus::AsyncRuntime;

use crate::admission::limits::Resource;
use crate::admission::pool::Reservation;
use crate::clients::Clients;
use crate::connection::Connection;
use crate::connection::accounting::Transfer;

/// Time limit for the wait for room, because neither pings nor a disconnect are noticed meanwhile. Stalled clients are
/// evicted sooner.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The bytes that count as progress. It is about the step in which a socket reports progress with replies.
const PROGRESS_BYTES: usize = 64 << 10;

/// A long request whose memory is reserved, until this value is dropped.
pub(super) struct PartialRequest<'a> {
    connection: &'a Connection,
    reservation: Reservation,
    since: Duration,
    /// The number of arrived bytes that counts as the next progress.
    next_progress_bytes: usize,
}

impl<'a> PartialRequest<'a> {
    /// Waits for the memory of the request that begins with `arrived`. Returns `None` after a timeout.
    pub async fn reserve<R: AsyncRuntime>(
        clients: &Clients<R>,
        connection: &'a Connection,
        arrived: &[u8],
    ) -> Option<Box<Self>> {
        let bytes = u32::from_be_bytes(*arrived.first_chunk()?) as usize;
        let share = connection.share(Resource::PartialRequests);
        let reservation = if let Some(reservation) = share.try_reserve(bytes) {
            reservation
        } else {
            let waiting_since = Some(clients.uptime());
            connection.set_receiving(Some((0, Transfer { waiting_since, ..Transfer::default() })));
            R::timeout(WAIT_MAX, share.reserve(bytes)).await.ok()?
        };
        Some(Box::new(Self { connection, reservation, since: clients.uptime(), next_progress_bytes: 0 }))
    }

    pub fn record_arrived(&mut self, bytes: usize, now: Duration) {
        if bytes >= self.next_progress_bytes {
            self.next_progress_bytes = bytes + PROGRESS_BYTES;
            let transfer = Transfer { waiting_since: None, since: Some(self.since), progress_at: Some(now) };
            self.connection.set_receiving(Some((self.reservation.bytes(), transfer)));
        }
    }

    /// Records that the member no longer waits for the client. The buffer stays until its requests are handled.
    pub fn record_complete(&self) {
        self.connection.set_receiving(Some((self.reservation.bytes(), Transfer::default())));
    }
}

impl Drop for PartialRequest<'_> {
    fn drop(&mut self) {
        self.connection.set_receiving(None);
    }
}
