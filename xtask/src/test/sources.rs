//! Lists the files of the checkout. All paths are relative to its root.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

/// Returns all files except for the results of builds, and hidden files other than those of CI. Works without Git.
pub fn list(checkout: &Checkout) -> Result<Vec<PathBuf>> {
    let (mut folders, mut files) = (vec![PathBuf::new()], Vec::new());
    while let Some(folder) = folders.pop() {
        let whole = checkout.root().join(&folder);
        for entry in fs::read_dir(&whole).with_context(|| format!("list {}", whole.display()))? {
            let entry = entry?;
            let (name, kind) = (entry.file_name(), entry.file_type()?);
            if name == "target"
                || name != ".ci" && name != ".github" && name.to_string_lossy().starts_with('.')
            {
                continue;
            }
            if kind.is_dir() {
                folders.push(folder.join(name));
            } else if kind.is_file() {
                files.push(folder.join(name));
            }
        }
    }
    Ok(files)
}

/// Returns the files that differ from a commit, including uncommitted and new ones.
pub fn changed_since(checkout: &Checkout, commit: &str) -> Result<Vec<String>> {
    let git = || Program::new("git").directory(checkout.root());
    let changed = git().args(["diff", "--name-only", "-z", "--end-of-options", commit, "--"]).output();
    let changed = changed
        .with_context(|| format!("cannot compare with {commit}; name a commit or branch of this clone"))?;
    let new = git().args(["ls-files", "--others", "--exclude-standard", "-z"]).output()?;
    Ok((changed + &new).split_terminator('\0').map(str::to_owned).collect())
}
