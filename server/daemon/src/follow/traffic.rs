//! Finds the requests that zkd would refuse among ZooKeeper's transactions. Pure.
//!
//! Such a request may leave no trace in the tree, so its warning is its only record. The warnings are replicated, and
//! each leader reads them back: a change of their texts makes it forget those of earlier releases.

use std::collections::{BTreeMap, BTreeSet};

use zke_tree::{ACL_MAX_BYTES, ACL_MAX_ENTRIES, AccessList, EPHEMERALS_MAX, EPHEMERALS_MAX_BYTES, Finding};
use zke_wire::Acl;
use zke_wire::transaction::{Change, TTL, Transaction};

/// Something that clients do, and that zkd may refuse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Habit {
    /// Its amount is the size in bytes.
    Request,
    /// A transaction above the highest `jute.maxbuffer` of zkd.
    HugeRequest,
    /// Its amount is the timeout in milliseconds.
    Session,
    LocalSession,
    TtlNode,
    EphemeralNode,
    ManyEphemeralNodes,
    LongAcl,
    UnknownScheme,
    /// An ACL with a scheme whose login needs a setting.
    Scheme(&'static str),
}

/// The habits that were seen, each with its highest amount, and with a path as an example.
#[derive(Default)]
pub(super) struct Traffic {
    habits: BTreeMap<Habit, (u64, String)>,
    /// The sessions that the added transactions have opened.
    opened: BTreeSet<i64>,
}

impl Habit {
    const SCHEMES: [&str; 3] = ["sasl", "x509", "key"];
    const OTHERS: [Habit; 9] = [
        Self::Request,
        Self::HugeRequest,
        Self::Session,
        Self::LocalSession,
        Self::TtlNode,
        Self::EphemeralNode,
        Self::ManyEphemeralNodes,
        Self::LongAcl,
        Self::UnknownScheme,
    ];

    fn warning(self, amount: u64) -> String {
        let text = match self {
            Self::Request => &format!("has sent a request of about {amount} bytes: raise jute.maxbuffer"),
            Self::HugeRequest => {
                "has sent a request of more than 16 MiB, which zkd refuses with any jute.maxbuffer: split it"
            }
            Self::Session => &format!("has used a session timeout of {amount} ms: raise maxSessionTimeout"),
            Self::LocalSession => &format!("has written without a global session: {LOCAL_SESSIONS_END}"),
            Self::TtlNode => "has created a TTL node: set extendedTypesEnabled=true",
            Self::EphemeralNode => "has created an ephemeral node: set localSessionsUpgradingEnabled=true",
            Self::ManyEphemeralNodes => {
                "has had more ephemeral nodes than zkd allows: spread them over several sessions"
            }
            Self::LongAcl => "has set a longer ACL than zkd allows: let it use fewer entries",
            Self::UnknownScheme => "has set an ACL with an unsupported scheme: let it use another one",
            Self::Scheme(scheme) => {
                &format!("has set an ACL with the scheme {scheme}: configure this login for zkd")
            }
        };
        format!("a client {text}")
    }
}

/// The end of each warning about local sessions.
pub(super) const LOCAL_SESSIONS_END: &str = "local sessions (localSessionsEnabled) expire at the take-over, so check that their clients open new ones";

impl Traffic {
    /// Adds the habits of earlier warnings.
    pub fn recall(&mut self, warnings: &[Finding]) {
        for Finding { text, path } in warnings {
            let amount = text.split(' ').find_map(|word| word.parse().ok()).unwrap_or(0);
            let mut all = Habit::OTHERS.into_iter().chain(Habit::SCHEMES.map(Habit::Scheme));
            if let Some(habit) = all.find(|habit| habit.warning(amount) == *text) {
                self.record(habit, amount, path);
            }
        }
    }

    /// Adds a transaction with its encoded size. `was_global` says whether a session existed before the first one.
    pub fn add(&mut self, transaction: &Transaction, bytes: usize, was_global: impl FnOnce(i64) -> bool) {
        let Transaction { session, change, .. } = transaction;
        self.add_change(change, *session);
        // The leader deletes containers and TTL nodes with the session 0.
        let Some(path) = path_of(change).filter(|_| *session != 0) else { return };
        self.record(Habit::Request, request_bytes(transaction, bytes) as u64, path);
        if !self.opened.contains(session) && !was_global(*session) {
            self.record(Habit::LocalSession, 0, path);
        }
    }

    pub fn record(&mut self, habit: Habit, amount: u64, path: &str) {
        if self.habits.get(&habit).is_none_or(|(known, _)| amount > *known) {
            self.habits.insert(habit, (amount, path.to_owned()));
        }
    }

    /// Returns a warning for each habit that is not allowed with its amount.
    pub fn warnings(&self, allows: impl Fn(Habit, u64) -> bool) -> Vec<Finding> {
        let refused = self.habits.iter().filter(|(habit, (amount, _))| !allows(**habit, *amount));
        refused
            .map(|(habit, (amount, path))| Finding { text: habit.warning(*amount), path: path.clone() })
            .collect()
    }

