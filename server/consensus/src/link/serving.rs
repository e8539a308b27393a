//! Decides whether this member may serve clients now, and gives the reason if not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use openraft::AsyncRuntime;
use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_tree::{EnsembleId, LogIndex};

use crate::core::Core;
use crate::history::History;
use crate::lease::ServingLease;
use crate::link::barriers::Barriers;
use crate::membership::configuration::awaits_vote;
use crate::membership::swap::Swap;
use crate::replica::agreement::Divergence;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::runtime::latest::Latest;
use crate::timeouts::HANG_MS_MAX;

/// The time between two checks of a member that waits to serve clients, in milliseconds.
const WAITING_REVIEW_MS: u64 = 25;
/// The time in which a member must apply the entries up to a read barrier. Otherwise it requests a newer one.
const CATCH_UP_RETRY: Duration = Duration::from_millis(500);

/// Whether this member may serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Serving {
    Yes,
    No(NotServing),
}

impl Serving {
    /// Whether the member does its part: it serves clients, or would do so after a take-over.
    pub fn is_ready(self) -> bool {
        matches!(self, Serving::Yes | Serving::No(NotServing::Following))
    }

    pub(crate) fn is_disputed(self) -> bool {
        self == Serving::No(NotServing::HistoryDisputed)
    }
}

/// The reason why a member does not accept clients. If there are several, the first one in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotServing {
    #[error(
        "the history of this member conflicts with the leader's: acknowledged writes may be lost, and this disk may have \
         their only copy. Keep the disk, and save them with `zkd backup --lost-writes` or with a ZkBackup, as \
         docs/tasks/lost-writes.md describes"
    )]
    HistoryConflict,
    #[error(
        "another member has a different history, and no majority follows this one: start all members. If none is left to \
         start, keep the disk, and save its data with `zkd backup --lost-writes` or with a ZkBackup, as \
         docs/tasks/lost-writes.md describes"
    )]
    HistoryDisputed,
    #[error(
        "this volume has the data from before a restore or a recovery, so it serves no clients: see the conditions of the \
         ZkEnsemble"
    )]
    Fenced,
    #[error(
        "this volume has the data of another ensemble than the operator expects, so it serves no clients. If a restore or \
         a recovery runs, wait for it. Otherwise, give this member its own volume: see the conditions of the ZkEnsemble"
    )]
    Foreign,
    #[error(
        "the data is being handed back to ZooKeeper: when `zke hand-back` reports success, start ZooKeeper. \
         zkd serves again only after ZooKeeper has run"
    )]
    HandingBack,
    #[error(
        "this server has handed its data back to ZooKeeper: when all servers have done so, start ZooKeeper. \
         zkd serves again only after ZooKeeper has run"
    )]
    HandedBack,
    #[error("this server was removed from its ensemble, and its disk was retired: stop it, or add it again")]
    Retired,
    #[error("the state of this member differs from the majority's: its disk has to be replaced")]
    Diverged,
    #[error(
        "a swap is under way: this server has the files of ZooKeeper, and waits for the other servers. If \
         this lasts, its log says what is missing"
    )]
    Swapping,
    #[error("this disk is blank and waits to be added to an ensemble")]
    Blank,
    #[error(
        "the PVC of this member has changed, so its volume may be an older copy. It votes only after it has caught up, or \
         while all voters answer: start all members. If one cannot return, create a ZkRecovery (see docs/tasks/recover.md)"
    )]
    RestoredCopy,
    #[error(
        "zke restore has paused the clients for its safety backup. If it was interrupted, run it again. To continue with \
         the present data instead, delete the pods of all members"
    )]
    Paused,
    #[error("the ensemble is starting or being restored, and does not accept any clients yet")]
    NotYet,
    #[error("this member has not caught up, and no leader has answered yet")]
    NoLeader,
    #[error("this member has not caught up with the leader since it started")]
    CatchingUp,
    #[error("this participant gets its vote after five seconds in sync: do not stop another server yet")]
    NoVote,
    #[error("no leader answered within the serving lease: quorum may be lost")]
    NoLease,
    #[error(
        "this member lags behind the leader by more than the serving lease: check whether its volume is full, or its \
         disk, network or CPU is too slow"
    )]
    Lagging,
    #[error("the ensemble follows ZooKeeper, and accepts clients after zke take-over")]
    Following,
    #[error("this process is stopping")]
    Stopping,
}

