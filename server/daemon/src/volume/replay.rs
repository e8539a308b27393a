//! Builds the state of a stopped member from its files. All entries are applied, committed or not.

use std::fmt;
use std::io::{self, Read as _};

use zke_consensus::stored_voters;
use zke_storage::{Disk, Entry, Identity, LogId, LogInspection, Payload, SnapshotStore, StorageError};
use zke_tree::{LogIndex, MemberId, Proposal, SnapshotReader, State, Term, newest_apply_level};

/// Entries are read from the log in pieces of this size.
const ENTRIES_BYTES: usize = 4 << 20;

const SNAPSHOT_CHUNK_BYTES: usize = 256 << 10;

/// Why an inspection failed.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "snapshot of entry {last}: its checksums are correct, but this build cannot read its content: {problem}"
    )]
    Snapshot { last: u64, problem: String },
    #[error(
        "entry {index} of the log has a correct checksum, but this build cannot read its content: {problem}"
    )]
    Entry { index: u64, problem: String },
    #[error(
        "the log begins after entry {purged}, but no snapshot contains all entries up to it: some are lost"
    )]
    Gap { purged: u64 },
    #[error("cannot list the directory or print the result")]
    Io(#[from] io::Error),
}

/// Reads the newest snapshot, and applies the log after it, unless they conflict.
pub fn replayed<D: Disk>(disk: &D, log_disk: &D, identity: &Identity) -> Result<State, InspectError> {
    let snapshots = SnapshotStore::open_read_only(disk.clone());
    let begun = snapshots.list()?.first().copied();
    let mut state = match begun {
        Some(last) => read_snapshot(&snapshots, last)?,
        None => State::new(),
    };
    let Some(log) = log_after(begun, log_disk, identity)? else { return Ok(state) };
    each_entry(&log, begun, |entry| {
        let index = entry.id.index;
        state.begin_entry(LogIndex(index), Term(entry.id.term));
        if let Payload::Proposal(bytes) = entry.payload {
            let unreadable =
                |problem: &dyn fmt::Display| InspectError::Entry { index, problem: problem.to_string() };
            let proposal = Proposal::decode(bytes).map_err(|error| unreadable(&error))?;
            proposal.expect_levels(newest_apply_level()).map_err(|error| unreadable(&error))?;
            state.apply(&proposal, &mut |_, _| {});
        }
        Ok(())
    })?;
    Ok(state)
}

/// The last entry that [`replayed`] would apply, and the sets of voters at that entry.
pub struct End {
    pub last: LogId,
    pub voter_sets: Vec<Vec<MemberId>>,
}

/// Returns the end of the data. It verifies the checksums, and needs no memory for the tree.
pub fn checked_end<D: Disk>(
    disk: &D,
    log_disk: &D,
    identity: &Identity,
) -> Result<Option<End>, InspectError> {
    let snapshots = SnapshotStore::open_read_only(disk.clone());
    let begun = snapshots.list()?.first().copied();
    let meta = begun.map(|last| snapshots.verify(last)).transpose()?;
    let mut membership = meta.and_then(|meta| Some((meta.membership_id?.index, meta.membership)));
    let mut last = begun;
    if let Some(log) = log_after(begun, log_disk, identity)? {
        last = last.max(log.recovered.last);
        each_entry(&log, begun, |entry| {
            if let Payload::Membership(bytes) = entry.payload {
                membership = Some((entry.id.index, bytes));
            }
            Ok(())
        })?;
    }
    let voters = membership.map(|(index, bytes)| {
        stored_voters(bytes).map_err(|error| InspectError::Entry { index, problem: error.to_string() })
    });
    let voter_sets = voters.transpose()?.unwrap_or_default();
    Ok(last.map(|last| End { last, voter_sets }))
}

