//! The requests of this process for read barriers: those that wait to be sent, and those that a leader has not answered.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::transport::link_frame::{BARRIERS_OPEN_MAX, ToLeader};
use crate::types::RaftVote;

pub(crate) struct Request {
    /// Gets the index from the leader's reply.
    pub(crate) answer: oneshot::Sender<u64>,
    /// For a `sync`: the vote that Raft had here after the `sync` arrived.
    pub(crate) vote: Option<RaftVote>,
}

/// The requests that have not been sent to a leader yet.
#[derive(Default)]
pub(crate) struct Barriers {
    waiting: Mutex<Vec<Request>>,
    asked: Notify,
}

impl Barriers {
    /// Requests a barrier. The receiver gets the index from the leader's reply, and fails only if the process ends.
    pub(crate) fn ask(&self) -> oneshot::Receiver<u64> {
        let (answer, answered) = oneshot::channel();
        self.add([Request { answer, vote: None }]);
        answered
    }

    /// Queues requests, and drops the cancelled ones, so that the queue cannot grow while no leader answers.
    pub(crate) fn add(&self, requests: impl IntoIterator<Item = Request>) {
        let mut waiting = self.waiting.lock();
        waiting.extend(requests);
        waiting.retain(|request| !request.answer.is_closed());
        self.asked.notify_one();
    }

    /// Waits until there may be requests, and takes all of them. None is lost if the call is cancelled.
    pub(super) async fn take(&self) -> Vec<Request> {
        self.asked.notified().await;
        std::mem::take(&mut *self.waiting.lock())
    }
}

/// The requests that were sent on one link.
#[derive(Default)]
pub(super) struct OpenBarriers {
    next_id: u64,
    by_id: BTreeMap<u64, Vec<Request>>,
    /// Whether the leader has announced that it takes votes. It does not on the link to itself.
    pub(super) leader_takes_votes: bool,
}

impl OpenBarriers {
    pub(super) fn has_room(&self) -> bool {
        self.by_id.len() < BARRIERS_OPEN_MAX
    }

    /// Returns one frame for all these requests. It names a vote only if each of them has that vote.
    pub(super) fn open(&mut self, requests: Vec<Request>) -> Option<ToLeader> {
        let first = requests.first()?.vote;
        #[cfg(feature = "fault")]
        if let Some(sent) = self.by_id.values_mut().next().filter(|_| zke_tree::fault::is_on("early-vote")) {
            sent.extend(requests);
            return None;
        }
        let is_common = requests.iter().all(|request| request.vote == first);
        let id = self.next_id;
        self.next_id += 1;
        self.by_id.insert(id, requests);
        Some(ToLeader::Barrier { id, vote: first.filter(|_| is_common && self.leader_takes_votes) })
    }

    pub(super) fn on_answer(&mut self, id: u64, index: u64) {
        for request in self.by_id.remove(&id).into_iter().flatten() {
            // Sending fails if the caller no longer waits.
            let _ = request.answer.send(index);
        }
    }

    pub(super) fn into_requests(self) -> impl Iterator<Item = Request> {
        self.by_id.into_values().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_names_only_a_vote_that_all_its_requests_have_and_that_the_leader_can_decode() {
        let [old, new] = [1, 2].map(|term| Some(RaftVote::new_committed(term, 7)));
        for (leader_takes_votes, votes, vote) in [
            (true, [old, old], old),
            (true, [old, new], None),
            (true, [old, None], None),
            (false, [old, old], None),
        ] {
            let requests = votes.map(|vote| Request { answer: oneshot::channel().0, vote });
            let mut open = OpenBarriers { leader_takes_votes, ..OpenBarriers::default() };
            assert_eq!(open.open(requests.into()), Some(ToLeader::Barrier { id: 0, vote }));
        }
    }
}
