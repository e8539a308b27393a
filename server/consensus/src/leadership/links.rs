//! The leader's end of each member's link: receives proposals and reports, and answers requests for read barriers and
//! serving leases.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::mpsc;
use zke_tree::{MemberId, Origin};

use super::barriers::Confirmation;
use super::inbox::Inbox;
use super::{LEADING_REVIEW, Leadership};
use crate::lease::{LeaseRequests, Touch};
use crate::proposals::proposer::Batch;
use crate::replica::agreement::{DigestReport, Verdict};
use crate::runtime::detach;
use crate::transport::link_frame::{BARRIERS_OPEN_MAX, FromLeader, Room, ToLeader};
use crate::transport::peer::FrameStream;

/// The pause between two attempts to grant a serving lease while no quorum has acknowledged this leader recently.
const QUORUM_PAUSE: Duration = Duration::from_millis(50);
/// The time between two checks whether a member's history was compared, and the time after which its link is closed.
const ADMISSION_POLL: Duration = Duration::from_millis(2);
const ADMISSION_WAIT: Duration = Duration::from_millis(500);

/// Removes a link from the term's state when it is dropped. The member detects the end of the link only after all its senders
/// are dropped.
struct ListedLink<R: AsyncRuntime> {
    leadership: Arc<Leadership<R>>,
    outgoing: mpsc::Sender<Bytes>,
}

impl<R: AsyncRuntime> Drop for ListedLink<R> {
    fn drop(&mut self) {
        if let Some(state) = self.leadership.state.lock().as_mut() {
            state.links.retain(|_, links| {
                links.retain(|link| !link.same_channel(&self.outgoing));
                !links.is_empty()
            });
        }
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Serves the leader's end of a member's link.
    pub(crate) async fn serve_link(
        self: Arc<Self>,
        origin: Origin,
        newest_apply_level: u32,
        stream: FrameStream,
    ) -> io::Result<()> {
        let _listed = ListedLink { leadership: self.clone(), outgoing: stream.outgoing.clone() };
        self.answer_link(origin, newest_apply_level, stream).await
    }

    async fn answer_link(
        self: Arc<Self>,
        origin: Origin,
        newest_apply_level: u32,
        stream: FrameStream,
    ) -> io::Result<()> {
        let Some(term) = self.wait_begun().await else { return Ok(()) };
        if !self.wait_admitted(origin, term).await {
            return Ok(());
        }
        let mark = self.core.replica.summary().mark(origin);
        let next_sequence = self.in_term(term, |state| {
            state.links.entry(origin).or_default().push(stream.outgoing.clone());
            state.apply_levels.report(origin.member, newest_apply_level, self.core.clock.boot_ms());
            state.sequencer.resume_at(origin, mark)
        });
        let Some(next_sequence) = next_sequence else { return Ok(()) };
        self.raise_apply_level(term);
        let outgoing = stream.outgoing.clone();
        send(&outgoing, FromLeader::Resume { next_sequence }).await?;
        if origin.member != self.core.member.id() {
            send(&outgoing, FromLeader::TakesVotes).await?;
        }
        // A batch can wait for several commits, which is longer than a lease lasts.
        let inbox = Inbox::default();
        tokio::select! {
            biased;
            ended = self.answer_frames(term, origin, stream, &inbox) => ended,
            ended = self.append_batches(term, origin, &outgoing, &inbox) => ended,
            ended = self.announce_flushes(term, origin, &outgoing) => ended,
        }
    }

    /// Appends the batches of a link. Returns only after an error.
    async fn append_batches(
        &self,
        term: u64,
        origin: Origin,
        link: &mpsc::Sender<Bytes>,
        inbox: &Inbox,
    ) -> io::Result<()> {
        loop {
            let Batch { first_sequence, last_sequence, encoded } = inbox.take().await;
            let next = self.append(term, origin, (first_sequence, last_sequence), encoded).await?;
            if let Some(next_sequence) = next {
                send(link, FromLeader::Resume { next_sequence }).await?;
            }
        }
    }

    /// Answers the frames of a link until the link or the term ends. Adds proposals to `inbox`.
    async fn answer_frames(
        self: &Arc<Self>,
        term: u64,
        origin: Origin,
        mut stream: FrameStream,
        inbox: &Inbox,
    ) -> io::Result<()> {
        let barriers = Arc::new(tokio::sync::Semaphore::new(BARRIERS_OPEN_MAX));
        let mut leases = LeaseRequests::new();
        let mut reported_index = 0;
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if !self.core.leads(term) {
                return Ok(());
            }
            if !leases.is_empty()
                && let Some(sent_ms) = self.alone_until(term).and_then(|until| leases.grant(until))
            {
                let index = self.lease_index(term);
                if index != reported_index {
                    reported_index = index;
                    send(&stream.outgoing, FromLeader::Applied { index }).await?;
                }
                send(&stream.outgoing, FromLeader::LeaseGranted { sent_ms }).await?;
            }
            let frame = tokio::select! {
                biased;
                () = changed => continue,
                frame = stream.incoming.recv() => frame,
                () = R::sleep(QUORUM_PAUSE), if !leases.is_empty() => continue,
            };
            let Some(frame) = frame else { return Ok(()) };
            if !self.has_member(origin.member) {
                // The member was removed and gets no further entries. It receives the reason when it connects again.
                return Ok(());
            }
            let message = ToLeader::decode(frame).map_err(io::Error::other)?;
            if matches!(message, ToLeader::Propose { .. } | ToLeader::Barrier { .. }) {
                self.core.followers.lock().on_request(origin.member, R::Instant::now());
            }
            match message {
                ToLeader::Propose { first_sequence, last_sequence, encoded } => {
                    inbox.add(Batch { first_sequence, last_sequence, encoded });
                }
                ToLeader::Barrier { id, vote } => {
                    let confirmation = vote.map(|vote| Confirmation { sender: origin, vote });
                    let Ok(permit) = barriers.clone().acquire_owned().await else { return Ok(()) };
                    let (leadership, outgoing) = (self.clone(), stream.outgoing.clone());
                    detach::<R>(async move {
                        if let Some(index) = leadership.barrier_of(term, confirmation, &outgoing).await {
                            let _ = send(&outgoing, FromLeader::BarrierAt { id, index }).await;
                        }
                        drop(permit);
                    });
                }
                ToLeader::Declined { index, committed } => self.on_decline(term, origin, index, committed),
                ToLeader::Watching => {
                    self.core.followers.lock().on_watching(origin.member, R::Instant::now())
                }
                ToLeader::State(seen) => self.on_state_report(term, origin.member, seen),
                ToLeader::Space(room) => self.on_space_report(term, origin.member, room),
                ToLeader::Behind(is_behind) => self.on_pace_report(term, origin.member, is_behind),
                ToLeader::Lease { sent_ms, touched } => {
                    self.touch(term, origin, &touched);
                    leases.add(sent_ms, R::Instant::now());
                }
            }
        }
    }

