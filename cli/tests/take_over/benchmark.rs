//! Measures the lag and the pause with a million znodes. See docs/reference/benchmarks.md.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use zke_kit::java::QUORUM_PEER;
use zke_kit::program::Program;
use zke_test_client::raw::{Raw, same_session, set};

use crate::take_over::load::{fill, session};
use crate::take_over::scene::{LIMIT, Scene, addresses, java, take_over, zkd};

const NODES: usize = 1_000_000;

/// Returns the writes per second.
fn write(servers: &[SocketAddr], options: &str) -> Result<u64> {
    let load = Program::new(zkd().with_file_name("zke-load"))
        .args(["--op=set", "--measure-ms=10000"])
        .args(options.split(' '));
    let output =
        load.args(servers.iter().map(|server| format!("--server={server}"))).within(LIMIT).output()?;
    Ok(serde_json::from_str::<Value>(&output)?["ops_per_s"].as_f64().context("there is no rate")? as u64)
}

#[test]
#[ignore = "a benchmark: see docs/reference/benchmarks.md"]
fn lag_and_pause() -> Result<()> {
    let command = ["java", "-Xmx2g", "-cp", &java("e2e/java")?.class_path(), QUORUM_PEER].map(str::to_owned);
    let mut scene = Scene::of(&command, "preAllocSize=65536")?;
    let old = addresses(&scene.old);
    fill(old[0], NODES);
    let highest = write(&old, "--warm-up-ms=20000")?;
    let begun = Instant::now();
    scene.follow("")?;
    scene.wait_for("phase", "Following")?;
    let copy = begun.elapsed();
    scene.compare(0, "")?;
    println!("copy: {copy:.1?}, full comparison: {:.1?}", begun.elapsed() - copy);

    let (load, mut lags) = (
        thread::spawn(move || write(&old, &format!("--connections=256 --window=1 --rate={}", highest / 2))),
        Vec::new(),
    );
    while !load.is_finished() {
        thread::sleep(Duration::from_millis(200));
        lags.push(scene.status(0)?["follow"]["lagMs"].as_u64().context("the connection was lost")?);
    }
    lags.sort_unstable();
    println!(
        "lag at {} of {highest} writes/s: median {} ms, at most {} ms",
        load.join().unwrap()?,
        lags[lags.len() / 2],
        lags[lags.len() - 1]
    );

    let ((mut client, granted), begun) = (session(scene.old[0].address), Instant::now());
    client.call(set("/f0", "old")).unwrap();
    scene.expect(&take_over(""), 0, "has taken over")?;
    scene.new[0].wait_serving()?;
    let mut client = Raw::dial(scene.new[0].address);
    ensure!(client.ask_session(&same_session(&granted)).session_id == granted.session_id);
    client.call(set("/f0", "new")).unwrap();
    println!("from the start of the command to the session's next write: {:.1?}", begun.elapsed());
    Ok(())
}
