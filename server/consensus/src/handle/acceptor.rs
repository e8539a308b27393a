//! Streams that other members opened to this one.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use futures::{FutureExt as _, TryFutureExt as _};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::impls::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError, VoteResponse};
use openraft::{AsyncRuntime, Snapshot};
use zke_storage::{LogId, StorageError};
#[cfg(feature = "fault")]
use zke_tree::fault::is_on;
use zke_tree::{MemberId, expect_apply_level};

use super::raft_thread::RaftThread;
use crate::core::Core;
use crate::disk_health::EnsembleDisks;
use crate::history::History;
use crate::leader_changes::{HandOver, Motive};
use crate::leadership::Leadership;
use crate::link::serving::ServingState;
use crate::log_queue::{LogQueue, Need};
use crate::member::SenderInfo;
use crate::membership::founding::FoundingRequest;
use crate::membership::probe::ProbeAnswer;
use crate::membership::promises::Promises;
use crate::recognition::{Caller, Recognition};
use crate::runtime::latest::Latest;
use crate::snapshots::continuity::LacksCommands;
use crate::snapshots::transfer_frame::{Answer, Header};
use crate::snapshots::{Snapshots, transfer};
use crate::space::Space;
use crate::space::log_room::LogRoom;
use crate::transport::addresses::Addresses;
use crate::transport::key::Key;
use crate::transport::peer::{END_DEADLINE, FrameStream, Hello, Refusal, StreamKind};
use crate::types::stored::from_raft;
use crate::types::{RaftEntry, RaftLogId, RaftVote, TypeConfig, codec, log_id};

/// Interval between attempts to append a leader's entries while the log has no room for them.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of checks for room in the log: one second. The wait is limited because the leader cannot purge
/// entries while it sends them.
const ROOM_CHECKS_MAX: u32 = 50;
/// Time limit for the disk while an answer waits for it. The caller has opened another stream by then.
const DISK_DEADLINE: Duration = Duration::from_secs(10);

/// Serves the streams from other members.
pub(crate) struct Acceptor<R: AsyncRuntime> {
    pub(crate) addresses: Arc<Addresses<R>>,
    pub(crate) recognition: Recognition<R>,
    pub(crate) core: Arc<Core<R>>,
    pub(crate) leadership: Arc<Leadership<R>>,
    pub(crate) history: Arc<History>,
    pub(crate) serving: Arc<ServingState<R>>,
    pub(crate) promises: Arc<Promises>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) space: Arc<Space>,
    pub(crate) log_room: Arc<LogRoom>,
    pub(crate) log_queue: Arc<LogQueue<R>>,
    /// The number of append streams so far, and the number of the latest one that has waited for the queue of the log.
    pub(crate) append_streams: AtomicU64,
    pub(crate) waiting_stream: Latest<u64>,
    pub(crate) raft_thread: RaftThread<R>,
    /// See [`MemberHandle::set_note`](crate::MemberHandle::set_note).
    pub(crate) note: parking_lot::Mutex<String>,
    pub(crate) is_leaving: AtomicBool,
}

