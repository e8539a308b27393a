//! Finds a time in the seals of a branch, whose clocks may have jumped.
//!
//! A seal is sound if no other seal, and neither the store's nor the present time, contradicts its time. Only a time
//! between two neighbouring sound seals has an obvious place in the log.

use super::branch::Mark;
use super::is_mutant;
use super::order::UPLOAD_MS;
use crate::error::{Error, ErrorKind};
use crate::moment::Moment;

/// The time by which right clocks can disagree. A seal is dated before a read barrier, which takes up to 5 s.
pub(crate) const SKEW_MS: i64 = 10_000;
/// The longest time between two seals of a running archiver. A longer one may be a jump of the clock.
const STEP_MAX_MS: i64 = UPLOAD_MS;

/// The place of a time, as positions in the list of seals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// It is after the last seal.
    Outside,
    Between {
        before: Option<usize>,
        after: usize,
        /// Whether earlier entries have later times, which must not end the replay.
        passes_jump: bool,
    },
    /// It is somewhere between two seals. `is_shown` if a running clock has shown it there.
    Unclear { from: usize, to: usize, is_shown: bool },
}

/// The part of the log in which a replay looks for a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Window {
    /// The entries up to this index are included, whatever their times.
    pub certain_index: Option<u64>,
    /// The index and the time of the first seal after the time.
    pub end_index: u64,
    pub end_ms: i64,
}

pub(super) fn find(seals: &[Mark], time_ms: i64, now_ms: i64) -> Found {
    // A time in the future was read from the wrong clock itself.
    let is_ahead = ahead(seals, if time_ms <= now_ms { now_ms } else { i64::MAX });
    let is_sound = sound(seals, &is_ahead);
    let before = (0..seals.len()).rfind(|&at| is_sound[at] && seals[at].time_ms <= time_ms);
    let after = (before.unwrap_or(0)..seals.len()).find(|&at| is_sound[at] && seals[at].time_ms >= time_ms);
    let (from, to) = (before.unwrap_or(0), after.unwrap_or(seals.len().saturating_sub(1)));
    let has_jump = is_sound.get(from..=to).is_some_and(|zone| zone.contains(&false));
    let is_idle = before.is_some() && seals[from].zxid == seals[to].zxid;
    match after {
        Some(after) if !has_jump => return Found::Between { before, after, passes_jump: false },
        Some(after) if is_idle => return Found::Between { before: Some(after), after, passes_jump: true },
        None if !has_jump || seals[from..].iter().all(|seal| seal.time_ms < time_ms) => {
            return Found::Outside;
        }
        _ => {}
    }
    let shows = |&at: &usize| {
        let (start_ms, end_ms) = (seals[at].time_ms, seals[at + 1].time_ms);
        start_ms <= time_ms && time_ms < end_ms && end_ms - start_ms <= STEP_MAX_MS
    };
    match Vec::from_iter((from..to).filter(shows))[..] {
        // A clock has only jumped across this time, until it was corrected.
        [at] if !is_ahead[at + 1]
            && seals[at + 1..].iter().all(|seal| seal.time_ms >= seals[at + 1].time_ms - SKEW_MS)
            && seals[at + 1..=to].iter().all(|seal| seal.time_ms > time_ms) =>
        {
            Found::Between { before: Some(at), after: at + 1, passes_jump: true }
        }
        ref shown => Found::Unclear { from, to, is_shown: !shown.is_empty() },
    }
}

/// Returns the refusal of a time that may mean any tree between two zxids.
pub(crate) fn set_back(time_ms: i64, from: Moment, to: Moment) -> Error {
    let message = format!(
        "cannot replay until {}: a clock was set back or was wrong, so this time does not separate earlier changes from \
         later ones. Name a zxid instead: the moment is between {from} and {to}, and zke history lists the changes",
        Moment::Time(time_ms)
    );
    Error::new(ErrorKind::NotCovered, message)
}

/// Returns for each seal whether it is dated after the present, or long after the store has received it.
fn ahead(seals: &[Mark], now_ms: i64) -> Vec<bool> {
    let is_early = |seal: &Mark| seal.time_ms > seal.stored_ms.saturating_add(STEP_MAX_MS);
    // If no seal agrees with the store, the clock of the store may be the wrong one.
    let trusts_store = !seals.iter().all(is_early);
    let is_ahead =
        |seal: &Mark| seal.time_ms > now_ms.saturating_add(SKEW_MS) || trusts_store && is_early(seal);
    seals.iter().map(is_ahead).collect()
}

fn sound(seals: &[Mark], is_ahead: &[bool]) -> Vec<bool> {
    if is_mutant("trust-seal-times") {
        return vec![true; seals.len()];
    }
    let mut is_sound = Vec::from_iter(is_ahead.iter().map(|is_ahead| !is_ahead));
    let (mut latest_ms, mut earliest_ms) = (i64::MIN, i64::MAX);
    for (at, seal) in seals.iter().enumerate().filter(|(at, _)| !is_ahead[*at]) {
        latest_ms = latest_ms.max(seal.time_ms);
        is_sound[at] &= latest_ms - seal.time_ms <= SKEW_MS;
    }
    for (at, seal) in seals.iter().enumerate().rev() {
        earliest_ms = earliest_ms.min(seal.time_ms);
        is_sound[at] &= seal.time_ms - earliest_ms <= SKEW_MS;
    }
    is_sound
}
