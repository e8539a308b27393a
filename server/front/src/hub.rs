//! The bridge between the log and the clients: passes applied results and events to the connections of this process.
//!
//! Guarantees for each connection: events of a zxid are queued before the reply to the write that caused them, and
//! before any read here can see that state. Results arrive in the order of the session. A connection is cut at once
//! when its session is closed, expires or moves to another connection. All connections are cut when this member installs
//! a snapshot, or stops serving for another reason than its lease.
//!
//! Never blocks the apply thread: it takes short locks and queues bytes.
//!
//! The folder has the commands that connections wait for, and the wake-ups between threads.

mod injection;
mod load;
mod relief;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use zke_consensus::{Activity, Latest, Observer, Touch};
use zke_tree::{Applied, Command, Event, LogIndex, Notices, Origin, Reply, State, Term, WatchTable};
use zke_wire::{EventKind, SessionId, WatcherEvent, Zxid, encode_event};

use crate::admission::account::Accounts;
use crate::admission::limits::Resource;
use crate::admission::watch_turns::FEW_WATCHES;
use crate::connection::client_origin::ClientOrigin;
use crate::connection::pending::Pending;
use crate::connection::{
    Access, CloseStage, Connection, ConnectionId, Delivery, OpenBatch, SharedEvents, Watches,
};
use crate::endings::{Endings, Evidence, request_mark};
use crate::faults::Faults;
use crate::telemetry::audit::Audit;
use crate::telemetry::digest_log::DigestLog;
use crate::telemetry::limit_log::Limit;
use crate::telemetry::quota_log::QuotaLog;
use crate::telemetry::stats::Stats;
use crate::verdict::Cause;

pub struct Hub {
    pub accounts: Arc<Accounts>,
    pub pending: Pending,
    pub watches: Watches,
    /// The closed connections whose watches are not removed yet. These still count in their pool, which bounds the list.
    closed_watchers: Mutex<VecDeque<ConnectionId>>,
    local: Mutex<Local>,
    /// Buffers of the apply thread. They have a lock only because the hub is shared.
    apply: Mutex<Apply>,
    /// Connections whose clients were active since the last report to the leader. Each is listed at most once, so the
    /// list is bounded. Each has its session beside it, because the thread of Raft must not wait for the lock of a
    /// connection, which an expensive read holds.
    touched: Mutex<Vec<(Arc<Connection>, SessionId)>>,
    /// The reconnects and refusals since the last report. Only existing sessions are added, so the set is bounded.
    unconnected: Mutex<BTreeSet<Touch>>,
    last_zxid: Latest<Zxid>,
    /// Wakes clients that wait to be admitted.
    opened: Notify,
    /// Digests of the state, with which operators compare members.
    pub digests: Mutex<DigestLog>,
    quotas: QuotaLog,
    pub endings: Endings,
    /// Returns the uptime by the clock of the runtime. It is set before a client is admitted.
    pub(crate) clock: OnceLock<Box<dyn Fn() -> Duration + Send + Sync>>,
    /// The schemes of which a client must use one, if any. It is set before a client is admitted.
    pub(crate) required_schemes: OnceLock<Vec<String>>,
    /// The audit log, if it is enabled and has been started.
    pub audit: OnceLock<Audit>,
    /// Set only in a member of `zkd dev`.
    pub faults: OnceLock<Box<dyn Faults>>,
    /// Term of the last applied entry, or 0 before the first one in this process.
    term: AtomicU64,
    /// The number of watches that events have triggered.
    deliveries: AtomicU64,
    /// Set by Raft's thread, which must not wait for the locks of connections.
    must_shed: AtomicBool,
    stats: Arc<Stats>,
}

/// The connections of this process.
#[derive(Default)]
struct Local {
    serving: bool,
    /// Whether clients that allow read-only mode are served without a quorum. Never true together with `serving`.
    read_only: bool,
    admitted: u64,
    /// The connections by id. The map is sorted, so that a simulation always closes them in the same order.
    connections: BTreeMap<ConnectionId, Arc<Connection>>,
    sessions: HashMap<SessionId, ConnectionId>,
}

/// Buffers that are used again for each entry.
#[derive(Default)]
struct Apply {
    encoded: BytesMut,
    backlog: OpenBatch,
    watchers: Vec<Arc<Connection>>,
    to_wake: Vec<Arc<Connection>>,
}

