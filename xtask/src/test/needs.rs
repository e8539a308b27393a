//! Decides whether a stage can run on this machine.

use anyhow::Result;
use zke_kit::checkout::Checkout;
use zke_kit::program::{Program, find};

use super::stage::Stage;
use crate::local;

pub const PYTHON: &str = "python3 with venv";
pub const JAVA: &str = "a JDK with Maven";
pub const GO: &str = "Go";
pub const UNPACKERS: &str = "bzip2, curl, unzip and zstd";
const CHROMIUM: &str = "Chromium with chromedriver";

pub struct Machine {
    pub is_root: bool,
    pub is_cluster_running: bool,
    /// The software that is not installed.
    pub missing: Vec<&'static str>,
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
        ];
        let is_root = rustix::process::geteuid().is_root();
        Ok(Self {
            is_root,
            is_cluster_running: is_root && local::is_running(checkout)?,
            missing: software.iter().filter(|(_, exists)| !exists).map(|(name, _)| *name).collect(),
        })
    }

    /// Returns why the stage cannot run, or `None` if it can.
    pub fn obstacle(&self, stage: Stage) -> Option<String> {
        use Stage::*;
        let root = |purpose: &str| (!self.is_root).then(|| format!("it needs root, for {purpose}"));
        match stage {
            Format | Compile | Lints | Features | Seeds | Simulation | Unit | Gaps => None,
            LifeCycle | Install | GitOps if self.is_cluster_running => {
                Some("it would stop the local Kubernetes; run `cargo xtask down` first".to_owned())
            }
            Buckets | Stores | Restores if !cfg!(target_arch = "x86_64") => {
                Some("its build of SeaweedFS needs amd64".to_owned())
            }
            GitOps if !cfg!(target_arch = "x86_64") => Some("its build of Argo CD needs amd64".to_owned()),
            Images | LifeCycle | Install | GitOps | MainJob | Cluster | Upgrade | Ensembles | Tasks
            | Restores | AddOns | TakeOver | Pravega | Kerberos => root("the local Kubernetes"),
            Torture | Disks | Tools => root("namespaces and mounts"),
            Buckets | Stores | ClickHouse => root("the installation of its programs"),
            Release => root("the installation of a registry"),
            Links | Dependencies | OtherLints | Kazoo => self.lacks(&[PYTHON]),
            Clients => self.lacks(&[PYTHON, JAVA]),
            Differences | Migration => self.lacks(&[JAVA]),
            Console => self.lacks(&[PYTHON, CHROMIUM]),
        }
    }

    /// Names the missing software among `needed`. With root, nothing is skipped: a stage installs it or fails.
    pub fn lacks(&self, needed: &[&str]) -> Option<String> {
        let missing: Vec<&str> = self.missing.iter().copied().filter(|name| needed.contains(name)).collect();
        (!self.is_root && !missing.is_empty()).then(|| format!("install {}", missing.join(" and ")))
    }
}
