//! Keeps and resends the commands of this process until they are applied, each once and in order.
//!
//! Commands get consecutive sequence numbers. They are sent in batches, each of which becomes one log entry,
//! and are kept until this member has applied them. An answer from the leader never completes a command.
//! After a lost link, the leader reports which sequence number it needs next, and everything from there on is
//! sent again. The replicated state skips commands that it has already applied, so sending them again is
//! always safe.
//!
//! Pure: no clock and no I/O. An accepted command is never dropped, but an outdated one is sent as a refusal: one that
//! was withdrawn, or that was valid only in an earlier term.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use zke_tree::{Command, Now, Origin, Proposal, Settings};

use crate::proposals::batch_check::NOT_THE_LEADER;

/// Maximum number of waiting commands. Above it, new ones are refused, and the network threads stop reading
/// from their sockets. 16,384 commands of 1 KiB take 16 MiB, and at 100,000 writes per second they take 160
/// ms.
pub const BACKLOG_COMMANDS_MAX: usize = 16_384;
/// Extra room in a full backlog for urgent commands: enough for all sessions that expire at one check.
const URGENT_COMMANDS_MAX: usize = 8_192;
/// Size of the waiting commands at which new ones are refused, for few but large writes. One more command,
/// limited by jute.maxbuffer, can exceed it.
pub const BACKLOG_BYTES_MAX: usize = 64 << 20;
/// Maximum number of commands in a log entry. It limits how long apply holds the lock of the state, to about
/// 1 ms.
pub const BATCH_COMMANDS_MAX: usize = 512;
/// Maximum size of a log entry, except for a single larger command. It is much smaller than a replication
/// frame.
pub const BATCH_BYTES_MAX: usize = 512 << 10;
/// Maximum number of batches that are sent and not applied yet. While this many are pending, new commands are
/// collected into larger batches. Under load, one fdatasync therefore serves many writes.
/// A leader of 0.2.0 queues at most eight batches of a member.
pub const BATCHES_IN_FLIGHT_MAX: usize = 8;
/// The size of the batches in flight, in full batches. A new write waits for all of them.
const FULL_BATCHES_IN_FLIGHT_MAX: usize = 4;

/// The backlog is full. Try again when [`Proposer::has_room`] returns true.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("too many writes wait for the ensemble: stop reading from clients until some are applied")]
pub struct Busy;

/// An encoded batch. Only the leader's clock is added later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub first_sequence: u64,
    pub last_sequence: u64,
    pub encoded: Bytes,
}

/// The limit on when a command may be sent.
#[derive(Clone, Copy, Debug)]
enum Validity {
    /// Valid only while this member leads in this term.
    Term(u64),
    Withdrawn,
}

impl Validity {
    fn holds(self, own_term: Option<u64>) -> bool {
        matches!(self, Validity::Term(term) if Some(term) == own_term)
    }
}

/// All commands of this process that are accepted and not applied here yet.
#[derive(Debug)]
pub struct Proposer {
    origin: Origin,
    /// The sequence number of the next accepted command. Numbers start at 1, and 0 means that none was
    /// applied.
    next_sequence: u64,
    /// Accepted commands that are not in a batch yet. Their sequence numbers are `next_sequence -
    /// waiting.len() .. next_sequence`.
    waiting: VecDeque<Command>,
    waiting_bytes: usize,
    /// Commands from this sequence number on are only queued. They can join a batch, but do not start one.
    first_queued: u64,
    /// Batches that are not applied yet, in order. The commands in `waiting` follow them without a gap.
    batches: VecDeque<Batch>,
    /// The number of `batches` that were sent on the current link, counted from the front. `None` without a
    /// link.
    sent: Option<usize>,
    /// The validity of each urgent or withdrawn command that is not applied yet, by its sequence number.
    validities: BTreeMap<u64, Validity>,
}

impl Proposer {
    pub fn new(origin: Origin) -> Proposer {
        Proposer {
            origin,
            next_sequence: 1,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            first_queued: 1,
            batches: VecDeque::new(),
            sent: None,
            validities: BTreeMap::new(),
        }
    }

    /// Accepts a command and returns its sequence number, which is one higher than the last one.
    pub fn propose(&mut self, command: Command) -> Result<u64, Busy> {
        if self.has_room() { Ok(self.accept(command)) } else { Err(Busy) }
    }

