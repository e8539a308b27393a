//! `zkd backup`: writes the data of an ensemble to an archive in a folder or a bucket.
//!
//! An archive that is reported as done is stored, was read back, and has a manifest. If a Job runs a
//! second time, it finds the archive of the first run and reports that one.

use std::fs::File;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use rustix::fs::{AtFlags, statat, unlinkat};
use serde_json::Value;
use tokio::runtime::Runtime;
use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_backups::history::Stock;
use zke_backups::{
    Access, Artifact, BucketBackup, Details, Folder, Keys, Location, Purpose, SWEEP_AGE, StoreArgs, Url,
    archive_name,
};
use zke_storage::archive::SPEC_BYTES_MAX;
use zke_storage::{Disk, RealDisk};
use zke_tree::EnsembleId;

use super::lineage;
use super::log_source::Source;
use super::state_stream::Stream;
use crate::commands::ReportTo;
use crate::commands::member::{MemberTarget, runtime, status};
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::files::last_backup;
use zke_backups::volume::{IfMissing, Volume, open_below, open_in};

/// Maximum length of an archive's name. It leaves room for file name extensions.
const NAME_BYTES_MAX: usize = 200;
/// The pause between two status calls of `--after-stop`. Clients wait for it too.
const STOP_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Args)]
pub struct Backup {
    #[command(flatten)]
    door: MemberTarget,
    /// The name of the archive. It can contain letters, digits, '-', '_' and '.'
    #[arg(long)]
    name: String,
    /// The folder for archives, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Each ensemble has its own folder in it
    #[arg(long, value_name = "DIR|URL")]
    to: Location,
    #[command(flatten)]
    store: StoreArgs,
    /// A description of the ensemble to store in the archive. The operator sets it
    #[arg(long, value_name = "JSON", env = "ZKD_BACKUP_SPEC", hide_env_values = true)]
    spec: Option<String>,
    /// The ZkEnsemble that the backup belongs to [default: the one in --spec]. The operator sets it
    #[arg(long, value_name = "NAMESPACE/NAME", env = "ZKD_BACKUP_OF")]
    of: Option<String>,
    /// The reason for the backup. A safety backup never counts as the latest one
    #[arg(long, env = "ZKD_BACKUP_PURPOSE")]
    purpose: Option<Purpose>,
    #[command(flatten)]
    volume: Volume,
    /// Succeed without a new backup if an intact archive has this name, and replace any other file with this name.
    /// For retries of the same backup
    #[arg(long, env = "ZKD_BACKUP_REUSE")]
    reuse: bool,
    /// Fail if the member belongs to an ensemble with another id
    #[arg(long, value_name = "HEX", env = "ZKD_BACKUP_ENSEMBLE_ID")]
    ensemble_id: Option<EnsembleId>,
    /// Save the data of a member whose history conflicts with another member's. Fail for any other member
    #[arg(long, env = "ZKD_BACKUP_LOST_WRITES")]
    lost_writes: bool,
    /// Open the destination, and then wait until the ensemble has stopped serving clients. The operator sets it for a safety backup
    #[arg(long, conflicts_with = "lost_writes")]
    after_stop: bool,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Backup {
    pub(crate) fn run(&self) -> Outcome<Report> {
        expect_name(&self.name)?;
        self.to.expect_destination()?;
        let spec = self.spec.clone().filter(|spec| !spec.is_empty());
        if spec
            .as_ref()
            .is_some_and(|spec| spec.len() > SPEC_BYTES_MAX || serde_json::from_str::<Value>(spec).is_err())
        {
            let message = format!("the spec to record must be JSON of at most {SPEC_BYTES_MAX} bytes");
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        let mut access = self.store.load()?;
        access.keys = access.keys.map(Keys::for_backup).transpose()?;
        let warning = access.endpoint_warning(&self.to);
        let runtime = runtime()?;
        let (client, ensemble) = runtime.block_on(self.connect())?;
        let member = Member { client, runtime, ensemble, spec };
        let path = format!("{ensemble}/{}", archive_name(&self.name, access.keys.as_ref()));
        let taken = match &self.to {
            Location::File(dir) => self.write_file(member, dir, &access)?,
            Location::Url(prefix) => self.upload(member, prefix.join(&path), &access)?,
        };
        if matches!(taken, Taken::New(_)) && !self.lost_writes {
            self.record_time();
        }
        let (before, artifact) = match taken {
            Taken::New(artifact) => ("", artifact),
            Taken::Reused(artifact) => ("already done: ", artifact),
            Taken::NameInUse => {
                let message = format!("{path} exists already in {}: choose another --name", self.to);
                return Err(Failure::new(Reason::InvalidRequest, message));
            }
        };
        let message = format!(
            "{before}{path} contains all data up to zxid {}, in {} bytes",
            artifact.zxid, artifact.size_bytes
        );
        Ok(Report { artifact: Some(Artifact { path, ..artifact }), warning, ..Report::succeeded(message) })
    }

    /// Sets the metric of a server on this machine. A failure does not make the backup invalid.
    fn record_time(&self) {
        let Ok(Some(socket)) = self.door.socket() else { return };
        if let Err(error) = last_backup::record(&socket.with_file_name(".")) {
            eprintln!("warning: cannot record the time of this backup beside {}: {error}", socket.display());
        }
    }

    async fn connect(&self) -> Outcome<(AdminClient<Channel>, EnsembleId)> {
        let mut member = self.door.open().await?;
        let found = status(&mut member).await?;
        let ensemble: EnsembleId = found.ensemble_id.parse().map_err(|_| {
            Failure::new(
                Reason::MemberRefused,
                "the member does not belong to an ensemble yet: there is nothing to back up",
            )
        })?;
        if let Some(expected) = self.ensemble_id.filter(|expected| *expected != ensemble) {
            let message = format!(
                "the member belongs to ensemble {ensemble}, not to {expected}: to back up its data, make another backup"
            );
            return Err(Failure::new(Reason::WrongEnsemble, message));
        }
        let refusal = match (found.history_conflict, self.lost_writes) {
            (true, false) => {
                "the history of this member conflicts with another member's: back up a member that serves clients, and add \
                 --lost-writes to save the data of this one"
            }
            (false, true) => {
                "this member has no lost writes: use the member that reports a conflicting history"
            }
            _ => return Ok((member, ensemble)),
        };
        Err(Failure::new(Reason::MemberRefused, refusal))
    }

    /// Begins the capture, and returns it with the facts for its manifest.
    fn capture(&self, member: &mut Member, access: &Access) -> Outcome<(Stream, Details)> {
        let purpose = self.lost_writes.then_some(Purpose::LostWrites).or(self.purpose);
        // Only a regular backup can be the latest, and clients wait during a safety backup.
        let is_regular = purpose.is_none_or(|purpose| purpose == Purpose::Regular);
        let stock = is_regular.then(|| self.list(access, member.ensemble)).flatten();
        if self.after_stop {
            member.await_stop(&self.door)?;
        }
        let stream = member.state()?;
        let (runtime, keys) = (member.runtime.handle(), access.keys.as_ref());
        let details = Details {
            ensemble: self.of.clone().filter(|name| !name.is_empty()),
            purpose,
            znodes: stream.znodes,
            memory_bytes: stream.memory_bytes,
            replayed: None,
            lineage: Some(lineage::find(&self.door, runtime, &stream.header, stock.as_ref(), keys)),
        };
        Ok((stream, details))
    }

    fn list(&self, access: &Access, ensemble: EnsembleId) -> Option<Stock> {
        let stock = lineage::list(&self.to, &self.volume, access, ensemble);
        stock
            .inspect_err(|failure| eprintln!("the backup does not record its order: {}", failure.message))
            .ok()
    }

    fn write_file(&self, mut member: Member, dir: &Path, access: &Access) -> Outcome<Taken> {
        let (folder, handle) = open_folder(&self.volume, dir, &member.ensemble.to_string())?;
        let folder = folder.with_keys(access.keys.clone());
        if self.reuse {
            if let Some(kept) = folder.kept(&self.name)? {
                return Ok(Taken::Reused(kept));
            }
        } else if folder.has(&self.name)? {
            return Ok(Taken::NameInUse);
        }
        let (mut stream, details) = self.capture(&mut member, access)?;
        let mut unfinished = folder.begin(&self.name, &stream.header)?;
        while let Some(data) = member.runtime.block_on(stream.next())? {
            unfinished.write(&data)?;
        }
        let written = unfinished.close()?;
        forget_cached(&handle, written.file());
        Ok(Taken::New(written.publish(details)?))
    }

    fn upload(&self, mut member: Member, archive: Url, access: &Access) -> Outcome<Taken> {
        let backup = BucketBackup::open(archive, access)?;
        if self.reuse {
            if let Some(kept) = backup.reuse()? {
                return Ok(Taken::Reused(kept));
            }
        } else if backup.exists()? {
            return Ok(Taken::NameInUse);
        }
        let (mut stream, details) = self.capture(&mut member, access)?;
        let mut upload = backup.begin(&stream.header, stream.left_bytes, access.keys.as_ref())?;
        while let Some(data) = member.runtime.block_on(stream.next())? {
            upload.write(&data)?;
        }
        let artifact = upload.publish(details)?;
        if let Err(error) = backup.sweep_folder(stream.header.created_ms) {
            eprintln!("unfinished backups of earlier runs were not deleted: {error}");
        }
        Ok(Taken::New(artifact))
    }
}

enum Taken {
    New(Artifact),
    Reused(Artifact),
    NameInUse,
}

/// The source of a backup.
struct Member {
    client: AdminClient<Channel>,
    runtime: Runtime,
    ensemble: EnsembleId,
    spec: Option<String>,
}

impl Member {
    /// Waits until the ensemble acknowledges no more writes. The deadline of the Job is the time limit.
    fn await_stop(&mut self, target: &MemberTarget) -> Outcome<()> {
        eprintln!("waiting until the ensemble has stopped serving clients");
        let mut serves = || self.runtime.block_on(status(&mut self.client)).map(|found| found.serving);
        loop {
            if !serves()? {
                // A member that is behind can report an earlier stop. Opening its log passes a read barrier.
                Source::open(target, None, self.runtime.handle())?;
                if !serves()? {
                    return Ok(());
                }
            }
            sleep(STOP_INTERVAL);
        }
    }

    fn state(&mut self) -> Outcome<Stream> {
        let mut stream = self.runtime.block_on(Stream::begin(&mut self.client))?;
        if stream.header.ensemble != self.ensemble {
            return Err(Failure::new(
                Reason::MemberRefused,
                "the member moved to another ensemble during the backup",
            ));
        }
        stream.header.spec.clone_from(&self.spec);
        Ok(stream)
    }
}

/// Removes a file from the cache, so that it is read back from the volume. Best effort: not every file system supports
/// it.
#[cfg(target_os = "linux")]
fn forget_cached(folder: &File, name: &str) {
    if let Ok(file) = open_in(folder, name) {
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

#[cfg(not(target_os = "linux"))]
fn forget_cached(_folder: &File, _name: &str) {}

/// Opens or creates the folder of an ensemble in `dir`, and deletes its old unfinished files. Also returns its handle.
pub(crate) fn open_folder(volume: &Volume, dir: &Path, ensemble: &str) -> Outcome<(Folder<RealDisk>, File)> {
    let parent = volume.open_folder(dir, IfMissing::Create)?;
    let handle = open_below(&parent, dir, Path::new(ensemble), IfMissing::Create)?;
    let path = dir.join(ensemble);
    let readable = open_in(&handle, ".")
        .map_err(|error| Failure::io(format_args!("open {}", path.display()), &error.into()))?;
    let disk = RealDisk::lock(readable, &path).map_err(|error| storage(&error))?;
    sweep(&disk, &handle);
    Ok((Folder::new(disk), handle))
}

/// Deletes the unfinished files of earlier runs. Best effort: they only use space.
fn sweep(disk: &RealDisk, folder: &File) {
    let Ok(limit) = (SystemTime::now() - SWEEP_AGE).duration_since(UNIX_EPOCH) else { return };
    let is_old = |name: &str| {
        statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)
            .is_ok_and(|stat| i128::from(stat.st_mtime) < i128::from(limit.as_secs()))
    };
    for name in disk.list().unwrap_or_default() {
        if name.ends_with(".tmp") && is_old(&name) {
            let path = disk.path().join(&name);
            match unlinkat(folder, &name, AtFlags::empty()) {
                Ok(()) => eprintln!("deleted {}, which an earlier run did not finish", path.display()),
                Err(error) => eprintln!("cannot remove {}: {error}", path.display()),
            }
        }
    }
}

pub(crate) fn expect_name(name: &str) -> Outcome<()> {
    if is_name(name) {
        return Ok(());
    }
    let message =
        format!("{name:?} is not a valid name for an archive: use letters, digits, '-', '_' and '.'");
    Err(Failure::new(Reason::InvalidRequest, message))
}

fn is_name(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.starts_with('.') && name.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use zke_admin::v1::SnapshotHeader;

    use super::*;
    use crate::commands::backups::state_stream::to_archive;

    #[test]
    fn a_backup_name_must_be_a_plain_file_name() {
        for good in ["daily", "prod-2026.11_26", "A"] {
            assert!(is_name(good), "{good}");
        }
        for bad in ["", ".", "..", ".hidden", "a/b", "../a", "a b", "ä", &"x".repeat(201)] {
            assert!(!is_name(bad), "{bad}");
        }
    }

    #[test]
    fn a_link_in_place_of_the_folder_of_the_ensemble_is_refused() {
        let (temp, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let dir = temp.path().join("archives");
        assert!(open_folder(&Volume::default(), &dir, "e5").is_ok());
        symlink(outside.path(), dir.join("e6")).unwrap();
        let refused = open_folder(&Volume::default(), &dir, "e6").err();
        assert_eq!(refused.map(|failure| failure.reason), Some(Reason::InvalidRequest));
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_destination_that_a_link_leads_out_of_the_volume_is_refused() {
        let (volume, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        symlink(outside.path(), volume.path().join("link")).unwrap();
        let refusal = |sub_path: &str| {
            let dir = volume.path().join(sub_path);
            let volume = Volume { root: Some(volume.path().to_owned()) };
            open_folder(&volume, &dir, "e5").err().map(|failure| failure.reason)
        };
        assert_eq!(["", "team/zk"].map(refusal), [None, None]);
        for sub_path in ["link", "link/team/zk"] {
            assert_eq!(refusal(sub_path), Some(Reason::InvalidRequest), "{sub_path}");
        }
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the rename is the attack")]
    fn a_link_that_replaces_the_folder_during_a_backup_is_not_followed() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (folder, _) = open_folder(&Volume::default(), dir.path(), "e5").unwrap();
        fs::rename(dir.path().join("e5"), dir.path().join("moved")).unwrap();
        symlink(outside.path(), dir.path().join("e5")).unwrap();
        let header = to_archive(SnapshotHeader { ensemble_id: "ab".repeat(16), ..SnapshotHeader::default() });
        let mut unfinished = folder.begin("daily", &header.unwrap()).unwrap();
        unfinished.write(b"tree").unwrap();
        unfinished.close().unwrap().publish(Details::default()).unwrap();
        assert!(dir.path().join("moved/daily.zks").exists());

        fs::create_dir(dir.path().join("e6")).unwrap();
        symlink(outside.path().join("new"), dir.path().join("e6/lock")).unwrap();
        assert!(open_folder(&Volume::default(), dir.path(), "e6").is_err());
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_old_unfinished_files_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let old = SystemTime::now() - SWEEP_AGE - Duration::from_secs(60);
        for (name, time) in [("a.zks.tmp", old), ("b.zks.tmp", SystemTime::now()), ("c.zks", old)] {
            File::create(folder.path().join(name)).unwrap().set_modified(time).unwrap();
        }
        open_folder(&Volume::default(), folder.path(), ".").unwrap();
        let left = |name: &str| folder.path().join(name).exists();
        assert_eq!([left("a.zks.tmp"), left("b.zks.tmp"), left("c.zks")], [false, true, true]);
    }
}