impl Hub {
    pub fn new(stats: Arc<Stats>, accounts: Arc<Accounts>) -> Self {
        Self {
            accounts,
            pending: Pending::default(),
            watches: Mutex::new(WatchTable::new()),
            closed_watchers: Mutex::default(),
            local: Mutex::default(),
            apply: Mutex::default(),
            touched: Mutex::default(),
            unconnected: Mutex::default(),
            last_zxid: Latest::default(),
            opened: Notify::new(),
            digests: Mutex::default(),
            quotas: QuotaLog::default(),
            endings: Endings::default(),
            clock: OnceLock::new(),
            required_schemes: OnceLock::new(),
            audit: OnceLock::new(),
            faults: OnceLock::new(),
            term: AtomicU64::new(0),
            deliveries: AtomicU64::new(0),
            must_shed: AtomicBool::new(false),
            stats,
        }
    }

    /// Admits a new connection. Returns `None` if this member does not serve it now. `may_read_only` means that the
    /// client accepts a connection for reads only where there is no quorum.
    pub fn admit(&self, client_origin: &ClientOrigin, may_read_only: bool) -> Option<Arc<Connection>> {
        let mut local = self.local.lock();
        if !(local.serving || local.read_only && may_read_only) {
            return None;
        }
        local.admitted += 1;
        let id = ConnectionId(local.admitted);
        let mode = if local.serving { Access::Full } else { Access::ReadOnly };
        let account = self.accounts.open(client_origin.peer.ip(), None);
        let connection =
            Arc::new(Connection::new(id, client_origin, mode, Arc::clone(&account), Arc::clone(&self.stats)));
        local.connections.insert(id, Arc::clone(&connection));
        drop(local);
        self.watches.lock().set_budget(id, account);
        Some(connection)
    }

    /// Removes a connection that has ended. Its watches follow, at once if they are few. The session continues.
    pub fn forget(&self, connection: &Connection) {
        // Close the connection first, so that it cannot set a watch after its watches were removed.
        connection.end(CloseStage::Cut);
        let (session, evidence) = (connection.session(), self.evidence(connection));
        let mut local = self.local.lock();
        local.connections.remove(&connection.id());
        if local.sessions.get(&session) == Some(&connection.id()) {
            local.sessions.remove(&session);
            // Record this under the lock, so that the end of the session finds either the connection or the record.
            self.endings.disconnected(session, evidence);
        }
        drop(local);
        self.add_load_of_ended(connection);
        if self.required_schemes.get().is_some_and(|schemes| connection.has_lost_login(schemes)) {
            self.unconnected.lock().insert(Activity::Refused.of(session));
        }
        let mut watches = self.watches.lock();
        if watches.count_of(connection.id()) <= FEW_WATCHES {
            return watches.remove_watcher(connection.id());
        }
        drop(watches);
        // Thousands of connections end at once with the lease. Their clients must not wait for this work.
        self.closed_watchers.lock().push_back(connection.id());
        connection.relay.watch_turns.announce_work();
    }

    /// Removes some watches of a closed connection, but few enough for the apply thread, which needs their lock too.
    /// Returns false if there are none.
    pub(crate) fn remove_some_watches(&self) -> bool {
        let Some(id) = self.closed_watchers.lock().front().copied() else { return false };
        if !self.watches.lock().remove_some(id) {
            let mut closed = self.closed_watchers.lock();
            closed.pop_front_if(|first| *first == id);
            zke_tree::shrink_queue(&mut closed);
        }
        true
    }

    /// Cuts the connection of `session` here, if there is one and it did not close the session itself.
    fn cut_session(&self, session: SessionId, cause: Cause) -> Option<Evidence> {
        let mut local = self.local.lock();
        let connection = local.sessions.remove(&session).and_then(|id| local.connections.get(&id).cloned());
        drop(local);
        let connection = connection?;
        connection.record_cause(cause);
        connection.on_session_lost();
        Some(self.evidence(&connection))
    }

    /// Cuts the connection of a session whose client has opened another one.
    fn cut_moved(&self, session: SessionId) {
        if let Some(evidence) = self.cut_session(session, Cause::Client) {
            self.endings.disconnected(session, evidence);
        }
    }

