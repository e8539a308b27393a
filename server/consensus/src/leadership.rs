//! The state of the term in which this member leads.
//!
//! It begins when the leader's own blank entry is applied here: from then on, the replicated marks and sessions include
//! everything of earlier terms. It ends with the term. Only this module and those below it can access it.
//!
//! The folder has the duties of a leader, which [`leader`] runs, the [`monitors`], and the decision to give up the
//! leadership ([`succession`]).

mod announcements;
mod appends;
mod apply_level;
mod barriers;
mod growth;
mod hand_over;
mod inbox;
pub(crate) mod leader;
mod links;
mod maintenance;
pub(crate) mod monitors;
mod namesakes;
mod reaper;
pub(crate) mod reconciler;
mod sequencer;
mod session_clock;
mod succession;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use zke_tree::{MemberId, Now, Origin};

use self::sequencer::Sequencer;
use self::session_clock::SessionClock;
use crate::core::Core;
use crate::log_queue::LogQueue;
use crate::options::LEADER_LEASE_MS;
use crate::raft::sole_member::SoleMember;
use crate::raft::sync_tracker::SyncTracker;
use crate::replica::agreement::Agreement;
use crate::runtime::detach;
use crate::space::Space;
use crate::space::log_room::LogRoom;
use crate::transport::link_frame::{FromLeader, Room};

use announcements::Announcements;
use appends::{APPENDS_UNRESOLVED_MAX, Unresolved};
use growth::GrowthQueue;
use namesakes::Namesakes;

/// The time between two checks whether leadership has ended. No notification is sent if it ends before the leader's
/// duties have begun.
pub(crate) const LEADING_REVIEW: Duration = Duration::from_millis(100);

/// The duties of this member while it is the leader.
pub(crate) struct Leadership<R: AsyncRuntime> {
    core: Arc<Core<R>>,
    space: Arc<Space>,
    log_room: Arc<LogRoom>,
    log_queue: Arc<LogQueue<R>>,
    sole_member: Arc<SoleMember>,
    /// `None` while this member does not lead.
    state: Mutex<Option<TermState<R>>>,
    growth_queue: GrowthQueue,
    /// Notified when a term begins or ends.
    changed: Notify,
    /// The number of comparisons in which members had different states while this member led.
    disagreements: AtomicU64,
    /// When this process last handed over to each voter because of a fault. Expired entries are removed with each new one.
    tried: Mutex<BTreeMap<u64, R::Instant>>,
}

struct TermState<R: AsyncRuntime> {
    term: u64,
    sequencer: Sequencer,
    sessions: SessionClock,
    announcements: Announcements,
    /// The open links of each origin. It uses only one, but the hello of an abandoned dial can arrive later, so all are
    /// notified. The limits of the peer port bound their number. The map is sorted, so that a simulation notifies the
    /// links in the same order in every run.
    links: BTreeMap<Origin, Vec<mpsc::Sender<Bytes>>>,
    /// Gets the result of each append; see [`Leadership::await_append_results`].
    append_results: mpsc::Sender<Unresolved<R>>,
    /// An upper bound of what the appends whose result is not known yet can add to the tree.
    growth_bytes: u64,
    /// The smallest size of the nodes since the tree became full: see [`crate::space::lock_reserve`].
    full_at_bytes: Option<u64>,
    sync: SyncTracker,
    /// Whether new proposals are held back because leadership is being handed over. The next leader gets them.
    holding: bool,
    /// Whether this leader had no near quorum at the last check.
    is_distant: bool,
    /// Members that have reported little room, or none.
    low_on_space: BTreeMap<MemberId, Room>,
    /// When each member last asked for a lease, in milliseconds.
    called_ms: BTreeMap<MemberId, u64>,
    /// The members that have asked to slow the writers, each with the time at which its request expires.
    slowed_until: BTreeMap<MemberId, R::Instant>,
    /// The apply levels that members have reported with their links in this term.
    apply_levels: apply_level::Reports,
    /// The sequence of the last proposal to raise the apply level.
    level_proposal: Option<u64>,
    agreement: Agreement,
    namesakes: Namesakes,
    /// The last one, which only a mutant uses again.
    #[cfg(feature = "fault")]
    confirmation: Option<barriers::Confirmation>,
}

impl<R: AsyncRuntime> TermState<R> {
    /// Returns all links, each with its origin.
    fn all_links(&self) -> impl Iterator<Item = (&Origin, &mpsc::Sender<Bytes>)> {
        self.links.iter().flat_map(|(origin, links)| links.iter().map(move |link| (origin, link)))
    }

