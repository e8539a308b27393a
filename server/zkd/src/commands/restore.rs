//! `zkd restore`: a new ensemble with the data of an archive, on a blank disk of a running member or, without an
//! operator, in an empty directory.
//!
//! The archive is read twice from end to end: here before anything is sent, and by the receiver before it changes
//! anything. Only the verified bytes are restored, or nothing: the second read must have the checksum of the first,
//! because others may write to the volume of the file.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use zke_consensus::{AdminError, OldSessions, Restoration, restore_offline};
use zke_net::causes::chain;
use zke_storage::RealDisk;

use super::ReportTo;
use super::blank_member::{ArchiveParams, BlankMember};
use super::file::{Verified, verify};
use super::folder::storage;
use super::report::{Failure, Outcome, Reason, Report};
use super::target::expect_empty;
use super::volume::Volume;
use crate::files::checksum::{ChecksumMismatch, VerifyingReader};
use crate::start::{ALONE_NAME, LOG_SEGMENT_BYTES, random_ensemble_id};

/// The size of the read buffer: large enough to read a network volume at full speed.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Args)]
pub struct Restore {
    file: PathBuf,
    /// The expected SHA-256 checksum of the file
    #[arg(long, value_name = "HEX")]
    sha256: Option<String>,
    #[command(flatten)]
    volume: Volume,
    #[command(flatten)]
    member: BlankMember,
    /// Write the data directory of a new server that runs alone to this empty directory
    #[arg(
        long,
        value_name = "DIR",
        required_unless_present = "ensemble_id",
        conflicts_with_all = ["member", "socket", "ensemble_id"]
    )]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) report: ReportTo,
}

impl Restore {
    pub(super) fn run(&self) -> Outcome<Report> {
        let verified = verify(&self.volume, &self.file, self.sha256.as_deref())?;
        let message = match &self.data_dir {
            Some(data_dir) => self.restore_directory(data_dir, &verified.sha256),
            None => self.restore_member(&verified.sha256),
        };
        let with_artifact = |mut failure: Box<Failure>| {
            failure.artifact.get_or_insert_with(|| verified.artifact());
            failure
        };
        let message = message.map_err(with_artifact)?;
        Ok(Report { artifact: Some(Verified::artifact(&verified)), ..Report::succeeded(message) })
    }

    fn restore_member(&self, sha256: &str) -> Outcome<String> {
        let mut archive = self.open()?;
        let sent = ArchiveParams {
            sha256: sha256.to_owned(),
            sessions: OldSessions::End,
            epoch_above: self.member.epoch_above,
        };
        self.member.fill(sent, move |out| io::copy(&mut archive, out).map(drop))
    }

    fn restore_directory(&self, data_dir: &Path, sha256: &str) -> Outcome<String> {
        expect_empty("--data-dir", data_dir, &[&self.file])?;
        let disk = RealDisk::open(data_dir).map_err(|error| storage(&error))?;
        let asked = Restoration {
            ensemble: random_ensemble_id(),
            address: String::new(),
            epoch_above: self.member.epoch_above,
            sessions: OldSessions::End,
        };
        let archive = VerifyingReader::new(self.open()?, sha256);
        let fresh = rand::random::<u64>().max(1);
        restore_offline(&disk, LOG_SEGMENT_BYTES, ALONE_NAME, fresh, asked, archive)
            .map_err(|error| because(&error))?;
        Ok(format!("start the server with: zkd --data-dir {}", data_dir.display()))
    }

    fn open(&self) -> Outcome<BufReader<File>> {
        Ok(BufReader::with_capacity(BUFFER_BYTES, self.volume.open_file(&self.file)?))
    }
}

pub(super) fn because(error: &AdminError) -> Box<Failure> {
    if let AdminError::Archive(source) = error {
        let reason = if has_changed(source) { Reason::ChecksumMismatch } else { Reason::Corrupt };
        return Failure::new(reason, chain(error));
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

fn has_changed(error: &io::Error) -> bool {
    // `source()` of an `io::Error` skips the wrapped error, which may be the one that we need.
    let mut cause = error.get_ref().map(|inner| inner as &(dyn std::error::Error + 'static));
    while let Some(error) = cause {
        if error.is::<ChecksumMismatch>() {
            return true;
        }
        cause = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    false
}
