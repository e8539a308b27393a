//! The folder with the files of all volumes.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::mounts::{self, run};

pub struct Store {
    folder: PathBuf,
}

impl Store {
    pub fn open(folder: &str) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| format!("create {folder}"))?;
        Ok(Self { folder: folder.into() })
    }

    pub fn file(&self, volume: &str) -> Result<PathBuf> {
        ensure!(!volume.is_empty() && !volume.contains('/'), "{volume:?} is not the name of a volume");
        Ok(self.folder.join(format!("{volume}.xfs")))
    }

    /// Creates a volume unless it exists. The file gets its name when its file system is complete.
    #[expect(clippy::disallowed_methods, reason = "the cluster does not outlive a crash of the machine")]
    pub fn create(&self, volume: &str, bytes: u64) -> Result<()> {
        let file = self.file(volume)?;
        if file.exists() {
            return Ok(());
        }
        let unfinished = file.with_added_extension("unfinished");
        File::create(&unfinished)?.set_len(bytes)?;
        run(Command::new("mkfs.xfs").arg("-q").arg(&unfinished))?;
        Ok(fs::rename(unfinished, file)?)
    }

    /// Makes the file longer, and never shorter. Returns its length.
    pub fn grow(&self, volume: &str, bytes: u64) -> Result<u64> {
        let file = File::options().write(true).open(self.file(volume)?)?;
        let bytes = bytes.max(file.metadata()?.len());
        file.set_len(bytes)?;
        Ok(bytes)
    }

    /// Deletes a volume. Fails while a node has mounted it, because a process may still write to it.
    pub fn remove(&self, volume: &str) -> Result<()> {
        let file = self.file(volume)?;
        if let Some(point) = mounts::of_file(&file)?.first() {
            bail!("{volume} is still mounted at {}", point.display());
        }
        match fs::remove_file(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => Ok(removed?),
        }
    }
}
