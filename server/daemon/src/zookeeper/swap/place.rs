//! Finds the directories of the ZooKeeper that a server replaces, and checks their permissions.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use zke_zookeeper_files::{FOLDER, Place};

use crate::config::Config;
use crate::files::writable::check_access;

/// The `dataDir` of Bitnami's chart on the volume.
const BITNAMI_FOLDER: &str = "data";

/// Returns the directories with the log or the fence. Without any files, it returns those that ZooKeeper would use.
pub(super) fn find(config: &Config) -> Place {
    let has_log = |place: &Place| place.has_logs().unwrap_or(true) || place.is_fenced().unwrap_or_default();
    let has_data = |place: &Place| of(&place.data_dir, &place.data_dir).has_files().unwrap_or(true);
    let mut all = candidates(config).into_iter();
    let first = all.next().expect("the configured directories are a candidate");
    let rank = |place: &Place| (has_log(place), has_data(place));
    all.fold(first, |best, next| if rank(&next) > rank(&best) { next } else { best })
}

/// Checks that this user can write the fence and an export. A new owner is no remedy, because it prevents a rollback.
pub(super) fn expect_writable(place: &Place) -> Result<()> {
    let Place { data_dir, log_dir } = place;
    [log_dir.clone(), log_dir.join(FOLDER), data_dir.join(FOLDER)].iter().try_for_each(|dir| {
        check_access(dir)
            .map_err(io::Error::from)
            .with_context(|| format!("cannot write to {}: {}", dir.display(), owner_advice(place)))
    })
}

pub(super) fn owner_advice(place: &Place) -> String {
    let folder = place.data_dir.join(FOLDER).metadata().or_else(|_| place.data_dir.metadata());
    let owner = folder.map(|folder| format!(", {}:{}", folder.uid(), folder.gid())).unwrap_or_default();
    format!(
        "run zkd as the owner of ZooKeeper's files{owner} (user: in Compose, runAsUser in the chart, or User= and \
         ReadWritePaths= in systemd)"
    )
}

fn candidates(config: &Config) -> Vec<Place> {
    let Config { data_dir, log_dir, .. } = config;
    let mut all = Vec::new();
    if config.is_in_chart {
        let log_volume = log_dir.parent().filter(|_| log_dir != data_dir);
        all.extend(zookeeper_dirs(data_dir).map(|dir| of(&dir, log_volume.unwrap_or(&dir))));
    }
    all.push(of(data_dir, log_dir));
    all.extend(config.dirs_of_other_images.iter().map(|(data, log)| of(data, log)));
    // The packaged zoo.cfg has a dataLogDir, and that of ZooKeeper may have none.
    let without_log_dir: Vec<_> = all.iter().map(|place| of(&place.data_dir, &place.data_dir)).collect();
    all.extend(without_log_dir);
    all
}

/// Returns where the volume of a server of the chart can have the `dataDir` of ZooKeeper, the usual place first.
fn zookeeper_dirs(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    data_dir.parent().into_iter().flat_map(|volume| [volume.join(BITNAMI_FOLDER), volume.to_owned()])
}

/// Returns the volumes of a server of the chart. In a pod, they include those that the user has added.
pub(super) fn mounted(config: &Config) -> Vec<PathBuf> {
    let own = [&config.data_dir, &config.log_dir].map(|dir| dir.parent().map(Path::to_owned));
    let mut volumes = Vec::from_iter(own.into_iter().flatten());
    #[cfg(target_os = "linux")]
    if let Ok(mounts) = procfs::process::Process::myself().and_then(|process| process.mountinfo())
        && mounts.iter().any(|mount| volumes.first() == Some(&mount.mount_point))
    {
        let is_system = |path: &Path| {
            path.parent().is_none() || ["/proc", "/sys", "/dev"].iter().any(|it| path.starts_with(it))
        };
        volumes.extend(
            mounts
                .into_iter()
                .map(|mount| mount.mount_point)
                .filter(|path| !is_system(path) && path.is_dir()),
        );
    }
    volumes.sort();
    volumes.dedup();
    volumes
}

fn of(data_dir: &Path, log_dir: &Path) -> Place {
    Place { data_dir: data_dir.to_owned(), log_dir: log_dir.to_owned() }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_log_or_the_fence_shows_which_directories_zookeeper_uses() {
        const CHART: &str = "zke.helmChart=true\ndataDir=~/v/zkd\n";
        for (settings, files, expected) in [
            (CHART, "", ["v/data", "v/data"]),
            (CHART, "v:log.1", ["v", "v"]),
            (&format!("{CHART}dataLogDir=~/l/zkd"), "v/data:snapshot.0 l:log.1", ["v/data", "l"]),
            ("dataDir=~/d\ndataLogDir=~/l", "d:snapshot.0 d:log.1", ["d", "d"]),
            ("dataDir=~/d\ndataLogDir=~/l", "d:log.7fffffffffffffff", ["d", "d"]),
            ("dataDir=~/image/data", "image/data:snapshot.0 image/log:log.1", ["image/data", "image/log"]),
        ] {
            let root = tempfile::tempdir().unwrap();
            let path = |name: &str| root.path().join(name);
            for file in files.split_whitespace().map(|file| path(&file.replace(':', "/version-2/"))) {
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }
            let text = format!("clientPort=1\n{settings}").replace('~', root.path().to_str().unwrap());
            let mut config = crate::config::of_text(Path::new("zoo.cfg"), &text).unwrap().config;
            config.dirs_of_other_images.push((path("image/data"), path("image/log")));
            assert_eq!(find(&config), of(&path(expected[0]), &path(expected[1])), "{settings} {files}");
        }
    }
}