/// The operator's knowledge about the data that may be served.
#[derive(Default)]
struct Fence {
    former: Vec<EnsembleId>,
    expected: Option<EnsembleId>,
}

impl Fence {
    fn refusal(&self, own: EnsembleId) -> Option<NotServing> {
        if self.former.contains(&own) {
            return Some(NotServing::Fenced);
        }
        self.expected.is_some_and(|expected| expected != own).then_some(NotServing::Foreign)
    }
}

/// The state that decides whether this member may serve clients.
pub(crate) struct ServingState<R: AsyncRuntime> {
    core: Arc<Core<R>>,
    history: Arc<History>,
    barriers: Arc<Barriers>,
    swap: Option<Arc<Swap>>,
    lease: ServingLease,
    /// Notified by each check at which this member may serve. A lease can end and be renewed between two checks.
    renewed: Notify,
    /// See [`crate::MemberHandle::refused`].
    refused: Latest<bool>,
    divergence: Divergence,
    fence: Mutex<Fence>,
    /// Whether this member could serve clients at the last check.
    serving: Latest<Serving>,
    /// 1 plus the number of snapshots that were installed when this member last reached a read barrier. 0 before the
    /// first barrier.
    caught_up: AtomicU64,
    /// Whether this process has had its configured role. An observer that is promoted later keeps its clients.
    has_joined: AtomicBool,
    /// Held during a check, so that the result of an earlier one on another thread cannot replace it.
    reviewing: Mutex<()>,
}

impl<R: AsyncRuntime> ServingState<R> {
    pub(crate) fn new(
        core: Arc<Core<R>>,
        history: Arc<History>,
        barriers: Arc<Barriers>,
        swap: Option<Arc<Swap>>,
    ) -> ServingState<R> {
        ServingState {
            core,
            history,
            barriers,
            swap,
            lease: ServingLease::default(),
            renewed: Notify::new(),
            refused: Latest::default(),
            divergence: Divergence::default(),
            fence: Mutex::default(),
            serving: Latest::new(Serving::No(NotServing::NoLeader)),
            caught_up: AtomicU64::new(0),
            has_joined: AtomicBool::new(false),
            reviewing: Mutex::default(),
        }
    }

    /// Returns whether this member could serve at the last check. Callers can wait for changes.
    pub(crate) fn latest(&self) -> &Latest<Serving> {
        &self.serving
    }

    pub(crate) fn divergence(&self) -> &Divergence {
        &self.divergence
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.caught_up.load(Ordering::Acquire) == self.core.replica.installs() + 1
    }

    fn serving_now(&self) -> Serving {
        let refusal = if self.core.is_stopping() { Some(NotServing::Stopping) } else { self.refusal() };
        refusal.map_or(Serving::Yes, Serving::No)
    }

