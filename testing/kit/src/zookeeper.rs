//! Downloads the released Apache ZooKeeper from Maven Central, once per machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::checkout::{cache, lock, make_once};
use crate::program::Program;
use crate::progress::Progress;
use anyhow::{Context, Result};

pub const VERSION: &str = "3.9.6";
/// The required programs, with their Debian packages.
pub const NEEDS: [(&str, &str); 2] = [("java", "openjdk-25-jre-headless"), ("mvn", "maven")];
const FETCH_LIMIT: Duration = Duration::from_secs(900);

/// Optional dependencies that a running server needs: the metrics library, snappy and a logger. Versions before 3.8 have a
/// logger of their own.
const EXTRA_DEPENDENCIES: [(&str, &str, &str); 3] = [
    ("io.dropwizard.metrics", "metrics-core", "4.1.12.1"),
    ("org.xerial.snappy", "snappy-java", "1.1.10.5"),
    ("org.slf4j", "slf4j-simple", "2.0.13"),
];

/// Returns the folder with the jars.
pub fn fetch(progress: &Progress) -> Result<PathBuf> {
    fetch_version(VERSION, progress)
}

/// Returns the folder with the jars of any release since 3.4.
pub fn fetch_version(version: &str, progress: &Progress) -> Result<PathBuf> {
    let folder = cache()?.join(format!("zookeeper-{version}"));
    if !folder.is_dir() {
        progress.step(&format!("get Apache ZooKeeper {version} from Maven Central"), |_| {
            make_once(&folder, |folder| copy_jars(folder, version))
        })?;
    }
    Ok(folder)
}

fn copy_jars(folder: &Path, version: &str) -> Result<()> {
    let pom = folder.join("pom.xml");
    fs::write(&pom, project(version)).with_context(|| format!("write {}", pom.display()))?;
    // Two simultaneous Maven runs would corrupt their shared folder of downloaded libraries.
    let _lock = lock(&cache()?.join("maven.lock"))?;
    Program::new("mvn")
        .args(["--batch-mode", "--quiet", "--file"])
        .arg(&pom)
        .args(["dependency:copy-dependencies", "-DincludeScope=runtime"])
        .arg(format!("-DoutputDirectory={}", folder.display()))
        .within(FETCH_LIMIT)
        .run()
}

fn project(version: &str) -> String {
    let server = ("org.apache.zookeeper", "zookeeper", version);
    let is_old = ["3.4.", "3.5.", "3.6.", "3.7."].iter().any(|old| version.starts_with(old));
    let besides = EXTRA_DEPENDENCIES.iter().filter(|_| !is_old);
    let dependencies: String = std::iter::once(&server)
        .chain(besides)
        .map(|(group, artifact, version)| {
            format!(
                "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
                 <version>{version}</version></dependency>\n"
            )
        })
        .collect();
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\">\n<modelVersion>4.0.0</modelVersion>\n\
         <groupId>dev.zkensemble</groupId><artifactId>peer</artifactId><version>1</version>\n\
         <dependencies>\n{dependencies}</dependencies>\n</project>\n"
    )
}
