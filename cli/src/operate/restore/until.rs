//! `restore --until`. In Kubernetes, a Job replays, and this command only names its source. Elsewhere, this command replays
//! into a temporary archive, and writes nothing to the destination.

use std::fs::File;

use anyhow::{Context as _, Result};
use serde_json::Value;
use tempfile::NamedTempFile;
use zke_backups::replay::{Past, Plan, WAIT_MAX};
use zke_backups::{Error, Moment, Writer, is_archive};

use super::origin::Scheduled;
use super::{End, Restore};
use crate::backups::archive::is_object_name;
use crate::backups::bucket::BucketSettings;
use crate::backups::destination::Destination;
use crate::backups::log::{ArchivedLog, log_destination};
use crate::exit::{Exit, interruptible};
use crate::output;
use crate::reach::ConnectOptions;
use crate::reach::cluster::Cluster;

const NO_DESTINATION: &str =
    "no destination is known: name the URL or the directory with the backups and the log";

/// The tree of a moment in a file, which is encrypted like the log, and deleted on drop.
pub struct Replayed {
    pub file: NamedTempFile,
    pub sha256: String,
    /// The spec that the backup has recorded, or null.
    pub record: Value,
    /// The highest epoch at the destination.
    pub epoch: u64,
}

/// Makes `asked` name a source that a manifest can have: the schedule, a ZkBackup or an archive.
pub async fn choose(place: &ConnectOptions, asked: &mut Restore, until: Moment) -> Result<()> {
    if asked.backup.as_deref().is_some_and(|backup| is_object_name(backup) || is_archive(backup)) {
        if asked.of.is_some() {
            return Err(
                Exit::Usage.because("a backup belongs to one ensemble: remove --of, or name a destination")
            );
        }
        if let Moment::ZxidIn(zxid, _) = until {
            let log = ArchivedLog::find(place, asked.backup.as_deref(), None, &asked.bucket).await?;
            log.read(move |past, _| expect_selected(past, until, Moment::Zxid(zxid))).await?;
            asked.end = Some(End::Moment(Moment::Zxid(zxid)));
        }
        return Ok(());
    }
    let (destination, own) = match (&asked.backup, &asked.new.to) {
        (Some(address), Some(_)) => (Destination::named(address, &asked.bucket)?, None),
        (address, to) => {
            let original = to.as_ref().and(asked.of.as_ref()).and_then(|of| Some(of.split_once('/')?.1));
            let found = Cluster::connect(place).await?.find(place.ensemble.as_deref().or(original)).await;
            let managed = match found {
                Err(error) if to.is_some() && matches!(Exit::of(&error), Exit::NotFound | Exit::Usage) => {
                    return Err(Exit::Usage.because(format!("{NO_DESTINATION}, or the ZkEnsemble with --of")));
                }
                found => found?,
            };
            let own = managed.full_name();
            // A manifest cannot name a chain, so it names a backup of that history.
            let is_usual = !matches!(until, Moment::ZxidIn(..))
                && asked.of.as_ref().is_none_or(|of| *of == own)
                && (asked.bucket.settings == BucketSettings::default()
                    || asked.whole.safety_backup_to.is_some());
            let destination = match address {
                Some(address) => Destination::named(address, &asked.bucket)?,
                None if is_usual => {
                    let destination = log_destination(&managed).await?;
                    asked.scheduled = Some(Scheduled { ensemble: managed.name, destination });
                    return Ok(());
                }
                None => Destination::stored(log_destination(&managed).await?, &asked.bucket)?,
            };
            (destination, Some(own))
        }
    };
    let log = ArchivedLog::at(place, &destination, asked.of.clone().or(own)).await?;
    let Plan { source, until, .. } = log.read(move |past, _| Ok(past.plan(until, WAIT_MAX)?)).await?;
    asked.end = Some(End::Moment(until));
    (asked.backup, asked.bucket) = (Some(destination.address.join(&source).to_string()), destination.bucket);
    Ok(())
}

/// Checks that the named backup selects the history of `until`, so that `plain` means the same.
fn expect_selected(past: &mut Past<'_>, until: Moment, plain: Moment) -> Result<()> {
    let [wanted, selected] =
        [past.plan(until, WAIT_MAX)?, past.plan(plain, WAIT_MAX)?].map(|plan| plan.source);
    if wanted == selected {
        return Ok(());
    }
    let wanted = past.destination().join(&wanted);
    Err(Exit::Usage
        .because(format!("the backup belongs to another history than {until}: name {wanted} instead")))
}

pub async fn replay(place: &ConnectOptions, asked: &Restore, until: Moment) -> Result<Replayed> {
    let backup = asked.backup.as_deref().ok_or_else(|| Exit::Usage.because(NO_DESTINATION))?;
    let log = ArchivedLog::find(place, Some(backup), asked.of.as_deref(), &asked.bucket).await?;
    let file =
        NamedTempFile::with_prefix("zke-replay-").context("cannot create a temporary file: set TMPDIR")?;
    let (path, keys) =
        (file.path().to_owned(), log.access.keys.clone().map(zke_backups::Keys::for_backup).transpose()?);
    let replay = log.replay(until, move |mut tree| {
        let mut write = || {
            let file = File::options().write(true).truncate(true).open(&path)?;
            let mut writer = Writer::create(file, &tree.header, keys.as_ref())?;
            tree.content(|bytes| writer.write_all(bytes))?;
            writer.finish()
        };
        let failed =
            |error| Error::io(format_args!("write {} (TMPDIR chooses its folder)", path.display()), &error);
        Ok((write().map_err(failed)?.1, tree.header.spec))
    });
    let ((sha256, spec), epoch) = interruptible(replay).await?;
    Ok(Replayed { file, sha256, epoch, record: spec.and_then(|spec| spec.parse().ok()).unwrap_or_default() })
}

/// Names the moment that the Job of a ZkRestore has reached.
pub fn note_reached(status: &Value) {
    if let [Some(time), Some(zxid)] = ["time", "zxid"].map(|field| status["replayed"][field].as_str()) {
        output::note(&format!("replayed until {time}, zxid {zxid}"));
    }
}
