//! The commands of this process that are not applied yet, shared by the code that proposes, sends and applies
//! them.

pub(crate) mod batch_check;
pub(crate) mod proposer;

use std::collections::HashMap;
use std::ops::Range;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use zke_tree::{Applied, Command, Origin, Reply};
use zke_wire::ErrorCode;

use self::proposer::{Batch, Busy, Proposer};

/// The result of a command for which code in this process waits.
pub type Outcome = Result<Reply, ErrorCode>;

pub struct Proposals {
    proposer: Mutex<Proposer>,
    /// The callers that wait for a result: only a few, for administration and expiry. Results of client writes go to
    /// the observer.
    waiters: Mutex<HashMap<u64, oneshot::Sender<Outcome>>>,
    more_to_send: Notify,
    room: Notify,
}

impl Proposals {
    pub fn new(origin: Origin) -> Proposals {
        Proposals {
            proposer: Mutex::new(Proposer::new(origin)),
            waiters: Mutex::new(HashMap::new()),
            more_to_send: Notify::new(),
            room: Notify::new(),
        }
    }

    pub fn propose(&self, command: Command) -> Result<u64, Busy> {
        self.change(|proposer| proposer.propose(command))
    }

    /// See [`Proposer::propose_urgent`].
    pub fn propose_urgent(&self, command: Command, term: u64) -> Result<u64, Busy> {
        self.change(|proposer| proposer.propose_urgent(command, term))
    }

    /// See [`Proposer::withdraw`].
    pub fn withdraw(&self, sequence: u64) {
        self.proposer.lock().withdraw(sequence);
    }

    /// See [`MemberHandle::queue`](crate::MemberHandle::queue).
    pub fn queue(&self, before: Option<Command>, command: Command) -> Result<u64, Busy> {
        self.proposer.lock().queue(before, command)
    }

    /// Wakes the link if it can send queued commands.
    pub fn send_queued(&self) {
        self.change(Proposer::send_queued);
    }

    /// See [`Proposer::accept`].
    pub fn accept(&self, command: Command) -> u64 {
        self.change(|proposer| proposer.accept(command))
    }

    /// Proposes a command and returns a receiver for its result. The receiver fails only if the process ends
    /// first.
    pub fn propose_for_result(&self, command: Command) -> Result<oneshot::Receiver<Outcome>, Busy> {
        let (sender, receiver) = oneshot::channel();
        // The waiter must be registered before the command can be applied.
        let mut waiters = self.waiters.lock();
        let sequence = self.change(|proposer| proposer.propose(command))?;
        waiters.insert(sequence, sender);
        Ok(receiver)
    }

    /// Waits until there may be room for a proposal. Several callers can wait at the same time, so one may
    /// have to wait again.
    pub async fn room(&self) {
        loop {
            let freed = self.room.notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            if self.proposer.lock().has_room() {
                return;
            }
            freed.await;
        }
    }

    /// See [`Proposer::outstanding`].
    pub fn outstanding(&self) -> Range<u64> {
        self.proposer.lock().outstanding()
    }

    pub fn resume(&self, next_sequence: u64) {
        self.change(|proposer| proposer.resume(next_sequence));
    }

    pub fn link_lost(&self) {
        self.proposer.lock().link_lost();
    }

    /// See [`Proposer::next_batch`].
    pub fn next_batch(&self, own_term: Option<u64>) -> Option<Batch> {
        let mut proposer = self.proposer.lock();
        let had_room = proposer.has_room();
        let batch = proposer.next_batch(own_term);
        drop(proposer);
        // Commands leave the backlog only when they become a batch.
        if !had_room {
            self.room.notify_waiters();
        }
        batch
    }

    /// Completes when there may be something to send.
    pub async fn more_to_send(&self) {
        self.more_to_send.notified().await;
    }

    /// Called when a command of this process was applied. Passes the result to its waiter.
    pub fn on_applied(&self, applied: &Applied<'_>) {
        let mut waiters = self.waiters.lock();
        if let Some(waiter) = waiters.remove(&applied.sequence) {
            // If sending fails, the caller has stopped waiting. The command was applied anyway.
            let _ = waiter.send(applied.result.clone());
        }
    }

    /// Records that all commands of this process up to `sequence` were applied.
    pub fn applied(&self, sequence: u64) {
        self.change(|proposer| proposer.applied(sequence));
    }

    /// Changes the proposer, and wakes the link only if there is something to send. Under load, most commands are just
    /// queued.
    fn change<T>(&self, change: impl FnOnce(&mut Proposer) -> T) -> T {
        let mut proposer = self.proposer.lock();
        let changed = change(&mut proposer);
        let has_more = proposer.has_more();
        drop(proposer);
        if has_more {
            self.more_to_send.notify_one();
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use zke_tree::MemberId;

    use super::*;

    /// A connection withdraws only identities that it has recorded as proposed.
    #[test]
    fn identities_and_their_write_are_accepted_together_or_not_at_all() {
        let proposals = Proposals::new(Origin { member: MemberId(7), incarnation: 3 });
        let mut last = proposals.propose(Command::KeepTime {}).expect("there is room");
        while let Ok(sequence) = proposals.queue(Some(Command::KeepTime {}), Command::KeepTime {}) {
            last = sequence;
        }
        assert_eq!(proposals.outstanding().end, last + 1);
        assert_eq!(proposals.accept(Command::KeepTime {}), last + 1, "a withdrawal needs no room");
    }

    #[test]
    fn an_applied_batch_does_not_send_the_writes_that_are_still_being_collected() {
        let proposals = Proposals::new(Origin { member: MemberId(7), incarnation: 3 });
        let queue = || proposals.queue(None, Command::KeepTime {}).unwrap();
        let sent = || proposals.next_batch(None).map(|batch| batch.first_sequence..=batch.last_sequence);
        proposals.resume(1);
        queue();
        proposals.send_queued();
        queue();
        assert_eq!(sent(), Some(1..=2));
        queue();
        proposals.applied(2);
        assert_eq!(sent(), None);
        queue();
        proposals.send_queued();
        assert_eq!(sent(), Some(3..=4));
    }

    #[test]
    fn a_writer_that_waits_for_room_continues_when_a_batch_is_sent() {
        let proposals = Proposals::new(Origin { member: MemberId(7), incarnation: 3 });
        while proposals.propose(Command::KeepTime {}).is_ok() {}
        let mut room = pin!(proposals.room());
        assert!(room.as_mut().now_or_never().is_none());
        proposals.resume(1);
        assert!(proposals.next_batch(None).is_some());
        assert!(room.now_or_never().is_some());
    }
}