/// Visits the entries after the snapshot of the entry `begun`, in their order.
fn each_entry<D: Disk>(
    log: &LogInspection<D>,
    begun: Option<LogId>,
    mut visit: impl FnMut(Entry) -> Result<(), InspectError>,
) -> Result<(), InspectError> {
    let mut next = begun.map_or(0, |begun| begun.index + 1);
    let end = log.recovered.last.map_or(0, |last| last.index + 1);
    while next < end {
        let entries = log.reader.entries(next..end, ENTRIES_BYTES)?;
        let Some(last) = entries.last().map(|entry| entry.id.index) else { break };
        entries.into_iter().try_for_each(&mut visit)?;
        next = last + 1;
    }
    Ok(())
}

/// Reads the log that continues the snapshot of the entry `begun`. Returns `None` if the two conflict.
fn log_after<D: Disk>(
    begun: Option<LogId>,
    log_disk: &D,
    identity: &Identity,
) -> Result<Option<LogInspection<D>>, InspectError> {
    let log = LogInspection::of(log_disk, identity.member)?;
    let log = log.ok_or_else(|| StorageError::Missing { file: "log-*".to_owned() })?;
    if let Some(purged) = log.recovered.purged.filter(|purged| begun.is_none_or(|begun| begun < *purged)) {
        return Err(InspectError::Gap { purged: purged.index });
    }
    let conflict = begun.map(|begun| log.reader.conflict_with(begun)).transpose()?.flatten();
    Ok(conflict.is_none().then_some(log))
}

pub fn read_snapshot(store: &SnapshotStore<impl Disk>, last: LogId) -> Result<State, InspectError> {
    let flaw = |problem: &dyn fmt::Display| InspectError::Snapshot {
        last: last.index,
        problem: problem.to_string(),
    };
    let mut content = store.read(last)?;
    let mut state = SnapshotReader::new();
    let mut chunk = vec![0; SNAPSHOT_CHUNK_BYTES];
    loop {
        let read = content.read(&mut chunk).map_err(|error| {
            // The reader wraps errors of the storage.
            let storage = error.get_ref().and_then(|inner| inner.downcast_ref::<StorageError>());
            storage.map_or_else(|| flaw(&error), |storage| InspectError::Storage(storage.clone()))
        })?;
        if read == 0 {
            return state.finish().map_err(|error| flaw(&error));
        }
        state.feed(&chunk[..read]).map_err(|error| flaw(&error))?;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bytes::Bytes;
    use zke_storage::{Entry, Log, LogId, LogOptions, SimDisk, SnapshotMeta};

    use super::*;

    /// The process ended after it had stored a received snapshot, and before Raft installed it.
    #[test]
    fn a_log_that_conflicts_with_the_snapshot_is_not_applied() {
        let cases: [(&[u64], u64); 4] =
            [(&[1, 1, 1, 1], 2), (&[1, 1, 3, 3], 2), (&[1, 1], 2), (&[1, 1, 2, 2], 3)];
        for (terms, applied) in cases {
            let disk = SimDisk::new(1);
            let identity = Identity::load_or_create(&disk, || 1).unwrap();
            let options = LogOptions { segment_bytes: 4_096, ..LogOptions::new(identity.member) };
            let (mut log, _) = Log::open(disk.clone(), options).unwrap();
            for (index, &term) in (0..).zip(terms) {
                log.append(&[Entry { id: LogId { term, index }, payload: Payload::Blank }]);
            }
            log.flush().unwrap();

            let (mut state, mut content) = (State::new(), Vec::new());
            state.begin_entry(LogIndex(2), Term(2));
            let mut snapshot = state.snapshot_begin();
            while !state.snapshot_next(&mut snapshot, &mut content, ENTRIES_BYTES) {}
            let meta = SnapshotMeta {
                last: LogId { term: 2, index: 2 },
                membership_id: None,
                membership: Bytes::new(),
            };
            let mut writer = SnapshotStore::open(disk.clone(), 1).unwrap().create(&meta).unwrap();
            writer.write_all(&content).unwrap();
            writer.finish().unwrap();

            let found = replayed(&disk, &disk, &identity).unwrap().applied();
            assert_eq!(found, (LogIndex(applied), Term(2)), "{terms:?}");
        }
    }
}
