//! The audit log (`audit.enable`): who changed what, with the fields of ZooKeeper's audit log in the same order.
//!
//! There is one line for each write of a client of this member, whether it was done or refused, and one for each
//! ephemeral node that is deleted with its session. Fields are `key=value`, separated by tabs. Text that a client chose
//! is escaped, so that no name can end a line, forge a field or move a cursor. Digests in access control lists are left
//! out, because they are as good as passwords.
//!
//! A separate thread writes the lines, since the apply thread must not wait for a log. If it is slower than the writes,
//! lines are lost, and the log itself reports how many. After a line of a command was refused, its other lines are not
//! formatted. One command therefore formats at most one full queue of lines.

use std::cell::LazyCell;
use std::fmt::Write as _;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use zke_consensus::AsyncRuntime;
use zke_tree::{Applied, Command, Reply, RestoreBatch, RestoreResult, WriteOp};
use zke_wire::{Acl, CreateMode, EventKind, Id, SessionId, perms};

use crate::telemetry::stats::Stats;

/// The number of lines that the queue can hold: at most one second of writes.
const QUEUE_LINES: usize = 16_384;
/// The number of bytes that the queue can hold: enough for `QUEUE_LINES` lines of ordinary length. A name can be as
/// long as a message, so a limit on the number of lines alone would not limit the memory.
const QUEUE_BYTES: usize = 8 << 20;
/// The number of bytes of names in the field `user`, before they are escaped. Each line of a multi repeats the field.
/// With the maximum of 64 identities, 32 bytes of each name remain.
const USER_BYTES: usize = 2048;

#[derive(Debug)]
pub struct Audit {
    lines: SyncSender<String>,
    queue: Arc<Queue>,
    stats: Arc<Stats>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Size of the lines in the queue.
    bytes: AtomicUsize,
    /// Number of lines in the queue.
    lines: AtomicUsize,
    /// Number of lines that were lost since the log last reported a loss.
    lost: AtomicU64,
}

