//! Several servers on this machine that form an ensemble. A test can stop and start each of them.

use std::env;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::ports::free_ports;
use crate::server::{POLL_INTERVAL, SERVE_LIMIT, Server};

/// The servers of an ensemble, indexed from 0. `server.1` has index 0.
#[derive(Debug)]
pub struct Ensemble {
    pub servers: Vec<Server>,
    /// The initial `server.N` lines.
    pub lines: Vec<String>,
    /// The folder of the servers. It is deleted after they have ended.
    _folder: Option<TempDir>,
}

impl Ensemble {
    /// Starts three servers with these settings in each `zoo.cfg`. Returns when all of them serve.
    pub fn start(command: &[String], settings: &str) -> Result<Self> {
        let mut ensemble = Self::configure(command, 3, settings, &env::temp_dir())?;
        ensemble.start_all()?;
        Ok(ensemble)
    }

    /// Configures servers on free ports of loopback, with these settings in each `zoo.cfg`, and
    /// starts nothing. Their files are in a new folder in `place`, which is deleted with this value.
    pub fn configure(command: &[String], count: usize, settings: &str, place: &Path) -> Result<Self> {
        let folder = TempDir::new_in(place).context("create a folder for servers")?;
        let ports = free_ports(3 * count)?;
        let (ports, _) = ports.as_chunks::<3>();
        let lines: Vec<_> = (1..).zip(ports).map(|(number, ports)| server_line(number, *ports)).collect();
        // ZooKeeper runs a single server without a list of members.
        let members = if count == 1 { String::new() } else { lines.join("\n") };
        let mut servers = Vec::with_capacity(count);
        for (number, [.., client]) in (1_usize..).zip(ports) {
            let address = ([127, 0, 0, 1], *client).into();
            let server = Server::new(command.to_vec(), &folder.path().join(number.to_string()), address);
            server.number(number)?;
            server.configure(&format!("{settings}\n{members}"))?;
            servers.push(server);
        }
        Ok(Self { servers, lines, _folder: Some(folder) })
    }

    /// An ensemble of servers that the caller has configured with these `server.N` lines.
    pub fn of(servers: Vec<Server>, lines: Vec<String>) -> Self {
        Self { servers, lines, _folder: None }
    }

    /// Starts all servers that are not running. Returns the leader when all of them serve.
    pub fn start_all(&mut self) -> Result<usize> {
        for server in &mut self.servers {
            if !server.is_running()? {
                server.launch()?;
            }
        }
        self.wait_serving()
    }

    /// Waits until all servers serve and one of them leads. Returns the leader.
    pub fn wait_serving(&mut self) -> Result<usize> {
        let begun = Instant::now();
        loop {
            for server in &mut self.servers {
                server.expect_running()?;
            }
            if self.servers.iter().all(|server| server.mode().is_some())
                && let Some(leader) = self.servers.iter().position(Server::leads)
            {
                return Ok(leader);
            }
            ensure!(
                begun.elapsed() < SERVE_LIMIT,
                "not all servers serve after {} s\n{}",
                SERVE_LIMIT.as_secs(),
                self.last_log_lines()
            );
            sleep(POLL_INTERVAL);
        }
    }

    /// Waits until a server reports that it leads, and returns it.
    pub fn leader(&self) -> Result<usize> {
        let begun = Instant::now();
        loop {
            if let Some(leader) = self.servers.iter().position(Server::leads) {
                return Ok(leader);
            }
            ensure!(begun.elapsed() < SERVE_LIMIT, "there is no leader\n{}", self.last_log_lines());
            sleep(POLL_INTERVAL);
        }
    }

    /// The connection string for clients.
    pub fn hosts(&self) -> String {
        let addresses: Vec<_> = self.servers.iter().map(|server| server.address.to_string()).collect();
        addresses.join(",")
    }

    /// The last lines of all logs.
    pub fn last_log_lines(&self) -> String {
        self.servers.iter().map(Server::last_log_lines).collect()
    }
}

impl Deref for Ensemble {
    type Target = [Server];

    fn deref(&self) -> &[Server] {
        &self.servers
    }
}

impl DerefMut for Ensemble {
    fn deref_mut(&mut self) -> &mut [Server] {
        &mut self.servers
    }
}

/// A `server.N` line as in `zoo.cfg` and `reconfig`, with the ports for other servers, for
/// elections and for clients.
pub fn server_line(number: usize, [peers, elections, clients]: [u16; 3]) -> String {
    format!("server.{number}=127.0.0.1:{peers}:{elections}:participant;127.0.0.1:{clients}")
}
