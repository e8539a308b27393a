//! One member of an ensemble: the interface for the daemon.
//!
//! All calls of the daemon are methods of [`MemberHandle`], and no openraft type is visible. A handle is cheap to
//! clone.
//!
//! A member consists of parts. Each has its own state, and uses the [`Core`] and the parts that it was given. This
//! module puts them together and starts their tasks.
//!
//! The folder has the start of a member, the streams that others open to it, and the calls for administration and status.

mod acceptor;
pub(crate) mod administration;
pub(crate) mod capture;
mod chart;
mod claim;
mod first_start;
mod follow;
mod histories;
mod leader_watch;
pub(crate) mod log_reading;
mod raft_thread;
pub(crate) mod restoration;
pub(crate) mod service;
pub(crate) mod start;
pub(crate) mod status;
pub(crate) mod survey;
pub(crate) mod swap;

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt_tokio::TokioRuntime;
use parking_lot::RwLock;
use zke_storage::{Disk, StorageError};
use zke_tree::{Command, Configuration, EnsembleId, LogIndex, Origin, State};

use self::acceptor::Acceptor;
use self::capture::{Archives, Capture};
use self::raft_thread::RaftThread;
use self::start::{MemberParts, Setup, StartError};
use crate::admin_error::{AdminError, failed};
use crate::core::Core;
use crate::leadership::monitors::{self, flush_watch::Stalls};
use crate::leadership::reconciler::Reconciler;
use crate::leadership::{Leadership, leader};
use crate::link::LeaderLink;
use crate::link::barriers::{Barriers, Request};
use crate::link::serving::{NotServing, Serving, ServingState};
use crate::log_queue::LogQueue;
use crate::log_size;
use crate::membership::configuration;
use crate::membership::promises::Promises;
use crate::proposals::proposer::Busy;
use crate::recognition::Recognition;
use crate::replica::DAMAGED;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::runtime::detach;
use crate::runtime::latest::Latest;
use crate::space::Space;
use crate::space::memory_budget::Memory;
use crate::timeouts::Timeouts;
use crate::transport::addresses::Addresses;
use crate::transport::link_frame::Room;
use crate::transport::peer::{FrameStream, Hello, Refusal};

/// A handle to the member in this process.
pub struct MemberHandle<R: AsyncRuntime = TokioRuntime> {
    pub(crate) parts: Arc<Parts<R>>,
}

impl<R: AsyncRuntime> Clone for MemberHandle<R> {
    fn clone(&self) -> Self {
        MemberHandle { parts: self.parts.clone() }
    }
}

/// The parts of a member that the daemon's calls use.
pub(crate) struct Parts<R: AsyncRuntime> {
    pub(crate) core: Arc<Core<R>>,
    pub(crate) leadership: Arc<Leadership<R>>,
    pub(crate) acceptor: Arc<Acceptor<R>>,
    pub(crate) serving: Arc<ServingState<R>>,
    pub(crate) barriers: Arc<Barriers>,
    pub(crate) archives: Archives,
    pub(crate) promises: Arc<Promises>,
    pub(crate) addresses: Arc<Addresses<R>>,
    pub(crate) space: Arc<Space>,
    pub(crate) stalls: Stalls,
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Opens the disk, loads the newest snapshot and starts the member. With a blank disk, it waits until it
    /// is added to an ensemble.
    pub async fn start<D: Disk>(setup: Setup<D>) -> Result<MemberHandle<R>, StartError> {
        Ok(MemberHandle::run(start::open(setup).await?))
    }

