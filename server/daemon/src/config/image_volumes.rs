//! Finds the data of a server that runs from the image, among the volumes that a compose file may have mounted.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The image's own `dataDir`. Without a mount, it is an anonymous volume, which `docker compose down` abandons.
pub(super) const DATA_VOLUME: &str = "/data";
/// The volume in which the official image keeps its log.
pub(super) const LOG_VOLUME: &str = "/datalog";
/// The `dataDir` and `dataLogDir` of Bitnami's and Confluent's images. The relative ones are their places if the old
/// volume is now mounted as the data directory.
pub(super) const OTHER_IMAGES: [(&str, &str); 5] = [
    ("/bitnami/zookeeper/data", "/bitnami/zookeeper/dataLog"),
    ("/var/lib/zookeeper/data", "/var/lib/zookeeper/log"),
    ("/var/lib/zookeeper", "/var/lib/zookeeper"),
    ("zookeeper/data", "zookeeper/dataLog"),
    ("data", "log"),
];
/// The places at which files for those images mount their volume, each with the `dataDir` in it.
const OTHER_MOUNTS: [(&str, &str); 5] = [
    ("/bitnami/zookeeper/data", "/bitnami/zookeeper/data"),
    ("/bitnami/zookeeper", "/bitnami/zookeeper/data"),
    ("/bitnami", "/bitnami/zookeeper/data"),
    ("/var/lib/zookeeper/data", "/var/lib/zookeeper/data"),
    ("/var/lib/zookeeper", "/var/lib/zookeeper/data"),
];

/// Returns the `dataDir` of another image, if a volume is mounted for it.
pub(super) fn mounted_data_dir() -> Option<PathBuf> {
    OTHER_MOUNTS
        .into_iter()
        .find(|(mount, _)| is_mounted(Path::new(mount)))
        .map(|(_, data_dir)| data_dir.into())
}

fn is_mounted(folder: &Path) -> bool {
    // A bind mount can have the device of its parent.
    #[cfg(target_os = "linux")]
    if let Ok(mounts) = procfs::process::Process::myself().and_then(|process| process.mountinfo()) {
        return mounts.iter().any(|mount| mount.mount_point == folder);
    }
    let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
    device(folder).is_some_and(|own| Some(own) != folder.parent().and_then(device))
}

/// Whether a folder has files, or cannot be shown to have none. Those that a refused swap leaves do not count.
/// A blank identity counts, because its server may have made promises to the others, or have added its fence.
pub(super) fn is_in_use(folder: &Path) -> bool {
    match folder.read_dir() {
        Ok(files) => files.flatten().any(|file| {
            !matches!(file.file_name().to_str(), Some("lost+found" | "lock" | "swap" | "swap-notes"))
        }),
        Err(_) => folder.exists(),
    }
}

/// Whether a log of zkd or of ZooKeeper is already in `volume`. A new log is put into `data_dir`, because many compose
/// files keep only that volume.
pub(super) fn log_is_in(volume: &Path, data_dir: &Path) -> bool {
    let has = |folder: &Path, beginning: &str| {
        let mut files = folder.read_dir().into_iter().flatten().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with(beginning))
    };
    !has(data_dir, "log-") && (has(volume, "log-") || has(volume, "version-2"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_swap_leaves_a_volume_unused_and_a_waiting_one_does_not() {
        let volume = tempfile::tempdir().unwrap();
        let disk = zke_storage::RealDisk::open(volume.path()).unwrap();
        zke_storage::founding::SWAP.save(&disk, b"any").unwrap();
        zke_storage::founding::SWAP_NOTES.save(&disk, b"any").unwrap();
        assert!(!is_in_use(volume.path()));
        zke_storage::Identity::load_or_create(&disk, || 7).unwrap();
        assert!(is_in_use(volume.path()));
    }
}
