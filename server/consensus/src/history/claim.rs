//! Notices that this disk is a restored copy, and limits the votes of its member.
//!
//! A copy lacks entries that its member has acknowledged, so its vote could elect a leader that lacks them too. Until the
//! member has caught up, it therefore votes only while all voters answer, and only for a log that is as new as each of
//! theirs. This also applies to its vote for itself.
//!
//! The only evidence of a copy is that the uid of the PersistentVolumeClaim differs from the one that the disk has
//! recorded. A disk without a record, or a member that is told no uid, votes as usual. The new uid is recorded only after
//! the member has caught up, so a restart does not end the limit.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use zke_storage::founding::CLAIM;
use zke_storage::{Disk, LogId, StorageError};

use crate::runtime::worker::Worker;

type Persist = Arc<Mutex<dyn Fn(&str) -> Result<(), StorageError> + Send>>;

pub(crate) struct Claim {
    facts: Mutex<Facts>,
    /// Notified when there is a [`Task`].
    due: Notify,
    persist: Persist,
    worker: Worker,
}

/// The next thing to do about the claim.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Catch up, and meanwhile ask the voters for their logs.
    CatchUp,
    Record(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Uid {
    Absent,
    /// The record is damaged, or the daemon has not read the operator's file.
    Unknown,
    Known(String),
}

#[derive(Debug)]
struct Facts {
    recorded: Uid,
    present: Uid,
    has_caught_up: bool,
    /// The end of the newest log of any voter, if all voters have answered the last question.
    newest: Option<LogId>,
}

impl Facts {
    fn may_be_copy(&self) -> bool {
        let may_differ = match (&self.recorded, &self.present) {
            (Uid::Absent, _) | (_, Uid::Absent) => false,
            (Uid::Known(recorded), Uid::Known(present)) => recorded != present,
            _ => true,
        };
        may_differ && !self.has_caught_up
    }

    fn may_elect(&self, candidate: Option<LogId>) -> bool {
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("copy-votes")
            || zke_tree::fault::is_on("copy-elects-any-log") && self.newest.is_some()
        {
            return true;
        }
        !self.may_be_copy() || self.newest.is_some() && candidate >= self.newest
    }

    fn task(&self) -> Option<Task> {
        match &self.present {
            _ if self.may_be_copy() => Some(Task::CatchUp),
            Uid::Known(uid) if self.present != self.recorded => Some(Task::Record(uid.clone())),
            _ => None,
        }
    }
}

impl Claim {
    pub(super) fn open<D: Disk>(disk: D, worker: Worker) -> Result<Claim, StorageError> {
        let recorded = match CLAIM.load(&disk) {
            Ok(None) => Uid::Absent,
            Ok(Some(uid)) => String::from_utf8(uid).map_or(Uid::Unknown, Uid::Known),
            Err(StorageError::Version { .. }) => Uid::Unknown,
            Err(error) if error.damage().is_some() => Uid::Unknown,
            Err(error) => return Err(error),
        };
        Ok(Claim {
            facts: Mutex::new(Facts { recorded, present: Uid::Unknown, has_caught_up: false, newest: None }),
            due: Notify::new(),
            persist: Arc::new(Mutex::new(move |uid: &str| CLAIM.save(&disk, uid.as_bytes()))),
            worker,
        })
    }

    /// See [`crate::MemberHandle::set_claim`].
    pub(crate) fn set(&self, uid: Option<String>) {
        let mut facts = self.facts.lock();
        match uid {
            Some(uid) => facts.present = Uid::Known(uid),
            None if facts.present == Uid::Unknown => facts.present = Uid::Absent,
            // The claim of a running pod cannot change, so its uid is still true.
            None => {}
        }
        if facts.task().is_some() {
            self.due.notify_one();
        }
    }

    /// Whether this disk may be a restored copy that has not caught up.
    pub(crate) fn may_be_copy(&self) -> bool {
        self.facts.lock().may_be_copy()
    }

    /// Whether this member may vote for a candidate whose log ends with this entry. Raft's own rules apply too.
    pub(crate) fn may_elect(&self, candidate: Option<LogId>) -> bool {
        self.facts.lock().may_elect(candidate)
    }

    pub(crate) async fn next_task(&self) -> Task {
        loop {
            if let Some(task) = self.facts.lock().task() {
                return task;
            }
            self.due.notified().await;
        }
    }

    /// Called with the end of the newest log of any voter, or with `None` if a voter has not answered.
    pub(crate) fn on_answers(&self, newest: Option<LogId>) {
        self.facts.lock().newest = newest;
    }

    /// Called when the disk durably has all entries that were committed before this process started.
    pub(crate) fn on_caught_up(&self) {
        self.facts.lock().has_caught_up = true;
    }

    pub(crate) async fn record(&self, uid: String) -> io::Result<()> {
        let persist = self.persist.clone();
        let saved = self.worker.run(move || persist.lock()(&uid).map(|()| uid)).await?;
        self.facts.lock().recorded = Uid::Known(saved.map_err(io::Error::other)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use zke_storage::SimDisk;

    use super::*;

    const ANY: Option<LogId> = Some(LogId { term: 9, index: 90 });

    fn start(disk: &SimDisk, uid: Option<&str>) -> Claim {
        let claim = Claim::open(disk.clone(), Worker::Inline).unwrap();
        claim.set(uid.map(str::to_owned));
        claim
    }

    /// Returns a disk that was in use under the uid `first`.
    fn recorded() -> SimDisk {
        let disk = SimDisk::new(1);
        let claim = start(&disk, Some("first"));
        assert!(claim.may_elect(None), "a missing record is no evidence");
        assert_eq!(claim.next_task().now_or_never(), Some(Task::Record("first".to_owned())));
        claim.record("first".to_owned()).now_or_never().unwrap().unwrap();
        assert_eq!(claim.next_task().now_or_never(), None);
        disk.crash()
    }

    #[test]
    fn only_another_uid_is_evidence_of_a_copy() {
        let disk = recorded();
        let may_elect = [Some("first"), None, Some("second")].map(|uid| start(&disk, uid).may_elect(ANY));
        assert_eq!(may_elect, [true, true, false]);
        let late = start(&disk, Some("first"));
        late.set(Some("second".to_owned()));
        late.set(None);
        assert!(!late.may_elect(ANY));
    }

    #[test]
    fn a_uid_that_could_not_be_read_permits_no_vote() {
        let disk = recorded();
        assert!(!Claim::open(disk.clone(), Worker::Inline).unwrap().may_elect(ANY));
        assert!(disk.flip("claim", 10, 1));
        assert!(!start(&disk, Some("first")).may_elect(ANY));
    }

    #[test]
    fn a_copy_elects_only_the_newest_log_of_all_voters_until_it_has_caught_up() {
        let claim = start(&recorded(), Some("second"));
        let end = |term, index| Some(LogId { term, index });
        claim.on_answers(end(3, 20));
        let candidates = [None, end(2, 90), end(3, 19), end(3, 20), end(4, 5)];
        assert_eq!(candidates.map(|log| claim.may_elect(log)), [false, false, false, true, true]);
        claim.on_answers(None);
        assert!(!claim.may_elect(ANY));
        assert_eq!(claim.next_task().now_or_never(), Some(Task::CatchUp));
        claim.on_caught_up();
        assert!(claim.may_elect(None));
        assert_eq!(claim.next_task().now_or_never(), Some(Task::Record("second".to_owned())));
    }
}
