//! Lists, writes, loads and deletes the chunks at one destination.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use zke_storage::Entry;
use zke_storage::chunk::{self, ChunkError, Seal};
use zke_storage::disk::links;
use zke_tree::EnsembleId;

use super::chain::{Chain, Chunk};
use super::directory::{self, UNFINISHED_SUFFIX};
use super::name::{ChainId, ChunkName, Note};
use super::pending::EncryptedChunk;
use crate::access::Access;
use crate::bucket::{Bucket, Stored};
use crate::catalog::{Listed, list};
use crate::encryption::{KeysId, Plaintext};
use crate::error::{Error, ErrorKind, if_found};
use crate::history::{Period, Stock, needed_from, periods, stored_epoch};
use crate::location::{LOG_FOLDER, Location, Url};

/// Maximum number of chunks in a listing: almost four years at one in 30 s. Each takes 88 bytes of memory.
const CHUNKS_MAX: usize = 4_000_000;
/// The content of a note. Its name has all facts.
const NOTE: &[u8] = b"The name of this file describes a chain of the log archive of zkensemble.\n";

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

/// Lists the chains at a destination, and returns their [`periods`].
pub fn list_periods(
    destination: &Location,
    access: &Access,
    backups: &[Listed],
) -> Result<Vec<Period>, Error> {
    Ok(periods(&LogStore::open(destination, access)?.chains()?, backups, Timestamp::now().as_millisecond()))
}

