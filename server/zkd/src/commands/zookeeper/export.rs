//! `zkd export`: writes the data of a member for Apache ZooKeeper.
//!
//! The member's disk is read and never changed. Data that ZooKeeper cannot hold, or only with a certain setting, is
//! reported before anything is written.

use std::path::{Path, PathBuf};

use clap::Args;
use zke_storage::{DiskState, Identity, LogId};
use zke_tree::{LogIndex, State};
use zke_wire::Zxid;
use zke_zookeeper_files::{Directory, write_directory};

use super::majority::CONSENT;
use crate::commands::ReportTo;
use crate::commands::disk::directories::{Directories, StoppedServer, owner_advice};
use crate::commands::disk::target_directory::expect_empty;
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::volume::replay::{InspectError, checked_end, replayed};
use zkd::volume::survey::Volume;
use zkd::volume::verdict::{self, Data};
use zkd::zookeeper::export::{self, Losses};

#[derive(Debug, Clone, Args)]
pub struct Export {
    #[command(flatten)]
    server: StoppedServer,
    /// Write a dataDir of ZooKeeper to this empty directory. With sudo, the files get the owner of that directory
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Export one of several servers, although it may lack acknowledged writes. Without this flag, the command shows how
    /// far the data of such a server goes
    #[arg(long)]
    accept_missing_writes: bool,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Export {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let directories = self.server.directories()?;
        let sources: Vec<_> = directories.paths().collect();
        expect_empty(&self.to, &sources, &[], "Keep it, and name a new directory with --to")?;
        let state = self.state(&directories)?;
        // Use a zxid above the last one that clients have seen. After a reconnect, ZooKeeper notifies clients only of
        // later changes, and they must learn that the ephemeral nodes of other sessions were deleted.
        let zxid = Zxid(state.last_zxid().0 + 1);
        eprint!("{}", Losses::of(&state));
        let snapshot =
            export::snapshot(&state, zxid, "").map_err(|why| Failure::new(Reason::Corrupt, why))?;
        drop(state);
        let to = self.to.display();
        write_directory(&self.to, &snapshot, zxid.0)
            .map_err(|error| Failure::io(format_args!("write {to}"), &error))?;
        let written = Directory::open(&self.to, None).and_then(|directory| directory.restore(&mut |_| {}));
        if !written.is_ok_and(|written| written.loss.is_none() && written.tree == snapshot.tree) {
            let message =
                format!("the data in {to} differs from what was written: export again, to another volume");
            return Err(Failure::new(Reason::ChecksumMismatch, message));
        }
        // Count nodes as `srvr` does: the root counts twice.
        let (nodes, sessions) = (snapshot.tree.nodes().len() + 1, snapshot.tree.sessions().len());
        let message = format!(
            "{nodes} nodes and {sessions} sessions up to zxid {zxid} are in {to}; start ZooKeeper with dataDir={to} \
             and without dataLogDir"
        );
        Ok(Report::succeeded(message + &owner_advice([self.to.as_path()])))
    }

    /// Returns the state that the server would have after its next start.
    fn state(&self, directories: &Directories) -> Outcome<State> {
        let (disk, log_disk) = directories.read().map_err(|error| storage(&error))?;
        let identity = exportable(&directories.data, Volume::of(&directories.data, &disk).state())?;
        let unreadable = |flaw| match (directories.without_log(&flaw, "--log-dir"), flaw) {
            (Some(message), _) => Failure::new(Reason::NotFound, message),
            (None, InspectError::Storage(error)) => storage(&error),
            (None, flaw) => Failure::new(Reason::Corrupt, flaw.to_string()),
        };
        let state = replayed(&disk, &log_disk, &identity).map_err(unreadable)?;
        // A disk keeps the state `Joining` after it has caught up, so that state alone is no reason to refuse it.
        if identity.state == DiskState::Joining && state.applied().0 == LogIndex(0) {
            let message = format!(
                "{} has not received the data of its ensemble yet: use the directory of the last leader",
                directories.data.display()
            );
            return Err(Failure::new(Reason::NotFound, message));
        }
        if !self.accept_missing_writes
            && let Some(end) = checked_end(&disk, &log_disk, &identity).map_err(unreadable)?
            && end.voter_sets.iter().flatten().any(|voter| *voter != identity.member)
        {
            let (dir, zxid, LogId { term, index }) =
                (directories.data.display(), state.last_zxid(), end.last);
            let message = format!(
                "{dir} has the data up to zxid {zxid} (term {term}, index {index}), but the other servers may have \
                 acknowledged later writes. Stop all servers, and run this command on a majority of them. Choose the \
                 highest term, then the highest index, and add {CONSENT} there"
            );
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        Ok(state)
    }
}

/// Refuses a disk whose snapshots and log are not the data of its ensemble. Warns if they may be old.
fn exportable(data_dir: &Path, state: verdict::State) -> Outcome<Identity> {
    use verdict::State::{HandingBack, Overtaken, Own, Sealed, Swapping, Unknown};

    let dir = data_dir.display();
    let refuse = |reason, why: &str| Err(Failure::new(reason, format!("{dir} {why}")));
    let data = match state {
        // An export is the way to save the writes of zkd from such a volume.
        Own(data) | HandingBack(data) | Overtaken(data) | Unknown(data, _) => data,
        Swapping => Data::Blank,
        Sealed(_) => {
            return refuse(
                Reason::NotFound,
                "is sealed, and lacks later writes: export a member of the operator",
            );
        }
    };
    match data {
        Data::Member(identity) | Data::Recovering(identity) | Data::Converting(identity) => Ok(identity),
        // These disks are accepted, because each may be the only one with its data.
        Data::Retired(identity) => {
            eprintln!(
                "warning: {dir} was removed from its ensemble and lacks all later writes: use the directory of the \
                 last leader if you have it"
            );
            Ok(identity)
        }
        Data::Isolated(identity) => {
            eprintln!(
                "warning: the history in {dir} conflicts with that of its ensemble, and lacks all later writes: see \
                 docs/tasks/lost-writes.md"
            );
            Ok(identity)
        }
        Data::Blank => refuse(Reason::NotFound, "does not contain the data of a server"),
        Data::Diverged(_) => refuse(
            Reason::Corrupt,
            "has data that differs from the majority's: use the directory of another server",
        ),
        Data::Restoring => {
            refuse(Reason::NotFound, "contains an unfinished restore: start its server once to finish it")
        }
        Data::Unreadable(error) => Err(storage(&error)),
    }
}
