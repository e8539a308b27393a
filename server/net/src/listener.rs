//! Accepts the connections of every port. A [`Policy`] gives each of them a slot of that port.
//!
//! A port never stops accepting, because a flood would then fill the kernel's queue for all addresses. A connection
//! without a slot is closed. Only the newest one that is refused as part of a flood is postponed instead: a valid caller
//! can follow a burst from its own address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::log_limiter::LogLimiter;
use crate::slots::{ConnectionSlot, ConnectionSlots, NoSlot};

/// Pause after a failed accept. The process or the system is out of file descriptors or memory, so only waiting helps.
/// The timeouts of callers are longer.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// The pause before a postponed connection is tried again. Closing the evicted ones takes less.
const POSTPONEMENT: Duration = Duration::from_millis(2);

/// The rules of one port.
pub trait Policy {
    type Slot;

    /// Takes a slot for a connection from `address`, without blocking.
    ///
    /// # Errors
    /// The limit that is reached.
    fn admit(&self, address: IpAddr) -> Result<Self::Slot, NoSlot>;

    /// Reports a connection that was closed without a slot.
    fn report_refusal(&self, address: IpAddr, reason: NoSlot) {
        tracing::debug!(%address, ?reason, "refused a connection");
    }

    /// Reports that the system cannot accept connections.
    fn report_failure(&self, error: io::Error) {
        static LINES: LazyLock<LogLimiter> = LazyLock::new(LogLimiter::default);
        if LINES.is_due(Instant::now()).is_some() {
            tracing::warn!(%error, "cannot accept a connection");
        }
    }
}

/// The policy of a port whose callers are all equal.
impl Policy for Arc<ConnectionSlots> {
    type Slot = ConnectionSlot;

    fn admit(&self, address: IpAddr) -> Result<ConnectionSlot, NoSlot> {
        self.take(address)
    }
}

/// A listening socket with its policy.
pub struct Listener<P> {
    socket: Socket,
    policy: P,
    postponed: Option<(TcpStream, SocketAddr)>,
}

/// A connection with its slot. Keep the slot until the stream is closed.
pub struct Admitted<S> {
    pub stream: TcpStream,
    /// An IPv4 caller has its IPv4 address here, also on a socket for both families.
    pub peer: SocketAddr,
    pub slot: S,
}

impl<P: Policy> Listener<P> {
    pub fn new(socket: impl Into<Socket>, policy: P) -> Self {
        Self { socket: socket.into(), policy, postponed: None }
    }

    /// Replaces the socket. The old one is closed first, because the new one may have the same port.
    pub fn move_to(&mut self, socket: impl Future<Output = TcpListener> + Send + 'static) {
        self.socket = Socket::Opening(Box::pin(socket));
    }

    /// Waits for the next connection that gets a slot. Nothing is lost if the call is cancelled.
    pub async fn accept(&mut self) -> Admitted<P::Slot> {
        loop {
            let (stream, peer) = match self.next_candidate().await {
                Ok((stream, peer)) => (stream, SocketAddr::new(peer.ip().to_canonical(), peer.port())),
                // A caller that has disconnected already must not pause the port.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => {
                    self.policy.report_failure(error);
                    sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            match self.policy.admit(peer.ip()) {
                Ok(slot) => return Admitted { stream, peer, slot },
                Err(NoSlot::Flood) => {
                    if let Some((_, previous)) = self.postponed.replace((stream, peer)) {
                        self.policy.report_refusal(previous.ip(), NoSlot::Flood);
                    }
                }
                Err(reason) => self.policy.report_refusal(peer.ip(), reason),
            }
        }
    }

    /// Returns a new connection, or the postponed one after a pause.
    async fn next_candidate(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        let has_postponed = self.postponed.is_some();
        let postponed = async {
            sleep(POSTPONEMENT).await;
            self.postponed.take()
        };
        tokio::select! {
            accepted = self.socket.accept() => accepted,
            Some(postponed) = postponed, if has_postponed => Ok(postponed),
        }
    }
}

/// A listening socket, or the future that opens it.
pub enum Socket {
    Open(TcpListener),
    Opening(BoxFuture<'static, TcpListener>),
}

impl From<TcpListener> for Socket {
    fn from(socket: TcpListener) -> Self {
        Socket::Open(socket)
    }
}

impl Socket {
    async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            match self {
                Socket::Open(socket) => return socket.accept().await,
                Socket::Opening(opening) => *self = Socket::Open(opening.await),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Refuses with each of `reasons`, the last one first, and then admits all.
    #[derive(Default)]
    struct Scripted {
        reasons: RefCell<Vec<NoSlot>>,
        reported: RefCell<Vec<NoSlot>>,
    }

    impl Policy for Scripted {
        type Slot = ();

        fn admit(&self, _: IpAddr) -> Result<(), NoSlot> {
            self.reasons.borrow_mut().pop().map_or(Ok(()), Err)
        }

        fn report_refusal(&self, _: IpAddr, reason: NoSlot) {
            self.reported.borrow_mut().push(reason);
        }
    }

    #[tokio::test]
    async fn a_refusal_is_reported_and_a_postponement_is_not() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut refused = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        let postponed = TcpStream::connect(socket.local_addr().unwrap()).await.unwrap();
        let full = NoSlot::OpenFiles { connections: 1, reserved: 1 };
        let reasons = vec![NoSlot::Flood, NoSlot::Flood, full].into();
        let mut listener = Listener::new(socket, Scripted { reasons, ..Scripted::default() });
        assert_eq!(listener.accept().await.peer, postponed.local_addr().unwrap());
        assert_eq!(listener.policy.reported.take(), [full]);
        assert_eq!(refused.read(&mut [0]).await.unwrap_or(0), 0, "it is closed");
    }
}
