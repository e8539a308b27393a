//! Describes what an applied command has changed in a subtree. A description never has a password or its digest. This
//! module is pure.

use std::sync::Arc;
use std::{mem, slice};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Serialize, Serializer};
use serde_json::json;
use zke_backups::Moment;
use zke_config::digest_algorithm::DigestAlgorithm;
use zke_tree::{Applied, Command, NodeChange, Owner, Reply, Session, State, WriteOp};
use zke_wire::{Acl, EventKind, Id, SessionId, Zxid};

use crate::output::{BAD, PLAIN, cell, paint};
use crate::znodes::below;
use crate::znodes::document::{Node, acl_text};

pub const HEAD: &str = "TIME                      ZXID                OPERATION              SESSION             USER                            PATH";

/// One change of one znode.
pub struct Change {
    pub time_ms: i64,
    pub zxid: Zxid,
    pub operation: Operation,
    pub cause: Option<Cause>,
    pub path: String,
    pub session: Option<SessionId>,
    /// These are secret: see [`public_name`].
    identities: Arc<[Id]>,
    data: Option<Bytes>,
    /// The list after a setACL.
    acl: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Operation {
    Create,
    SetData,
    #[serde(rename = "setACL")]
    SetAcl,
    Delete,
    /// A restore has replaced the data, the ACL or both.
    Overwrite,
}

/// The origin of a change that is not a single request.
#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Cause {
    Multi,
    Recursive,
    SessionEnded,
    Container,
    Ttl,
    Restore,
    Reconfig,
}

/// Collects the changes at and below a path.
pub struct Recorder<'a> {
    root: &'a str,
    has_data: bool,
    /// The identities of the session that the current command ends.
    ending: Arc<[Id]>,
    /// The kind of the node that the current command deletes as expired.
    expiry: Cause,
    changes: Vec<Change>,
}

impl<'a> Recorder<'a> {
    pub fn new(root: &'a str, has_data: bool) -> Self {
        Self { root, has_data, ending: Arc::default(), expiry: Cause::Container, changes: Vec::new() }
    }

    /// Notes the facts that the command removes from the state.
    pub fn before(&mut self, state: &State, command: &Command) {
        match command {
            Command::CloseSession { session, .. } => {
                self.ending = state.session(*session).map(Session::identities).unwrap_or_default();
            }
            Command::DeleteContainer { path } => {
                let has_ttl = matches!(state.owner(path, &super_user()), Ok(Owner::Ttl { .. }));
                self.expiry = if has_ttl { Cause::Ttl } else { Cause::Container };
            }
            _ => {}
        }
    }

    pub fn after(&mut self, state: &State, applied: &Applied<'_>) {
        each_effect(applied, |operation, path, data| {
            if below(self.root, path).is_none() {
                return;
            }
            let (session, identities) = match applied.command {
                Command::CloseSession { session, .. } => (Some(*session), self.ending.clone()),
                command => (command.client_write().map(|(session, _)| session), state.writer(command)),
            };
            self.changes.push(Change {
                time_ms: state.now().wall_ms,
                zxid: applied.zxid,
                operation,
                cause: self.cause(applied.command),
                path: path.to_owned(),
                session,
                identities,
                data: data.filter(|_| self.has_data).cloned(),
                acl: if operation == Operation::SetAcl { public_acl(state, path) } else { Vec::new() },
            });
        });
    }

    pub fn take(&mut self) -> Vec<Change> {
        mem::take(&mut self.changes)
    }

    fn cause(&self, command: &Command) -> Option<Cause> {
        match (command, command.client_write().map(|(_, op)| op)) {
            (_, Some(WriteOp::Multi { .. })) => Some(Cause::Multi),
            (_, Some(WriteOp::RemoveRecursive { .. })) => Some(Cause::Recursive),
            (_, Some(WriteOp::Reconfig(_))) | (Command::Configure { .. }, _) => Some(Cause::Reconfig),
            (Command::CloseSession { .. }, _) => Some(Cause::SessionEnded),
            (Command::DeleteContainer { .. }, _) => Some(self.expiry),
            (Command::Restore(_), _) => Some(Cause::Restore),
            _ => None,
        }
    }
}