    /// Puts the parts of the member together and starts their tasks.
    fn run(opened: MemberParts<R>) -> MemberHandle<R> {
        let MemberParts {
            core,
            addresses,
            promises,
            stored_key,
            history,
            snapshots,
            sole_member,
            volume_watch,
            is_full,
        } = opened;
        let (space, log_room) = (volume_watch.space.clone(), volume_watch.log_room.clone());
        let (promises, barriers) = (Arc::new(promises), Arc::new(Barriers::default()));
        let log_queue = Arc::new(LogQueue::new(core.clone(), log_room.clone()));
        let raft_thread = RaftThread::new(core.clone(), sole_member.clone());
        let leadership =
            Leadership::new(core.clone(), space.clone(), log_room.clone(), log_queue.clone(), sole_member);
        let leadership = Arc::new(leadership);
        let serving = Arc::new(ServingState::new(
            core.clone(),
            history.clone(),
            barriers.clone(),
            promises.swap.clone(),
        ));
        if history.is_final() {
            serving.review();
        }
        let acceptor = Arc::new(Acceptor {
            addresses: addresses.clone(),
            recognition: Recognition::new(core.clone(), addresses.clone(), stored_key),
            history,
            serving: serving.clone(),
            core: core.clone(),
            leadership: leadership.clone(),
            promises: promises.clone(),
            snapshots: snapshots.clone(),
            space: space.clone(),
            log_room: log_room.clone(),
            log_queue,
            append_streams: Default::default(),
            waiting_stream: Default::default(),
            raft_thread,
            note: Default::default(),
            is_leaving: Default::default(),
        });
        let parts = Arc::new(Parts {
            serving,
            archives: Archives::new(snapshots),
            stalls: Stalls::new(volume_watch.flushes.clone()),
            core,
            leadership,
            acceptor,
            barriers,
            promises,
            addresses,
            space,
        });
        let Parts { core, leadership, serving, barriers, addresses, space, .. } = &*parts;
        let link = LeaderLink::new(
            core.clone(),
            leadership.clone(),
            addresses.clone(),
            serving.clone(),
            barriers.clone(),
            space.clone(),
        );
        let link = Arc::new(link);
        let reconciler = Reconciler {
            core: core.clone(),
            leadership: leadership.clone(),
            addresses: addresses.clone(),
            promises: parts.promises.clone(),
        };

        let linking = link.clone();
        detach::<R>(async move { linking.run().await });
        let watching = link.clone();
        detach::<R>(async move { watching.watch_refusals().await });
        if core.options.has_archiver {
            log_room.keep_from(0, core.clock.boot_ms());
        }
        let (purging, room, flushes) = (parts.clone(), log_room.clone(), volume_watch.flushes.clone());
        detach::<R>(async move {
            let Parts { core, leadership, space, .. } = &*purging;
            log_size::run(core, leadership, space, &room, &flushes).await;
        });
        let looking = parts.clone();
        detach::<R>(async move {
            let Parts { core, leadership, serving, addresses, stalls, acceptor, .. } = &*looking;
            let checks = async {
                futures::join!(
                    leader_watch::run(core),
                    leader::run(core, leadership, &reconciler),
                    link.run_leases(),
                    serving.run(),
                    volume_watch.run(core),
                    monitors::run(leadership, addresses, stalls, is_full),
                    update_addresses(core, addresses),
                    acceptor.raft_thread.run(),
                    acceptor.follow_claim(),
                    acceptor.recognition.run(),
                    link.run_pace(),
                )
            };
            // These futures must be polled in this order and in one task: see `Checks::next`.
            tokio::select! {
                biased;
                () = core.run_elections() => {}
                _ = checks => {}
            }
        });
        MemberHandle { parts }
    }

    /// The replicated state, for reads.
    pub fn state(&self) -> &RwLock<State> {
        self.parts.core.replica.state()
    }

    pub fn origin(&self) -> Origin {
        self.parts.core.member.origin()
    }

    /// Proposes a command. The observer gets the result together with the returned sequence number. Each
    /// number is one higher than the one before. Never blocks. After `Busy`, wait for [`MemberHandle::room`].
    pub fn propose(&self, command: Command) -> Result<u64, Busy> {
        self.parts.core.proposals.propose(command)
    }

    /// Like [`propose`](Self::propose), but the caller must call [`send_queued`](Self::send_queued) afterwards. Several
    /// commands can thus become one entry. `before` is applied just before `command`, whose sequence number is returned.
    /// After `Busy`, neither was queued.
    pub fn queue(&self, before: Option<Command>, command: Command) -> Result<u64, Busy> {
        self.parts.core.proposals.queue(before, command)
    }

    /// Begins to send the commands of [`queue`](Self::queue) to the leader. Never blocks.
    pub fn send_queued(&self) {
        self.parts.core.proposals.send_queued();
    }

    /// Like [`propose`](Self::propose), but also if the backlog is full. Call this at most once for each connection with
    /// a session. That is a bound, because no session is attached while the backlog is full.
    pub fn propose_last(&self, command: Command) {
        self.parts.core.proposals.accept(command);
    }

