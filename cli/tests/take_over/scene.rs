//! An old and a new ensemble. The page's `ssh` asks this process to stop or start an old server, and waits for it.

use std::net::SocketAddr;
use std::ops::ControlFlow::{self, Continue};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use zke_kit::checkout::Checkout;
use zke_kit::document::{blocks, commands};
use zke_kit::ensemble::Ensemble;
use zke_kit::java::{Java, QUORUM_PEER};
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;
use zke_kit::{build, server};

pub const LIMIT: Duration = Duration::from_secs(180);
pub const PAGE: &str = include_str!("../../../docs/tasks/take-over.md");
pub const ZKE: &str = env!("CARGO_BIN_EXE_zke");
const SETTINGS: &str = "tickTime=2000\ninitLimit=30\nsyncLimit=10\nmaxSessionTimeout=120000\nmaxClientCnxns=0\nextendedTypesEnabled=true";

/// A command of `zke` for an old server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Call {
    Stop,
    Start,
    Tail,
}

pub struct Scene {
    pub old: Ensemble,
    pub new: Ensemble,
    folder: TempDir,
}

pub fn zkd() -> PathBuf {
    build::zkd_or(PathBuf::from(ZKE).with_file_name("zkd"))
}

pub fn java(project: &str) -> Result<Java> {
    Java::build(&Checkout::find()?.path(project), &Progress::default())
}

pub fn addresses(servers: &Ensemble) -> Vec<SocketAddr> {
    servers.iter().map(|server| server.address).collect()
}

/// The last command of the page.
pub fn take_over(options: &str) -> String {
    format!("{} {options}", commands(PAGE).pop().unwrap())
}

impl Scene {
    /// Returns when the copy is complete.
    pub fn following() -> Result<Self> {
        let mut scene = Self::with("")?;
        scene.follow("")?;
        scene.wait_for("phase", "Following").map(|_| scene)
    }

    /// Starts only the old servers.
    pub fn with(settings: &str) -> Result<Self> {
        Self::of(&java("e2e/java")?.command(QUORUM_PEER), settings)
    }

    pub fn of(command: &[String], settings: &str) -> Result<Self> {
        let mut scene = Self::stopped(command, settings)?;
        scene.old.start_all().map(|_| scene)
    }

    pub fn stopped(command: &[String], settings: &str) -> Result<Self> {
        let folder = TempDir::new()?;
        let old = Ensemble::configure(
            command,
            3,
            &format!("{SETTINGS}\npreAllocSize=1024\n{settings}"),
            folder.path(),
        )?;
        for (number, server) in (1..).zip(old.iter()) {
            server.edit(|text| {
                text.lines().map(|line| line.split(';').next().unwrap().to_owned() + "\n").collect()
            })?;
            symlink(server.data(), folder.path().join(number.to_string()))?;
        }
        let new = Ensemble::configure(&server::zkd(zkd()), 3, SETTINGS, folder.path())?;
        for (name, program) in
            [("zkd", zkd()), ("zke", ZKE.into()), ("ssh", Checkout::find()?.path("cli/tests/take_over/ssh"))]
        {
            symlink(program, folder.path().join(name))?;
        }
        Ok(Self { old, new, folder })
    }

    /// Starts or restarts the new servers, with more settings.
    pub fn follow(&mut self, settings: &str) -> Result<()> {
        let line = blocks(PAGE, "properties")[0].replace("zk1:2181,zk2:2181,zk3:2181", &self.old.hosts());
        let members = self.new.lines.join("\n");
        for server in self.new.iter_mut() {
            if server.is_running()? {
                server.kill()?;
            }
            server.configure(&format!("{SETTINGS}\n{members}\n{line}\n{settings}"))?;
        }
        self.new.iter_mut().try_for_each(|server| server.launch())
    }