    fn add_change(&mut self, change: &Change, session: i64) {
        match change {
            Change::CreateSession { timeout_ms } => {
                self.opened.insert(session);
                self.record(Habit::Session, timeout_ms.unsigned_abs().into(), "");
            }
            Change::CloseSession { paths } => {
                if paths.len() > EPHEMERALS_MAX
                    || paths.iter().map(String::len).sum::<usize>() > EPHEMERALS_MAX_BYTES
                {
                    self.record(Habit::ManyEphemeralNodes, 0, &paths[0]);
                }
            }
            Change::Create { path, acl, owner, .. } => {
                if *owner == session {
                    self.record(Habit::EphemeralNode, 0, path);
                } else if owner & TTL == TTL {
                    self.record(Habit::TtlNode, 0, path);
                }
                self.add_acl(acl, path);
            }
            Change::SetAcl { path, acl, .. } => self.add_acl(acl, path),
            Change::Multi(changes) => changes.iter().for_each(|change| self.add_change(change, session)),
            Change::Nothing | Change::Delete { .. } | Change::SetData { .. } => {}
        }
    }

    fn add_acl(&mut self, acl: &[Acl], path: &str) {
        match AccessList::of_stored(acl) {
            Ok(list) if acl.len() <= ACL_MAX_ENTRIES && list.written_bytes() <= ACL_MAX_BYTES => {}
            Ok(_) => self.record(Habit::LongAcl, 0, path),
            Err(_) => self.record(Habit::UnknownScheme, 0, path),
        }
        for scheme in Habit::SCHEMES {
            if acl.iter().any(|entry| entry.id.scheme == scheme) {
                self.record(Habit::Scheme(scheme), 0, path);
            }
        }
    }
}

/// Returns the first node that a request has changed.
fn path_of(change: &Change) -> Option<&str> {
    match change {
        Change::Create { path, .. }
        | Change::Delete { path }
        | Change::SetData { path, .. }
        | Change::SetAcl { path, .. } => Some(path),
        Change::Multi(changes) => changes.iter().find_map(path_of),
        Change::Nothing | Change::CreateSession { .. } | Change::CloseSession { .. } => None,
    }
}

/// Returns the size of the request for a transaction of `bytes`. Sequence numbers and the ACL `auth` make it too high.
fn request_bytes(transaction: &Transaction, bytes: usize) -> usize {
    // The header has 8 bytes instead of 32, and there is no digest.
    let omitted = 24 + if transaction.digest.is_some() { 12 } else { 0 };
    bytes.saturating_add_signed(added_bytes(&transaction.change) - omitted)
}

/// Returns by how much the record of a request is longer than that of its transaction, according to `zookeeper.jute`.
fn added_bytes(change: &Change) -> isize {
    match change {
        // Only the transaction has a flag for ephemeral nodes, and only for these and persistent ones.
        Change::Create { owner: 0.., .. } => -1,
        // Only the request has a version.
        Change::Delete { .. } => 4,
        // Each header has 9 bytes instead of 8, and a last one replaces the count.
        Change::Multi(changes) => 5 + changes.iter().map(|change| 1 + added_bytes(change)).sum::<isize>(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use zke_wire::Id;

    use super::*;

    #[test]
    fn each_refused_habit_gets_a_warning_that_the_next_leader_recalls() {
        let create = |owner, scheme: &str, entries| {
            let entry =
                |n| Acl { perms: 1, id: Id { scheme: scheme.to_owned(), id: format!("user{n}:hash") } };
            Change::Create {
                path: "/a".to_owned(),
                data: None,
                acl: (0..entries).map(entry).collect(),
                owner,
                parent_cversion: 1,
            }
        };
        let delete = || Change::Delete { path: "/a".to_owned() };
        let allows = |habit, amount| matches!(habit, Habit::Request | Habit::Session) && amount <= 90;
        // Only session 7 is global.
        for (session, changes, expected) in [
            (7, vec![create(0, "digest", 1)], None),
            (0, vec![delete()], None),
            (8, vec![Change::Nothing, Change::CreateSession { timeout_ms: 90 }, delete()], None),
            (8, vec![delete()], Some("local sessions")),
            (8, vec![Change::CreateSession { timeout_ms: 91 }], Some("91 ms")),
            (7, vec![Change::Multi(vec![delete(), delete()])], Some("91 bytes")),
            (7, vec![Change::Multi(vec![create(TTL | 5, "digest", 1)])], Some("TTL")),
            (7, vec![create(7, "digest", 1)], Some("an ephemeral node")),
            (7, vec![create(0, "digest", ACL_MAX_ENTRIES + 1)], Some("longer ACL")),
            (7, vec![create(0, "sasl", 1)], Some("scheme sasl")),
            (7, vec![create(0, "ldap", 1)], Some("unsupported")),
            (
                7,
                vec![Change::CloseSession { paths: vec!["/a".to_owned(); EPHEMERALS_MAX + 1] }],
                Some("more ephemeral"),
            ),
        ] {
            let (mut traffic, mut later) = (Traffic::default(), Traffic::default());
            for change in changes {
                traffic.add(&Transaction { session, zxid: 1, time_ms: 0, change, digest: None }, 100, |id| {
                    id == 7
                });
            }
            let warnings = traffic.warnings(allows);
            assert_eq!(warnings.len(), expected.iter().len(), "{expected:?}: {warnings:?}");
            assert!(expected.is_none_or(|words| warnings[0].text.contains(words)), "{warnings:?}");
            later.recall(&warnings);
            assert_eq!(later.warnings(allows), warnings);
        }
    }
}
