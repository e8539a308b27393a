//! `zkd recover`: makes one server the only member of a new ensemble with its data, after the majority was lost.
//!
//! Without `--accept-data-loss` it only describes the server's data. The old files stay in the directory.

use clap::Args;
use zke_report::RESTART_ADVICE;
use zke_storage::{DiskState, Identity};

use super::directories::StoppedServer;
use crate::commands::ReportTo;
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::existing_data::stopped_member::replayed;
use zkd::membership::random_ensemble_id;

#[derive(Debug, Clone, Args)]
pub struct Recover {
    #[command(flatten)]
    server: StoppedServer,
    /// Recover, and lose all sessions and the writes that this server lacks. Applications must then restart. Without this flag, nothing is changed
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Recover {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let directories = self.server.directories()?;
        let (disk, log_disk) = directories.lock()?;
        let dir = directories.data.display();
        let identity = match Identity::load(&disk).map_err(|error| storage(&error))? {
            Some(identity @ Identity { state: DiskState::Joining | DiskState::Member, .. }) => identity,
            Some(Identity { state: DiskState::Recovering, .. }) => {
                return Ok(Report::succeeded(format!(
                    "{dir} is prepared for a recovery already. {NEXT}. {RESTART_ADVICE}"
                )));
            }
            _ => {
                let message = format!("{dir} does not contain the data of a member: use another server");
                return Err(Failure::new(Reason::NotFound, message));
            }
        };
        let state = replayed(&disk, &log_disk, &identity).map_err(|flaw| {
            if let Some(message) = directories.without_log(&flaw, "--log-dir") {
                return Failure::new(Reason::NotFound, message);
            }
            let advice = directories.log_advice("--log-dir");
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
        Ok(Report::succeeded(format!(
            "{found}. Later writes and all sessions are lost. {NEXT}. {RESTART_ADVICE}"
        )))
    }
}

const NEXT: &str = "Start this server, and wait until it logs \"waiting for clients\". Only then start the others, with \
    new directories that contain only myid: a majority of empty servers could otherwise begin an empty ensemble. Keep \
    their old directories until you have checked the data";
