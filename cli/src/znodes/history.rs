//! `history`: lists the changes of znodes from the archived log. A change is printed only after the replay has proven it
//! at a seal, so only the changes between two seals are held in memory.

mod change;
mod command;
mod deletions;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use clap::Args;
use indicatif::ProgressBar;
use jiff::Timestamp;
use zke_backups::history::{Span, Spans};
use zke_backups::replay::{Past, Step, Timeline, WAIT_MAX};
use zke_backups::{Error, ErrorKind, Moment};
use zke_wire::Zxid;

use self::change::{Change, HEAD, Recorder};
use self::command::USUAL_CONFIG;
use self::deletions::{Deleted, Deletions, Largest};
use super::path;
use crate::backups::bucket::BucketOptions;
use crate::backups::log::ArchivedLog;
use crate::common_args::{moment, since};
use crate::exit::Exit;
use crate::output::{self, BOLD, Format, counted, paint, printable};
use crate::reach::ConnectOptions;

#[derive(Args)]
pub struct History {
    /// The znode. It need not exist any more
    #[arg(value_parser = path)]
    path: String,
    /// Include all znodes below it
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// The first moment: an age such as 1h, a time with its zone, or a zxid [default: the beginning of the archive]
    #[arg(long, value_name = "MOMENT", value_parser = since)]
    since: Option<Moment>,
    /// The last moment
    #[arg(long, value_name = "MOMENT", value_parser = moment, default_value = "latest")]
    until: Moment,
    /// Also print the data that was written
    #[arg(long)]
    data: bool,
    /// The destination of the backups and the log, or one backup there [default: that of the schedule]
    #[arg(long, value_name = "DIR|URL|ZKBACKUP")]
    backup: Option<String>,
    /// The ensemble that was backed up [default: the ZkEnsemble, or the only one]
    #[arg(long, value_name = "NAMESPACE/NAME|ID")]
    of: Option<String>,
    #[command(flatten)]
    bucket: BucketOptions,
}

struct Printer<'a> {
    asked: &'a History,
    format: Format,
    bar: &'a ProgressBar,
    /// The zxid up to which this history was printed. A second archiver has the same changes.
    done: Zxid,
    printed: u64,
    deletions: Deletions,
    /// The index and the time of the last seal that a replay has reached.
    sealed: Option<(u64, i64)>,
}

/// The options for the command that undoes a deletion.
struct Options {
    typed: BTreeMap<String, Vec<String>>,
    /// Whether the restore needs a server on this machine, and none was named.
    lacks_server: bool,
}

impl History {
    pub async fn run(self, place: &ConnectOptions, format: Format) -> Result<()> {
        let is_reversed = match (self.since, self.until) {
            (Some(Moment::Time(since)), Moment::Time(until)) => since > until,
            (Some(Moment::Zxid(since)), Moment::Zxid(until)) => since > until,
            _ => false,
        };
        if is_reversed {
            return Err(Exit::Usage.because("--since is later than --until: swap them"));
        }
        let log = ArchivedLog::find(place, self.backup.as_deref(), self.of.as_deref(), &self.bucket).await?;
        let is_folder = self.backup.as_deref().is_some_and(|backup| Path::new(backup).exists());
        let lacks_server = place.data_dirs.is_empty() && (is_folder || !place.is_kubernetes());
        let options = Options { typed: place.typed.clone(), lacks_server };
        log.read(move |past, bar| {
            for moment in self.since.into_iter().chain([self.until]) {
                // This only waits for the archiver. Unlike a tree, a history is useful if it is covered in part.
                let _ = past.plan(moment, WAIT_MAX);
            }
            let deletions = Deletions::default();
            Printer { asked: &self, format, bar, done: Zxid(0), printed: 0, deletions, sealed: None }
                .print(past, &options)
        })
        .await
    }

    fn includes(&self, change: &Change) -> bool {
        match self.since {
            Some(Moment::Time(since_ms)) => change.time_ms >= since_ms,
            Some(Moment::Zxid(since) | Moment::ZxidIn(since, _)) => change.zxid >= since,
            _ => true,
        }
    }
}

