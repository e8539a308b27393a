//! Sends the nodes of a subtree to a member. Only one batch is in flight, so the writes of clients wait for at most one.

use std::io::{self, Write as _};
use std::mem;
use std::time::Duration;

use tokio::runtime::Runtime;
use tonic::Code;
use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{RestoreSubtreeChunk, RestoreSubtreeResponse, StatusResponse};
use zke_report::Subtree;
use zke_tree::{
    EnsembleId, RestoreBatch, RestoreNode, RestoreRequest, RestoreStop, SUBTREE_LEVEL, SnapshotNode,
};

use crate::commands::blank_member::BlankMember;
use crate::commands::member::{runtime, status, within};
use crate::commands::report::{Failure, Outcome, Reason};
use zkd::admin::CHUNK_BYTES;

/// Time limit for one batch: longer than the member waits for the ensemble.
const BATCH_DEADLINE: Duration = Duration::from_secs(60);

pub(super) struct Sender {
    member: AdminClient<Channel>,
    runtime: Runtime,
    ensemble_id: String,
    batch: RestoreBatch,
    batch_bytes: usize,
    /// The number of nodes that earlier attempts have handled. They are only compared, in batches of their own.
    handled: u64,
    pub summary: Subtree,
}

impl Sender {
    /// Connects to the member, and reads the progress of earlier attempts.
    pub fn open(target: &BlankMember, request: RestoreRequest, dry_run: bool) -> Outcome<Sender> {
        let runtime = runtime()?;
        let mut member = runtime.block_on(target.door.open())?;
        let found = runtime.block_on(status(&mut member))?;
        expect_able(&found, target.ensemble_id)?;
        let mut sender = Sender {
            member,
            runtime,
            ensemble_id: found.ensemble_id,
            batch: RestoreBatch { request, source: None, position: 0, nodes: Vec::new(), is_last: false },
            batch_bytes: 0,
            handled: 0,
            summary: Subtree::default(),
        };
        // A dry run without nodes is the query for the progress.
        let RestoreSubtreeResponse { position, created, overwritten, skipped, done, .. } =
            sender.call(true)?;
        sender.handled = position;
        sender.summary = Subtree {
            created,
            overwritten,
            skipped,
            already_done: done,
            dry_run,
            differing: Some(0),
            ..Subtree::default()
        };
        Ok(sender)
    }

    pub fn set_source(&mut self, checksum: [u8; 32]) {
        self.batch.source = Some(checksum);
    }

    pub fn push(&mut self, node: SnapshotNode) -> Outcome<()> {
        // A full batch is sent only when another node follows, so the last batch is never empty.
        if self.batch.nodes.len() == RestoreBatch::NODES_MAX || self.batch_bytes >= RestoreBatch::FULL_BYTES {
            self.send()?;
        }
        let node = RestoreNode::from(node);
        self.batch_bytes += node.size_hint();
        self.batch.nodes.push(node);
        if self.batch.position + self.batch.nodes.len() as u64 == self.handled {
            self.send()?;
        }
        Ok(())
    }

    pub fn finish(&mut self) -> Outcome<()> {
        self.batch.is_last = true;
        self.send()
    }

    fn send(&mut self) -> Outcome<()> {
        if self.batch.position >= self.handled {
            self.restore()?;
        } else if !self.batch.request.overwrite {
            let missing = self.call(true)?.changed;
            self.find_differing(&missing)?;
        }
        self.batch.position += self.batch.nodes.len() as u64;
        self.batch.nodes.clear();
        self.batch_bytes = 0;
        Ok(())
    }

    fn restore(&mut self) -> Outcome<()> {
        let answer = self.call(self.summary.dry_run)?;
        let summary = &mut self.summary;
        let total = |before, now| if summary.dry_run { before + now } else { now };
        summary.created = total(summary.created, answer.created);
        summary.overwritten = total(summary.overwritten, answer.overwritten);
        summary.skipped = total(summary.skipped, answer.skipped);
        for (node, _) in self.batch.nodes.iter().zip(&answer.changed).filter(|(_, changed)| **changed) {
            if summary.dry_run {
                // A reader that stopped early, such as head, is not an error.
                let _ = writeln!(io::stdout(), "{}", node.path);
            }
            summary.add_path(node.path.clone());
        }
        self.find_differing(&answer.changed)
    }

    /// Notes the nodes of the batch that only `--overwrite` would change. A dry run finds them, so older members can too.
    fn find_differing(&mut self, changed: &[bool]) -> Outcome<()> {
        if self.batch.request.overwrite || !changed.contains(&false) {
            return Ok(());
        }
        let token = rand::random::<u128>().to_string();
        let overwriting = RestoreRequest { token, overwrite: true, ..self.batch.request.clone() };
        let own = mem::replace(&mut self.batch.request, overwriting);
        let answer = self.call(true);
        self.batch.request = own;
        for ((node, changed), would_change) in self.batch.nodes.iter().zip(changed).zip(answer?.changed) {
            if would_change && !changed {
                eprintln!("{}{}", Subtree::DIFFERS, node.path);
                self.summary.add_differing(node.path.clone());
            }
        }
        Ok(())
    }

    fn call(&mut self, dry_run: bool) -> Outcome<RestoreSubtreeResponse> {
        let chunk = |part: &[u8]| RestoreSubtreeChunk {
            ensemble_id: self.ensemble_id.clone(),
            dry_run,
            batch: part.to_vec(),
        };
        let chunks: Vec<_> = self.batch.encode().chunks(CHUNK_BYTES).map(chunk).collect();
        let answer = async {
            match self.member.restore_subtree(tokio_stream::iter(chunks)).await {
                Ok(answer) => Ok(Ok(answer.into_inner())),
                Err(refusal) => match refusal.code() {
                    Code::ResourceExhausted => {
                        Ok(Err(Failure::new(Reason::QuotaExceeded, refusal.message())))
                    }
                    Code::InvalidArgument => Ok(Err(Failure::new(Reason::InvalidRequest, refusal.message()))),
                    _ => Err(refusal),
                },
            }
        };
        self.runtime.block_on(within(BATCH_DEADLINE, "the result of the restore", answer))?
    }
}

/// Checks the status first, because members of earlier versions do not have the call.
fn expect_able(found: &StatusResponse, expected: Option<EnsembleId>) -> Outcome<()> {
    if !found.ready {
        let message = format!("the member does not serve clients: {}", found.not_ready_reason);
        return Err(Failure::new(Reason::MemberRefused, message));
    }
    if let Some(expected) = expected.filter(|expected| expected.to_string() != found.ensemble_id) {
        let message = format!("the member belongs to ensemble {}, not to {expected}", found.ensemble_id);
        return Err(Failure::new(Reason::WrongEnsemble, message));
    }
    if found.apply_level < SUBTREE_LEVEL {
        return Err(Failure::new(
            Reason::ApplyLevelTooLow,
            RestoreStop::LevelTooLow(found.apply_level).to_string(),
        ));
    }
    Ok(())
}