/// Calls `found` with each changed path, and the data that was written to it.
fn each_effect(applied: &Applied<'_>, mut found: impl FnMut(Operation, &str, Option<&Bytes>)) {
    let Ok(reply) = &applied.result else { return };
    let (ops, replies) = match (applied.command, applied.command.client_write().map(|(_, op)| op), reply) {
        // A new ACL has no event.
        (_, Some(WriteOp::SetAcl { path, .. }), _) => return found(Operation::SetAcl, path, None),
        (Command::Restore(batch), _, Reply::Restored(result)) => {
            for (node, change) in
                batch.nodes.iter().zip(&result.changes).filter(|(_, change)| change.is_write())
            {
                let operation =
                    if *change == NodeChange::Created { Operation::Create } else { Operation::Overwrite };
                found(operation, &node.path, node.data.as_ref());
            }
            return;
        }
        (.., Reply::Reconfigured { text, .. }) => {
            return found(Operation::SetData, zke_tree::CONFIG_PATH, Some(text));
        }
        (_, Some(WriteOp::Multi { ops }), Reply::Multi(replies)) => (&ops[..], &replies[..]),
        (_, op, _) => (op.map(slice::from_ref).unwrap_or_default(), slice::from_ref(reply)),
    };
    // The state has only the last data that a multi has written.
    let mut written =
        ops.iter().zip(replies).filter(|(_, reply)| **reply != Reply::Done).map(|(op, _)| data_of(op));
    for event in applied.events {
        match event.kind {
            EventKind::NodeCreated => found(Operation::Create, &event.path, written.next().flatten()),
            EventKind::NodeDataChanged => found(Operation::SetData, &event.path, written.next().flatten()),
            EventKind::NodeDeleted => found(Operation::Delete, &event.path, None),
            _ => {}
        }
    }
}

fn data_of(op: &WriteOp) -> Option<&Bytes> {
    match op {
        WriteOp::Create { data, .. }
        | WriteOp::CreateContainer { data, .. }
        | WriteOp::CreateTtl { data, .. }
        | WriteOp::CreateIfNotExists { data, .. }
        | WriteOp::SetData { data, .. } => data.as_ref(),
        _ => None,
    }
}

impl Change {
    pub fn text(&self) -> String {
        let word = |value: serde_json::Value| cell(value.as_str());
        let cause = cell(self.cause.map(|cause| format!(" ({})", word(json!(cause)))));
        let operation = word(json!(self.operation)) + &cause;
        // A name must not look like several users, or like the next column.
        let quoted = |user: String| {
            if user.contains(|it: char| it.is_whitespace() || ",\"".contains(it)) {
                format!("{user:?}")
            } else {
                user
            }
        };
        let users = self.users().map(quoted).reduce(|all, user| all + "," + &user);
        let users = users.or(self.address().map(|address| format!("ip:{address}")));
        let [session, users] =
            [self.session.map(|it| it.to_string()), users].map(|it| it.unwrap_or("-".to_owned()));
        let (time, zxid) = (Moment::Time(self.time_ms), self.zxid.to_string());
        let line = format!("{time}  {zxid:18}  {operation:21}  {session:18}  {users:30}  {}", self.path);
        let data = self.data.as_ref().map(|data| match str::from_utf8(data) {
            Ok(text) => format!("  data: {text}"),
            Err(_) => format!("  data: {}", data.escape_ascii()),
        });
        let acl = (!self.acl.is_empty()).then(|| format!("  acl: {}", self.acl.join(",")));
        let details: String = data.iter().chain(&acl).map(|detail| paint(PLAIN, detail) + "\n").collect();
        paint(if self.operation == Operation::Delete { BAD } else { PLAIN }, &line) + "\n" + &details
    }

    fn users(&self) -> impl Iterator<Item = String> {
        self.identities.iter().filter(|id| id.scheme != "ip").map(|id| match public_name(id) {
            "" => id.scheme.clone(),
            name => format!("{}:{name}", id.scheme),
        })
    }

    fn address(&self) -> Option<&str> {
        self.identities.iter().find(|id| id.scheme == "ip").map(|id| id.id.as_str())
    }
}

