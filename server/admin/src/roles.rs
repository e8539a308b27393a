//! The permissions of each certificate: one table for the port between members and the port of the
//! operator.
//!
//! An identity is `zkensemble://<namespace>/<ensemble>/<name>`. The name is that of a pod,
//! `<ensemble>-<n>`, or `operator`, `backup` or `restore`. Other names have no role. Each role has
//! only the permissions that it needs, so a stolen backup certificate cannot write.
//! `docs/internals/guarantees.md` shows the table.

use crate::v1::admin_server::SERVICE_NAME;

/// The role of a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A pod whose disk is in the membership, with or without a vote.
    Member,
    /// A pod whose disk is unknown to the called member. After a long downtime, a member's membership may lack the
    /// newest members, including the leader. A newcomer may act as the leader of the called member, but may not send
    /// other requests.
    Newcomer,
    Operator,
    Backup,
    Restore,
    /// Any other caller: one from another ensemble, or with a certificate without an identity.
    Stranger,
}

/// The purpose of a stream between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// Raft's append requests in one direction, and their results in the other.
    Append,
    /// One vote request and its reply.
    Vote,
    PreVote,
    TransferLeader,
    /// A snapshot file, starting at the offset that the receiver needs.
    Snapshot,
    /// A member's proposals, read barriers, reports and lease requests to the leader, and the
    /// replies.
    Link,
    /// Queries the state of a disk before there is an ensemble.
    Probe,
    /// Queries the progress of a member, for the console.
    Survey,
}

/// The calls of the admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Status,
    LeaderStatus,
    Bootstrap,
    Join,
    TakeControl,
    AddLearner,
    ChangeVoters,
    TransferLeadership,
    SetServing,
    RaiseApplyLevel,
    SetAside,
    Recover,
    Snapshot,
    ReadLog,
    ReportLogArchive,
    Restore,
    RestoreSubtree,
    CloseConnections,
    EndSession,
    Inspect,
    Restart,
    Follow,
    HandBack,
}

impl StreamKind {
    /// Members encode a kind as its index in this list.
    pub const ALL: [StreamKind; 8] = [
        StreamKind::Append,
        StreamKind::Vote,
        StreamKind::PreVote,
        StreamKind::TransferLeader,
        StreamKind::Snapshot,
        StreamKind::Link,
        StreamKind::Probe,
        StreamKind::Survey,
    ];
}

impl Method {
    pub const ALL: [Method; 23] = [
        Method::Status,
        Method::LeaderStatus,
        Method::Bootstrap,
        Method::Join,
        Method::TakeControl,
        Method::AddLearner,
        Method::ChangeVoters,
        Method::TransferLeadership,
        Method::SetServing,
        Method::RaiseApplyLevel,
        Method::SetAside,
        Method::Recover,
        Method::Snapshot,
        Method::ReadLog,
        Method::ReportLogArchive,
        Method::Restore,
        Method::RestoreSubtree,
        Method::CloseConnections,
        Method::EndSession,
        Method::Inspect,
        Method::Restart,
        Method::Follow,
        Method::HandBack,
    ];

    /// Returns the method that a gRPC request with this path calls. The variants have the names of `admin.proto`.
    pub fn of_path(path: &str) -> Option<Method> {
        Method::ALL.into_iter().find(|method| path == format!("/{SERVICE_NAME}/{method:?}"))
    }
}

impl Role {
    /// Whether a caller with this role may open such a stream on the port between members.
    pub fn may_open(self, kind: StreamKind) -> bool {
        let allowed: &[Role] = match kind {
            StreamKind::Append
            | StreamKind::Vote
            | StreamKind::PreVote
            | StreamKind::Snapshot
            | StreamKind::Probe => &[Role::Member, Role::Newcomer],
            StreamKind::TransferLeader | StreamKind::Link | StreamKind::Survey => &[Role::Member],
        };
        allowed.contains(&self)
    }

    /// Whether a caller with this role may call this method of the admin API over the network.
    pub fn may_call(self, method: Method) -> bool {
        let allowed: &[Role] = match method {
            Method::Status => &[Role::Operator, Role::Backup, Role::Restore],
            Method::Snapshot | Method::ReadLog | Method::ReportLogArchive => &[Role::Backup],
            Method::Restore | Method::RestoreSubtree => &[Role::Restore],
            Method::Inspect | Method::Restart | Method::Follow | Method::HandBack => &[],
            Method::LeaderStatus
            | Method::Bootstrap
            | Method::CloseConnections
            | Method::EndSession
            | Method::Join
            | Method::TakeControl
            | Method::AddLearner
            | Method::ChangeVoters
            | Method::TransferLeadership
            | Method::SetServing
            | Method::RaiseApplyLevel
            | Method::SetAside
            | Method::Recover => &[Role::Operator],
        };
        allowed.contains(&self)
    }
}

