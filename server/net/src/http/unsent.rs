//! Limits the memory of the large responses that callers have not read yet.
//!
//! A new response never waits and is never refused. At the limit, it closes the connection with the oldest response of
//! the network that has the most.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _, to_bytes};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::eviction_queue::{EvictionQueue, Ticket};

/// Responses up to this size are not counted, so that they never close the connection of a probe. The limit on
/// connections bounds their memory.
const SMALL_BYTES: u64 = 64 << 10;
/// Maximum total size: enough for several scrapes, which have some megabytes each. A larger response is sent alone.
pub const TOTAL_MAX_BYTES: usize = 32 << 20;
/// Time limit for reading a large response: enough for 6 MB, the form for a full node, at 1 Mbit/s.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The large responses of one port.
pub struct Unsent {
    /// The size of each response, and a sender that closes its connection when it is dropped.
    responses: EvictionQueue<(usize, oneshot::Sender<()>)>,
    total_bytes: usize,
}

impl Default for Unsent {
    fn default() -> Self {
        Self { responses: EvictionQueue::new(usize::MAX), total_bytes: 0 }
    }
}

impl Unsent {
    /// Runs `sending`, which writes a response of `bytes` without HTTP. Stops early if the response is evicted.
    pub async fn send(unsent: &Mutex<Self>, peer: IpAddr, bytes: usize, sending: impl Future) {
        if bytes as u64 <= SMALL_BYTES {
            sending.await;
            return;
        }
        let (evict, evicted) = oneshot::channel();
        let place = unsent.lock().add(peer, bytes, evict);
        tokio::select! {
            biased;
            _ = evicted => {}
            _ = sending => {}
        }
        unsent.lock().remove(place);
    }

    fn add(&mut self, peer: IpAddr, bytes: usize, evict: oneshot::Sender<()>) -> Ticket {
        self.total_bytes += bytes;
        while self.total_bytes > TOTAL_MAX_BYTES
            && let Some((freed, _)) = self.responses.take_oldest()
        {
            self.total_bytes -= freed;
        }
        self.responses.push(peer, (bytes, evict)).0
    }

    fn remove(&mut self, place: Ticket) {
        self.total_bytes -= self.responses.remove(place).map_or(0, |(bytes, _)| bytes);
    }
}

/// The content of a response. hyper drops it after it has written the last byte, or with the connection.
struct Content {
    bytes: Bytes,
    _on_drop: oneshot::Sender<()>,
}

impl AsRef<[u8]> for Content {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Counts a response until it is sent. Notifies `close` if it is evicted, or not read in time.
pub async fn count(
    unsent: Arc<Mutex<Unsent>>,
    peer: IpAddr,
    close: Arc<Notify>,
    response: Response,
) -> Response {
    if response.body().size_hint().lower() <= SMALL_BYTES {
        return response;
    }
    let (head, body) = response.into_parts();
    // No route streams its response, so this neither waits nor copies.
    let Ok(bytes) = to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let (evict, evicted) = oneshot::channel();
    let (on_drop, dropped) = oneshot::channel::<()>();
    let place = unsent.lock().add(peer, bytes.len(), evict);
    // This task ends with the connection at the latest.
    tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = dropped => {}
            _ = tokio::time::timeout(READ_TIMEOUT, evicted) => close.notify_one(),
        }
        unsent.lock().remove(place);
    });
    Response::from_parts(head, Body::from(Bytes::from_owner(Content { bytes, _on_drop: on_drop })))
}
