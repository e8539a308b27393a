//! The server list of the ensemble, as clients read it in `/zookeeper/config` and change it with
//! reconfig.
//!
//! The list is the desired state. The consensus crate changes the actual membership to match it, and this module does
//! not track whether that has happened. The checks and their order are those of ZooKeeper's `PrepRequestProcessor`.

use std::collections::BTreeMap;
use std::fmt;

use zke_wire::{Address, BadServer, ErrorCode, Role, Server, ServerId, Zxid};

/// The path of the node with the server list.
pub const CONFIG_PATH: &str = "/zookeeper/config";
/// The version of the node while it contains the ensemble's own list. As in ZooKeeper, reconfig
/// sets it to -1. If a client overwrites the node with setData, the state keeps the list elsewhere,
/// and the next change of the list writes the node again.
pub(crate) const CONFIG_VERSION: i32 = -1;

/// The servers of an ensemble, at one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configuration {
    servers: BTreeMap<ServerId, Server>,
    /// The zxid of the last change.
    version: Zxid,
}

/// The arguments of a reconfig request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reconfig {
    /// Lines of servers to add or change.
    pub joining: Option<String>,
    /// Ids of servers to remove. Unknown ids are ignored.
    pub leaving: Option<String>,
    /// Lines of all servers of the new configuration. If set, `joining` and `leaving` are ignored.
    pub new_members: Option<String>,
    /// The version that the client expects, or -1 for any.
    pub config_id: i64,
}

impl Reconfig {
    /// Returns whether a list has more items or bytes than any configuration needs. Such a request must not be proposed: all
    /// members would parse it before they check the permission, and other writes would wait.
    pub fn is_oversized(&self) -> bool {
        /// A comma and a line break after each server and after the version.
        const SEPARATORS_MAX: usize = 2 * (Configuration::SERVERS_MAX + 1);
        /// Enough for the most servers, each with two long host names.
        const BYTES_MAX: usize = 64 << 10;
        let separators = |list: &str| list.bytes().filter(|byte| matches!(byte, b',' | b'\n')).count();
        let lists = [&self.joining, &self.leaving, &self.new_members];
        lists.into_iter().flatten().any(|list| list.len() > BYTES_MAX || separators(list) > SEPARATORS_MAX)
    }
}

impl Configuration {
    /// As many servers as ZooKeeper has ids for. The limit is needed because every later change reads all servers.
    pub(crate) const SERVERS_MAX: usize = 255;

    /// Creates the configuration from the server lines of a file.
    ///
    /// # Errors
    /// Those of [`Configuration::after`] with `new_members`.
    pub(crate) fn of_lines(lines: &str, version: Zxid) -> Result<Self, ErrorCode> {
        let lines = lines.split(['\n', ',']).map(str::trim).filter(|line| !line.is_empty());
        let mut configuration = Self { servers: BTreeMap::new(), version };
        let mut peers = Peers::new();
        // Skip the version that the sender saw, because the new configuration gets a new version.
        for line in lines.filter(|line| !line.starts_with("version=")) {
            configuration.insert(parse(line)?, &mut peers)?;
        }
        if configuration.voters().next().is_none() {
            return Err(ErrorCode::BadArguments);
        }
        Ok(configuration)
    }

    /// Reads the data of the node. Returns `None` if the data was not written by this server.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (lines, version) = std::str::from_utf8(text).ok()?.rsplit_once("\nversion=")?;
        let version = i64::from_str_radix(version.trim(), 16).ok()?;
        Self::of_lines(lines, Zxid(version)).ok()
    }

    /// The servers in ascending order of their ids.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.values()
    }

    pub fn voters(&self) -> impl Iterator<Item = &Server> {
        self.servers().filter(|server| server.role == Role::Participant)
    }

    pub fn version(&self) -> Zxid {
        self.version
    }

    /// The server lines without the version.
    pub fn lines(&self) -> String {
        self.servers().map(|server| format!("{server}\n")).collect()
    }

    /// Returns the configuration after `change`, at `version`. A result with fewer than
    /// `voters_min` voters is refused.
    ///
    /// # Errors
    /// `BadVersion` if this is not the version that the change expects. `MarshallingError` if a
    /// server id is not a number. `BadArguments` if the change is malformed in another way, two
    /// servers would have the same address, or there would be too few voters.
    pub fn after(&self, change: &Reconfig, version: Zxid, voters_min: usize) -> Result<Self, ErrorCode> {
        if ![-1, self.version.0].contains(&change.config_id) {
            return Err(ErrorCode::BadVersion);
        }
        let next = match &change.new_members {
            Some(lines) => Self::of_lines(lines, version)?,
            None => self.after_steps(change, version)?,
        };
        if next.voters().count() < voters_min { Err(ErrorCode::BadArguments) } else { Ok(next) }
    }

    fn after_steps(&self, change: &Reconfig, version: Zxid) -> Result<Self, ErrorCode> {
        let mut next = Self { version, ..self.clone() };
        for id in items(change.leaving.as_deref()) {
            next.servers.remove(&ServerId::parse(id).ok_or(ErrorCode::MarshallingError)?);
        }
        let mut peers = next.servers().map(|server| (server.peer.clone(), server.id)).collect();
        for line in items(change.joining.as_deref()) {
            let server = parse(line)?;
            if server.clients.is_none() {
                return Err(ErrorCode::BadArguments);
            }
            next.insert(server, &mut peers)?;
        }
        Ok(next)
    }

    /// Adds a server, or replaces the one with the same id. Two servers with one address are
    /// refused, because they would be one process with two votes.
    fn insert(&mut self, server: Server, peers: &mut Peers) -> Result<(), ErrorCode> {
        let id = server.id;
        let peer = server.peer.clone();
        if peers.get(&peer).is_some_and(|other| *other != id) {
            return Err(ErrorCode::BadArguments);
        }
        if let Some(before) = self.servers.insert(id, server) {
            peers.remove(&before.peer);
        }
        peers.insert(peer, id);
        Ok(())
    }
}