    /// Waits until this member has started to act as the leader, and returns the term. Returns `None` if it is not the
    /// leader.
    async fn wait_begun(&self) -> Option<u64> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if let Some(state) = &*self.state.lock() {
                return Some(state.term);
            }
            if !self.core.raft.is_leader() {
                return None;
            }
            // Poll with a timeout: there is no notification if leadership ends before `begin` is called.
            let _ = R::timeout(LEADING_REVIEW, changed).await;
        }
    }

    /// Waits until this leader has found the history of a process in its own. A restarted member links to the leader of
    /// its stored vote at once, and with a lease it would serve whatever its disk has.
    async fn wait_admitted(&self, origin: Origin, term: u64) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("link-before-comparison")
            || zke_tree::fault::is_on("proposal-from-a-stranger")
        {
            return true;
        }
        let admitted = async {
            while origin != self.core.member.origin()
                && !self.core.followers.lock().has_admitted(origin, term)
            {
                R::sleep(ADMISSION_POLL).await;
            }
        };
        R::timeout(ADMISSION_WAIT, admitted).await.is_ok()
    }

    fn has_member(&self, member: MemberId) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("proposal-from-a-stranger") {
            return true;
        }
        self.core.raft.server_metrics().borrow_watched().membership_config.get_node(&member.0).is_some()
    }

    /// Compares the report of a member with those of the others.
    fn on_state_report(&self, term: u64, member: MemberId, seen: DigestReport) {
        let voters = self.core.raft.voter_ids().map(MemberId).collect();
        let wrong = self.in_term(term, |state| match state.agreement.compare(&voters, member, seen) {
            Verdict::Alike => Vec::new(),
            Verdict::Unclear => {
                self.disagreements.fetch_add(1, Relaxed);
                let told = &state.agreement.reports[&seen.index];
                tracing::error!(?told, "the members' state digests differ, and no digest has a majority yet");
                Vec::new()
            }
            Verdict::Wrong(members) => {
                self.disagreements.fetch_add(1, Relaxed);
                tracing::error!(
                    ?members,
                    index = seen.index.0,
                    "the state of these members differs from the majority's"
                );
                state.links_of(&members)
            }
        });
        for link in wrong.unwrap_or_default() {
            // A member whose link is lost or blocked is notified after a later comparison.
            let _ = link.try_send(FromLeader::Diverged { index: seen.index }.encode());
        }
    }

    fn on_space_report(&self, term: u64, member: MemberId, room: Room) {
        let before = self.in_term(term, |state| match room {
            Room::Enough => state.low_on_space.remove(&member),
            _ => state.low_on_space.insert(member, room),
        });
        if room == Room::None && before.flatten() != Some(room) {
            tracing::error!(
                member = self.core.name_of(member.0),
                "a member has nearly no memory left. While it is a voter, writes that grow the tree are refused. If \
                 this lasts for a minute, restart that member, or raise its memory limit"
            );
        }
    }

    fn touch(&self, term: u64, origin: Origin, touched: &[Touch]) {
        self.in_term(term, |state| {
            state.sessions.touch(origin, touched);
            state.called_ms.insert(origin.member, self.core.clock.boot_ms());
        });
    }
}

pub(super) async fn send(link: &mpsc::Sender<Bytes>, frame: FromLeader) -> io::Result<()> {
    let closed = || io::Error::new(io::ErrorKind::ConnectionReset, "the member closed its link");
    link.send(frame.encode()).await.map_err(|_| closed())
}
