//! `zkd export`: writes the data of a member for Apache ZooKeeper.
//!
//! The member's disk is read and never changed. Data that ZooKeeper cannot hold, or only with a certain setting, is
//! reported before anything is written.

use std::path::{Path, PathBuf};

use clap::Args;
use zke_storage::{DiskState, Identity};
use zke_tree::{LogIndex, State};
use zke_wire::Zxid;
use zke_zookeeper_files::{Directory, write_directory};

use crate::commands::ReportTo;
use crate::commands::disk::directories::{Directories, StoppedServer, owner_advice};
use crate::commands::disk::target_directory::expect_empty;
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::existing_data::export::{self, Losses};
use zkd::existing_data::stopped_member::{InspectError, replayed};

#[derive(Debug, Clone, Args)]
pub struct Export {
    #[command(flatten)]
    server: StoppedServer,
    /// Write a dataDir of ZooKeeper to this empty directory. With sudo, the files get the owner of that directory
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Export {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let directories = self.server.directories()?;
        let sources: Vec<_> = directories.paths().collect();
        expect_empty(&self.to, &sources, &[], "Keep it, and name a new directory with --to")?;
        let state = Self::state(&directories)?;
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
    fn state(directories: &Directories) -> Outcome<State> {
        let (disk, log_disk) = directories.read().map_err(|error| storage(&error))?;
        let identity = Identity::load(&disk).map_err(|error| storage(&error))?;
        let identity = identity.filter(Identity::has_log).ok_or_else(|| {
            let message = format!("{} does not contain the data of a server", directories.data.display());
            Failure::new(Reason::NotFound, message)
        })?;
        expect_exportable(&directories.data, identity.state)?;
        let state = replayed(&disk, &log_disk, &identity).map_err(|flaw| {
            match (directories.without_log(&flaw, "--log-dir"), flaw) {
                (Some(message), _) => Failure::new(Reason::NotFound, message),
                (None, InspectError::Storage(error)) => storage(&error),
                (None, flaw) => Failure::new(Reason::Corrupt, flaw.to_string()),
            }
        })?;
        // A disk keeps the state `Joining` after it has caught up, so that state alone is no reason to refuse it.
        if identity.state == DiskState::Joining && state.applied().0 == LogIndex(0) {
            let message = format!(
                "{} has not received the data of its ensemble yet: use the directory of the last leader",
                directories.data.display()
            );
            return Err(Failure::new(Reason::NotFound, message));
        }
        Ok(state)
    }
}

/// Refuses a disk whose snapshots and log are not the data of its ensemble. Warns if they may be old.
fn expect_exportable(data_dir: &Path, state: DiskState) -> Outcome<()> {
    let dir = data_dir.display();
    match state {
        DiskState::Diverged => {
            let message =
                format!("the data in {dir} differs from the majority's: use the directory of another server");
            Err(Failure::new(Reason::Corrupt, message))
        }
        DiskState::Restoring => {
            let message = format!("{dir} contains an unfinished restore: start its server once to finish it");
            Err(Failure::new(Reason::NotFound, message))
        }
        // A removed member's disk is accepted, because it may be the only one left.
        DiskState::Retired | DiskState::Renewing => {
            eprintln!(
                "warning: {dir} was removed from its ensemble and lacks all later writes: use the directory of the \
                 last leader if you have it"
            );
            Ok(())
        }
        DiskState::Blank
        | DiskState::Joining
        | DiskState::Member
        | DiskState::Recovering
        | DiskState::Converting => Ok(()),
    }
}
