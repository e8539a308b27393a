//! Builds Java programs with libraries from Maven Central, once per machine and version of the
//! sources.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::checkout::{cache, key, lock, make_once};
use crate::packages;
use crate::program::Program;
use crate::progress::Progress;

/// Time limit for compiling, and for about twenty megabytes of downloads.
const BUILD_LIMIT: Duration = Duration::from_secs(900);

/// The required programs, with their Debian packages.
const NEEDS: [(&str, &str); 3] =
    [("java", "openjdk-25-jre-headless"), ("javac", "openjdk-25-jdk-headless"), ("mvn", "maven")];

/// The main class of Apache ZooKeeper's server.
pub const QUORUM_PEER: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

/// A compiled project with its libraries.
#[derive(Clone, Debug)]
pub struct Java {
    folder: PathBuf,
}

impl Java {
    /// Builds the Maven project in `project`, unless this was done before.
    pub fn build(project: &Path, progress: &Progress) -> Result<Self> {
        packages::install_programs(&NEEDS, progress)?;
        let sources = sources(project)?;
        let parts = sources.iter().flat_map(|(name, text)| [name.as_bytes(), text.as_slice()]);
        let folder = cache()?.join(format!("java-{}", key(parts)));
        if !folder.is_dir() {
            progress.step(&format!("build {} with Maven", project.display()), |_| {
                make_once(&folder, |folder| build(folder, &sources))
            })?;
        }
        Ok(Self { folder })
    }

    /// The folder that contains the class path.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The compiled classes and the libraries, for the option `-cp`.
    pub fn class_path(&self) -> String {
        format!("{0}/target/classes:{0}/target/dependency/*", self.folder.display())
    }

    /// The command line that runs a class of the project. The small heap and the simple compiler
    /// suit programs that run for seconds.
    pub fn command(&self, class: &str) -> Vec<String> {
        let flags = [
            "java",
            "-Xmx128m",
            "-Xss512k",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            "-Xshare:auto",
            "-cp",
        ];
        flags.into_iter().map(str::to_owned).chain([self.class_path(), class.to_owned()]).collect()
    }
}

/// The sources of the project with their relative paths, sorted. Maven's output is not included.
fn sources(project: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let mut folders = vec![project.join("src")];
    let mut files = vec![project.join("pom.xml")];
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(&folder).with_context(|| format!("look into {}", folder.display()))?;
        for entry in entries {
            let path = entry.with_context(|| format!("look into {}", folder.display()))?.path();
            if path.is_dir() { folders.push(path) } else { files.push(path) }
        }
    }
    files.sort();
    let read = |file: PathBuf| {
        let text = fs::read(&file).with_context(|| format!("read {}", file.display()))?;
        let name = file.strip_prefix(project).unwrap_or(&file).display().to_string();
        Ok((name, text))
    };
    files.into_iter().map(read).collect()
}

/// Some libraries name other repositories. These settings send such requests to Maven Central too.
const ONLY_CENTRAL: &str = "<settings><mirrors><mirror><id>only-central</id><mirrorOf>*,!central</mirrorOf>\
                            <url>https://repo.maven.apache.org/maven2</url></mirror></mirrors></settings>";

/// Runs the build commands of the documentation.
fn build(folder: &Path, sources: &[(String, Vec<u8>)]) -> Result<()> {
    for (name, text) in sources {
        let file = folder.join(name);
        let parent = file.parent().unwrap_or(folder);
        fs::create_dir_all(parent).with_context(|| format!("create {}", parent.display()))?;
        fs::write(&file, text).with_context(|| format!("write {}", file.display()))?;
    }
    fs::write(folder.join("central.xml"), ONLY_CENTRAL).context("write the settings of Maven")?;
    // Two concurrent runs of Maven would damage their shared folder of downloaded libraries.
    let _lock = lock(&cache()?.join("maven.lock"))?;
    Program::new("mvn")
        .directory(folder)
        .args(["--global-settings", "central.xml"])
        .args(["--batch-mode", "--quiet", "compile", "dependency:copy-dependencies"])
        .within(BUILD_LIMIT)
        .run()
}
