//! `zkd replay`: stores the tree of a past moment as a backup. It gets its manifest only after the check of the replay.

use std::cell::Cell;
use std::time::{Duration, Instant};

use clap::Args;
use zke_backups::replay::{Notice, Past, Plan, Tree, WAIT_MAX};
use zke_backups::{
    Access, Artifact, BucketBackup, Details, Error, ErrorKind, Keys, Listed, Location, Moment, Purpose,
    Replayed, StoreArgs, archive_name,
};

use super::backup::{expect_name, open_folder};
use super::verify::expect_memory;
use crate::commands::ReportTo;
use crate::commands::report::{Failure, Outcome, Reason, Report};
use zke_backups::volume::Volume;

/// The time between two lines of progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Args)]
pub struct Replay {
    /// The destination of the backups and the log. A backup stands for its destination and its ensemble id
    #[arg(value_name = "DIR|URL")]
    from: Location,
    /// The last moment to include: a time such as 2027-01-31T14:05:00Z, a zxid such as 0x100000042, or latest
    #[arg(long, value_name = "MOMENT")]
    until: Moment,
    /// The name of the new archive. It can contain letters, digits, '-', '_' and '.'
    #[arg(long)]
    name: String,
    /// The ensemble that was backed up [default: the only one]
    #[arg(long, value_name = "NAMESPACE/NAME|ID")]
    of: Option<String>,
    /// The destination of the new archive [default: that of the backups]
    #[arg(long, value_name = "DIR|URL")]
    to: Option<Location>,
    /// Succeed without a replay if an intact result has this name and this moment. For retries
    #[arg(long)]
    reuse: bool,
    /// The longest wait for a recent moment that the archiver has not stored yet
    #[arg(long, value_name = "SECONDS", default_value_t = WAIT_MAX.as_secs())]
    wait: u64,
    /// Fail if a server with this memory limit could not run with the tree
    #[arg(long, value_name = "BYTES")]
    memory_limit: Option<u64>,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Replay {
    pub(crate) fn run(&self) -> Outcome<Report> {
        expect_name(&self.name)?;
        let (access, tell) = (self.store.load()?, printer());
        let mut past = Past::open(&self.from, self.of.as_deref(), &access, &tell)?;
        let to = self.to.as_ref().unwrap_or(past.destination()).clone();
        if let Some(artifact) = self.earlier_result(&past, &to, &access)? {
            return Ok(self.describe("already done: ", &to, artifact));
        }
        let plan = past.plan(self.until, Duration::from_secs(self.wait))?;
        let artifact = self.write(&past, &plan, &to, &access)?;
        Ok(Report { warning: plan.warning.clone(), ..self.describe("", &to, artifact) })
    }

    /// Returns the intact result of an earlier run. The search needs no plan, because the log may have changed since.
    fn earlier_result(&self, past: &Past<'_>, to: &Location, access: &Access) -> Outcome<Option<Artifact>> {
        let listing = match zke_backups::list(to, access) {
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(None),
            listing => listing?,
        };
        let (timeline, file) = (past.timeline(self.until)?, archive_name(&self.name, access.keys.as_ref()));
        let found = listing.iter().find_map(|listed| {
            let (id, name) = listed.path.split_once('/')?;
            (name == file && timeline.has_id(id)).then_some((id, listed))
        });
        let Some((id, found)) = found else { return Ok(None) };
        if !self.reuse || !self.may_be_own(found) {
            let message = format!("{} exists already in {to}: choose another --name", found.path);
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        Ok(match to {
            Location::Url(prefix) => BucketBackup::open(prefix.join(&found.path), access)?.reuse()?,
            Location::File(dir) => {
                open_folder(&Volume::default(), dir, id)?.0.with_keys(access.keys.clone()).kept(&self.name)?
            }
        })
    }

    fn may_be_own(&self, found: &Listed) -> bool {
        found.artifact.as_ref().is_none_or(|artifact| {
            artifact.replayed.as_ref().is_some_and(|replayed| replayed.until.parse() == Ok(self.until))
        })
    }

    fn write(&self, past: &Past<'_>, plan: &Plan, to: &Location, access: &Access) -> Outcome<Artifact> {
        to.expect_destination()?;
        let keys = access.keys.clone().map(Keys::for_backup).transpose()?;
        let id = plan.base.path.split('/').next().unwrap_or_default();
        Ok(match to {
            Location::Url(prefix) => {
                let backup = BucketBackup::open(
                    prefix.join(id).join(&archive_name(&self.name, keys.as_ref())),
                    access,
                )?;
                let (upload, details) = self.checked(past, plan, |mut tree| {
                    let mut upload =
                        backup.begin(&tree.header, tree.state().snapshot_bytes(), keys.as_ref())?;
                    tree.content(|bytes| upload.write(bytes)).map(|()| upload)
                })?;
                upload.publish(details)?
            }
            Location::File(dir) => {
                // The folder is locked against backups while it is open, so it is opened late.
                let (file, details) = self.checked(past, plan, |mut tree| {
                    let folder = match open_folder(&Volume::default(), dir, id) {
                        Ok((folder, _)) => folder.with_keys(keys.clone()),
                        Err(failure) => return Ok(Err(failure)),
                    };
                    let mut file = folder.begin(&self.name, &tree.header)?;
                    tree.content(|bytes| file.write(bytes)).map(|()| Ok(file))
                })?;
                file?.close()?.publish(details)?
            }
        })
    }

    /// Returns the unfinished archive that `write` has made, if it may be published.
    fn checked<T>(
        &self,
        past: &Past<'_>,
        plan: &Plan,
        mut write: impl FnMut(Tree<'_>) -> Result<T, Error>,
    ) -> Outcome<(T, Details)> {
        let ((znodes, memory_bytes, written), reached) = past.replay(plan, &mut |_| Ok(()), |tree| {
            Ok((tree.state().node_count() as u64, tree.state().memory_bytes(), write(tree)?))
        })?;
        expect_memory(&self.until, memory_bytes, self.memory_limit)?;
        let details = Details {
            ensemble: plan.base.ensemble.clone(),
            purpose: Some(Purpose::Replay),
            znodes: Some(znodes),
            memory_bytes: Some(memory_bytes),
            replayed: Some(Box::new(Replayed { until: self.until.to_string(), time_ms: reached.time_ms })),
            lineage: None,
        };
        Ok((written, details))
    }

    fn describe(&self, before: &str, to: &Location, artifact: Artifact) -> Report {
        let (url, zxid) = (to.join(&artifact.path).to_string(), &artifact.zxid);
        let time_ms = artifact.replayed.as_ref().map(|replayed| replayed.time_ms);
        let message = format!(
            "{before}{url} contains the tree of {}, up to zxid {zxid}; its SHA-256 checksum is {}",
            time_ms.map_or(self.until, Moment::Time),
            artifact.sha256
        );
        Report {
            replay: Some(zke_report::Replay { url: Some(url), zxid: zxid.clone(), time_ms, entries: None }),
            artifact: Some(artifact),
            ..Report::succeeded(message)
        }
    }
}

/// Replays the log before and after a verified archive, and adds the result to its report. It stores nothing.
pub(crate) fn verify(archive: &Location, access: &Access, mut report: Report) -> Outcome<Report> {
    let tell = printer();
    let past = Past::open(archive, None, access, &tell)?;
    let (mut entries, mut end) = (0, None);
    for plan in past.timeline(Moment::Latest)?.around_named()? {
        match past.replay(&plan, &mut |_| Ok(()), |_| Ok(())) {
            Ok(((), reached)) => (entries, end) = (entries + reached.entries, Some(reached)),
            // Retention may delete the previous backup and its log meanwhile.
            Err(error) if error.kind == ErrorKind::NotCovered => report.warning = Some(error.message),
            Err(error) => {
                let message =
                    format!("{archive} is intact, but the archived log cannot be replayed: {error}");
                return Err(Failure::new(error.kind, message));
            }
        }
    }
    let Some(end) = end else {
        report.warning.get_or_insert_with(|| {
            "nothing was replayed: no archived log belongs to this backup yet".to_owned()
        });
        return Ok(report);
    };
    report.message +=
        &format!("; replayed {entries} entries of the log, up to {}", Moment::Time(end.time_ms));
    report.replay = Some(zke_report::Replay {
        url: None,
        zxid: end.zxid.to_string(),
        time_ms: Some(end.time_ms),
        entries: Some(entries),
    });
    Ok(report)
}

fn printer() -> impl Fn(Notice) {
    let printed = Cell::new(Instant::now());
    move |notice| match notice {
        Notice::Progress(_) if printed.get().elapsed() < PROGRESS_EVERY => {}
        Notice::Progress(text) | Notice::Note(text) => {
            printed.set(Instant::now());
            eprintln!("{text}");
        }
    }
}
