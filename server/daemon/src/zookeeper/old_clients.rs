//! Estimates whether the clients of a running ZooKeeper fit into the members that replace it, also after the loss of one.

use zke_front::admission::account::Accounts;
use zke_front::admission::limits::Limits;

use crate::process::memory;

/// What is counted for a watch on a path of 60 bytes that no other client watches. ZooKeeper reports no more than their number.
const WATCH_BYTES: usize = 300;
/// The memory of an idle connection with TLS, with a reserve.
const CONNECTION_BYTES: usize = 16 << 10;
/// Fewer members serve nobody after a loss.
const MEMBERS_MIN: usize = 3;
const MIB: f64 = 1_048_576.0;

/// The clients of one old server. A figure is `None` if the server does not allow the word that reports it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OldClients {
    connections: Option<usize>,
    watches: Option<usize>,
}

impl OldClients {
    /// Reads the answers to `srvr` and `mntr`.
    pub(crate) fn of(answers: &str) -> Self {
        let number = |key| answers.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok());
        let connections: Option<usize> = number("zk_num_alive_connections\t").or(number("Connections: "));
        Self {
            // ZooKeeper counts the connection that asks too.
            connections: connections.map(|all| all.saturating_sub(1)),
            watches: number("zk_watch_count\t"),
        }
    }
}

/// What a member has left for clients, besides its tree.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room {
    connections: usize,
    watches_bytes: usize,
    /// The memory for watches and connections together.
    memory_bytes: usize,
}

impl Room {
    /// The room of a member with these limits. This process must hold the tree, because its memory is measured.
    pub(crate) fn of(limits: Limits, connections: usize) -> Self {
        let accounts = Accounts::new(limits, memory::used_bytes);
        Self {
            connections,
            watches_bytes: accounts.watches_reachable_bytes().unwrap_or(usize::MAX),
            memory_bytes: accounts.free_bytes().unwrap_or(usize::MAX),
        }
    }

    /// The room that both members have.
    pub(crate) fn min(self, other: Self) -> Self {
        Self {
            connections: self.connections.min(other.connections),
            watches_bytes: self.watches_bytes.min(other.watches_bytes),
            memory_bytes: self.memory_bytes.min(other.memory_bytes),
        }
    }

    /// Returns a sentence for each thing that may not fit into `members` members with this room, or that is unknown.
    pub(crate) fn warnings(self, members: usize, old: &[OldClients]) -> Vec<String> {
        let (left, when) = match members {
            MEMBERS_MIN.. => (members - 1, " after the loss of one member"),
            _ => (members, ""),
        };
        let sum = |figure: fn(&OldClients) -> Option<usize>| {
            old.iter().filter_map(figure).fold(0, usize::saturating_add)
        };
        let (connections, watches) = (sum(|it| it.connections), sum(|it| it.watches));
        let mut warnings = Vec::new();
        let connections_max = self.connections.saturating_mul(left);
        if connections > connections_max {
            warnings.push(format!(
                "ZooKeeper has {connections} connections, but{when} zkd accepts only {connections_max}. Raise the limit on \
                 open files, or maxCnxns if it is set"
            ));
        }
        let watches_bytes = watches.saturating_mul(WATCH_BYTES);
        let all_bytes = watches_bytes.saturating_add(connections.saturating_mul(CONNECTION_BYTES));
        let sizes = [(watches_bytes, self.watches_bytes), (all_bytes, self.memory_bytes)];
        let mut sizes = sizes.into_iter().map(|(needed, room)| (needed, room.saturating_mul(left)));
        if let Some((needed, room)) = sizes.find(|(needed, room)| needed > room) {
            warnings.push(format!(
                "the {watches} watches and {connections} connections of ZooKeeper may need {:.1} MiB, but{when} zkd has room for \
                 {:.1} MiB. Some clients could then not connect. Raise the memory limit, or watchMemoryLimitInKb if it is set",
                needed as f64 / MIB,
                room as f64 / MIB
            ));
        }
        let unknown = old.iter().filter(|it| it.watches.is_none()).count();
        if unknown > 0 {
            warnings.push(format!(
                "it is unknown whether all watches fit into zkd, because {unknown} of {} servers of ZooKeeper did not answer \
                 mntr. Add it to their 4lw.commands.whitelist, or check by hand, as in docs/reference/sizing.md",
                old.len()
            ));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: Room = Room { connections: 1_000, watches_bytes: 300 << 20, memory_bytes: 320 << 20 };

    fn old(connections: usize, watches: usize) -> OldClients {
        let connections = connections + 1;
        OldClients::of(&format!(
            "zk_version\t3.9.5\nzk_num_alive_connections\t{connections}\nzk_watch_count\t{watches}\n"
        ))
    }

    #[test]
    fn the_clients_of_all_old_servers_must_fit_into_all_members_but_one() {
        assert_eq!(ROOM.warnings(3, &[old(600, 600_000); 3]), [""; 0]);
        let warnings = ROOM.warnings(3, &[old(700, 700_000); 3]);
        assert!(
            warnings[0].contains("2100 connections, but after the loss of one member zkd accepts only 2000")
        );
        assert!(
            warnings[1]
                .contains("may need 600.8 MiB, but after the loss of one member zkd has room for 600.0 MiB")
        );
        assert_eq!(ROOM.warnings(1, &[old(1_000, 1_000_000)]), [""; 0]);
    }

    #[test]
    fn connections_need_memory_too() {
        let warnings = Room { connections: usize::MAX, ..ROOM }.warnings(1, &[old(30_000, 0)]);
        assert!(warnings[0].contains("may need 468.8 MiB, but zkd has room for 320.0 MiB"), "{warnings:?}");
    }

    #[test]
    fn a_server_that_does_not_allow_mntr_has_an_unknown_number_of_watches() {
        let refusal = "mntr is not executed because it is not in the whitelist.\n";
        let warnings =
            ROOM.warnings(3, &[old(1, 1), OldClients::of(&format!("Connections: 2001\n{refusal}"))]);
        assert!(warnings[0].contains("2001 connections"), "{warnings:?}");
        assert!(warnings[1].contains("unknown whether all watches fit into zkd, because 1 of 2 servers"));
    }
}