    /// Returns the links of these members.
    fn links_of(&self, members: &BTreeSet<MemberId>) -> Vec<mpsc::Sender<Bytes>> {
        let links = self.all_links().filter(|(origin, _)| members.contains(&origin.member));
        links.map(|(_, link)| link.clone()).collect()
    }

    /// Returns the frames that tell each origin which sequence number to send next after proposals were dropped. Empty
    /// while proposals are held back.
    fn resume(&self) -> Vec<(mpsc::Sender<Bytes>, Bytes)> {
        if self.holding {
            return Vec::new();
        }
        let resume = |(origin, link): (&Origin, &mpsc::Sender<Bytes>)| {
            let next_sequence = self.sequencer.next(*origin)?;
            Some((link.clone(), FromLeader::Resume { next_sequence }.encode()))
        };
        self.all_links().filter_map(resume).collect()
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    pub(crate) fn new(
        core: Arc<Core<R>>,
        space: Arc<Space>,
        log_room: Arc<LogRoom>,
        log_queue: Arc<LogQueue<R>>,
        sole_member: Arc<SoleMember>,
    ) -> Leadership<R> {
        Leadership {
            core,
            space,
            log_room,
            log_queue,
            sole_member,
            state: Mutex::new(None),
            growth_queue: GrowthQueue::new(),
            changed: Notify::new(),
            disagreements: AtomicU64::new(0),
            tried: Mutex::default(),
        }
    }

    /// Begins to accept proposals in `term`.
    pub(crate) fn begin(self: &Arc<Self>, term: u64) {
        self.core.replica.lead(term);
        let (append_results, results_receiver) = mpsc::channel(APPENDS_UNRESOLVED_MAX);
        let mut apply_levels = apply_level::Reports::default();
        apply_levels.report(
            self.core.member.id(),
            self.core.options.newest_apply_level,
            self.core.clock.boot_ms(),
        );
        *self.state.lock() = Some(TermState {
            term,
            sequencer: Sequencer::default(),
            sessions: SessionClock::new(self.core.options.lease_ms()),
            announcements: Announcements::default(),
            links: BTreeMap::new(),
            append_results,
            growth_bytes: 0,
            full_at_bytes: None,
            sync: SyncTracker::default(),
            holding: false,
            is_distant: false,
            low_on_space: BTreeMap::new(),
            called_ms: BTreeMap::new(),
            slowed_until: BTreeMap::new(),
            apply_levels,
            level_proposal: None,
            namesakes: Namesakes::default(),
            agreement: Agreement::default(),
            #[cfg(feature = "fault")]
            confirmation: None,
        });
        self.changed.notify_waiters();
        detach::<R>(self.clone().await_append_results(term, results_receiver));
        // The first clients of a new server already get the newest behaviour.
        self.raise_apply_level(term);
    }

    /// Ends the term that [`Leadership::begin`] started.
    pub(crate) fn end(&self) {
        self.sole_member.set(false);
        *self.state.lock() = None;
        self.growth_queue.drained.notify_waiters();
        self.changed.notify_waiters();
    }

    /// Gives access to the state of `term`. Returns `None` if the term has ended.
    fn in_term<T>(&self, term: u64, access: impl FnOnce(&mut TermState<R>) -> T) -> Option<T> {
        let mut state = self.state.lock();
        state.as_mut().filter(|state| state.term == term).map(access)
    }

    /// Returns which members are in sync. `None` if this member does not lead.
    pub(crate) fn sync(&self) -> Option<SyncTracker> {
        self.state.lock().as_ref().map(|state| state.sync.clone())
    }

    /// Returns the number of comparisons in which members had different states while this member led.
    pub(crate) fn disagreements(&self) -> u64 {
        self.disagreements.load(Relaxed)
    }

    /// Returns the time until which no other member can lead, because a quorum has acknowledged this leader of `term`.
    ///
    /// After a hand-over or a restart, a voter votes at once, so this time can be up to [`LEADER_LEASE_MS`] too late.
    /// That only makes reads older: a new leader gives every session its full timeout and a lease, and barriers do
    /// not use this time.
    fn alone_until(&self, term: u64) -> Option<R::Instant> {
        let leader = self.core.raft.as_leader().ok().filter(|leader| leader.term() == term)?;
        let acked =
            if self.core.is_its_own_quorum() { R::Instant::now() } else { leader.last_quorum_acked()? };
        Some(acked.min(self.core.quorum_confirmed()?) + Duration::from_millis(LEADER_LEASE_MS))
    }

    /// Returns the clocks that are written into the log with an entry.
    fn now(&self) -> Now {
        Now { wall_ms: self.core.clock.wall_ms(), age: self.core.replica.age() }
    }
}