impl<R: AsyncRuntime> Acceptor<R> {
    /// Checks a hello before anything else of the stream is read. `certified_name` is the name of the pod in
    /// the caller's certificate, if there is one.
    pub(crate) async fn check_hello(
        &self,
        hello: &Hello,
        certified_name: Option<&str>,
    ) -> Result<Caller, Refusal> {
        if certified_name.is_some_and(|name| name != hello.from_name) {
            return Err(Refusal::WrongCertificate);
        }
        // Only a probe that is no invitation has no ensemble. Its question decides whether a stranger may ask it.
        let caller = match hello.ensemble {
            Some(_) => self.recognition.recognise(hello).await,
            None => self.recognition.known(hello),
        };
        if let Some(ensemble) = hello.ensemble {
            if caller == Caller::Stranger {
                return Err(self.refusal_of_stranger(hello));
            }
            self.promises.caller.get_or_init(|| ensemble);
        }
        // Any other stream would make a blank disk join.
        if hello.kind != StreamKind::Probe
            && self.promises.swap.as_ref().is_some_and(|swap| swap.is_undecided())
        {
            return Err(Refusal::Swapping);
        }
        // The last membership in the log, committed or not: the proposals of a member come after the entry
        // that adds the member.
        let name = {
            let metrics = self.core.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.get_node(&hello.from.0).map(|node| node.name.clone())
        };
        #[cfg(feature = "fault")]
        let name = name.or_else(|| is_on("proposal-from-a-stranger").then(|| hello.from_name.clone()));
        let (retired, apply_level) = {
            let known = self.core.replica.summary();
            (known.is_retired(hello.from), known.apply_level)
        };
        let known = SenderInfo { retired, apply_level, name: name.as_deref() };
        // A blank disk records that it joins.
        let checked = after_disk::<R, _>(self.core.member.check_hello(hello, known).map(Ok)).await;
        checked
            .map_err(|late| Refusal::Storage(StorageError::io("write to", "the data directory", late)))??;
        Ok(caller)
    }

    /// Returns the likely reason why the key of a caller is unknown.
    fn refusal_of_stranger(&self, hello: &Hello) -> Refusal {
        let own = self.core.member.identity().ensemble;
        if own.is_some() && own != hello.ensemble {
            return Refusal::WrongEnsemble;
        }
        let level = self.core.replica.summary().apply_level;
        expect_apply_level(level, hello.newest_apply_level)
            .map_or_else(Refusal::TooOld, |()| Refusal::Stranger)
    }

    /// Serves a stream whose hello was accepted, until one side ends it.
    pub(crate) async fn serve_stream(self: Arc<Self>, hello: Hello, caller: Caller, stream: FrameStream) {
        let served = tokio::select! {
            biased;
            served = self.serve_kind(&hello, stream) => served,
            () = self.recognition.rejected(&hello), if caller == Caller::Tolerated => {
                Err(Refusal::Stranger.into())
            }
        };
        if let Err(error) = served {
            tracing::debug!(from = ?hello.from_name, kind = ?hello.kind, %error, "a stream from a member ended");
        }
    }

    async fn serve_kind(self: &Arc<Self>, hello: &Hello, stream: FrameStream) -> io::Result<()> {
        match hello.kind {
            StreamKind::Append => self.clone().serve_append(hello.from, hello.key, stream).await,
            StreamKind::Vote | StreamKind::PreVote | StreamKind::TransferLeader => {
                self.serve_call(hello.kind, hello.from, stream).await
            }
            StreamKind::Snapshot => self.serve_snapshot(hello.from, stream).await,
            StreamKind::Link => {
                self.leadership.clone().serve_link(hello.origin(), hello.newest_apply_level, stream).await
            }
            StreamKind::Probe => self.serve_probe(hello, stream).await,
            StreamKind::Survey => {
                stream.send_last::<R>(self.report().encode()).await;
                Ok(())
            }
        }
    }

