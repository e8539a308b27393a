//! The news about sessions that a member has reported, until a granted lease shows that the leader has received them. Pure.
//!
//! Only a new link repeats them. A repetition with each request would keep a silent session alive while grants are late.

use std::cmp::Reverse;

use crate::lease::Touch;

#[derive(Default)]
pub(crate) struct Touches {
    /// The sessions that an earlier link may have lost.
    unsent: Vec<Touch>,
    /// Each session once, with the time of the last request that has reported it.
    unconfirmed: Vec<(Touch, u64)>,
}

impl Touches {
    /// Returns the sessions for the request at `sent_ms`, sorted.
    pub(crate) fn report(&mut self, sent_ms: u64, mut touched: Vec<Touch>) -> Vec<Touch> {
        touched.append(&mut self.unsent);
        touched.sort_unstable();
        touched.dedup();
        self.unconfirmed.extend(touched.iter().map(|touch| (*touch, sent_ms)));
        self.unconfirmed.sort_by_key(|(touch, sent_ms)| (*touch, Reverse(*sent_ms)));
        self.unconfirmed.dedup_by_key(|(touch, _)| *touch);
        touched
    }

    /// Records that the leader has received all requests up to the one at `sent_ms`.
    pub(crate) fn on_granted(&mut self, sent_ms: u64) {
        self.unconfirmed.retain(|(_, reported_ms)| *reported_ms > sent_ms);
    }

    pub(crate) fn on_link_lost(&mut self) {
        self.unsent.extend(self.unconfirmed.drain(..).map(|(touch, _)| touch));
    }
}

#[cfg(test)]
mod tests {
    use zke_wire::SessionId;

    use super::*;
    use crate::lease::Activity;

    #[test]
    fn a_session_is_reported_again_only_if_its_link_was_lost_before_the_grant() {
        let (mut touches, [silent, active]) =
            (Touches::default(), [1, 2].map(|id| Activity::Active.of(SessionId(id))));
        assert_eq!(touches.report(10, vec![active, silent]), [silent, active]);
        assert_eq!(touches.report(20, vec![active]), [active]);
        touches.on_granted(10);
        touches.on_link_lost();
        assert_eq!([30, 40].map(|sent_ms| touches.report(sent_ms, Vec::new())), [vec![active], Vec::new()]);
    }
}
