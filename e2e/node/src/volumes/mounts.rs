//! Reads the mounts and loop devices of this mount namespace, and runs the programs that change them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Returns the places at which any node has mounted the file of a volume.
pub fn of_file(file: &Path) -> Result<Vec<PathBuf>> {
    let Some(device) = loop_device(file)? else { return Ok(Vec::new()) };
    Ok(table()?.into_iter().filter(|(source, _)| *source == device).map(|(_, point)| point).collect())
}

pub fn is_mounted(path: &Path) -> Result<bool> {
    Ok(table()?.iter().any(|(_, point)| point == path))
}

/// Returns the loop device to which a file is attached. The kernel shows the path as in the mount namespace that attached
/// it, so only the file name is compared. It contains a UUID.
pub fn loop_device(file: &Path) -> Result<Option<String>> {
    let has_file = |device: &fs::DirEntry| {
        let backing = fs::read_to_string(device.path().join("loop/backing_file")).unwrap_or_default();
        Path::new(backing.trim_end()).file_name() == file.file_name()
    };
    let device = fs::read_dir("/sys/block").context("list the block devices")?.flatten().find(has_file);
    Ok(device.map(|device| format!("/dev/{}", device.file_name().display())))
}

/// Returns the source and the place of each mount.
fn table() -> Result<Vec<(String, PathBuf)>> {
    let mount = |line: &str| {
        let mut fields = line.split(' ');
        Some((fields.next()?.to_owned(), fields.next()?.into()))
    };
    Ok(fs::read_to_string("/proc/self/mounts")
        .context("read the mounts")?
        .lines()
        .filter_map(mount)
        .collect())
}

/// Runs a program, whose output becomes the error.
pub fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
