//! Tells members from strangers where there is no mutual TLS.
//!
//! A stranger can open connections to this server, but does not answer at the address of a server. So each hello has the
//! [`Key`] of its sender, and an unknown key counts only if a server at a listed address has it: this server calls them
//! and asks for their digests. That needs no shared secret, so it also works between blank disks.
//!
//! Each member adopts the key of its leader, and stores it. Members then recognise each other at once, also without DNS.
//! No decision depends on their agreement: a member with another key is only admitted later.
//!
//! A disk whose data comes from 0.6.0 or from ZooKeeper's files is *open*: it admits every caller, because the other servers
//! may have no key, or no address in DNS yet. That ends when its ensemble serves at [`KEY_LEVEL`].
//!
//! Nothing here protects against somebody who can read the traffic, or can take the address of a server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use openraft::AsyncRuntime;
use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_net::causes::chain;
use zke_storage::{Disk, StorageError, founding as file};
use zke_tree::KEY_LEVEL;
#[cfg(feature = "fault")]
use zke_tree::fault::is_on;

use crate::core::Core;
use crate::membership::chart_lists;
use crate::membership::probe::{PROBE_DEADLINE, Trust};
use crate::options::Configured;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::runtime::durable::Durable;
use crate::runtime::latest::Latest;
use crate::runtime::worker::Worker;
use crate::transport::addresses::Addresses;
use crate::transport::key::{Digest, Key};
use crate::transport::peer::Hello;
use crate::types::PeerNode;

/// The time for which the answer of a server counts, in milliseconds. A caller that has timed out repeats its call sooner.
const ANSWER_MS: u64 = 5_000;
/// The pause after each round of questions. It limits the calls that strangers can cause.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// The time between two checks whether a stream without a known key must end.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after the key could not be written.
const SAVE_PAUSE: Duration = Duration::from_secs(30);

/// The key on the disk, or `None` while the disk is open.
pub(crate) type StoredKey = Durable<Option<Key>>;

/// Reads the key of a disk. A disk that `is_new`, or whose file is damaged, gets the `fresh` one.
pub(crate) fn load<D: Disk>(
    disk: &D,
    fresh: Key,
    is_new: bool,
    worker: Worker,
) -> Result<StoredKey, StorageError> {
    let key = match file::KEY.load(disk) {
        Ok(None) if is_new => file::KEY.save(disk, &fresh.0).map(|()| Some(fresh))?,
        Ok(content) => content.map(|content| content.try_into().map_or(fresh, Key)),
        Err(error) => {
            tracing::warn!(
                error = chain(&error),
                "cannot read the members' key: taking it from the leader again"
            );
            Some(fresh)
        }
    };
    let disk = disk.clone();
    Ok(Durable::new(key, worker, move |key| key.map_or(Ok(()), |key| file::KEY.save(&disk, &key.0))))
}

/// What a caller may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Member,
    /// It may act as a member until the ensemble requires keys.
    Tolerated,
    /// It may only ask about the disk.
    Stranger,
}

/// Judges the `digest` of a caller by the `own` trust and that of the `listed` servers.
fn judge(digest: Option<Digest>, own: Trust, listed: &[Trust], requires_key: bool) -> Caller {
    let all = || listed.iter().chain([&own]);
    if digest.is_some() && all().any(|server| server.digest == digest) {
        Caller::Member
    } else if !requires_key && all().any(|server| server.is_open) {
        Caller::Tolerated
    } else {
        Caller::Stranger
    }
}

/// The rounds in which the listed servers are asked.
#[derive(Clone, Copy, Default, PartialEq)]
struct Rounds {
    begun: u64,
    ended: u64,
    answers: u64,
}

pub(crate) struct Recognition<R: AsyncRuntime> {
    core: Arc<Core<R>>,
    addresses: Arc<Addresses<R>>,
    /// `None` if certificates identify the members, or if there is no port for them.
    stored: Option<StoredKey>,
    /// The last answer from each address, with its time. Each round deletes the expired ones.
    answers: Mutex<BTreeMap<String, (Trust, u64)>>,
    /// The pods of the chart that were announced since the last round, by their names. Their number is limited.
    pods: Mutex<BTreeMap<String, PeerNode>>,
    wanted: Notify,
    rounds: Latest<Rounds>,
}

