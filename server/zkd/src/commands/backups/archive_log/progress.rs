//! Tells every member how far the archive is. The members show that, and keep the later entries.
//!
//! Each member has its own task, so the reports continue while the store or another member hangs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use zke_admin::v1::LogArchive;
use zke_backups::log::ChunkName;

use crate::commands::backups::log_source::{ANSWER_DEADLINE, connect};
use crate::commands::member::{MemberTarget, within};
use crate::commands::report::{Failure, Outcome};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of reports and of reads while a member waits for the archiver before it stops.
pub(super) const STOP_INTERVAL: Duration = Duration::from_millis(100);
/// The time after which a failure of the store counts as lasting. It includes a second attempt.
const LASTING: Duration = Duration::from_secs(5);
/// Time limit for the last reports. A member that misses its own waits five seconds at most.
const LAST_REPORT_DEADLINE: Duration = Duration::from_secs(1);

pub(super) struct Progress {
    report: Arc<Mutex<LogArchive>>,
    pub stops: Stops,
    ability: Arc<Ability>,
    senders: JoinSet<()>,
}

/// The facts that decide whether a stopping member should wait for this archiver.
#[derive(Default)]
struct Ability {
    ended: CancellationToken,
    store_fails_since: Mutex<Option<Instant>>,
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
        let (mut senders, ability) = (JoinSet::new(), Arc::<Ability>::default());
        for number in 0..members.len() {
            senders.spawn_on(send(stops.clone(), number, report.clone(), ability.clone()), runtime);
        }
        Progress { report, stops, ability, senders }
    }

    /// Tells the members that the archiver has ended.
    pub async fn end(self) {
        self.ability.ended.cancel();
        let _ = timeout(LAST_REPORT_DEADLINE, self.senders.join_all()).await;
    }

    /// Records the outcome of a request to the store, and returns it.
    pub fn of_store<T>(&self, outcome: Result<T, impl Into<Box<Failure>>>) -> Outcome<T> {
        let mut since = self.ability.store_fails_since.lock();
        *since = outcome.is_err().then(|| since.unwrap_or_else(Instant::now));
        outcome.map_err(Into::into)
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

/// Sends the report to one member until the archiver ends. Failures are not printed, because any member may be down.
async fn send(stops: Stops, number: usize, report: Arc<Mutex<LogArchive>>, ability: Arc<Ability>) {
    let ((member, awaited), Ability { ended, store_fails_since }) = (&stops.0[number], &*ability);
    while !ended.is_cancelled() {
        if let Ok(mut client) = connect(member).await {
            loop {
                let is_last = ended.is_cancelled();
                let heeds_stops =
                    !is_last && store_fails_since.lock().is_none_or(|at| at.elapsed() < LASTING);
                let current = LogArchive { heeds_stops, ..report.lock().clone() };
                let awaited_index =
                    match within(ANSWER_DEADLINE, "an answer", client.report_log_archive(current)).await {
                        Ok(answer) if !is_last => answer.into_inner().awaited_index,
                        _ => break,
                    };
                *awaited.lock() = awaited_index;
                let _ = timeout(awaited_index.map_or(REPORT_INTERVAL, |_| STOP_INTERVAL), ended.cancelled())
                    .await;
            }
        }
        *awaited.lock() = None;
        let _ = timeout(REPORT_INTERVAL, ended.cancelled()).await;
    }
}
