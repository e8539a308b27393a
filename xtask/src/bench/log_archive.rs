//! Measures the log archive of three members in SeaweedFS: its lag and its cost under a steady load, and replays of a
//! log and of its first tenth.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use zke_bench_results::Measurement;
use zke_kit::ensemble::Ensemble;
use zke_kit::packages::install_programs;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::stores::Store;
use zke_kit::wait::wait_for;

use super::large_state::status_mib;
use super::table::{aligned, number};
use super::{LOAD_LIMIT, SETTINGS, run_generator};
use crate::servers::{self, Product, Programs};

/// A key only for tests.
const KEY: &str = "AGE-SECRET-KEY-18PZQHW0W92XW808Q3UHUKWDSVRUR7J6AUSYE9LZ8P76YHK2TYPJQS0ESC0";
const STEADY: &str = "--rate 5000 --connections 48 --window 1";
const FLOOD: &str = "--connections 16 --window 64";
/// The time of the steady load with the archiver: more than two of its intervals. Without it, half of this is measured
/// before and half after. The flood that makes the log long also takes half.
const DEFAULT_SECONDS: u32 = 70;
/// The time between two listings, by which the lag is overstated.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

struct Scene<'a> {
    binaries: &'a Path,
    zkd: &'a Path,
    folder: &'a Path,
    servers: Ensemble,
    store: Store,
}

/// Returns a table of the results.
pub fn run(
    binaries: &Path,
    programs: &Programs,
    folder: &Path,
    seconds: Option<u32>,
    progress: &Progress,
) -> Result<String> {
    install_programs(&[("time", "time")], progress)?;
    fs::write(folder.join("key"), KEY)?;
    let (store, servers) = (Store::s3()?, servers::start(Product::Zkd, 3, programs, &SETTINGS, folder)?);
    let scene = Scene { binaries, zkd: &programs.zkd, folder, servers, store };
    let time = Duration::from_secs(seconds.unwrap_or(DEFAULT_SECONDS).into());
    let (before, _) = progress.step("write without the archiver", |_| scene.load(STEADY, time / 2))?;

    let archiver = scene.zkd(Program::from(attached())).args(["archive-log", "--to", &scene.store.url("zk")]);
    let archiver =
        Running(archiver.arg("--socket").arg(scene.servers[0].socket()).spawn(&folder.join("archiver.log"))?);
    wait_for("the first backup", LOAD_LIMIT, || scene.period())?;
    let (steady, lag_s) = progress.step("write with the archiver", |_| scene.load(STEADY, time))?;
    let memory_mib = status_mib(archiver.id(), "VmHWM:")?;
    let (flood, flood_lag_s) = progress.step("write at full speed", |_| scene.load(FLOOD, time / 2))?;
    let flood_memory_mib = status_mib(archiver.id(), "VmHWM:")?;
    stop(archiver)?;

    let (after, _) = progress.step("write without the archiver again", |_| scene.load(STEADY, time / 2))?;
    let cpu_us = f64::midpoint(before.server_cpu_us_per_op, after.server_cpu_us_per_op);
    let mut table = vec![["log archive", "measured"].map(str::to_owned).to_vec()];
    let mut add = |name: &str, value| table.push(vec![name.to_owned(), number(value)]);
    add("steady load: writes/s", steady.ops_per_s);
    add("steady load: longest lag, s", lag_s);
    add("steady load: peak memory of the archiver, MiB", memory_mib);
    add("members' CPU before the archiver, µs/write", before.server_cpu_us_per_op);
    add("members' CPU with the archiver, µs/write", steady.server_cpu_us_per_op);
    add("members' CPU after the archiver, µs/write", after.server_cpu_us_per_op);
    add("members' additional CPU, %", 100.0 * (steady.server_cpu_us_per_op / cpu_us - 1.0));
    add("full speed: writes/s", flood.ops_per_s);
    add("full speed: longest lag, s", flood_lag_s);
    add("full speed: peak memory of the archiver, MiB", flood_memory_mib);
    for (name, divisor) in [("replay of a tenth", 10), ("replay of all", 1)] {
        let [writes, seconds, memory_mib] = progress.step(name, |_| scene.replay(divisor))?;
        for (unit, value) in
            [("writes", writes), ("s", seconds), ("writes/s", writes / seconds), ("peak MiB", memory_mib)]
        {
            add(&format!("{name}: {unit}"), value);
        }
    }
    Ok(aligned(&table))
}