impl Printer<'_> {
    fn print(mut self, past: &Past<'_>, options: &Options) -> Result<()> {
        let timeline = past.timeline(self.asked.until)?;
        let Spans { mut spans, end_after_gap_ms } = timeline.spans(self.asked.since, self.asked.until)?;
        let (mut from_ms, mut until_ms, mut failure) = (None, None, None);
        let mut is_damaged = false;
        for span in &mut spans {
            if let Some(gap) = &span.gap {
                self.note_gap(gap);
            }
            (self.done, self.sealed) = (span.repeated_zxid, None);
            let mut start_ms = span.plan.period.as_ref().map_or(0, |period| period.from_ms);
            // An unreadable file costs only the changes up to the next backup.
            let end_ms = loop {
                let replayed = self.print_span(past, span)?;
                from_ms = from_ms.or((replayed.is_ok() || self.sealed.is_some()).then_some(start_ms));
                let error = match replayed {
                    Ok(end_ms) => break Some(end_ms),
                    Err(error) => failure.insert(error),
                };
                is_damaged |= !matches!(error.kind, ErrorKind::NotCovered | ErrorKind::WrongKey);
                let (index, known_ms) = self.sealed.take().unwrap_or((span.start_index(), start_ms));
                until_ms = from_ms.map(|_| known_ms);
                let restart_ms = span.restart_after(index);
                let end =
                    Moment::Time(restart_ms.or(span.plan.period.as_ref().map(|it| it.until_ms)).unwrap_or(0));
                self.note_gap(&format!(
                    "the changes between {} and {end} are unknown: {error}",
                    Moment::Time(known_ms)
                ));
                let Some(restart_ms) = restart_ms else { break None };
                start_ms = restart_ms;
            };
            until_ms = end_ms.or(until_ms);
        }
        let (Some(from_ms), Some(until_ms)) = (from_ms, until_ms) else {
            return Err(failure.expect("a replay that reaches nothing has failed").into());
        };
        self.bar.finish_and_clear();
        let from = match self.asked.since {
            Some(Moment::Time(since_ms)) => Moment::Time(since_ms.max(from_ms)),
            Some(Moment::Zxid(zxid))
                if spans.iter().flat_map(|span| &span.plan.period).any(|it| it.from_zxid < zxid) =>
            {
                Moment::Zxid(zxid)
            }
            _ => Moment::Time(from_ms),
        };
        let is_end = spans.last().is_some_and(|span| span.plan.until == Moment::Latest) && failure.is_none();
        let end = match end_after_gap_ms.map(Some).or(is_end.then_some(None)) {
            None => String::new(),
            Some(Some(end_ms)) => {
                format!(
                    ". Later ones are unknown: the archived log has a gap, and continues until {}",
                    Moment::Time(end_ms)
                )
            }
            Some(None) => {
                let age = output::age((Timestamp::now().as_millisecond() - until_ms).max(0).unsigned_abs());
                format!(
                    ". The archive ends there, {age} ago; a running archiver stores a write within half a minute"
                )
            }
        };
        output::note(&format!(
            "{} from {from} until {}{end}",
            counted(self.printed, "change"),
            Moment::Time(until_ms)
        ));
        self.deletions.largest.as_ref().inspect(|largest| output::note(&advice(largest, &timeline, options)));
        // The warnings have named the damaged files.
        if is_damaged { Err(Exit::Failed.into()) } else { Ok(()) }
    }

    fn note_gap(&mut self, gap: &str) {
        self.deletions.interrupt();
        self.bar.suspend(|| output::warn(gap));
    }

    /// Returns the time that the replay has reached, or the fault of the archive that has ended it.
    fn print_span(&mut self, past: &Past<'_>, span: &Span) -> Result<Result<i64, Error>> {
        use ErrorKind::{ChecksumMismatch, Corrupt, DigestMismatch, NotCovered, WrongKey};
        let (mut recorder, mut written) = (Recorder::new(&self.asked.path, self.asked.data), Ok(()));
        let mut watch = |step: Step<'_>| {
            match step {
                Step::Loaded => drop(recorder.take()),
                Step::Next(state, command) => recorder.before(state, command),
                Step::Applied(state, applied) => recorder.after(state, applied),
                Step::Sealed(seal) => {
                    self.sealed = Some((seal.last.index, seal.time_ms));
                    written = self.print_proven(recorder.take(), span);
                }
            }
            if written.is_ok() {
                Ok(())
            } else {
                Err(Error { kind: ErrorKind::IoFailed, message: String::new() })
            }
        };
        let replayed = past.replay(&span.plan, &mut watch, |_| Ok(()));
        written?;
        match replayed {
            Err(error)
                if matches!(
                    error.kind,
                    ChecksumMismatch | Corrupt | DigestMismatch | NotCovered | WrongKey
                ) =>
            {
                Ok(Err(error))
            }
            replayed => Ok(Ok(replayed?.1.time_ms)),
        }
    }

    fn print_proven(&mut self, mut changes: Vec<Change>, span: &Span) -> Result<()> {
        changes.retain(|change| change.zxid > self.done);
        if let (Moment::Time(until_ms), Moment::Latest) = (self.asked.until, span.plan.until) {
            // After a jump of a clock, the time has no place at which the replay could end.
            changes.retain(|change| change.time_ms <= until_ms);
        }
        self.done = changes.last().map_or(self.done, |change| change.zxid);
        self.bar.suspend(|| {
            for change in &changes {
                let in_range = self.asked.includes(change);
                self.deletions.add(change, &self.asked.path, span.chain, in_range);
                if in_range && (self.asked.recursive || change.path == self.asked.path) {
                    let head = if self.printed == 0 { paint(BOLD, HEAD) + "\n" } else { String::new() };
                    self.format.print_next(change, || head + &change.text())?;
                    self.printed += 1;
                }
            }
            Ok(())
        })
    }
}

/// Describes the largest series of deletions, and ends with the command that undoes it.
fn advice(Largest { root, deleted, chain }: &Largest, timeline: &Timeline<'_>, options: &Options) -> String {
    let Deleted { first: (zxid, time_ms, session), znodes, has_others } = *deleted;
    // The moment is the zxid before the deletion.
    let moment = match timeline.unique(Zxid(zxid.0 - 1), *chain) {
        Moment::Zxid(_) => Moment::Zxid(zxid),
        _ => Moment::ZxidIn(zxid, *chain),
    };
    let config = options.lacks_server.then_some(USUAL_CONFIG);
    format!(
        "The largest deletion is in {}: from {}, session {session}{} deleted {}.\nTo put {} back, run this{}:\n  {}",
        printable(root, ""),
        Moment::Time(time_ms),
        if has_others { " and others" } else { "" },
        counted(znodes, "znode"),
        if znodes == 1 { "it" } else { "them" },
        if options.lacks_server { " on a server, with the path of its configuration" } else { "" },
        command::restore(&options.typed, config, root, moment)
    )
}
