//! The loop of the archiver. Each round finds the end of the archive, and then copies from one member.
//!
//! A round stores everything that it has read before it ends, because the members may be lost.

use std::env;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use zke_backups::Keys;
use zke_backups::history::Patience;
use zke_backups::log::{ChainId, ChunkName, EncryptedChunk, LogStore, Pending};

use super::ArchiveLog;
use super::first_backup::FirstBackup;
use super::progress::{Progress, STOP_INTERVAL, Stops, note_stored};
use super::start::{self, Start};
use crate::commands::backups::log_source::Source;
use crate::commands::member::MemberTarget;
use crate::commands::report::{Failure, Outcome};

/// The time between two reads, if the member has no further entries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after repeated failures. Stores bill each request.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// The number of intervals after which a seal is stored although there is no new entry. A replay to a recent time
/// waits for it.
const IDLE_INTERVALS: u32 = 2;
/// The number of intervals after which a round ends. The next one notices deleted chunks.
const ROUND_INTERVALS: u32 = 120;
/// The time after a signal in which the pods of the members may get theirs, and say so.
const SIGNALS_APART: Duration = Duration::from_secs(2);
/// The time for which the archiver then stays for stopping members.
const STAY_MAX: Duration = Duration::from_secs(15);
/// The time for which a backlog is still copied after that. Kubernetes waits for 30 s in all.
const STOP_DEADLINE: Duration = Duration::from_secs(10);

pub(super) struct Archiver<'a> {
    options: &'a ArchiveLog,
    members: Vec<MemberTarget>,
    runtime: &'a Handle,
    stop: CancellationToken,
    progress: Progress,
    /// The path of zkd at the start. The system no longer reports it after an upgrade has replaced the file.
    program: PathBuf,
    backup: Option<FirstBackup>,
    /// The last entry that this process has read.
    read_index: Option<u64>,
    patience: Patience,
    started: Instant,
}

struct Round {
    source: Source,
    pending: Pending,
    store: LogStore,
    keys: Keys,
}

impl<'a> Archiver<'a> {
    pub fn new(
        options: &'a ArchiveLog,
        members: Vec<MemberTarget>,
        runtime: &'a Handle,
        signalled: CancellationToken,
    ) -> Outcome<Self> {
        let program = env::current_exe().map_err(|error| Failure::io("find this program", &error))?;
        let progress = Progress::start(options.to.to_string(), &members, runtime);
        let (stop, apart) = (CancellationToken::new(), options.tls_dir.as_ref().map(|_| SIGNALS_APART));
        runtime.spawn(stop_last(signalled, apart.unwrap_or_default(), progress.stops.clone(), stop.clone()));
        Ok(Archiver {
            options,
            members,
            runtime,
            stop,
            progress,
            program,
            backup: None,
            read_index: None,
            patience: Patience::default(),
            started: Instant::now(),
        })
    }

    /// Runs until a signal arrives. Fails if the last chunk cannot be stored then.
    pub fn run(mut self) -> Outcome<String> {
        let outcome = self.run_rounds().map(|()| self.progress.summary());
        self.runtime.block_on(self.progress.end());
        outcome
    }

    fn run_rounds(&mut self) -> Outcome<()> {
        while !self.stop.is_cancelled() {
            let begun = Instant::now();
            match self.begin() {
                Ok(round) => self.copy(round)?,
                Err(failure) => self.progress.set_problem(Some(&failure)),
            }
            self.pause(RETRY_PAUSE.min(self.options.interval()).saturating_sub(begun.elapsed()));
        }
        Ok(())
    }

    fn begin(&mut self) -> Outcome<Round> {
        let (mut members, read_index) = (self.members.clone(), self.read_index);
        let is_ahead = |member: &MemberTarget| {
            self.progress.stops.any(|it, awaited| it == member && Some(awaited) > read_index)
        };
        members.sort_by_cached_key(|member| !is_ahead(member));
        let (first, others) = start::sources(&members, read_index, self.runtime, &self.stop)?;
        // If this member fails, the next round tries it last.
        self.members.sort_by_key(|member| *member == first.target);
        let (access, keys) = self.options.secrets()?;
        let store = LogStore::open(&self.options.to, &access)?;
        let stock = self.progress.of_store(store.recent(first.ensemble, keys.id()));
        let stock = stock.inspect_err(|_| self.patience = Patience::default())?;
        let [interval_ms, now_ms] =
            [self.options.interval(), self.started.elapsed()].map(|it| it.as_millis() as i64);
        let waits = |resumption| self.patience.waits(&stock, resumption, interval_ms, now_ms);
        let Start { source, pending, needs_backup, mut report } =
            start::find(&store, &stock, keys.id(), first, others, waits)?;
        let (chain, mut round) = (pending.chain(), Round { source, pending, store, keys });
        // A new chain must exist before its backup begins.
        if let Some(chunk) = self.store(&mut round)? {
            note_stored(&mut report, chunk);
        }
        self.plan_backup((needs_backup && !self.options.no_backup).then_some(chain));
        report.complete_ms = if self.backup.is_none() { report.stored_ms } else { report.gap_from_ms };
        self.progress.set_chain(report);
        let Source { name, ensemble, .. } = &round.source;
        eprintln!(
            "archiving ensemble {ensemble} from {name}, in chain {chain} at entry {}",
            round.pending.next_index()
        );
        Ok(round)
    }

