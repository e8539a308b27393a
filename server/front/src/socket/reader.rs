//! Reads the requests of one client, and dispatches them in the order of arrival. While a request waits, no later
//! request is handled. This module never writes to the socket.

use std::cell::RefCell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, ReadBuf};
use zke_consensus::AsyncRuntime;
use zke_net::turn::end_turn;

use super::dispatch::{Stop, Wait, handle, wait_and_handle};
use super::partial_request::PartialRequest;
use super::{FLUSH_TIMEOUT, count_received};
use crate::admission::limits::Resource;
use crate::admission::watch_turns::WatchTurns;
use crate::clients::Clients;
use crate::connection::accounting::Direction;
use crate::connection::{CloseStage, Connection};
use crate::requests::is_set_watches;
use crate::socket::read_ahead::{AHEAD_MAX_BYTES, ReadAhead};
use crate::verdict::{Cause, CloseReason};

/// The initial and the maximum size of a read while a request is incomplete. The size grows for a client that sends a
/// lot.
const READ_MIN_BYTES: usize = 2 << 10;
const READ_MAX_BYTES: usize = 64 << 10;

/// The bytes of requests after which the other clients of the thread get a turn. tokio alone would allow 128 reads, which
/// can contain seconds of work.
const TURN_BYTES: usize = 64 << 10;
/// The minimum that a request counts in a turn, because its work can be much more than its length.
const REQUEST_MIN_BYTES: usize = 256;

thread_local! {
    /// A shared buffer for the first bytes from a client, which may arrive at any time. So a silent client
    /// needs no buffer.
    static ARRIVED: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_MAX_BYTES].into());
}

/// The receiving side of a connection.
pub(super) struct Reader<'a, R: AsyncRuntime, S> {
    clients: &'a Clients<R>,
    connection: &'a Arc<Connection>,
    input: &'a mut Input<S>,
    partial_request: Option<Box<PartialRequest<'a>>>,
    /// An upper bound of the buffer's allocation. Its capacity does not include the frames that were taken from it.
    buffer_bytes: usize,
    /// The used part of [`TURN_BYTES`].
    turn_bytes: usize,
}

impl<'a, R: AsyncRuntime, S: AsyncRead + Unpin + Send> Reader<'a, R, S> {
    pub fn new(clients: &'a Clients<R>, connection: &'a Arc<Connection>, input: &'a mut Input<S>) -> Self {
        Self { clients, connection, input, partial_request: None, buffer_bytes: 0, turn_bytes: 0 }
    }

    /// Reads requests until the connection cannot accept another one. Then returns at once if the peer has
    /// disconnected, otherwise after the writer has had time to send the last answers.
    pub async fn run(&mut self, is_attached: bool) {
        let Err(stop) = if is_attached { self.requests().await } else { Err(Stop::NoMore) };
        self.partial_request = None;
        self.input.ahead = ReadAhead::default();
        match stop {
            Stop::HungUp => return,
            Stop::NoMore => {}
            Stop::Closing => Box::pin(wait_for_close::<R>(self.connection)).await,
        }
        self.connection.output_follows();
        R::sleep(FLUSH_TIMEOUT).await;
    }

    async fn requests(&mut self) -> Result<Infallible, Stop> {
        loop {
            self.handle_buffered().await?;
            self.receive().await?;
        }
    }

    /// Handles all complete requests in the buffer.
    async fn handle_buffered(&mut self) -> Result<(), Stop> {
        self.buffer_bytes = self.input.buffer.capacity().max(self.buffer_bytes);
        let received = Instant::now();
        let mut frames = 0;
        while let Some(frame) = self.next_frame()? {
            frames += 1;
            if let Some(request) = &self.partial_request {
                request.record_complete();
            }
            self.turn_bytes += frame.len().max(REQUEST_MIN_BYTES);
            let handled = if self.needs_turn(&frame) {
                Err(Wait::WatchTurn)
            } else {
                handle(self.clients, self.connection, frame.clone(), self.buffer_bytes, received, None)
            };
            let stop = match handled {
                Ok(stop) => stop,
                Err(wait) => Box::pin(self.handle_after(wait, frame, received)).await,
            };
            stop.map_or(Ok(()), Err)?;
            // A long request uses up several turns.
            while self.turn_bytes >= TURN_BYTES {
                self.turn_bytes -= TURN_BYTES;
                self.connection.output_follows();
                end_turn().await;
            }
        }
        if frames > 0 {
            self.partial_request = None;
            count_received(self.clients, self.connection, frames);
            self.clients.hub.touch(self.connection);
            self.connection.output_follows();
        }
        if self.input.buffer.is_empty() {
            // Frees the memory of earlier requests, once they are answered.
            (self.input.buffer, self.buffer_bytes) = (BytesMut::new(), 0);
        }
        Ok(())
    }

    fn needs_turn(&self, frame: &[u8]) -> bool {
        WatchTurns::is_needed(frame.len())
            && is_set_watches(frame)
            && self.connection.relay.watch_turns.has_room(self.clients.hub.accounts.free_bytes())
    }

