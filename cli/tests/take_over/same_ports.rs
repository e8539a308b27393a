//! zkd runs on the machines of ZooKeeper, with its client ports.

use std::fs;
use std::net::TcpListener;
use std::ops::ControlFlow::Continue;

use anyhow::{Result, ensure};
use zke_kit::ports::free_ports;
use zke_kit::wait::wait_for;
use zke_torture::checked_load::CheckedLoad;

use crate::take_over::load::mixed;
use crate::take_over::scene::{Call, LIMIT, Scene, addresses, take_over};

const RESTART: &str = "zke --data-dir /var/lib/zkd restart";
const STATUS: &str = "zkd status --config /var/lib/zkd.cfg";

fn following() -> Result<Scene> {
    let mut scene = Scene::with("")?;
    for at in 0..3 {
        scene.new[at].address = scene.old[at].address;
        // The lines differ only in the port for members.
        let mut parts: Vec<_> = scene.old.lines[at].split(':').collect();
        parts[1] = scene.new.lines[at].split(':').nth(1).unwrap();
        scene.new.lines[at] = parts.join(":");
    }
    // Only ZooKeeper answers on the machine of a server that starts late.
    let command = std::mem::replace(&mut scene.new[2].command, vec!["true".to_owned()]);
    scene.follow("")?;
    scene.new[0].wait_logged("waiting to become a member", 1)?;
    scene.new[2].command = command;
    scene.new[2].launch()?;
    scene.wait_for("phase", "Following").map(|_| scene)
}

fn wait_for_output(scene: &mut Scene, command: &str, code: i32, text: &str) -> Result<()> {
    wait_for(command, LIMIT / 2, || scene.expect(command, code, text).map(Some))
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn the_port_stays_with_zookeeper_through_restarts_and_an_abort() -> Result<()> {
    let mut scene = following()?;
    let load = CheckedLoad::start(addresses(&scene.old), 7)?;
    load.wait_for_writes(20)?;
    scene.expect("zke --data-dir /var/lib/zkd ls /", 5, "has not opened its port")?;
    scene.old[0].kill()?;
    wait_for_output(&mut scene, RESTART, 0, "restarted server.1")?;
    wait_for_output(&mut scene, STATUS, 0, "follows ZooKeeper")?;
    scene.old.start_all()?;

    scene.new[2].kill()?;
    wait_for_output(&mut scene, STATUS, 0, "follows ZooKeeper")?;
    scene.expect(RESTART, 7, "was not restarted")?;
    scene.new[0].kill()?;
    scene.expect(STATUS, 1, "cannot reach the server")?;
    scene.follow("")?;

    let (_, output) = scene.run(&take_over(""), |scene, call| {
        if call == Call::Stop {
            fs::write(scene.file("failing-Tail"), "")?;
        }
        Ok(Continue(()))
    })?;
    ensure!(output.contains("the old servers were started again"));
    fs::remove_file(scene.file("failing-Tail"))?;
    scene.old.wait_serving()?;
    load.wait_for_writes(20)?;

    scene.expect(&take_over(""), 0, "has taken over at")?;
    scene.new.wait_serving()?;
    load.wait_for_writes(20)?;
    load.finish(&addresses(&scene.new)).map(drop)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn a_port_in_use_is_reported_and_tried_again_and_no_zkd_counts_as_zookeeper() -> Result<()> {
    let mut scene = following()?;
    mixed(scene.old[0].address, 1);
    scene.expect(&take_over(""), 0, "has taken over at")?;
    scene.new.wait_serving()?;

    // A zkd that does not serve has the same answer to srvr as ZooKeeper. This one waits for other members.
    scene.new[2].kill()?;
    scene.new[2].lose_disk(3)?;
    let ports = free_ports(6)?;
    let lines = (1..)
        .zip(ports.chunks(2))
        .map(|(n, ports)| format!("server.{n}=127.0.0.1:{}:{}\n", ports[0], ports[1]));
    scene.new[2].configure(&lines.collect::<String>())?;
    scene.new[2].launch()?;
    scene.new[2].wait_logged("waiting to become a member", 1)?;

    scene.new[0].kill()?;
    let other_program = TcpListener::bind(scene.new[0].address)?;
    scene.new[0].launch()?;
    let status = scene.wait_for("problem", "server.1 cannot listen for clients")?;
    ensure!(!status["problem"].to_string().contains("runs again"), "{status}");
    scene.expect(STATUS, 1, "trying again every second")?;
    drop(other_program);
    scene.wait_for("problem", "null")?;
    scene.expect(STATUS, 0, "Mode: ")
}
