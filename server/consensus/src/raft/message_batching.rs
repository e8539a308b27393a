//! Combines the replication messages for which no client waits, while writes follow each other closely.
//!
//! For a single write, openraft sends each member the entry, and then its commit. A message costs more CPU time than
//! the write itself, and the client waits for only some of them:
//!
//! - The commit is sent with the next entry, or after [`PAUSE`]. A member that commits by itself needs none.
//! - A member that the quorum did not need gets the next entries after [`PAUSE`], in one message and with one flush.
//!   The faster members thus form the quorum. If one of them becomes slow, the others are needed again.
//!
//! After an isolated write, only a commit that was announced is delayed. The same holds for 100 ms after a member has sent
//! a write or a sync. A pause that has already begun continues.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, Fuse, Stream, StreamExt as _};
use openraft::raft::AppendEntriesRequest;
use openraft::{AsyncRuntime, Instant as _};
use parking_lot::Mutex;
use zke_tree::MemberId;

use crate::raft::followers::Followers;
use crate::types::TypeConfig;

/// The time between two messages for which no client waits. The timers of tokio add up to a millisecond.
const PAUSE: Duration = Duration::from_millis(1);

pub(crate) type SharedFollowers<R> = Arc<Mutex<Followers<<R as AsyncRuntime>::Instant>>>;
type Request<R> = AppendEntriesRequest<TypeConfig<R>>;

/// Returns the requests to send to `member`. openraft builds each request when it is taken from `input`, so a request
/// after a pause has all entries that were appended during it.
pub(crate) fn pace<R: AsyncRuntime>(
    input: impl Stream<Item = Request<R>> + Send + Unpin,
    member: MemberId,
    followers: SharedFollowers<R>,
) -> impl Stream<Item = Request<R>> + Unpin {
    let pacing = Pacing { input: input.fuse(), member, followers, taken: None, next: Next::AtOnce };
    Box::pin(stream::unfold(pacing, |mut pacing| async move { Some((pacing.request().await?, pacing)) }))
}

struct Pacing<S, R: AsyncRuntime> {
    input: Fuse<S>,
    member: MemberId,
    followers: SharedFollowers<R>,
    /// When the last request was taken from `input`, or the last pause ended.
    taken: Option<R::Instant>,
    next: Next<R::Instant>,
}

/// When the next request is sent.
#[derive(Clone, Copy)]
enum Next<I> {
    AtOnce,
    /// Entries are sent at once. A commit waits for them for one pause.
    WithEntries,
    After(I),
}

impl<S: Stream<Item = Request<R>> + Send + Unpin, R: AsyncRuntime> Pacing<S, R> {
    async fn request(&mut self) -> Option<Request<R>> {
        // The first request can be a probe, whose answer openraft needs.
        let is_first = self.taken.is_none();
        loop {
            let request = self.next_due().await?;
            let mut followers = self.followers.lock();
            followers.set_batched(self.member, !matches!(self.next, Next::AtOnce));
            let is_known =
                request.leader_commit.is_some_and(|id| followers.commits_itself(self.member, id.index));
            if is_first || !request.entries.is_empty() || !is_known {
                return Some(request);
            }
        }
    }

    async fn next_due(&mut self) -> Option<Request<R>> {
        if let Next::After(end) = self.next {
            R::sleep_until(end).await;
            self.taken = Some(R::Instant::now());
        }
        let mut request = self.input.next().await?;
        let mut follows_closely = self.on_taken();
        // A request without entries can be dropped, because each later request repeats its commit. The wait counts from
        // the commit, because a slow disk or network makes it arrive long after its entry.
        let end = R::Instant::now() + PAUSE;
        while request.entries.is_empty()
            && self.may_wait(&request)
            && self.taken < Some(end)
            && let Ok(Some(later)) = R::timeout_at(end, self.input.next()).await
        {
            request = later;
            follows_closely = self.on_taken();
        }
        self.next = if follows_closely { self.after(&request) } else { Next::AtOnce };
        Some(request)
    }

    /// Whether a commit waits for the next entry. After an announcement, it is needed only if the member's disk is late.
    fn may_wait(&self, request: &Request<R>) -> bool {
        let followers = self.followers.lock();
        match request.leader_commit {
            Some(id) if followers.was_announced(self.member, id.index) => {
                !followers.commits_itself(self.member, id.index)
            }
            _ => !matches!(self.next, Next::AtOnce),
        }
    }

