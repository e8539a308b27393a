//! Receives a few bytes while a request waits, so that the pings after it keep the session alive.
//!
//! A request can wait for longer than the session timeout, for example while its client reads a backlog of events.
//! Only bytes from the client count as a sign of life: a proxy may accept replies for a dead client. This module never
//! handles a request.

use std::future::poll_fn;
use std::mem::{self, MaybeUninit};
use std::pin::{Pin, pin};
use std::task::{Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

/// Limit on the bytes that are received ahead: more than 1,000 pings. Further bytes stay in the socket, which slows
/// down the client.
pub const AHEAD_MAX_BYTES: usize = 16 << 10;

/// The bytes that arrived while requests waited. They follow the bytes in the reader's buffer.
#[derive(Default)]
pub struct ReadAhead(Vec<u8>);

impl ReadAhead {
    /// Runs `wait`, and calls `on_arrival` whenever bytes arrive meanwhile.
    pub async fn during<T>(
        &mut self,
        wait: impl Future<Output = T>,
        from: &mut (impl AsyncRead + Unpin),
        on_arrival: impl Fn(),
    ) -> T {
        let mut wait = pin!(wait);
        loop {
            tokio::select! {
                biased;
                result = &mut wait => return result,
                () = self.receive(from) => on_arrival(),
            }
        }
    }

    /// Returns when more bytes have arrived. Never returns at the limit or after the peer has disconnected: the next
    /// ordinary read detects that. No bytes are lost if the future is dropped.
    async fn receive(&mut self, from: &mut (impl AsyncRead + Unpin)) {
        let room = AHEAD_MAX_BYTES - self.0.len();
        let read = poll_fn(|context| {
            let mut bytes = [MaybeUninit::<u8>::uninit(); AHEAD_MAX_BYTES];
            let mut arrived = ReadBuf::uninit(&mut bytes[..room]);
            let result = ready!(Pin::new(&mut *from).poll_read(context, &mut arrived));
            self.0.extend_from_slice(arrived.filled());
            Poll::Ready(result.is_ok() && !arrived.filled().is_empty())
        });
        if room == 0 || !read.await {
            std::future::pending::<()>().await;
        }
    }

    /// Takes the bytes, if there are any.
    pub fn take(&mut self) -> Option<Vec<u8>> {
        (!self.0.is_empty()).then(|| mem::take(&mut self.0))
    }
}
