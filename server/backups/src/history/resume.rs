//! Decides whether an archiver continues a chain, or begins one.
//!
//! Only the newest branch is continued, and only if the member has everything that is stored of it: its chunks, and the
//! backups after them. So a branch never contains two histories, and its backups need no other proof.

use zke_tree::EnsembleId;

use super::branch::{Branch, Fit, branches, is_base};
use super::is_mutant;
use super::order::oldest_first;
use super::periods::shares_keys;
use crate::catalog::Listed;
use crate::encryption::KeysId;
use crate::log::{Chain, ChainId, Note, Position};

/// The number of backups after the last chunk that are compared with the member. Each costs one read of its log.
const COMPARED_MAX: usize = 64;

/// The chains of one ensemble id, and backups of the same destination. For its first backup, the chains of all ids.
pub struct Stock {
    pub ensemble: EnsembleId,
    /// In the order of their ids.
    pub chains: Vec<Chain>,
    pub backups: Vec<Listed>,
}

/// The reason why a member's log does not continue a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Gap {
    #[error("entries were purged from the members' logs before they were stored")]
    Purged,
    #[error(
        "the ensemble has another history than the archive: its writes do not continue the archived log, for example \
         because all disks were restored from older copies"
    )]
    OtherHistory,
}

/// The reason for a new chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("the ensemble has no archived log yet")]
    First,
    #[error(transparent)]
    Gap(Gap),
    #[error("stored chunks or their backup are missing")]
    MissingChunks,
    #[error("the keys have changed")]
    OtherKeys,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resumption {
    Continue {
        chain: ChainId,
        end: Position,
        needs_backup: bool,
        /// The note that a chain of an earlier release gets.
        note: Option<Note>,
    },
    /// A new chain, which needs a backup.
    Begin {
        cause: Cause,
        branch: i64,
        /// The index of its first entry. `None` for the member's last proposal.
        first: Option<u64>,
        /// The lowest time for its id.
        began_min_ms: i64,
    },
}

