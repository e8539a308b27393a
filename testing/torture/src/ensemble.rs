//! The `zkd` processes of a run, each with its own address, and perhaps its own disk and clock.

use std::fs;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::process::Signal;
use zke_kit::ensemble::Ensemble as Servers;
use zke_kit::program::Program;
use zke_kit::server::{self, Server};
use zke_kit::stall::Stall;

use crate::loop_disk::LoopDisk;
use crate::network::Network;
use crate::rows::Row;
use crate::wall_clock::WallClock;

/// The apply levels of the older and the newer version. A build with the feature `fault` can behave as either.
pub const APPLY_LEVELS: [u32; 2] = [1, 2];

/// The super user, who may change the membership. It is configured as in ZooKeeper.
pub const SUPER: &str = "super:test";
const SUPER_DIGEST: &str = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

pub struct Ensemble {
    pub network: Network,
    servers: Servers,
    zkd: PathBuf,
    /// The disk of each member, if disks can lose power.
    loop_disks: Vec<LoopDisk>,
    /// The clock of each member, if clocks can be changed.
    clocks: Vec<WallClock>,
    /// The first value of the zxid counter in each epoch.
    first_counter: u32,
    /// The size of each member's volume, if it has its own.
    volume_mib: Option<u32>,
}

impl Ensemble {
    /// Starts the members of a row, and returns when all of them serve. Their files are below
    /// `folder`.
    pub fn start(zkd: &Path, folder: &Path, row: &Row, seed: u64) -> Result<Ensemble> {
        let Row { members, lines, loses_power, own_clocks, apply_level, first_counter, .. } = *row;
        let volume_mib = row.volume_mib(seed);
        let network = Network::build(members)?;
        let (mut servers, mut loop_disks, mut clocks) = (Vec::new(), Vec::new(), Vec::new());
        let server_lines = network.server_lines();
        let config = format!(
            "tickTime=1000\nsslQuorum=false\nreconfigEnabled=true\n\
             DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n{lines}{}",
            server_lines.join("\n")
        );
        for member in 0..members {
            let data = folder.join(format!("m{member}"));
            if let Some(mib) = volume_mib {
                mount_volume(&data, mib)?;
            }
            if loses_power {
                loop_disks.push(LoopDisk::make(&data)?);
            }
            if own_clocks {
                clocks.push(WallClock::make(data.with_extension("clock"))?);
            }
            // `install` sets the command.
            let server = Server::new(Vec::new(), &data, network.client_address(member));
            server.number(member + 1)?;
            server.configure(&config)?;
            servers.push(server);
        }
        let (servers, zkd) = (Servers::of(servers, server_lines), zkd.to_owned());
        let mut ensemble = Ensemble { network, servers, zkd, loop_disks, clocks, first_counter, volume_mib };
        (0..members).for_each(|member| ensemble.install(member, apply_level));
        ensemble.start_all()?;
        Ok(ensemble)
    }

    /// The program that all members run.
    pub fn program(&self) -> &Path {
        &self.zkd
    }

    /// The size of each member's volume, if it has its own.
    pub fn volume_mib(&self) -> Option<u32> {
        self.volume_mib
    }

    pub fn others(&self, member: usize) -> Vec<usize> {
        (0..self.len()).filter(|other| *other != member).collect()
    }

    /// Simulates a power loss on the machines of these members, which must not be running.
    pub fn lose_power(&self, members: &[usize]) -> Result<()> {
        members.iter().try_for_each(|member| self.loop_disks[*member].lose_power())
    }

    /// Makes a member run a version that supports apply levels up to this one, or all, from its next start.
    pub fn install(&mut self, member: usize, apply_level: Option<u32>) {
        let mut command = self.network.inside(member).to_vec();
        command.extend(["env".to_owned(), format!("ZKE_FIRST_COUNTER={}", self.first_counter)]);
        command.extend(apply_level.map(|level| format!("ZKE_APPLY_LEVEL={level}")));
        command.extend(self.clocks.get(member).into_iter().flat_map(WallClock::environment));
        command.extend(server::zkd(&self.zkd));
        self.servers[member].command = command;
    }

    /// Sets a member's wall clock ahead of the machine's by this many seconds.
    pub fn set_clock(&self, member: usize, ahead_s: i64) -> Result<()> {
        self.clocks.get(member).context("members of this row have clocks of their own")?.set(ahead_s)
    }

    /// Stalls these members, and returns when the stall is over.
    pub fn stall(&mut self, stall: Stall, members: &[usize]) -> Result<()> {
        stall.cause(&mut self.servers, members, Some(&self.network))
    }

    /// Kills all members at almost the same time.
    pub fn kill_all(&mut self) -> Result<()> {
        for server in self.servers.iter_mut() {
            if server.is_running()? {
                server.signal(Signal::KILL)?;
            }
        }
        self.servers.iter_mut().try_for_each(Server::kill)
    }
}

impl Deref for Ensemble {
    type Target = Servers;

    fn deref(&self) -> &Servers {
        &self.servers
    }
}

impl DerefMut for Ensemble {
    fn deref_mut(&mut self) -> &mut Servers {
        &mut self.servers
    }
}

/// Mounts a volume of this size in memory. It disappears with the namespace.
fn mount_volume(data: &Path, mib: u32) -> Result<()> {
    fs::create_dir_all(data).context("make a disk")?;
    Program::new("mount").args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"]).arg(data).run()
}
