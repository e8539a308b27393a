//! Measures a backup to a bucket and its restore in place. See docs/reference/benchmarks.md.
//!
//! `ZKE_ZNODES` selects one size, and `ZKE_ROUNDS` sets the number of rounds. `ZKE_UNENCRYPTED` is for the programs of
//! `cargo xtask up`, whose cipher is not optimised.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, Result, anyhow};
use serde_json::json;
use zke_e2e::cgroup::processes;
use zke_e2e::ensemble::{Ensemble, manifest};
use zke_e2e::image::Image;
use zke_e2e::network::HOST;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::program::Program;
use zke_kit::stores::{SECRET_KEY, Store};

use crate::restore::buckets::{destination, encryption};
use crate::restore::phases::{self, PHASES};
use crate::restore::reader::Reader;
use crate::restore::{backup, expect, restore, zke};

const REPOSITORY: &str = "benchmark.example/zkd";
const ROUNDS: usize = 3;

#[test]
#[ignore = "a benchmark, which needs the local cluster and ZKE_BINARIES"]
fn backup_and_restore() -> Result<()> {
    let binaries =
        env::var("ZKE_BINARIES").context("set ZKE_BINARIES to the folder with zkd and zke-load")?;
    let phases = PHASES.map(|(name, _)| name).join(" | ");
    println!(
        "| znodes | backup, s | peak memory of its Job, MiB | restore, s | clients wait, s | {phases} | reconnect |"
    );
    let sizes = match env::var("ZKE_ZNODES") {
        Ok(nodes) => vec![nodes.parse()?],
        Err(_) => vec![100_000, 1_000_000],
    };
    sizes.into_iter().try_for_each(|nodes| measure(Path::new(&binaries), nodes))
}

fn measure(binaries: &Path, nodes: u32) -> Result<()> {
    let rules = Rules::default().member_mib(6144).room_for(1, 2048);
    let scenario = Scenario::under("restore-benchmark", rules)?;
    scenario.cluster.import(&image(binaries)?)?;
    let store = Store::s3_on(HOST)?;
    let mut destination = destination(&scenario, &store, "keys", SECRET_KEY)?;
    if env::var_os("ZKE_UNENCRYPTED").is_none() {
        destination["encryption"] = encryption(&scenario, "key")?;
    }
    let mut large = manifest("zk", 3);
    large["spec"]["image"] = json!({"repository": REPOSITORY});
    large["spec"]["storage"]["size"] = json!("8Gi");
    let ensemble = Ensemble::of_manifest(&scenario, &large)?;
    let fill = format!("--op fill --keys {nodes} --bytes 1024 --server {}", ensemble.service_address()?);
    Program::new(binaries.join("zke-load")).args(fill.split(' ')).within(Duration::from_secs(900)).run()?;
    let tree = zke(&scenario, "ls /")?.lines().collect::<Vec<_>>().join(",");
    let mut reader = Reader::start(&scenario, &ensemble)?;
    reader.sees_next(&tree)?;

    let mut rounds = Vec::new();
    for round in 0..env::var("ZKE_ROUNDS").map_or(Ok(ROUNDS), |rounds| rounds.parse())? {
        ensemble.wait_until_ready()?;
        let (name, begun) = (format!("round-{round}"), Instant::now());
        let job = thread::spawn(peak_mib_of_next_backup);
        expect(&scenario, &backup(&name, &destination), "Succeeded")?;
        let (backup_s, begun) = (begun.elapsed().as_secs_f64(), Instant::now());
        let peak_mib = job.join().map_err(|_| anyhow!("the thread that measures memory failed"))??;
        expect(&scenario, &restore(&scenario, &name, json!({"backupRef": {"name": name}}))?, "Succeeded")?;
        let (restore_s, wait_s) = (begun.elapsed().as_secs_f64(), reader.sees_next(&tree)?);
        let phases = phases::of_last_restore(&scenario)?;
        let reconnect_s = wait_s - phases.iter().sum::<f64>();
        rounds.push([&[backup_s, peak_mib, restore_s, wait_s], &phases[..], &[reconnect_s]].concat());
        println!("round {round}: {:.1?}", rounds[round]);
    }
    let medians = (0..rounds.first().map_or(0, Vec::len)).map(|column| {
        rounds.sort_by(|one, other| one[column].total_cmp(&other[column]));
        format!("{:.1}", rounds[rounds.len() / 2][column])
    });
    println!("| {nodes} | {} |", medians.collect::<Vec<_>>().join(" | "));
    Ok(())
}

fn image(binaries: &Path) -> Result<Image> {
    let zkd = binaries.join("zkd");
    let image = Image::of_program(&format!("{REPOSITORY}:{}", env!("CARGO_PKG_VERSION")), &zkd)?;
    image.libraries_of(&zkd)
}

/// Waits for a process `zkd backup`, and returns its peak of resident memory when it has ended.
fn peak_mib_of_next_backup() -> Result<f64> {
    let mut peak_kib = None;
    loop {
        let now_kib = processes("zkd")?.into_iter().find_map(|pid| {
            let read = |file: &str| fs::read_to_string(format!("/proc/{}/{file}", pid.as_raw_nonzero())).ok();
            read("cmdline").filter(|line| line.contains("\0backup\0"))?;
            read("status")?.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<f64>().ok()
        });
        if let (Some(kib), None) = (peak_kib, now_kib) {
            return Ok(kib / 1_024.0);
        }
        peak_kib = now_kib;
        thread::sleep(Duration::from_millis(100));
    }
}
