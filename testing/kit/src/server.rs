//! One server process, configured with `zoo.cfg`, which a test can stop and start again.
//!
//! The configuration `FOLDER.cfg` and the log `FOLDER.log`, which is kept across restarts, are next to the data folder.
//! The kernel kills the process when the thread that started it ends for any reason. If a test panics, the end of the
//! log is printed.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::thread::{panicking, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::ports::free_ports;
use crate::process::{Running, attached};
use crate::program::Program;

/// Time limit for the start of a debug build or a JVM, or for an election, on a busy machine.
pub const SERVE_LIMIT: Duration = Duration::from_secs(60);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time limit for a shutdown. A member answers its clients and hands over leadership first.
const END_LIMIT: Duration = Duration::from_secs(30);
/// The interval for checking whether the process has ended. It is short, because `cargo xtask gaps` measures the delay
/// before a restart.
const END_INTERVAL: Duration = Duration::from_millis(2);
/// Time limit for a reply of a running server.
const REPLY_LIMIT: Duration = Duration::from_secs(2);
/// The number of lines of a log that an error shows.
const LAST_LINES: usize = 25;
/// The number of log lines that a panic shows. It is more than for an error, because a panic has no other context.
const LAST_LINES_IN_PANIC: usize = 300;

/// A server of zkd or of Apache ZooKeeper.
#[derive(Debug)]
pub struct Server {
    /// The program and its arguments, without the configuration file. A change takes effect at the next start.
    pub command: Vec<String>,
    /// The address for clients.
    pub address: SocketAddr,
    data: PathBuf,
    process: Option<Running>,
}

/// The command line of zkd, without the configuration file.
pub fn zkd(program: impl AsRef<Path>) -> Vec<String> {
    vec![program.as_ref().display().to_string(), "--config".to_owned()]
}

impl Server {
    /// A server that has no configuration yet.
    pub fn new(command: Vec<String>, data: &Path, address: SocketAddr) -> Self {
        Self { command, address, data: data.to_owned(), process: None }
    }

    /// Configures a single server on a free port of loopback, without starting it.
    pub fn alone(command: Vec<String>, data: &Path, settings: &str) -> Result<Self> {
        let server = Self::new(command, data, ([127, 0, 0, 1], free_ports(1)?[0]).into());
        server.configure(settings)?;
        Ok(server)
    }

    /// Writes `zoo.cfg`. These settings come last, so they override the common ones.
    pub fn configure(&self, settings: &str) -> Result<()> {
        let (data, port, ip) = (self.data.display(), self.address.port(), self.address.ip());
        // Servers that share loopback would all use the same port for their admin commands.
        let local = match ip.is_loopback() {
            true => format!("clientPortAddress={ip}\nadmin.enableServer=false\n"),
            false => String::new(),
        };
        let text =
            format!("dataDir={data}\nclientPort={port}\n4lw.commands.whitelist=*\n{local}{settings}\n");
        fs::write(self.config(), text).context("configure a server")
    }

    /// Changes `zoo.cfg` for the next start.
    pub fn edit(&self, change: impl FnOnce(String) -> String) -> Result<()> {
        let before = fs::read_to_string(self.config()).context("read a server's configuration")?;
        fs::write(self.config(), change(before)).context("configure a server")
    }

    /// Writes the file `myid`, and syncs it so that it survives a power loss.
    pub fn number(&self, number: usize) -> Result<()> {
        let write = || {
            fs::create_dir_all(&self.data)?;
            let mut file = File::create(self.data.join("myid"))?;
            file.write_all(number.to_string().as_bytes())?;
            file.sync_all()?;
            File::open(&self.data)?.sync_all()
        };
        write().with_context(|| format!("number the server in {}", self.data.display()))
    }

    /// Gives a stopped server an empty disk that contains only its `myid`.
    pub fn lose_disk(&self, number: usize) -> Result<()> {
        if self.data.exists() {
            fs::remove_dir_all(&self.data).context("delete a server's data")?;
        }
        self.number(number)
    }

    /// The server's data folder.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// The socket of the server's admin API.
    pub fn socket(&self) -> PathBuf {
        self.data.join("admin.sock")
    }

    /// Starts the process without waiting for it, because a member alone could not serve.
    pub fn launch(&mut self) -> Result<()> {
        self.launch_in(&[])
    }

    /// Starts the process like `launch`, with these environment variables for this start only.
    pub fn launch_in(&mut self, environment: &[(&str, &str)]) -> Result<()> {
        ensure!(!self.is_running()?, "the server in {} is already running", self.data.display());
        let program = Program::from(attached()).args(&self.command).arg(self.config());
        let program = environment.iter().fold(program, |program, (name, value)| program.env(name, value));
        self.process = Some(Running(program.spawn(&self.log_file())?));
        Ok(())
    }

    /// Starts the process and waits until it serves.
    pub fn start(&mut self) -> Result<()> {
        self.launch()?;
        self.wait_serving()
    }

