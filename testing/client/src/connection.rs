//! One connection, which sends requests and receives replies and events.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Buf as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_util::io::poll_read_buf;
use zke_client::{ClientError, Conversation, Message};
use zke_wire::{ConnectRequest, ConnectResponse, Request, SessionId};

/// The size of each read: enough for a hundred typical replies, and small enough for hundreds of
/// connections.
pub(crate) const READ_BYTES: usize = 16 << 10;

/// A socket, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Sync + 'static> Stream for S {}

/// The client side of a session's connection.
pub struct Connection {
    stream: Box<dyn Stream>,
    conversation: Conversation,
    granted: ConnectResponse,
}

impl Connection {
    /// Connects and waits until the server grants the session. At most `max_unanswered` requests
    /// can be unanswered at any time. There is no timeout; the caller must set one.
    ///
    /// # Errors
    /// [`ClientError::Connect`], [`ClientError::SessionExpired`], or any error of a connection.
    pub async fn open(
        server: SocketAddr,
        request: &ConnectRequest,
        max_unanswered: usize,
    ) -> Result<Connection, ClientError> {
        let connect = |source| ClientError::Connect { server, source };
        let stream = TcpStream::connect(server).await.map_err(connect)?;
        stream.set_nodelay(true).map_err(connect)?;
        Self::over(stream, request, max_unanswered).await
    }

    /// Like [`open`](Self::open), on a connected stream.
    ///
    /// # Errors
    /// [`ClientError::SessionExpired`], or any error of a connection.
    pub async fn over(
        stream: impl Stream,
        request: &ConnectRequest,
        max_unanswered: usize,
    ) -> Result<Connection, ClientError> {
        let conversation = Conversation::begin(request, max_unanswered);
        let granted = ConnectResponse::expired(request);
        let mut connection = Connection { stream: Box::new(stream), conversation, granted };
        connection.granted = loop {
            match connection.conversation.granted()? {
                Some(granted) => break granted,
                None => connection.exchange().await?,
            }
        };
        if connection.granted.session_id == SessionId::NONE {
            return Err(ClientError::SessionExpired);
        }
        Ok(connection)
    }

    /// The session of this connection.
    pub fn granted(&self) -> &ConnectResponse {
        &self.granted
    }

    /// The number of requests whose replies were not taken yet.
    pub fn unanswered(&self) -> usize {
        self.conversation.unanswered()
    }

    pub fn has_room(&self) -> bool {
        self.conversation.has_room()
    }

    /// Queues a request and returns its xid. The next call of [`next`](Self::next) or
    /// [`flush`](Self::flush) sends it.
    ///
    /// # Errors
    /// [`ClientError::Full`] if the maximum number of requests is unanswered. Nothing is queued
    /// then.
    pub fn send(&mut self, request: &Request) -> Result<i32, ClientError> {
        self.conversation.send(request)
    }

    /// Sends the queued requests. [`next`](Self::next) does this too; use this method if the
    /// replies can wait.
    ///
    /// # Errors
    /// [`ClientError::Io`].
    pub async fn flush(&mut self) -> Result<(), ClientError> {
        poll_fn(|context| self.poll_write(context)).await
    }

    /// Sends the queued requests and waits for the next message. No data is lost if the call is
    /// cancelled.
    ///
    /// # Errors
    /// Any error except [`ClientError::Full`]. The connection cannot be used afterwards.
    pub async fn next(&mut self) -> Result<Message, ClientError> {
        loop {
            if let Some(message) = self.take()? {
                return Ok(message);
            }
            self.exchange().await?;
        }
    }

    /// Returns the next message that was already received, so that many can be processed before the
    /// next write.
    ///
    /// # Errors
    /// The same as for [`next`](Self::next).
    pub fn take(&mut self) -> Result<Option<Message>, ClientError> {
        self.conversation.take()
    }

    /// Closes the session and waits for the server's reply. Earlier replies and events are dropped.
    ///
    /// # Errors
    /// The same as for [`next`](Self::next), and [`ClientError::Full`].
    pub async fn close(mut self) -> Result<(), ClientError> {
        let closing = self.send(&Request::Close)?;
        loop {
            if let Message::Reply(reply) = self.next().await?
                && reply.xid == closing
            {
                return Ok(());
            }
        }
    }

    /// Writes as much as possible, and returns when data was received. Doing both at once avoids a
    /// deadlock in which each side waits for the other to read.
    async fn exchange(&mut self) -> Result<(), ClientError> {
        let read = poll_fn(|context| {
            if let Poll::Ready(written) = self.poll_write(context) {
                written?;
            }
            self.conversation.incoming.reserve(READ_BYTES);
            let read =
                ready!(poll_read_buf(Pin::new(&mut self.stream), context, &mut self.conversation.incoming));
            Poll::Ready(read.map_err(ClientError::Io))
        });
        match read.await? {
            0 => Err(ClientError::Closed),
            _ => Ok(()),
        }
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ClientError>> {
        let outgoing = &mut self.conversation.outgoing;
        while !outgoing.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, outgoing))?;
            outgoing.advance(written);
        }
        Pin::new(&mut self.stream).poll_flush(context).map_err(ClientError::Io)
    }
}
