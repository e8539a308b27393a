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

use crate::commands::backups::log_source::{ANSWER_DEADLINE, connect};
use crate::commands::member::{MemberTarget, within};
use crate::commands::report::Failure;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of reports and of reads while a member waits for the archiver before it stops.
pub(super) const STOP_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Progress {
    report: Arc<Mutex<LogArchive>>,
    pub stops: Stops,
    _senders: JoinSet<()>,
}

/// For each member, the entry for which it waits before it stops.
#[derive(Clone)]
pub(super) struct Stops(Arc<Vec<(MemberTarget, Mutex<Option<u64>>)>>);

impl Stops {
    pub fn any(&self, holds: impl Fn(&MemberTarget, u64) -> bool) -> bool {
        self.0.iter().any(|(member, awaited)| awaited.lock().is_some_and(|index| holds(member, index)))
    }
}

impl Progress {
    pub fn start(destination: String, members: &[MemberTarget], runtime: &Handle) -> Progress {
        let report = Arc::new(Mutex::new(LogArchive { destination, ..LogArchive::default() }));
        let stops =
            Stops(Arc::new(members.iter().map(|member| (member.clone(), Mutex::default())).collect()));
        let mut senders = JoinSet::new();
        for number in 0..members.len() {
            senders.spawn_on(send(stops.clone(), number, report.clone()), runtime);
        }
        Progress { report, stops, _senders: senders }
    }

    /// Whether a stopping member waits for an entry up to `read_index` that is not stored yet.
    pub fn is_awaited(&self, read_index: u64) -> bool {
        let stored_index = self.report.lock().stored_index;
        self.stops.any(|_, awaited| stored_index < awaited && awaited <= read_index)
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
async fn send(stops: Stops, number: usize, report: Arc<Mutex<LogArchive>>) {
    let (member, awaited) = &stops.0[number];
    let current = || LogArchive { heeds_stops: true, ..report.lock().clone() };
    loop {
        if let Ok(mut client) = connect(member).await {
            while let Ok(answer) =
                within(ANSWER_DEADLINE, "an answer", client.report_log_archive(current())).await
            {
                let awaited_index = answer.into_inner().awaited_index;
                *awaited.lock() = awaited_index;
                sleep(awaited_index.map_or(REPORT_INTERVAL, |_| STOP_INTERVAL)).await;
            }
        }
        *awaited.lock() = None;
        sleep(REPORT_INTERVAL).await;
    }
}
