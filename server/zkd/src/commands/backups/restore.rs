//! `zkd restore`: a new ensemble with the data of an archive, on a blank disk of a running member or, without an
//! operator, in an empty directory.
//!
//! Only verified bytes are restored, although others may write to the place of the archive.
//!
//! For a member, the archive is read once, because clients may be waiting. A member changes nothing until it has the
//! trailer, which is sent only after all checksums were found correct. For a directory, the archive is verified before
//! anything is created, and the second read must have the checksum of the first.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use clap::Args;
use zke_backups::history::epoch_above;
use zke_backups::{ChecksumMismatch, Location, Verified};
use zke_consensus::{AdminError, OldSessions, Restoration, restore_offline};
use zke_net::causes::chain;
use zke_report::RESTART_ADVICE;
use zke_storage::ArchiveWriter;

use super::archive_file::Input;
use super::earlier_epochs;
use super::subtree::Subtree;
use crate::commands::blank_member::{ArchiveParams, BlankMember, Chunks};
use crate::commands::disk::directories::{Directories, member_name};
use crate::commands::report::{Failure, Outcome, Reason, Report};
use crate::commands::{ReportTo, now_ms};
use zkd::config::LOG_SEGMENT_BYTES;
use zkd::membership::random_ensemble_id;

#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// The archive: a file, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH
    file: Location,
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    member: BlankMember,
    #[command(flatten)]
    subtree: Subtree,
    /// Write the data directory of a new server that runs alone to this empty directory
    #[arg(
        long,
        value_name = "DIR",
        required_unless_present_any = ["ensemble_id", "path", "config"],
        conflicts_with_all = ["member", "socket", "config", "ensemble_id"]
    )]
    data_dir: Option<PathBuf>,
    /// Write the new server's log to this empty directory, if its configuration has a dataLogDir
    #[arg(long, value_name = "DIR", requires = "data_dir", conflicts_with_all = ["config", "ensemble_id"])]
    log_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Restore {
    pub(crate) fn run(&self) -> Outcome<Report> {
        if self.subtree.is_asked() {
            return self.subtree.run(&self.input, &self.file, &self.member);
        }
        let (message, verified) = if self.member.ensemble_id.is_some() {
            self.restore_member()?
        } else {
            let verified = self.verify()?;
            (self.restore_directory(&verified), verified)
        };
        let with_artifact = |mut failure: Box<Failure>| {
            failure.artifact.get_or_insert_with(|| (&verified).into());
            failure
        };
        let message = format!("{}. {RESTART_ADVICE}", message.map_err(with_artifact)?);
        Ok(Report { artifact: Some((&verified).into()), ..Report::succeeded(message) })
    }

    fn verify(&self) -> Outcome<Verified> {
        self.input.read(&self.file, |_| Ok(())).map(|((), verified)| verified)
    }

    /// Returns an epoch that no client has passed. `known` is one that the caller has found.
    fn epoch_above(&self, known: u64) -> u64 {
        epoch_above(known.max(self.member.epoch_above).max(self.input.epoch_beside(&self.file)), now_ms())
    }

    /// Returns the member's result. A fault of the archive takes precedence, because it causes the member's refusal.
    fn restore_member(&self) -> Outcome<(Outcome<String>, Verified)> {
        let params = ArchiveParams { sessions: OldSessions::End, epoch_above: self.epoch_above(0) };
        let (command, (verdict, verdicts)) = (self.clone(), mpsc::sync_channel(1));
        let filled =
            self.member.fill(params, move |out| verdict.send(command.send(out)).map_err(io::Error::other));
        // Nothing is sent to a member that has the data already, but the report still describes the archive.
        Ok((filled, verdicts.recv().unwrap_or_else(|_| self.verify())?))
    }

    /// Sends the content while it is verified, and the trailer afterwards.
    fn send(&self, out: &mut Chunks) -> Outcome<Verified> {
        let (copy, verified) = self.input.read(&self.file, |archive| {
            let copy = ArchiveWriter::create(out, archive.header());
            Ok(copy.and_then(|mut copy| io::copy(archive, &mut copy).map(|_| copy)))
        })?;
        // A write fails only if the member has closed the stream. Its answer gives the reason.
        let _ = copy.and_then(ArchiveWriter::finish);
        Ok(verified)
    }

    fn restore_directory(&self, verified: &Verified) -> Outcome<String> {
        let source = match &self.file {
            Location::File(path) => Some(path.as_path()),
            Location::Url(_) => None,
        };
        let directories = Directories::named(
            self.member.door.config.as_deref(),
            self.data_dir.as_deref(),
            self.log_dir.as_deref(),
        )?;
        directories.expect_empty(source.as_slice(), &directories.fenced_folders())?;
        let (myid, replaced) = (directories.myid()?, earlier_epochs::moved_from(&directories.data));
        let (disk, log_disk) = directories.create()?;
        let asked = Restoration {
            ensemble: random_ensemble_id(),
            address: String::new(),
            epoch_above: self.epoch_above(replaced.max(verified.header.zxid.epoch().into())),
            sessions: OldSessions::End,
        };
        let archive = self.input.open_again(&self.file, verified)?;
        let fresh = rand::random::<u64>().max(1);
        restore_offline(&disk, &log_disk, LOG_SEGMENT_BYTES, &member_name(myid), fresh, asked, archive)
            .map_err(|error| because(&error))?;
        Ok(directories.start_advice(myid))
    }
}

pub(crate) fn because(error: &AdminError) -> Box<Failure> {
    if let AdminError::Archive(source) = error {
        return Failure::new(why_unreadable(source), chain(error));
    }
    if matches!(error, AdminError::VolumeTooSmall { .. }) {
        return Failure::new(Reason::NoSpace, chain(error));
    }
    let mut cause: Option<&dyn std::error::Error> = Some(error);
    while let Some(source) = cause {
        // A `StorageError` holds its `io::Error` in an `Arc`.
        let shared = || source.downcast_ref::<Arc<io::Error>>().map(Arc::as_ref);
        if let Some(io) = source.downcast_ref::<io::Error>().or_else(shared)
            && io.kind() != io::ErrorKind::Other
        {
            return Failure::io("write the data directory", io);
        }
        cause = source.source();
    }
    Failure::new(Reason::IoFailed, chain(error))
}

fn why_unreadable(error: &io::Error) -> Reason {
    // `source()` of an `io::Error` skips the wrapped error, which may be the one that we need.
    let mut cause = error.get_ref().map(|inner| inner as &(dyn std::error::Error + 'static));
    while let Some(error) = cause {
        if error.is::<ChecksumMismatch>() {
            return Reason::ChecksumMismatch;
        }
        if let Some(error) = error.downcast_ref::<zke_backups::Error>() {
            return error.kind;
        }
        cause = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    Reason::Corrupt
}
