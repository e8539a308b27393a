//! `zkd prune`: deletes archives with their manifests, by their paths or by their age and count.
//!
//! Deletes nothing except finished and unfinished archives below the folder that was named, and the chunks of the log
//! archive that no remaining backup needs. An archive that cannot be deleted does not stop the deletion of the others.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::Args;
use zke_backups::log::{Pruned, Pruning, prune_log};
use zke_backups::{Fate, Location, Retention, StoreArgs, check_archive_path, delete_archives, delete_each};

use crate::commands::report::{Failure, Outcome, Report};
use crate::commands::{ReportTo, now_ms};
use zke_backups::volume::Volume;

#[derive(Debug, Clone, Args)]
pub struct Prune {
    /// The folder for archives, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, value_name = "DIR|URL")]
    dir: Location,
    /// Paths of archives in the folder, as the reports of backups name them
    #[arg(required_unless_present = "Retention", conflicts_with = "Retention")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    retention: Retention,
    /// Print the paths that would be deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    volume: Volume,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Prune {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let paths = if self.paths.is_empty() { self.expired()? } else { self.paths.clone() };
        if self.dry_run {
            paths.iter().try_for_each(|path| check_archive_path(path))?;
            // A reader that stopped early, such as head, is not an error.
            let _ = paths.iter().try_for_each(|path| writeln!(io::stdout(), "{}", path.display()));
            let (chunks, warning) = self.prune_log(paths.iter());
            let message = format!("would delete {} archives{chunks}; nothing was changed", paths.len());
            return Ok(Report { warning, ..Report::succeeded(message) });
        }
        let names: Vec<_> = paths.iter().map(|path| path.to_string_lossy().into_owned()).collect();
        let results = delete_archives(&self.dir, &self.volume, &names, || self.store.load())?;
        for (path, result) in paths.iter().zip(&results) {
            match result {
                Ok(true) => eprintln!("deleted {}", path.display()),
                Ok(false) => eprintln!("{} does not exist below {}", path.display(), self.dir),
                Err(failure) => eprintln!("{}", failure.message),
            }
        }
        let [removed, gone] =
            [true, false].map(|existed| results.iter().filter(|it| **it == Ok(existed)).count());
        let deleted = paths.iter().zip(&results).filter(|(_, result)| **result == Ok(true));
        let (chunks, warning) = self.prune_log(deleted.map(|(path, _)| path));
        if removed > 0
            && let Err(error) = self.prune_replays()
        {
            eprintln!("old results of replays may remain: {error}");
        }
        match results.into_iter().find_map(Result::err) {
            None => {
                let message = format!("deleted {removed} archives{chunks}; {gone} did not exist");
                Ok(Report { warning, ..Report::succeeded(message) })
            }
            Some(first) => Err(Failure::new(
                first.kind,
                format!("deleted {removed} of {} archives: {}", paths.len(), first.message),
            )),
        }
    }

    fn expired(&self) -> Outcome<Vec<PathBuf>> {
        let access = self.store.load()?;
        let listing = self.volume.list_checked(&self.dir, &access)?;
        let ends = self.volume.list_ends(&self.dir, &access, &listing)?;
        let mut expired = Vec::new();
        for (backup, fate) in self.retention.apply(&listing, &ends, now_ms())? {
            match fate {
                Fate::Kept => {}
                Fate::Protected(reason) => eprintln!("keeping {}: {reason}", backup.path),
                Fate::Expired => expired.push(PathBuf::from(&backup.path)),
            }
        }
        Ok(expired)
    }

    /// Deletes unneeded chunks. Returns words for the report, or a warning: chunks can be locked for longer than their
    /// backup, and the next run deletes them.
    fn prune_log<'a>(&self, deleted: impl Iterator<Item = &'a PathBuf>) -> (String, Option<String>) {
        let deleted: Vec<_> = deleted.map(|path| path.to_string_lossy().into_owned()).collect();
        let rules = self.paths.is_empty().then_some(&self.retention);
        if !self.volume.may_have_log(&self.dir) || deleted.is_empty() && rules.is_none() {
            return Default::default();
        }
        let pruning = Pruning { deleted: &deleted, rules, dry_run: self.dry_run };
        match self.store.load().and_then(|access| prune_log(&self.dir, &access, pruning)) {
            Ok(Pruned { chunks: 0, .. }) => Default::default(),
            Ok(Pruned { chunks, .. }) => (format!(" and {chunks} chunks of the log"), None),
            Err(error) => (String::new(), Some(format!("old chunks of the log may remain: {error}"))),
        }
    }

    /// Deletes old results of replays along with a named backup in a bucket. No ZkBackup owns them, so the operator never
    /// names them.
    fn prune_replays(&self) -> Result<(), zke_backups::Error> {
        let id = self.paths.first().and_then(|path| path.parent()?.to_str());
        let (Location::Url(prefix), Some(id)) = (&self.dir, id) else { return Ok(()) };
        let access = self.store.load()?;
        let paths = Retention::expired_replays(&zke_backups::list(&self.dir, &access)?, id, now_ms());
        for (path, result) in paths.iter().zip(delete_each(prefix, &paths, &access)?) {
            result?;
            eprintln!("deleted {path}, the result of an old replay");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use zke_report::Reason;

    use super::*;

    fn prune(dir: &Path, paths: &[&str]) -> Outcome<Report> {
        let paths = paths.iter().map(PathBuf::from).collect();
        let volume = Volume { root: dir.parent().map(Path::to_owned) };
        Prune {
            dir: Location::File(dir.to_owned()),
            store: StoreArgs::default(),
            paths,
            retention: Retention::default(),
            dry_run: false,
            volume,
            report: ReportTo { report: None },
        }
        .run()
    }

    #[test]
    fn an_archive_is_deleted_with_its_manifest_and_a_missing_archive_is_not_an_error() {
        let temp = tempfile::tempdir().unwrap();
        fs::create_dir(temp.path().join("e5")).unwrap();
        for name in ["a.zks", "a.json", "b.zks", "b.json", "gone.zks.tmp"] {
            fs::write(temp.path().join("e5").join(name), name).unwrap();
        }
        let report = prune(temp.path(), &["e5/a.zks", "e5/gone.zks", "e6/gone.zks"]).unwrap();
        assert_eq!(report.message, "deleted 1 archives; 2 did not exist");
        let mut left: Vec<_> =
            fs::read_dir(temp.path().join("e5")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["b.json", "b.zks"]);
    }

    #[test]
    fn nothing_outside_of_the_folder_is_touched() {
        let temp = tempfile::tempdir().unwrap();
        let (dir, outside) = (temp.path().join("archives"), temp.path().join("outside"));
        fs::create_dir(&dir).unwrap();
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("a.zks"), "a").unwrap();
        fs::write(dir.join("b.zks"), "b").unwrap();
        std::os::unix::fs::symlink(&outside, dir.join("link")).unwrap();
        let absolute = outside.join("a.zks");
        let bad =
            ["../outside/a.zks", absolute.to_str().unwrap(), "link/a.zks", "./../outside/a.zks", "b", ""];
        for path in bad {
            let failure = prune(&dir, &["b.json.zks", path]).unwrap_err();
            assert_eq!(failure.reason, Reason::InvalidRequest, "{path}");
        }
        assert_eq!(prune(&dir.join("link"), &["a.zks"]).unwrap_err().reason, Reason::InvalidRequest);
        assert!(outside.join("a.zks").exists() && dir.join("b.zks").exists());
    }
}