    /// Records that a request was taken. Returns whether it followed the previous one within [`PAUSE`].
    fn on_taken(&mut self) -> bool {
        let now = R::Instant::now();
        self.taken.replace(now).is_some_and(|before| now < before + PAUSE)
    }

    /// Decides when the request after this one is sent.
    fn after(&self, request: &Request<R>) -> Next<R::Instant> {
        let (now, mut followers) = (R::Instant::now(), self.followers.lock());
        let (committed, end) = (request.leader_commit.map(|log_id| log_id.index), now + PAUSE);
        if request.entries.is_empty() || followers.has_waiting_client(self.member, now) {
            Next::AtOnce
        } else if followers.try_pause(self.member, committed, now, end) {
            Next::After(end)
        } else {
            Next::WithEntries
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc;
    use openraft::impls::EntryPayload;
    use zke_sim_runtime::{SimInstant, SimRuntime};

    use super::*;
    use crate::types::{RaftEntry, RaftVote, log_id};

    const MEMBER: MemberId = MemberId(2);

    /// Runs a script: `e5/4` is entry 5 with the commit 4, `c5` is only a commit, and `.` lets 10 ms pass. Returns the
    /// sent requests with their times in milliseconds.
    fn sent(script: &'static str, prepare: fn(&mut Followers<SimInstant>)) -> String {
        SimRuntime::with_seed(1).block_on(async move {
            let mut followers = Followers::new(Duration::ZERO);
            prepare(&mut followers);
            let (mut openraft, input) = mpsc::channel(16);
            let output = pace::<SimRuntime>(input, MEMBER, Arc::new(Mutex::new(followers)));
            let run = async move {
                for step in script.split(' ') {
                    match step {
                        "." => SimRuntime::sleep(Duration::from_millis(10)).await,
                        _ => openraft.try_send(request(step)).unwrap(),
                    }
                }
            };
            futures::join!(output.map(describe).collect::<Vec<_>>(), run).0.join(" ")
        })
    }

    fn request(step: &str) -> Request<SimRuntime> {
        let mut log_ids = step[1..].rsplit('/').map(|index| log_id(1, index.parse().unwrap()));
        AppendEntriesRequest {
            vote: RaftVote::new_committed(1, 1),
            prev_log_id: None,
            leader_commit: log_ids.next(),
            entries: log_ids.map(|log_id| RaftEntry { log_id, payload: EntryPayload::Blank }).collect(),
        }
    }

    fn describe(request: Request<SimRuntime>) -> String {
        let ms = SimInstant::now().since_start().as_millis();
        match request.entries.first() {
            Some(entry) => format!("e{}@{ms}", entry.log_id.index),
            None => format!("c{}@{ms}", request.leader_commit.unwrap().index),
        }
    }

    #[test]
    fn a_commit_waits_for_the_next_entry_unless_the_write_is_isolated() {
        let sent =
            sent("e1/0 c1 e2/1 c2 e3/2 c3 . e4/3 c4 .", |followers| followers.on_acknowledged(MEMBER, 4));
        assert_eq!(sent, "e1@0 c1@0 e2@0 e3@0 c3@1 e4@10 c4@10");
    }

    #[test]
    fn a_commit_also_waits_if_it_takes_longer_than_the_pause() {
        let sent = sent("e1/0 . c1 e2/1 . c2 e3/2 . c3 .", |followers| followers.on_acknowledged(MEMBER, 4));
        assert_eq!(sent, "e1@0 c1@10 e2@10 e3@20 c3@31");
    }

    #[test]
    fn a_member_gets_no_commit_of_an_entry_that_was_announced_and_that_it_has_flushed() {
        let sent = sent("c1 . e2/1 . c2 . e3/2 . c3 .", |followers| {
            followers.on_acknowledged(MEMBER, 2);
            followers.set_announced(MEMBER, Some(3));
        });
        assert_eq!(sent, "c1@0 e2@10 e3@30 c3@41");
    }

    #[test]
    fn a_member_is_paused_only_after_a_commit_without_it() {
        let sent = sent("e3/2 e4/2 e5/4 e6/5 e7/5 .", |followers| followers.on_acknowledged(MEMBER, 2));
        assert_eq!(sent, "e3@0 e4@0 e5@0 e6@1 e7@2");
    }

    #[test]
    fn nothing_is_delayed_for_a_member_whose_client_writes() {
        let sent = sent("e2/1 c2 e3/2 c3 .", |followers| followers.on_request(MEMBER, SimInstant::now()));
        assert_eq!(sent, "e2@0 c2@0 e3@0 c3@0");
    }
}