impl Serialize for Change {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut node = Node::new(self.path.clone(), self.data.clone());
        node.set_acl(self.acl.clone());
        let mut fields = json!({
            "time": Moment::Time(self.time_ms).to_string(),
            "zxid": self.zxid.to_string(),
            "before": Zxid(self.zxid.0 - 1).to_string(),
            "operation": self.operation,
            "cause": self.cause,
            "session": self.session.map(|session| session.to_string()),
            "users": Vec::from_iter(self.users()),
            "address": self.address(),
        });
        for (name, value) in json!(node).as_object_mut().into_iter().flatten() {
            fields[name] = value.take();
        }
        fields.serialize(serializer)
    }
}

/// Reads the stored list. In the request, an entry of the scheme `auth` often has a password.
fn public_acl(state: &State, path: &str) -> Vec<String> {
    let acl = state.get_acl(path, &super_user()).map(|(acl, _)| acl).unwrap_or_default();
    let public =
        |Acl { perms, id }: &Acl| acl_text(&Acl { perms: *perms, id: Id::new(&*id.scheme, public_name(id)) });
    acl.iter().map(public).collect()
}

/// Returns an identity without its secret. After a login without a colon, the name itself is the password.
fn public_name(id: &Id) -> &str {
    match (id.scheme.as_str(), id.id.split_once(':')) {
        ("digest", Some((name, digest))) => {
            let digest = BASE64_STANDARD.decode(digest).unwrap_or_default();
            if DigestAlgorithm::any_yields(name.as_bytes(), &digest) { "" } else { name }
        }
        ("digest" | "key", _) => "",
        _ => &id.id,
    }
}

fn super_user() -> [Id; 1] {
    [Id::new("super", "")]
}

#[cfg(test)]
mod tests {
    use zke_tree::{Age, MemberId, Now, Origin, Proposal, Settings};

    use super::*;

    const SESSION: SessionId = SessionId(7);

    fn write(op: WriteOp) -> Command {
        Command::Write { session: SESSION, attach_epoch: 0, op }
    }

    fn create(path: &str, flags: i32) -> WriteOp {
        WriteOp::Create { path: path.into(), data: None, acl: vec![Acl::open()], flags, with_stat: false }
    }

    fn record(identities: Vec<Id>, commands: Vec<Command>) -> Vec<Change> {
        let start = [
            Command::RaiseApplyLevel { to: 2 },
            Command::CreateSession { session: SESSION, password: [1; 16], timeout_ms: 1 },
            Command::Identify { session: SESSION, attach_epoch: 0, identities },
            write(create("/a", 0)),
        ];
        let (mut state, mut recorder) = (State::new(), Recorder::new("/a", true));
        for (first_sequence, command) in (1..).zip(start.into_iter().chain(commands)) {
            recorder.before(&state, &command);
            let now = Now { wall_ms: 0, age: Some(Age::from_ms(10 * first_sequence)) };
            let origin = Origin { member: MemberId(1), incarnation: 1 };
            let proposal = Proposal {
                now,
                settings: Settings::default(),
                origin,
                first_sequence,
                commands: vec![command],
            };
            state.apply(&proposal, &mut |state, applied| recorder.after(state, &applied));
        }
        recorder.take().split_off(1)
    }

    /// Applies steps such as `+/a/b` and `-/a/b`. A digit before the sign is the session of a deletion. Returns the root
    /// and the size of the largest series, and the path of its first deletion.
    fn largest(steps: &str) -> (String, u64, String) {
        let steps = Vec::from_iter(steps.split(' ').map(|step| step.split_at(step.find('/').unwrap())));
        let op = |&(sign, path): &(&str, &str)| match sign {
            "+" => create(path, 0),
            _ => WriteOp::Delete { path: path.into(), version: -1 },
        };
        let mut changes = record(Vec::new(), steps.iter().map(op).map(write).collect());
        let (mut deletions, chain) = (super::super::Deletions::default(), "0".repeat(20).parse().unwrap());
        for (change, (sign, _)) in changes.iter_mut().zip(steps) {
            change.session = sign.trim_end_matches('-').parse().ok().map(SessionId).or(change.session);
            deletions.add(change, "/a", chain, true);
        }
        let largest = deletions.largest.unwrap();
        let first = changes.iter().find(|change| change.zxid == largest.deleted.first.0).unwrap();
        (largest.root, largest.deleted.znodes, first.path.clone())
    }

