//! Decides whether a stage can run on this machine.

use std::fs;

use anyhow::{Context, Result};
use zke_cluster::preflight;
use zke_kit::checkout::Checkout;
use zke_kit::program::{Program, find};

use super::sources;
use super::stage::Stage;
use crate::local;

pub const PYTHON: &str = "python3 with venv";
pub const JAVA: &str = "a JDK with Maven";
pub const GO: &str = "Go";
pub const UNPACKERS: &str = "bzip2, curl, unzip and zstd";
pub const CHROMIUM: &str = "Chromium with chromedriver";
pub const CPP: &str = "a C++ compiler";

/// Something that a stage needs of the machine.
pub enum Need {
    /// No running local Kubernetes, because the stage would stop it.
    StoppedCluster,
    /// The architecture amd64, for this program.
    Amd64(&'static str),
    CrossCompiler,
    /// The released commits.
    Releases,
    /// Root with its capabilities, for this purpose.
    Privileges(&'static str),
    /// The right to install packages.
    Packages,
    Software(&'static [&'static str]),
}

/// What this process may do. Each level includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rights {
    /// An ordinary user, or root without capabilities.
    User,
    /// Install packages, as root can in an ordinary container.
    Install,
    /// Create namespaces, mounts and cgroups.
    Privileged,
}

pub struct Machine {
    pub rights: Rights,
    pub is_cluster_running: bool,
    /// Whether the clone has the released commits.
    pub has_releases: bool,
    /// The software that is not installed.
    pub missing: Vec<&'static str>,
}

impl Rights {
    fn observe() -> Self {
        match (preflight::is_privileged(), can_install()) {
            (true, _) => Self::Privileged,
            (false, true) => Self::Install,
            (false, false) => Self::User,
        }
    }
}

#[cfg(target_os = "linux")]
fn can_install() -> bool {
    use rustix::fs::{Access, access};
    use rustix::thread::{CapabilitySet, capabilities};

    // apt changes to a user of its own, and sets the owners of files.
    let for_apt = CapabilitySet::SETUID | CapabilitySet::SETGID | CapabilitySet::CHOWN;
    capabilities(None).is_ok_and(|sets| sets.effective.contains(for_apt))
        && access("/usr/bin", Access::WRITE_OK).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn can_install() -> bool {
    false
}

impl Machine {
    pub fn observe(checkout: &Checkout) -> Result<Self> {
        let has = |programs: &[&str]| programs.iter().all(|program| find(program).is_some());
        let software = [
            (PYTHON, Program::new("python3").args(["-c", "import ensurepip"]).succeeds()),
            (JAVA, has(&["java", "javac", "mvn"])),
            (GO, has(&["go"])),
            (UNPACKERS, has(&["bzip2", "curl", "unzip", "zstd"])),
            (CHROMIUM, has(&["chromium", "chromedriver"])),
            (CPP, has(&["c++"])),
        ];
        let releases =
            fs::read_dir(checkout.path("testing/releases/recorded")).context("list the releases")?;
        let rights = Rights::observe();
        Ok(Self {
            rights,
            is_cluster_running: rights == Rights::Privileged && local::is_running(checkout)?,
            has_releases: releases
                .flatten()
                .all(|release| sources::has_commit(checkout, &release.file_name())),
            missing: software.iter().filter(|(_, exists)| !exists).map(|(name, _)| *name).collect(),
        })
    }

    /// Returns why the stage cannot run, or `None` if it can.
    pub fn obstacle(&self, stage: Stage) -> Option<String> {
        let unless = |holds: bool, reason: &str| (!holds).then(|| reason.to_owned());
        let is_amd64 = cfg!(target_arch = "x86_64");
        stage.row().needs.iter().find_map(|need| match need {
            Need::StoppedCluster => unless(
                !self.is_cluster_running,
                "it would stop the local Kubernetes; run `cargo xtask down` first",
            ),
            Need::Amd64(program) => unless(is_amd64, &format!("{program} needs amd64")),
            Need::CrossCompiler => {
                unless(is_amd64 && cfg!(target_os = "linux"), "its cross compiler needs Linux on amd64")
            }
            Need::Releases => unless(
                self.has_releases,
                "it needs the released commits; in a shallow clone, run `git fetch --unshallow`",
            ),
            Need::Privileges(purpose) => unless(
                self.rights == Rights::Privileged,
                &format!("it needs root (in a container, with --privileged) for {purpose}"),
            ),
            Need::Packages => {
                unless(self.rights >= Rights::Install, "it needs the right to install packages")
            }
            Need::Software(software) => self.lacks(software),
        })
    }

    /// Names the missing software among `needed`, unless the stage can install it.
    pub fn lacks(&self, needed: &[&str]) -> Option<String> {
        let missing: Vec<&str> = self.missing.iter().copied().filter(|name| needed.contains(name)).collect();
        (self.rights < Rights::Install && !missing.is_empty())
            .then(|| format!("install {}", missing.join(" and ")))
    }
}