impl<R: AsyncRuntime> Recognition<R> {
    pub fn new(
        core: Arc<Core<R>>,
        addresses: Arc<Addresses<R>>,
        stored: Option<StoredKey>,
    ) -> Recognition<R> {
        let (answers, pods, wanted, rounds) = Default::default();
        Recognition { core, addresses, stored, answers, pods, wanted, rounds }
    }

    fn requires_key(&self) -> bool {
        let known = self.core.replica.summary();
        known.has_served && known.apply_level >= KEY_LEVEL
    }

    /// The callers that this server recognises without asking others.
    pub fn trust(&self) -> Trust {
        let is_open = self.stored.as_ref().is_none_or(|key| key.read().is_none() && !self.requires_key());
        Trust { digest: self.core.member.key().map(|key| key.digest()), is_open }
    }

    /// Whether this server has nobody to ask, and must follow the first leader that calls: it is blank, its file lists only
    /// itself, and a `reconfig` may have added others.
    fn is_alone(&self) -> bool {
        let options = &self.core.options;
        options.can_grow()
            && matches!(&options.configured, Configured::ByClients { first } if first.len() == 1)
            && self.core.membership().nodes().next().is_none()
    }

    /// Judges a caller by what is known now.
    pub fn known(&self, hello: &Hello) -> Caller {
        if self.stored.is_none() {
            return Caller::Member;
        }
        #[cfg(feature = "fault")]
        if is_on("any-key-accepted") && hello.key.is_some()
            || is_on("blank-trusts-all") && self.core.member.identity().ensemble.is_none()
        {
            return Caller::Member;
        }
        let now_ms = self.core.clock.boot_ms();
        let recent = |(trust, at_ms): &(Trust, u64)| (now_ms < at_ms + ANSWER_MS).then_some(*trust);
        let listed: Vec<Trust> = self.answers.lock().values().filter_map(recent).collect();
        match judge(hello.key.map(|key| key.digest()), self.trust(), &listed, self.requires_key()) {
            Caller::Stranger if self.is_alone() => Caller::Tolerated,
            caller => caller,
        }
    }

    /// Judges a caller. Before it counts as a stranger, the listed servers are asked, which takes at most two probes.
    pub async fn recognise(&self, hello: &Hello) -> Caller {
        let is_admitted = || Some(self.known(hello)).filter(|caller| *caller != Caller::Stranger);
        if let Some(caller) = is_admitted() {
            return caller;
        }
        let earlier = self.rounds.get().begun;
        self.wanted.notify_one();
        let judged =
            self.rounds.until(|now| is_admitted().or((now.ended > earlier).then_some(Caller::Stranger)));
        R::timeout(2 * PROBE_DEADLINE + ROUND_PAUSE, judged).await.unwrap_or(Caller::Stranger)
    }

    /// Makes the next round also ask the sender of an announcement, if its address is that of a pod of this StatefulSet.
    pub fn expect_pod(&self, hello: &Hello, lines: &str) {
        if let Configured::ByClients { first } = &self.core.options.configured
            && self.core.options.is_in_chart
            && let Some(pod) = chart_lists::sender(first, &hello.from_name, lines)
        {
            self.pods.lock().insert(pod.name.clone(), pod);
        }
    }

    /// Completes when the stream of a [tolerated](Caller::Tolerated) caller must end.
    pub async fn rejected(&self, hello: &Hello) {
        while !self.requires_key() {
            R::sleep(REVIEW_INTERVAL).await;
        }
        #[cfg(feature = "fault")]
        if is_on("tolerated-for-ever") {
            return std::future::pending().await;
        }
        if self.recognise(hello).await != Caller::Stranger {
            std::future::pending().await
        }
    }

    /// Asks the listed servers whenever a caller is unknown, and stores the leader's key. Returns when the process ends.
    pub async fn run(&self) {
        let Some(stored) = &self.stored else { return };
        tokio::select! {
            biased;
            () = self.keep(stored) => {}
            () = self.ask_when_wanted() => {}
        }
    }

    /// Takes the leader's key, and stores it before the leader's entries. So a member that has served is recognised after a
    /// restart, even at an address that DNS does not have yet.
    pub async fn adopt(&self, leaders: Option<Key>) {
        if self.core.member.adopt_key(leaders)
            && let Some(stored) = &self.stored
        {
            // After a failure, `keep` reports the error and tries again.
            let _ = self.save(stored).await;
        }
    }

