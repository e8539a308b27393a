//! Compares the server lines of a file with the configuration of the ensemble. Pure.
//!
//! The file never changes which servers are in the ensemble, or which of them vote. It only says where they
//! are. Users edit it after they have moved a machine.

use std::collections::BTreeSet;

use zke_tree::Configuration;
use zke_wire::{Role, Server, ServerId};

/// Describes how the file differs from the configuration, for the log. An unusable address is ignored.
pub(super) fn differences(file: &[Server], configuration: &Configuration) -> Option<String> {
    let find = |id: ServerId| configuration.servers().find(|server| server.id == id);
    let mut found = Vec::new();
    for server in file {
        let name = format!("server.{}", server.id);
        match find(server.id) {
            None => found
                .push(format!("{name} is only in the file: to add it, run `reconfig -add` with its line")),
            Some(known) if known.role != server.role => {
                found.push(format!(
                    "{name} is {} in the file, and {} in the ensemble",
                    role(server),
                    role(known)
                ));
            }
            Some(known) if has_moved(server, known) && !known.peer.host.is_unspecified() => {
                found.push(format!(
                    "{name} is at {} in the file, and at {} in /zookeeper/config: both are tried",
                    server.peer, known.peer
                ))
            }
            Some(known) => {
                if let (Some(own), Some(shown)) = (&server.clients, &known.clients)
                    && own.port != shown.port
                {
                    found.push(format!(
                        "{name} has the client port {} in the file, and {} in /zookeeper/config: it starts with the \
                         port in its own file",
                        own.port, shown.port
                    ));
                }
            }
        }
    }
    let is_missing = |server: &&Server| file.iter().all(|other| other.id != server.id);
    found.extend(configuration.servers().filter(is_missing).map(|server| {
        format!("server.{} is only in the ensemble: `reconfig -remove {}` removes it", server.id, server.id)
    }));
    (!found.is_empty()).then(|| found.join("; "))
}

/// The servers of the configuration with the addresses in the file. `None` if nothing changes. `is_there` says
/// whether a server was found at its address in the file.
pub(crate) fn moved(
    file: &[Server],
    configuration: &Configuration,
    is_there: impl Fn(&Server) -> bool,
) -> Option<Vec<Server>> {
    let follow = |known: &Server| {
        let server = file.iter().find(|server| server.id == known.id);
        let Some(server) = server.filter(|server| has_moved(server, known) && is_there(server)) else {
            return known.clone();
        };
        let clients = server.clients.clone().or_else(|| known.clients.clone());
        Server { role: known.role, clients, ..server.without_zones() }
    };
    let servers: Vec<Server> = configuration.servers().map(follow).collect();
    // Two servers may have exchanged their addresses, and only one of them has been found so far.
    let addresses: BTreeSet<_> = servers.iter().map(|server| &server.peer).collect();
    let is_new = servers.iter().ne(configuration.servers());
    (is_new && addresses.len() == servers.len()).then_some(servers)
}

pub(crate) fn lines(servers: &[Server]) -> String {
    servers.iter().map(|server| format!("{}\n", server.without_zones())).collect()
}

fn has_moved(server: &Server, known: &Server) -> bool {
    !server.peer.host.is_unspecified() && server.without_zones().peer != known.peer
}

fn role(server: &Server) -> &'static str {
    match server.role {
        Role::Participant => "a participant",
        Role::Observer => "an observer",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::configuration::tests::configured;

    fn file(lines: &[&str]) -> Vec<Server> {
        lines.iter().map(|line| Server::parse_line(line).expect(line)).collect()
    }

    fn three() -> Configuration {
        configured("server.1=a:1:2;3\nserver.2=b:1:2;3\nserver.3=0.0.0.0:1:2;3\n".to_owned())
    }

    #[test]
    fn only_differences_between_the_file_and_the_ensemble_are_reported() {
        let alike = file(&["server.1=0.0.0.0:1:2", "server.2=b:1:9", "server.3=c:1:2"]);
        assert_eq!(differences(&alike, &three()), None);
        let port = file(&["server.1=a:1:2;3", "server.2=b:1:2;4", "server.3=c:1:2"]);
        let told = differences(&port, &three()).expect("they differ");
        assert!(told.starts_with("server.2 has the client port 4 in the file, and 3 in"), "{told}");
        let other = file(&["server.1=a:1:2:observer", "server.2=x:1:2", "server.4=d:1:2"]);
        assert_eq!(
            differences(&other, &three()).expect("they differ"),
            "server.1 is an observer in the file, and a participant in the ensemble; \
             server.2 is at x:1 in the file, and at b:1 in /zookeeper/config: both are tried; \
             server.4 is only in the file: to add it, run `reconfig -add` with its line; \
             server.3 is only in the ensemble: `reconfig -remove 3` removes it"
        );
    }

    #[test]
    fn a_server_line_gets_a_new_address_only_if_the_server_was_found_there() {
        let changed =
            file(&["server.1=0.0.0.0:1:2", "server.2=x:1:2:observer;4", "server.3=c:1:2", "server.4=d:1:2"]);
        let there =
            |ids: &[u64]| moved(&changed, &three(), |server| ids.contains(&server.id.0)).map(|it| lines(&it));
        assert_eq!(there(&[]), None);
        assert_eq!(there(&[1]), None);
        assert_eq!(
            there(&[1, 2, 3, 4]).as_deref(),
            Some(
                "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=x:1:2:participant;0.0.0.0:4\n\
                 server.3=c:1:2:participant;0.0.0.0:3\n"
            )
        );
        let exchanged = file(&["server.1=b:1:2", "server.2=a:1:2"]);
        assert_eq!(moved(&exchanged, &three(), |server| server.id.0 == 1), None);
        assert!(moved(&exchanged, &three(), |_| true).is_some());
    }
}