    /// Answers the requests of a leader. Raft acknowledges only durable entries, but it answers a heartbeat during a flush.
    ///
    /// A leader must not hand over to a member whose disk hangs. So an answer either reports the state of the disk, or waits
    /// until the entries that the log had at the arrival of its request are durable.
    async fn serve_append(
        self: Arc<Self>,
        from: MemberId,
        key: Option<Key>,
        stream: FrameStream,
    ) -> io::Result<()> {
        let FrameStream { outgoing, incoming } = stream;
        let number = self.append_streams.fetch_add(1, Relaxed);
        // Raft limits the number of unanswered requests.
        let earlier_appends = Arc::new(parking_lot::Mutex::new(VecDeque::new()));
        let requests = stream::unfold(
            (self.clone(), FrameStream { outgoing: outgoing.clone(), incoming }),
            move |(inner, mut stream)| async move {
                let mut frame = stream.incoming.recv().await?;
                let disks = EnsembleDisks::take_from(&mut frame);
                let request = inner.admit_append(from, number, frame, &stream).await?;
                inner.recognition.adopt(key).await;
                Some(((request, disks), (inner, stream)))
            },
        );
        let (flushes, arrivals) = (self.core.flushes.clone(), earlier_appends.clone());
        let requests = requests.map(move |(request, disks)| {
            if let Some(disks) = disks {
                flushes.set_ensemble(disks);
            }
            arrivals.lock().push_back(disks.is_none().then(|| flushes.last_append()));
            request
        });
        // While the disk hangs, a leader abandons a stream in each second, and their results would wait until it is back.
        let mut results =
            std::pin::pin!(self.core.raft.stream_append(requests).take_until(outgoing.closed()));
        while let Some(result) = results.next().await {
            let result = result.map_err(io::Error::other)?;
            let mut answer = codec::encode_append_result(&result);
            let earlier = earlier_appends.lock().pop_front().flatten();
            match earlier {
                Some(earlier) if result.is_ok() => self.core.flushes.wait_durable(earlier).await,
                Some(_) => {}
                #[cfg(feature = "fault")]
                None if is_on("hung-disk-unreported") => {}
                None => answer = self.core.flushes.health().prepend_to(&answer),
            }
            if outgoing.send(answer).await.is_err() {
                break;
            }
            if result.is_ok() {
                self.core.checks.on_leader_message();
            }
        }
        Ok(())
    }

    /// Decodes a request of the stream with this `number`, and waits until the log has room for it. Returns `None` if the
    /// stream must be closed.
    async fn admit_append(
        &self,
        from: MemberId,
        number: u64,
        frame: Bytes,
        stream: &FrameStream,
    ) -> Option<AppendEntriesRequest<TypeConfig<R>>> {
        let bytes = frame.len() as u64;
        let request = codec::decode_append::<R>(frame).map_err(io::Error::other);
        let request = request.and_then(|request| expect_own(&request.vote, from).map(|()| request));
        let invalid =
            |error: &_| tracing::warn!(%error, "closing a replication stream: a request is invalid");
        let request = request.inspect_err(invalid).ok()?;
        // This wait has no time limit, so it comes before the checks that depend on the vote.
        self.wait_log_queue(number, &request.entries, bytes).await?;
        if !self.may_follow(request.vote, request.leader_commit, ids_of(&request)) {
            tracing::debug!("closing a replication stream: its leader has another history");
        } else if !self.is_current(request.vote) {
            // Raft would refuse it too, but remember its commit.
            let refusal = codec::encode_append_result::<R>(&Err(AppendError::HigherVote(self.vote())));
            stream.outgoing.send(refusal).await.ok()?;
        } else if self.wait_log_room(&request.entries, bytes).await {
            return Some(request);
        } else {
            tracing::debug!("closing a replication stream: the log has no room for the entries");
        }
        None
    }

    /// Waits until the queue of the log takes `entries`, which have `bytes`. Returns `None` if a later stream waits too: the
    /// leader has then abandoned this one, whose frames must not stay in memory.
    async fn wait_log_queue(&self, stream_number: u64, entries: &[RaftEntry], bytes: u64) -> Option<()> {
        if entries.is_empty() {
            return Some(());
        }
        let applied_index = self.core.replica.applied_index();
        let adds_proposal = |entry: &RaftEntry| {
            matches!(entry.payload, EntryPayload::Normal(_)) && !self.log_room.is_stored(entry, applied_index)
        };
        let need = if entries.iter().any(adds_proposal) { Need::Room } else { Need::NoRoom };
        let replaced = async {
            self.waiting_stream.set(stream_number.max(self.waiting_stream.get()));
            self.waiting_stream.until(|waiting| (waiting > stream_number).then_some(())).await;
        };
        tokio::select! {
            biased;
            admitted = self.log_queue.admit(bytes, need) => admitted,
            () = replaced => None,
        }
    }

