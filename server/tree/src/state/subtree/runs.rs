//! The replicated record of subtree restores: an interrupted restore continues, and a finished one never runs again.
//!
//! A restored container or TTL node has no children until they arrive, so it could expire. Nodes in and above the
//! subtree of a running restore therefore do not expire. If one expires after the restore was abandoned, the restore
//! begins again when it is resumed.

use bytes::BufMut;

use crate::codec::{BufMutExt, Malformed, Reader};
use crate::digest::Digest;
use crate::entries::age::Age;
use crate::entries::subtree_batch::{RestoreBatch, RestoreRequest, is_within};
use crate::state::subtree::NodeChange;

/// Maximum number of recorded restores; the one with the oldest batch is removed first. Every snapshot contains them.
/// That is about 150 KB with usual paths, and enough for one restore a day for more than two years.
const RUNS_MAX: usize = 1_000;
/// The time after its last batch at which a restore counts as abandoned. It is longer than the longest pause between
/// two attempts of a Kubernetes Job, which is six minutes.
const ABANDONED_AFTER_MS: u64 = 600_000;

/// The progress of one restore, over all its attempts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestoreProgress {
    /// The number of nodes of the backup that were handled.
    pub position: u64,
    pub created: u64,
    pub overwritten: u64,
    pub skipped: u64,
    pub is_done: bool,
}

impl RestoreProgress {
    /// Counts the next node.
    pub fn count(&mut self, change: NodeChange) {
        self.position += 1;
        match change {
            NodeChange::Created => self.created += 1,
            NodeChange::Overwritten => self.overwritten += 1,
            NodeChange::Skipped => self.skipped += 1,
            NodeChange::NotCounted => {}
        }
    }
}

/// The restores, in the order of their last batches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Runs {
    runs: Vec<Run>,
    /// The digest and the size of the encoded runs. They are stored, because each entry needs the size.
    digest: Option<u64>,
    record_bytes: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    request: RestoreRequest,
    source: Option<[u8; 32]>,
    progress: RestoreProgress,
    last_batch: Age,
}

impl Runs {
    /// The progress of the restore that a batch belongs to. `None` if its token belongs to another restore.
    pub fn progress(&self, batch: &RestoreBatch) -> Option<RestoreProgress> {
        let Some(run) = self.runs.iter().find(|run| run.request.token == batch.request.token) else {
            return Some(RestoreProgress::default());
        };
        let is_same_source = batch.source.is_none() || batch.source == run.source;
        (run.request == batch.request && is_same_source).then_some(run.progress)
    }

    pub fn record(&mut self, batch: &RestoreBatch, progress: RestoreProgress, now: Age) {
        self.runs.retain(|run| run.request.token != batch.request.token);
        if self.runs.len() >= RUNS_MAX {
            self.runs.remove(0);
        }
        self.runs.push(Run {
            request: batch.request.clone(),
            source: batch.source,
            progress,
            last_batch: now,
        });
        self.summarize();
    }

    /// Returns a function that tells whether a running restore keeps the node at a path from expiring.
    pub fn holds(&self, now: Age) -> impl Fn(&str) -> bool {
        let is_recent = |run: &&Run| now.ms().saturating_sub(run.last_batch.ms()) < ABANDONED_AFTER_MS;
        let recent: Vec<&Run> = self.runs.iter().rev().take_while(is_recent).collect();
        move |path| recent.iter().any(|run| run.needs(path))
    }

    /// Makes the unfinished restores begin again that may have handled this expired node.
    pub fn on_expired(&mut self, path: &str) {
        let mut has_changed = false;
        for run in self.runs.iter_mut().filter(|run| run.progress.position > 0 && run.needs(path)) {
            (run.progress.position, run.progress.skipped) = (0, 0);
            has_changed = true;
        }
        if has_changed {
            self.summarize();
        }
    }

    /// `None` before the first restore, so that the digest of the state equals that of earlier versions.
    pub fn digest(&self) -> Option<u64> {
        self.digest
    }

    pub fn record_bytes(&self) -> usize {
        self.record_bytes
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        out.put_varint(self.runs.len() as u64);
        for Run { request, source, progress, last_batch } in &self.runs {
            let RestoreProgress { position, created, overwritten, skipped, is_done } = *progress;
            request.write(source.as_ref(), out);
            for number in [position, created, overwritten, skipped, last_batch.ms()] {
                out.put_u64(number);
            }
            out.put_u8(is_done.into());
        }
    }

    pub fn read(from: &mut Reader) -> Result<Runs, Malformed> {
        let mut all = Runs::default();
        for _ in 0..from.count(1, "restores")? {
            let (request, source) = RestoreRequest::read(from)?;
            let mut number = || from.u64("progress of a restore");
            let [position, created, overwritten, skipped] = [number()?, number()?, number()?, number()?];
            let last_batch = Age::from_ms(number()?);
            let is_done = from.bool("end of a restore")?;
            let progress = RestoreProgress { position, created, overwritten, skipped, is_done };
            all.runs.push(Run { request, source, progress, last_batch });
        }
        if !all.runs.is_empty() {
            all.summarize();
        }
        Ok(all)
    }

    fn summarize(&mut self) {
        let mut encoded = Vec::with_capacity(self.record_bytes);
        self.write(&mut encoded);
        (self.digest, self.record_bytes) = (Some(Digest::new(0).bytes(&encoded).value()), encoded.len());
    }
}

impl Run {
    /// Whether later batches may have children of the node at `path`.
    fn needs(&self, path: &str) -> bool {
        !self.progress.is_done && (is_within(path, &self.request.path) || is_within(&self.request.path, path))
    }
}
