//! Controls the program `zke-writers`, which writes and measures, by exchanging single lines. It
//! exits by itself after a timeout, so no call waits forever.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Stdio};

use anyhow::{Context, Result, bail};
use zke_bench_results::Gaps;
use zke_kit::process::{Running, attached};
use zke_kit::stall;

pub struct Writers {
    _process: Running,
    orders: ChildStdin,
    words: BufReader<ChildStdout>,
}

impl Writers {
    /// Starts the program, and returns when all writers write at each of the servers.
    pub fn start(program: &Path, servers: &[SocketAddr], victim: usize) -> Result<Writers> {
        Self::start_with(program, servers, victim, &[])
    }

    /// Like [`Writers::start`], with sessions that must outlast a stall.
    pub fn start_for_stall(program: &Path, servers: &[SocketAddr], victim: usize) -> Result<Writers> {
        let options = [
            format!("--session-timeout-ms={}", stall::SESSION_TIMEOUT.as_millis()),
            format!("--stall-ms={}", stall::LENGTH.as_millis()),
        ];
        Self::start_with(program, servers, victim, &options)
    }

    fn start_with(
        program: &Path,
        servers: &[SocketAddr],
        victim: usize,
        options: &[String],
    ) -> Result<Writers> {
        let mut command = attached();
        command.arg(program).args(options).args(["--victim", &victim.to_string()]);
        for server in servers {
            command.args(["--server", &server.to_string()]);
        }
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = Running(spawned.with_context(|| format!("start {}", program.display()))?);
        let (orders, words) = process.stdin.take().zip(process.stdout.take()).context("both are piped")?;
        let mut writers = Writers { _process: process, orders, words: BufReader::new(words) };
        writers.expect("ready")?;
        Ok(writers)
    }

    /// Starts the measurement.
    pub fn mark(&mut self) -> Result<()> {
        self.write_line("fault")?;
        self.expect("marked")
    }

    /// Waits until all writers write again.
    pub fn wait_until_steady(&mut self) -> Result<()> {
        self.expect("calm")
    }

    pub fn end(mut self) -> Result<Gaps> {
        self.write_line("end")?;
        let line = self.read_line()?;
        serde_json::from_str(&line).with_context(|| format!("parse the output of the writers: {line}"))
    }

    fn write_line(&mut self, line: &str) -> Result<()> {
        writeln!(self.orders, "{line}").with_context(|| format!("send `{line}` to the writers"))
    }

    fn expect(&mut self, expected: &str) -> Result<()> {
        match self.read_line()?.as_str() {
            line if line == expected => Ok(()),
            "" => bail!("the writers stopped before `{expected}`; see their error above"),
            line => bail!("the writers sent `{line}` instead of `{expected}`"),
        }
    }

    fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.words.read_line(&mut line).context("read the output of the writers")?;
        Ok(line.trim_end().to_owned())
    }
}
