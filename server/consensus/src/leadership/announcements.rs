//! Tells a follower which entries are durable here, so that it can commit them without another round trip.
//!
//! With three voters, the copies of the leader and of one follower are a quorum. A follower can therefore acknowledge a
//! write that the leader has not committed yet. So each announcement is recorded before it is sent, and barriers and
//! leases cover it. The record ends when the leader has committed the entry, or when the follower has declined it: see
//! `link/commits.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::FlushPoint;
use tokio::sync::mpsc;
#[cfg(feature = "fault")]
use zke_tree::fault::is_on;
use zke_tree::{KEY_LEVEL, MemberId, Origin};

use super::Leadership;
use super::links::send;
use crate::core::is_quorum_of;
use crate::transport::link_frame::FromLeader;
use crate::types::codec::term_of;
use crate::types::{RaftVote, TypeConfig};

/// The time between two checks of a barrier that waits for a commit. A follower can decline the entry meanwhile.
const DECLINE_POLL: Duration = Duration::from_millis(10);

/// The announcements of one term that the leader has not committed. Pure.
///
/// A process cannot answer for an earlier one of its member, so each has a record of its own. That bounds their
/// number. A record is deleted after the leader has committed its entries.
#[derive(Default)]
pub(super) struct Announcements(BTreeMap<Origin, Record>);

#[derive(Default)]
struct Record {
    announced: u64,
    /// The process has discarded the announcements up to this index.
    declined: u64,
    /// The last index that it had committed by itself.
    committed: u64,
}

impl Announcements {
    /// Records the announcement of the entries up to `durable`. Returns the index to announce, or 0.
    ///
    /// A process that has declined entries gets no further ones until they are committed. While the disks of both
    /// followers hang, no announcement thus stays open.
    fn announce(&mut self, origin: Origin, durable: u64, committed: u64) -> u64 {
        self.0.retain(|_, record| record.announced > committed);
        if durable > committed {
            let record = self.0.entry(origin).or_default();
            if record.declined <= committed {
                record.announced = record.announced.max(durable);
            }
        }
        self.0.get(&origin).map_or(0, |record| record.announced)
    }

    fn decline(&mut self, origin: Origin, declined: u64, committed: u64) {
        let is_own = |of: &Origin| *of == origin;
        #[cfg(feature = "fault")]
        let is_own = |of: &Origin| is_own(of) || is_on("restart-declines") && of.member == origin.member;
        for (_, record) in self.0.iter_mut().filter(|(of, _)| is_own(of)) {
            record.declined = record.declined.max(declined);
            record.committed = record.committed.max(committed);
        }
    }

