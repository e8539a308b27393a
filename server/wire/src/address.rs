//! Host names, addresses and ports in configurations.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// A host name or an IP address. It is not resolved here, because the address of a name may change
/// while the server runs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host(String);

impl Host {
    /// Parses a host as configurations write it. Brackets around an IPv6 address are optional.
    pub fn parse(text: &str) -> Option<Self> {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        match bare.unwrap_or(text).parse::<IpAddr>() {
            Ok(ip) => Some(Self(ip.to_string())),
            Err(_) => {
                let is_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
                (!text.is_empty() && text.chars().all(is_name)).then(|| Self(text.to_owned()))
            }
        }
    }

    /// Parses a host that only this machine uses. An IPv6 address may then have a zone, which names a network
    /// interface: `fe80::1%eth0`. Only link-local addresses need a zone. Java also writes `::1%lo`, which the system's
    /// resolver refuses.
    pub fn parse_local(text: &str) -> Option<Self> {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        let Some((ip, zone)) = bare.split_once('%') else { return Self::parse(text) };
        let ip: Ipv6Addr = ip.parse().ok()?;
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        let is_needed = ip.is_unicast_link_local();
        let host = if is_needed { format!("{ip}%{zone}") } else { ip.to_string() };
        (!zone.is_empty() && zone.chars().all(is_part)).then_some(Self(host))
    }

    /// The host without its IPv6 zone, for other machines, whose interfaces differ.
    #[must_use]
    pub fn without_zone(&self) -> Self {
        Self(self.0.split('%').next().unwrap_or_default().to_owned())
    }

    /// Whether this is the wildcard address, which stands for all addresses of a machine and cannot be used to reach
    /// it.
    pub fn is_unspecified(&self) -> bool {
        self.0.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    /// Whether the host is certainly this machine.
    pub fn is_loopback(&self) -> bool {
        self.0.parse::<IpAddr>().map_or(self.0 == "localhost", |ip| ip.is_loopback())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Writes IPv6 addresses in brackets, as needed before a port.
impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.contains(':') { write!(f, "[{}]", self.0) } else { f.write_str(&self.0) }
    }
}

/// One port of one host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    pub host: Host,
    pub port: u16,
}

impl Address {
    /// Parses `host:port`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        Some(Self { host: Host::parse(host)?, port: parse_port(port)? })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// A port that this server opens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    /// The address to listen on. `None` means every address of the machine, IPv4 and IPv6.
    pub host: Option<Host>,
    pub port: u16,
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Some(host) => write!(f, "{host}:{}", self.port),
            None => write!(f, "*:{}", self.port),
        }
    }
}

/// Parses a port from 1 to 65535. Port 0 is refused, because ZooKeeper's clients and peers must
/// know the port.
pub fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_and_shown() {
        for text in ["zk-1.example:2888", "127.0.0.1:2181", "[::1]:2181", "zk_1:1"] {
            assert_eq!(Address::parse(text).expect(text).to_string(), text);
        }
        for text in ["", "zk", ":2181", "zk:0", "zk:65536", "zk:-1", "a b:1", "http://zk:1", "::1]:1"] {
            assert_eq!(Address::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn an_ipv6_zone_is_accepted_only_in_a_local_address() {
        for text in ["fe80::1%eth0", "[fe80::1%eth0]"] {
            assert_eq!(Host::parse(text), None, "{text}");
            let host = Host::parse_local(text).expect(text);
            assert_eq!((host.as_str(), host.without_zone().as_str()), ("fe80::1%eth0", "fe80::1"));
            assert_eq!(host.to_string(), "[fe80::1%eth0]");
        }
        for text in ["fe80::1%", "fe80::1%a b", "10.0.0.1%eth0", "zk%eth0", "fe80::1%eth0%1"] {
            assert_eq!(Host::parse_local(text), None, "{text}");
        }
        assert_eq!(Host::parse_local("zk-1"), Host::parse("zk-1"));
        assert_eq!(Host::parse_local("0:0:0:0:0:0:0:1%lo"), Host::parse("::1"));
    }

    #[test]
    fn wildcard_addresses_are_recognized_as_unspecified() {
        for (text, unspecified) in
            [("0.0.0.0", true), ("::", true), ("[::]", true), ("::1", false), ("zk", false)]
        {
            assert_eq!(Host::parse(text).expect(text).is_unspecified(), unspecified, "{text}");
        }
    }

    #[test]
    fn only_this_machine_is_loopback() {
        for text in ["localhost", "127.0.0.1", "127.1.2.3", "::1"] {
            assert!(Host::parse(text).expect(text).is_loopback(), "{text}");
        }
        for text in ["0.0.0.0", "10.0.0.1", "zk-1", "localhost.example", "::"] {
            assert!(!Host::parse(text).expect(text).is_loopback(), "{text}");
        }
    }
}
