//! Counts and logs the refusals that are caused by limits which ZooKeeper does not have.
//!
//! A client gets only an error code that ZooKeeper uses for something else, or loses its connection. The member to which
//! it is connected therefore names the limit and the remedy, in one line a minute for each limit and address.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use zke_net::log_limiter::LogLimiter;
use zke_tree::{Applied, ApplyLimit, Command};
use zke_wire::ErrorCode;

use crate::telemetry::stats::Counter;

const INTERVAL: Duration = Duration::from_secs(60);

/// A limit, with the text of its log line. Dashboards depend on these names: never rename one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Limit {
    #[error(
        "the tree is too large for the volume or the memory of the leader or of a majority, or one voter has \
         nearly no memory left, so writes that grow it are refused: delete znodes, or add disk space or memory. \
         zke status names the member that is short, and the remedy"
    )]
    TreeSize,
    #[error(
        "a session may own at most 20,000 ephemeral nodes, with 2 MiB of paths in total, so the new node is \
         refused: spread the nodes over several sessions, or shorten their paths"
    )]
    Ephemerals,
    #[error(
        "the reply to a multiRead would exceed 16 MiB, so the connection is closed: let the client read \
         fewer nodes at once. Pulsar retries with fewer nodes by itself"
    )]
    BatchReply,
    #[error(
        "the list of a node's children is too large, so the read is refused. A list of fewer than 10,000 \
         children may have at most 16 MiB of names. A list with a filter may have at most 65,536 children. \
         Shorten the names, or spread the children over several parents"
    )]
    ListReply,
    #[error(
        "an ACL is too large, so the request is refused. One ACL may have at most 1,000 entries and 64 KiB. \
         In one multi, the entries with the scheme auth may expand to at most 4 MiB. Set a shorter ACL, or \
         split the multi"
    )]
    AclSize,
    #[error(
        "a request is refused because it exceeds 16 MiB, and jute.maxbuffer cannot raise this limit: let \
         the client split the request"
    )]
    RequestSize,
    #[error(
        "the memory for watches is used up: raise the memory limit of the server. If watchMemoryLimitInKb \
         is set, or if one connection has most of the watches, raise watchMemoryLimitInKb instead. The \
         client can also replace many watches by one recursive watch"
    )]
    Watches,
    #[error(
        "a connection may log in with at most 64 identities, of 32 KiB in total, so this login is refused: \
         let the client use several connections"
    )]
    Identities,
    #[error(
        "a reconfig may name at most 255 servers, in at most 64 KiB, so the request is refused: shorten the \
         list of servers"
    )]
    Servers,
    #[error(
        "a request may delete at most 20,000 nodes recursively, or fewer with long paths, so this one is \
         refused: delete the subtree in parts"
    )]
    RecursiveDelete,
    #[error(
        "a client does not read its replies and events fast enough, and the memory for them is used up, so \
         the connection is closed: check the client's CPU and network. If the server has a memory limit \
         below 640 MiB, raise it"
    )]
    UnreadReplies,
    #[error(
        "a long request is incomplete, and the memory for such requests is used up, so the connection is \
         closed: check the client's network. If the server has a memory limit below 640 MiB, raise it"
    )]
    PartialRequests,
    #[error(
        "the server's limit on open files leaves no room for another connection: raise it (ulimit -n, or \
         LimitNOFILE of systemd)"
    )]
    OpenFiles,
    #[error(
        "connections that send nothing are opened faster than the server can close them, so it refuses new \
         ones: find their source, and block it in the firewall"
    )]
    SilentConnections,
    #[error(
        "this server cannot send watch events as fast as they occur, so it closes the connections of some \
         watchers. These clients are not at fault: give the server more CPU and memory, or spread the watchers \
         over more servers"
    )]
    EventBacklog,
    #[error(
        "this server is about to be killed for lack of memory, so it closes the connections that hold the most: \
         raise its memory limit, or reduce the watches. zke top --sort watches shows who has them"
    )]
    ServerMemory,
}

impl Limit {
    pub const ALL: [Self; 16] = [
        Self::TreeSize,
        Self::Ephemerals,
        Self::BatchReply,
        Self::ListReply,
        Self::AclSize,
        Self::RequestSize,
        Self::Watches,
        Self::Identities,
        Self::Servers,
        Self::RecursiveDelete,
        Self::UnreadReplies,
        Self::PartialRequests,
        Self::OpenFiles,
        Self::SilentConnections,
        Self::EventBacklog,
        Self::ServerMemory,
    ];

    pub fn name(self) -> String {
        format!("{self:?}")
    }

    /// Returns the limit that has refused an applied command.
    pub(crate) fn of(applied: &Applied<'_>) -> Option<Self> {
        match (applied.refused_by, applied.command) {
            (Some(ApplyLimit::Ephemerals), _) => Some(Self::Ephemerals),
            (Some(ApplyLimit::RemovedNodes), _) => Some(Self::RecursiveDelete),
            (Some(ApplyLimit::Servers), _) => Some(Self::Servers),
            (None, Command::Refused { code: ErrorCode::QuotaExceeded }) => Some(Self::TreeSize),
            (None, _) => None,
        }
    }
}

#[derive(Debug)]
pub struct LimitLog {
    lines: LogLimiter<Limit>,
    refusals: [Counter; Limit::ALL.len()],
}

impl Default for LimitLog {
    fn default() -> Self {
        Self { lines: LogLimiter::new(INTERVAL), refusals: Default::default() }
    }
}

impl LimitLog {
    /// Counts a refusal, and logs it if a line is due.
    pub fn note(&self, limit: Limit, address: IpAddr) {
        self.refusals[limit as usize].add(1);
        if let Some(more) = self.lines.is_due_for(limit, Some(address), Instant::now()) {
            tracing::warn!(?limit, %address, more_since_the_last_line = more, "a client has reached a limit: {limit}");
        }
    }

    pub fn refusals(&self, limit: Limit) -> u64 {
        self.refusals[limit as usize].get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_leads_to_each_limit() {
        let page = include_str!("../../../../docs/tasks/troubleshoot.md");
        for (index, limit) in Limit::ALL.into_iter().enumerate() {
            assert_eq!(limit as usize, index);
            assert!(page.contains(&format!("| `{limit:?}` |")), "{limit:?}");
        }
    }
}