    /// Stores the present key, unless the disk is still open.
    async fn save(&self, stored: &StoredKey) -> Result<(), StorageError> {
        let key = self.core.member.key();
        #[cfg(feature = "fault")]
        let key = key.filter(|_| !is_on("key-not-stored")).or(*stored.read());
        if stored.read().is_some() || self.requires_key() {
            stored.change(move |stored| *stored = key).await?;
        }
        Ok(())
    }

    async fn keep(&self, stored: &StoredKey) {
        while !self.core.is_stopping() {
            if let Err(error) = self.save(stored).await {
                tracing::warn!(error = chain(&error), "cannot store the members' key: trying again");
                R::sleep(SAVE_PAUSE).await;
            }
            self.core.checks.next(CHECK_INTERVAL_MS).await;
        }
    }

    async fn ask_when_wanted(&self) {
        loop {
            self.wanted.notified().await;
            let (now_ms, begun) = (self.core.clock.boot_ms(), self.rounds.get().begun + 1);
            self.answers.lock().retain(|_, (_, at_ms)| now_ms < *at_ms + ANSWER_MS);
            self.rounds.set(Rounds { begun, ..self.rounds.get() });
            join_all(self.listed().into_iter().map(|node| self.ask(node))).await;
            self.rounds.set(Rounds { ended: begun, ..self.rounds.get() });
            R::sleep(ROUND_PAUSE).await;
        }
    }

    /// The other servers of the file and of the membership, and the announced pods.
    fn listed(&self) -> Vec<PeerNode> {
        let mut nodes = self.addresses.record(self.core.membership(), self.core.member.id());
        for pod in std::mem::take(&mut *self.pods.lock()).into_values() {
            nodes.extend((!nodes.contains(&pod)).then_some(pod));
        }
        nodes.retain(|node| node.name != self.core.member.name());
        nodes
    }

    async fn ask(&self, node: PeerNode) {
        let hello = self.core.member.probe_hello();
        let answer = self.addresses.ask(&node, hello, Bytes::new(), Trust::decode, |(disk, _)| &disk.name);
        if let Ok((disk, trust)) = answer.await
            && disk.name == node.name
        {
            self.answers.lock().insert(node.address, (trust, self.core.clock.boot_ms()));
            let rounds = self.rounds.get();
            self.rounds.set(Rounds { answers: rounds.answers + 1, ..rounds });
        }
    }
}

#[cfg(test)]
mod tests {
    use zke_storage::SimDisk;

    use super::Caller::{Member, Stranger, Tolerated};
    use super::*;

    #[test]
    fn a_caller_needs_a_known_key_unless_a_server_is_open_before_the_level() {
        let digest = |byte| Some(Key([byte; 32]).digest());
        let closed = |byte| Trust { digest: digest(byte), is_open: false };
        let (open, old) = (Trust { is_open: true, ..closed(3) }, Trust { digest: None, is_open: true });
        for (caller, own, listed, before, after) in [
            (digest(1), closed(1), vec![], Member, Member),
            (digest(2), closed(1), vec![closed(4), closed(2)], Member, Member),
            (digest(3), closed(1), vec![open], Member, Member),
            (digest(9), closed(1), vec![closed(2)], Stranger, Stranger),
            (None, closed(1), vec![], Stranger, Stranger),
            (None, closed(1), vec![old], Tolerated, Stranger),
            (digest(9), open, vec![], Tolerated, Stranger),
        ] {
            let judged = [false, true].map(|requires_key| judge(caller, own, &listed, requires_key));
            assert_eq!(judged, [before, after], "{caller:?} at {own:?} with {listed:?}");
        }
    }

    #[test]
    fn only_an_old_disk_without_the_file_is_open() {
        let disk = SimDisk::new(1);
        let key = |disk: &SimDisk, fresh, is_new| {
            load(disk, Key([fresh; 32]), is_new, Worker::Inline).unwrap().read().map(|key| key.0[0])
        };
        assert_eq!([key(&disk, 1, false), key(&disk, 2, true)], [None, Some(2)]);
        let disk = disk.crash();
        assert_eq!(key(&disk, 3, false), Some(2));
        assert!(disk.flip("members-key", 20, 1));
        assert_eq!(key(&disk, 4, false), Some(4));
    }
}
