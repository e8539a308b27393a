//! Commits what ZooKeeper's leader sends, one batch after the other. Only the leader does this.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use tokio::runtime::Runtime;
use zke_consensus::{MemberHandle, Role};
use zke_tree::{CopyState, CopyStep, Follow, FollowStep, Notes, TakeOver};
use zke_wire::{SessionId, Zxid};
use zke_zookeeper_peer::{Event, PeerError, Start};

use super::comparison::SecondCopy;
use super::inbox::{Inbox, Item};
use super::local_sessions::LocalSessions;
use super::old_servers::OldServers;
use super::probes::Probes;
use super::report;
use super::traffic::{Habit, Traffic};
use crate::daemon::Daemon;

/// The size of one log entry. It is applied within some milliseconds.
const BATCH_BYTES: usize = 512 << 10;
const DISCARDED_PER_BATCH: usize = 2_000;
/// The time for which a batch collects transactions. No client waits for them, and fewer entries cost less CPU time.
const COLLECT_TIME: Duration = Duration::from_millis(10);
/// The time without any item after which there is no lag, and the leadership is checked.
const IDLE_TIME: Duration = Duration::from_millis(200);
/// The search for warnings and automatic comparisons pause for this many times their own duration, and for at least a
/// second, because no transactions are committed during them.
const REST_FACTOR: u32 = 20;

pub(super) struct Relay<'a> {
    daemon: &'a Daemon,
    member: &'a MemberHandle,
    runtime: &'a Runtime,
    /// See [`Follow::turn`].
    turn: u64,
    /// The epoch of ZooKeeper's leader, after the current connection has joined it.
    joined: Option<u32>,
    /// Counts while the current connection has joined.
    local_sessions: LocalSessions,
    next_survey: Instant,
    next_comparison: Instant,
}

impl<'a> Relay<'a> {
    pub fn new(daemon: &'a Daemon, runtime: &'a Runtime) -> Self {
        let (member, now) = (&daemon.clients.member, Instant::now());
        Self {
            daemon,
            member,
            runtime,
            turn: 0,
            joined: None,
            local_sessions: LocalSessions::default(),
            next_survey: now,
            next_comparison: now,
        }
    }

    /// Returns the state of the move if this member leads and has caught up. Makes a new ensemble a follower first.
    pub fn begin(&self) -> Result<Option<Arc<Follow>>> {
        if !self.leads() {
            return Ok(None);
        }
        self.runtime.block_on(self.member.begin_to_follow())?;
        Ok(self.follow().ok().filter(|_| self.member.serving().get().is_ready()))
    }

    /// Follows over one connection. Returns `Ok` if the next one can be opened at once.
    pub fn run(&mut self, old: &OldServers<'_>, follow: &Follow) -> Result<()> {
        (self.turn, self.joined) = (follow.turn, None);
        let last = (follow.copy == CopyState::Exact).then(|| self.zxid());
        if last.is_none() {
            self.discard()?;
        }
        let (connection, start) = old.join(last, &follow.configuration)?;
        match (start, last) {
            (Start::Continues, Some(_)) => {}
            (Start::Copy(zxid), None) => {
                tracing::info!(%zxid, "copying ZooKeeper's tree");
                self.commit(CopyStep::Start { zxid })?;
                self.report(String::new());
            }
            (_, None) => bail!("ZooKeeper's leader has sent no copy of its tree"),
            (_, Some(zxid)) => {
                ensure!(
                    follow.take_over != TakeOver::Prepared,
                    "a take-over is unfinished: run zke take-over again"
                );
                tracing::info!(%zxid, "ZooKeeper cannot continue at this zxid: discarding the copy");
                return self.commit(CopyStep::Discard { paths: Vec::new() });
            }
        }
        let relayed = self.relay(old, &Inbox::open(connection, start)?);
        self.local_sessions = LocalSessions::default();
        if relayed.as_ref().is_err_and(|error| matches!(error.downcast_ref(), Some(PeerError::TooLong))) {
            let mut traffic = self.traffic()?;
            traffic.record(Habit::HugeRequest, 0, "");
            self.survey(&traffic)?;
            // Each connection that continues would get this transaction again.
            self.commit(CopyStep::Discard { paths: Vec::new() })?;
        }
        relayed
    }

    fn relay(&mut self, old: &OldServers<'_>, inbox: &Inbox) -> Result<()> {
        while self.leads() && self.follow().is_ok_and(|now| now.turn == self.turn && now.is_active()) {
            self.relay_batch(inbox, None)?;
            self.check(old, inbox)?;
        }
        Ok(())
    }

    /// Publishes a problem, or with an empty text its end. Returns whether that is a change.
    pub fn report(&self, problem: String) -> bool {
        let Some(follow) = self.follow().ok().filter(|follow| follow.notes.problem != problem) else {
            return false;
        };
        if !problem.is_empty() {
            tracing::warn!("{}", problem.escape_debug());
        }
        self.note(Notes { problem, ..follow.notes.clone() }).is_ok()
    }

