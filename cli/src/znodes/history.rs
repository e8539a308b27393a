//! `history`: lists the changes of znodes from the archived log. A change is printed only after the replay has proven it
//! at a seal, so only the changes between two seals are held in memory.

mod change;
mod deletions;

use anyhow::Result;
use clap::Args;
use indicatif::ProgressBar;
use jiff::Timestamp;
use zke_backups::log::Period;
use zke_backups::replay::{Past, Plan, Step, WAIT_MAX};
use zke_backups::{Error, ErrorKind, Moment};
use zke_wire::Zxid;

use self::change::{Change, HEAD, Recorder};
use self::deletions::Deletions;
use super::path;
use crate::common_args::{moment, since};
use crate::exit::Exit;
use crate::output::{self, BOLD, Format, counted, paint};
use crate::reach::ConnectOptions;
use crate::reach::bucket::BucketOptions;
use crate::reach::log::ArchivedLog;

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
        log.read(move |past, bar| {
            for moment in self.since.into_iter().chain([self.until]) {
                // This only waits for the archiver. Unlike a tree, a history is useful if it is covered in part.
                let _ = past.plan(moment, WAIT_MAX);
            }
            let deletions = Deletions::default();
            Printer { asked: &self, format, bar, done: Zxid(0), printed: 0, deletions }.print(past)
        })
        .await
    }

    fn includes(&self, change: &Change) -> bool {
        match self.since {
            Some(Moment::Time(since_ms)) => change.time_ms >= since_ms,
            Some(Moment::Zxid(since)) => change.zxid >= since,
            _ => true,
        }
    }
}

impl Printer<'_> {
    fn print(mut self, past: &Past<'_>) -> Result<()> {
        let timeline = past.timeline()?;
        let plans = timeline.spans(self.asked.since, self.asked.until)?;
        let (mut previous, mut from_ms, mut until_ms) = (None::<&Period>, i64::MAX, i64::MIN);
        for (plan, period) in plans.iter().filter_map(|plan| Some((plan, plan.period.as_ref()?))) {
            let [end, start] = [until_ms, period.from_ms].map(Moment::Time);
            let interruption = match previous {
                Some(previous) if previous.ensemble_id != period.ensemble_id => {
                    Some("a restore or a recovery has replaced the tree")
                }
                Some(_) if until_ms < period.from_ms => Some("the archived log has a gap"),
                _ => None,
            };
            if let Some(cause) = interruption {
                self.done = Zxid(0);
                self.bar.suspend(|| {
                    output::warn(&format!("the changes between {end} and {start} are unknown: {cause}"))
                });
            }
            until_ms = until_ms.max(self.print_period(past, plan)?);
            (previous, from_ms) = (Some(period), from_ms.min(period.from_ms));
        }
        self.bar.finish_and_clear();
        let from = match self.asked.since {
            Some(Moment::Time(since_ms)) => Moment::Time(since_ms.max(from_ms)),
            Some(Moment::Zxid(zxid))
                if plans.iter().flat_map(|plan| &plan.period).any(|it| it.from_zxid < zxid) =>
            {
                Moment::Zxid(zxid)
            }
            _ => Moment::Time(from_ms),
        };
        let is_end = plans.last().is_some_and(|plan| plan.until == Moment::Latest);
        let end = match previous.filter(|_| is_end).map(|period| timeline.end_after_gap_ms(period)) {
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
        self.deletions.advice().inspect(|advice| output::note(advice));
        Ok(())
    }

    /// Returns the time that the replay has reached.
    fn print_period(&mut self, past: &Past<'_>, plan: &Plan) -> Result<i64> {
        let (mut recorder, mut written) = (Recorder::new(&self.asked.path, self.asked.data), Ok(()));
        let mut watch = |step: Step<'_>| {
            match step {
                Step::Loaded => drop(recorder.take()),
                Step::Next(state, command) => recorder.before(state, command),
                Step::Applied(state, applied) => recorder.after(state, applied),
                Step::Sealed(_) => written = self.print_proven(recorder.take()),
            }
            if written.is_ok() {
                Ok(())
            } else {
                Err(Error { kind: ErrorKind::IoFailed, message: String::new() })
            }
        };
        let replayed = past.replay(plan, &mut watch, |_| Ok(()));
        written?;
        Ok(replayed?.1.time_ms)
    }

    fn print_proven(&mut self, mut changes: Vec<Change>) -> Result<()> {
        changes.retain(|change| change.zxid > self.done);
        self.done = changes.last().map_or(self.done, |change| change.zxid);
        self.bar.suspend(|| {
            for change in &changes {
                let is_shown =
                    self.asked.includes(change) && (self.asked.recursive || change.path == self.asked.path);
                self.deletions.add(change, is_shown);
                if is_shown {
                    let head = if self.printed == 0 { paint(BOLD, HEAD) + "\n" } else { String::new() };
                    self.format.print_next(change, || head + &change.text())?;
                    self.printed += 1;
                }
            }
            Ok(())
        })
    }
}
