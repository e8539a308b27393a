//! A disk that can lose power: an ext4 file system in a file. The content of that file is what
//! remains after a power loss.
//!
//! The data that a member writes stays in the page cache of the mounted file system until it is
//! synced, or until the kernel writes it. Only then does it reach the underlying file. A copy of
//! this file, made after the member has ended and before any other access to the file system, is
//! therefore the disk at the time of the power loss. Its journal is replayed as after a real one.
//!
//! Only a sync writes the journal (`commit`), so that it does not change while the file is copied.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use zke_kit::program::Program;

/// The size of the disk: enough for two preallocated segments of the log, and for snapshots. The file is sparse.
const BYTES: u64 = 512 << 20;
/// The interval for journal commits, in seconds. It is longer than any run.
const COMMIT_INTERVAL_S: u32 = 3_600;

#[derive(Debug)]
pub struct LoopDisk {
    file: PathBuf,
    mounted: PathBuf,
}

impl LoopDisk {
    /// Creates an empty disk and mounts it on a new directory. It disappears with the mount
    /// namespace of this process.
    pub fn make(mounted: &Path) -> Result<LoopDisk> {
        let file = mounted.with_extension("ext4");
        let made = File::create(&file).and_then(|image| image.set_len(BYTES));
        made.with_context(|| format!("make {}", file.display()))?;
        Program::new("mkfs.ext4").args(["-q", "-F"]).arg(&file).run()?;
        fs::create_dir_all(mounted).context("make a place for a disk")?;
        let loop_disk = LoopDisk { file, mounted: mounted.to_owned() };
        loop_disk.mount()?;
        Ok(loop_disk)
    }

    /// Simulates a power loss. Only synced data and data that the kernel has already written are kept. No process may
    /// have a file open on the disk.
    pub fn lose_power(&self) -> Result<()> {
        let left = self.file.with_extension("left");
        Program::new("cp").arg("--sparse=always").args([&self.file, &left]).run()?;
        Program::new("umount").arg(&self.mounted).run()?;
        Program::new("mv").args([&left, &self.file]).run()?;
        self.mount()
    }

    fn mount(&self) -> Result<()> {
        let options = format!("loop,commit={COMMIT_INTERVAL_S}");
        Program::new("mount").args(["-o", &options]).args([&self.file, &self.mounted]).run()
    }
}
