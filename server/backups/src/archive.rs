//! Reads an archive from a file or a bucket, and checks its own checksums and that of the stored bytes.

use std::fs::File;
use std::io::{self, Read};

use zke_storage::{ArchiveHeader, ArchiveReader};

use crate::access::Access;
use crate::bucket::Bucket;
use crate::checksum::Checksum;
use crate::encryption::{Keys, Plaintext};
use crate::error::{Error, ErrorKind};
use crate::location::{Location, is_archive};

/// A reader of the content of an archive. Use the content only after [`Archive::finish`] has succeeded.
pub struct Archive {
    reader: ArchiveReader<Plaintext>,
    name: String,
    stored: Checksum,
    failure: Option<Error>,
}

/// An archive that was read completely and verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The path or URL as the caller gave it.
    pub path: String,
    pub size_bytes: u64,
    /// The checksum of the stored bytes, in lower-case hex.
    pub sha256: String,
    pub header: ArchiveHeader,
}

impl Location {
    /// Opens the bytes as they are stored.
    pub fn open(&self, access: &Access) -> Result<Box<dyn Read + Send>, Error> {
        Ok(match self {
            Location::File(path) => {
                Box::new(File::open(path).map_err(|error| Error::io(format_args!("open {self}"), &error))?)
            }
            Location::Url(url) if url.key.is_empty() => {
                let message = format!("{url} is a bucket: add the path of an archive");
                return Err(Error::new(ErrorKind::InvalidRequest, message));
            }
            Location::Url(url) => Box::new(Bucket::open(url, access)?.download(&url.key)?),
        })
    }
}

impl Archive {
    /// Reads the header of an archive.
    pub fn open(location: &Location, access: &Access) -> Result<Archive, Error> {
        let name = location.to_string();
        let opened = location
            .open(access)
            .and_then(|stored| Archive::from_stream(stored, &name, access.keys.as_ref()));
        opened.map_err(|error| match (location, error.kind) {
            // Some stores answer a prefix with an empty object.
            (Location::Url(url), ErrorKind::NotFound | ErrorKind::Corrupt) if !is_archive(&url.key) => {
                let message =
                    format!("{url} is not an archive: use one of the URLs that `zke backups {url}` lists");
                Error::new(ErrorKind::NotFound, message)
            }
            _ => error,
        })
    }

    /// Reads the header from stored bytes. `name` is used in messages.
    pub fn from_stream(
        source: impl Read + Send + 'static,
        name: &str,
        keys: Option<&Keys>,
    ) -> Result<Archive, Error> {
        let stored = Checksum::default();
        let source = Plaintext::open(stored.attach(source), name, keys)?;
        let reader = ArchiveReader::open(source, name).map_err(|error| Error::from(&error))?;
        Ok(Archive { reader, name: name.to_owned(), stored, failure: None })
    }

    pub fn header(&self) -> &ArchiveHeader {
        self.reader.header()
    }

    /// Reads the rest. `sha256` is the expected checksum of the stored bytes, if it is known.
    ///
    /// # Errors
    /// Also the failure of an earlier read.
    pub fn finish(self, sha256: Option<&str>) -> Result<Verified, Error> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        let header = self.reader.verify().map_err(|error| Error::from(&error))?;
        let verified = Verified {
            path: self.name,
            size_bytes: self.stored.size_bytes(),
            sha256: self.stored.hex(),
            header,
        };
        verified.check(sha256)?;
        Ok(verified)
    }
}

impl Read for Archive {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.reader.read(buf).map_err(|error| {
            let failure = Error::io(format_args!("read {}", self.name), &error);
            io::Error::other(self.failure.get_or_insert(failure).clone())
        })
    }
}

impl Verified {
    /// Compares the checksum of the stored bytes with the expected one, if that is known.
    pub fn check(&self, sha256: Option<&str>) -> Result<(), Error> {
        let Some(expected) = sha256.filter(|expected| !expected.eq_ignore_ascii_case(&self.sha256)) else {
            return Ok(());
        };
        let message = format!(
            "{} is intact, but it is another archive: its SHA-256 checksum is not {expected}",
            self.path
        );
        Err(Error::new(ErrorKind::ChecksumMismatch, message))
    }
}