    fn evidence(&self, connection: &Connection) -> Evidence {
        let now = self.clock.get().map_or(Duration::ZERO, |now| now());
        connection.evidence(now, self.awaits_login(connection))
    }

    /// Tracks the creation, moves and end of sessions. `client` is the sender, if the command came through this
    /// process.
    fn follow_session(&self, state: &State, applied: &Applied<'_>, own: bool, client: Option<SocketAddr>) {
        match (applied.command, &applied.result) {
            (Command::CreateSession { session, .. } | Command::AttachSession { session, .. }, Ok(_)) => {
                if client.is_none() {
                    self.cut_moved(*session);
                }
                let attach_epoch = state.session(*session).map_or(0, |session| session.attach_epoch);
                self.endings.attached(*session, attach_epoch, applied.origin, own);
            }
            (Command::CloseSession { session, .. }, Ok(_)) => {
                let evidence = self.cut_session(*session, Cause::Expiry);
                if self.endings.take_mark(*session) && client.is_none() {
                    self.endings.ended_by_administrator(*session, evidence, own);
                } else if client.is_none()
                    && self.faults.get().is_some_and(|faults| faults.is_expired(*session))
                {
                    self.endings.expired_on_request(*session, evidence);
                } else {
                    self.endings.ended(*session, client.map(Evidence::Closed).or(evidence));
                }
            }
            (Command::CloseSession { session, .. }, Err(_)) if state.session(*session).is_none() => {
                self.endings.forget(*session);
            }
            (Command::CloseSession { session, .. }, Err(_)) => _ = self.endings.take_mark(*session),
            (command @ Command::AttachSession { session, .. }, Err(_))
                if *command == request_mark(*session) && state.session(*session).is_some() =>
            {
                self.endings.mark(*session);
            }
            _ => {}
        }
    }

    /// Starts to admit connections, or stops that and cuts all existing ones.
    pub fn serve(&self, serving: bool) {
        self.set_serving(serving);
        // Read-only clients are disconnected, so that they reconnect with write access.
        self.cut_if(|connection| !serving || connection.is_read_only());
    }

    /// Stops admitting connections, and keeps those with a session of the ensemble.
    pub(crate) fn hold(&self) {
        self.set_serving(false);
        self.cut_if(|connection| connection.is_read_only() || !connection.is_attached());
    }

    fn set_serving(&self, serving: bool) {
        let mut local = self.local.lock();
        (local.serving, local.read_only) = (serving, false);
        drop(local);
        self.opened.notify_waiters();
    }

    /// Starts to admit clients that accept reads only. Ends with the next [`serve`](Self::serve).
    pub fn serve_read_only(&self) {
        let mut local = self.local.lock();
        if !local.serving {
            local.read_only = true;
            tracing::warn!("no quorum: serving only clients that allow read-only mode");
        }
        drop(local);
        // Their clients can read again after a reconnect.
        self.cut_if(Connection::could_be_read_only);
        self.opened.notify_waiters();
    }

