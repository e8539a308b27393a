//! Builds the state of a stopped member from its files. All entries are applied, committed or not.

use std::fmt;

use zke_storage::{Disk, Identity, LogInspection, Payload, SnapshotStore, StorageError};
use zke_tree::{Command, LogIndex, Proposal, State, Term, expect_apply_level, newest_apply_level};

use super::inspect::{InspectError, read_snapshot};

/// Entries are read from the log in pieces of this size.
const ENTRIES_BYTES: usize = 4 << 20;

/// Reads the newest snapshot, and applies the log after it.
pub(crate) fn replayed<D: Disk>(disk: &D, log_disk: &D, identity: &Identity) -> Result<State, InspectError> {
    let snapshots = SnapshotStore::open_read_only(disk.clone());
    let begun = snapshots.list()?.first().copied();
    let mut state = match begun {
        Some(last) => read_snapshot(&snapshots, last)?,
        None => State::new(),
    };
    let log = LogInspection::of(log_disk, identity.member)?;
    let log = log.ok_or_else(|| StorageError::Missing { file: "log-*".to_owned() })?;
    if let Some(purged) = log.recovered.purged.filter(|purged| begun.is_none_or(|begun| begun < *purged)) {
        return Err(InspectError::Gap { purged: purged.index });
    }
    let mut next = begun.map_or(0, |begun| begun.index + 1);
    let end = log.recovered.last.map_or(0, |last| last.index + 1);
    while next < end {
        let entries = log.reader.entries(next..end, ENTRIES_BYTES)?;
        let Some(last) = entries.last().map(|entry| entry.id.index) else { break };
        for entry in entries {
            let index = entry.id.index;
            state.begin_entry(LogIndex(index), Term(entry.id.term));
            if let Payload::Proposal(bytes) = entry.payload {
                let unreadable =
                    |problem: &dyn fmt::Display| InspectError::Entry { index, problem: problem.to_string() };
                let proposal = Proposal::decode(bytes).map_err(|error| unreadable(&error))?;
                for command in &proposal.commands {
                    if let Command::RaiseApplyLevel { to } = command {
                        expect_apply_level(*to, newest_apply_level()).map_err(|error| unreadable(&error))?;
                    }
                }
                state.apply(&proposal, &mut |_, _| {});
            }
        }
        next = last + 1;
    }
    Ok(state)
}
