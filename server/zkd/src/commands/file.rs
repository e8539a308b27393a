//! Reads an archive from end to end, and checks its own checksums and that of the whole file.

use std::io::{BufReader, Read};
use std::path::Path;

use zke_storage::{ArchiveError, ArchiveHeader, ArchiveReader};

use super::report::{Artifact, Failure, Outcome, Reason, Report};
use super::volume::Volume;
use crate::files::checksum::ChecksumReader;

/// The size of the read buffer: large enough to read a network volume at full speed.
const BUFFER_BYTES: usize = 1 << 20;

/// An archive that was read completely and verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The path as the caller gave it.
    pub path: String,
    pub size_bytes: u64,
    pub sha256: String,
    pub header: ArchiveHeader,
}

impl Verified {
    pub fn artifact(&self) -> Artifact {
        let Verified { path, size_bytes, sha256, header } = self.clone();
        Artifact { path, size_bytes, sha256, header }
    }

    pub(super) fn into_report(self) -> Report {
        let message = format!(
            "{} is complete and correct: {} bytes, last zxid {}",
            self.path, self.size_bytes, self.header.zxid
        );
        Report { artifact: Some(self.artifact()), ..Report::succeeded(message) }
    }
}

/// Reads the archive at `path`; `sha256` is the expected checksum of the file, if it is known.
///
/// # Errors
/// A [`Failure`] that says what is wrong with the archive, and where.
pub fn verify(volume: &Volume, path: &Path, sha256: Option<&str>) -> Outcome<Verified> {
    let name = path.display().to_string();
    let file = volume.open_file(path)?;
    verify_stream(BufReader::with_capacity(BUFFER_BYTES, file), &name, sha256)
}

pub(super) fn verify_stream(source: impl Read, name: &str, sha256: Option<&str>) -> Outcome<Verified> {
    let mut hashing = ChecksumReader::new(source);
    let verified = ArchiveReader::open(&mut hashing, name).and_then(ArchiveReader::verify);
    let header = verified.map_err(|error| because(&error))?;
    let (found, size_bytes) = hashing.finish();
    let verified = Verified { path: name.to_owned(), size_bytes, sha256: found, header };
    match sha256 {
        Some(expected) if !expected.eq_ignore_ascii_case(&verified.sha256) => Err(Box::new(Failure {
            reason: Reason::ChecksumMismatch,
            message: format!(
                "{name} is intact, but it is another archive: its SHA-256 checksum is not {expected}"
            ),
            artifact: Some(verified.artifact()),
        })),
        _ => Ok(verified),
    }
}

fn because(error: &ArchiveError) -> Box<Failure> {
    let reason = match error {
        ArchiveError::Newer { .. } => Reason::NewerFormat,
        ArchiveError::Io { file, source, .. } => {
            return Failure::io(format_args!("read {file}"), source);
        }
        ArchiveError::NotAnArchive { .. }
        | ArchiveError::Damaged { .. }
        | ArchiveError::Cut { .. }
        | ArchiveError::Appended { .. } => Reason::Corrupt,
    };
    Failure::new(reason, error.to_string())
}