impl Audit {
    /// Starts the thread that writes the lines. The thread ends after this value is dropped and the queue is empty.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    pub fn start(stats: Arc<Stats>) -> io::Result<Self> {
        let (lines, waiting) = sync_channel::<String>(QUEUE_LINES);
        let queue = Arc::new(Queue::default());
        let shared = Arc::clone(&queue);
        thread::Builder::new().name("audit".to_owned()).spawn(move || {
            for line in waiting {
                tracing::info!(target: "audit", "{line}");
                shared.lines.fetch_sub(1, Relaxed);
                shared.bytes.fetch_sub(line.len(), Relaxed);
                let lost = shared.lost.swap(0, Relaxed);
                if lost > 0 {
                    tracing::warn!(target: "audit", lost, "lines of the audit log were lost: the queue was full");
                }
            }
        })?;
        Ok(Self { lines, queue, stats })
    }

    /// Logs that this server starts or stops.
    pub fn server(&self, operation: &str) {
        self.put(|| format!("user=zkd\toperation={operation}\tresult=success"));
    }

    /// Logs a command of a client of this member. `ip` is the address of the client.
    pub fn client(&self, applied: &Applied<'_>, identities: &[Id], ip: IpAddr) {
        lines(applied.command, &applied.result, identities, ip, &mut self.until_refused());
    }

    /// Logs the ephemeral nodes that were deleted with a session that this process closed.
    pub fn session_closed(&self, session: SessionId, applied: &Applied<'_>) {
        let deleted = applied.events.iter().filter(|event| event.kind == EventKind::NodeDeleted);
        let mut put = self.until_refused();
        for event in deleted {
            let operation = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
            let session = session.0;
            put(&|| {
                let znode = escaped(&event.path);
                format!(
                    "session=0x{session:x}\tuser=zkd\toperation={operation}\tznode={znode}\tresult=success"
                )
            });
        }
    }

    /// Logs a request to end `session`. `by` is the client that has sent it, or `None` for the admin API.
    pub(crate) fn end_session(&self, session: SessionId, by: Option<(Vec<Id>, IpAddr)>, result: &str) {
        let who =
            by.map_or("zkd".to_owned(), |(identities, ip)| format!("{}\tip={ip}", user(&identities, ip)));
        self.put(|| format!("session=0x{:x}\tuser={who}\toperation=endSession\tresult={result}", session.0));
    }

    /// Logs the nodes that a restore through this member has created or overwritten.
    pub fn restored(&self, batch: &RestoreBatch, result: &RestoreResult) {
        let mut put = self.until_refused();
        for (node, _) in batch.nodes.iter().zip(&result.changes).filter(|(_, change)| change.is_write()) {
            put(&|| format!("user=zkd\toperation=restore\tznode={}\tresult=success", escaped(&node.path)));
        }
    }

    /// Waits until the queue is empty. Lines that are still in it when the process ends are lost.
    pub async fn written<R: AsyncRuntime>(&self) {
        while self.queue.bytes.load(Relaxed) > 0 {
            R::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Returns a function that queues the lines of one command. After one line did not fit, the function counts the
    /// others as lost, to avoid the cost of formatting them.
    fn until_refused(&self) -> impl FnMut(&dyn Fn() -> String) {
        let mut has_room = true;
        move |line: &dyn Fn() -> String| {
            if has_room {
                has_room = self.put(line);
            } else {
                self.count_lost();
            }
        }
    }

    /// Formats a line and queues it, if there is room. Returns whether it was queued.
    fn put(&self, line: impl FnOnce() -> String) -> bool {
        let Queue { bytes, lines, .. } = &*self.queue;
        if lines.load(Relaxed) < QUEUE_LINES && bytes.load(Relaxed) < QUEUE_BYTES {
            let line = line();
            let len = line.len();
            lines.fetch_add(1, Relaxed);
            let waiting = bytes.fetch_add(len, Relaxed);
            if waiting.saturating_add(len) <= QUEUE_BYTES && self.lines.try_send(line).is_ok() {
                return true;
            }
            lines.fetch_sub(1, Relaxed);
            bytes.fetch_sub(len, Relaxed);
        }
        self.count_lost();
        false
    }

    fn count_lost(&self) {
        self.queue.lost.fetch_add(1, Relaxed);
        self.stats.audit_lost.add(1);
    }
}

type Outcome = Result<Reply, zke_wire::ErrorCode>;

/// Calls `put` for each line, with a function that formats it. Lines that are not queued are thus never formatted.
fn lines(
    command: &Command,
    outcome: &Outcome,
    identities: &[Id],
    ip: IpAddr,
    put: &mut dyn FnMut(&dyn Fn() -> String),
) {
    let Some((session, op)) = command.client_write() else { return };
    let who = LazyCell::new(|| format!("session=0x{:x}\tuser={}\tip={ip}", session.0, user(identities, ip)));
    let line = |fields: &str, result: &str| format!("{}\t{fields}\tresult={result}", *who);
    let changes = |op: &WriteOp| !matches!(op, WriteOp::Check { .. } | WriteOp::CheckNotExists { .. });
    match (op, outcome) {
        (WriteOp::Multi { ops }, Ok(Reply::Multi(replies))) => {
            for (op, reply) in ops.iter().zip(replies).filter(|(op, _)| changes(op)) {
                put(&|| line(&operation_fields(op, Some(reply)), "success"));
            }
        }
        (WriteOp::Multi { .. }, _) => put(&|| line("operation=multiOperation", "failure")),
        (op, outcome) => {
            let result = if outcome.is_ok() { "success" } else { "failure" };
            put(&|| line(&operation_fields(op, outcome.as_ref().ok()), result));
        }
    }
}

/// Returns the fields for the operation, the node and further details.
fn operation_fields(op: &WriteOp, reply: Option<&Reply>) -> String {
    let (operation, path) = match op {
        WriteOp::Create { path, .. }
        | WriteOp::CreateContainer { path, .. }
        | WriteOp::CreateTtl { path, .. } => ("create", path),
        WriteOp::Delete { path, .. } => ("delete", path),
        WriteOp::CheckNotExists { path, .. } => ("checkNotExists", path),
        WriteOp::CreateIfNotExists { path, .. } => ("createIfNotExists", path),
        WriteOp::RemoveRecursive { path, .. } => ("removeRecursive", path),
        WriteOp::SetData { path, .. } => ("setData", path),
        WriteOp::SetAcl { path, .. } => ("setAcl", path),
        WriteOp::Reconfig(_) => return "operation=reconfig".to_owned(),
        // Clients do not send a check on its own, and a multi is logged as its operations.
        WriteOp::Check { path, .. } => ("check", path),
        WriteOp::Multi { .. } => return "operation=multiOperation".to_owned(),
    };
    // The name in the reply includes the number of a sequential node. There is no reply if the create failed.
    let path = if let Some(Reply::Created { path, .. }) = reply { path } else { path };
    let mut text = format!("operation={operation}\tznode={}", escaped(path));
    let more = match op {
        WriteOp::Create { flags, .. }
        | WriteOp::CreateTtl { flags, .. }
        | WriteOp::CreateIfNotExists { flags, .. } => {
            CreateMode::from_flags(*flags).ok().map(|mode| ("znode_type", name_of(mode).to_owned()))
        }
        WriteOp::CreateContainer { .. } => Some(("znode_type", "container".to_owned())),
        WriteOp::SetAcl { acl, .. } => Some(("acl", list(acl))),
        _ => None,
    };
    if let Some((key, value)) = more {
        write!(text, "\t{key}={value}").expect("writing to a string cannot fail");
    }
    text
}

fn name_of(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::PersistentTtl => "persistent_with_ttl",
        CreateMode::PersistentSequentialTtl => "persistent_sequential_with_ttl",
    }
}

