//! Lists and identifies the files of the checkout. All paths are relative to its root.

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use zke_kit::checkout::{Checkout, key};
use zke_kit::program::Program;

/// A state of the sources.
#[derive(Serialize, Deserialize, Debug, Default, Clone, PartialEq)]
pub struct Revision {
    /// The short id of the commit.
    pub commit: String,
    /// The number of commits up to this one.
    pub commits: usize,
    /// A hash of all files, including uncommitted changes.
    pub content: String,
}

impl Revision {
    /// A number that changes with each commit. A clone of depth 1 always counts one commit, so its id is used there.
    pub fn turn(&self) -> usize {
        if self.commits > 1 { self.commits } else { usize::from_str_radix(&self.commit, 16).unwrap_or(0) }
    }

    /// Works without Git.
    pub fn observe(checkout: &Checkout) -> Result<Self> {
        let of_head = |arguments: [&str; 2]| git(checkout).args(arguments).arg("HEAD").output().ok();
        let mut files = list(checkout)?;
        // The output of this run may be redirected into the checkout.
        files
            .retain(|file| file.extension().is_none_or(|extension| extension != "log" && extension != "out"));
        files.sort();
        let mut parts = Vec::new();
        for file in files {
            let bytes =
                fs::read(checkout.root().join(&file)).with_context(|| format!("read {}", file.display()))?;
            parts.push(key([file.as_os_str().as_encoded_bytes(), &bytes]));
        }
        Ok(Self {
            commit: of_head(["rev-parse", "--short=8"])
                .as_deref()
                .map_or("an unknown commit", str::trim)
                .to_owned(),
            commits: of_head(["rev-list", "--count"])
                .and_then(|count| count.trim().parse().ok())
                .unwrap_or(0),
            content: key(parts.iter().map(String::as_bytes)),
        })
    }
}

/// Returns all files except for the results of builds, and hidden files other than those of Cargo, CI and Docker.
/// Works without Git.
pub fn list(checkout: &Checkout) -> Result<Vec<PathBuf>> {
    let (mut folders, mut files) = (vec![PathBuf::new()], Vec::new());
    while let Some(folder) = folders.pop() {
        let whole = checkout.root().join(&folder);
        for entry in fs::read_dir(&whole).with_context(|| format!("list {}", whole.display()))? {
            let entry = entry?;
            let (name, kind) = (entry.file_name(), entry.file_type()?);
            if name == "target"
                || name == "__pycache__"
                || name != ".ci"
                    && name != ".dockerignore"
                    && name != ".github"
                    && name != ".cargo"
                    && name.to_string_lossy().starts_with('.')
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

/// Returns the files that have changed since this branch left a commit, including uncommitted and new ones.
pub fn changed_since(checkout: &Checkout, commit: &str) -> Result<Vec<String>> {
    let fork = git(checkout).args(["merge-base", "--end-of-options", commit, "HEAD"]).output();
    let base = fork.as_deref().map_or(commit, str::trim);
    let changed = git(checkout)
        .args(["diff", "--name-only", "--no-renames", "-z", "--end-of-options", base, "--"])
        .output();
    let changed = changed
        .with_context(|| format!("cannot compare with {commit}; name a commit or branch of this clone"))?;
    let new = git(checkout).args(["ls-files", "--others", "--exclude-standard", "-z"]).output()?;
    Ok((changed + &new).split_terminator('\0').map(str::to_owned).collect())
}

pub fn has_commit(checkout: &Checkout, commit: &OsStr) -> bool {
    git(checkout).args(["cat-file", "-e"]).arg(commit).succeeds()
}

fn git(checkout: &Checkout) -> Program {
    Program::new("git").directory(checkout.root())
}
