//! Limits the open sockets of a port, including those that are evicted and not closed yet.
//!
//! An evicted socket stays open until its task runs, and a flood can be accepted faster than that. Sockets above the
//! limit are closed, except the newest. A port never stops accepting: the flood would fill its queue for all addresses.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::handshakes::{Handshake, Handshakes};

/// The number of sockets that a port may have beyond its limit of connections. The second half is only for addresses with
/// few sockets.
pub const CLOSING_MAX: usize = 32;
/// The number of these sockets that the addresses of one IPv6 network leave for other networks.
const FOR_OTHER_NETWORKS: usize = 4;
/// The pause before a postponed socket is offered again. Closing the evicted ones takes less.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);

pub(crate) struct Sockets {
    max: usize,
    open: Mutex<Handshakes<()>>,
}

/// Counts one socket until it is dropped.
pub(crate) struct SocketPermit(Arc<Sockets>, Handshake);

impl Sockets {
    pub(crate) fn new(connections_max: usize) -> Arc<Self> {
        Arc::new(Self { max: connections_max + CLOSING_MAX, open: Mutex::new(Handshakes::new(usize::MAX)) })
    }

    /// Returns `None` if there is no room for a socket from this address.
    pub(crate) fn admit(self: &Arc<Self>, address: IpAddr) -> Option<SocketPermit> {
        let mut open = self.open.lock();
        let own = open.len_of(address) + open.len_of_network(address).min(FOR_OTHER_NETWORKS);
        let has_room = open.len() + own.min(CLOSING_MAX / 2) < self.max;
        has_room.then(|| SocketPermit(Arc::clone(self), open.begin(address, ()).0))
    }
}

impl Drop for SocketPermit {
    fn drop(&mut self) {
        self.0.open.lock().end(self.1);
    }
}

/// The newest socket for which there was no room. A valid caller can follow a burst from its own address.
#[derive(Default)]
pub struct Postponed(Option<Accepted>);

type Accepted = (TcpStream, SocketAddr);

impl Postponed {
    /// Keeps a socket. Returns the address of the previous one, which is closed.
    pub fn keep(&mut self, stream: TcpStream, peer: SocketAddr) -> Option<SocketAddr> {
        self.0.replace((stream, peer)).map(|(_, previous)| previous)
    }

    /// Returns the result of `accept`, or the kept socket after a short pause. Nothing is lost if the call is cancelled.
    ///
    /// # Errors
    /// That of `accept`.
    pub async fn or(&mut self, accept: impl Future<Output = io::Result<Accepted>>) -> io::Result<Accepted> {
        let has_socket = self.0.is_some();
        let kept = async {
            sleep(RETRY_INTERVAL).await;
            self.0.take()
        };
        tokio::select! {
            accepted = accept => accepted,
            Some(kept) = kept, if has_socket => Ok(kept),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_limited_and_leaves_sockets_for_another_address() {
        let sockets = Sockets::new(128);
        let floods: [fn(u16) -> IpAddr; 3] = [
            |_| [10, 0, 0, 9].into(),
            |number| [10, 0, 0, (number % 100) as u8].into(),
            |number| [0x2001, 0xdb8, 0, 0, 0, 0, 0, number].into(),
        ];
        for source in floods {
            let flood: Vec<_> = (0..1_000).filter_map(|number| sockets.admit(source(number))).collect();
            assert!((129..128 + CLOSING_MAX).contains(&flood.len()), "{}", flood.len());
            assert!(sockets.admit([10, 1, 0, 1].into()).is_some());
        }
    }
}
