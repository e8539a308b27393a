//! Reads the archive that a command names, from a file or a bucket.

use std::io::{self, Read};

use clap::Args;
use zke_backups::{Access, Archive, Checksum, Location, Plaintext, StoreArgs, Verified, VerifyingReader};
use zke_net::causes::chain;

use super::earlier_epochs;
use crate::commands::report::{Failure, Outcome, Reason};
use zke_backups::volume::Volume;

/// The options for reading an archive.
#[derive(Debug, Clone, Args)]
pub struct Input {
    /// The expected SHA-256 checksum of the file
    #[arg(long, value_name = "HEX", requires = "file")]
    sha256: Option<String>,
    #[command(flatten)]
    volume: Volume,
    #[command(flatten)]
    pub(crate) store: StoreArgs,
}

impl Input {
    /// Passes the content of an archive to `decode`. Returns its result only if the whole archive is correct.
    pub(crate) fn read<T>(
        &self,
        location: &Location,
        decode: impl FnOnce(&mut Archive) -> io::Result<T>,
    ) -> Outcome<(T, Verified)> {
        let access = self.store.load()?;
        let mut archive =
            Archive::from_stream(self.open(location, &access)?, &location.to_string(), access.keys.as_ref())?;
        let decoded = decode(&mut archive);
        let verified = archive.finish(None)?;
        let failed =
            |reason, message| Box::new(Failure { reason, message, artifact: Some((&verified).into()) });
        verified.check(self.sha256.as_deref()).map_err(|error| failed(error.kind, error.message))?;
        let decoded = decoded.map_err(|error| {
            failed(Reason::Corrupt, format!("{location} cannot be restored: {}", chain(&error)))
        })?;
        Ok((decoded, verified))
    }

    /// Opens the decrypted bytes of a verified archive. The reader fails at its end if the file has changed since.
    pub(crate) fn open_again(
        &self,
        location: &Location,
        verified: &Verified,
    ) -> Outcome<VerifyingReader<Plaintext>> {
        let (access, checksum) = (self.store.load()?, Checksum::default());
        let stored = checksum.attach(self.open(location, &access)?);
        let plain = Plaintext::open(stored, &location.to_string(), access.keys.as_ref())?;
        Ok(VerifyingReader::of_decoder(plain, checksum, &verified.sha256))
    }

    /// Returns the highest epoch at the destination of an archive.
    pub(crate) fn epoch_beside(&self, location: &Location) -> u64 {
        self.store.load().map_or(0, |access| earlier_epochs::beside(location, &self.volume, &access))
    }

    fn open(&self, location: &Location, access: &Access) -> Outcome<Box<dyn Read + Send>> {
        match location {
            Location::File(path) if path.is_dir() => Err(Failure::new(
                Reason::IoFailed,
                format!("{location} is a directory: name one archive in it. zkd list {location} shows them"),
            )),
            Location::File(path) => Ok(Box::new(self.volume.open_file(path)?)),
            Location::Url(_) => Ok(location.open(access)?),
        }
    }
}