    /// Returns the highest index that a follower may have committed because of the announcements up to `limit`.
    fn reach(&self, limit: u64) -> u64 {
        let reach = |record: &Record| match record.announced.min(limit) {
            announced if announced <= record.declined => announced.min(record.committed),
            announced => announced,
        };
        self.0.values().map(reach).max().unwrap_or(0)
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Announces each flush of this leader on a link. Returns only after an error.
    pub(super) async fn announce_flushes(
        &self,
        term: u64,
        origin: Origin,
        link: &mpsc::Sender<Bytes>,
    ) -> io::Result<()> {
        if origin.member == self.core.member.id() {
            return pending().await;
        }
        let leading = RaftVote::new_committed(term, self.core.member.id().0);
        let durable_of = move |point: &Option<FlushPoint<TypeConfig<R>>>| {
            let last = point.as_ref().filter(|point| point.vote == leading)?.last_log_id?;
            (term_of(&last) == term).then_some(last.index)
        };
        let (mut flushes, mut sent) = (self.core.raft.watch_log_progress(), 0);
        loop {
            let durable = durable_of(&flushes.get());
            let index = self.next_announcement(term, origin, durable.unwrap_or(0));
            // A new link repeats an open announcement, which the process then commits or declines.
            if index > sent {
                sent = index;
                self.core.followers.lock().set_announced(origin.member, Some(index));
                send(link, FromLeader::Durable { term, index }).await?;
            }
            #[cfg(feature = "fault")]
            if is_on("announced-before-flush") {
                R::sleep(Duration::from_millis(1)).await;
                continue;
            }
            flushes.wait_until(move |point| durable_of(point) > durable).await.map_err(io::Error::other)?;
        }
    }

    /// Records the next announcement to a process, and returns its index.
    fn next_announcement(&self, term: u64, origin: Origin, durable: u64) -> u64 {
        // For 0.6.0: it does not know the frame.
        let is_wanted = self.core.followers.lock().wants_announcement(origin.member, R::Instant::now())
            && self.core.replica.summary().apply_level >= KEY_LEVEL
            && self.voters_keep_up(term);
        let (durable, committed) = {
            let metrics = self.core.raft.metrics();
            let metrics = metrics.borrow_watched();
            let (membership, committed) = (&metrics.membership_config, metrics.local_committed);
            let is_changing = *membership.log_id() > committed;
            let sets = membership.get_joint_config();
            let may_commit = are_quorum(sets, is_changing, MemberId(metrics.id), origin.member);
            // The metrics are published after the flush, and may not show a membership that is part of it.
            let last = metrics.last_log_index.unwrap_or(0);
            #[cfg(feature = "fault")]
            let durable = if is_on("announced-before-flush") { last } else { durable };
            (if is_wanted && may_commit { durable.min(last) } else { 0 }, committed.map_or(0, |id| id.index))
        };
        self.in_term(term, |state| state.announcements.announce(origin, durable, committed)).unwrap_or(0)
    }

    /// Whether each follower could soon commit an announced entry if the other one fails. Until then, reads and backups wait.
    fn voters_keep_up(&self, term: u64) -> bool {
        #[cfg(feature = "fault")]
        if is_on("announced-beside-a-laggard") {
            return true;
        }
        let membership = self.core.raft.server_metrics().borrow_watched().membership_config.clone();
        self.in_term(term, |state| membership.voter_ids().all(|id| !state.sync.lags(id))) == Some(true)
    }

    pub(super) fn on_decline(&self, term: u64, origin: Origin, index: u64, committed: u64) {
        self.core.followers.lock().set_announced(origin.member, None);
        self.in_term(term, |state| state.announcements.decline(origin, index, committed));
    }

    /// Returns the highest index that a follower may have committed by itself, or `None` if the term has ended.
    pub(super) fn announced_index(&self, term: u64) -> Option<u64> {
        self.in_term(term, |state| state.announcements.reach(u64::MAX))
    }

    /// Waits until this leader has committed all that followers may have committed up to `announced`. Returns its commit
    /// index then, or `None` when the term has ended or the link is closed.
    pub(super) async fn settled_index(
        &self,
        term: u64,
        announced: u64,
        link: &mpsc::Sender<Bytes>,
    ) -> Option<u64> {
        let mut commits = self.core.raft.watch_commit_progress();
        loop {
            let committed = commits.get();
            let index = committed.map_or(0, |id| id.index);
            let reach = self.in_term(term, |state| state.announcements.reach(announced))?;
            if !self.core.leads(term) || link.is_closed() {
                return None;
            }
            if index >= reach {
                return Some(index);
            }
            if let Ok(Err(_)) =
                R::timeout(DECLINE_POLL, commits.wait_until(move |now| *now > committed)).await
            {
                return None;
            }
        }
    }

    /// Returns the index that a member must apply to keep a lease that is granted now.
    pub(super) fn lease_index(&self, term: u64) -> u64 {
        let applied = self.core.replica.applied_index();
        let committed = self.core.commit_index();
        // With a later index, an entry that is slow to apply would end the leases of all members.
        let is_applying = applied < committed;
        #[cfg(feature = "fault")]
        let is_applying = is_applying || is_on("lease-ignores-followers");
        if is_applying { applied } else { applied.max(self.announced_index(term).unwrap_or(0)) }
    }
}

/// Whether the copies of the leader and of one member commit an entry. During a change of the voters, they never do.
fn are_quorum(voter_sets: &[BTreeSet<u64>], is_changing: bool, leader: MemberId, member: MemberId) -> bool {
    #[cfg(feature = "fault")]
    if is_on("learner-commits") && !voter_sets[0].contains(&member.0)
        || is_on("two-of-five-commit") && voter_sets[0].len() == 5
        || is_on("joint-voters-commit") && voter_sets.len() > 1
    {
        return true;
    }
    !is_changing && voter_sets.len() == 1 && is_quorum_of(voter_sets, &BTreeSet::from([leader.0, member.0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Origin = Origin { member: MemberId(2), incarnation: 1 };
    const OTHER: Origin = Origin { member: MemberId(3), incarnation: 1 };

    #[test]
    fn an_announcement_counts_until_each_of_its_receivers_has_declined_it() {
        let mut announcements = Announcements::default();
        assert_eq!([FIRST, OTHER].map(|origin| announcements.announce(origin, 9, 5)), [9, 9]);
        announcements.decline(FIRST, 9, 7);
        announcements.decline(OTHER, 8, 6);
        assert_eq!([u64::MAX, 8].map(|limit| announcements.reach(limit)), [9, 7]);
        announcements.decline(OTHER, 9, 6);
        assert_eq!(announcements.reach(u64::MAX), 7);
    }

    #[test]
    fn a_process_that_has_declined_gets_new_entries_only_after_their_commit() {
        let mut announcements = Announcements::default();
        announcements.announce(FIRST, 9, 5);
        announcements.decline(FIRST, 9, 5);
        assert_eq!([8, 9, 12].map(|committed| announcements.announce(FIRST, 12, committed)), [9, 12, 0]);
        assert!(announcements.0.is_empty());
    }
}
