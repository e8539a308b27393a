//! Three members without Kubernetes, run by `zkd dev`. This needs only Rust and a C compiler.
//!
//! The output of `zkd dev` is a locked file. The lock ends with that process, so the process id in the file is used only
//! while it is valid. The state is apart from the local cluster's, so tests can start and stop that meanwhile.

use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

/// The variable that makes `zke` use servers outside Kubernetes.
pub const HOSTS_VARIABLE: &str = "ZKE_HOSTS";

/// Time limit that allows a cold build on two slow cores.
const BUILD_LIMIT: Duration = Duration::from_secs(3_600);
/// Time limit for a start or a stop. It is longer than the limits of `zkd dev`, whose errors say more.
const LIMIT: Duration = Duration::from_secs(150);

/// The line that `zkd dev --json` prints.
#[derive(Deserialize)]
struct Addresses {
    pid: i32,
    hosts: String,
    console: String,
    control: String,
}

/// The plain ensemble of a checkout, whether it is running or not.
pub struct Plain<'a>(pub &'a Checkout);

impl Plain<'_> {
    /// Builds zkd and zke from the same libraries as the tests.
    pub fn build(&self, progress: &Progress) -> Result<()> {
        // For single packages, Cargo would select other features of the libraries.
        let cargo = build::cargo(self.0)
            .args(["build", "--locked", "--workspace", "--bin", "zkd", "--bin", "zke", "--target-dir"])
            .arg(self.target_folder())
            .env("CARGO_BUILD_BUILD_DIR", self.0.cargo_target())
            .within(BUILD_LIMIT);
        progress
            .step("build zkd, zke", |step| cargo.logged(&self.0.path("target/build-logs/plain.log"), step))
    }

    /// Starts the members that do not run. Returns a description of the ensemble for the user.
    pub fn up(&self, progress: &Progress) -> Result<String> {
        let addresses = progress.step("start three members", |_| match self.running()? {
            Some(addresses) => restart_killed(&addresses).map(|()| addresses),
            None => self.start(),
        })?;
        let modified = |path: PathBuf| fs::metadata(path).and_then(|file| file.modified()).ok();
        if modified(self.programs().join("zkd")) > modified(self.output()) {
            progress
                .say("the running members use an older build; run `cargo xtask down` first to update them");
        }
        self.write_env(&addresses)?;
        let zke = || Program::new(self.programs().join("zke")).env(HOSTS_VARIABLE, &addresses.hosts);
        let status = progress.step("a client session from this machine", |_| {
            zke().without_env("ZKE_AUTH").args(["stat", "/zookeeper"]).run()?;
            zke().arg("status").output()
        })?;
        Ok(format!("{}\n\nConsole: {}", status.trim_end(), addresses.console))
    }

    /// Stops the members and deletes their data.
    pub fn down(&self, progress: &Progress) -> Result<()> {
        if let Some(Addresses { pid, .. }) = self.running()? {
            progress.step("stop the three members", |_| {
                let process = Pid::from_raw(pid).context("read the process id of zkd dev")?;
                kill_process(process, Signal::TERM)
                    .with_context(|| format!("stop zkd dev (process {pid})"))?;
                wait_for("the end of zkd dev", LIMIT, || Ok((!self.is_running()?).then_some(())))
            })?;
        }
        self.remove_state()
    }

    /// Writes `target/local/env` again if it was removed with the local cluster.
    pub fn restore_env(&self) -> Result<()> {
        match self.running()? {
            Some(addresses) if !self.0.local().join("env").exists() => self.write_env(&addresses),
            _ => Ok(()),
        }
    }

    pub fn is_running(&self) -> Result<bool> {
        match File::open(self.output()).map(|file| file.try_lock_shared()) {
            Ok(Ok(())) => Ok(false),
            Ok(Err(TryLockError::WouldBlock)) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) | Ok(Err(TryLockError::Error(error))) => {
                Err(error).with_context(|| format!("check the lock of {}", self.output().display()))
            }
        }
    }

    /// Returns the addresses if the ensemble runs. Waits for a start that is in progress.
    fn running(&self) -> Result<Option<Addresses>> {
        wait_for("the addresses of zkd dev", LIMIT, || match self.is_running() {
            Ok(true) => Ok(Some(Ok(Some(serde_json::from_slice(&fs::read(self.output())?)?)))),
            other => Ok(Some(other.map(|_| None))),
        })?
    }

    fn start(&self) -> Result<Addresses> {
        // A power cut leaves the data behind.
        self.remove_state()?;
        let (state, log) = (self.state(), self.state().join("zkd.log"));
        fs::create_dir_all(&state).with_context(|| format!("create {}", state.display()))?;
        let output = File::create(self.output()).context("create the file for the addresses")?;
        output.lock().context("lock the file for the addresses")?;
        Command::new(self.programs().join("zkd"))
            .args(["dev", "--members", "3", "--json", "--temp-dir"])
            .arg(&state)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(File::create(&log).with_context(|| format!("create {}", log.display()))?)
            // The signals of this terminal must not end the ensemble.
            .process_group(0)
            .spawn()
            .context("start zkd dev")?;
        self.running()?.with_context(|| {
            let text = fs::read_to_string(&log).unwrap_or_default();
            format!("zkd dev ended during its start; {} contains:\n{text}", log.display())
        })
    }

    fn write_env(&self, Addresses { hosts, control, .. }: &Addresses) -> Result<()> {
        let programs = self.programs().display().to_string().replace('\'', r"'\''");
        let text = format!(
            "export PATH='{programs}':\"$PATH\"\nexport ZK_HOSTS='{hosts}'\nexport {HOSTS_VARIABLE}='{hosts}'\n\
             export ZK_CONTROL='{control}'\n"
        );
        let folder = self.0.local();
        let written = fs::create_dir_all(&folder).and_then(|()| fs::write(folder.join("env"), text));
        written.context("write target/local/env")
    }

    fn remove_state(&self) -> Result<()> {
        match fs::remove_dir_all(self.state()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.with_context(|| format!("remove {}", self.state().display())),
        }
    }

    fn state(&self) -> PathBuf {
        self.0.path("target/plain")
    }

    fn output(&self) -> PathBuf {
        self.state().join("addresses.json")
    }

    /// A folder for the finished programs alone, so that they and those of the tests do not replace each other.
    fn target_folder(&self) -> PathBuf {
        self.0.cargo_target().join("plain-start")
    }

    fn programs(&self) -> PathBuf {
        self.target_folder().join("debug")
    }
}

fn restart_killed(Addresses { hosts, control, .. }: &Addresses) -> Result<()> {
    let control = control.trim_start_matches("http://");
    for (number, _) in (1..).zip(hosts.split(',')).filter(|(_, host)| TcpStream::connect(host).is_err()) {
        let mut stream = TcpStream::connect(control).context("connect to zkd dev")?;
        stream.set_read_timeout(Some(LIMIT))?;
        write!(stream, "POST /members/{number}/restart HTTP/1.0\r\nHost: {control}\r\nSec-Zke: 1\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).with_context(|| format!("restart member {number}"))?;
        ensure!(
            answer.split(' ').nth(1) == Some("200"),
            "cannot restart member {number}; see target/plain/zkd.log, or run `cargo xtask down` first:\n{answer}"
        );
    }
    Ok(())
}
