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

/// The programs whose packages start a system service on installation, with its name.
const SERVICES: [(&str, &str); 8] = [
    ("redis-server", "redis-server"),
    ("etcd", "etcd"),
    ("containerd", "containerd"),
    ("prometheus", "prometheus"),
    ("docker-registry", "docker-registry"),
    ("krb5kdc", "krb5-kdc"),
    ("kadmin.local", "krb5-admin-server"),
    ("clickhouse-server", "clickhouse-server"),
];

/// Installs the missing packages of the cluster.
pub fn install_missing(progress: &Progress) -> Result<()> {
    install_without_services(&NEEDS, progress)
}

/// Installs missing packages. Stops the services that they start, because the cluster and the tests run their own.
pub fn install_without_services(needs: &[(&'static str, &'static str)], progress: &Progress) -> Result<()> {
    let is_new =
        |program: &str| needs.iter().any(|(needed, _)| *needed == program) && find(program).is_none();
    let started: Vec<_> = SERVICES.into_iter().filter(|(program, _)| is_new(program)).collect();
    install_programs(needs, progress)?;
    for (_, service) in started {
        if Path::new("/run/systemd/system").is_dir() {
            Program::new("systemctl").args(["disable", "--now", &format!("{service}.service")]).run()?;
        }
    }
    Ok(())
}