    fn plan_backup(&mut self, chain: Option<ChainId>) {
        if self.backup.as_ref().map(|backup| backup.chain) != chain {
            self.backup = chain.map(|chain| FirstBackup::new(chain, self.program.clone()));
        }
    }

    /// Copies until the member fails, the round is over, the keys change, or a signal arrives.
    fn copy(&mut self, mut round: Round) -> Outcome<()> {
        let (begun, interval) = (Instant::now(), self.options.interval());
        let (mut last_cut, mut signalled) = (None::<Instant>, None);
        loop {
            let now = Instant::now();
            signalled = signalled.or(self.stop.is_cancelled().then_some(now));
            // The period begins with the first seal after the backup.
            if self.backup.take_if(|backup| backup.advance(self.options, &round.source)).is_some() {
                last_cut = None;
            }
            round.source.archived_index = round.pending.next_index().checked_sub(1);
            let (seal, is_last) = match round.source.page(Some(round.pending.next_index())) {
                Ok(page) => {
                    round.pending.add(&page);
                    self.read_index = round.pending.next_index().checked_sub(1);
                    (page.seal, page.is_last())
                }
                Err(failure) => {
                    eprintln!("{}", failure.message);
                    return self.flush(&mut round);
                }
            };
            if signalled.is_some_and(|at| is_last || now - at >= STOP_DEADLINE)
                || now - begun >= ROUND_INTERVALS * interval
            {
                return self.flush(&mut round);
            }
            let wait = if round.pending.has_entries() { interval } else { IDLE_INTERVALS * interval };
            let is_awaited = is_last && self.progress.is_awaited(seal.last.index);
            if round.pending.is_full() || is_awaited || last_cut.map_or(is_last, |at| now - at >= wait) {
                self.flush(&mut round)?;
                if self.options.secrets().is_ok_and(|(_, keys)| keys.id() != round.keys.id()) {
                    return Ok(());
                }
                // The end of a backlog is stored at once.
                last_cut = is_last.then_some(now);
            }
            if self.backup.is_none() {
                self.progress.complete(seal.last.index, seal.time_ms);
            }
            self.progress.set_problem(self.backup.as_ref().and_then(|backup| backup.failure.as_deref()));
            if is_last {
                self.pause(POLL_INTERVAL.min(interval / 4).saturating_sub(now.elapsed()));
            }
        }
    }

    fn flush(&self, round: &mut Round) -> Outcome<()> {
        if let Some(chunk) = self.store(round)? {
            self.progress.stored(chunk);
        }
        Ok(())
    }

    /// Stores the pending entries. Retries until that succeeds, or fails after a signal.
    fn store(&self, round: &mut Round) -> Outcome<Option<ChunkName>> {
        let Some(chunk) = round.pending.cut(&round.keys, rand::random())? else { return Ok(None) };
        let mut outcome: Outcome<()> = round.store.write(&chunk).map_err(Into::into);
        while let Err(failure) = self.progress.of_store(outcome) {
            if self.stop.is_cancelled() {
                return Err(failure);
            }
            self.progress.set_problem(Some(&failure));
            self.pause(RETRY_PAUSE.min(self.options.interval()));
            outcome = self.retry(&chunk).map(|store| round.store = store);
        }
        Ok(Some(chunk.name))
    }

    /// Stores a chunk with a new client, because the CA of the store may have been replaced.
    fn retry(&self, chunk: &EncryptedChunk) -> Outcome<LogStore> {
        let store = LogStore::open(&self.options.to, &self.options.store.load()?)?;
        if !store.has(chunk)? {
            store.write(chunk)?;
        }
        Ok(store)
    }

    /// Waits for this time, or for a signal. The wait is short while a member is stopping.
    fn pause(&self, time: Duration) {
        let stopping = async {
            while timeout(STOP_INTERVAL, self.stop.cancelled()).await.is_err()
                && !self.progress.stops.any(|_, _| true)
            {}
        };
        let _ = self.runtime.block_on(async { timeout(time, stopping).await });
    }
}

/// Cancels `stop` after a signal, but lets members that are stopping too finish first.
async fn stop_last(signalled: CancellationToken, apart: Duration, stops: Stops, stop: CancellationToken) {
    signalled.cancelled().await;
    sleep(apart).await;
    let begun = Instant::now();
    while stops.any(|_, _| true) && begun.elapsed() < STAY_MAX {
        sleep(STOP_INTERVAL).await;
    }
    stop.cancel();
}
