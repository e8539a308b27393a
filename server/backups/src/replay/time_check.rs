//! Replays up to a time, and checks that this time separates the earlier changes from the later ones. Pure.
//!
//! The leader dates the changes, and the archiver's member dates the seals. A replay ends before the first later change.
//! It is refused if another change or a seal contradicts that end.

use zke_wire::Zxid;

use super::cursor::{Cursor, Step, Watcher};
use crate::error::{Error, ErrorKind};
use crate::history::{SKEW_MS, Window, set_back};
use crate::log::Record;
use crate::moment::Moment;

pub(super) struct TimeCheck {
    until_ms: i64,
    window: Window,
    /// The last zxid of the result.
    reached: Zxid,
}

impl TimeCheck {
    /// Moves the cursor to the time.
    pub fn advance<L: Iterator<Item = Result<Record, Error>>>(
        cursor: &mut Cursor<L>,
        until_ms: i64,
        window: Window,
        watch: &mut Watcher<'_>,
    ) -> Result<TimeCheck, Error> {
        let Window { certain_index, end_index, .. } = window;
        if let Some(index) = certain_index.filter(|index| *index > cursor.state().applied().0.0) {
            cursor.pass(index, watch)?;
        }
        let (mut last, mut late_seal) = (cursor.state().last_zxid(), None);
        let advanced = cursor.advance(Moment::Time(until_ms), &mut |step| {
            match (step, change(step, &mut last), late_seal) {
                (_, Some(_), Some(sealed)) => return Err(refusal(until_ms, sealed, last)),
                (Step::Sealed(seal), _, None) if seal.last.index >= end_index => {
                    late_seal = (seal.time_ms > until_ms.saturating_add(SKEW_MS)).then_some(seal.zxid);
                }
                _ => {}
            }
            watch(step)
        });
        match advanced {
            // Only the search for the next change has failed, and a seal has proven that it is later.
            Err(error)
                if cursor.is_sealed_from(end_index)
                    && matches!(error.kind, ErrorKind::Corrupt | ErrorKind::WrongKey) => {}
            advanced => advanced?,
        }
        Ok(TimeCheck { until_ms, window, reached: cursor.state().last_zxid() })
    }

    /// Continues to the first seal after the time. Only seals are passed to `watch`.
    pub fn finish<L: Iterator<Item = Result<Record, Error>>>(
        &self,
        cursor: &mut Cursor<L>,
        watch: &mut Watcher<'_>,
    ) -> Result<(), Error> {
        let TimeCheck { until_ms, window: Window { end_index, end_ms, .. }, reached } = *self;
        let (mut last, mut omitted_ms) = (reached, None);
        cursor.pass(end_index, &mut |step| match (step, change(step, &mut last)) {
            (_, Some(time_ms)) if time_ms <= until_ms => Err(refusal(until_ms, reached, last)),
            (Step::Sealed(seal), _) => {
                // The seal has a change that is dated after it.
                let sealed_ms = if seal.time_ms <= until_ms { seal.time_ms } else { end_ms };
                if omitted_ms > Some(sealed_ms.saturating_add(SKEW_MS)) {
                    Err(refusal(until_ms, reached, seal.zxid))
                } else {
                    watch(step)
                }
            }
            (Step::Applied(state, _), time_ms) if state.applied().0.0 <= end_index => {
                omitted_ms = omitted_ms.or(time_ms);
                Ok(())
            }
            _ => Ok(()),
        })
    }
}

/// Returns the time of a step that has used a zxid after `last`.
fn change(step: Step<'_>, last: &mut Zxid) -> Option<i64> {
    let Step::Applied(state, applied) = step else { return None };
    // An election begins an epoch without a change.
    let is_change = std::mem::replace(last, applied.zxid) != applied.zxid && applied.zxid.counter() > 0;
    is_change.then(|| state.now().wall_ms)
}

fn refusal(until_ms: i64, from: Zxid, to: Zxid) -> Error {
    set_back(until_ms, Moment::Zxid(from), Moment::Zxid(to))
}
