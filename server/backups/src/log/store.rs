//! Lists, writes, loads and deletes the chunks at one destination.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use jiff::Timestamp;
use zke_storage::Entry;
use zke_storage::chunk::{self, ChunkError, Seal};
use zke_storage::disk::links;
use zke_tree::EnsembleId;

use super::chain::{Chain, Chunk, usable};
use super::directory::{self, UNFINISHED_SUFFIX};
use super::name::{ChainId, ChunkName};
use super::pending::EncryptedChunk;
use crate::access::Access;
use crate::bucket::Bucket;
use crate::catalog::{Listed, list};
use crate::encryption::Plaintext;
use crate::error::{Error, ErrorKind, if_found};
use crate::location::{LOG_FOLDER, Location, Url};

/// Maximum number of chunks in a listing: almost four years at one in 30 s. Each takes 80 bytes of memory.
const CHUNKS_MAX: usize = 4_000_000;
/// The time by which the state in a backup can be older than its date, with a wide margin for clocks.
pub(super) const CAPTURE_MS_MAX: i64 = 3_600_000;

/// The log archive at a destination of backups.
#[derive(Clone)]
pub struct LogStore {
    medium: Medium,
    access: Arc<Access>,
}

#[derive(Clone)]
enum Medium {
    Folder(PathBuf),
    Bucket(Arc<Bucket>, Url),
}

impl LogStore {
    pub fn open(destination: &Location, access: &Access) -> Result<LogStore, Error> {
        let medium = match destination {
            Location::File(folder) => Medium::Folder(folder.clone()),
            Location::Url(url) => Medium::Bucket(Bucket::open(url, access)?, url.clone()),
        };
        Ok(LogStore { medium, access: Arc::new(access.clone()) })
    }

    /// Returns all chains, in the order of their ensembles and ids.
    pub fn chains(&self) -> Result<Vec<Chain>, Error> {
        self.chains_in(LOG_FOLDER, i64::MIN)
    }

    /// Returns the chains of one ensemble, and its backups. It omits the chunks from long before the newest backup, so
    /// that the memory of an archiver does not grow with the retention.
    pub fn recent(&self, ensemble: EnsembleId) -> Result<(Vec<Chain>, Vec<Listed>), Error> {
        let backups =
            if_found(list(&self.location(&ensemble.to_string()), &self.access))?.unwrap_or_default();
        // A date in the future would hide all chunks.
        let (times, now_ms) = (
            usable(ensemble, &backups).map(|(backup, _)| backup.created_ms),
            Timestamp::now().as_millisecond(),
        );
        let newest_ms = times.filter(|ms| *ms <= now_ms).max().unwrap_or(0);
        Ok((
            self.chains_in(&format!("{LOG_FOLDER}/{ensemble}"), newest_ms.saturating_sub(CAPTURE_MS_MAX))?,
            backups,
        ))
    }

