//! A real Flink with high availability, and a job that makes checkpoints.

use std::fs;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use zke_e2e::ensemble::READY_LIMIT;
use zke_kit::ports::free_ports;
use zke_kit::program::Program;

use super::host::{Host, Process};
use super::{Application, blocks_of};
use crate::security::client::Mounted;

const JOB_MANAGER: &str = "org.apache.flink.runtime.entrypoint.StandaloneSessionClusterEntrypoint";
const TASK_MANAGER: &str = "org.apache.flink.runtime.taskexecutor.TaskManagerRunner";
const CHECKPOINT: &str = "job: checkpoint at ";

/// What Flink's own configuration and start scripts would set.
const DISTRIBUTION: &str = "
execution.target: remote
jobmanager.rpc.address: localhost
jobmanager.bind-host: localhost
rest.address: localhost
rest.bind-address: localhost
taskmanager.host: localhost
taskmanager.bind-host: localhost
taskmanager.cpu.cores: 1
taskmanager.memory.task.heap.size: 128m
taskmanager.memory.task.off-heap.size: 0m
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.framework.off-heap.size: 128m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.jvm-overhead.min: 192m
taskmanager.memory.jvm-overhead.max: 192m
taskmanager.memory.managed.size: 16m
taskmanager.memory.network.min: 16m
taskmanager.memory.network.max: 16m
";

pub struct Flink<'a> {
    job_manager: Option<Process>,
    task_manager: Process,
    setup: Setup<'a>,
}

struct Setup<'a> {
    host: &'a Host<'a>,
    folder: TempDir,
    options: String,
}

impl Setup<'_> {
    fn java(&self, class: &str) -> Result<Program> {
        let opened =
            ["lang", "util"].map(|package| format!("--add-opens=java.base/java.{package}=ALL-UNNAMED"));
        let temporary = format!("-Djava.io.tmpdir={}", self.folder.path().display());
        let options = [opened.as_slice(), &[temporary]].concat();
        Ok(self.host.java("flink", &options, class)?.env("JAVA_TOOL_OPTIONS", &self.options))
    }

    fn launch(&self, name: &str, class: &str) -> Result<Process> {
        self.host.spawn(name, self.java(class)?.arg("--configDir").arg(self.folder.path()))
    }
}

impl<'a> Flink<'a> {
    pub fn start(host: &'a Host<'a>, secret: Option<&Mounted>) -> Result<Self> {
        let [mut settings, variable] = blocks_of(host.scenario, "## Flink", "yaml")?;
        let (folder, mut options) = (tempfile::tempdir()?, String::new());
        if let Some(secret) = secret {
            settings = settings.replace("quickstart-client:2181", "secure-client:2281");
            options = secret.here(variable.split_once(">-").context("no value")?.1).replace('\n', "");
        }
        let settings = settings.replace("s3://shop", &format!("file://{}", folder.path().display()));
        let port = free_ports(1)?[0];
        fs::write(folder.path().join("config.yaml"), format!("{settings}{DISTRIBUTION}rest.port: {port}\n"))?;
        let setup = Setup { host, folder, options };
        let job_manager = Some(setup.launch("job-manager", JOB_MANAGER)?);
        let mut flink =
            Self { job_manager, task_manager: setup.launch("task-manager", TASK_MANAGER)?, setup };
        let submit = flink.setup.java("dev.zkensemble.e2e.Count")?.arg(flink.setup.folder.path());
        let submitted = submit.within(READY_LIMIT).run();
        flink.expect_running().and(submitted)?;
        flink.works("submission")?;
        Ok(flink)
    }

    /// Only the ensemble tells a new JobManager of the job and its checkpoints.
    pub fn restores_after_a_kill(&mut self) -> Result<()> {
        self.task_manager.next(CHECKPOINT)?;
        let stored: u64 = self.task_manager.next(CHECKPOINT)?.parse()?;
        self.job_manager = None;
        self.job_manager = Some(self.setup.launch("second-job-manager", JOB_MANAGER)?);
        let restored: u64 = self.task_manager.next("job: begins at ")?.parse()?;
        ensure!(
            stored > 0 && restored >= stored,
            "the job had counted {stored} records, and begins at {restored}"
        );
        println!("Flink's job begins again at record {restored}");
        self.works("kill of the JobManager")
    }

    fn expect_running(&mut self) -> Result<()> {
        for process in self.job_manager.iter_mut().chain([&mut self.task_manager]) {
            let wrong = process.lines("job: WRONG ")?;
            ensure!(wrong.is_empty(), "the job got a wrong {}", wrong[0]);
        }
        Ok(())
    }
}

impl Application for Flink<'_> {
    fn works(&mut self, _: &str) -> Result<()> {
        self.expect_running()?;
        let checkpoint = self.task_manager.next(CHECKPOINT);
        self.expect_running().and(checkpoint)?;
        let starts = self.task_manager.lines("job: begins at ")?;
        ensure!(starts.iter().skip(1).all(|count| count != "0"), "the job has lost its state: {starts:?}");
        Ok(())
    }
}
