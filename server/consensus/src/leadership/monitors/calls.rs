//! Detects that the other voters answer this leader, but cannot call it.
//!
//! Heartbeats use the leader's connections, and leases those of the followers. So a firewall that only blocks calls to the
//! leader causes no election, although the followers serve no clients.

use std::collections::BTreeSet;

use futures::future::join_all;
use openraft::AsyncRuntime;
use zke_tree::MemberId;

use crate::leadership::Leadership;
use crate::leadership::monitors::stall::count_ms;
use crate::leadership::succession::View;
use crate::membership::probe::PROBE_DEADLINE;
use crate::transport::addresses::Addresses;
use crate::transport::peer::{StreamKind, Transport as _};

/// Measures for how long a working quorum has had no link.
#[derive(Default)]
pub(super) struct CallWatch {
    uncalled_ms: u64,
}

impl CallWatch {
    /// Does one check, `elapsed_ms` after the last one. Returns true after each `limit_ms`.
    pub(super) fn check(&mut self, elapsed_ms: u64, limit_ms: u64, view: Option<&View>) -> bool {
        #[cfg(feature = "fault")]
        let view = view.filter(|_| !zke_tree::fault::is_on("uncalled-leader-stays"));
        let before_ms = self.uncalled_ms % limit_ms;
        self.uncalled_ms =
            if view.is_some_and(View::is_uncalled) { count_ms(before_ms, elapsed_ms, limit_ms) } else { 0 };
        self.uncalled_ms == limit_ms
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Whether the other voters take new connections, and are a quorum. Heartbeats do not show that: their connections may be
    /// older than the fault. Without such a quorum, a successor could not even be elected.
    pub(super) async fn has_callable_quorum(&self, addresses: &Addresses<R>) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("successor-not-called") {
            return true;
        }
        let (membership, own) = (self.core.membership(), self.core.member.id().0);
        let call = |id: u64| {
            let (node, hello) =
                (membership.get_node(&id).cloned(), self.core.member.hello(StreamKind::Link, MemberId(id)));
            async move {
                let opened = R::timeout(PROBE_DEADLINE, addresses.open(node?, hello.ok()?)).await;
                opened.ok()?.ok().map(|_| id)
            }
        };
        let calls: Vec<_> = membership.voter_ids().filter(|id| *id != own).map(call).collect();
        self.core.is_quorum(&join_all(calls).await.into_iter().flatten().collect::<BTreeSet<_>>())
    }
}
