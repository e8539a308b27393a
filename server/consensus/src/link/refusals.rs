//! Finds out whether waiting can help a member that has lost its lease.
//!
//! A stalled member is silent. One that refuses connections has ended, or no longer accepts this member.

use std::io::ErrorKind;
use std::time::Duration;

use futures::future::join_all;
use openraft::AsyncRuntime;
use zke_tree::MemberId;

use super::LeaderLink;
use super::serving::{NotServing, Serving};
use crate::transport::peer::{StreamKind, Transport as _};
use crate::types::PeerNode;

/// Time limit for a refusal, which needs one round trip.
const REFUSAL_DEADLINE: Duration = Duration::from_millis(400);
/// The pause between two rounds of attempts.
const PAUSE: Duration = Duration::from_millis(100);

impl<R: AsyncRuntime> LeaderLink<R> {
    /// Calls the other voters while connections of clients may be held. Runs until the process ends.
    pub(crate) async fn watch_refusals(&self) {
        const NO_LEASE: Serving = Serving::No(NotServing::NoLease);
        let serving = self.serving.latest();
        while !self.core.is_stopping() {
            let now = serving.get();
            let search = async {
                while !self.is_refused().await {
                    R::sleep(PAUSE).await;
                }
                self.serving.refused().set(true);
            };
            let changed = || serving.until(|new| (new != now).then_some(()));
            let longest_hold = Duration::from_millis(self.core.options.sync_limit_ms);
            tokio::select! {
                biased;
                () = changed() => {}
                _ = R::timeout(longest_hold, search), if now == NO_LEASE => changed().await,
            }
            self.serving.refused().set(false);
        }
    }

    /// Whether this member was removed, or so many voters refuse its connections that the rest is no quorum.
    async fn is_refused(&self) -> bool {
        let (me, membership) = (self.core.member.id().0, self.core.membership());
        if membership.get_node(&me).is_none() {
            return true;
        }
        let voters = membership.voter_ids().filter_map(|id| Some((id, membership.get_node(&id)?.clone())));
        let calls: Vec<_> =
            voters
                .map(|(id, node)| async move {
                    (id == me || !self.refuses(MemberId(id), node).await).then_some(id)
                })
                .collect();
        !self.core.is_quorum(&join_all(calls).await.into_iter().flatten().collect())
    }

    async fn refuses(&self, voter: MemberId, node: PeerNode) -> bool {
        // A stream without a request has no effect.
        let open =
            async { self.addresses.open(node, self.core.member.hello(StreamKind::PreVote, voter)?).await };
        let Ok(Err(error)) = R::timeout(REFUSAL_DEADLINE, open).await else { return false };
        self.core.member.on_refusal(&error).await;
        error.kind() == ErrorKind::ConnectionRefused
    }
}