/// The identities that the client has proven, or its address if there are none. Each name has an equal share of
/// `USER_BYTES`, so that a long name cannot hide the others.
fn user(identities: &[Id], ip: IpAddr) -> String {
    let proven = || identities.iter().filter(|id| id.scheme != "ip");
    let max_bytes = USER_BYTES / proven().count().max(1);
    let shown = proven().map(|id| match (id.scheme.as_str(), public(id)) {
        ("super", _) => "super".to_owned(),
        (_, name) if name.len() > max_bytes => escaped(&name[..name.floor_char_boundary(max_bytes)]) + "...",
        (_, name) => escaped(name),
    });
    let shown: Vec<String> = shown.collect();
    if shown.is_empty() { ip.to_string() } else { shown.join(",") }
}

/// Returns the part of an identity that may be logged. The hash of a digest is omitted: it is as secret as a password.
fn public(id: &Id) -> &str {
    if id.scheme == "digest" { id.id.split(':').next().unwrap_or_default() } else { &id.id }
}

fn list(acl: &[Acl]) -> String {
    let letters = [
        (perms::CREATE, 'c'),
        (perms::DELETE, 'd'),
        (perms::READ, 'r'),
        (perms::WRITE, 'w'),
        (perms::ADMIN, 'a'),
    ];
    let entries = acl.iter().map(|Acl { perms, id }| {
        let allowed: String =
            letters.iter().filter(|(perm, _)| perms & perm != 0).map(|(_, letter)| letter).collect();
        format!("{}:{}:{allowed}", escaped(&id.scheme), escaped(public(id)))
    });
    entries.collect::<Vec<_>>().join(",")
}

