//! Begins an election early when the process of the leader has ended. The voters ask for votes in turn.

use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use zke_tree::MemberId;

use super::LeaderLink;
use crate::options::LEADER_LEASE_MS;
use crate::transport::peer::Transport as _;

/// The time for which this module probes a silent leader that has closed the link, and the time for which it requests
/// votes. Afterwards, `elections.rs` requests them.
const ELECTION_HINTS_MAX: Duration = Duration::from_millis(500);
/// The pause between two requests for votes, and the time limit for an answer from a leader that closed the link.
const ELECTION_HINT_INTERVAL: Duration = Duration::from_millis(25);
/// The extra wait before requesting votes. The other voters may have received the leader's last message a moment later
/// than this member, and refuse their votes for that much longer.
const ELECTION_MARGIN: Duration = Duration::from_millis(2);
/// The shortest time between the turns of two voters, so that they rarely ask at the same moment and split the votes.
const ELECTION_STAGGER: Duration = Duration::from_millis(8);

impl<R: AsyncRuntime> LeaderLink<R> {
    /// Speeds up the election after the leader closed the link. If its process has ended, only the voters' leases to it
    /// delay an election, so this member asks for votes as soon as they end. Returns when another member leads, or the
    /// same one in a later term, or after a while.
    pub(super) async fn hint_election(&self, lost: MemberId) {
        let mut metrics = self.core.watch_server();
        let term = metrics.borrow_watched().vote.leader_id.term;
        let replaced = metrics.wait_until(move |metrics| {
            let is_later = metrics.vote.leader_id.term > term;
            metrics.current_leader.is_some_and(|leader| leader != lost.0 || is_later)
        });
        let Some(turn) = self.turn_after(lost) else {
            return;
        };
        let hints = async {
            if R::timeout(ELECTION_HINTS_MAX, self.is_gone(lost)).await.unwrap_or(false) {
                tokio::select! {
                    biased;
                    () = self.ask_for_votes(lost, turn) => {}
                    () = self.comes_back(lost) => {}
                }
            }
        };
        tokio::select! {
            biased;
            _ = replaced => {}
            () = hints => {}
        }
    }

    /// Returns how much later than the first voter this one campaigns, or `None` if it has no vote.
    fn turn_after(&self, lost: MemberId) -> Option<Duration> {
        let me = self.core.member.id().0;
        let turn =
            self.core.raft.voter_ids().filter(|voter| *voter != lost.0).position(|voter| voter == me)?;
        let turn_ms =
            self.core.leader_round_trip.lock().call_ms().max(self.core.flushes.timeouts().turn_ms());
        Some(ELECTION_STAGGER.max(Duration::from_millis(turn_ms)) * turn as u32)
    }

    /// Probes the leader until it answers, or until its process seems to have ended.
    async fn is_gone(&self, lost: MemberId) -> bool {
        loop {
            match self.probe_leader(lost).await {
                ProbeResult::Answers => return false,
                // On a busy machine the leader may still run. `elections.rs` waits longer before it starts an
                // election.
                ProbeResult::Silent => {}
                ProbeResult::Gone => break,
            }
        }
        // Perhaps only the old connection is broken. The next probe uses a new one.
        R::sleep(ELECTION_HINT_INTERVAL).await;
        !matches!(self.probe_leader(lost).await, ProbeResult::Answers)
    }

    /// Completes when the leader works again, so that this member needs a new link. A recent answer to the leader does not
    /// prove that: a slow disk delays it beyond the end of the leader's process.
    async fn comes_back(&self, lost: MemberId) {
        loop {
            R::sleep(ELECTION_HINTS_MAX).await;
            if self.core.checks.since_leader_ms() <= LEADER_LEASE_MS
                && matches!(self.probe_leader(lost).await, ProbeResult::Answers)
            {
                return;
            }
        }
    }

    /// Waits for this voter's `turn`, and then asks for votes for [`ELECTION_HINTS_MAX`], unless the leader answers.
    async fn ask_for_votes(&self, lost: MemberId, turn: Duration) {
        let (mut turn_left, mut first_request) = (Some(turn), None);
        loop {
            // If another candidate has requested votes meanwhile, wait as long for it as for a leader. Voters that notice
            // the loss late have nothing left to wait for, but must not campaign together.
            while let Some(pause) =
                self.wait_left().await.map(|left| left + ELECTION_MARGIN + turn).or(turn_left)
            {
                turn_left = None;
                R::sleep(pause).await;
            }
            if first_request.get_or_insert_with(R::Instant::now).elapsed() >= ELECTION_HINTS_MAX
                || self.core.raft.trigger().elect(true).await.is_err()
            {
                return;
            }
            R::sleep(ELECTION_HINT_INTERVAL).await;
            if matches!(self.probe_leader(lost).await, ProbeResult::Answers) {
                return;
            }
        }
    }

    /// Returns how much longer this member waits after its last message from a leader or a candidate: until the voters
    /// stop refusing their votes, and until a distant or slow candidate has had the time to win.
    async fn wait_left(&self) -> Option<Duration> {
        let (last_contact, vote) =
            self.core.query(|state| (state.vote_last_modified(), *state.vote_ref())).await?;
        let disks_ms = if vote.committed { 0 } else { self.core.flushes.timeouts().election_ms() };
        let wait_ms = LEADER_LEASE_MS.max(self.core.leader_round_trip.lock().election_ms() + disks_ms);
        Duration::from_millis(wait_ms).checked_sub(last_contact?.elapsed())
    }

    /// Checks whether the leader still answers. It may have closed only one stream.
    async fn probe_leader(&self, leader: MemberId) -> ProbeResult {
        let Some((known, address)) = self.leader_address() else { return ProbeResult::Gone };
        if known != leader {
            return ProbeResult::Answers;
        }
        let probe = async {
            self.addresses.open(address, self.core.member.probe_hello()).await?.call(Bytes::new()).await
        };
        match R::timeout(ELECTION_HINT_INTERVAL, probe).await {
            Ok(Ok(_)) => ProbeResult::Answers,
            Ok(Err(_)) => ProbeResult::Gone,
            Err(_) => ProbeResult::Silent,
        }
    }
}

/// The result of probing a leader that closed its link.
enum ProbeResult {
    Answers,
    /// The leader cannot be reached.
    Gone,
    /// No answer arrived in time.
    Silent,
}
