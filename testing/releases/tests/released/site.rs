//! Servers on fixed ports, whose data directories can be packed into a fixture and opened from it.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};
use zke_admin::v1::admin_client::AdminClient;
use zke_kit::checkout::{cache, lock};
use zke_kit::ensemble::{Ensemble, server_line};
use zke_kit::program::Program;
use zke_kit::server::{self, SERVE_LIMIT, Server};
use zke_test_client::raw;

use crate::answers::{self, SESSION_TIMEOUT_MS, Session, call, log_in};
use crate::content::ROOTS;

const DIRECTORIES: &str = "data.tar.gz";
pub const SESSIONS: &str = "sessions.json";

/// More log entries than one subtree needs.
const SNAP_COUNT: usize = 150;
/// The ports are fixed, because the stored membership contains them. They are below those of `free_ports`.
const FIRST_PORT: u16 = 9_730;

/// The data directories `1`, `2`, … are in one folder.
pub struct Site {
    pub servers: Ensemble,
    pub folder: TempDir,
    zkd: PathBuf,
    /// The number of servers, from the first one, that take snapshots.
    with_snapshots: usize,
    /// The lock for the ports. It is the last field, so that it is released after the servers have ended.
    _ports: File,
}

/// The ports of a server for other servers, for elections and for clients.
pub fn ports(number: u16) -> [u16; 3] {
    [0, 1, 2].map(|offset| FIRST_PORT + 3 * (number - 1) + offset)
}

pub fn address(number: u16) -> SocketAddr {
    ([127, 0, 0, 1], ports(number)[2]).into()
}

impl Site {
    pub fn configure(zkd: &Path, count: u16, settings: &str) -> Result<Self> {
        let (_ports, folder) = (lock(&cache()?.join("fixture-ports.lock"))?, TempDir::new()?);
        let members = (1..=count).filter(|_| count > 1);
        let lines: Vec<_> = members.map(|number| server_line(number.into(), ports(number))).collect();
        let settings = format!(
            "snapCount={SNAP_COUNT}\nznode.container.checkIntervalMs=50\n\
             minSessionTimeout=10000\nmaxSessionTimeout={SESSION_TIMEOUT_MS}\n{settings}\n{}",
            lines.join("\n")
        );
        let servers = (1..=count).map(|number| {
            let server =
                Server::new(server::zkd(zkd), &folder.path().join(number.to_string()), address(number));
            server.configure(&settings).map(|()| server)
        });
        let servers = Ensemble::of(servers.collect::<Result<_>>()?, lines);
        Ok(Self { servers, folder, zkd: zkd.to_owned(), with_snapshots: count.into(), _ports })
    }

    /// Configures three servers, of which the last takes no snapshots. One fixture then has the same state both in a
    /// snapshot and as log entries.
    pub fn with_a_whole_log(zkd: &Path, settings: &str) -> Result<Self> {
        let site = Self::configure(zkd, 3, settings)?;
        site.servers[2].edit(|text| text.replace(&format!("snapCount={SNAP_COUNT}\n"), ""))?;
        Ok(Self { with_snapshots: 2, ..site })
    }

    /// Starts the servers with empty directories, and does not wait for them.
    pub fn launch_empty(&mut self) -> Result<()> {
        self.servers.iter().zip(1..).try_for_each(|(server, number)| server.number(number))?;
        self.servers.iter_mut().try_for_each(Server::launch)
    }

    /// Starts the servers with the directories of a fixture, and does not wait for them.
    pub fn launch(mut self, fixture: &Path) -> Result<Self> {
        let tar = Program::new("tar").directory(self.folder.path());
        tar.args(["--no-same-owner", "-xzf"]).arg(fixture.join(DIRECTORIES)).run()?;
        self.servers.iter_mut().try_for_each(Server::launch)?;
        Ok(self)
    }

    /// Like [`Self::launch`], but returns when all servers serve.
    pub fn open(self, fixture: &Path) -> Result<Self> {
        let mut site = self.launch(fixture)?;
        site.servers.wait_serving().map(|_| site)
    }