    /// Completes at the next change that can affect [`admit`](Self::admit).
    pub fn opened(&self) -> Notified<'_> {
        self.opened.notified()
    }

    pub fn is_read_only(&self) -> bool {
        self.local.lock().read_only
    }

    /// Whether any clients are admitted.
    pub fn is_open(&self) -> bool {
        let local = self.local.lock();
        local.serving || local.read_only
    }

    pub fn is_serving(&self) -> bool {
        self.local.lock().serving
    }

    /// Returns a connection, unless it has ended.
    pub(crate) fn connection(&self, id: ConnectionId) -> Option<Arc<Connection>> {
        self.local.lock().connections.get(&id).cloned()
    }

    /// All connections at this moment, attached or not, the oldest first.
    pub fn connections(&self) -> Vec<Arc<Connection>> {
        self.local.lock().connections.values().cloned().collect()
    }

    pub fn connection_count(&self) -> usize {
        self.local.lock().connections.len()
    }

    /// Returns the last zxid of this member's state, which is updated after each entry.
    pub fn last_zxid(&self) -> &Latest<Zxid> {
        &self.last_zxid
    }

    /// Publishes the last zxid of `state`. The caller holds the lock of the state.
    pub fn reached(&self, state: &State) {
        self.last_zxid.set(state.last_zxid());
    }

    /// Records that the client of `connection` has sent something, unless it still has to log in. The connection must
    /// have its session.
    pub fn touch(&self, connection: &Arc<Connection>) {
        if !connection.touch() {
            return;
        }
        if self.awaits_login(connection) {
            return connection.clear_touch();
        }
        let session = connection.session();
        self.touched.lock().push((Arc::clone(connection), session));
    }

    pub(crate) fn awaits_login(&self, connection: &Connection) -> bool {
        self.required_schemes
            .get()
            .is_some_and(|schemes| !schemes.is_empty() && !connection.has_any_scheme(schemes))
    }

    /// Records that a client has sent the password of `session`, which is not attached to its connection yet.
    pub fn touch_reconnecting(&self, activity: Activity, session: SessionId) {
        self.unconnected.lock().insert(activity.of(session));
    }

    /// Stops admitting connections. The existing ones answer the requests that they have read, then close.
    pub fn drain(&self) {
        self.set_serving(false);
        self.connections().iter().for_each(|connection| connection.close_for_shutdown());
    }

    pub fn cut_all(&self) {
        self.cut_if(|_| true);
    }

    fn cut_if(&self, is_affected: impl Fn(&Connection) -> bool) {
        for connection in self.connections().iter().filter(|connection| is_affected(connection)) {
            connection.on_serving_stopped();
        }
    }

    /// Makes `connection` the local connection of `session`, and cuts the previous one.
    fn bind_session(&self, session: SessionId, connection: &Arc<Connection>) {
        self.cut_moved(session);
        let mut local = self.local.lock();
        if local.connections.contains_key(&connection.id()) {
            local.sessions.insert(session, connection.id());
        }
    }

    /// Counts an election if the last entry has a different term from the previous entry.
    fn note_election(&self, state: &State) {
        let (_, Term(term)) = state.applied();
        let before = self.term.swap(term, Relaxed);
        if before != 0 && before != term {
            self.stats.elections.add(1);
        }
    }

    /// Sends the events of one command to the connections that watch for them.
    fn send_events(&self, events: &[Event]) {
        /// The number of events of four creates or deletes. If a command has more events, or long ones, the connections
        /// share one encoded copy.
        const FEW: usize = 8;
        const CHEAP: usize = 1 << 10;
        if events.len() <= FEW && events.iter().all(|event| event.cost() <= CHEAP) {
            events.iter().for_each(|event| self.deliver(event));
            return;
        }
        let Notices { notices, watches } = self.watches.lock().trigger_all(events);
        for (event, watches) in events.iter().zip(&watches) {
            self.count_watches(event, *watches);
        }
        if notices.is_empty() {
            return;
        }
        let shared = Arc::new(SharedEvents::new(events, &watches, &self.accounts));
        let local = self.local.lock();
        let connections = notices
            .into_iter()
            .filter_map(|notice| Some((local.connections.get(&notice.watcher)?.clone(), notice.lists)));
        let connections: Vec<_> = connections.collect();
        drop(local);
        let to_wake = connections.into_iter().filter_map(|(connection, lists)| {
            let wake = connection.notify(&shared, lists);
            wake.then_some(connection)
        });
        self.apply.lock().to_wake.extend(to_wake);
    }

    /// Counts the nodes that a command has written.
    fn count_writes(&self, events: &[Event]) {
        for event in events.iter().filter(|event| event.kind != EventKind::NodeChildrenChanged) {
            let bytes = (event.path.len() + event.data_bytes) as u64;
            self.stats.writes_by_namespace.count(&event.path, |writes| writes.record(bytes));
        }
    }

    fn count_watches(&self, event: &Event, watches: usize) {
        self.deliveries.fetch_add(watches as u64, Relaxed);
        self.stats.record_watches(event.kind, watches);
        self.stats.watch_bytes.add((watches * event.path.len()) as u64);
    }

    fn deliver(&self, event: &Event) {
        let mut apply = self.apply.lock();
        let Apply { encoded, backlog, watchers, to_wake } = &mut *apply;
        let mut ids = self.watches.lock().trigger(event);
        self.count_watches(event, ids.len());
        if ids.is_empty() {
            return;
        }
        // The oldest connection gets its event first, so a process that reads its connections in order need not wait.
        ids.sort_unstable();
        let local = self.local.lock();
        watchers.extend(ids.iter().filter_map(|id| local.connections.get(id).cloned()));
        drop(local);
        encoded.clear();
        let watcher_event = WatcherEvent { kind: event.kind, path: Arc::clone(&event.path) };
        encode_event(event.zxid, &watcher_event, encoded);
        let mut delivery = Delivery::new(encoded, backlog, self.accounts.pool(Resource::Replies));
        to_wake.extend(watchers.drain(..).filter(|watcher| watcher.deliver(event, &mut delivery)));
    }

    /// Passes the result of a command to the connection that proposed it.
    fn complete(&self, connection: Arc<Connection>, state: &State, applied: &Applied<'_>) {
        // A backup that begins after the ensemble has stopped serving must have every acknowledged write.
        if !state.serving() {
            connection.record_cause(Cause::NotServing);
            connection.end(CloseStage::Cut);
        }
        self.inject_fault(&connection, applied);
        if let Some(limit) = Limit::of(applied) {
            self.stats.limits.note(limit, connection.peer().ip());
        }
        if connection.is_attached() {
            if connection.complete(applied, state, &self.watches) {
                self.apply.lock().to_wake.push(connection);
            }
            return;
        }
        let attached = connection.complete_attach(&applied.result, applied.zxid, state);
        match (attached, applied.command, &applied.result) {
            (Some(session), ..) => self.bind_session(session, &connection),
            // The session was attached to a connection that has since ended. Its previous connection must not continue
            // either.
            (None, Command::AttachSession { session, .. }, Ok(_)) => self.cut_moved(*session),
            (None, ..) => {}
        }
    }
}

