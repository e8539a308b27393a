//! `zkd inspect`: reads everything on a member's disk, and changes nothing.
//!
//! Use it on a disk from which a server does not start, or on a copy. It reports the contents, and the errors that
//! would prevent a start. It prints paths and sizes, but no client data and no passwords.

use std::fmt::{self, Display};
use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use zke_consensus::NotServing;
use zke_storage::log::{LogInspection, SegmentFacts};
use zke_storage::{
    Disk, Entry, Identity, LogId, Payload, ReadOnlyDisk, SnapshotFingerprint, SnapshotStore, StorageError,
};
use zke_tree::{Command, FollowStep, Proposal, WriteOp};

use super::directories::Directories;
use crate::commands::report::Outcome;
use zkd::volume::replay::{InspectError, read_snapshot};
use zkd::volume::survey::Volume;
use zkd::volume::verdict::{Data, State};

/// Entries are read from the files in pieces of this size.
const ENTRIES_BYTES: usize = 4 << 20;

#[derive(Debug, Clone, Args)]
pub struct Inspect {
    /// The data directory of a stopped server, or a copy of it
    #[arg(required_unless_present = "config")]
    directory: Option<PathBuf>,
    /// Instead of DIRECTORY: the configuration of the server
    #[arg(long, value_name = "FILE", conflicts_with_all = ["directory", "log"])]
    config: Option<PathBuf>,
    /// The directory of the server's log, if the configuration has a dataLogDir
    #[arg(long, value_name = "DIRECTORY")]
    log: Option<PathBuf>,
    /// Print every entry of the log
    #[arg(long)]
    entries: bool,
}

impl Inspect {
    pub(crate) fn directories(&self) -> Outcome<Directories> {
        Directories::named(self.config.as_deref(), self.directory.as_deref(), self.log.as_deref())
    }

    /// Prints the contents of the disk, as far as they can be read.
    ///
    /// # Errors
    /// The first [`InspectError`]. Everything before the error is still printed.
    pub(crate) fn run(&self, directories: &Directories, out: &mut impl Write) -> Result<(), InspectError> {
        let disk = ReadOnlyDisk::open(&directories.data)?;
        let volume = Volume::of(&directories.data, &disk);
        let Some(identity) = volume.identity()? else {
            let names = disk.list()?;
            if names.iter().any(|name| name.starts_with("log-") || name.starts_with("snapshot-")) {
                return Err(StorageError::Missing { file: "identity".to_owned() }.into());
            }
            return Ok(writeln!(
                out,
                "this is not the disk of a member: it has no identity, no log and no snapshot"
            )?);
        };
        print_identity(out, &identity)?;
        print_state(out, &volume.state())?;
        let newest = print_snapshots(out, &disk)?;
        print_others(out, &disk)?;
        let log_disk = match &directories.log {
            Some(directory) => ReadOnlyDisk::open(directory)?,
            None => disk,
        };
        let Some(log) = LogInspection::of(&log_disk, identity.member)? else {
            return match identity.has_log() {
                true => Err(StorageError::Missing { file: "log-*".to_owned() }.into()),
                false => Ok(writeln!(out, "no log yet")?),
            };
        };
        print_log(out, &log)?;
        check_entries(out, &log, self.entries)?;
        // Check for diverged data last, so that the contents of a diverged disk are still printed.
        identity.expect_agreement()?;
        match log.recovered.purged {
            Some(purged) if newest.is_none_or(|newest| newest < purged) => {
                Err(InspectError::Gap { purged: purged.index })
            }
            _ => Ok(writeln!(out, "no damage found")?),
        }
    }
}

fn print_identity(out: &mut impl Write, identity: &Identity) -> io::Result<()> {
    let Identity { ensemble, member, incarnation, state } = identity;
    let ensemble = ensemble.map_or_else(|| "none".to_owned(), |ensemble| ensemble.to_string());
    writeln!(out, "identity: member {member}, ensemble {ensemble}, {state:?}, incarnation {incarnation}")
}

/// Prints what the identity does not show.
fn print_state(out: &mut impl Write, state: &State) -> io::Result<()> {
    let (data, finding) = match state {
        State::Own(data) => (data, None),
        State::Swapping => return writeln!(out, "swap: no ensemble has the data of ZooKeeper yet"),
        State::HandingBack(data) => {
            (data, Some("swap: a hand-back to ZooKeeper has begun or finished".to_owned()))
        }
        State::Overtaken(data) => (data, Some("swap: ZooKeeper has newer writes".to_owned())),
        State::Sealed(data) => (data, Some("sealed: the operator may have newer writes".to_owned())),
        State::Unknown(data, why) => (data, Some(format!("swap: {why}"))),
    };
    let conflict = matches!(data, Data::Isolated(_)).then(|| NotServing::HistoryConflict.to_string());
    finding.into_iter().chain(conflict).try_for_each(|line| writeln!(out, "{line}"))
}

