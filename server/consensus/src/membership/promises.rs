//! The promises of this disk to the other servers of a new ensemble, and its answers to their questions.
//!
//! [`crate::membership::founding`] decides what is promised. A promise is durable before it is sent to another server.

use std::io;
use std::sync::{Arc, OnceLock};

use openraft::AsyncRuntime;
use parking_lot::Mutex;
use zke_net::causes::chain;
use zke_storage::{Disk, Identity, StorageError, founding as file};
use zke_tree::{EnsembleId, MemberId};
use zke_wire::Role;

use crate::core::Core;
use crate::membership::chart_lists::Lists;
use crate::membership::founding::{Answer, FoundingRequest, Record, UNKNOWN_ENSEMBLE};
use crate::membership::probe::ProbeAnswer;
use crate::membership::swap::Swap;
use crate::membership::swap::standing::{Phase, SwapAnswer};
use crate::options::{Configured, Options};
use crate::runtime::durable::Durable;
use crate::runtime::worker::Worker;
use crate::types::PeerNode;

/// The record of what this disk has promised and agreed to.
pub(crate) struct Promises {
    record: Durable<Record>,
    /// Runs the calls of `swap` that use a disk.
    pub(crate) worker: Worker,
    /// What the servers have announced with their questions. It is not stored.
    pub(crate) chart_lists: Mutex<Lists>,
    pub(crate) swap: Option<Arc<Swap>>,
    /// The first ensemble whose member has opened a stream to this process.
    pub(crate) caller: OnceLock<EnsembleId>,
}

impl Promises {
    /// Reads the record of the disk with this `identity`.
    pub(crate) fn open<D: Disk>(
        disk: &D,
        identity: &Identity,
        swap: Option<Arc<Swap>>,
        worker: Worker,
    ) -> Result<Promises, StorageError> {
        let found = match file::PROMISES.load(disk) {
            // The record is not needed after the disk has joined an ensemble.
            Err(error) if identity.ensemble.is_some() => {
                tracing::warn!(%error, "ignoring the unreadable file `founding`, which records the creation of a new ensemble");
                None
            }
            found => found?,
        };
        let record = found.map(|content| Record::decode(content.into())).transpose();
        let record = record.unwrap_or_else(|error| {
            tracing::warn!(%error, "ignoring the unreadable file `founding`, which records the creation of a new ensemble");
            None
        });
        let record = record.map_or_else(|| Record::new(identity.member), |record| record.of(identity.member));
        let disk = disk.clone();
        let save = move |record: &Record| file::PROMISES.save(&disk, &record.encode());
        let record = Durable::new(record, worker.clone(), save);
        Ok(Promises { swap, chart_lists: Mutex::default(), caller: OnceLock::new(), record, worker })
    }

    pub(crate) fn record(&self) -> Record {
        self.record.read().clone()
    }

    /// Records that an ensemble exists, so that this disk creates no other one while servers are missing.
    pub(crate) async fn meet(&self, ensemble: EnsembleId) -> Result<(), StorageError> {
        self.record.change(move |record| record.met = Some(ensemble)).await.map(drop)
    }

    /// Applies the request of another server, and returns this server's answer.
    pub(crate) async fn answer<R: AsyncRuntime>(
        &self,
        core: &Core<R>,
        question: FoundingRequest,
        from: &str,
    ) -> Result<Answer, StorageError> {
        if let FoundingRequest::Announce(lines) = &question {
            self.chart_lists.lock().record(from, lines, core.clock.boot_ms());
        }
        let asked = question.clone();
        let record = match core.member.identity().ensemble {
            None => self.record.change(move |record| record.apply(&asked)).await?,
            Some(_) => self.record(),
        };
        let swap = match self.swap.as_ref().filter(|_| question.is_about_swap()) {
            Some(swap) => Some(self.about(swap, core, &question).await),
            None => None,
        };
        // The disk may have joined an ensemble during these waits.
        let identity = core.member.identity();
        let in_your_place = {
            let membership = core.membership();
            let known = membership.nodes().find(|(_, node)| node.name == from).map(|(id, _)| MemberId(*id));
            known.filter(|_| identity.ensemble.is_some())
        };
        let mut disk = ProbeAnswer::of(&identity, core.member.name());
        // To the usual first start, old files count as an ensemble, so that no empty one is created beside them.
        if let Some(own) = self.swap.as_ref().filter(|_| swap.is_none()).map(|swap| swap.standing())
            && (own.phase == Phase::Unfenced || !own.is_untouched())
        {
            disk.ensemble.get_or_insert(UNKNOWN_ENSEMBLE);
        }
        Ok(Answer { disk, participants: participants(&core.options), in_your_place, record, swap })
    }

    async fn about<R: AsyncRuntime>(
        &self,
        swap: &Arc<Swap>,
        core: &Core<R>,
        question: &FoundingRequest,
    ) -> SwapAnswer {
        let standing = swap.standing();
        let obstacle = match (question, standing.phase) {
            (FoundingRequest::HandBack, Phase::Joined) => {
                swap.woken.notify_one();
                let (size, swap) = (core.replica.summary().size(), swap.clone());
                let check = move || {
                    swap.check().map_err(|error| io::Error::other(chain(&error)))?;
                    swap.files.expect_room(size.snapshot_bytes, size.memory_bytes)
                };
                match core.member.takes_part() {
                    true => self.worker.run(check).await.flatten().err().map(|it| it.to_string()),
                    false => Some("this server does not follow the leader: read its log".to_owned()),
                }
            }
            (FoundingRequest::HandBack, _) => swap.problem(),
            _ => None,
        };
        let files = swap.files.clone();
        let id_offset = match question {
            FoundingRequest::HandBack => self.worker.run(move || files.id_offset()).await.ok().flatten(),
            _ => None,
        };
        SwapAnswer { standing, obstacle: obstacle.unwrap_or_default(), sockets: Vec::new(), id_offset }
    }
}

/// The names of the participants in this server's file.
fn participants(options: &Options) -> Vec<String> {
    let Configured::ByClients { first } = &options.configured else { return Vec::new() };
    let participants = first.iter().filter(|server| server.role == Role::Participant);
    participants.map(|server| PeerNode::of(server).name).collect()
}
