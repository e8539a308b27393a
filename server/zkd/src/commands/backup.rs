//! `zkd backup`: writes the data of an ensemble to an archive in a folder.
//!
//! An archive that is reported as done is on the volume, was read back from it, and has a manifest. If a Job runs a
//! second time, it finds the archive of the first run and reports that one.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use rustix::fs::{Advice, AtFlags, fadvise, statat, unlinkat};
use tokio::time::sleep;
use tonic::Streaming;
use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::snapshot_chunk::Part;
use zke_admin::v1::{SnapshotChunk, SnapshotHeader, SnapshotRequest};
use zke_consensus::BUSY_WITH_ARCHIVE;
use zke_storage::{ArchiveHeader, Disk, LogId, RealDisk};
use zke_tree::{EnsembleId, MemberId};
use zke_wire::Zxid;

use super::ReportTo;
use super::file::Verified;
use super::folder::{Folder, archive_name, storage};
use super::member::{MemberTarget, runtime, status, within};
use super::report::{Failure, Outcome, Reason, Report};
use super::volume::{IfMissing, Volume, open_below, open_in};

/// Time limit for the first message. The member writes its whole state to its disk before it sends anything.
const FIRST_CHUNK_DEADLINE: Duration = Duration::from_secs(600);
const CHUNK_DEADLINE: Duration = Duration::from_secs(60);
/// The longest wait for a member that sends another archive: the default time limit of a ZkBackup.
const BUSY_DEADLINE: Duration = Duration::from_secs(3_600);
const BUSY_INTERVAL: Duration = Duration::from_millis(500);
/// Age at which unfinished files are deleted. No Job runs that long.
const SWEEP_AGE: Duration = Duration::from_secs(24 * 3_600);
/// Maximum length of an archive's name. It leaves room for file name extensions.
const NAME_BYTES_MAX: usize = 200;

#[derive(Debug, Clone, Args)]
pub struct Backup {
    #[command(flatten)]
    door: MemberTarget,
    /// The name of the archive. It can contain letters, digits, '-', '_' and '.'
    #[arg(long)]
    name: String,
    /// The folder for archives. Each ensemble has its own folder in it
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    volume: Volume,
    /// Succeed without a new backup if an intact archive has this name, and replace any other file with this name.
    /// For retries of the same backup
    #[arg(long, env = "ZKD_BACKUP_REUSE")]
    reuse: bool,
    /// Fail if the member belongs to an ensemble with another id
    #[arg(long, value_name = "HEX", env = "ZKD_BACKUP_ENSEMBLE_ID")]
    ensemble_id: Option<EnsembleId>,
    #[command(flatten)]
    pub(super) report: ReportTo,
}