    /// Waits for room in the log for `entries`, which have `bytes`. Returns `false` if there is none in time.
    async fn wait_log_room(&self, entries: &[RaftEntry], bytes: u64) -> bool {
        if !self.log_room.is_needed(entries, self.core.replica.applied_index()) {
            return true;
        }
        for _ in 0..ROOM_CHECKS_MAX {
            if self.log_room.takes(bytes, self.space.shares()) {
                return true;
            }
            R::sleep(ROOM_CHECK_INTERVAL).await;
        }
        false
    }

    async fn serve_call(&self, kind: StreamKind, from: MemberId, mut stream: FrameStream) -> io::Result<()> {
        let Some(request) = stream.incoming.recv().await else { return Ok(()) };
        let own_vote = self.vote();
        let answer = match kind {
            StreamKind::Vote | StreamKind::PreVote => {
                let request = codec::decode_vote_request::<R>(request, own_vote).map_err(io::Error::other)?;
                expect_own(&request.vote, from)?;
                if kind == StreamKind::PreVote && request.vote.committed {
                    return self.serve_comparison(stream).await;
                }
                let raft = &self.core.raft;
                let response = if !self.history.claim.may_elect(request.last_log_id.map(from_raft)) {
                    let own = raft.pre_vote(self.question()).await;
                    own.map(|own| VoteResponse::new(own.vote, own.last_log_id, false))
                } else if kind == StreamKind::Vote {
                    raft.vote(request).await
                } else {
                    raft.pre_vote(request).await
                };
                codec::encode_vote_response(&response.map_err(io::Error::other)?)
            }
            _ => {
                let request = codec::decode_transfer(request).map_err(io::Error::other)?;
                expect_own(request.from_leader(), from)?;
                let (term, to) = (request.from_leader().leader_id.term, *request.to_node_id());
                let motive = self.receive_motive(term, to, &mut stream);
                let ((), response) = futures::join!(motive, self.core.raft.handle_transfer_leader(request));
                codec::encode_transfer_response(&response.map_err(io::Error::other)?)
            }
        };
        stream.send_last::<R>(answer).await;
        Ok(())
    }

    /// Records that the leader of `term` hands over to `to`, and the motive if one follows its request.
    async fn receive_motive(&self, term: u64, to: u64, stream: &mut FrameStream) {
        let (successor, time_ms) = (self.core.name_of(to), self.core.clock.wall_ms().unsigned_abs());
        let begun = HandOver { term, successor, motive: Motive::Unstated, time_ms };
        self.core.leader_changes.lock().on_hand_over(begun.clone());
        if let Ok(Some(frame)) = R::timeout(END_DEADLINE, stream.incoming.recv()).await {
            self.core
                .leader_changes
                .lock()
                .on_hand_over(HandOver { motive: Motive::decode(&frame), ..begun });
        }
    }

    async fn serve_snapshot(&self, from: MemberId, mut stream: FrameStream) -> io::Result<()> {
        let Some(header) = transfer::in_time::<R, _>(stream.incoming.recv()).await? else { return Ok(()) };
        let header = Header::decode(header).map_err(io::Error::other)?;
        expect_own(&header.vote, from)?;
        let last = header.meta.last_log_id;
        if !self.may_follow(header.vote, last, std::iter::empty()) {
            return Err(Refusal::HistoryConflict.into());
        }
        if !self.is_current(header.vote) {
            // Raft would also refuse the snapshot, but only after the transfer. A former leader must not delay the
            // current one.
            stream.send_last::<R>(Answer::Done { vote: self.vote() }.encode()).await;
            return Ok(());
        }
        // Its position alone does not show which entries a snapshot covers.
        let (mut commands, committed) = self.history.commands();
        if last.map(|last| last.index) < committed.map(|committed| committed.index) {
            commands.clear();
        }
        let received = transfer::receive::<R>(&self.snapshots, &mut stream, &header, commands).await;
        if received.as_ref().is_err_and(LacksCommands::caused) {
            self.on_contradiction(header.vote);
        }
        let snapshot = received?;
        self.truncate_later_terms(header.vote, last).await?;
        let install =
            self.core.raft.install_full_snapshot(header.vote, Snapshot { meta: header.meta, snapshot });
        let response =
            transfer::working::<R, _>(&stream.outgoing, install).await.map_err(io::Error::other)?;
        stream.send_last::<R>(Answer::Done { vote: response.vote }.encode()).await;
        Ok(())
    }

