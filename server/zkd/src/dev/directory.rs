//! The temporary directory of `zkd dev`.
//!
//! A process of its own creates the directory, and deletes it when a pipe closes. The supervisor and all members hold
//! that pipe, so it closes after the last of them has ended, however they end. No argument can name what is deleted.

use std::fs::{self, DirBuilder};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tokio::runtime::Builder;

use zkd::process::shutdown;

const PREFIX: &str = "zkd-dev-";

/// The supervisor's handle. Dropping it waits until the directory is deleted.
pub(super) struct Directory {
    pub path: PathBuf,
    owner: Child,
}

impl Directory {
    pub fn create(program: &Path, parent: &Path) -> Result<Self> {
        // TMPDIR may be empty.
        let parent =
            path::absolute(Path::new(".").join(parent)).context("cannot find the working directory")?;
        let mut command = Command::new(program);
        // Test runners kill whole process groups.
        command.arg("dev-directory").arg(&parent).process_group(0);
        let owner = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut owner = owner.with_context(|| format!("cannot start {}", program.display()))?;
        let mut output = BufReader::new(owner.stdout.take().expect("the output is piped"));
        let (mut directory, mut answer) = (Self { path: parent, owner }, String::new());
        output.read_line(&mut answer).context("cannot read the name of the temporary directory")?;
        let answer = answer.trim_end();
        ensure!(
            answer.starts_with(PREFIX),
            "cannot create a directory in {}: {answer}. Name a writable one with --temp-dir",
            directory.path.display()
        );
        directory.path.push(answer);
        Ok(directory)
    }

    /// Returns a file that keeps the directory as long as it is open.
    pub fn hold(&self) -> io::Result<OwnedFd> {
        self.owner.stdin.as_ref().expect("the input is piped").as_fd().try_clone_to_owned()
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // This closes the pipe first. The owner prints its own errors.
        let _ = self.owner.wait();
    }
}

/// Creates a directory in `parent`, prints its name or the error, and deletes it when standard input closes.
///
/// # Errors
/// If the directory cannot be deleted.
pub fn own(parent: &Path) -> Result<()> {
    // The handlers make this process survive a signal to all processes named zkd.
    let runtime = Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    shutdown::listen(&runtime).context("cannot wait for signals")?;
    let name = format!("{PREFIX}{:012x}", rand::random::<u64>() >> 16);
    let path = parent.join(&name);
    if let Err(error) = DirBuilder::new().mode(0o700).create(&path) {
        return Ok(writeln!(io::stdout(), "{error}")?);
    }
    // An error means that the supervisor has ended already.
    let _ = writeln!(io::stdout(), "{name}").and_then(|()| io::copy(&mut io::stdin(), &mut io::sink()));
    match fs::remove_dir_all(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot delete {}", path.display())),
    }
}
