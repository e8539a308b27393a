//! Java programs on this machine, which know only the names of some Services.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::scenario::Scenario;
use zke_kit::java::Java;
use zke_kit::process::Running;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

pub struct Host<'a> {
    pub scenario: &'a Scenario,
    names: PathBuf,
}

impl<'a> Host<'a> {
    pub fn new(scenario: &'a Scenario, services: &[&str]) -> Result<Self> {
        let mut names = format!("127.0.0.1 localhost {}", Program::new("uname").arg("-n").output()?);
        for name in services {
            let service = scenario.get(&format!("services/{name}"))?;
            names += &format!("{} {name}\n", service["spec"]["clusterIP"].as_str().context("no address")?);
        }
        let file = scenario.file("services");
        fs::write(&file, names)?;
        Ok(Self { scenario, names: file })
    }

    /// Returns the command for a class of a project in `e2e`.
    pub fn java(&self, project: &str, options: &[String], class: &str) -> Result<Program> {
        let project = Java::build(&self.scenario.checkout.path("e2e").join(project), &Progress::default())?;
        Ok(Program::new("java")
            .arg(format!("-Djdk.net.hosts.file={}", self.names.display()))
            .args(options)
            .args([
                "-Xmx512m",
                "-XX:+UseSerialGC",
                "-XX:TieredStopAtLevel=1",
                "-cp",
                &project.class_path(),
                class,
            ]))
    }

    pub fn spawn(&self, name: &str, program: Program) -> Result<Process> {
        let log = self.scenario.fresh_file(&format!("{name}.log"))?;
        Ok(Process { child: Running(program.spawn(&log)?), log })
    }
}

pub struct Process {
    child: Running,
    log: PathBuf,
}

impl Process {
    /// Returns the rest of each complete line that begins with `prefix`. Fails if the process has ended.
    pub fn lines(&mut self, prefix: &str) -> Result<Vec<String>> {
        let (status, text) = (self.child.try_wait()?, fs::read_to_string(&self.log)?);
        if let Some(status) = status {
            let last = Vec::from_iter(text.lines().rev().take(60).collect::<Vec<_>>().into_iter().rev());
            bail!("the process of {} ended with {status}:\n{}", self.log.display(), last.join("\n"));
        }
        let lines =
            text.split_inclusive('\n').filter_map(|line| line.strip_prefix(prefix)?.strip_suffix('\n'));
        Ok(lines.map(str::to_owned).collect())
    }

    /// Waits for one more of the [`lines`](Self::lines).
    pub fn next(&mut self, prefix: &str) -> Result<String> {
        let (seen, what) = (self.lines(prefix)?.len(), format!("{prefix:?} in {}", self.log.display()));
        wait_for(&what, READY_LIMIT, || {
            Ok(self.lines(prefix).map(|lines| lines.into_iter().nth(seen)).transpose())
        })?
    }
}
