//! The start and the end.

use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::{fs, io, thread};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;
use zke_kit::process::Running;
use zke_kit::wait::{wait_for, wait_until};
use zke_test_client::raw::{self, Raw};

use super::{Dev, LIMIT, command, exchange};

#[test]
fn twenty_run_at_once_on_little_disk() {
    let starts = [(); 20].map(|()| thread::spawn(|| Dev::start(&mut command(&[]))));
    for dev in &starts.map(|start| start.join().unwrap()) {
        Raw::connect(dev.host(0)).0.call(raw::create("/only-here", "", 0)).unwrap();
        let files = fs::read_dir(dev.printed["members"][0]["directory"].as_str().unwrap()).unwrap();
        let bytes: u64 = files.flatten().flat_map(|file| file.metadata()).map(|file| file.len()).sum();
        assert!((1 << 20..20 << 20).contains(&bytes), "{bytes}");
    }
}

#[test]
fn every_end_removes_the_members_and_only_their_directory() {
    let folder = TempDir::new().unwrap();
    let parent = folder.path().join("a long \\ näme ".repeat(10));
    fs::create_dir_all(parent.join("zkd-dev-mine")).unwrap();
    let is_clean =
        || fs::read_dir(&parent).unwrap().map(|file| file.unwrap().file_name()).eq(["zkd-dev-mine"]);
    for end in ["stdin", "term", "ctrl-c", "kill", "kill the group", "kill without members"] {
        let mut dev = Dev::start(command(&[]).env("TMPDIR", &parent).process_group(0));
        assert!(!is_clean());
        let pid = Pid::from_child(&dev.process);
        if end == "kill without members" {
            dev.cause("/members/1/kill");
        }
        match end {
            "stdin" => drop(dev.process.stdin.take()),
            "term" => kill_process(pid, Signal::TERM).unwrap(),
            "ctrl-c" => kill_process_group(pid, Signal::INT).unwrap(),
            "kill the group" => kill_process_group(pid, Signal::KILL).unwrap(),
            _ => kill_process(pid, Signal::KILL).unwrap(),
        }
        let status = wait_for(end, LIMIT, || Ok(dev.process.try_wait()?)).unwrap();
        assert!(end.starts_with("kill") || status.success() && is_clean(), "{end}: {status}");
        wait_until(end, LIMIT, || is_clean() && TcpStream::connect(dev.host(0)).is_err()).unwrap();
    }
}

#[test]
fn settings_come_from_options_and_not_from_the_environment() {
    let real = TempDir::new().unwrap();
    let port = zke_kit::ports::free_ports(1).unwrap()[0];
    let mut command = command(&["-DtickTime=700", "--port", &port.to_string()]);
    command.envs([("ZKD_DATADIR", real.path()), ("ZOO_DATA_DIR", real.path())]);
    let dev = Dev::start(command.envs([("ZKD_TICKTIME", "900"), ("ZOO_MY_ID", "5"), ("POD_NAME", "zk-0")]));
    assert_eq!(dev.host(0).port(), port);
    assert!(exchange(dev.host(0), "conf").contains("tickTime=700\n"));
    assert_eq!(fs::read_dir(&real).unwrap().count(), 0);
}

#[test]
fn a_failed_start_says_why_and_leaves_nothing() {
    let (folder, taken) = (TempDir::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = taken.local_addr().unwrap().port();
    for (argument, advice) in [
        ("-DdataDir=.", "--temp-dir"),
        ("-DtickTime=soon", "whole number"),
        ("--temp-dir=missing", "cannot create a directory"),
        (&format!("--port={port}"), "check --listen and --port"),
        (&format!("--control-port={port}"), "another --control-port"),
    ] {
        let mut command = command(&[argument]);
        command.current_dir(&folder).env("TMPDIR", folder.path()).stderr(Stdio::piped());
        let mut process = Running(command.spawn().unwrap());
        let status = wait_for(argument, LIMIT, || Ok(process.try_wait()?)).unwrap();
        let error = io::read_to_string(process.stderr.take().unwrap()).unwrap();
        assert!(status.code() == Some(1) && error.contains(advice), "{argument}: {error}");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    }
}

#[test]
fn input_that_is_closed_from_the_start_ends_it_with_a_message() {
    let output = command(&["--members=3"]).stdin(Stdio::null()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("the end of standard input"), "{output:?}");
}