    /// Waits until the server serves clients.
    pub fn wait_serving(&mut self) -> Result<()> {
        let begun = Instant::now();
        while self.mode().is_none() {
            self.expect_running()?;
            ensure!(
                begun.elapsed() < SERVE_LIMIT,
                "a server does not serve after {} s\n{}",
                SERVE_LIMIT.as_secs(),
                self.last_log_lines()
            );
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    pub(crate) fn expect_running(&mut self) -> Result<()> {
        match self.ended()? {
            Some(status) => bail!("a server ended with {status}\n{}", self.last_log_lines()),
            None => Ok(()),
        }
    }

    /// Kills the process, as the loss of its machine would.
    pub fn kill(&mut self) -> Result<()> {
        let process = self.process.as_mut().context("kill a server that was not started")?;
        process.kill().context("kill a server")?;
        process.wait().context("wait for a killed server")?;
        self.process = None;
        Ok(())
    }

    /// Sends SIGTERM and waits for the end of the process.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait_end()
    }

    /// Sends SIGTERM and checks that the process ends without an error.
    pub fn shut_down(&mut self) -> Result<()> {
        let status = self.terminate()?;
        ensure!(status.success(), "a server ended with {status} after SIGTERM\n{}", self.last_log_lines());
        Ok(())
    }

    /// Waits until the process ends by itself.
    pub fn wait_end(&mut self) -> Result<ExitStatus> {
        ensure!(self.process.is_some(), "cannot wait for the end of a server that was not started");
        let begun = Instant::now();
        loop {
            if let Some(status) = self.ended()? {
                return Ok(status);
            }
            ensure!(
                begun.elapsed() < END_LIMIT,
                "a server did not end within {} s\n{}",
                END_LIMIT.as_secs(),
                self.last_log_lines()
            );
            sleep(END_INTERVAL);
        }
    }

    /// The exit status of the last process, if it has ended by itself or was shut down.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        let Some(process) = &mut self.process else { return Ok(None) };
        process.try_wait().context("look for the end of a server")
    }

    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.process.is_some() && self.ended()?.is_none())
    }

    /// Suspends the process. Its connections stay open.
    pub fn pause(&mut self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Resumes a suspended process.
    pub fn resume(&mut self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends a signal to the running process.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        // The kernel may give the number of an ended process to another one.
        self.expect_running()?;
        let process = self.process.as_ref().context("signal a server that was not started")?;
        kill_process(Pid::from_child(process), signal).with_context(|| format!("send {signal:?} to a server"))
    }

    pub fn pid(&self) -> Result<u32> {
        Ok(self.process.as_ref().context("find a server that was not started")?.id())
    }

    /// The mode that the server reports. `None` while it does not serve clients.
    pub fn mode(&self) -> Option<String> {
        self.reported("Mode: ")
    }

    /// The epoch of the server's last zxid. `None` while it does not serve clients.
    pub fn epoch(&self) -> Option<u64> {
        let zxid = self.reported("Zxid: 0x")?;
        Some(u64::from_str_radix(&zxid, 16).ok()? >> 32)
    }

    /// Whether the server reports that it is the leader or the only server.
    pub fn leads(&self) -> bool {
        matches!(self.mode().as_deref(), Some("leader" | "standalone"))
    }

    /// The rest of the line that begins with `name` in the reply to `srvr`.
    fn reported(&self, name: &str) -> Option<String> {
        self.say("srvr").lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned)
    }

    /// The reply to a four-letter command. Empty if there is none, for example before the server listens.
    pub fn say(&self, command: &str) -> String {
        let say = || -> io::Result<String> {
            let mut stream = TcpStream::connect_timeout(&self.address, REPLY_LIMIT)?;
            stream.set_read_timeout(Some(REPLY_LIMIT))?;
            stream.write_all(command.as_bytes())?;
            let mut reply = String::new();
            stream.read_to_string(&mut reply)?;
            Ok(reply)
        };
        say().unwrap_or_default()
    }

    /// The server's log, across all restarts.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Waits until the log contains `text` at least `times` times. A separate thread of the server writes the log, so a
    /// line may appear after the effect that it reports.
    pub fn wait_logged(&self, text: &str, times: usize) -> Result<()> {
        let begun = Instant::now();
        while self.log().matches(text).count() < times {
            ensure!(
                begun.elapsed() < SERVE_LIMIT,
                "a log has {text:?} fewer than {times} times after {} s\n{}",
                SERVE_LIMIT.as_secs(),
                self.last_log_lines()
            );
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// The last lines of the log, with the name of the file.
    pub fn last_log_lines(&self) -> String {
        self.log_end(LAST_LINES)
    }

    fn log_end(&self, count: usize) -> String {
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(count)..].join("\n");
        format!("the end of {}:\n{end}\n", self.log_file().display())
    }

    fn log_file(&self) -> PathBuf {
        self.data.with_extension("log")
    }

    /// The file `zoo.cfg`.
    pub fn config(&self) -> PathBuf {
        self.data.with_extension("cfg")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if panicking() {
            eprintln!("{}", self.log_end(LAST_LINES_IN_PANIC));
        }
    }
}
