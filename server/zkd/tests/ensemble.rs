//! Ensembles of `zkd` processes, usually of three. Only one ensemble runs at a time.

use std::env::temp_dir;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tempfile::TempDir;
use zke_consensus::PeerNode;
use zke_kit::build::zkd_or;
use zke_kit::ensemble::{Ensemble, server_line};
use zke_kit::ports::free_ports;
use zke_kit::server::{self, Server};
use zke_test_client::raw::{Raw, same_session};
use zke_wire::{ConnectResponse, SessionId};

/// Serializes the tests: nine processes of a debug build would slow each other down until elections fail.
static ONE_ENSEMBLE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// The settings of every member. With this tick, the smallest session timeout is 4 s.
const SETTINGS: &str = "tickTime=2000\n";

pub struct Members {
    ensemble: Ensemble,
    /// The lock that serializes the tests. It is released after the processes have ended.
    _turn: MutexGuard<'static, ()>,
}

impl Members {
    /// Starts three members. Returns when all of them serve.
    pub fn start() -> Members {
        Members::start_configured("")
    }

    /// Starts three members with these lines in each configuration.
    pub fn start_configured(lines: &str) -> Members {
        let mut members = Members::configure(3, lines);
        members.start_all().unwrap();
        members
    }

    /// Starts servers with a disk for each, for [`Members::hang_disk`]. Needs root.
    pub fn start_on_own_disks(count: usize, lines: &str) -> Members {
        // There is room for two log segments and a snapshot.
        Members::start_on_disks_of(512, count, lines)
    }

    pub fn start_on_disks_of(mib: u64, count: usize, lines: &str) -> Members {
        let mut members = Members::configure(count, lines);
        (1..).zip(members.iter_mut()).for_each(|(number, server)| give_disk(server, number, mib));
        members.start_all().unwrap();
        members
    }

    pub fn configure(count: usize, lines: &str) -> Members {
        let turn = ONE_ENSEMBLE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
        let zkd = server::zkd(zkd_or(env!("CARGO_BIN_EXE_zkd")));
        let settings = format!("{SETTINGS}{lines}");
        let ensemble = Ensemble::configure(&zkd, count, &settings, &temp_dir()).unwrap();
        ensemble.iter().for_each(|server| server.edit(|text| shorten(&text)).unwrap());
        Members { ensemble, _turn: turn }
    }

    /// Starts a stopped member with the debug build, which has the fault that this variable requests.
    pub fn launch_with_fault(&mut self, member: usize, variable: &str, value: &str) {
        self[member].command = server::zkd(env!("CARGO_BIN_EXE_zkd"));
        self[member].launch_in(&[(variable, value)]).unwrap();
    }

    /// Starts a fourth process that is listed only in its own configuration file. Returns its `server.N` line.
    pub fn start_fourth(&mut self, lines: &str, role: &str) -> String {
        let [peers, elections, client] = free_ports(3).unwrap()[..] else { panic!("three were requested") };
        let own = server_line(4, [peers, elections, client]).replace("participant", role);
        let data = self[0].data().with_file_name("4");
        let mut server = Server::new(self[0].command.clone(), &data, ([127, 0, 0, 1], client).into());
        server.number(4).unwrap();
        let others = shorten(&self.lines.join("\n"));
        server.configure(&format!("{SETTINGS}{lines}{others}{own}")).unwrap();
        server.launch().unwrap();
        self.servers.push(server);
        own
    }

    pub fn client(&self, member: usize) -> SocketAddr {
        self[member].address
    }

    /// Returns the address for other members.
    pub fn peer(&self, member: usize) -> PeerNode {
        let parts: Vec<_> = self.lines[member].split(['=', ':']).collect();
        PeerNode { name: parts[0].to_owned(), address: parts[1..3].join(":") }
    }

    /// Lets every write to a member's disk hang for `seconds`, even if the test ends.
    pub fn hang_disk(&self, member: usize, seconds: u32) -> Child {
        Command::new("nsenter")
            .arg("--mount")
            .arg(format!("--target={}", self[member].pid().unwrap()))
            .args(["sh", "-c", "fsfreeze --freeze \"$1\" && sleep \"$2\"; fsfreeze --unfreeze \"$1\"", "sh"])
            .arg(self[member].data())
            .arg(seconds.to_string())
            .spawn()
            .unwrap()
    }

    /// Reconnects a session to a member, as soon as the member serves.
    pub fn resume_session(&mut self, member: usize, granted: &ConnectResponse) -> Raw {
        self[member].wait_serving().unwrap();
        let mut raw = Raw::dial(self.client(member));
        let again = raw.ask_session(&same_session(granted));
        assert_ne!(again.session_id, SessionId::NONE, "the session has expired");
        raw
    }
}

impl Deref for Members {
    type Target = Ensemble;

    fn deref(&self) -> &Ensemble {
        &self.ensemble
    }
}

impl DerefMut for Members {
    fn deref_mut(&mut self) -> &mut Ensemble {
        &mut self.ensemble
    }
}

/// Removes the roles and the clients' ports from `server.N` lines, as in files for ZooKeeper 3.4.
fn shorten(text: &str) -> String {
    text.lines().flat_map(|line| [line.split(":participant").next().unwrap(), "\n"]).collect()
}

/// Gives a server its own file system, which contains its number. Only the process sees the file system,
/// which is unmounted when the process ends.
fn give_disk(server: &mut Server, number: usize, mib: u64) {
    let image = server.data().with_extension("img");
    let seed = TempDir::new().unwrap();
    fs::write(seed.path().join("myid"), number.to_string()).unwrap();
    File::create(&image).unwrap().set_len(mib << 20).unwrap();
    let made = Command::new("mkfs.ext4").args(["-q", "-d"]).arg(seed.path()).arg(&image).status().unwrap();
    assert!(made.success());
    // The shell becomes the server, so its process id is the one to signal.
    let mount = "mount -o loop \"$1\" \"$2\" && shift 2 && exec \"$@\"";
    let (image, data) = (image.display().to_string(), server.data().display().to_string());
    let before = ["unshare", "--mount", "--propagation", "private", "sh", "-c", mount, "sh", &image, &data];
    server.command.splice(0..0, before.map(str::to_owned));
}