    /// Lists a folder. Of the chunks of a chain before `since_ms`, it keeps only the last.
    pub(super) fn chains_in(&self, folder: &str, since_ms: i64) -> Result<Vec<Chain>, Error> {
        let (mut chains, mut count) = (BTreeMap::<_, (Vec<Chunk>, Option<Chunk>)>::new(), 0);
        self.visit(folder, &mut |path, size_bytes| {
            let Some((ensemble, id, name)) = ChunkName::parse(path).filter(|_| count <= CHUNKS_MAX) else {
                return;
            };
            let (recent, last_old) = chains.entry((ensemble, id)).or_default();
            if name.time_ms >= since_ms {
                recent.push(Chunk { name, size_bytes });
                count += 1;
            } else if last_old.is_none_or(|old| (old.name.end, old.name.time_ms) < (name.end, name.time_ms)) {
                *last_old = Some(Chunk { name, size_bytes });
            }
        })?;
        if count > CHUNKS_MAX {
            let message = format!(
                "{} has more than {CHUNKS_MAX} chunks: delete the oldest with the tools of the store",
                self.location(folder)
            );
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        let chains = chains.into_iter().map(|((ensemble, id), (mut chunks, last_old))| {
            chunks.extend(last_old);
            chunks.sort_unstable();
            Chain { ensemble, id, chunks }
        });
        Ok(chains.collect())
    }

    /// Stores a chunk, and reads it back.
    pub fn write(&self, chunk: &EncryptedChunk) -> Result<(), Error> {
        let EncryptedChunk { path, bytes, .. } = chunk;
        match &self.medium {
            Medium::Folder(folder) => {
                directory::write(folder, path, bytes).map_err(|error| self.failed("write", path, &error))?
            }
            Medium::Bucket(bucket, url) => bucket.put_large(&url.join(path).key, bytes)?,
        }
        if self.has(chunk)? {
            return Ok(());
        }
        let message = format!("{} was different when it was read back: check the store", self.location(path));
        Err(Error::new(ErrorKind::Corrupt, message))
    }

    /// Whether exactly these bytes are stored. A failed write may have succeeded, and a locked object cannot be replaced.
    pub fn has(&self, chunk: &EncryptedChunk) -> Result<bool, Error> {
        let Some(mut stored) = if_found(self.download(&chunk.path))? else { return Ok(false) };
        let (mut expected, mut buffer) = (&chunk.bytes[..], vec![0; 64 << 10]);
        while let len @ 1.. =
            stored.read(&mut buffer).map_err(|error| self.failed("read", &chunk.path, &error))?
        {
            let Some(rest) = expected.strip_prefix(&buffer[..len]) else { return Ok(false) };
            expected = rest;
        }
        Ok(expected.is_empty())
    }

    /// Returns the content of a chunk, if it is intact and matches its name.
    pub(super) fn load(
        &self,
        ensemble: EnsembleId,
        chain: ChainId,
        chunk: Chunk,
    ) -> Result<(Vec<Entry>, Option<Seal>), Error> {
        let (Chunk { name, size_bytes }, path) = (chunk, chunk.name.path(ensemble, chain));
        let shown = self.location(&path).to_string();
        let damaged = |what: &str| {
            let message = format!(
                "the chunk {shown} is damaged: {what}; put back a copy of it, or choose a moment before it or after the next backup"
            );
            Error::new(ErrorKind::Corrupt, message)
        };
        let unreadable = |error: Error| match error.kind {
            ErrorKind::Corrupt => damaged("it cannot be decrypted"),
            _ => error,
        };
        let mut plain =
            Plaintext::open(self.download(&path)?, &shown, self.access.keys.as_ref()).map_err(unreadable)?;
        if !plain.was_encrypted {
            return Err(damaged("it is not encrypted"));
        }
        let (header, entries) =
            chunk::read(&mut plain, size_bytes as usize).map_err(|error| match error {
                ChunkError::Damaged(what) => damaged(what),
                ChunkError::Newer { .. } => {
                    Error::new(ErrorKind::NewerFormat, format!("cannot read {shown}: {error}"))
                }
                ChunkError::Io(error) => unreadable(self.failed("read", &path, &error)),
            })?;
        let seal = header.seal.map(|seal| (seal.last.index, seal.zxid));
        let found = (&header.name, header.first, header.first + entries.len() as u64, seal);
        if found != (&path, name.first, name.end.next, name.seal) {
            return Err(damaged("it has the content of another chunk"));
        }
        Ok((entries, header.seal))
    }

    /// Deletes these paths below the destination, and stops at the first failure.
    pub(super) fn delete(&self, mut paths: impl Iterator<Item = String>) -> Result<(), Error> {
        match &self.medium {
            Medium::Folder(folder) => paths.try_for_each(|path| {
                directory::delete(folder, &path).map_err(|error| self.failed("delete", &path, &error))
            }),
            Medium::Bucket(bucket, url) => bucket.delete_all(paths.map(|path| url.join(&path).key)),
        }
    }

    /// Deletes the files that killed archivers have begun before `before_ms`. Buckets have none.
    pub(super) fn sweep(&self, before_ms: i64) -> Result<(), Error> {
        let mut old = Vec::new();
        if let Medium::Folder(_) = self.medium {
            self.visit(LOG_FOLDER, &mut |path, _| {
                let parsed = path.strip_suffix(UNFINISHED_SUFFIX).and_then(ChunkName::parse);
                old.extend(parsed.filter(|(.., name)| name.time_ms < before_ms).map(|_| path.to_owned()));
            })?;
        }
        self.delete(old.into_iter())
    }

    fn visit(&self, prefix: &str, found: &mut dyn FnMut(&str, u64)) -> Result<(), Error> {
        match &self.medium {
            Medium::Folder(folder) => {
                directory::visit(folder, prefix, found).map_err(|error| self.failed("list", prefix, &error))
            }
            Medium::Bucket(bucket, url) => bucket.visit(&url.join(prefix).key, &mut |key, stored| {
                found(key.strip_prefix(&url.key).unwrap_or(&key).trim_start_matches('/'), stored.size_bytes);
                true
            }),
        }
    }

    fn download(&self, path: &str) -> Result<Box<dyn Read + Send>, Error> {
        Ok(match &self.medium {
            Medium::Folder(folder) => Box::new(
                links::open_file(&folder.join(path)).map_err(|error| self.failed("open", path, &error))?,
            ),
            Medium::Bucket(bucket, url) => Box::new(bucket.download(&url.join(path).key)?),
        })
    }

    fn location(&self, path: &str) -> Location {
        match &self.medium {
            Medium::Folder(folder) => Location::File(folder.join(path)),
            Medium::Bucket(_, url) => Location::Url(url.join(path)),
        }
    }

    fn failed(&self, verb: &str, path: &str, error: &io::Error) -> Error {
        Error::io(format_args!("{verb} {}", self.location(path)), error)
    }
}
