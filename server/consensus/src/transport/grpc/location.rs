//! What the two ends of a gRPC stream say about their addresses. It is metadata beside the hello, which members before 0.5.0
//! neither send nor read.
//!
//! A member states the address in its own configuration, never the replicated one: a copy of its disk has that too.

use std::net::{IpAddr, SocketAddr};

use tonic::metadata::MetadataMap;
use zke_wire::Address;

use crate::types::PeerNode;

/// The key for the name of the member that answers.
const NAME: &str = "zke-name";
/// The key for the configured `host:port`, if the host is a name.
const ADDRESS: &str = "zke-address";
/// The key for the caller's end of the connection, as the caller sees it.
const SOURCE: &str = "zke-source";

/// Where this process serves the other members.
#[derive(Clone, Debug)]
pub struct Location {
    /// The name and the address in its own configuration.
    pub node: PeerNode,
    /// The address of its listener, which may be a wildcard.
    pub listens_at: IpAddr,
}

impl Location {
    /// Whether the others need DNS to find this member.
    pub(crate) fn has_host_name(&self) -> bool {
        Address::parse(&self.node.address)
            .is_some_and(|address| address.host.without_zone().as_str().parse::<IpAddr>().is_err())
    }

    /// Adds this location to a call from `source`, unless this member cannot be called back there.
    pub(super) fn add_to_call(&self, metadata: &mut MetadataMap, source: SocketAddr) {
        if self.has_host_name() && (self.listens_at.is_unspecified() || self.listens_at == source.ip()) {
            put(metadata, ADDRESS, &self.node.address);
            put(metadata, SOURCE, &canonical(source));
        }
    }

    pub(crate) fn add_to_answer(&self, metadata: &mut MetadataMap) {
        put(metadata, NAME, &self.node.name);
        if self.has_host_name() {
            put(metadata, ADDRESS, &self.node.address);
        }
    }
}

/// Returns the configured address of a caller whose connection comes from `source`. Returns `None` if the caller sees another
/// source: `source` then belongs to a proxy or a NAT gateway.
pub(crate) fn of_caller(metadata: &MetadataMap, source: SocketAddr) -> Option<&str> {
    get(metadata, ADDRESS).filter(|_| get(metadata, SOURCE) == Some(&canonical(source)))
}

/// Whether an answer states another name or address than those of `expected`.
pub(super) fn differs(metadata: &MetadataMap, expected: &PeerNode) -> bool {
    get(metadata, NAME).is_some_and(|name| name != expected.name)
        || get(metadata, ADDRESS).is_some_and(|address| address != expected.address)
}

/// Formats an address equally on both machines: without a zone, and with IPv4 not mapped to IPv6.
fn canonical(socket: SocketAddr) -> String {
    SocketAddr::new(socket.ip().to_canonical(), socket.port()).to_string()
}

fn put(metadata: &mut MetadataMap, key: &'static str, value: &str) {
    if let Ok(value) = value.parse() {
        metadata.insert(key, value);
    }
}

fn get<'a>(metadata: &'a MetadataMap, key: &str) -> Option<&'a str> {
    metadata.get(key)?.to_str().ok()
}
