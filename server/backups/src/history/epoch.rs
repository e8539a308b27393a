//! Chooses the epoch above which a restored or recovered ensemble begins.
//!
//! Clients refuse a server whose zxid is below one that they have seen. An earlier restore may have left no trace, so the
//! clock also raises the epoch. It selects no data, and its effect is bounded: zxids stay below 2^53, because
//! some clients hold them in doubles.

use zke_tree::{EPOCH_MARGIN, RAISE_EPOCH_MAX, RESTORE_MARGIN};

use super::is_mutant;
use crate::catalog::Listed;
use crate::log::Chain;

/// The time from which the clock counts epochs: 2026-01-01T00:00:00Z.
const ORIGIN_MS: i64 = 1_767_225_600_000;
/// The time in which the clock counts one epoch.
pub(super) const EPOCH_MS: i64 = 600_000;
/// The highest epoch that the clock gives, in 2044. A later time is ignored, so half of the zxids below 2^53 remain.
const CLOCK_EPOCH_MAX: u64 = 1 << 20;
/// The highest epoch that is accepted from a trace. A damaged or forged one could otherwise prevent all restores.
pub const PLAUSIBLE_EPOCH_MAX: u64 = RAISE_EPOCH_MAX as u64 / 4 * 3;
/// The highest epoch from which a restore is sure to succeed.
const USABLE_MAX: u64 = (RAISE_EPOCH_MAX - EPOCH_MARGIN) as u64;

/// Returns at least `known`, which is the highest epoch of all earlier ensembles that have left a trace.
pub fn epoch_above(known: u64, now_ms: i64) -> u64 {
    // Each restored ensemble begins above `EPOCH_MARGIN`, so a lower count would have no effect.
    let count = u64::try_from(now_ms.saturating_sub(ORIGIN_MS) / EPOCH_MS).ok();
    let clock = count.map(|count| count + u64::from(EPOCH_MARGIN));
    let Some(clock) = clock.filter(|it| *it <= CLOCK_EPOCH_MAX && !is_mutant("epoch-without-clock")) else {
        return known;
    };
    // Whole margins are added, so that the result also rises with the time while `known` is above the clock.
    let lead = known.saturating_sub(clock).checked_next_multiple_of(RESTORE_MARGIN.into());
    lead.map_or(known, |lead| clock.saturating_add(lead).min(USABLE_MAX).max(known))
}

/// Returns the highest epoch at a destination.
pub fn stored_epoch(listing: &[Listed], chains: &[Chain]) -> u64 {
    let backups = listing.iter().filter(|backup| !backup.is_nested()).filter_map(Listed::last_zxid);
    let seals = chains.iter().flat_map(|chain| &chain.chunks).filter_map(|chunk| Some(chunk.name.seal?.1));
    let epochs = backups.chain(seals).map(|zxid| u64::from(zxid.epoch()));
    epochs.filter(|epoch| *epoch <= PLAUSIBLE_EPOCH_MAX).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxids_fit_a_double_after_500_restores_in_2043() {
        let mut state = zke_tree::State::new();
        for _ in 0..500 {
            let known = u64::from(state.last_zxid().epoch()) + 3;
            state.begin_new_ensemble(epoch_above(known, ORIGIN_MS + 18 * 365 * 86_400_000)).unwrap();
        }
        assert!(state.last_zxid().0 < 1 << 53, "{}", state.last_zxid());
    }

    #[test]
    fn a_later_restore_from_the_same_backup_begins_higher() {
        let at = |known, count: i64| epoch_above(known, ORIGIN_MS + count * EPOCH_MS);
        assert_eq!([at(3, 1_000), at(3, 1_002)], [66_536, 66_538]);
        let of_restored = 66_536 + u64::from(RESTORE_MARGIN) + 1;
        assert!(of_restored <= at(of_restored, 1_010) && at(of_restored, 1_010) < at(of_restored, 1_011));
    }

    #[test]
    fn a_wrong_clock_neither_lowers_nor_uses_up_the_epochs() {
        let years = |count: i64| ORIGIN_MS + count * 365 * 86_400_000;
        assert_eq!([i64::MIN, 0, years(19), years(500), i64::MAX].map(|ms| epoch_above(7, ms)), [7; 5]);
        assert!(epoch_above(7, years(18)) <= CLOCK_EPOCH_MAX);
        assert_eq!([USABLE_MAX, u64::MAX].map(|known| epoch_above(known, years(1))), [USABLE_MAX, u64::MAX]);
    }
}
