//! The state that all client connections of this process share, and their limits.
//!
//! The code is generic over the runtime, which is also the clock, so that a simulation can serve clients with it. The
//! caller supplies the randomness. Only latencies are measured with the machine's own clock, and no decision depends on
//! them.

mod departure;
pub mod end_session;
mod holds;
mod syncs;

use std::cell::LazyCell;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use zke_admin::insight::InsightQuery;
use zke_consensus::runtime::clock::Instant;
use zke_consensus::{AsyncRuntime, MemberHandle, TokioRuntime};
use zke_net::turn::end_turn;
use zke_wire::FrameDecoder;

use crate::admission::eviction;
use crate::admission::throttle::Bucket;
use crate::admission::watch_turns::WatchTurns;
use crate::admission_queue::AdmissionQueue;
use crate::auth::Random;
use crate::auth::config::{AuthConfig, SharedCredentials};
use crate::connection::accounting::Direction;
use crate::connection::{CloseStage, Connection};
use crate::endings::Sample;
use crate::hub::Hub;
use crate::options::Options;
use crate::relay::Relay;
use crate::telemetry::busy_paths::BusyPaths;
use crate::telemetry::limit_log::Limit;
use crate::telemetry::refusal_log::RefusalLog;
use crate::telemetry::stats::Stats;
use crate::verdict::{Cause, CloseReason};

/// The time between two checks for pending verdicts and for a shortage of memory.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between closing two connections during a shortage of memory.
const EVICTION_INTERVAL: Duration = Duration::from_millis(200);
/// The time in which the memory of closed connections returns to the system.
const SHEDDING_INTERVAL: Duration = Duration::from_secs(5);

/// Answers a question of the super user. Returns `None` while the process ends.
pub type Insight = Box<dyn Fn(InsightQuery) -> Option<BoxFuture<'static, String>> + Send + Sync>;

/// The state that all client connections of one process share.
pub struct Clients<R: AsyncRuntime = TokioRuntime> {
    pub member: MemberHandle<R>,
    pub hub: Arc<Hub>,
    pub stats: Arc<Stats>,
    pub options: Options,
    pub frames: FrameDecoder,
    /// The relay of the thread on which [`run`](Self::run) is polled.
    pub relay: Arc<Relay>,
    /// Cancelled when this process stops taking requests. Requests that were already read are answered, then the
    /// connections close.
    pub stop: CancellationToken,
    /// Cancelled when this process accepts no more connections: with `stop`, or earlier by [`leave`](Self::leave).
    pub leaving: CancellationToken,
    pub refusal_log: RefusalLog,
    pub busy_paths: BusyPaths,
    /// Holds clients that connect while this member does not serve.
    pub admission_queue: AdmissionQueue,
    /// Set by the daemon.
    pub insight: OnceLock<Insight>,
    pub(crate) random: Random,
    auth_config: Arc<SharedCredentials>,
    /// Limits the rate of new connections, if that is configured.
    throttle: Option<Mutex<Bucket>>,
    pending_syncs: AtomicUsize,
    began: R::Instant,
}

impl<R: AsyncRuntime> Clients<R> {
    pub fn new(
        member: MemberHandle<R>,
        hub: Arc<Hub>,
        stats: Arc<Stats>,
        options: Options,
        auth_config: Arc<SharedCredentials>,
        random: Random,
    ) -> Arc<Self> {
        hub.reached(&member.state().read());
        let began = R::Instant::now();
        hub.clock.get_or_init(|| Box::new(move || began.elapsed()));
        hub.required_schemes.get_or_init(|| options.required_schemes.clone());
        let throttle = options.connection_throttle.map(|throttle| Mutex::new(Bucket::new(throttle)));
        let stop = CancellationToken::new();
        Arc::new(Self {
            member,
            hub,
            refusal_log: RefusalLog::new(Arc::clone(&stats)),
            stats,
            frames: FrameDecoder::new(options.max_message_len),
            options,
            pending_syncs: AtomicUsize::new(0),
            relay: Arc::default(),
            leaving: stop.child_token(),
            stop,
            busy_paths: BusyPaths::default(),
            admission_queue: AdmissionQueue::default(),
            insight: OnceLock::new(),
            random,
            auth_config,
            throttle,
            began,
        })
    }

    /// Runs the tasks that all connections share, as long as it is polled: admits clients while the ensemble allows it,
    /// determines why sessions ended, and closes connections whose clients do not read or are revoked.
    pub async fn run(self: &Arc<Self>) {
        tokio::select! {
            biased;
            () = self.member.watch_raft() => {}
            () = self.follow_serving() => {}
            () = Arc::clone(self).run_thread(Arc::clone(&self.relay)) => {}
            () = self.run_periodic_checks() => {}
        }
    }

    /// Runs the tasks that the connections of the thread with this relay share, as long as it is polled.
    pub async fn run_thread(self: Arc<Self>, relay: Arc<Relay>) {
        futures::join!(
            relay.run(|| self.member.send_queued()),
            self.answer_syncs(&relay),
            self.give_turns(&relay.watch_turns)
        );
    }

    /// Admits the setWatches that wait on this thread, and removes the watches of closed connections.
    async fn give_turns(&self, turns: &WatchTurns) {
        loop {
            turns.work().await;
            // The end of the process frees the watches faster.
            while turns.round(|| !self.leaving.is_cancelled() && self.hub.remove_some_watches()) {
                end_turn().await;
            }
        }
    }

