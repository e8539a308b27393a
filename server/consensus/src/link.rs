//! The member's end of the link to its leader: sends proposals, and receives read barriers and the serving lease.
//!
//! There is one link at a time, also from the leader to itself. If a link is lost, nothing else is lost: proposals are
//! kept until they are applied, and read barriers are requested again.
//!
//! The folder has the barriers of a link, the decision to serve that depends on them and on the lease, the commits of a
//! follower, and the failover after a leader has closed the link.

pub(crate) mod barriers;
mod commits;
mod failover;
mod refusals;
pub(crate) mod serving;
mod touches;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::Notify;
use zke_tree::{KEY_LEVEL, MemberId};

use self::barriers::{Barriers, OpenBarriers};
use self::commits::Commits;
use self::serving::ServingState;
use self::touches::Touches;
use crate::core::Core;
use crate::leadership::Leadership;
use crate::lease::renew_interval_ms;
use crate::pace::{self, Pace, Sample, Step};
use crate::runtime::detach;
use crate::runtime::latest::Latest;
use crate::space::Space;
use crate::transport::addresses::Addresses;
use crate::transport::dials::first_answer;
use crate::transport::link_frame::{FromLeader, Room, ToLeader};
use crate::transport::peer::{FrameStream, StreamKind, TOO_OLD, Transport as _};
use crate::types::{PeerNode, RaftLogId, log_id};

/// The pause after a link has ended. The member that closed it may not have learned of the new leader yet.
const RELINK_PAUSE: Duration = Duration::from_millis(2);
/// The pause between two attempts to open a link to a leader that does not answer.
const REDIAL_INTERVAL: Duration = Duration::from_millis(25);
/// The pause after a leader has refused this member: it was retired, or the leader has not learned of it yet.
const REFUSED_INTERVAL: Duration = Duration::from_millis(500);

/// The member's end of the link to its leader, with the pending requests.
pub(crate) struct LeaderLink<R: AsyncRuntime> {
    core: Arc<Core<R>>,
    addresses: Arc<Addresses<R>>,
    /// Serves the other end while this member itself leads.
    leadership: Arc<Leadership<R>>,
    serving: Arc<ServingState<R>>,
    barriers: Arc<Barriers>,
    space: Arc<Space>,
    /// Notified when the next lease has to be requested.
    lease_due: Notify,
    /// Whether the leader should slow the writers.
    is_behind: AtomicBool,
    /// Notified when the leader has to be told that.
    pace_due: Notify,
}

/// The requests in progress on one link.
struct InFlight {
    barriers: OpenBarriers,
    touches: Touches,
    /// The index that the next lease requires.
    leader_applied: u64,
    /// The number of events for clients at the last request for a lease.
    deliveries: u64,
    /// The leader has granted a lease without the announcement that precedes it in every supported release.
    is_leader_too_old: bool,
}

impl<R: AsyncRuntime> LeaderLink<R> {
    pub(crate) fn new(
        core: Arc<Core<R>>,
        leadership: Arc<Leadership<R>>,
        addresses: Arc<Addresses<R>>,
        serving: Arc<ServingState<R>>,
        barriers: Arc<Barriers>,
        space: Arc<Space>,
    ) -> LeaderLink<R> {
        LeaderLink {
            core,
            addresses,
            leadership,
            serving,
            barriers,
            space,
            lease_due: Notify::new(),
            is_behind: AtomicBool::new(false),
            pace_due: Notify::new(),
        }
    }