    /// The size of the identities that this member's connections may store in the state. It is small enough that nine
    /// members stay within the room that a full tree has for sessions.
    pub fn identities_bytes_max(&self) -> u64 {
        self.parts.space.shares().sessions_bytes_max / 16
    }

    /// Whether the tree is too large for this member's volume or memory.
    pub fn is_low_on_space(&self) -> bool {
        self.parts.space.is_low()
    }

    /// The memory that this process should free, if it is about to be killed.
    pub fn excess_memory_bytes(&self) -> Option<u64> {
        self.parts
            .space
            .limits()
            .memory
            .filter(|_| self.parts.space.room() == Room::None)
            .map(Memory::excess_bytes)
    }

    /// Replaces a proposed command by a refusal, unless it is applied. A copy that was already sent to a leader may
    /// still be applied.
    pub fn withdraw(&self, sequence: u64) {
        self.parts.core.proposals.withdraw(sequence);
    }

    pub async fn room(&self) {
        self.parts.core.proposals.room().await;
    }

    /// Returns an index at which the log contains every write that was acknowledged before this call. If the
    /// leader is lost, the request is repeated for as long as this member may serve clients.
    pub async fn read_barrier(&self) -> Result<LogIndex, NotServing> {
        let refused = self.serving().until(|serving| match serving {
            Serving::Yes => None,
            Serving::No(reason) => Some(reason),
        });
        tokio::select! {
            biased;
            index = self.next_barrier() => index.ok_or(NotServing::Stopping),
            reason = refused => Err(reason),
        }
    }

    /// Like [`read_barrier`](Self::read_barrier), but also waits while this member does not serve. Returns `None` if the
    /// process ends.
    async fn next_barrier(&self) -> Option<LogIndex> {
        self.parts.barriers.ask().await.map(LogIndex).ok()
    }

    /// Returns the read barrier for syncs that arrived before this call. The request names this member's vote, which can
    /// save the leader a round trip. Also waits while this member does not serve, and returns `None` if the process ends.
    pub async fn sync_barrier(&self) -> Option<LogIndex> {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("idle-sync") {
            return Some(LogIndex(self.parts.core.replica.applied_index()));
        }
        let (barriers, (answer, answered)) = (self.parts.barriers.clone(), tokio::sync::oneshot::channel());
        let queued =
            self.parts.core.raft.external_request(move |state| {
                barriers.add([Request { answer, vote: Some(*state.vote_ref()) }])
            });
        queued.await.ok()?;
        answered.await.ok().map(LogIndex)
    }

    /// Waits at most `wait_max` until this member's view of the membership matches the configuration. Observers that
    /// have not joined yet are ignored.
    pub async fn wait_for_membership(&self, wait_max: Duration) {
        configuration::wait_for_membership(&self.parts.core, wait_max).await;
    }

    /// The last applied index, and the content of `/zookeeper/config` at it. Never blocks the thread.
    pub async fn configuration(&self) -> (LogIndex, Option<Configuration>) {
        self.parts.core.replica.peek::<R, _>(|state: &State| (state.applied().0, state.configuration())).await
    }

    /// Logs once how this server's file differs from the configuration of the ensemble. Call this when the
    /// member has caught up.
    pub async fn compare_with_file(&self) {
        configuration::compare_with_file(&self.parts.core).await;
    }

    /// Deletes all snapshots except the newest, if the volume is short of room for `bytes`. Fails if they still do not
    /// fit, or with [`AdminError::Precondition`] during a capture.
    pub async fn make_room(&self, bytes: u64) -> Result<(), AdminError> {
        let archives = &self.parts.archives;
        let turn = archives.turn()?;
        archives.run(turn, move |snapshots| snapshots.make_room(bytes).map_err(failed)).await.map(drop)
    }

    /// Whether the volume has room for two snapshots of this size, and for the log between them.
    pub fn volume_holds(&self, tree_bytes: u64) -> bool {
        self.parts.space.shares().hold(tree_bytes)
    }

    /// Captures the current state while clients continue to write. Only one capture runs at a time.
    pub async fn capture(&self) -> Result<Capture, AdminError> {
        self.parts.archives.capture(&self.parts).await
    }

    /// Notes on the disk how much of the log is committed, so that the next process can protect it from a leader with
    /// another history. Call this regularly, on a thread that may block.
    pub fn record_history(&self) -> Result<(), StorageError> {
        self.parts.acceptor.history.record()
    }