impl Stock {
    /// `compare` compares a position with the member's log. `is_locked` tells whether the keys are known not to open a
    /// chain that has no note.
    pub fn resume<E>(
        &self,
        keys: KeysId,
        now_ms: i64,
        is_locked: impl Fn(&Chain) -> bool,
        mut compare: impl FnMut(Position) -> Result<Option<Gap>, E>,
    ) -> Result<Resumption, E> {
        let id = self.ensemble.to_string();
        let backups = oldest_first(self.backups.iter().filter(|it| it.is_of(&id) && !it.is_nested()), now_ms);
        // Manifests remember chains that were deleted.
        let known = backups.iter().filter_map(|backup| backup.seen()?.newest_chain);
        let floor =
            self.chains.iter().map(|chain| chain.id).chain(known).max().map_or(0, |id| id.began_ms + 1);
        let begin =
            |cause, branch, first| Resumption::Begin { cause, branch, first, began_min_ms: floor + 1 };
        let mut branches = branches(&self.chains);
        let Some(branch) = branches.pop() else { return Ok(begin(Cause::First, floor, None)) };
        if is_mutant("any-chain-continued") {
            for (chain, tip) in self.chains.iter().rev().filter_map(|chain| Some((chain.id, chain.tip()?))) {
                if compare(branch.tip().1.name.end)? == Some(Gap::OtherHistory) && compare(tip.end)?.is_none()
                {
                    return Ok(Resumption::Continue { chain, end: tip.end, needs_backup: false, note: None });
                }
            }
        }
        let end = branch.tip().1.name.end;
        // Another archiver may have continued an earlier branch for longer.
        for other in branches.iter().filter(|it| it.outlasts(&branch) && it.tip().1.stored_ms <= now_ms) {
            if compare(other.tip().1.name.end)? == Some(Gap::OtherHistory) {
                return Ok(begin(Cause::Gap(Gap::OtherHistory), floor, None));
            }
        }
        for position in [end].into_iter().chain(later_positions(&branch, &backups, now_ms)) {
            if let Some(gap) = compare(position)? {
                return Ok(begin(Cause::Gap(gap), floor, None));
            }
        }
        let has_keys = |chain: &&&Chain| match chain.note {
            Some(note) => note.keys == keys || is_mutant("keys-ignored"),
            None => branch.newest_chain() == Some(chain.id) && !is_locked(chain),
        };
        let Some((chain, tip)) = branch.chains.iter().rfind(has_keys).and_then(|it| Some((*it, it.tip()?)))
        else {
            return Ok(begin(Cause::OtherKeys, branch.number, Some(end.anchor)));
        };
        if tip.end != end && compare(tip.end)?.is_some() {
            return Ok(begin(Cause::OtherKeys, branch.number, Some(end.anchor)));
        }
        let (stretches, start) = (Branch::new(self.ensemble, 0, vec![chain]).stretches, chain.chunks[0].name);
        let first = stretches.last().map_or(0, |stretch| stretch.first);
        let follows = |backup: &&&Listed| {
            backup.place().is_some_and(|place| place.index.saturating_add(1) >= first)
                && branch.is_likely_of(backup)
                && is_base(backup)
        };
        let mut bases =
            backups.iter().rev().filter(follows).map(|backup| shares_keys(&branch, chain, backup));
        // After a return to earlier keys, the newest backup must have them too.
        let is_newest = branch.newest_chain() == Some(chain.id);
        let needs_backup = !if is_newest { bases.any(|shares| shares) } else { bases.next() == Some(true) };
        let is_whole = stretches.len() == 1
            && chain.note.map_or(start.time_ms <= chain.id.began_ms, |note| start.first <= note.first);
        if needs_backup && !is_whole && is_newest {
            return Ok(begin(Cause::MissingChunks, branch.number, Some(end.anchor)));
        }
        let note = Note { branch: branch.number, keys, first: if is_whole { start.first } else { 0 } };
        let note = chain.note.is_none().then_some(note);
        Ok(Resumption::Continue { chain: chain.id, end: tip.end, needs_backup, note })
    }
}

/// Returns the positions of the backups that were made after the last chunk of a branch.
fn later_positions(branch: &Branch<'_>, backups: &[&Listed], now_ms: i64) -> Vec<Position> {
    let (_, tip) = branch.tip();
    let position = |backup: &&Listed| {
        // Without a fingerprint, the member must at least have as many entries.
        let position = backup.position().unwrap_or(Position::before(backup.place()?.index.checked_add(1)?));
        let is_own = match branch.fit(backup) {
            Fit::No => false,
            _ if branch.precedes(backup) == Some(true) => true,
            // One from an earlier branch must not end each later one.
            _ => backup.stored_ms.is_some_and(|ms| (tip.stored_ms..=now_ms).contains(&ms)),
        };
        (is_own && position.next > tip.name.end.next).then_some(position)
    };
    backups.iter().rev().filter_map(position).take(COMPARED_MAX).collect()
}

/// Returns for a chain the index before which [`Stock::resume`] needs only its last chunk. The memory of an archiver
/// thus does not grow with the retention.
pub(crate) fn needed_from(backups: &[Listed], keys: KeysId, now_ms: i64) -> impl Fn(ChainId) -> u64 + '_ {
    let has_keys =
        |backup: &Listed| backup.lineage.as_ref().is_none_or(|it| it.keys.is_none_or(|it| it == keys));
    let bases = oldest_first(backups.iter().filter(|backup| is_base(backup)), now_ms);
    let newest = bases.iter().rfind(|backup| has_keys(backup)).or(bases.last()).copied();
    move |chain| {
        let knows = |backup: &&Listed| match backup.seen() {
            Some(seen) => Some(chain) <= seen.newest_chain,
            None => chain.began_ms <= backup.made_ms(),
        };
        newest.filter(knows).and_then(Listed::place).map_or(0, |place| place.index)
    }
}
