//! Tells every member how far the archive is. The members show that, and keep the later entries.
//!
//! Each member has its own task, so the reports continue while the store or another member hangs.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::sleep;
use zke_admin::v1::LogArchive;
use zke_backups::log::ChunkName;

use crate::commands::log_source::{ANSWER_DEADLINE, connect};
use crate::commands::member::{MemberTarget, within};
use crate::commands::report::Failure;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Progress {
    report: Arc<Mutex<LogArchive>>,
    _senders: JoinSet<()>,
}

impl Progress {
    pub fn start(destination: String, members: &[MemberTarget], runtime: &Handle) -> Progress {
        let report = Arc::new(Mutex::new(LogArchive { destination, ..LogArchive::default() }));
        let mut senders = JoinSet::new();
        for member in members {
            senders.spawn_on(send(member.clone(), report.clone()), runtime);
        }
        Progress { report, _senders: senders }
    }

    /// Reports a chain that has a stored chunk.
    pub fn set_chain(&self, mut new: LogArchive) {
        let mut report = self.report.lock();
        let LogArchive { destination, problem_reason, problem, complete_ms, chain, gap_reason, .. } =
            std::mem::take(&mut *report);
        if chain == new.chain {
            new.gap_reason = gap_reason;
        }
        let complete_ms = complete_ms.max(new.complete_ms);
        *report = LogArchive { destination, problem_reason, problem, complete_ms, ..new };
    }

    pub fn stored(&self, chunk: ChunkName) {
        note_stored(&mut self.report.lock(), chunk);
    }

    /// Reports that the archive is complete up to its last seal. If the member's last entry is still that of the seal,
    /// it is complete up to `time_ms`.
    pub fn complete(&self, last_index: u64, time_ms: i64) {
        let mut report = self.report.lock();
        let known_ms = report.stored_ms.max(report.complete_ms).min(time_ms);
        report.complete_ms = if report.stored_index == last_index { time_ms } else { known_ms };
    }

    /// Reports a problem or its end, and prints each change.
    pub fn set_problem(&self, failure: Option<&Failure>) {
        let (reason, message) =
            failure.map(|it| (it.reason.to_string(), it.message.clone())).unwrap_or_default();
        let mut report = self.report.lock();
        report.problem_reason = reason;
        let has_changed = std::mem::replace(&mut report.problem, message) != report.problem;
        drop(report);
        match failure {
            Some(failure) if has_changed => eprintln!("warning: {}; trying again", failure.message),
            None if has_changed => eprintln!("the log is being archived again"),
            _ => {}
        }
    }

    /// Describes the archive at the end of the command.
    pub fn summary(&self) -> String {
        match self.report.lock().stored_zxid {
            0 => "stopped before anything was archived".to_owned(),
            zxid => format!("stopped; the log is archived up to zxid {zxid:#x}"),
        }
    }
}

pub(super) fn note_stored(report: &mut LogArchive, chunk: ChunkName) {
    report.needed_index = chunk.end.anchor;
    if let Some((index, zxid)) = chunk.seal.filter(|(index, _)| *index >= report.stored_index) {
        (report.stored_index, report.stored_zxid, report.stored_ms) = (index, zxid.0 as u64, chunk.time_ms);
    }
}

/// Sends the report to one member for ever. Failures are not printed, because any member may be down.
async fn send(member: MemberTarget, report: Arc<Mutex<LogArchive>>) {
    let current = || report.lock().clone();
    loop {
        if let Ok(mut client) = connect(&member).await {
            while within(ANSWER_DEADLINE, "an answer", client.report_log_archive(current())).await.is_ok() {
                sleep(REPORT_INTERVAL).await;
            }
        }
        sleep(REPORT_INTERVAL).await;
    }
}