/// The server at each address. A request can contain tens of thousands of servers, too many to compare pairwise.
type Peers = BTreeMap<Address, ServerId>;

/// Writes ZooKeeper's format, without a line break after the version.
impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}version={:x}", self.lines(), self.version.0)
    }
}

fn parse(line: &str) -> Result<Server, ErrorCode> {
    Server::parse_line(line).map_err(|error| match error {
        // ZooKeeper returns MarshallingError for a server id that is not a number, because of an uncaught exception.
        BadServer::Id => ErrorCode::MarshallingError,
        BadServer::SeveralAddresses | BadServer::Role | BadServer::Form => ErrorCode::BadArguments,
    })
}

fn items(list: Option<&str>) -> impl Iterator<Item = &str> {
    list.unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=b:1:2:participant;0.0.0.0:3\n\
                         server.3=c:1:2:participant;0.0.0.0:3\n";

    fn three() -> Configuration {
        Configuration::of_lines(THREE, Zxid(16)).expect("three servers")
    }

    fn change(joining: &str, leaving: &str, new_members: &str, config_id: i64) -> Reconfig {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Reconfig {
            joining: given(joining),
            leaving: given(leaving),
            new_members: given(new_members),
            config_id,
        }
    }

    fn after(change: &Reconfig) -> Result<String, ErrorCode> {
        let next = three().after(change, Zxid(32), 2)?;
        let read_back = Configuration::parse(next.to_string().as_bytes()).map(|again| again.to_string());
        assert_eq!(read_back, Some(next.to_string()));
        Ok(next
            .servers()
            .map(|server| format!("{}@{}", server.id, server.peer.host))
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn the_configuration_text_has_the_same_format_as_in_zookeeper() {
        assert_eq!(three().to_string(), format!("{THREE}version=10"));
        assert_eq!(Configuration::parse(three().to_string().as_bytes()), Some(three()));
        for text in
            ["", "version=0", "hello", "server.1=a:1:2:participant\n", "server.1=a:1:2:observer\nversion=1"]
        {
            assert_eq!(Configuration::parse(text.as_bytes()), None, "{text:?}");
        }
    }

    #[test]
    fn servers_can_be_added_removed_changed_and_replaced() {
        let fourth = "server.4=d:1:2:observer;3";
        assert_eq!(after(&change(fourth, "", "", -1)).as_deref(), Ok("1@a 2@b 3@c 4@d"));
        assert_eq!(after(&change(fourth, "2, 77", "", 16)).as_deref(), Ok("1@a 3@c 4@d"));
        assert_eq!(after(&change("server.3=x:1:2;3", "", "", -1)).as_deref(), Ok("1@a 2@b 3@x"));
        let members = "server.1=a:1:2,server.9=i:1:2\nversion=10";
        assert_eq!(after(&change("", "1", members, -1)).as_deref(), Ok("1@a 9@i"));
    }

    #[test]
    fn an_invalid_ensemble_is_refused() {
        for (joining, leaving, new_members, why) in [
            ("some thing", "", "", "no line"),
            ("server.4=d:1:2", "", "", "no port for clients"),
            ("server.4=a:1:9;3", "", "", "an address twice"),
            ("", "1,2", "", "one voter left"),
            ("server.1=a:1:2:observer;3,server.2=b:1:2:observer;3", "", "", "one voter left"),
            ("", "", "server.1=a:1:2", "one voter left"),
            ("", "", "server.1=a:1:2,server.2=a:1:3", "an address twice"),
        ] {
            let refused = after(&change(joining, leaving, new_members, -1));
            assert_eq!(refused, Err(ErrorCode::BadArguments), "{why}");
        }
        for (joining, leaving, new_members) in
            [("", "x", ""), ("server.x=d:1:2;3", "", ""), ("", "", "server.x=d:1:2")]
        {
            let refused = after(&change(joining, leaving, new_members, -1));
            assert_eq!(refused, Err(ErrorCode::MarshallingError), "no number");
        }
        assert_eq!(after(&change("", "3", "", 17)), Err(ErrorCode::BadVersion));
    }
}
