//! A folder for the servers' data, which is removed when this process ends, however it ends.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

/// A shell script that removes the folder. It waits for the end of its input, which occurs when this process ends, even
/// by a signal. It then gives the servers a moment to exit.
const GUARD: &str = "cat >/dev/null; sleep 1; rm -rf -- \"$1\"";

pub struct Folder {
    path: PathBuf,
    guard: Child,
}

impl Folder {
    /// Creates a folder below `base`, which other runs may share.
    pub fn create(base: &Path) -> Result<Folder> {
        let path = base.join(format!("run-{}", std::process::id()));
        fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        let guard = Command::new("sh")
            .args(["-c", GUARD, "sh"])
            .arg(&path)
            .stdin(Stdio::piped())
            // Use a separate process group, so that an interrupt from the terminal does not end
            // this shell.
            .process_group(0)
            .spawn()
            .context("start the shell that cleans up")?;
        Ok(Folder { path, guard })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        drop(self.guard.stdin.take());
        // The shell removes the folder. If that fails, there is nothing left to try.
        let _ = self.guard.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_removed_on_drop() {
        let base = std::env::temp_dir().join(format!("zke-bench-folder-{}", std::process::id()));
        let folder = Folder::create(&base).unwrap();
        fs::write(folder.path().join("file"), "x").unwrap();
        let path = folder.path().to_owned();
        drop(folder);
        assert!(!path.exists());
        fs::remove_dir(base).unwrap();
    }
}