    #[test]
    fn the_advice_names_the_first_deletion_of_a_subtree_or_of_an_emptied_directory() {
        let queue = "+/a/1 -/a/1 +/a/2 -/a/2 +/a/3 -/a/3 +/a/4 -/a/4 +/a/5 -/a/5";
        let tree = "+/a/c +/a/c/d +/a/c/d/e +/a/c/f +/a/c/g";
        for (deletions, root, znodes, first) in [
            ("-/a/c/d/e -/a/c/f -/a/c/d -/a/c/g -/a/c", "/a/c", 5, "/a/c/d/e"),
            ("-/a/c/f -/a/c/g -/a/c/d/e -/a/c/d", "/a/c", 4, "/a/c/f"),
            ("-/a/c/f +/a/log -/a/c/g", "/a/c", 2, "/a/c/f"),
            ("1-/a/c/f 2-/a/c/d/e 2-/a/c/d 3-/a/c/g", "/a/c", 4, "/a/c/f"),
            ("1-/a/c/f +/a/c/h 2-/a/c/g 2-/a/c/h", "/a/c", 2, "/a/c/g"),
        ] {
            let expected = (root.to_owned(), znodes, first.to_owned());
            assert_eq!(largest(&format!("{queue} {tree} {deletions}")), expected, "{deletions}");
        }
    }

    #[test]
    fn each_change_has_its_cause_and_a_failed_write_is_no_change() {
        let set = |path: &str, data: &'static str| WriteOp::SetData {
            path: path.into(),
            data: Some(data.into()),
            version: -1,
        };
        let check = WriteOp::Check { path: "/a".into(), version: -1 };
        let commands = vec![
            write(WriteOp::Multi { ops: vec![check, create("/ab", 0), set("/a", "1"), set("/a", "2")] }),
            write(WriteOp::Multi { ops: vec![set("/a", "3"), set("/absent", "4")] }),
            write(WriteOp::SetAcl { path: "/a".into(), acl: vec![Acl::open()], version: 9 }),
            write(WriteOp::CreateTtl {
                path: "/a/t".into(),
                data: None,
                acl: vec![Acl::open()],
                flags: 5,
                ttl_ms: 1,
            }),
            Command::DeleteContainer { path: "/a/t".into() },
            write(create("/a/c", 4)),
            write(create("/a/c/e", 3)),
            Command::CloseSession { session: SESSION, attach_epoch: 0 },
            Command::DeleteContainer { path: "/a/c".into() },
        ];
        let words = |change: &Change| Vec::from_iter(change.text().split_whitespace().skip(2)).join(" ");
        assert_eq!(
            Vec::from_iter(record(vec![Id::new("sasl", "ann")], commands).iter().map(words)),
            [
                "setData (multi) 0x7 sasl:ann /a data: 1",
                "setData (multi) 0x7 sasl:ann /a data: 2",
                "create 0x7 sasl:ann /a/t",
                "delete (ttl) - - /a/t",
                "create 0x7 sasl:ann /a/c",
                "create 0x7 sasl:ann /a/c/e0000000000",
                "delete (sessionEnded) 0x7 sasl:ann /a/c/e0000000000",
                "delete (container) - - /a/c",
            ]
        );
    }

    #[test]
    fn no_secret_and_no_control_character_is_shown() {
        let digest = BASE64_STANDARD.encode(DigestAlgorithm::default().digest(b"secret"));
        let logins =
            [format!("secret:{digest}"), "a\n\x1b b:secret".to_owned()].map(|id| Id::new("digest", id));
        let acl = vec![Acl { perms: 1, id: Id::new("auth", "ann:secret") }];
        let change =
            &record(logins.into(), vec![write(WriteOp::SetAcl { path: "/a".into(), acl, version: -1 })])[0];
        let shown = change.text() + &json!(change).to_string();
        assert!(!shown.contains("secret") && !shown.contains(&digest) && !shown.contains('\x1b'), "{shown}");
        assert!(
            shown.contains(r#"digest,"digest:a\n\u{1b} b""#) && change.text().lines().count() == 2,
            "{shown}"
        );
    }
}