/// Escapes everything that could end the line or a field, hide text or change its direction. Quotes stay readable.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        // `escape_debug` is for ASCII only: for other characters it searches long tables, while all writes wait.
        match c {
            '\\' | '\0'..' ' | '\x7f' => out.extend(c.escape_debug()),
            c if c.is_control() || is_invisible(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

/// Whether a character separates lines, changes the direction of text, or is a common character without width.
fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{ad}'
            | '\u{61c}'
            | '\u{180e}'
            | '\u{200b}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{feff}'
            | '\u{fff0}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e0fff}'
    )
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use zke_wire::ErrorCode;

    use super::*;

    fn of(op: WriteOp, outcome: Outcome) -> Vec<String> {
        let (identities, ip) = ([Id::new("ip", "10.0.0.7")], [10, 0, 0, 7].into());
        let command = Command::Write { session: SessionId(0x1934), attach_epoch: 0, op };
        let mut found = Vec::new();
        lines(&command, &outcome, &identities, ip, &mut |line| found.push(line()));
        found
    }

    fn create(path: &str, flags: i32) -> WriteOp {
        WriteOp::Create { path: path.to_owned(), data: None, acl: vec![], flags, with_stat: false }
    }

    #[test]
    fn audit_lines_have_the_same_fields_and_order_as_in_zookeeper() {
        let stat = zke_wire::Stat::default();
        let created = Ok(Reply::Created { path: "/a0000000003".to_owned(), stat });
        let who = "session=0x1934\tuser=10.0.0.7\tip=10.0.0.7";
        let expected =
            "operation=create\tznode=/a0000000003\tznode_type=ephemeral_sequential\tresult=success";
        assert_eq!(of(create("/a", 3), created), [format!("{who}\t{expected}")]);
        let expected = "operation=create\tznode=/a\tznode_type=persistent\tresult=failure";
        assert_eq!(of(create("/a", 0), Err(ErrorCode::NoAuth)), [format!("{who}\t{expected}")]);
        let set_acl = WriteOp::SetAcl {
            path: "/a".to_owned(),
            acl: vec![Acl { perms: 5, id: Id::new("digest", "u:hash=") }, Acl::open()],
            version: -1,
        };
        let expected = "operation=setAcl\tznode=/a\tacl=digest:u:cr,world:anyone:cdrwa\tresult=success";
        assert_eq!(of(set_acl, Ok(Reply::Stat(stat))), [format!("{who}\t{expected}")]);
    }

    #[test]
    fn a_multi_is_logged_as_its_operations_or_as_one_failure() {
        let ops = || {
            vec![
                WriteOp::Check { path: "/".to_owned(), version: 1 },
                WriteOp::Delete { path: "/a".to_owned(), version: 1 },
            ]
        };
        let done = of(WriteOp::Multi { ops: ops() }, Ok(Reply::Multi(vec![Reply::Done, Reply::Done])));
        assert_eq!(done.len(), 1);
        assert!(done[0].ends_with("\toperation=delete\tznode=/a\tresult=success"), "{done:?}");
        let rolled_back = Reply::RolledBack { failed: 1, code: ErrorCode::NoNode };
        let failed = of(WriteOp::Multi { ops: ops() }, Ok(rolled_back));
        assert!(failed[0].ends_with("\toperation=multiOperation\tresult=failure"), "{failed:?}");
    }

    #[test]
    fn names_cannot_forge_a_line() {
        let lines = of(create("/a\n\u{1b}[2J\tresult=success\0\u{202e}\\", 0), Err(ErrorCode::BadArguments));
        let expected =
            "znode=/a\\n\\u{1b}[2J\\tresult=success\\0\\u{202e}\\\\\tznode_type=persistent\tresult=failure";
        assert!(lines[0].ends_with(expected), "{lines:?}");
        assert!(!lines[0].chars().any(|c| c.is_control() && c != '\t'), "{lines:?}");
    }

    #[test]
    fn names_are_escaped_without_the_tables_of_unicode() {
        let breaks = "\r\u{b}\u{7f}\u{85}\u{9b}\u{2028}\u{2029}";
        let invisible = "\u{61c}\u{200b}\u{200f}\u{2066}\u{feff}\u{e0041}";
        assert!(escaped(&[breaks, invisible].concat()).bytes().all(|byte| byte.is_ascii_graphic()));
        // Only a table tells that the last two characters are a combining mark and an unassigned one.
        let plain = "o'\"é 名€\u{301}\u{1fbff}";
        assert_eq!(escaped(plain), plain);
    }

    #[test]
    fn long_names_do_not_fill_the_memory() {
        let (lines, waiting) = sync_channel(QUEUE_LINES);
        let audit = Audit { lines, queue: Arc::default(), stats: Arc::default() };
        let made = Cell::new(0);
        let line = || {
            made.set(made.get() + 1);
            // The size of the queue is not a multiple of this length, so some room always remains.
            "x".repeat((1 << 20) + 1)
        };
        let mut put = audit.until_refused();
        (0..20).for_each(|_| put(&line));
        assert_eq!((waiting.try_iter().count(), made.get()), (7, 8));
        assert_eq!((audit.queue.lost.load(Relaxed), audit.stats.audit_lost.get()), (13, 13));
    }

    #[test]
    fn a_long_user_name_is_cut_and_hides_no_other() {
        let shown = |name: String| {
            let identities = [Id::new("digest", format!("{name}:x").as_str()), Id::new("sasl", "ann")];
            user(&identities, [10, 0, 0, 7].into())
        };
        assert_eq!(shown("\u{1}".repeat(32_000)), "\\u{1}".repeat(1024) + "...,ann");
        assert_eq!(shown("€".repeat(10_000)), "€".repeat(341) + "...,ann");
    }

    #[test]
    fn users_are_named_without_their_digests() {
        let identities = [Id::new("ip", "10.0.0.7"), Id::new("digest", "ann:c2VjcmV0"), Id::new("super", "")];
        assert_eq!(user(&identities, [10, 0, 0, 7].into()), "ann,super");
    }
}