    /// Does the periodic checks. They share one timer, because waking a thread costs more than they do.
    async fn run_periodic_checks(&self) {
        let mut interval = CHECK_INTERVAL;
        let mut before = self.uptime();
        let mut shed_at = None;
        let mut enforced = self.auth_config();
        loop {
            R::sleep(interval).await;
            let now = self.uptime();
            self.record_verdicts(now, now.saturating_sub(before + interval));
            before = now;
            interval = CHECK_INTERVAL;
            for direction in [Direction::Receiving, Direction::Sending] {
                if self.is_short(direction) {
                    interval = EVICTION_INTERVAL;
                    self.evict(direction, now);
                }
            }
            if let Some(bytes) = self.member.excess_memory_bytes()
                && shed_at.is_none_or(|at| now >= at + SHEDDING_INTERVAL)
            {
                shed_at = Some(now);
                self.hub.shed_memory(bytes);
            }
            if let Some(changed) = self.auth_config_after(&enforced) {
                enforced = changed;
                self.close_revoked().await;
                before = self.uptime();
            }
        }
    }

    async fn close_revoked(&self) {
        /// The check of a certificate can take 0.1 ms, and other tasks need this thread.
        const CHECKS_PER_TURN: usize = 32;
        let mut closed = 0;
        for connections in self.hub.connections().chunks(CHECKS_PER_TURN) {
            closed += connections.iter().filter(|one| one.close_if_revoked(&self.auth_config())).count();
            end_turn().await;
        }
        if closed > 0 {
            tracing::info!(connections = closed, "closed the connections of revoked users");
        }
    }

    /// Runs a login with the current users. If they change meanwhile, the periodic check may miss the new identity, so
    /// the connection is checked here.
    pub(crate) fn log_in<T>(&self, connection: &Connection, login: impl FnOnce(&AuthConfig) -> T) -> T {
        let used = self.auth_config();
        let outcome = login(&used);
        connection.choose_account(&self.hub.watches);
        if let Some(changed) = self.auth_config_after(&used) {
            connection.close_if_revoked(&changed);
        }
        outcome
    }

    /// Returns the current credentials if they have replaced `earlier`.
    fn auth_config_after(&self, earlier: &Arc<AuthConfig>) -> Option<Arc<AuthConfig>> {
        Some(self.auth_config()).filter(|now| !Arc::ptr_eq(now, earlier))
    }

    fn record_verdicts(&self, at: Duration, late: Duration) {
        let (reads, writes) = (self.stats.reads.summary(), self.stats.writes.summary());
        let sample = Sample {
            at,
            late,
            disk: self.member.disk_stall(),
            elections: self.stats.elections.get(),
            answers: reads.count + writes.count,
            latency_us: reads.sum_us + writes.sum_us,
        };
        let members = LazyCell::new(|| self.member.status().members);
        self.hub.endings.check(sample, &self.stats, |id| {
            members.get(&id).map_or_else(|| id.to_string(), |node| node.name.clone())
        });
    }

    /// Closes up to `count` connections whose sessions own no ephemeral nodes, and returns their number. The oldest are
    /// closed first, so that a client that reconnects is not disturbed again.
    pub fn close_to_rebalance(&self, count: usize) -> usize {
        let sent_away = self.hub.connections().into_iter().filter(|connection| {
            let state = self.member.state().read();
            let session = state.session(connection.session());
            session.is_some_and(|session| session.num_ephemerals() == 0) && connection.close_to_rebalance()
        });
        sent_away.take(count).count()
    }

    /// Whether a message waits for the pool of this direction, or half of the pool is used.
    fn is_short(&self, direction: Direction) -> bool {
        let pool = self.hub.accounts.pool(direction.resource());
        let is_awaited = match direction {
            Direction::Receiving => pool.is_awaited(),
            Direction::Sending => self.stats.answers_waiting.get() > 0,
        };
        is_awaited || pool.used() >= pool.size().capacity / 2
    }

    /// Closes at most one slow connection, because others need the pool of this direction.
    fn evict(&self, direction: Direction, now: Duration) {
        let connections = self.hub.connections();
        let usage: Vec<_> = connections.iter().map(|connection| connection.usage(direction, now)).collect();
        let capacity = self.hub.accounts.pool(direction.resource()).size().capacity;
        if let Some(index) = eviction::choose(&usage, capacity) {
            self.close_for_memory(&connections[index], direction);
        }
    }

    pub(crate) fn close_for_memory(&self, connection: &Connection, direction: Direction) {
        let (counter, cause, limit) = match direction {
            Direction::Receiving => (
                &self.stats.large_requests_rejected,
                Cause::Member(CloseReason::PartialRequest),
                Limit::PartialRequests,
            ),
            Direction::Sending => (&self.stats.unread_closed, Cause::Unread, Limit::UnreadReplies),
        };
        self.stats.limits.note(limit, connection.peer().ip());
        counter.add(1);
        connection.record_cause(cause);
        connection.end(CloseStage::Cut);
    }

    /// Whether one more client may connect now (`connection_throttle_tokens`).
    pub fn may_connect(&self) -> bool {
        self.throttle.as_ref().is_none_or(|bucket| bucket.lock().take(self.uptime()))
    }

    /// Whether `connection` may be served now. Without a serving lease it may not, because the leader may already have
    /// expired the session. The caller then waits for the lease, and [`holds`] limits that time.
    pub(crate) fn may_serve(&self, connection: &Connection) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("read-without-lease") {
            return true;
        }
        if connection.is_read_only() { !self.member.is_loading() } else { self.member.lease_holds() }
    }

    /// Returns the credentials that this server accepts now.
    pub fn auth_config(&self) -> Arc<AuthConfig> {
        Arc::clone(&self.auth_config.read())
    }

    /// Returns the time since this process began to serve clients, by the clock of the runtime.
    pub fn uptime(&self) -> Duration {
        self.began.elapsed()
    }
}