/// The identities of one ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identities {
    /// The common start of the identity URIs, including the final slash.
    prefix: String,
    ensemble: String,
}

impl Identities {
    pub fn new(namespace: &str, ensemble: &str) -> Identities {
        Identities { prefix: format!("zkensemble://{namespace}/{ensemble}/"), ensemble: ensemble.to_owned() }
    }

    /// The identity of a pod, or of another component with this name.
    pub fn uri(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// The pod with this identity, if it is a pod of this ensemble.
    pub fn pod<'a>(&self, uri: &'a str) -> Option<&'a str> {
        let name = uri.strip_prefix(&self.prefix)?;
        let ordinal = name.strip_prefix(&self.ensemble)?.strip_prefix('-')?;
        // Kubernetes writes no leading zeros and no sign, so "prod-07" is not a pod.
        ordinal.parse::<u32>().is_ok_and(|number| number.to_string() == ordinal).then_some(name)
    }

    /// The role that a certificate gives. A pod gets [`Role::Newcomer`] here; the caller checks
    /// whether it is a member.
    pub fn role(&self, uri: Option<&str>) -> Role {
        let Some(uri) = uri else { return Role::Stranger };
        match uri.strip_prefix(&self.prefix) {
            Some("operator") => Role::Operator,
            Some("backup") => Role::Backup,
            Some("restore") => Role::Restore,
            _ if self.pod(uri).is_some() => Role::Newcomer,
            _ => Role::Stranger,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table in Markdown.
    fn table() -> String {
        let columns = [
            ("member", Role::Member),
            ("pod new to this member", Role::Newcomer),
            ("operator", Role::Operator),
            ("backup", Role::Backup),
            ("restore", Role::Restore),
            ("anybody else", Role::Stranger),
        ];
        let row = |port: &str, call: String, may: &dyn Fn(Role) -> bool| {
            let cells = columns.map(|(_, role)| if may(role) { "yes" } else { "-" });
            format!("| {port} | `{call}` | {} |\n", cells.join(" | "))
        };
        let mut table = format!("| port | call | {} |\n", columns.map(|(name, _)| name).join(" | "));
        table += &format!("|{}\n", " --- |".repeat(columns.len() + 2));
        for kind in StreamKind::ALL {
            table += &row("2888", format!("{kind:?}"), &|role| role.may_open(kind));
        }
        for method in Method::ALL {
            table += &row("2889", format!("{method:?}"), &|role| role.may_call(method));
        }
        table
    }

    #[test]
    fn the_security_page_contains_the_role_table() {
        let document = include_str!("../../../docs/internals/guarantees.md");
        assert!(
            document.contains(&table()),
            "docs/internals/guarantees.md shall have this table:\n{}",
            table()
        );
    }

    #[test]
    fn each_identity_has_the_expected_role() {
        let identities = Identities::new("prod", "kafka");
        for (uri, role) in [
            ("zkensemble://prod/kafka/kafka-0", Role::Newcomer),
            ("zkensemble://prod/kafka/kafka-12", Role::Newcomer),
            ("zkensemble://prod/kafka/operator", Role::Operator),
            ("zkensemble://prod/kafka/backup", Role::Backup),
            ("zkensemble://prod/kafka/restore", Role::Restore),
            ("zkensemble://prod/kafka/", Role::Stranger),
            ("zkensemble://prod/kafka/kafka", Role::Stranger),
            ("zkensemble://prod/kafka/kafka-", Role::Stranger),
            ("zkensemble://prod/kafka/kafka-01", Role::Stranger),
            ("zkensemble://prod/kafka/kafka-+1", Role::Stranger),
            ("zkensemble://prod/kafka/kafka-eu-1", Role::Stranger),
            ("zkensemble://prod/kafka/kafka-0/operator", Role::Stranger),
            ("zkensemble://prod/kafka/Operator", Role::Stranger),
            ("zkensemble://prod/kafka/operator/", Role::Stranger),
            ("zkensemble://prod/kafka/backup-0", Role::Stranger),
            ("zkensemble://prod/kafka2/operator", Role::Stranger),
            ("zkensemble://prod/kafka2/kafka2-0", Role::Stranger),
            ("zkensemble://other/kafka/kafka-0", Role::Stranger),
            ("operator", Role::Stranger),
        ] {
            assert_eq!(identities.role(Some(uri)), role, "{uri}");
        }
        assert_eq!(identities.role(None), Role::Stranger);
    }
}
