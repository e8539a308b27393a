//! Requests that `zke` writes as annotations of a ZkEnsemble.
//!
//! Each request names a value that changes when the request is carried out. So a request acts at most once, and an
//! annotation that is left behind or copied into Git has no effect.

use std::fmt;

/// Moves the leadership to a pod, if the term is still this one. Written as `POD@TERM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveLeader {
    pub to: String,
    pub term: u64,
}

impl MoveLeader {
    pub const ANNOTATION: &str = "zkensemble.dev/move-leader";

    pub fn parse(text: &str) -> Option<Self> {
        let (to, term) = text.split_once('@')?;
        Some(Self { to: to.to_owned(), term: term.parse().ok()? })
    }
}

impl fmt::Display for MoveLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.to, self.term)
    }
}

/// Closes connections of a pod's clients, if the member still has this ticket. Written as `POD=COUNT@TICKET`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CloseConnections {
    pub pod: String,
    pub count: u32,
    pub ticket: u32,
}

impl CloseConnections {
    pub const ANNOTATION: &str = "zkensemble.dev/close-connections";

    pub fn parse(text: &str) -> Option<Self> {
        let (pod, rest) = text.split_once('=')?;
        let (count, ticket) = rest.split_once('@')?;
        Some(Self { pod: pod.to_owned(), count: count.parse().ok()?, ticket: ticket.parse().ok()? })
    }
}

impl fmt::Display for CloseConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}@{}", self.pod, self.count, self.ticket)
    }
}

/// Ends the session for which a pod has given this handle, if the member still has this ticket. Written as
/// `POD=HANDLE@TICKET`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndSession {
    pub pod: String,
    pub handle: String,
    pub ticket: u32,
}

impl EndSession {
    pub const ANNOTATION: &str = "zkensemble.dev/end-session";

    pub fn parse(text: &str) -> Option<Self> {
        let (pod, rest) = text.split_once('=')?;
        let (handle, ticket) = rest.split_once('@')?;
        Some(Self { pod: pod.to_owned(), handle: handle.to_owned(), ticket: ticket.parse().ok()? })
    }
}

impl fmt::Display for EndSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}@{}", self.pod, self.handle, self.ticket)
    }
}