    /// Keeps a link to the current leader until the process ends.
    pub(crate) async fn run(&self) {
        let (mut touches, mut commits) = (Touches::default(), Commits::default());
        let (mut logged_refusal, mut logged_old_leader) = (None, None);
        let mut metrics = self.core.watch_server();
        while !self.core.is_stopping() && self.core.member.takes_part() {
            let Some((leader, address)) = self.leader_address() else {
                if metrics.changed().await.is_err() {
                    return;
                }
                continue;
            };
            match self.open_link(leader, address).await {
                Ok(stream) => {
                    logged_refusal = None;
                    let (announced, outgoing) = (Latest::default(), stream.outgoing.clone());
                    let in_flight = tokio::select! {
                        biased;
                        in_flight = self.drive_link(leader, stream, touches, &announced) => in_flight,
                        never = commits.follow(&self.core, leader, &announced, outgoing) => match never {},
                    };
                    self.core.proposals.link_lost();
                    touches = in_flight.touches;
                    touches.on_link_lost();
                    self.barriers.add(in_flight.barriers.into_requests());
                    if in_flight.is_leader_too_old {
                        if logged_old_leader.replace(leader) != Some(leader) {
                            tracing::error!(%leader, "this member serves no clients under its leader: {TOO_OLD}");
                        }
                        R::sleep(REFUSED_INTERVAL).await;
                    } else if leader != self.core.member.id() {
                        self.hint_election(leader).await;
                    }
                    R::sleep(RELINK_PAUSE).await;
                }
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    let refusal = Some((leader, error.to_string()));
                    if logged_refusal != refusal {
                        tracing::warn!(%leader, %error, "the leader refuses this member's connection; retrying");
                        logged_refusal = refusal;
                    }
                    R::sleep(REFUSED_INTERVAL).await;
                }
                Err(error) => {
                    tracing::debug!(%leader, %error, "cannot connect to the leader yet; retrying");
                    R::sleep(REDIAL_INTERVAL).await;
                }
            }
        }
    }

    /// Triggers each renewal of the serving lease, until the process ends.
    pub(crate) async fn run_leases(&self) {
        while !self.core.is_stopping() {
            self.core.checks.next(renew_interval_ms(self.core.options.lease_ms())).await;
            self.lease_due.notify_one();
        }
    }

    /// Asks the leader to slow the writers while the watchers of this member make it fall behind, until the process ends.
    pub(crate) async fn run_pace(&self) {
        let (core, mut pace) = (&self.core, Pace::default());
        while !core.is_stopping() {
            let step = pace.next(Sample {
                now_ms: core.clock.boot_ms(),
                committed: core.commit_index(),
                applied: core.replica.applied_index(),
                deliveries: core.replica.observer().deliveries(),
            });
            // The writers of a leader wait for its own work anyway.
            let may_ask = !core.raft.is_leader() && self.leader_knows_all_frames();
            let is_behind = may_ask && matches!(step, Step::SlowWriters | Step::ShedWatchers);
            if self.is_behind.swap(is_behind, Relaxed) || is_behind {
                self.pace_due.notify_one();
            }
            if is_behind && step == Step::ShedWatchers {
                core.replica.observer().shed_watchers();
            }
            match step {
                Step::Rest => core.replica.many_deliveries.notified().await,
                _ => R::sleep(Duration::from_millis(pace::SAMPLE_MS)).await,
            }
        }
    }

    // For 0.6.0: its leader closes the link after a frame that it does not know.
    fn leader_knows_all_frames(&self) -> bool {
        self.core.replica.summary().apply_level >= KEY_LEVEL
    }

    fn space_report(&self) -> ToLeader {
        let room = self.space.room();
        ToLeader::Space(if self.leader_knows_all_frames() { room } else { room.min(Room::Low) })
    }

    fn leader_address(&self) -> Option<(MemberId, PeerNode)> {
        let metrics = self.core.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let node = metrics.membership_config.get_node(&leader)?;
        Some((MemberId(leader), node.clone()))
    }

    async fn open_link(&self, leader: MemberId, address: PeerNode) -> io::Result<FrameStream> {
        let hello = self.core.member.hello(StreamKind::Link, leader)?;
        if leader == self.core.member.id() {
            let (near, far) = FrameStream::pair();
            let served = self.leadership.clone().serve_link(hello.origin(), hello.newest_apply_level, far);
            detach::<R>(async move {
                if let Err(error) = served.await {
                    tracing::debug!(%error, "the link of the leader to itself ended");
                }
            });
            return Ok(near);
        }
        let mut metrics = self.core.watch_server();
        let replaced = metrics.wait_until(move |metrics| metrics.current_leader != Some(leader.0));
        let opened = tokio::select! {
            biased;
            opened = first_answer::<R, _, _>(|| self.addresses.open(address.clone(), hello.clone())) => opened,
            _ = replaced => Err(io::Error::other("it no longer leads")),
        };
        if let Err(error) = &opened {
            self.core.member.on_refusal(error).await;
        }
        opened
    }

    /// Sends and receives on a link until it closes or another member leads.
    async fn drive_link(
        &self,
        leader: MemberId,
        stream: FrameStream,
        touches: Touches,
        announced: &Latest<Option<RaftLogId>>,
    ) -> InFlight {
        let FrameStream { outgoing, mut incoming } = stream;
        let mut in_flight = InFlight {
            barriers: OpenBarriers::default(),
            touches,
            leader_applied: 0,
            deliveries: 0,
            is_leader_too_old: false,
        };
        let mut metrics = self.core.watch_server();
        // The leader may still have the report of an earlier link or process.
        if outgoing.send(self.space_report().encode()).await.is_err() {
            return in_flight;
        }
        // The first request is sent at once, because a member must not wait for a lease after a failover.
        self.lease_due.notify_one();
        while !in_flight.is_leader_too_old {
            let frame = tokio::select! {
                biased;
                frame = incoming.recv() => match frame {
                    Some(frame) => { self.on_leader_message(leader, frame, &mut in_flight, announced); None }
                    None => return in_flight,
                },
                changed = metrics.changed() => {
                    let still = metrics.borrow_watched().current_leader == Some(leader.0);
                    if changed.is_err() || !still {
                        return in_flight;
                    }
                    None
                }
                () = self.lease_due.notified() => {
                    if self.has_new_events(&mut in_flight) {
                        // Without this report, events only take longer.
                        let _ = outgoing.try_send(ToLeader::Watching.encode());
                    }
                    Some(self.lease_request(&mut in_flight))
                }
                () = self.space.changed() => Some(self.space_report()),
                () = self.pace_due.notified() => Some(ToLeader::Behind(self.is_behind.load(Relaxed))),
                seen = self.core.replica.reports().next() => Some(ToLeader::State(seen)),
                requests = self.barriers.take(), if in_flight.barriers.has_room() => in_flight.barriers.open(requests),
                () = self.core.proposals.more_to_send() => {
                    while let Some(batch) = self.core.proposals.next_batch(self.own_term(leader)) {
                        let (first_sequence, last_sequence) = (batch.first_sequence, batch.last_sequence);
                        let propose = ToLeader::Propose { first_sequence, last_sequence, encoded: batch.encoded };
                        if outgoing.send(propose.encode()).await.is_err() {
                            return in_flight;
                        }
                    }
                    None
                }
            };
            if let Some(frame) = frame
                && outgoing.send(frame.encode()).await.is_err()
            {
                return in_flight;
            }
        }
        in_flight
    }

    /// Returns the term in which this member leads, if the link to `leader` is its link to itself.
    fn own_term(&self, leader: MemberId) -> Option<u64> {
        if leader != self.core.member.id() {
            return None;
        }
        Some(self.core.raft.as_leader().ok()?.term())
    }

    fn has_new_events(&self, in_flight: &mut InFlight) -> bool {
        let deliveries = self.core.replica.observer().deliveries();
        std::mem::replace(&mut in_flight.deliveries, deliveries) < deliveries
            && self.leader_knows_all_frames()
    }

    fn lease_request(&self, in_flight: &mut InFlight) -> ToLeader {
        let mut touched = Vec::new();
        self.core.replica.observer().drain_touched(&mut touched);
        let sent_ms = self.core.clock.boot_ms();
        ToLeader::Lease { sent_ms, touched: in_flight.touches.report(sent_ms, touched) }
    }

    fn on_leader_message(
        &self,
        leader: MemberId,
        frame: Bytes,
        in_flight: &mut InFlight,
        announced: &Latest<Option<RaftLogId>>,
    ) {
        match FromLeader::decode(frame) {
            Ok(FromLeader::Resume { next_sequence }) => self.core.proposals.resume(next_sequence),
            Ok(FromLeader::BarrierAt { id, index }) => in_flight.barriers.on_answer(id, index),
            Ok(FromLeader::TakesVotes) => in_flight.barriers.leader_takes_votes = true,
            Ok(FromLeader::Applied { index }) => in_flight.leader_applied = index,
            Ok(FromLeader::LeaseGranted { .. })
                if leader != self.core.member.id() && !in_flight.barriers.leader_takes_votes =>
            {
                in_flight.is_leader_too_old = true;
            }
            Ok(FromLeader::LeaseGranted { sent_ms }) => {
                if leader != self.core.member.id() {
                    self.core
                        .leader_round_trip
                        .lock()
                        .record(self.core.clock.boot_ms().saturating_sub(sent_ms));
                }
                in_flight.touches.on_granted(sent_ms);
                self.serving.extend_lease(sent_ms, in_flight.leader_applied);
            }
            Ok(FromLeader::Durable { term, index }) => _ = announced.set(Some(log_id(term, index))),
            Ok(FromLeader::Diverged { index }) => self.serving.on_divergence(index),
            Err(error) => tracing::warn!(%error, "ignoring an invalid frame from the leader"),
        }
    }
}