impl Backup {
    pub(super) fn run(&self) -> Outcome<Report> {
        if !is_name(&self.name) {
            let message = format!(
                "{:?} is not a valid name for an archive: use letters, digits, '-', '_' and '.'",
                self.name
            );
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        let (verified, was_there) = runtime()?.block_on(self.take())?;
        let mut artifact = verified.artifact();
        artifact.path = format!("{}/{}", artifact.header.ensemble, artifact.path);
        let before = if was_there { "already done: " } else { "" };
        let message = format!(
            "{before}{} contains all data up to zxid {}, in {} bytes",
            artifact.path, artifact.header.zxid, artifact.size_bytes
        );
        Ok(Report { artifact: Some(artifact), ..Report::succeeded(message) })
    }

    async fn take(&self) -> Outcome<(Verified, bool)> {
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
        let (folder, handle) = open_folder(&self.volume, &self.to, &ensemble.to_string())?;
        if self.reuse {
            if let Some(kept) = folder.kept(&self.name)? {
                return Ok((kept, true));
            }
        } else if folder.has(&self.name)? {
            let file = self.to.join(ensemble.to_string()).join(archive_name(&self.name));
            let message = format!("{} exists already: choose another --name", file.display());
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        let mut stream = Stream::begin(&mut member).await?;
        if stream.header.ensemble != ensemble {
            return Err(Failure::new(
                Reason::MemberRefused,
                "the member moved to another ensemble during the backup",
            ));
        }
        let mut unfinished = folder.begin(&self.name, &stream.header)?;
        while let Some(data) = stream.next().await? {
            unfinished.write(&data)?;
        }
        let written = unfinished.close()?;
        forget_cached(&handle, written.file());
        let verified = written.publish(|verified| {
            let mut manifest = verified.artifact().to_json();
            manifest["path"] = format!("{ensemble}/{}", verified.path).into();
            manifest["createdMs"] = verified.header.created_ms.into();
            manifest
        })?;
        Ok((verified, false))
    }
}

/// The stream in which a member sends its state.
struct Stream {
    header: ArchiveHeader,
    left_bytes: u64,
    chunks: Streaming<SnapshotChunk>,
}

impl Stream {
    async fn begin(member: &mut AdminClient<Channel>) -> Outcome<Stream> {
        let mut chunks = request_state(member).await?;
        let first = within(CHUNK_DEADLINE, "the first part", chunks.message()).await?;
        let Some(SnapshotChunk { part: Some(Part::Header(header)) }) = first else {
            return Err(Failure::new(
                Reason::MemberRefused,
                "the member sent no header: it runs an incompatible version of zkd",
            ));
        };
        let left_bytes = header.content_bytes;
        Ok(Stream { header: to_archive(header)?, left_bytes, chunks })
    }

    /// Returns the next part; `None` after everything that was announced has arrived.
    async fn next(&mut self) -> Outcome<Option<Vec<u8>>> {
        match within(CHUNK_DEADLINE, "the next part", self.chunks.message()).await? {
            Some(SnapshotChunk { part: Some(Part::Data(data)) }) => {
                self.left_bytes = self.left_bytes.checked_sub(data.len() as u64).ok_or_else(size_mismatch)?;
                Ok(Some(data))
            }
            None if self.left_bytes == 0 => Ok(None),
            _ => Err(size_mismatch()),
        }
    }
}

/// Requests the state of a member, and waits while the member sends another archive.
async fn request_state(member: &mut AdminClient<Channel>) -> Outcome<Streaming<SnapshotChunk>> {
    let mut busy_since: Option<Instant> = None;
    loop {
        match within(FIRST_CHUNK_DEADLINE, "its state", member.snapshot(SnapshotRequest {})).await {
            Err(failure) if failure.message.contains(BUSY_WITH_ARCHIVE) => {
                let since = busy_since.get_or_insert_with(|| {
                    eprintln!("waiting until the member has finished another backup");
                    Instant::now()
                });
                if since.elapsed() >= BUSY_DEADLINE {
                    return Err(failure);
                }
                sleep(BUSY_INTERVAL).await;
            }
            answer => return answer.map(tonic::Response::into_inner),
        }
    }
}

fn size_mismatch() -> Box<Failure> {
    Failure::new(Reason::MemberSilent, "the member sent more or fewer bytes than it announced")
}

fn to_archive(header: SnapshotHeader) -> Outcome<ArchiveHeader> {
    let ensemble = header.ensemble_id.parse();
    let ensemble = ensemble.map_err(|_| {
        Failure::new(
            Reason::MemberRefused,
            "the member sent no ensemble id: it runs an incompatible version of zkd",
        )
    })?;
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(ArchiveHeader {
        ensemble,
        member: MemberId(header.member_id),
        last: LogId { term: header.term, index: header.index },
        zxid: Zxid(header.zxid as i64),
        created_ms: i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX),
        server_version: header.server_version,
    })
}

/// Removes a file from the cache, so that it is read back from the volume. Best effort: not every file system supports
/// it.
fn forget_cached(folder: &File, name: &str) {
    if let Ok(file) = open_in(folder, name) {
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
    }
}

/// Opens or creates the folder of an ensemble in `dir`, and deletes its old unfinished files. Also returns its handle.
fn open_folder(volume: &Volume, dir: &Path, ensemble: &str) -> Outcome<(Folder<RealDisk>, File)> {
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

fn is_name(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.starts_with('.') && name.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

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
        unfinished.close().unwrap().publish(|verified| verified.artifact().to_json()).unwrap();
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