/// Reads each snapshot to its end, and returns the last entry of the newest.
fn print_snapshots(out: &mut impl Write, disk: &ReadOnlyDisk) -> Result<Option<LogId>, InspectError> {
    let store = SnapshotStore::open_read_only(disk.clone());
    let snapshots = store.list()?;
    for last in &snapshots {
        let bytes = store.source(*last)?.file_bytes();
        let state = read_snapshot(&store, *last)?;
        writeln!(
            out,
            "snapshot: entry {} of term {}, {bytes} bytes: zxid {}, {} nodes, {} sessions, digest {:016x}",
            last.index,
            last.term,
            state.last_zxid(),
            state.node_count(),
            state.session_count(),
            state.digest()
        )?;
    }
    Ok(snapshots.first().copied())
}

/// Prints the unfinished and staged files.
fn print_others(out: &mut impl Write, disk: &ReadOnlyDisk) -> Result<(), InspectError> {
    for name in disk.list()? {
        if name.ends_with(".tmp") {
            writeln!(out, "{name}: an unfinished file of an earlier process; it is ignored")?;
        } else if name.starts_with("staged-") {
            writeln!(
                out,
                "{name}: an archive that the next start restores if the identity is in state Restoring"
            )?;
        }
    }
    if let Some(SnapshotFingerprint { last, file_bytes, .. }) =
        SnapshotStore::open_read_only(disk.clone()).partial()?
    {
        writeln!(
            out,
            "partial: an unfinished transfer of the snapshot of entry {} of term {}, {file_bytes} bytes; the next \
             transfer of the same snapshot continues it",
            last.index, last.term
        )?;
    }
    Ok(())
}

fn print_log(out: &mut impl Write, log: &LogInspection<ReadOnlyDisk>) -> io::Result<()> {
    for SegmentFacts { file, bytes, first_record, last_index } in &log.segments {
        let entries =
            last_index.map_or_else(|| "no entry".to_owned(), |last| format!("entries up to {last}"));
        writeln!(out, "{file}: {bytes} bytes, records from {first_record}, {entries}")?;
    }
    let recovered = &log.recovered;
    let id = |id: Option<LogId>| {
        id.map_or_else(|| "none".to_owned(), |id| format!("{} of term {}", id.index, id.term))
    };
    writeln!(
        out,
        "log: {} records, last entry {}, purged up to {}",
        log.last_record,
        id(recovered.last),
        id(recovered.purged)
    )?;
    match recovered.vote {
        None => writeln!(out, "vote: none")?,
        Some(vote) => {
            let member = vote.member.map_or_else(|| "nobody".to_owned(), |member| format!("{member:016x}"));
            let elected = if vote.committed { ", the leader of that term" } else { "" };
            writeln!(out, "vote: term {} for {member}{elected}", vote.term)?;
        }
    }
    if let Some(torn) = &recovered.torn {
        writeln!(
            out,
            "{}: the end from byte {} on is an unfinished write, which was never acknowledged; the next start \
             removes it",
            torn.file, torn.offset
        )?;
    }
    Ok(())
}

/// Reads and decodes every entry of the log.
fn check_entries(
    out: &mut impl Write,
    log: &LogInspection<ReadOnlyDisk>,
    print: bool,
) -> Result<(), InspectError> {
    let Some(last) = log.recovered.last else { return Ok(()) };
    let mut next = log.recovered.purged.map_or(0, |purged| purged.index + 1);
    while next <= last.index {
        let entries = log.reader.entries(next..last.index + 1, ENTRIES_BYTES)?;
        let Some(end) = entries.last().map(|entry| entry.id.index + 1) else { break };
        for entry in entries {
            let index = entry.id.index;
            let shown = EntryLine::of(entry).map_err(|problem| InspectError::Entry { index, problem })?;
            if print {
                writeln!(out, "{shown}")?;
            }
        }
        next = end;
    }
    Ok(())
}

/// Formats a log entry on one line.
struct EntryLine {
    id: LogId,
    content: Content,
}

enum Content {
    Blank,
    Membership { bytes: usize },
    Proposal(Box<Proposal>),
}

impl EntryLine {
    fn of(entry: Entry) -> Result<EntryLine, String> {
        let content = match entry.payload {
            Payload::Blank => Content::Blank,
            Payload::Membership(bytes) => Content::Membership { bytes: bytes.len() },
            Payload::Proposal(bytes) => {
                Content::Proposal(Box::new(Proposal::decode(bytes).map_err(|error| error.to_string())?))
            }
        };
        Ok(EntryLine { id: entry.id, content })
    }
}

