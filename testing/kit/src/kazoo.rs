//! Runs kazoo's own test suite, unchanged, with `zkd` in place of ZooKeeper.
//!
//! The suite starts each server as `java -cp JARS -DNAME=VALUE… QuorumPeerMain zoo.cfg`. The script
//! `e2e/kazoo/java` comes first in PATH and runs `zkd` with every `-D` argument. The tests are byte
//! for byte those on PyPI. Other machines cannot reach the servers, and no server is left after a
//! run. The caller selects the tests with pytest's arguments.

use std::ffi::OsString;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::checkout::{Checkout, cache, make_once, verify_sha256};
use crate::program::Program;
use crate::progress::Progress;
use crate::python::{KAZOO, Python};

/// The checksum of PyPI's archive of [`KAZOO`].
const SHA256: &str = "57e7e6f69295c8f922511488eeb79680729e14bb8eb382d5cad83aa11345c36c";

/// The ZooKeeper version for the suite's configuration, which is the one that `zkd` reports.
const ZOOKEEPER_VERSION: &str = "3.9.5";

/// Time limit for the suite on a slow machine. Each test also has a limit of three minutes, which it reaches only if it
/// hangs.
const RUN_LIMIT: Duration = Duration::from_secs(30 * 60);

/// The number of ports for one run. The suite gives server `n` the ports from 10 × n on, and some tests start a fourth
/// server.
const PORTS: u16 = 40;

/// The first port to try. It is below the range that Linux uses for outgoing connections.
const FIRST_PORT: u16 = 20_000;
const LAST_PORT: u16 = 32_000;

/// The installed suite.
#[derive(Debug)]
pub struct Suite {
    python: Python,
    sources: PathBuf,
    /// The folder with the replacement for `java`.
    java: PathBuf,
}

impl Suite {
    /// Installs the suite and its dependencies from PyPI, unless they exist.
    pub fn prepare(checkout: &Checkout, progress: &Progress) -> Result<Self> {
        let java = checkout.path("e2e/kazoo");
        let file = java.join("requirements.txt");
        let text = fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        let python = Python::with("kazoo-suite", &requirements(&text), progress)?;
        let folder = cache()?.join(format!("{KAZOO}-{}", &SHA256[..16]));
        make_once(&folder, |unfinished| {
            progress.step(&format!("get the tests of {KAZOO} from PyPI"), |_| fetch(&python, unfinished))
        })?;
        Ok(Self { python, sources: folder.join(KAZOO.replace("==", "-")), java })
    }

    /// A run of pytest with three servers on `ports`. All temporary files are in `folder`, which
    /// must be empty.
    pub fn pytest(&self, zkd: &Path, ports: Ports, folder: &Path) -> Result<Program> {
        let mut path = OsString::from(&self.java);
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let program = self
            .python
            .command(&["-m", "pytest", "-p", "no:cacheprovider"])
            .directory(&self.sources)
            .env("PATH", path)
            .env("ZKD", zkd)
            .env("TMPDIR", folder)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .env("ZOOKEEPER_PORT_OFFSET", ports.first.to_string())
            .env("ZOOKEEPER_VERSION", ZOOKEEPER_VERSION)
            // Any class path works, because `zkd` ignores it.
            .env("ZOOKEEPER_CLASSPATH", "zkd")
            // If `CI` is set, the tests use ZOOKEEPER_VERSION and never query the server's version.
            .without_env("CI")
            .within(RUN_LIMIT);
        Ok(program)
    }
}

/// A range of ports that were free a moment ago.
#[derive(Debug, Clone, Copy)]
pub struct Ports {
    first: u16,
}

impl Ports {
    /// Finds `count` ranges that do not overlap.
    pub fn find(count: usize) -> Result<Vec<Self>> {
        let firsts = (FIRST_PORT..LAST_PORT).step_by(usize::from(PORTS));
        let found: Vec<_> = firsts.filter(|first| are_free(*first)).take(count).collect();
        ensure!(
            found.len() == count,
            "there are no {PORTS} consecutive free ports below {LAST_PORT}: stop the programs that use them"
        );
        Ok(found.into_iter().map(|first| Self { first }).collect())
    }
}

fn are_free(first: u16) -> bool {
    (first..first + PORTS).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
}

/// The lines of a requirements file that are neither empty nor comments.
fn requirements(text: &str) -> Vec<&str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

fn fetch(python: &Python, folder: &Path) -> Result<()> {
    let download = ["-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", ":all:", KAZOO, "--dest"];
    python.command(&download).arg(folder).run().context("download kazoo's sources")?;
    let archive = folder.join(format!("{}.tar.gz", KAZOO.replace("==", "-")));
    verify_sha256(&archive, SHA256)?;
    let unpack = python.command(&["-m", "tarfile", "--extract"]).arg(&archive).arg(folder);
    unpack.run().context("unpack kazoo's sources")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_empty_lines_are_skipped() {
        assert_eq!(requirements("# why\na==1\n\n  b==2\n"), ["a==1", "b==2"]);
    }

    #[test]
    fn a_range_with_a_used_port_is_skipped() {
        let held = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = held.local_addr().expect("bound").port();
        assert!(!are_free(port) && !are_free(port - PORTS + 1));
    }
}