    /// Returns the setting `zke.follow` with the quorum ports, for servers that do not answer `conf`.
    pub fn with_quorum_ports(&self) -> String {
        let ports = self.old.lines.iter().map(|line| line.split(':').nth(1).unwrap());
        let servers = self.old.iter().zip(ports).map(|(server, port)| format!("{}:{port}", server.address));
        format!("zke.follow={}\n", Vec::from_iter(servers).join(","))
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn all_addresses(&self) -> Vec<SocketAddr> {
        [addresses(&self.old), addresses(&self.new)].concat()
    }

    pub fn status(&self, member: usize) -> Result<Value> {
        let output = attached()
            .args([ZKE, "status", "-o", "json", "--data-dir"])
            .arg(self.new[member].data())
            .output()?;
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
    }

    /// Waits until a field of the move's status contains `text`, and returns that status.
    pub fn wait_for(&self, field: &str, text: &str) -> Result<Value> {
        let found = wait_for(&format!("{field}: {text}"), LIMIT / 2, || {
            let mut status = self.status(0)?;
            ensure!(
                status["follow"].get(field).is_some_and(|value| value.to_string().contains(text)),
                "{status}"
            );
            Ok(Some(status["follow"].take()))
        });
        found.with_context(|| self.new.last_log_lines())
    }

    pub fn restart_new_leader(&mut self) -> Result<()> {
        let leads = |member: &usize| {
            let rows = self
                .status(*member)
                .ok()
                .and_then(|status| status["members"].as_array().cloned())
                .unwrap_or_default();
            rows.iter().any(|row| row["role"] == "leader" && row["state"] != "NotAsked")
        };
        let leader = wait_for("a leader", LIMIT, || Ok((0..3).find(leads)))?;
        self.new[leader].kill()?;
        self.new[leader].launch()
    }

    /// Checks that the output of a command contains `text`. The command must fail exactly if `code` is not 0.
    pub fn expect(&mut self, command: &str, code: i32, text: &str) -> Result<()> {
        let (ended, output) = self.run(command, |_, _| Ok(Continue(())))?;
        ensure!(
            ended == Some(code) && output.contains(text),
            "expected {code} and {text:?}, got {ended:?}: {output}"
        );
        Ok(())
    }

    pub fn compare(&mut self, code: i32, text: &str) -> Result<()> {
        self.expect(&commands(PAGE)[1], code, text)
    }

    /// Runs a command with the variables of the page. `before` runs before each call is served; its `Break` kills the command.
    pub fn run(
        &mut self,
        command: &str,
        mut before: impl FnMut(&mut Self, Call) -> Result<ControlFlow<()>>,
    ) -> Result<(Option<i32>, String)> {
        let (calls, begun) = (TempDir::new()?, Instant::now());
        let script = format!("PATH=$PWD:$PATH\n{}\nexec {command}", commands(PAGE)[2])
            .replace("/var/lib/zkd", "$DATA");
        let program = Program::from(attached()).args(["sh", "-c", &script]).directory(self.folder.path());
        let log = calls.path().join("output");
        let mut zke =
            Running(program.env("CALLS", calls.path()).env("DATA", self.new[0].data()).spawn(&log)?);
        'running: while zke.try_wait()?.is_none() {
            ensure!(begun.elapsed() < LIMIT, "{command} does not end: {}", fs::read_to_string(&log)?);
            for (call, server) in [Call::Stop, Call::Start, Call::Tail]
                .into_iter()
                .flat_map(|call| [0, 1, 2].map(|at| (call, at)))
            {
                let file = calls.path().join(format!("{call:?}-{}", server + 1));
                if file.exists() {
                    if before(self, call)?.is_break() {
                        zke.kill()?;
                        break 'running;
                    }
                    self.serve(call, server)?;
                    fs::remove_file(file)?;
                }
            }
            thread::sleep(Duration::from_millis(5));
        }
        let (code, output) = (zke.wait()?.code(), fs::read_to_string(&log)?);
        println!("$ {command}\n{output}");
        Ok((code, output))
    }

    fn serve(&mut self, call: Call, server: usize) -> Result<()> {
        ensure!(
            self.new.iter().all(|server| !server.say("srvr").contains("zkd")),
            "zkd serves before {call:?}"
        );
        match (call, self.old[server].is_running()?) {
            (Call::Stop, true) => self.old[server].terminate().map(drop),
            (Call::Start, false) => self.old[server].launch(),
            _ => Ok(()),
        }
    }
}