    /// Removes the entries that a snapshot up to `last` covers, but that have a later term. They were never committed, and
    /// Raft expects the id of a snapshot to be above those of the entries that it purges.
    async fn truncate_later_terms(&self, vote: RaftVote, last: Option<RaftLogId>) -> io::Result<()> {
        #[cfg(feature = "fault")]
        let last = last.filter(|_| !is_on("later-term-kept"));
        let Some(LogId { term, index }) = last.map(from_raft) else { return Ok(()) };
        let Some(first) = self.history.first_after_term(term).await?.filter(|first| *first <= index) else {
            return Ok(());
        };
        // Raft truncates its log at a previous entry that does not match.
        let prev_log_id = Some(log_id(term, first));
        let request = AppendEntriesRequest { vote, prev_log_id, entries: Vec::new(), leader_commit: None };
        self.core.raft.append_entries(request).await.map(drop).map_err(io::Error::other)
    }

    async fn serve_probe(&self, hello: &Hello, mut stream: FrameStream) -> io::Result<()> {
        if self.core.member.joins_by_itself() {
            let request = R::timeout(END_DEADLINE, stream.incoming.recv()).await.ok().flatten();
            if let Some(request) = request.filter(|request| !request.is_empty()) {
                let question = FoundingRequest::decode(request).map_err(io::Error::other)?;
                if let FoundingRequest::Announce(lines) = &question {
                    self.recognition.expect_pod(hello, lines);
                }
                let has_effect = question.has_effect();
                #[cfg(feature = "fault")]
                let has_effect = has_effect && !is_on("any-question-answered");
                if has_effect && self.recognition.recognise(hello).await == Caller::Stranger {
                    return Err(Refusal::Stranger.into());
                }
                self.leadership.report_namesake(hello);
                let answer =
                    self.promises.answer(&self.core, question, &hello.from_name).map_err(io::Error::other);
                let mut answer = after_disk::<R, _>(answer).await?;
                if let Some(swap) = &mut answer.swap {
                    swap.sockets = self.addresses.sockets();
                }
                stream.send_last::<R>(answer.encode()).await;
                return Ok(());
            }
        }
        let identity = self.core.member.identity();
        let disk = ProbeAnswer::of(&identity, self.core.member.name());
        // For 0.6.0: it sends no key, and refuses a longer answer.
        let answer =
            if hello.key.is_some() { self.recognition.trust().encode_after(&disk) } else { disk.encode() };
        stream.send_last::<R>(answer).await;
        if self.core.member.may_rejoin(hello) {
            tracing::warn!(
                "this server was removed and added again: restarting empty; the old data is kept in set-aside-*"
            );
            self.core.member.renew().await.map_err(io::Error::other)?;
            self.core.restart.notify_one();
        }
        Ok(())
    }
}

/// Waits for an answer that may need the disk, for a limited time.
pub(super) async fn after_disk<R: AsyncRuntime, T>(
    answer: impl Future<Output = io::Result<T>> + Send,
) -> io::Result<T> {
    R::timeout(DISK_DEADLINE, answer).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

fn ids_of<R: AsyncRuntime>(request: &AppendEntriesRequest<TypeConfig<R>>) -> impl Iterator<Item = RaftLogId> {
    let ends = [request.entries.first(), request.entries.last()].into_iter().flatten();
    request.prev_log_id.into_iter().chain(ends.map(|entry| entry.log_id))
}

/// Checks that the vote is the sender's own: a member may request votes and lead only in its own name.
fn expect_own(vote: &RaftVote, from: MemberId) -> io::Result<()> {
    if vote.leader_id.voted_for == from.0 { Ok(()) } else { Err(Refusal::WrongName.into()) }
}
