//! Installs missing Debian packages.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::checkout::{cache, lock};
use crate::program::{Program, find};
use crate::progress::Progress;

/// Time limit that allows a download of about 80 MB over a slow connection.
const INSTALL_LIMIT: Duration = Duration::from_secs(1200);

/// Installs the packages of missing programs or files.
pub fn install_programs(needs: &[(&'static str, &'static str)], progress: &Progress) -> Result<()> {
    let missing = || needs.iter().filter(|(program, _)| !is_installed(program)).map(|(_, package)| *package);
    let mut packages: Vec<_> = missing().collect();
    packages.dedup();
    if packages.is_empty() {
        return Ok(());
    }
    progress.step(&format!("install {}", packages.join(", ")), |_| install(&packages))?;
    match missing().next() {
        Some(package) => bail!("{package} was installed and its program is still missing"),
        None => Ok(()),
    }
}

/// Installs packages from Debian's archive.
pub fn install(packages: &[&str]) -> Result<()> {
    let list = packages.join(" ");
    if find("apt-get").is_none() {
        bail!("this machine has no apt-get; install what Debian calls {list} yourself and try again");
    }
    if !rustix::process::geteuid().is_root() {
        bail!("only root can install packages: run `sudo apt-get install {list}` and try again");
    }
    // `apt-get update` fails if another one is running.
    let _lock = lock(&cache()?.join("apt.lock"))?;
    let apt = || {
        Program::new("apt-get")
            .env("DEBIAN_FRONTEND", "noninteractive")
            .args(["--yes", "--quiet", "--option", "DPkg::Lock::Timeout=120"])
            .within(INSTALL_LIMIT)
    };
    apt().arg("update").run().context("refresh the list of Debian packages")?;
    let install = apt().args(["install", "--no-install-recommends"]).args(packages);
    install.run().with_context(|| format!("install {}", packages.join(", ")))
}

fn is_installed(program: &str) -> bool {
    if program.starts_with('/') { fs::exists(program).unwrap_or(false) } else { find(program).is_some() }
}
