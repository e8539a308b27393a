//! The steps of `zke restore` and `zke recover` on one volume of the Helm chart.
//!
//! Each step can be repeated, and only marks the disk. The next start of its server sets the old files aside.

use clap::{Args, Subcommand};
use zke_backups::Location;
use zke_backups::history::{PLAUSIBLE_EPOCH_MAX, epoch_above};
use zke_consensus::{OldSessions, PeerNode, load_archive, stage_recovery};
use zke_report::MemberData;
use zke_storage::{DiskState, Identity, ReadOnlyDisk, SnapshotStore};

use super::archive_file::Input;
use super::restore::because;
use crate::commands::disk::directories::{Directories, StoppedServer, member_name};
use crate::commands::report::{Outcome, Report, storage};
use crate::commands::{ReportTo, now_ms};
use zkd::membership::random_ensemble_id;
use zkd::volume::replay::{InspectError, checked_end};
use zkd::volume::survey::Volume;
use zkd::volume::verdict::{Data, State};

#[derive(Debug, Clone, Args)]
pub struct InPlace {
    #[command(flatten)]
    server: StoppedServer,
    #[command(flatten)]
    pub(crate) report: ReportTo,
    #[command(subcommand)]
    step: Step,
}

#[derive(Debug, Clone, Subcommand)]
enum Step {
    /// Check only that the directory can be reached
    Reach,
    /// Read all data, and report its end. The server may run, but must have no quorum
    Show,
    /// Make the server begin a new ensemble with the data of an archive
    Restore(Box<Restore>),
    /// Make the server join as a new member
    Empty,
}

#[derive(Debug, Clone, Args)]
struct Restore {
    file: Location,
    #[arg(long)]
    myid: u64,
    #[arg(long, default_value_t = 0)]
    epoch_above: u64,
    #[command(flatten)]
    input: Input,
}

impl InPlace {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let directories = self.server.directories()?;
        match &self.step {
            Step::Restore(restore) => restore.run(&directories),
            _ if matches!(directories.data.try_exists(), Ok(false)) => {
                Ok(Report::succeeded("it is empty".to_owned()))
            }
            Step::Reach => {
                ReadOnlyDisk::beside_server(&directories.data).map_err(|error| storage(&error))?;
                Ok(Report::succeeded("it can be read".to_owned()))
            }
            Step::Show => match member_data(&directories) {
                Ok(None) => Ok(Report::succeeded("it has no data of a member".to_owned())),
                Ok(member_data) => {
                    Ok(Report { member_data, ..Report::succeeded("its data is intact".to_owned()) })
                }
                // Such a volume may have the newest data.
                Err(InspectError::Storage(error)) if error.damage().is_none() => Err(storage(&error)),
                Err(flaw) => Ok(Report::succeeded(format!("its data cannot be used: {flaw}"))),
            },
            Step::Empty => {
                let (disk, _log_disk) = directories.create()?;
                Identity::begin_renewal(&disk).map_err(|error| storage(&error))?;
                Ok(Report::succeeded("the next start sets its data aside".to_owned()))
            }
        }
    }
}

fn member_data(directories: &Directories) -> Result<Option<MemberData>, InspectError> {
    let disk = ReadOnlyDisk::beside_server(&directories.data)?;
    let log_disk = ReadOnlyDisk::beside_server(directories.log.as_ref().unwrap_or(&directories.data))?;
    let data = match Volume::of(&directories.data, &disk).state() {
        State::Own(data) | State::HandingBack(data) | State::Overtaken(data) | State::Unknown(data, _) => {
            data
        }
        State::Swapping | State::Sealed(_) => return Ok(None),
    };
    let history_conflict = matches!(data, Data::Isolated(_));
    let identity = match data {
        Data::Member(identity) | Data::Isolated(identity) | Data::Recovering(identity) => identity,
        Data::Unreadable(error) => return Err(error.into()),
        Data::Blank | Data::Retired(_) | Data::Diverged(_) | Data::Restoring | Data::Converting(_) => {
            return Ok(None);
        }
    };
    Ok(checked_end(&disk, &log_disk, &identity)?.map(|end| MemberData {
        ensemble_id: identity.ensemble.unwrap_or_default().to_string(),
        is_prepared: identity.state == DiskState::Recovering,
        history_conflict,
        term: end.last.term,
        index: end.last.index,
        ..MemberData::default()
    }))
}

impl Restore {
    fn run(&self, directories: &Directories) -> Outcome<Report> {
        let (state, verified) =
            self.input.read(&self.file, |archive| load_archive(&archive.header().clone(), archive))?;
        let (disk, _log_disk) = directories.create()?;
        let snapshots = SnapshotStore::open_read_only(disk.clone()).list().unwrap_or_default();
        let replaced = snapshots.first().map(|last| last.term).filter(|term| *term <= PLAUSIBLE_EPOCH_MAX);
        let known =
            [self.epoch_above, self.input.epoch_beside(&self.file), verified.header.zxid.epoch().into()];
        let epoch = epoch_above(known.into_iter().chain(replaced).max().unwrap_or_default(), now_ms());
        let node = PeerNode { name: member_name(Some(self.myid)), address: String::new() };
        let replacement = Identity::replacement(&disk, random_ensemble_id());
        stage_recovery(&disk, state, replacement.next_member(), node, OldSessions::End, epoch)
            .map_err(|error| because(&error))?;
        replacement.save(&disk).map_err(|error| storage(&error))?;
        Ok(Report::succeeded(format!("the next start has the data of {}", self.file)))
    }
}
