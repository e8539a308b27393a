//! `zkd recover`: makes one server the only member of a new ensemble with its data, after the majority was lost.
//!
//! Without `--accept-data-loss` it only describes the server's data. The old files stay in the directory.

use std::path::{Path, PathBuf};

use clap::Args;
use zke_storage::{DiskState, Identity, RealDisk};

use super::ReportTo;
use super::report::{Failure, Outcome, Reason, Report, storage};
use super::target::is_same;
use crate::existing_data::replay::replayed;
use crate::membership::random_ensemble_id;

#[derive(Debug, Clone, Args)]
pub struct Recover {
    /// The data directory of a stopped server
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The directory of the server's log, if the configuration has a dataLogDir
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Recover, and lose all sessions and the writes that this server lacks. Otherwise nothing is changed
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    pub(super) report: ReportTo,
}

impl Recover {
    pub(super) fn run(&self) -> Outcome<Report> {
        let disk = open(&self.data_dir)?;
        let log_dir = self.log_dir.as_deref().filter(|log_dir| !is_same(log_dir, &self.data_dir));
        let log_disk = log_dir.map_or_else(|| Ok(disk.clone()), open)?;
        let dir = self.data_dir.display();
        let identity = match Identity::load(&disk).map_err(|error| storage(&error))? {
            Some(identity @ Identity { state: DiskState::Joining | DiskState::Member, .. }) => identity,
            Some(Identity { state: DiskState::Recovering, .. }) => {
                return Ok(Report::succeeded(format!("{dir} is prepared for a recovery already. {NEXT}")));
            }
            _ => {
                let message = format!("{dir} does not contain the data of a member: use another server");
                return Err(Failure::new(Reason::NotFound, message));
            }
        };
        let state = replayed(&disk, &log_disk, &identity).map_err(|flaw| {
            let advice = match log_dir {
                None => "If the configuration has a dataLogDir, name it with --log-dir",
                Some(_) => "Check that --log-dir is the dataLogDir of this server, or use another server",
            };
            Failure::new(Reason::Corrupt, format!("cannot read {dir}: {flaw}. {advice}"))
        })?;
        let ((index, term), nodes, zxid) = (state.applied(), state.node_count(), state.last_zxid());
        let found = format!("{dir} has {nodes} nodes up to zxid {zxid} (term {term}, index {index})");
        if !self.accept_data_loss {
            let ensemble = identity.ensemble.unwrap_or_default();
            return Ok(Report::succeeded(format!(
                "{found} of ensemble {ensemble}. Nothing was changed. Emptied servers may have created another \
                 ensemble: compare only servers of the one with your data. Choose the highest term, then the highest \
                 index, and add --accept-data-loss there"
            )));
        }
        let ensemble = random_ensemble_id();
        identity.begin_recovery(&disk, ensemble).map_err(|error| storage(&error))?;
        Ok(Report::succeeded(format!("{found}. Later writes and all sessions are lost. {NEXT}")))
    }
}

const NEXT: &str = "Start this server, and wait until it logs \"waiting for clients\". Only then start the others, with \
    new directories that contain only myid: a majority of empty servers could otherwise begin an empty ensemble. Keep \
    their old directories until you have checked the data";

/// Locks a directory. Does not create a missing one, because its name may be misspelt.
fn open(dir: &Path) -> Outcome<RealDisk> {
    dir.read_dir().map_err(|error| Failure::io(format_args!("open {}", dir.display()), &error))?;
    RealDisk::open(dir).map_err(|error| storage(&error))
}