    fn next_frame(&mut self) -> Result<Option<Bytes>, Stop> {
        let frame = self.clients.frames.next(&mut self.input.buffer).map_err(|error| {
            self.clients.refusal_log.log(Some(self.connection.peer().ip()), &error.into());
            self.connection.record_cause(Cause::Member(CloseReason::TooLong));
            Stop::HungUp
        })?;
        Ok(match self.connection.long_xids.get() {
            Some(xids) => frame.map(|frame| xids.lock().shorten(&frame)),
            None => frame,
        })
    }

    /// Handles a request that has to wait, and keeps the session alive meanwhile.
    async fn handle_after(&mut self, wait: Wait, frame: Bytes, received: Instant) -> Option<Stop> {
        let Self { clients, connection, buffer_bytes, .. } = *self;
        let handled = wait_and_handle(wait, clients, connection, frame, buffer_bytes, received);
        let touch = || clients.hub.touch(connection);
        touch();
        let stop =
            self.input.ahead.during(connection.hold_back(handled), &mut self.input.socket, touch).await;
        // Handling the buffered requests can take longer than the session timeout, and the pings may follow more
        // requests than are read ahead.
        touch();
        stop
    }

    /// Waits until the buffer has more bytes.
    async fn receive(&mut self) -> Result<(), Stop> {
        if self.needs_reservation() {
            Box::pin(self.reserve()).await?;
        }
        if let Some(request) = &mut self.partial_request {
            request.record_arrived(self.input.buffer.len(), self.clients.uptime());
        }
        let received = tokio::select! {
            biased;
            received = poll_fn(|context| self.input.poll_receive(context)) => received,
            () = self.connection.reading_stopped() => {
                self.connection.end(CloseStage::Draining);
                return Err(Stop::NoMore);
            }
        };
        let Ok(bytes @ 1..) = received else {
            self.connection.record_cause(Cause::Client);
            return Err(Stop::HungUp);
        };
        self.connection.record_received(self.clients.uptime());
        self.clients.stats.bytes_received.add(bytes as u64);
        Ok(())
    }

    /// Whether the incomplete request in the buffer has outgrown the allowance, and has no reservation yet.
    fn needs_reservation(&self) -> bool {
        let allowance = self.clients.hub.accounts.pool(Resource::PartialRequests).size().allowance;
        self.partial_request.is_none() && self.input.buffer.len() > allowance
    }

    async fn reserve(&mut self) -> Result<(), Stop> {
        self.partial_request =
            PartialRequest::reserve(self.clients, self.connection, &self.input.buffer).await;
        if self.partial_request.is_none() {
            self.clients.close_for_memory(self.connection, Direction::Receiving);
            return Err(Stop::HungUp);
        }
        Ok(())
    }
}

/// Waits until the answer to a close is queued. The wait is limited to the session's timeout, because the socket is not
/// read meanwhile, so a client that has disconnected is not noticed.
async fn wait_for_close<R: AsyncRuntime>(connection: &Connection) {
    tokio::select! {
        biased;
        () = connection.last_answer_queued() => {}
        () = R::sleep(connection.session_timeout()) => {}
    }
}

/// A socket, and its bytes that are received and not handled yet.
pub(super) struct Input<S> {
    socket: S,
    buffer: BytesMut,
    ahead: ReadAhead,
    /// The size of the next read while a request is incomplete.
    read_bytes: usize,
}

impl<S: AsyncRead + Unpin> Input<S> {
    pub fn new(socket: S, buffer: BytesMut) -> Self {
        Self { socket, buffer, ahead: ReadAhead::default(), read_bytes: READ_MIN_BYTES }
    }

    /// Frees the bytes that were not handled.
    pub fn discard(&mut self) {
        (self.buffer, self.ahead) = (BytesMut::new(), ReadAhead::default());
    }

    /// See [`handshake::disconnected`](super::handshake::disconnected).
    pub async fn disconnected(&mut self) {
        super::handshake::disconnected(&mut self.socket, &mut self.buffer).await;
    }

    /// Appends bytes to the buffer. Returns their number, which is 0 if the peer has disconnected.
    fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let (bytes, room) = if let Some(bytes) = self.ahead.take() {
            self.buffer.extend_from_slice(&bytes);
            (bytes.len(), AHEAD_MAX_BYTES)
        } else if self.buffer.is_empty() {
            self.buffer = ready!(ARRIVED.with_borrow_mut(|arrived| {
                let mut arrived = ReadBuf::new(arrived);
                Pin::new(&mut self.socket)
                    .poll_read(context, &mut arrived)
                    .map_ok(|()| arrived.filled().into())
            }))?;
            (self.buffer.len(), READ_MAX_BYTES)
        } else {
            self.buffer.reserve(self.read_bytes);
            let room = self.buffer.capacity() - self.buffer.len();
            (ready!(pin!(self.socket.read_buf(&mut self.buffer)).poll(context))?, room)
        };
        // A full buffer means that more bytes are waiting, so use larger reads.
        self.read_bytes = if bytes == room { (room * 2).min(READ_MAX_BYTES) } else { READ_MIN_BYTES };
        Poll::Ready(Ok(bytes))
    }
}
