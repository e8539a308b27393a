//! The settings `zke.follow*`: the ZooKeeper ensemble that a new ensemble follows.

use std::path::PathBuf;

use zke_wire::{Address, Host, parse_port};

use crate::settings::{Setting, Settings};
use crate::{ConfigError, HostNames, QuorumTls, Store, Tls};

pub const KEY: &str = "zke.follow";
const CLIENT_PORT: u16 = 2181;

#[derive(Debug, Clone, PartialEq)]
pub struct Followed {
    pub servers: Vec<OldServer>,
    pub tls: Option<QuorumTls>,
    /// The user of DIGEST-MD5, and the file with its password.
    pub login: Option<(String, PathBuf)>,
    /// Whether the settings, which are copied from ZooKeeper, have `localSessionsEnabled=true`.
    pub has_local_sessions: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldServer {
    pub clients: Address,
    /// The first port of its `server.N` line, if the setting names it.
    pub quorum_port: Option<u16>,
}

impl Followed {
    pub(crate) fn take(settings: &mut Settings) -> Result<Option<Self>, ConfigError> {
        let Some(setting) = settings.take(KEY) else { return Ok(None) };
        let servers: Option<Vec<_>> =
            setting.value.split(',').map(|text| OldServer::parse(text.trim())).collect();
        let servers = servers.ok_or_else(|| {
            setting.refused("list the ZooKeeper servers with commas, each as HOST[:CLIENT_PORT[:QUORUM_PORT]], without a chroot")
        })?;
        let login = match (
            settings.take("zke.follow.user"),
            settings.take_as("zke.follow.passwordPath", Setting::path)?,
        ) {
            (Some(user), Some(file)) => Some((user.value, file)),
            (None, None) => None,
            _ => {
                return Err(setting.refused("a login needs both zke.follow.user and zke.follow.passwordPath"));
            }
        };
        let is_checked =
            settings.take_as("zke.follow.ssl.hostnameVerification", Setting::bool)?.unwrap_or(true);
        let key_file = settings.take_as("zke.follow.ssl.keyFile", Setting::path)?;
        let tls =
            match (
                Store::take(settings, "zke.follow.ssl.keyStore")?,
                Store::take(settings, "zke.follow.ssl.trustStore")?,
            ) {
                (Some(keys), Some(trusted)) => Some(QuorumTls {
                    stores: Tls { key_file, ..Tls::between_servers(keys, trusted) },
                    names: if is_checked { HostNames::Checked } else { HostNames::Any },
                    caller_names: HostNames::Any,
                }),
                (None, None) => None,
                _ => return Err(setting.refused(
                    "TLS needs both zke.follow.ssl.keyStore.location and zke.follow.ssl.trustStore.location",
                )),
            };
        let has_local_sessions =
            settings.peek("localSessionsEnabled").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        Ok(Some(Self { servers, tls, login, has_local_sessions }))
    }
}

impl OldServer {
    fn parse(text: &str) -> Option<Self> {
        let host_end = text.find(']').map(|bracket| bracket + 1).or(text.find(':')).unwrap_or(text.len());
        let (host, ports) = text.split_at(host_end);
        let (port, quorum_port) = match ports.split(':').collect::<Vec<_>>()[..] {
            [""] => (CLIENT_PORT, None),
            ["", clients] => (parse_port(clients)?, None),
            ["", clients, quorum] => (parse_port(clients)?, Some(parse_port(quorum)?)),
            _ => return None,
        };
        Some(Self { clients: Address { host: Host::parse(host)?, port }, quorum_port })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ports_of_a_server_are_optional() {
        let parsed = |text| {
            OldServer::parse(text).map(|server| format!("{} {:?}", server.clients, server.quorum_port))
        };
        for (text, expected) in
            [("zk1", "zk1:2181 None"), ("zk1:7", "zk1:7 None"), ("[::1]:7:8", "[::1]:7 Some(8)")]
        {
            assert_eq!(parsed(text).as_deref(), Some(expected));
        }
        assert_eq!(["", "zk1:", "zk1:2181/kafka", "zk1:1:2:3"].map(parsed), [None, None, None, None]);
    }
}