    pub fn kill(&mut self) -> Result<()> {
        self.servers.iter_mut().try_for_each(Server::kill)
    }

    /// Stores all directories, whose servers must have ended, and the sessions that a test tries to resume.
    pub fn pack(&self, fixture: &Path, sessions: &[Session]) -> Result<()> {
        fs::write(fixture.join(SESSIONS), serde_json::to_string(sessions)? + "\n")?;
        // A segment has 64 MiB, nearly all of them zeros. As holes, they need no space in the archive.
        let sparse = TempDir::new()?;
        let directories =
            fs::read_dir(&self.folder)?.flatten().map(|entry| entry.path()).filter(|path| path.is_dir());
        Program::new("cp")
            .args(["--archive", "--sparse=always"])
            .args(directories)
            .arg(sparse.path())
            .run()?;
        let tar = Program::new("tar").directory(sparse.path());
        let tar = tar.args(["--sparse", "--sort=name", "--owner=0", "--group=0", "--exclude=admin.sock"]);
        tar.arg("-czf").arg(fixture.join(DIRECTORIES)).arg(".").run()
    }

    /// A command of zkd that runs in the site's folder.
    pub fn zkd(&self, command: &str) -> Program {
        Program::new(&self.zkd).directory(self.folder.path()).arg(command)
    }

    /// Runs a command of zkd that must succeed, and returns its report.
    pub fn report(&self, command: Program) -> Result<Value> {
        let file = self.folder.path().join("report");
        command.arg("--report").arg(&file).run()?;
        Ok(serde_json::from_slice(&fs::read(file)?)?)
    }

    /// Reads the tree, which must be the same on all servers.
    pub fn tree(&self) -> Result<Vec<String>> {
        let lines = answers::tree(self.servers[0].address)?;
        for other in self.servers.iter().skip(1) {
            ensure!(
                answers::tree(other.address)? == lines,
                "{} differs from the first server",
                other.address
            );
        }
        Ok(lines)
    }

    /// See [`answers::behaviour`].
    pub fn behaviour(&self, fixture: &Path) -> Result<Vec<String>> {
        answers::behaviour(self.servers[0].address, &sessions(fixture)?)
    }

    /// The tree, and then the behaviour.
    pub fn answers(&self, fixture: &Path) -> Result<Vec<String>> {
        Ok([self.tree()?, self.behaviour(fixture)?].concat())
    }

    /// Writes to `server` until the site's servers have new snapshots. Returns these snapshots.
    pub fn write_until_snapshot(&self, server: SocketAddr) -> Result<Vec<Option<PathBuf>>> {
        let (mut client, _) = log_in(server)?;
        let before = self.snapshots()?;
        for _ in 0..100 * SNAP_COUNT {
            call(&mut client, raw::set(ROOTS[0], ""))?;
            let now = self.snapshots()?;
            if now.iter().zip(&before).all(|(now, before)| now != before) {
                return Ok(now);
            }
        }
        bail!("a server takes no snapshot\n{}", self.servers.last_log_lines())
    }

    /// The newest complete snapshot of each server that takes them.
    pub fn snapshots(&self) -> Result<Vec<Option<PathBuf>>> {
        let newest = |server: &Server| {
            let files = fs::read_dir(server.data())?.flatten().map(|file| PathBuf::from(file.file_name()));
            let snapshots = files.filter(|name| name.to_string_lossy().starts_with("snapshot-"));
            Ok(snapshots.filter(|name| name.extension().is_none()).max())
        };
        self.servers[..self.with_snapshots].iter().map(newest).collect()
    }
}

/// Calls the admin API of a server.
pub fn with_admin<T>(
    server: &Server,
    call: impl AsyncFnOnce(&mut AdminClient<Channel>) -> Result<T>,
) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let endpoint =
            Endpoint::from_shared(format!("unix:{}", server.socket().display()))?.timeout(SERVE_LIMIT);
        call(&mut AdminClient::new(endpoint.connect().await?)).await
    })
}

pub fn sessions(fixture: &Path) -> Result<Vec<Session>> {
    serde_json::from_slice(&fs::read(fixture.join(SESSIONS))?).context("read the sessions of a fixture")
}