    /// Commits the items that have arrived, but none after the transaction `until`.
    fn relay_batch(&mut self, inbox: &Inbox, until: Option<Zxid>) -> Result<()> {
        let mut next = inbox.next(IDLE_TIME)?;
        let (follow, mut traffic) = (self.follow()?, self.traffic()?);
        let ends_lag = next.is_none() && follow.lag_ms > 0;
        // A fuzzy copy can lack a session that a later transaction closes.
        let member = self.member;
        let is_global =
            |id| follow.copy != CopyState::Exact || member.state().read().session(SessionId(id)).is_some();
        let (mut sessions, mut nodes, mut transactions, mut joined) =
            (Vec::new(), Vec::new(), Vec::new(), None);
        let (end, mut batch_bytes) = (Instant::now() + COLLECT_TIME, 0);
        while let Some(item) = next.take() {
            batch_bytes += item.bytes();
            match item {
                Item::Session { id, timeout_ms } => sessions.push((id, timeout_ms)),
                Item::Node(node) => nodes.push(node),
                Item::Event(Event::Heartbeat) => {}
                Item::Event(Event::Joined { epoch, configuration }) => joined = Some((epoch, configuration)),
                Item::Event(Event::Transaction { decoded, bytes }) => {
                    traffic.add(&decoded, bytes.len(), is_global);
                    transactions.push(bytes);
                    if until == Some(Zxid(decoded.zxid)) {
                        break;
                    }
                }
            }
            if batch_bytes < BATCH_BYTES && joined.is_none() {
                next = inbox.next(end.saturating_duration_since(Instant::now()))?;
            }
        }
        // The warning comes first, because no later leader sees these transactions.
        if report::traffic_warnings(self.daemon, &traffic)
            .iter()
            .any(|new| !follow.notes.warnings.contains(new))
        {
            self.survey(&traffic)?;
        }
        if !sessions.is_empty() || !nodes.is_empty() {
            self.commit(CopyStep::Parts { sessions, nodes })?;
        }
        if !transactions.is_empty() || ends_lag {
            self.commit(CopyStep::Replay { transactions })?;
        }
        if let Some((epoch, configuration)) = joined {
            // Nobody may see a complete copy without its warnings.
            self.survey(&traffic)?;
            self.commit(CopyStep::Joined { configuration })?;
            self.joined = Some(epoch);
            self.local_sessions = LocalSessions::watch(Probes::of(&self.daemon.config), self.member.clone())?;
            tracing::info!(zxid = %self.zxid(), "following ZooKeeper");
        }
        Ok(())
    }

    /// Runs the checks that are due. During a take-over, they would only lengthen the pause.
    fn check(&mut self, old: &OldServers<'_>, inbox: &Inbox) -> Result<()> {
        let (follow, now) = (self.follow()?, Instant::now());
        if self.joined.is_none() || follow.take_over != TakeOver::NotBegun {
            return Ok(());
        }
        if follow.proof.is_comparison_wanted || follow.proof.suspect.is_some() && now >= self.next_comparison
        {
            let compared = self.compare(old, inbox);
            self.next_comparison = after_rest(now);
            return compared.context("cannot compare the trees");
        }
        if now >= self.next_survey { self.survey(&self.traffic()?) } else { Ok(()) }
    }

    /// Returns the traffic that the current warnings record.
    fn traffic(&self) -> Result<Traffic> {
        let mut traffic = Traffic::default();
        traffic.recall(&self.follow()?.notes.warnings);
        Ok(traffic)
    }

    fn survey(&mut self, traffic: &Traffic) -> Result<()> {
        let (follow, begun) = (self.follow()?, Instant::now());
        let warnings = report::warnings(self.daemon, &follow, traffic, self.local_sessions.evidence());
        self.next_survey = after_rest(begun);
        if warnings == follow.notes.warnings || !follow.is_active() {
            Ok(())
        } else {
            self.note(Notes { warnings, ..follow.notes.clone() })
        }
    }

    /// Takes a second copy, advances the tree to exactly its zxid, and compares both.
    fn compare(&mut self, old: &OldServers<'_>, inbox: &Inbox) -> Result<()> {
        let second = SecondCopy::take(old, &self.follow()?.configuration)?;
        ensure!(self.joined == Some(second.epoch), "ZooKeeper has a new leader");
        // Without a transaction in this epoch, both connections have the same history.
        while second.zxid.counter() > 0 && self.zxid() < second.zxid {
            self.relay_batch(inbox, Some(second.zxid))?;
        }
        ensure!(self.zxid() <= second.zxid, "the second copy is older than the first");
        let difference = second.difference(self.member.state());
        match &difference {
            Some(found) => {
                tracing::error!(path = ?found.path, "the copy differs from ZooKeeper: {}", found.text)
            }
            None => {
                tracing::info!(zxid = %second.zxid, "a full comparison with ZooKeeper has found no difference")
            }
        }
        self.commit(CopyStep::Compared { difference })
    }

    /// Empties the tree in steps.
    fn discard(&mut self) -> Result<()> {
        loop {
            let mut bytes = 0;
            let fits = |path: &String| {
                bytes += path.len();
                bytes - path.len() < BATCH_BYTES
            };
            let paths: Vec<_> =
                self.member.state().read().own_paths().take(DISCARDED_PER_BATCH).take_while(fits).collect();
            if paths.is_empty() && self.follow()?.copy == CopyState::Stale {
                return Ok(());
            }
            self.commit(CopyStep::Discard { paths })?;
        }
    }

    fn commit(&mut self, step: CopyStep) -> Result<()> {
        self.runtime.block_on(self.member.follow_step(FollowStep::Copy { turn: self.turn, step }))?;
        self.turn += 1;
        Ok(())
    }

    fn note(&self, notes: Notes) -> Result<()> {
        Ok(self.runtime.block_on(self.member.follow_step(FollowStep::Note { notes }))?)
    }

    fn follow(&self) -> Result<Arc<Follow>> {
        self.member.state().read().follow().cloned().context("the ensemble does not follow ZooKeeper")
    }

    fn zxid(&self) -> Zxid {
        self.member.state().read().last_zxid()
    }

    fn leads(&self) -> bool {
        self.member.status().role == Role::Leader && !self.daemon.clients.stop.is_cancelled()
    }
}

fn after_rest(begun: Instant) -> Instant {
    Instant::now() + (REST_FACTOR * begun.elapsed()).max(Duration::from_secs(1))
}
