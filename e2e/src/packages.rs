//! Installs the Debian packages of the local cluster.

use std::path::Path;

use anyhow::Result;
use zke_kit::packages::install_programs;
use zke_kit::program::{Program, find};
use zke_kit::progress::Progress;

/// The required programs and files, with their Debian packages.
const NEEDS: [(&str, &str); 15] = [
    ("etcd", "etcd-server"),
    ("containerd", "containerd"),
    ("ctr", "containerd"),
    ("runc", "runc"),
    ("/usr/lib/cni/ptp", "containernetworking-plugins"),
    ("iptables", "iptables"),
    ("conntrack", "conntrack"),
    ("mkfs.xfs", "xfsprogs"),
    ("ip", "iproute2"),
    ("openssl", "openssl"),
    ("mount", "mount"),
    ("losetup", "mount"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("setsid", "util-linux"),
];

/// The programs whose packages start a system service on installation.
const SERVICES: [&str; 5] = ["redis-server", "etcd", "containerd", "prometheus", "docker-registry"];

/// Installs the missing packages of the cluster.
pub fn install_missing(progress: &Progress) -> Result<()> {
    install_without_services(&NEEDS, progress)
}

/// Installs missing packages. Stops the services that they start, because the cluster and the tests run their own.
pub fn install_without_services(needs: &[(&'static str, &'static str)], progress: &Progress) -> Result<()> {
    let programs = needs.iter().map(|(program, _)| program);
    let started: Vec<_> =
        programs.filter(|program| SERVICES.contains(program) && find(program).is_none()).collect();
    install_programs(needs, progress)?;
    for service in started {
        if Path::new("/run/systemd/system").is_dir() {
            Program::new("systemctl").args(["disable", "--now", &format!("{service}.service")]).run()?;
        }
    }
    Ok(())
}
