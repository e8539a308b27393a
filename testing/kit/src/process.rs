//! Processes that end with the test that started them.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::process::{Child, Command};

use anyhow::{Context, Result};

use crate::program::Program;

/// A process that is killed when this value is dropped.
#[derive(Debug)]
pub struct Running(pub Child);

impl Deref for Running {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Running {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a command whose process the kernel kills when the starting thread ends for any reason. The caller adds the
/// program and its arguments. Only Linux can do this: elsewhere, the process survives a caller that is killed.
pub fn attached() -> Command {
    if !cfg!(target_os = "linux") {
        return Command::new("env");
    }
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]);
    command
}

/// Like [`attached`], in new network, mount and PID namespaces. The kernel removes the namespaces and their content
/// when the process ends. Needs root.
pub fn isolated() -> Command {
    let mut command = attached();
    command.args(["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["--propagation", "private", "--"]);
    command
}

/// Returns the path under which another program, such as [`isolated`], can start this one.
///
/// The first argument does not serve: it is `/proc/self/exe` in stages that run side by side.
pub fn own_program() -> Result<PathBuf> {
    let path = std::env::current_exe().context("find this program")?;
    // Linux adds this suffix after a build has replaced the file.
    let replaced = path.to_str().and_then(|path| path.strip_suffix(" (deleted)")).map(PathBuf::from);
    Ok(replaced.unwrap_or(path))
}

/// Mounts a private /run, because `ip` stores the names of network namespaces there. Call this first in the
/// namespaces of [`isolated`].
pub fn settle() -> Result<()> {
    Program::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]).run().context("mount a /run of its own")?;
    Program::new("ip").args(["link", "set", "lo", "up"]).run()
}
