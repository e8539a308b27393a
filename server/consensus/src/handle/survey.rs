//! A survey of all members, so that each of them can show who leads and who lags.
//!
//! It needs no leader and no quorum. The answers are for administrators and their tools, and for the time of a stop. No
//! decision about data depends on them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::join_all;
use openraft::AsyncRuntime;
use openraft::async_runtime::watch::WatchReceiver;
use zke_tree::{MemberId, Term};
use zke_wire::Zxid;

use crate::handle::MemberHandle;
use crate::handle::acceptor::Acceptor;
use crate::transport::peer::{StreamKind, Transport};
use crate::types::PeerNode;
use crate::types::codec::{Decoded, Decoder, put_blob};

/// Time limit for the answer of a member. Even if a member is unreachable, a page loads in less than a second.
const ANSWER_DEADLINE: Duration = Duration::from_millis(600);
/// The time without an answer to the leader after which a member is shown as silent: about ten heartbeats.
const HEARD_WITHIN: Duration = Duration::from_millis(1_500);

/// The answer of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberReport {
    pub term: Term,
    pub last_zxid: Zxid,
    pub low_on_space: bool,
    /// The progress of all members, including this one. Empty unless this member leads.
    pub replication: BTreeMap<MemberId, Replication>,
    /// See [`Serving::is_ready`](crate::Serving::is_ready). True for a release that does not report it.
    pub is_ready: bool,
    /// The text of [`MemberHandle::set_note`].
    pub note: String,
    /// See [`MemberHandle::announce_leaving`].
    pub is_leaving: bool,
}

/// The progress of one member, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// The number of committed log entries that the member lacks. 0 while it keeps up, although some are always in
    /// transit. Also 0 if the lag is unknown, because the member has never answered this leader.
    pub lag_entries: u64,
    /// Whether the member answers heartbeats.
    pub is_heard: bool,
}

impl MemberReport {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64(self.term.0);
        out.put_i64(self.last_zxid.0);
        out.put_u8(self.low_on_space.into());
        out.put_u32(self.replication.len() as u32);
        for (member, replication) in &self.replication {
            out.put_u64(member.0);
            out.put_u64(replication.lag_entries);
            out.put_u8(replication.is_heard.into());
        }
        out.put_u8(self.is_ready.into());
        put_blob(&mut out, self.note.as_bytes());
        out.put_u8(self.is_leaving.into());
        out.freeze()
    }

    /// Decodes a report. Ignores bytes after the known fields, so that a later release can add some.
    pub(crate) fn decode(bytes: Bytes) -> Decoded<MemberReport> {
        const MEMBER_BYTES: usize = 17;
        let mut from = Decoder::new(bytes, "answer to a survey");
        let (term, last_zxid, low_on_space) = (Term(from.u64()?), Zxid(from.i64()?), from.bool()?);
        let replication = (0..from.count(MEMBER_BYTES)?).map(|_| {
            Ok((MemberId(from.u64()?), Replication { lag_entries: from.u64()?, is_heard: from.bool()? }))
        });
        let replication = replication.collect::<Decoded<_>>()?;
        let (is_ready, note, is_leaving) = (from.bool()?, from.string()?, from.bool()?);
        Ok(MemberReport { term, last_zxid, low_on_space, replication, is_ready, note, is_leaving })
    }
}

impl<R: AsyncRuntime> Acceptor<R> {
    pub(crate) fn report(&self) -> MemberReport {
        let metrics = self.core.raft.metrics().borrow_watched().clone();
        let committed = metrics.local_committed.map_or(0, |log_id| log_id.index);
        let heard = self.core.heard_within(HEARD_WITHIN);
        let sync = self.leadership.sync().unwrap_or_default();
        let matched = if self.raft_thread.has_stale_role() { BTreeMap::new() } else { self.core.matched() };
        let replication = matched.into_iter().map(|(id, matched)| {
            let is_heard = heard.contains(&id);
            let is_unknown = matched == 0 && !is_heard;
            let lag_entries =
                if is_unknown || sync.keeps_up(id) { 0 } else { committed.saturating_sub(matched) };
            (MemberId(id), Replication { lag_entries, is_heard })
        });
        let note = self.note.lock().clone();
        MemberReport {
            term: Term(metrics.current_term),
            replication: replication.collect(),
            is_ready: self.serving.latest().get().is_ready(),
            note,
            is_leaving: self.is_leaving.load(Ordering::Relaxed),
            low_on_space: self.space.is_low(),
            last_zxid: self.core.replica.summary().last_zxid,
        }
    }
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Returns the answers of all members that answer in time, including this one.
    pub async fn survey(&self) -> BTreeMap<MemberId, MemberReport> {
        let answers = self.status().members.into_iter().map(|(id, node)| async move {
            Some((id, R::timeout(ANSWER_DEADLINE, self.report_of(id, node)).await.ok()??))
        });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Sets a short text that is part of each answer of this member. Only the daemon interprets it.
    pub fn set_note(&self, note: String) {
        *self.parts.acceptor.note.lock() = note;
    }

    async fn report_of(&self, id: MemberId, node: PeerNode) -> Option<MemberReport> {
        let own = &self.parts.core.member;
        if id == own.id() {
            return Some(self.parts.acceptor.report());
        }
        let hello = own.hello(StreamKind::Survey, id).ok()?;
        let mut stream = self.parts.addresses.open(node, hello).await.ok()?;
        MemberReport::decode(stream.incoming.recv().await?).ok()
    }
}