impl Observer for Hub {
    fn applied(&self, state: &State, applied: &Applied<'_>, own: bool) {
        self.stats.commits.add(1);
        if DigestLog::wants(applied.zxid) {
            self.digests.lock().note(state, applied.zxid);
        }
        self.send_events(applied.events);
        self.count_writes(applied.events);
        if own {
            self.quotas.note(applied.over_quota, &self.stats);
        }
        let waiting = if own { self.pending.take(applied.sequence) } else { None };
        let client = waiting.as_ref().map(|connection| connection.peer());
        if let Some(audit) = self.audit.get() {
            if let Some(connection) = &waiting {
                audit.client(applied, &state.writer(applied.command), connection.peer().ip());
            }
            if let (true, Command::CloseSession { session, .. }, Ok(_)) =
                (own, applied.command, &applied.result)
            {
                audit.session_closed(*session, applied);
            }
            if let (true, Command::Restore(batch), Ok(Reply::Restored(result))) =
                (own, applied.command, &applied.result)
            {
                audit.restored(batch, result);
            }
        }
        // The result is delivered before the session is cut, so that the connection that closed it still gets its
        // answer.
        if let Some(connection) = waiting {
            self.complete(connection, state, applied);
        }
        self.follow_session(state, applied, own, client);
    }

    fn expiring(&self, session: SessionId, reporter: Option<Origin>, reporting: &[Origin]) {
        self.endings.expiring(session, reporter, reporting);
    }

    fn requires_login(&self) -> bool {
        self.required_schemes.get().is_some_and(|schemes| !schemes.is_empty())
    }

    fn may_be_slow(&self, operations: usize) -> bool {
        /// The number of watches that can be triggered in about 25 ms.
        const TRIGGERED_MAX: usize = 50_000;
        /// A lower limit for persistent watches, because every entry can trigger them again. With the longest ACL, this
        /// many events take about 4 ms.
        const REPEATED_MAX: usize = 2_000;
        // A list of watches for an administrator holds the lock for milliseconds.
        self.watches.try_lock().is_none_or(|watches| {
            watches.watches() > TRIGGERED_MAX || operations * watches.persistent_watches() > REPEATED_MAX
        })
    }

    fn deliveries(&self) -> u64 {
        self.deliveries.load(Relaxed)
    }

    fn shed_watchers(&self) {
        self.must_shed.store(true, Relaxed);
    }

    fn entry_done(&self, state: &State, _: LogIndex) {
        self.note_election(state);
        self.reached(state);
    }

    fn unlocked(&self) {
        if self.must_shed.swap(false, Relaxed) {
            self.shed_busiest_watchers();
        }
        let to_wake = &mut self.apply.lock().to_wake;
        Connection::wake_writers(to_wake);
        to_wake.clear();
    }

