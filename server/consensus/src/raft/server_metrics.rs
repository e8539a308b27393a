//! The role, the vote, the leader and the membership of this member, for tasks that wait for them to change.
//!
//! openraft's server metrics also have the time of the leader's last message, so they change with every write. Only one
//! task waits for them, and wakes the others if more than that time has changed.

use openraft::async_runtime::Watch;
use openraft::async_runtime::watch::{RecvError, WatchReceiver as _, WatchSender as _};
use openraft::metrics::RaftServerMetrics;
use openraft::{AsyncRuntime, alias::WatchReceiverOf};

use crate::runtime::detach;
use crate::types::TypeConfig;

type Metrics<R> = RaftServerMetrics<TypeConfig<R>>;
type Receiver<R, T> = WatchReceiverOf<TypeConfig<R>, T>;

pub(crate) struct ServerMetrics<R: AsyncRuntime> {
    current: Receiver<R, Metrics<R>>,
    changes: Receiver<R, ()>,
}

impl<R: AsyncRuntime> ServerMetrics<R> {
    /// Starts the task, which ends with Raft.
    pub(crate) fn of(current: Receiver<R, Metrics<R>>) -> ServerMetrics<R> {
        let (notify, changes) = R::Watch::channel(());
        let (mut watched, mut before) = (current.clone(), None);
        detach::<R>(async move {
            while watched.changed().await.is_ok() {
                let now =
                    Some(Metrics::<R> { last_leader_contact: None, ..watched.borrow_watched().clone() });
                if now != before {
                    before = now;
                    notify.send_if_modified(|()| true);
                }
            }
        });
        ServerMetrics { current, changes }
    }

    pub(crate) fn subscribe(&self) -> ServerMetrics<R> {
        ServerMetrics { current: self.current.clone(), changes: self.changes.clone() }
    }

    pub(crate) fn borrow_watched(&self) -> <R::Watch as Watch>::Ref<'_, Metrics<R>> {
        self.current.borrow_watched()
    }

    /// Waits for a change. The first call may return at once. Fails if Raft has stopped.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        self.changes.changed().await
    }

    /// Waits until the condition holds. Fails if Raft has stopped.
    pub(crate) async fn wait_until(&mut self, holds: impl Fn(&Metrics<R>) -> bool) -> Result<(), RecvError> {
        while !holds(&self.borrow_watched()) {
            self.changed().await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use openraft::metrics::SerdeInstant;
    use openraft::{Instant as _, ServerState};
    use zke_sim_runtime::{OrderedWatch, SimInstant, SimRuntime};

    use super::*;
    use crate::types::RaftVote;

    #[test]
    fn a_message_of_the_leader_wakes_no_task() {
        SimRuntime::with_seed(1).block_on(async {
            let (raft, current) = OrderedWatch::channel(Metrics::<SimRuntime> {
                id: 1,
                vote: RaftVote::new(1, 1),
                state: ServerState::Follower,
                current_leader: None,
                last_leader_contact: None,
                membership_config: Default::default(),
                committed_membership_config: Default::default(),
            });
            let mut metrics = ServerMetrics::<SimRuntime>::of(current);
            for (leader, wakes) in [(2, true), (2, false), (3, true), (3, false)] {
                SimRuntime::sleep(Duration::from_millis(1)).await;
                raft.send_if_modified(|now| {
                    now.current_leader = Some(leader);
                    now.last_leader_contact = Some(SerdeInstant::new(SimInstant::now()));
                    true
                });
                assert_eq!(
                    SimRuntime::timeout(Duration::from_secs(1), metrics.changed()).await.is_ok(),
                    wakes
                );
            }
        });
    }
}
