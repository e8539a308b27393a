//! An ensemble whose log is archived, and the comparison of its past trees with replays.

use std::cell::Cell;
use std::fs;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{LogArchive, StatusRequest};
use zke_kit::build::zkd_or;
use zke_kit::process::{Running, attached};
use zke_kit::server::Server;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Response, Stat, Zxid};

use crate::archive::encrypted::KEY;
use crate::archive::program::{Ended, run, serve, text};
use crate::ensemble::Members;

/// The public part of [`KEY`]. Archivers get only this.
const PUBLIC_KEY: &str = "age1yu3h2v066p027pny5hxjxk8fg2k0v20d3etl5xr0qtq2e0zducds9l5u6z";
pub const LIMIT: Duration = Duration::from_secs(120);

pub struct Scene {
    pub members: Members,
    pub temp: TempDir,
    /// The destination, at first a folder, and the variables of its store.
    pub to: String,
    pub variables: Vec<(&'static str, String)>,
    names: Cell<u32>,
}

/// The children of `/load`, and its Stat.
#[derive(Debug, PartialEq)]
pub struct Tree(Vec<String>, Stat);

impl Tree {
    pub fn of(server: &Server) -> Tree {
        let (mut client, _) = Raw::connect(server.address);
        let Ok(Response::Children { mut children }) = client.call(raw::children("/load")) else {
            panic!("/load cannot be listed")
        };
        children.sort();
        Tree(children, raw::stat_of(client.call(raw::exists("/load"))))
    }

    pub fn zxid(&self) -> Zxid {
        self.1.pzxid
    }
}

impl Scene {
    pub fn new(count: usize, settings: &str) -> Scene {
        let (mut members, temp) = (Members::configure(count, settings), TempDir::new().unwrap());
        members.start_all().unwrap();
        Raw::connect(members.client(0)).0.call(raw::create("/load", "", 0)).unwrap();
        fs::write(temp.path().join("secret"), KEY).unwrap();
        fs::write(temp.path().join("public"), PUBLIC_KEY).unwrap();
        let to = text(&temp.path().join("backups")).to_owned();
        Scene { members, temp, to, variables: Vec::new(), names: Cell::new(0) }
    }

    /// The member that clients use. Archivers begin with another one.
    pub fn server(&self) -> &Server {
        self.members.last().unwrap()
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = attached();
        command.arg(zkd_or(env!("CARGO_BIN_EXE_zkd"))).args(arguments).current_dir(&self.temp);
        command.env_clear().envs(self.variables.clone());
        command
    }

    pub fn zkd(&self, arguments: &[&str]) -> Ended {
        run(&mut self.command(arguments))
    }

    pub fn archiver(&self, interval_seconds: u32) -> Command {
        let mut command = self.command(&["archive-log", "--to", &self.to, "--backup-key-file=public"]);
        command.arg(format!("--interval-seconds={interval_seconds}"));
        command.args(self.members.iter().map(|member| format!("--socket={}", member.socket().display())));
        command
    }

    /// Starts an archiver, and waits until the present can be restored.
    pub fn start(&self, archiver: &mut Command) -> Running {
        let (begun_ms, running) = (now_ms(), Running(archiver.spawn().unwrap()));
        self.wait_report("a complete archive", |report| report.complete_ms > begun_ms);
        running
    }

    /// Creates nodes whose names no other call uses, even after a rollback.
    pub fn write(&self, count: usize) -> Tree {
        let (mut client, _) = Raw::connect(self.server().address);
        for _ in 0..count {
            client.call(raw::create(&format!("/load/{}", self.name()), "confidential", 0)).unwrap();
        }
        Tree::of(self.server())
    }

    /// Waits until everything that was written so far can be restored.
    pub fn wait_archived(&self) -> LogArchive {
        let now_ms = now_ms();
        self.wait_report("a complete archive", |report| report.complete_ms > now_ms)
    }

    pub fn wait_report(&self, what: &str, holds: impl Fn(&LogArchive) -> bool) -> LogArchive {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let look = async || {
            let mut member = AdminClient::new(zke_net::local_socket::connect(&self.server().socket()).await?);
            let report = member.status(StatusRequest {}).await?.into_inner().log_archive;
            anyhow::ensure!(report.as_ref().is_some_and(&holds), "the member shows {report:?}");
            Ok(report)
        };
        wait_for(what, LIMIT, || runtime.block_on(look())).unwrap()
    }

    pub fn back_up(&self) -> Value {
        let socket = self.server().socket();
        self.zkd(&["backup", "--socket", text(&socket), "--name", &self.name(), "--to", &self.to]).succeeded()
    }

    /// Returns the lines of `zkd list`.
    pub fn list(&self, flags: &[&str]) -> Vec<Value> {
        let listed = self.zkd(&[&["list", &self.to], flags].concat());
        listed.succeeded_without_artifact();
        listed.stdout.lines().map(|line| line.parse().unwrap()).collect()
    }

    /// Replays into the folder `replays`.
    pub fn replay(&self, until: impl ToString, flags: &[&str]) -> Ended {
        let mut replay =
            self.command(&["replay", &self.to, "--to=replays", "--wait=0", "--backup-key-file=secret"]);
        run(replay.args(["--until", &until.to_string(), "--name", &self.name()]).args(flags))
    }

    pub fn restore(&self, replayed: &Ended, target: &[&str]) {
        let archive = format!("replays/{}", replayed.succeeded()["path"].as_str().unwrap());
        self.zkd(&[&["restore", &archive, "--backup-key-file=secret"], target].concat()).succeeded();
    }

    /// Returns the tree of a server that starts from a replay.
    pub fn tree_of(&self, replayed: &Ended) -> Tree {
        let folder = TempDir::new().unwrap();
        let data = folder.path().join("data");
        self.restore(replayed, &["--data-dir", text(&data)]);
        Tree::of(&serve(&data))
    }

    #[track_caller]
    pub fn expect(&self, until: impl ToString, tree: &Tree) {
        assert_eq!(&self.tree_of(&self.replay(until, &[])), tree);
    }

    fn name(&self) -> String {
        format!("n{}", self.names.replace(self.names.get() + 1))
    }
}

pub fn signal(archiver: &Running, signal: Signal) {
    kill_process(Pid::from_child(archiver), signal).unwrap();
}

pub fn terminate(mut archiver: Running) {
    signal(&archiver, Signal::TERM);
    assert!(wait_for("the end of the archiver", LIMIT, || Ok(archiver.try_wait()?)).unwrap().success());
}

fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}
