//! Checks that this user can write to a directory of the server, and gives the command that corrects it.

use std::io;
use std::path::Path;

use anyhow::{Context as _, Result};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

/// Checks that this thread's user can use `dir` and the server's files in it, or can create it.
pub fn expect_writable(dir: &Path) -> Result<()> {
    let Err(error) = check_access(dir) else { return Ok(()) };
    let advice = if error == Errno::ACCESS {
        format!(
            "run `{}`. For a container, run it on the host, with the directory that is mounted there",
            correction(dir, geteuid().as_raw(), getegid().as_raw())
        )
    } else {
        "make it a directory on a writable volume".to_owned()
    };
    Err(io::Error::from(error)).with_context(|| format!("cannot write to {}: {advice}", dir.display()))
}

/// Like [`expect_writable`], without advice.
pub(crate) fn check_access(dir: &Path) -> Result<(), Errno> {
    let rights = Access::READ_OK | Access::WRITE_OK;
    let path = Path::new(".").join(dir);
    let mut folders = path.ancestors().map(|path| access(path, rights | Access::EXEC_OK));
    let nearest = folders.find(|found| *found != Err(Errno::NOENT)).unwrap_or(Ok(()));
    // A start as root leaves files that the usual user cannot open.
    let lock = || {
        access(dir.join("lock"), rights)
            .or_else(|error| if error == Errno::ACCESS { Err(error) } else { Ok(()) })
    };
    nearest.and_then(|()| lock())
}

fn correction(dir: &Path, user: u32, group: u32) -> String {
    let text = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).display().to_string();
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    let word = if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) };
    if dir.exists() {
        format!("sudo chown -R {user}:{group} {word} && sudo chmod -R u+rwX {word}")
    } else {
        format!("sudo mkdir -p {word} && sudo chown -R {user}:{group} {word}")
    }
}
