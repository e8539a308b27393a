//! `zkd restore`: a new ensemble with the data of an archive, on a blank disk of a running member or, without an
//! operator, in an empty directory.
//!
//! The archive is read twice from end to end: here before anything is sent, and by the receiver before it changes
//! anything. Only the verified bytes are restored, or nothing: the second read must have the checksum of the first,
//! because others may write to the volume of the file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use zke_backups::{ChecksumMismatch, Location, VerifyingReader};
use zke_consensus::{AdminError, OldSessions, Restoration, restore_offline};
use zke_net::causes::chain;
use zke_storage::RealDisk;

use super::ReportTo;
use super::blank_member::{ArchiveParams, BlankMember};
use super::file::Input;
use super::report::{Failure, Outcome, Reason, Report, storage};
use super::subtree::Subtree;
use super::target::expect_empty;
use crate::config::LOG_SEGMENT_BYTES;
use crate::membership::{ALONE_NAME, random_ensemble_id};

#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// The archive: a file, s3://BUCKET/PATH or az://CONTAINER/PATH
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
        required_unless_present_any = ["ensemble_id", "path"],
        conflicts_with_all = ["member", "socket", "ensemble_id"]
    )]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) report: ReportTo,
}

impl Restore {
    pub(super) fn run(&self) -> Outcome<Report> {
        if self.subtree.is_asked() {
            return self.subtree.run(&self.input, &self.file, &self.member);
        }
        let ((), verified) = self.input.read(&self.file, |_| Ok(()))?;
        let message = match &self.data_dir {
            Some(data_dir) => self.restore_directory(data_dir, &verified.plain_sha256),
            None => self.restore_member(&verified.plain_sha256),
        };
        let with_artifact = |mut failure: Box<Failure>| {
            failure.artifact.get_or_insert_with(|| (&verified).into());
            failure
        };
        let message = message.map_err(with_artifact)?;
        Ok(Report { artifact: Some((&verified).into()), ..Report::succeeded(message) })
    }

    fn restore_member(&self, sha256: &str) -> Outcome<String> {
        let mut archive = self.input.open_plain(&self.file)?;
        let sent = ArchiveParams {
            sha256: sha256.to_owned(),
            sessions: OldSessions::End,
            epoch_above: self.member.epoch_above,
        };
        self.member.fill(sent, move |out| io::copy(&mut archive, out).map(drop))
    }

    fn restore_directory(&self, data_dir: &Path, sha256: &str) -> Outcome<String> {
        let source = match &self.file {
            Location::File(path) => Some(path.as_path()),
            Location::Url(_) => None,
        };
        expect_empty("--data-dir", data_dir, source.as_slice())?;
        let disk = RealDisk::open(data_dir).map_err(|error| storage(&error))?;
        let asked = Restoration {
            ensemble: random_ensemble_id(),
            address: String::new(),
            epoch_above: self.member.epoch_above,
            sessions: OldSessions::End,
        };
        let archive = VerifyingReader::new(self.input.open_plain(&self.file)?, sha256);
        let fresh = rand::random::<u64>().max(1);
        restore_offline(&disk, LOG_SEGMENT_BYTES, ALONE_NAME, fresh, asked, archive)
            .map_err(|error| because(&error))?;
        Ok(format!("start the server with: zkd --data-dir {}", data_dir.display()))
    }
}

pub(super) fn because(error: &AdminError) -> Box<Failure> {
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
            return error.kind.into();
        }
        cause = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    Reason::Corrupt
}
