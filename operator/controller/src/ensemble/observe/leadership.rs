//! Detects a leader change in an idle ensemble, so that its status shows the current leader.
//!
//! Kubernetes has no event for an election, and an idle ensemble is reconciled only once a minute, because that takes a
//! dozen calls to Kubernetes. In between, the operator checks that the leader is still the leader. That is one call to
//! one member over an open connection, and the member answers from memory.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::{Stream, stream};
use kube::core::DeserializeGuard;
use kube::runtime::reflector::ObjectRef;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::AbortHandle;
use zke_admin::v1::{self, StatusResponse};
use zke_api::ZkEnsemble;

use crate::ensemble::observe::Observation;
use crate::error::Error;
use crate::model::ensemble::Ensemble;

/// The interval between two checks, short enough for users who read the status after an election. With 200 ensembles
/// this makes 100 calls a second.
const ASK_INTERVAL: Duration = Duration::from_secs(2);
/// The capacity of the queue of ensembles to reconcile. If there are more, the others are reconciled within a minute
/// anyway.
const MOVED_MAX: usize = 256;

type Reference = ObjectRef<DeserializeGuard<ZkEnsemble>>;

/// Polls the leaders of all idle ensembles.
#[derive(Debug)]
pub struct Leadership {
    moved: broadcast::Sender<Reference>,
    /// The running checks, by ensemble uid. Each has a time limit, and ends when its ensemble is deleted.
    asked: Mutex<HashMap<String, AbortHandle>>,
}

impl Default for Leadership {
    fn default() -> Self {
        Self { moved: broadcast::Sender::new(MOVED_MAX), asked: Mutex::default() }
    }
}

impl Leadership {
    /// Returns a stream of the ensembles whose leader may have changed.
    pub fn moves(&self) -> impl Stream<Item = Reference> + Send + use<> {
        stream::unfold(self.moved.subscribe(), async |mut moved| {
            loop {
                match moved.recv().await {
                    Ok(ensemble) => return Some((ensemble, moved)),
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                }
            }
        })
    }

    /// Starts polling the leader of this observation, and stops polling the previous leader.
    pub fn follow(&self, ensemble: &Ensemble, observation: &Observation) {
        let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
        asked.retain(|_, asking| !asking.is_finished());
        if let Some(earlier) = asked.remove(&ensemble.uid) {
            earlier.abort();
        }
        let Some((ordinal, answer)) = &observation.leader else { return };
        let Some((leader, status)) = observation.members.get(ordinal).zip(answer.status.as_ref()) else {
            return;
        };
        let (leader, term) = (leader.clone(), status.term);
        let (moved, name) = (self.moved.clone(), ensemble.names.name.clone());
        let reference = Reference::new(&name).within(&ensemble.names.namespace);
        let asking = tokio::spawn(async move {
            let ask = || {
                let mut leader = leader.clone();
                async move { leader.status().await }
            };
            until_moved(term, ASK_INTERVAL, ask).await;
            tracing::info!(ensemble = name, "the ensemble may have a new leader: checking again");
            // There is no receiver while this process shuts down.
            let _ = moved.send(reference);
        });
        asked.insert(ensemble.uid.clone(), asking.abort_handle());
    }
}

impl Drop for Leadership {
    fn drop(&mut self) {
        let asked = self.asked.get_mut().unwrap_or_else(PoisonError::into_inner);
        asked.values().for_each(AbortHandle::abort);
    }
}

/// Returns as soon as the member does not confirm that it still leads in `term`.
async fn until_moved<A>(term: u64, interval: Duration, ask: impl Fn() -> A)
where
    A: Future<Output = Result<StatusResponse, Error>>,
{
    loop {
        tokio::time::sleep(interval).await;
        let leads = ask().await.is_ok_and(|answer| answer.role() == v1::Role::Leader && answer.term == term);
        if !leads {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns how often a leader of term 5 is polled if it gives these answers. `None` is a call that fails.
    async fn times_asked(answers: &[Option<(v1::Role, u64)>]) -> usize {
        let asked = Cell::new(0);
        let ask = || {
            let answer = answers[asked.replace(asked.get() + 1)];
            let silent = || Error::Silent { call: "Status", pod: "zk-0".to_owned(), source: "gone".into() };
            let answer = answer.ok_or_else(silent);
            std::future::ready(answer.map(|(role, term)| StatusResponse {
                role: role.into(),
                term,
                ..StatusResponse::default()
            }))
        };
        until_moved(5, Duration::from_millis(1), ask).await;
        asked.get()
    }

    #[tokio::test]
    async fn a_leader_is_polled_until_its_leadership_ends() {
        let leads = Some((v1::Role::Leader, 5));
        assert_eq!(times_asked(&[leads, leads, Some((v1::Role::Follower, 6))]).await, 3);
        // Another member may have led in between.
        assert_eq!(times_asked(&[leads, Some((v1::Role::Leader, 7))]).await, 2);
        assert_eq!(times_asked(&[None]).await, 1);
    }
}