    /// Serves no clients while the disk belongs to one of the `former` ensembles, or to another one than `expected`.
    /// Replaces the ids of the previous call.
    pub fn fence(&self, former: Vec<EnsembleId>, expected: Option<EnsembleId>) {
        self.parts.serving.fence(former, expected);
    }

    /// Waits until the entry at `index` is applied here.
    pub async fn wait_applied(&self, index: LogIndex) {
        self.parts.core.replica.wait_applied(index.0).await;
    }

    /// Whether the serving lease is valid at this moment. [`MemberHandle::serving`] reports the end of a lease
    /// slightly later, or much later if the process was suspended. Reads must therefore check it themselves.
    pub fn lease_holds(&self) -> bool {
        self.parts.serving.lease_holds()
    }

    /// Completes when the serving lease is valid.
    pub async fn leased(&self) {
        self.parts.serving.leased().await;
    }

    /// Returns the time since the end of the last serving lease, or 0 while it is valid.
    pub fn without_lease_ms(&self) -> u64 {
        self.parts.serving.without_lease_ms()
    }

    /// Completes when this member has no lease, and waiting cannot help: it was removed, or a majority refuses connections.
    pub async fn refused(&self) {
        self.parts.serving.refused().until(|is_refused| is_refused.then_some(())).await;
    }

    pub fn timeouts(&self) -> Timeouts {
        self.parts.core.flushes.timeouts()
    }

    /// Whether the tree is empty because a snapshot is being loaded. Not even stale reads are possible then.
    pub fn is_loading(&self) -> bool {
        self.parts.core.replica.is_loading()
    }

    /// Returns the time for which the disk has had pending writes without finishing any.
    pub fn disk_stall(&self) -> Duration {
        Duration::from_millis(self.parts.stalls.disk_ms())
    }

    pub fn serving(&self) -> &Latest<Serving> {
        self.parts.serving.latest()
    }

    /// Checks a stream that another member opened. `certified_name` is the member's name in its certificate,
    /// if it has one. Returns the future that serves the stream.
    pub async fn accept(
        &self,
        hello: Hello,
        certified_name: Option<&str>,
        stream: FrameStream,
    ) -> Result<impl Future<Output = ()> + Send + use<R>, Refusal> {
        let caller = self.parts.acceptor.check_hello(&hello, certified_name).await?;
        Ok(self.parts.acceptor.clone().serve_stream(hello, caller, stream))
    }

    /// Completes when this member cannot continue: because its disk failed, or did not respond while this
    /// member led, because its state is damaged or differs from the others', or because this version cannot read
    /// an entry. The process must end then.
    pub async fn failed(&self) -> String {
        tokio::select! {
            reason = self.raft_stopped() => reason,
            () = self.parts.core.replica.damaged() => DAMAGED.to_owned(),
            () = self.parts.stalls.hung() => {
                "a disk flush has hung for longer than syncLimit allows, while the disks of a majority work: check the disk".to_owned()
            }
            index = self.parts.serving.divergence().found() => {
                self.parts.leadership.leave_diverged().await;
                format!("after entry {} the state of this member differs from the majority's", index.0)
            }
        }
    }

    async fn raft_stopped(&self) -> String {
        // The server metrics change only with the leader and the membership. The other metrics change with every write,
        // and waking a thread each time would slow writes down.
        let mut changes = self.parts.core.watch_server();
        while changes.changed().await.is_ok() {}
        match &self.parts.core.raft.metrics().borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "Raft has stopped".to_owned(),
        }
    }

    /// Completes when this process must restart: its retired disk was asked to join again, its blank disk
    /// was given the data of an archive, or its history conflicts with the leader's.
    pub async fn restart_wanted(&self) {
        self.parts.core.restart.notified().await;
    }

    /// Stops the member. All client connections must be closed first.
    pub async fn shutdown(&self) {
        self.parts.core.stop();
        self.parts.serving.review();
        if let Err(error) = self.parts.core.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not stop cleanly");
        }
    }
}

/// Passes the membership to `addresses` at each check, until the process ends.
async fn update_addresses<R: AsyncRuntime>(core: &Core<R>, addresses: &Addresses<R>) {
    while !core.is_stopping() {
        addresses.record(core.membership(), core.member.id());
        core.checks.next(CHECK_INTERVAL_MS).await;
    }
}