    /// Like [`propose`](Self::propose), for a small command of the leader that must be accepted even if client writes
    /// fill the backlog. It takes effect only if it enters the log in `term`, because a later leader may decide
    /// differently.
    pub fn propose_urgent(&mut self, command: Command, term: u64) -> Result<u64, Busy> {
        if self.waiting.len() >= BACKLOG_COMMANDS_MAX + URGENT_COMMANDS_MAX {
            return Err(Busy);
        }
        let sequence = self.accept(command);
        self.validities.insert(sequence, Validity::Term(term));
        Ok(sequence)
    }

    /// Sends the command `sequence` as a refusal from now on. A copy that was already sent may still be applied.
    pub fn withdraw(&mut self, sequence: u64) {
        if self.outstanding().contains(&sequence) {
            self.validities.insert(sequence, Validity::Withdrawn);
        }
    }

    /// Like [`propose`](Self::propose), but also if the backlog is full. The caller must bound the number of such
    /// commands.
    pub fn accept(&mut self, command: Command) -> u64 {
        let sequence = self.push(command);
        self.send_queued();
        sequence
    }

    /// Accepts both commands or none, and returns the sequence number of `command`. They start no batch before
    /// the next proposal or [`send_queued`](Self::send_queued). Otherwise the end of each flush would start the next one
    /// for a few writes.
    pub fn queue(&mut self, before: Option<Command>, command: Command) -> Result<u64, Busy> {
        if !self.has_room() {
            return Err(Busy);
        }
        if let Some(before) = before {
            self.push(before);
        }
        Ok(self.push(command))
    }

    /// Lets the commands that are queued so far start a batch.
    pub fn send_queued(&mut self) {
        self.first_queued = self.next_sequence;
    }

    fn push(&mut self, command: Command) -> u64 {
        self.waiting_bytes += command.size_hint();
        self.waiting.push_back(command);
        self.next_sequence += 1;
        self.next_sequence - 1
    }

    pub fn has_room(&self) -> bool {
        self.waiting.len() < BACKLOG_COMMANDS_MAX && self.waiting_bytes < BACKLOG_BYTES_MAX
    }

    /// The sequence numbers of accepted commands that are not applied yet. The end is the number of the next
    /// command.
    pub fn outstanding(&self) -> Range<u64> {
        let first = self.batches.front().map_or(self.first_waiting(), |batch| batch.first_sequence);
        first..self.next_sequence
    }

    /// Called when the leader reports that it expects the sequence `next` on this link. Earlier batches are already in
    /// its log, and all others are sent again.
    pub fn resume(&mut self, next: u64) {
        let in_log = self.batches.iter().take_while(|batch| batch.last_sequence < next).count();
        self.sent = Some(in_log);
    }

    /// Called when the link is lost. Nothing is sent before the next [`Proposer::resume`].
    pub fn link_lost(&mut self) {
        self.sent = None;
    }

    /// Whether [`Proposer::next_batch`] would return a batch.
    pub fn has_more(&self) -> bool {
        self.sent.is_some_and(|sent| {
            sent < self.batches.len() || self.first_waiting() < self.first_queued && self.has_room_in_flight()
        })
    }

    /// Whether one more batch may be in flight, even if it is full.
    fn has_room_in_flight(&self) -> bool {
        let others = FULL_BATCHES_IN_FLIGHT_MAX - 1;
        let commands = (self.first_waiting() - self.outstanding().start) as usize;
        let bytes: usize = self.batches.iter().map(|batch| batch.encoded.len()).sum();
        let are_small = commands <= others * BATCH_COMMANDS_MAX && bytes <= others * BATCH_BYTES_MAX;
        self.batches.len() < if are_small { BATCHES_IN_FLIGHT_MAX } else { FULL_BATCHES_IN_FLIGHT_MAX }
    }

    /// Returns the next batch to send, if there is one, and marks it as sent. `own_term` is the term in which this
    /// member leads, or `None` if the batch is for another member.
    pub fn next_batch(&mut self, own_term: Option<u64>) -> Option<Batch> {
        let sent = self.sent.filter(|_| self.has_more())?;
        if sent == self.batches.len() {
            let batch = self.cut_batch();
            self.batches.push_back(batch);
        }
        self.sent = Some(sent + 1);
        let batch = self.batches.get(sent).cloned()?;
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("hasty-expiry") {
            return Some(batch);
        }
        Some(self.without_outdated(batch, own_term))
    }