impl Display for EntryLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of term {}: ", self.id.index, self.id.term)?;
        match &self.content {
            Content::Blank => f.write_str("a new leader"),
            Content::Membership { bytes } => write!(f, "membership, {bytes} bytes"),
            Content::Proposal(proposal) => {
                let Proposal { now, origin, first_sequence, commands, .. } = &**proposal;
                write!(f, "{} ms, from {} number {first_sequence}:", now.wall_ms, origin.member)?;
                commands.iter().try_for_each(|command| write!(f, " {};", CommandSummary(command)))
            }
        }
    }
}

/// Formats a command without its data, identities, ACLs and passwords.
struct CommandSummary<'a>(&'a Command);

impl Display for CommandSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Command::Client { session, op, .. } | Command::Write { session, op, .. } => {
                write!(f, "session {session} {}", OpSummary(op))
            }
            Command::CreateSession { session, timeout_ms, .. } => {
                write!(f, "create session {session} of {timeout_ms} ms")
            }
            Command::AttachSession { session, .. } => write!(f, "attach session {session}"),
            Command::CloseSession { session, .. } => write!(f, "close session {session}"),
            Command::Identify { session, .. } => write!(f, "identify session {session}"),
            Command::DeleteContainer { path } => write!(f, "delete container {path:?}"),
            Command::Refused { code } => write!(f, "refused with {code:?}"),
            Command::SetServing { control_epoch, serving } => {
                write!(f, "set serving to {serving} in control epoch {control_epoch}")
            }
            Command::TakeControl {} => f.write_str("take control"),
            Command::RetireMember { control_epoch, member } => {
                write!(f, "retire member {member} in control epoch {control_epoch}")
            }
            Command::Configure { expect, servers } => {
                write!(f, "configure {servers:?} after version {expect}")
            }
            Command::ForgetMarks { member, below_incarnation } => {
                write!(f, "forget marks of member {member} below incarnation {below_incarnation}")
            }
            Command::RaiseEpoch { to } => write!(f, "raise epoch to {to}"),
            Command::RaiseApplyLevel { to } => write!(f, "raise apply level to {to}"),
            Command::Restore(batch) => {
                write!(f, "restore {} nodes of {:?}", batch.nodes.len(), batch.request.path)
            }
            Command::Follow(step) => f.write_str(match **step {
                FollowStep::TakeOver { .. } => "take over from ZooKeeper",
                FollowStep::Abort => "abort the take-over",
                _ => "follow ZooKeeper",
            }),
            Command::KeepTime {} => f.write_str("keep time"),
        }
    }
}

struct OpSummary<'a>(&'a WriteOp);

impl Display for OpSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = |data: &Option<bytes::Bytes>| data.as_ref().map_or(0, bytes::Bytes::len);
        match self.0 {
            WriteOp::Create { path, data, .. } => write!(f, "create {path:?} {} bytes", size(data)),
            WriteOp::CreateContainer { path, data, .. } => {
                write!(f, "createContainer {path:?} {} bytes", size(data))
            }
            WriteOp::CreateTtl { path, data, ttl_ms, .. } => {
                write!(f, "createTTL {path:?} {} bytes for {ttl_ms} ms", size(data))
            }
            WriteOp::Delete { path, .. } => write!(f, "delete {path:?}"),
            WriteOp::SetData { path, data, .. } => write!(f, "setData {path:?} {} bytes", size(data)),
            WriteOp::SetAcl { path, .. } => write!(f, "setACL {path:?}"),
            WriteOp::Check { path, .. } => write!(f, "check {path:?}"),
            WriteOp::CheckNotExists { path, .. } => write!(f, "checkNotExists {path:?}"),
            WriteOp::CreateIfNotExists { path, data, .. } => {
                write!(f, "createIfNotExists {path:?} {} bytes", size(data))
            }
            WriteOp::RemoveRecursive { path, .. } => write!(f, "removeRecursive {path:?}"),
            WriteOp::Reconfig(_) => write!(f, "reconfig"),
            WriteOp::Multi { ops } => {
                f.write_str("multi(")?;
                for (at, op) in ops.iter().enumerate() {
                    write!(f, "{}{}", if at > 0 { ", " } else { "" }, OpSummary(op))?;
                }
                f.write_str(")")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use zke_wire::{Id, SessionId};

    use super::*;

    #[test]
    fn identities_are_not_printed() {
        let (session, identities) = (SessionId(7), vec![Id::new("digest", "alice:secret")]);
        let command = Command::Identify { session, attach_epoch: 1, identities };
        assert_eq!(CommandSummary(&command).to_string(), format!("identify session {session}"));
    }
}
