//! The ports of the members. They stay reserved before a member starts and while it is killed.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};

use anyhow::{Context as _, Result};

use super::options::Options;

/// A port that the system gives to no program that requests a free one.
///
/// An accepted connection holds it, without a listener. So a member can bind it with `SO_REUSEADDR`, and clients are
/// refused while no member does. With a socket that is only bound, neither is true on macOS.
pub(super) struct Reserved {
    pub address: SocketAddr,
    _connection: [TcpStream; 2],
}

impl Reserved {
    fn new(ip: IpAddr, port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind((ip, port))?;
        let address = reachable(listener.local_addr()?);
        let near = TcpStream::connect(address)?;
        loop {
            // The clients of an earlier server may still try this port.
            let (far, peer) = listener.accept()?;
            if peer == near.local_addr()? {
                return Ok(Self { address, _connection: [near, far] });
            }
        }
    }
}

/// The ports of one member.
pub(super) struct Ports {
    pub clients: Reserved,
    pub http: Reserved,
    pub console: Reserved,
    peers: Reserved,
    /// Unused, but a `server.N` line needs it, and a program that listened there would be taken for a ZooKeeper.
    elections: Reserved,
}

/// Reserves the ports of all members.
pub(super) fn reserve(options: &Options) -> Result<Vec<Ports>> {
    let free =
        || Reserved::new(Ipv4Addr::LOCALHOST.into(), 0).context("cannot find a free port on 127.0.0.1");
    let of_member = |index| {
        let port = match options.port {
            0 => 0,
            first => first.checked_add(index).context("each member needs a port: choose a lower --port")?,
        };
        let clients = Reserved::new(options.listen, port).with_context(|| {
            let wanted = SocketAddr::new(options.listen, port);
            format!("cannot listen for clients on {wanted}: check --listen and --port")
        })?;
        Ok(Ports { clients, http: free()?, console: free()?, peers: free()?, elections: free()? })
    };
    (0..options.members).map(of_member).collect()
}

/// Returns the lines of a `zoo.cfg` for the member with the ports `own`.
pub(super) fn lines(listen: IpAddr, own: &Ports, all: &[Ports]) -> String {
    let (clients, http) = (own.clients.address.port(), own.http.address.port());
    let mut lines = format!("clientPortAddress={listen}\nclientPort={clients}\nadmin.serverPort={http}\n");
    lines += &format!("zke.consolePort={}\n", own.console.address.port());
    for (number, Ports { clients, peers, elections, .. }) in (1..).zip(all) {
        // Curator replaces its hosts by these addresses, which are wrong outside a container.
        let clients = if listen.is_unspecified() { String::new() } else { format!(";{}", clients.address) };
        lines += &format!("server.{number}={}:{}{clients}\n", peers.address, elections.address.port());
    }
    lines
}

/// Returns the address at which this machine reaches a listener.
pub(super) fn reachable(bound: SocketAddr) -> SocketAddr {
    match bound.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, bound.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, bound.port()).into(),
        _ => bound,
    }
}
