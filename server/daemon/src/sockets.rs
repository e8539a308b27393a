//! Binds listening sockets, with the same choice of addresses as Java.

pub(crate) mod admin;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, lookup_host};

use crate::config::Listen;

/// The length of the kernel's accept queue. It is large because all clients of a failed member connect at once.
const BACKLOG: i32 = 4_096;

/// The system's errors for `::` if IPv6 is switched off.
const NO_SUCH_FAMILY: i32 = rustix::io::Errno::AFNOSUPPORT.raw_os_error();

const NO_SUCH_ADDRESS: i32 = rustix::io::Errno::ADDRNOTAVAIL.raw_os_error();

/// Binds the configured address. As in Java, no host and `0.0.0.0` both mean every address of the machine, in IPv4 and
/// IPv6 if it has both.
///
/// # Errors
/// A system error: the name has no address here, or the port is in use.
pub async fn bind(listen: &Listen) -> io::Result<TcpListener> {
    let Some(host) = listen.host.as_ref().filter(|host| !host.is_unspecified()) else {
        let any = |ip: IpAddr| bind_address(SocketAddr::new(ip, listen.port));
        return any(Ipv6Addr::UNSPECIFIED.into()).or_else(|error| match error.raw_os_error() {
            Some(NO_SUCH_FAMILY | NO_SUCH_ADDRESS) => any(Ipv4Addr::UNSPECIFIED.into()),
            _ => Err(error),
        });
    };
    let found = lookup_host((host.as_str(), listen.port)).await?;
    bind_address(preferred(found).ok_or(io::ErrorKind::AddrNotAvailable)?)
}

/// Chooses among the addresses of a name: IPv4 first, as Java does. The system lists `::1` first for `localhost`, but
/// clients of `127.0.0.1` could not connect to that address.
pub fn preferred(found: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    found.min_by_key(SocketAddr::is_ipv6)
}

/// Binds a socket for clients to exactly this address.
///
/// # Errors
/// The system's error, for example if the port is in use.
pub fn bind_address(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted server can bind its port again, although connections of the previous process still linger.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Host;

    #[tokio::test]
    async fn ipv4_is_preferred_and_the_wildcard_address_binds_as_in_java() {
        let [v6, v4]: [SocketAddr; 2] = ["[::1]:1", "127.0.0.1:1"].map(|text| text.parse().unwrap());
        assert_eq!((preferred([v6, v4].into_iter()), preferred([v6].into_iter())), (Some(v4), Some(v6)));
        let bound = async |host| bind(&Listen { host, port: 0 }).await.unwrap().local_addr().unwrap().ip();
        assert_eq!(bound(Host::parse("0.0.0.0")).await, bound(None).await);
    }
}