impl Scene<'_> {
    /// Lets `wrapper` run zkd with the keys.
    fn zkd(&self, wrapper: Program) -> Program {
        let zkd =
            wrapper.arg(self.zkd).env("ZKE_BACKUP_KEY_FILE", self.folder.join("key")).within(LOAD_LIMIT);
        self.store.variables().into_iter().fold(zkd, |zkd, (name, value)| zkd.env(name, value))
    }

    fn period(&self) -> Result<Option<Value>> {
        let listed = self
            .zkd(Program::from(attached()))
            .args(["list", "--periods", &self.store.url("zk")])
            .output()?;
        ensure!(listed.lines().count() <= 1, "the archive has a gap:\n{listed}");
        Ok(listed.lines().next().map(str::parse).transpose()?)
    }

    /// Writes for this time. Also returns the highest age of the archive's end, in seconds.
    fn load(&self, words: &str, time: Duration) -> Result<(Measurement, f64)> {
        let words = format!("--op set {words} --measure-ms {}", time.as_millis());
        let (binaries, servers, words) =
            (self.binaries, &self.servers[..], words.split(' ').map(str::to_owned));
        thread::scope(|scope| {
            let load =
                scope.spawn(|| run_generator::<Measurement>(binaries, servers, words, LOAD_LIMIT + time));
            let mut lag_s: f64 = 0.0;
            while !load.is_finished() {
                let until_ms = self.period()?.and_then(|period| period["untilMs"].as_f64());
                thread::sleep(POLL_INTERVAL);
                let now_s = UNIX_EPOCH.elapsed()?.as_secs_f64();
                lag_s = lag_s.max(until_ms.map_or(0.0, |ms| now_s - ms / 1e3));
            }
            let measured = load.join().map_err(|_| anyhow!("the thread of the load failed"))??;
            ensure!(measured.errors == 0, "the load failed: {}", measured.first_error.unwrap_or_default());
            Ok((measured, lag_s))
        })
    }

    /// Replays a part of the period. Returns the writes, the seconds of the whole command, and its peak memory in MiB.
    fn replay(&self, divisor: u64) -> Result<[f64; 3]> {
        let period = self.period()?.context("nothing was archived")?;
        let zxid = |field: &str| {
            u64::from_str_radix(period[field].as_str().unwrap_or_default().trim_start_matches("0x"), 16)
        };
        let (from, until) = (zxid("fromZxid")?, zxid("untilZxid")?);
        ensure!(
            from >> 32 == until >> 32,
            "there was an election, so the zxids do not count the writes: run this again"
        );
        let (writes, peak) = ((until - from) / divisor, self.folder.join("peak"));
        let replay = self.zkd(Program::new("time").args(["--format=%M", "--output"]).arg(&peak));
        let flags = [format!("--until={:#x}", from + writes), format!("--name=part-{divisor}")];
        let begun = Instant::now();
        replay.args(["replay", &self.store.url("zk")]).args(flags).run()?;
        Ok([
            writes as f64,
            begun.elapsed().as_secs_f64(),
            fs::read_to_string(peak)?.trim().parse::<f64>()? / 1_024.0,
        ])
    }
}

fn stop(mut archiver: Running) -> Result<()> {
    kill_process(Pid::from_child(&archiver), Signal::TERM)?;
    ensure!(archiver.wait()?.success(), "the archiver has not stored its last chunk");
    Ok(())
}
