//! The separate network, mount and process namespaces of one run.
//!
//! When the first process in these namespaces ends for any reason, the kernel removes all members, links and mounts.
//! Nothing remains, and the names of two runs cannot conflict.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use zke_kit::process;
pub use zke_kit::process::settle;

use crate::wall_clock;

/// A command that runs this program in new namespaces, and ends with the process that starts it. It
/// needs root.
pub fn isolated() -> Result<Command> {
    let own = process::own_program()?;
    let mut command = process::isolated();
    command
        .arg(own)
        // Use a separate process group: an interrupt from the terminal then ends only the waiting
        // process, and the kernel ends the others.
        .process_group(0);
    Ok(command)
}

/// The tools and permissions that this machine lacks for a run.
pub fn missing() -> Vec<&'static str> {
    let tools = ["setpriv", "unshare", "nsenter", "ip", "iptables", "strace", "mkfs.ext4"];
    let mut missing: Vec<_> =
        tools.into_iter().filter(|tool| zke_kit::program::find(tool).is_none()).collect();
    if wall_clock::library().is_none() {
        missing.push("libfaketime");
    }
    // Only root can read this folder.
    if std::fs::read_dir(Path::new("/proc/1/fd")).is_err() {
        missing.push("root");
    }
    missing
}