    fn refusal(&self) -> Option<NotServing> {
        let identity = self.core.member.identity();
        if self.core.member.is_isolated() {
            return Some(NotServing::HistoryConflict);
        }
        if let Some(refusal) = identity.ensemble.and_then(|own| self.fence.lock().refusal(own)) {
            return Some(refusal);
        }
        if self.core.member.is_handing_back() {
            let is_done = self.swap.as_deref().is_some_and(Swap::has_handed_back);
            return Some(if is_done { NotServing::HandedBack } else { NotServing::HandingBack });
        }
        if self.core.member.is_retired() {
            return Some(NotServing::Retired);
        }
        if self.divergence.is_known() {
            return Some(NotServing::Diverged);
        }
        if identity.ensemble.is_none() {
            let is_swapping = self.swap.as_deref().is_some_and(Swap::has_offered_files);
            return Some(if is_swapping { NotServing::Swapping } else { NotServing::Blank });
        }
        if self.has_quorum() {
            self.history.end_dispute();
        } else if self.history.is_disputed() && !self.core.is_its_own_quorum() {
            return Some(NotServing::HistoryDisputed);
        }
        if self.history.claim.may_be_copy() && !self.has_quorum() && !self.core.is_its_own_quorum() {
            return Some(NotServing::RestoredCopy);
        }
        if !self.core.replica.summary().serving {
            return Some(if self.core.is_paused() { NotServing::Paused } else { NotServing::NotYet });
        }
        if self.core.replica.is_loading() {
            return Some(NotServing::CatchingUp);
        }
        if !self.has_caught_up() {
            return Some(if self.has_quorum() { NotServing::CatchingUp } else { NotServing::NoLeader });
        }
        // Scripts stop the next server as soon as this one serves.
        if !self.has_joined.load(Ordering::Relaxed) {
            if awaits_vote(&self.core) {
                return Some(NotServing::NoVote);
            }
            self.has_joined.store(true, Ordering::Relaxed);
        }
        if self.lease_holds() {
            return self.core.replica.summary().is_following().then_some(NotServing::Following);
        }
        // A member hears no leader while its disk hangs in a vote, so that silence says nothing about the quorum.
        let hangs_in_vote =
            self.core.is_leaving_term() && self.core.flushes.without_progress_ms() > HANG_MS_MAX;
        Some(if self.has_quorum() || hangs_in_vote { NotServing::Lagging } else { NotServing::NoLease })
    }

    /// Whether a leader with a quorum has answered within the serving lease.
    pub(crate) fn has_quorum(&self) -> bool {
        self.lease.is_granted(self.core.clock.boot_ms())
    }

