//! Controls the old servers with the user's shell commands. Names and numbers are passed as variables, never as code.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use futures::future::join_all;
use tokio::process::Command;
use zke_wire::Zxid;

use super::OldServers;
use crate::exit::Exit;
use crate::reach::within;

#[derive(Args)]
#[command(
    next_help_heading = "Old servers on machines (each command runs once per server, with $HOST, $PORT and $NUMBER)"
)]
#[group(multiple = true, conflicts_with = "statefulset")]
pub struct Commands {
    /// Stops a server and keeps it down, also after a reboot. It must succeed for a stopped server
    #[arg(long, value_name = "COMMAND")]
    stop: Option<String>,
    /// Starts a server again after an abort. It must succeed for a running server
    #[arg(long, value_name = "COMMAND")]
    start: Option<String>,
    /// Runs `zkd tail --after $AFTER DIR...` with the dataDir and the dataLogDir of a server
    #[arg(long, value_name = "COMMAND")]
    tail: Option<String>,
}

pub struct Shell<'a> {
    stop: &'a str,
    start: &'a str,
    tail: &'a str,
    servers: &'a [(String, u16)],
    switched_off: &'a [usize],
    timeout: Duration,
}

impl<'a> Shell<'a> {
    pub fn of(
        commands: &'a Commands,
        servers: &'a [(String, u16)],
        switched_off: &'a [usize],
        timeout: Duration,
    ) -> Result<Self> {
        let Commands { stop: Some(stop), start: Some(start), tail: Some(tail) } = commands else {
            return Err(Exit::Usage.because("say how the old servers are controlled: with --statefulset, or with all of --stop, --start and --tail"));
        };
        Ok(Self { stop, start, tail, servers, switched_off, timeout })
    }

    /// Runs `script` for all servers at the same time. `run` starts it and waits for it.
    async fn each<T>(&self, script: &str, run: impl AsyncFn(&mut Command) -> Result<T>) -> Vec<Result<T>> {
        let for_one = async |(number, (host, port)): (usize, &(String, u16))| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).stdin(Stdio::null()).kill_on_drop(true);
            command.env("HOST", host).env("PORT", port.to_string()).env("NUMBER", number.to_string());
            within(self.timeout, run(&mut command))
                .await
                .with_context(|| format!("the command for {host}:{port} has failed"))
        };
        join_all(
            (1..)
                .zip(self.servers)
                .filter(|(number, _)| !self.switched_off.contains(&(number - 1)))
                .map(for_one),
        )
        .await
    }

    async fn control(&self, script: &str) -> Result<()> {
        // No pipes: a server that the script starts in the background would keep them open.
        let run = async |command: &mut Command| {
            let status = command.stdout(std::io::stderr()).status().await?;
            ensure!(status.success(), "{status}");
            Ok(())
        };
        self.each(script, run).await.into_iter().collect()
    }
}

impl OldServers for Shell<'_> {
    async fn prepare(&self) -> Result<()> {
        // A syntax error must not show only when the servers are down.
        for (option, script) in [("--stop", self.stop), ("--start", self.start)] {
            let checked =
                Command::new("sh").args(["-n", "-c", script]).status().await.context("cannot start sh")?;
            ensure!(checked.success(), "the command of {option} is not valid for sh");
        }
        Ok(())
    }

    async fn stop(&self) -> Result<()> {
        self.control(self.stop).await
    }

    async fn start(&self) -> Result<()> {
        self.control(self.start).await
    }

    async fn tails(&self, after: Zxid) -> Vec<Result<String>> {
        let run = async |command: &mut Command| {
            let ended = command.env("AFTER", after.to_string()).output().await?;
            ensure!(
                ended.status.success(),
                "{} ({})",
                String::from_utf8_lossy(&ended.stderr).trim(),
                ended.status
            );
            Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
        };
        self.each(self.tail, run).await
    }

    async fn hand_over(&self) -> Result<String> {
        Ok("Keep the old servers down".to_owned())
    }
}