/// Lists the last chunk of each chain, if `backups` are of several histories. They show which history has continued.
///
/// # Errors
/// Not if the store refuses, because backups can be used without the right to list the log.
pub fn list_ends(destination: &Location, access: &Access, backups: &[Listed]) -> Result<Vec<Chain>, Error> {
    let differs = |backup: &Listed| {
        backup.ensemble_id != backups[0].ensemble_id || backup.seen().is_some_and(|it| !it.forked.is_empty())
    };
    if !backups.iter().any(differs) {
        return Ok(Vec::new());
    }
    match LogStore::open(destination, access)?.all_ends() {
        Err(error) if !matches!(error.kind, ErrorKind::StoreUnreachable | ErrorKind::InvalidRequest) => {
            Ok(Vec::new())
        }
        ends => ends,
    }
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
        self.chains_in(LOG_FOLDER, &|_| 0)
    }

    /// Returns what an archiver with these keys needs to continue: the backups of one ensemble, and its chains without
    /// the chunks before the newest backup.
    pub fn recent(&self, ensemble: EnsembleId, keys: KeysId) -> Result<Stock, Error> {
        let backups =
            if_found(list(&self.location(&ensemble.to_string()), &self.access))?.unwrap_or_default();
        let from = needed_from(&backups, keys, Timestamp::now().as_millisecond());
        let chains = self.chains_in(&format!("{LOG_FOLDER}/{ensemble}"), &from)?;
        drop(from);
        Ok(Stock { ensemble, chains, backups })
    }

    /// Returns the chains of one ensemble, each with only its last chunk.
    pub fn ends(&self, ensemble: EnsembleId) -> Result<Vec<Chain>, Error> {
        self.chains_in(&format!("{LOG_FOLDER}/{ensemble}"), &|_| u64::MAX)
    }

    /// Like [`Self::ends`], for all ensembles.
    pub fn all_ends(&self) -> Result<Vec<Chain>, Error> {
        self.chains_in(LOG_FOLDER, &|_| u64::MAX)
    }

    /// Returns the highest epoch in the archived logs.
    pub fn epoch(&self) -> Result<u64, Error> {
        Ok(stored_epoch(&[], &self.all_ends()?))
    }

    /// Lists a folder. Of the chunks of a chain that end before the index that `from` returns, it keeps only the last.
    pub(super) fn chains_in(&self, folder: &str, from: &dyn Fn(ChainId) -> u64) -> Result<Vec<Chain>, Error> {
        let (mut chains, mut count) = (BTreeMap::<_, (Vec<Chunk>, Option<Chunk>, u64)>::new(), 0);
        let mut notes = BTreeMap::new();
        self.visit(folder, &mut |path, Stored { size_bytes, modified_ms }| {
            if let Some((ensemble, id, note)) = Note::parse(path) {
                // Archivers with different keys have continued one chain of an earlier release. No keys match it.
                let known: &mut Note = notes.entry((ensemble, id)).or_insert(note);
                known.keys = if known.keys == note.keys { note.keys } else { KeysId(0) };
            }
            let Some((ensemble, id, name)) = ChunkName::parse(path).filter(|_| count <= CHUNKS_MAX) else {
                return;
            };
            let chunk = Chunk { name, size_bytes, stored_ms: modified_ms };
            let (recent, last_old, from) =
                chains.entry((ensemble, id)).or_insert_with(|| (Vec::new(), None, from(id)));
            if name.end.next > *from {
                recent.push(chunk);
                count += 1;
            } else if last_old.is_none_or(|old| (old.name.end, old.stored_ms) < (name.end, modified_ms)) {
                *last_old = Some(chunk);
            }
        })?;
        if count > CHUNKS_MAX {
            let message = format!(
                "{} has more than {CHUNKS_MAX} chunks: delete the oldest with the tools of the store",
                self.location(folder)
            );
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        let chains = chains.into_iter().map(|((ensemble, id), (mut chunks, last_old, _))| {
            chunks.extend(last_old);
            chunks.sort_unstable();
            Chain { ensemble, id, note: notes.get(&(ensemble, id)).copied(), chunks }
        });
        Ok(chains.collect())
    }

    /// Stores the note of a chain. It comes before the first chunk.
    pub fn write_note(&self, ensemble: EnsembleId, chain: ChainId, note: Note) -> Result<(), Error> {
        self.put(&note.path(ensemble, chain), &Bytes::from_static(NOTE))
    }

    /// Whether the keys are known not to open the last chunk of a chain. That needs their secret parts.
    pub fn is_locked(&self, chain: &Chain) -> bool {
        let last =
            chain.chunks.last().filter(|_| self.access.keys.as_ref().is_some_and(|it| it.are_all_secret()));
        last.and_then(|last| self.load(chain.ensemble, chain.id, *last).err())
            .is_some_and(|error| error.kind == ErrorKind::WrongKey)
    }

    /// Stores a chunk, and reads it back.
    pub fn write(&self, chunk: &EncryptedChunk) -> Result<(), Error> {
        let EncryptedChunk { path, bytes, .. } = chunk;
        self.put(path, bytes)?;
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
        let (Chunk { name, size_bytes, .. }, path) = (chunk, chunk.name.path(ensemble, chain));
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

    /// Deletes the files that killed archivers have begun before `before_ms`, and the notes without chunks. A note from
    /// that time on stays unless its chain is one of `emptied`.
    pub(super) fn sweep(&self, folder: &str, before_ms: i64, emptied: &[ChainId]) -> Result<(), Error> {
        let (mut old, mut notes, mut used) = (Vec::new(), Vec::new(), BTreeSet::new());
        self.visit(folder, &mut |path, stored| {
            let is_old = stored.modified_ms < before_ms;
            let is_own = |path: &str| ChunkName::parse(path).is_some() || Note::parse(path).is_some();
            old.extend(
                path.strip_suffix(UNFINISHED_SUFFIX)
                    .filter(|it| is_old && is_own(it))
                    .map(|_| path.to_owned()),
            );
            used.extend(ChunkName::parse(path).map(|(_, chain, _)| chain));
            let chain =
                Note::parse(path).map(|(_, chain, _)| chain).filter(|it| is_old || emptied.contains(it));
            notes.extend(chain.map(|chain| (chain, path.to_owned())));
        })?;
        let unused = notes.into_iter().filter(|(chain, _)| !used.contains(chain)).map(|(_, path)| path);
        self.delete(old.into_iter().chain(unused))
    }

    fn put(&self, path: &str, bytes: &Bytes) -> Result<(), Error> {
        match &self.medium {
            Medium::Folder(folder) => {
                directory::write(folder, path, bytes).map_err(|error| self.failed("write", path, &error))
            }
            Medium::Bucket(bucket, url) => bucket.put_large(&url.join(path).key, bytes),
        }
    }

    fn visit(&self, prefix: &str, found: &mut dyn FnMut(&str, Stored)) -> Result<(), Error> {
        match &self.medium {
            Medium::Folder(folder) => {
                directory::visit(folder, prefix, found).map_err(|error| self.failed("list", prefix, &error))
            }
            Medium::Bucket(bucket, url) => bucket.visit(&url.join(prefix).key, &mut |key, stored| {
                found(key.strip_prefix(&url.key).unwrap_or(&key).trim_start_matches('/'), stored);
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