    /// Whether the serving lease is valid. A leader that is its own quorum needs no lease: even if its disk prevents it
    /// from extending one, no other leader can have been elected.
    pub(crate) fn lease_holds(&self) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("endless-lease") {
            return true;
        }
        if self.divergence.is_known() || self.core.member.is_isolated() || self.core.replica.is_loading() {
            return false;
        }
        if self.lease.holds(self.core.clock.boot_ms()) {
            return true;
        }
        // The apply thread does not update the lease, because that would cost time for every entry.
        self.lease.applied(self.core.replica.applied_index());
        self.lease.holds(self.core.clock.boot_ms()) || self.core.is_its_own_quorum()
    }

    /// Completes when the serving lease is valid.
    pub(crate) async fn leased(&self) {
        loop {
            let renewed = self.renewed.notified();
            if self.lease_holds() {
                return;
            }
            renewed.await;
        }
    }

    pub(crate) fn without_lease_ms(&self) -> u64 {
        self.core.clock.boot_ms().saturating_sub(self.lease.end_ms())
    }

    pub(crate) fn refused(&self) -> &Latest<bool> {
        &self.refused
    }

    /// Called when the leader has granted the request for a lease that was sent at `sent_ms`, after it had applied
    /// `index`.
    pub(crate) fn extend_lease(&self, sent_ms: u64, index: u64) {
        self.lease.granted(sent_ms, self.core.options.lease_ms(), index);
        self.lease.applied(self.core.replica.applied_index());
        self.review();
    }

    /// Called when the leader reports that a majority has a different state after this entry.
    pub(crate) fn on_divergence(&self, index: LogIndex) {
        self.divergence.learn(index);
        self.review();
        self.divergence.announce();
    }

    /// See [`crate::MemberHandle::fence`].
    pub(crate) fn fence(&self, former: Vec<EnsembleId>, expected: Option<EnsembleId>) {
        *self.fence.lock() = Fence { former, expected };
        self.review();
    }

    /// Checks whether this member may serve, and notifies the daemon of a change.
    pub(crate) fn review(&self) {
        let _turn = self.reviewing.lock();
        let now = self.serving_now();
        if now == Serving::Yes {
            self.core.member.note_serving();
            self.renewed.notify_waiters();
        }
        if !self.serving.set(now) {
            return;
        }
        match now {
            Serving::Yes => tracing::info!("serving clients"),
            Serving::No(reason @ (NotServing::HistoryConflict | NotServing::HistoryDisputed)) => {
                tracing::error!(%reason, "not serving clients")
            }
            // A step of each first start. Without an operator, nobody has to act on it.
            Serving::No(reason @ NotServing::NotYet) if self.core.options.serve_at_once => {
                tracing::debug!(%reason, "not serving clients")
            }
            Serving::No(reason) => tracing::info!(%reason, "not serving clients"),
        }
    }

    /// Publishes the end of each lease, for as long as it is polled. It needs no other task, so it works while Raft's thread
    /// is blocked.
    pub(crate) async fn watch_lease(&self) {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("front-waits-for-raft") {
            return std::future::pending().await;
        }
        loop {
            self.serving.until(|serving| serving.is_ready().then_some(())).await;
            let sleep_ms = match self.lease.left_ms(self.core.clock.boot_ms()) {
                // A member that is its own quorum serves without a lease.
                0 => WAITING_REVIEW_MS,
                left_ms => left_ms,
            };
            R::sleep(Duration::from_millis(sleep_ms)).await;
            self.review();
        }
    }

    /// Requests the first barrier after a start or an installed snapshot, and detects the retirement of this member. Runs
    /// until the process ends.
    pub(crate) async fn run(&self) {
        while !self.core.is_stopping() {
            if self.has_caught_up() {
                tokio::select! {
                    biased;
                    () = self.core.replica.replaced() => {}
                    () = self.next_review() => {}
                }
            } else {
                self.catch_up().await;
            }
            self.notice_retirement().await;
            self.review();
        }
    }

    /// Waits for the next check, which is needed because some reasons to stop serving, such as the retirement of this
    /// member, cause no event.
    async fn next_review(&self) {
        let pause = Duration::from_millis(WAITING_REVIEW_MS);
        match self.serving.get() {
            // A new single server admits clients with its next entry. A pause would be a large part of its start.
            Serving::No(NotServing::NotYet) if self.core.is_its_own_quorum() => {
                let next = self.core.replica.wait_applied(self.core.replica.applied_index() + 1);
                let _ = R::timeout(pause, next).await;
            }
            Serving::No(_) => R::sleep(pause).await,
            Serving::Yes => tokio::select! {
                biased;
                () = self.core.checks.next(CHECK_INTERVAL_MS) => {}
                () = self.serving.until(|serving| (serving != Serving::Yes).then_some(())) => {}
            },
        }
    }

    async fn catch_up(&self) {
        let installs = self.core.replica.installs();
        let mut barrier = self.barriers.ask();
        // The answer needs two round trips, which can take longer than one wait.
        let index = loop {
            match R::timeout(CATCH_UP_RETRY, &mut barrier).await {
                Ok(Ok(index)) => break index,
                Err(_) if !self.core.is_stopping() => {
                    self.notice_retirement().await;
                    self.review();
                }
                _ => return,
            }
        };
        if R::timeout(CATCH_UP_RETRY, self.core.replica.wait_applied(index)).await.is_ok() {
            self.caught_up.store(installs + 1, Ordering::Release);
        }
    }

    async fn notice_retirement(&self) {
        if !self.core.member.takes_part() {
            return;
        }
        let member = self.core.member.id();
        if !self.core.replica.summary().is_retired(member) {
            return;
        }
        match self.core.member.retire().await {
            Ok(()) => tracing::warn!(%member, "this disk was retired from its ensemble"),
            Err(error) => tracing::error!(%error, "cannot record that this disk was retired"),
        }
    }
}
