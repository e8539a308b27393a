//! `zkd recover`: makes one server the only member of a new ensemble with its data, after the majority was lost.
//!
//! Without `--accept-data-loss` it only describes the server's data. The old files stay in the directory.

use clap::Args;
use zke_report::RESTART_ADVICE;

use super::directories::StoppedServer;
use crate::commands::ReportTo;
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::membership::random_ensemble_id;
use zkd::volume::replay::replayed;
use zkd::volume::survey::Volume;
use zkd::volume::verdict::{Data, State};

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
        let no_member = || {
            let message = format!("{dir} does not contain the data of a member: use another server");
            Err(Failure::new(Reason::NotFound, message))
        };
        let data = match Volume::of(&directories.data, &disk).state() {
            // The verdict of the next start still protects the files of ZooKeeper.
            State::Own(data)
            | State::HandingBack(data)
            | State::Overtaken(data)
            | State::Unknown(data, _) => data,
            State::Swapping | State::Sealed(_) => return no_member(),
        };
        let identity = match data {
            Data::Member(identity) | Data::Isolated(identity) => identity,
            Data::Recovering(_) => {
                return Ok(Report::succeeded(format!(
                    "{dir} is prepared for a recovery already. {NEXT}. {RESTART_ADVICE}"
                )));
            }
            Data::Unreadable(error) => return Err(storage(&error)),
            Data::Blank | Data::Retired(_) | Data::Diverged(_) | Data::Restoring | Data::Converting(_) => {
                return no_member();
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
    new directories that contain only myid. Keep their old directories until you have checked the data";