    fn unloaded(&self) {
        self.cut_all();
    }

    fn replaced(&self, state: &State) {
        let zxid = format_args!("{:#x}", state.last_zxid().0);
        tracing::info!(%zxid, "installed a snapshot of another member, and disconnected all clients");
        self.cut_all();
        self.pending.clear();
        self.endings.replaced(state);
        self.reached(state);
    }

    fn drain_touched(&self, out: &mut Vec<Touch>) {
        for (connection, session) in self.touched.lock().drain(..) {
            connection.clear_touch();
            out.push(Activity::Active.of(session));
        }
        out.extend(std::mem::take(&mut *self.unconnected.lock()));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::admission::limits::Limits;
    use crate::connection::Arrival;
    use crate::requests::Read;

    /// Opens a connection from `host` that adds watches until they are refused. Returns it with their memory.
    fn fill_watches(hub: &Hub, host: u8) -> (Arc<Connection>, usize) {
        let origin = ClientOrigin::plain(([10, 0, 0, host], 1).into(), Arc::default());
        let connection = hub.admit(&origin, false).expect("it serves");
        let (state, arrival) = (State::new(), Arrival { xid: 1, received: Instant::now(), bytes: 0 });
        // These paths are short enough to be answered on arrival.
        let name = format!("-{}{}", connection.id().0, "x".repeat(8_000));
        let mut number = 0;
        while hub.watches.lock().count_of(connection.id()) == number {
            let watch = Read::AddWatch { path: format!("/{number}{name}"), recursive: false };
            connection.read(arrival, watch, &state, &hub.watches);
            number += 1;
        }
        let bytes = hub.watches.lock().bytes_of(connection.id());
        (connection, bytes)
    }

    #[test]
    fn one_address_gets_most_of_the_memory_for_watches_but_leaves_room_for_another() {
        const MAX_BYTES: usize = 16 << 20;
        let limits = Limits { watches_bytes: Some(MAX_BYTES), ..Limits::default() };
        let hub = Hub::new(Arc::default(), Arc::new(Accounts::new(limits, || 0)));
        hub.serve(true);
        let greedy: Vec<_> = (0..10).map(|_| fill_watches(&hub, 1)).collect();
        assert!(greedy[..4].iter().map(|(_, bytes)| bytes).sum::<usize>() > MAX_BYTES / 8 * 7);
        assert!(greedy[9].1 < MAX_BYTES / 8);
        assert!(fill_watches(&hub, 2).1 >= MAX_BYTES / 8, "another address has no room");
        greedy[..4].iter().for_each(|(connection, _)| hub.forget(connection));
        assert!(
            greedy[..4]
                .iter()
                .all(|(connection, bytes)| hub.watches.lock().bytes_of(connection.id()) == *bytes)
        );
        while hub.remove_some_watches() {}
        assert!(fill_watches(&hub, 1).1 >= MAX_BYTES / 4, "closed connections still count");
    }

    #[test]
    fn a_read_only_member_queues_no_session_touches_for_the_leader() {
        let hub = Hub::new(Arc::default(), Arc::default());
        hub.serve_read_only();
        let peer = ([127, 0, 0, 1], 1).into();
        let client_origin = ClientOrigin::plain(peer, Arc::default());
        let connection = hub.admit(&client_origin, true).expect("it is content with reads");
        hub.touch(&connection);
        assert!(hub.touched.lock().is_empty());
    }

    #[test]
    fn many_watches_are_not_triggered_on_the_thread_of_raft() {
        type Arm = fn(&mut WatchTable<ConnectionId>, &str, ConnectionId);
        let may_be_slow = |arm: Arm, watchers: u64| {
            let hub = Hub::new(Arc::default(), Arc::default());
            (0..watchers).for_each(|id| arm(&mut hub.watches.lock(), "/a", ConnectionId(id)));
            hub.may_be_slow(16)
        };
        assert!(!may_be_slow(WatchTable::arm_data, 5_000) && may_be_slow(WatchTable::arm_data, 60_000));
        assert!(
            !may_be_slow(WatchTable::arm_persistent, 100) && may_be_slow(WatchTable::arm_persistent, 770)
        );
        assert!(may_be_slow(WatchTable::arm_child, 60_000) && may_be_slow(WatchTable::arm_recursive, 1_000));
    }
}