    /// Replaces the commands that are no longer valid by refusals. If the original batch is in the log already, it is
    /// applied on every member, and this one is skipped because of its sequence numbers.
    fn without_outdated(&self, batch: Batch, own_term: Option<u64>) -> Batch {
        let sequences = batch.first_sequence..=batch.last_sequence;
        if self.validities.range(sequences.clone()).all(|(_, validity)| validity.holds(own_term)) {
            return batch;
        }
        let mut proposal = Proposal::decode(batch.encoded.clone()).expect("this process has encoded it");
        for (sequence, command) in sequences.zip(&mut proposal.commands) {
            if self.validities.get(&sequence).is_some_and(|validity| !validity.holds(own_term)) {
                *command = Command::Refused { code: NOT_THE_LEADER };
            }
        }
        Batch { encoded: proposal.encode(), ..batch }
    }

    /// Called when this member has applied its own command `sequence`.
    pub fn applied(&mut self, sequence: u64) {
        assert!(
            sequence < self.next_sequence,
            "applied a sequence that was never proposed: this process was cloned, or resumed from a snapshot of \
             its memory. Start it again"
        );
        while self.batches.front().is_some_and(|batch| batch.last_sequence <= sequence) {
            self.batches.pop_front();
            // A batch can be applied although it was not sent on this link, because it was sent on an earlier
            // one.
            self.sent = self.sent.map(|sent| sent.saturating_sub(1));
        }
        while self.validities.first_key_value().is_some_and(|(first, _)| *first <= sequence) {
            self.validities.pop_first();
        }
    }

    fn first_waiting(&self) -> u64 {
        self.next_sequence - self.waiting.len() as u64
    }

    fn cut_batch(&mut self) -> Batch {
        let first_sequence = self.first_waiting();
        let mut commands = Vec::with_capacity(self.waiting.len().min(BATCH_COMMANDS_MAX));
        let mut bytes = 0;
        while let Some(command) = self.waiting.front() {
            let size = command.size_hint();
            let full = commands.len() == BATCH_COMMANDS_MAX || bytes + size > BATCH_BYTES_MAX;
            if full && !commands.is_empty() {
                break;
            }
            bytes += size;
            self.waiting_bytes -= size;
            commands.extend(self.waiting.pop_front());
        }
        let last_sequence = first_sequence + commands.len() as u64 - 1;
        let proposal = Proposal {
            now: Now::default(),
            settings: Settings::default(),
            origin: self.origin,
            first_sequence,
            commands,
        };
        Batch { first_sequence, last_sequence, encoded: proposal.encode() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zke_tree::{FollowStep, MemberId};

    fn proposer() -> Proposer {
        Proposer::new(Origin { member: MemberId(7), incarnation: 3 })
    }

    fn propose(proposer: &mut Proposer, count: usize) {
        for _ in 0..count {
            proposer.propose(Command::TakeControl {}).expect("there is room");
        }
    }

    fn spans(proposer: &mut Proposer) -> Vec<(u64, u64)> {
        let next = || {
            let has_more = proposer.has_more();
            let batch = proposer.next_batch(None);
            assert_eq!(has_more, batch.is_some());
            batch
        };
        std::iter::from_fn(next).map(|b| (b.first_sequence, b.last_sequence)).collect()
    }

    #[test]
    fn urgent_commands_have_room_in_a_full_backlog() {
        let mut proposer = proposer();
        propose(&mut proposer, BACKLOG_COMMANDS_MAX);
        assert_eq!(proposer.propose(Command::KeepTime {}), Err(Busy));
        let accepted = std::iter::from_fn(|| proposer.propose_urgent(Command::KeepTime {}, 1).ok());
        assert_eq!(accepted.count(), URGENT_COMMANDS_MAX);
    }

    #[test]
    fn an_urgent_command_is_sent_as_a_refusal_after_its_term() {
        let mut proposer = proposer();
        propose(&mut proposer, 1);
        proposer.propose_urgent(Command::KeepTime {}, 5).expect("there is room");
        let refused = Command::Refused { code: NOT_THE_LEADER };
        for (own_term, second) in
            [(Some(5), Command::KeepTime {}), (None, refused.clone()), (Some(7), refused)]
        {
            proposer.resume(1);
            let batch = proposer.next_batch(own_term).expect("it is not applied");
            let sent = Proposal::decode(batch.encoded).expect("own encoding");
            assert_eq!(sent.commands, [Command::TakeControl {}, second], "{own_term:?}");
        }
        proposer.applied(2);
        assert!(proposer.validities.is_empty());
    }

    #[test]
    fn a_withdrawn_command_is_sent_as_a_refusal_to_every_leader() {
        let mut proposer = proposer();
        propose(&mut proposer, 2);
        proposer.withdraw(1);
        for own_term in [None, Some(5)] {
            proposer.resume(1);
            let batch = proposer.next_batch(own_term).expect("it is not applied");
            let sent = Proposal::decode(batch.encoded).expect("own encoding");
            assert_eq!(sent.commands, [Command::Refused { code: NOT_THE_LEADER }, Command::TakeControl {}]);
        }
        proposer.applied(2);
        proposer.withdraw(2);
        assert!(proposer.validities.is_empty());
    }

    #[test]
    fn no_batch_is_sent_before_the_leader_reports_the_next_sequence() {
        let mut proposer = proposer();
        propose(&mut proposer, 2);
        assert_eq!(spans(&mut proposer), []);
        proposer.resume(1);
        assert_eq!(spans(&mut proposer), [(1, 2)]);
    }

    #[test]
    fn commands_are_queued_while_the_maximum_number_of_batches_is_in_flight() {
        let mut proposer = proposer();
        proposer.resume(1);
        for sequence in 1..=BATCHES_IN_FLIGHT_MAX as u64 {
            propose(&mut proposer, 1);
            assert_eq!(spans(&mut proposer), [(sequence, sequence)]);
        }
        propose(&mut proposer, 10);
        assert_eq!(spans(&mut proposer), []);
        proposer.applied(1);
        assert_eq!(spans(&mut proposer), [(9, 18)]);
    }

    #[test]
    fn only_four_large_batches_are_in_flight() {
        let mut proposer = proposer();
        proposer.resume(1);
        for _ in 0..BATCHES_IN_FLIGHT_MAX {
            let transactions = vec![vec![7; BATCH_BYTES_MAX - 1_024].into()];
            proposer.accept(Command::Follow(Box::new(FollowStep::Append { attempt: 1, transactions })));
        }
        assert_eq!(spans(&mut proposer).len(), 4);
    }

    #[test]
    fn unapplied_commands_are_sent_again_to_a_new_leader_in_the_same_batches() {
        let mut proposer = proposer();
        proposer.resume(1);
        propose(&mut proposer, 2);
        assert_eq!(spans(&mut proposer), [(1, 2)]);
        propose(&mut proposer, 3);
        assert_eq!(spans(&mut proposer), [(3, 5)]);
        proposer.link_lost();
        propose(&mut proposer, 1);
        assert_eq!(spans(&mut proposer), []);
        proposer.resume(3);
        assert_eq!(spans(&mut proposer), [(3, 5), (6, 6)]);
        proposer.applied(2);
        proposer.applied(5);
        assert_eq!(proposer.outstanding().count(), 1);
        proposer.applied(6);
        assert_eq!(proposer.outstanding().count(), 0);
    }

    #[test]
    fn applying_a_batch_of_the_previous_link_keeps_the_count_of_sent_batches_correct() {
        let mut proposer = proposer();
        proposer.resume(1);
        propose(&mut proposer, 1);
        assert_eq!(spans(&mut proposer), [(1, 1)]);
        proposer.link_lost();
        propose(&mut proposer, 1);
        proposer.resume(1);
        proposer.applied(1);
        assert_eq!(spans(&mut proposer), [(2, 2)]);
    }

    #[test]
    fn a_full_backlog_refuses_commands_until_batches_are_sent() {
        let mut proposer = proposer();
        propose(&mut proposer, BACKLOG_COMMANDS_MAX);
        assert_eq!(proposer.propose(Command::TakeControl {}), Err(Busy));
        proposer.resume(1);
        assert_eq!(spans(&mut proposer).len(), FULL_BATCHES_IN_FLIGHT_MAX);
        assert!(proposer.has_room());
    }
}
