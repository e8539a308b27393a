//! `cargo xtask search`: looks for new faults, with inputs that no earlier run has tried. Scheduled workflows run it.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use clap::Subcommand;
use serde_json::Value;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::python;

/// The distance between the first seeds of two days. No run has more seeds.
const SEEDS_PER_DAY: u64 = 10_000;
/// Time limit for a build with its run: the most that a job on GitHub gets.
const LIMIT: Duration = Duration::from_secs(6 * 3_600);
/// The instrumentation that libFuzzer needs. It works with stable Rust, because our code needs no sanitizer.
const FUZZ_FLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

#[derive(Subcommand, Debug)]
pub enum Search {
    /// Run each random scenario of the simulation, from a seed that depends on the date.
    Seeds {
        /// The first seed [default: 10,000 times the number of days since 1970]
        #[arg(long)]
        first: Option<u64>,
        /// The number of seeds for each scenario.
        #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=SEEDS_PER_DAY))]
        count: u64,
    },
    /// Run the fuzzers. An input that fails is stored in fuzz/artifacts.
    Fuzz {
        /// The time for each target.
        #[arg(long, default_value_t = 180, value_parser = clap::value_parser!(u64).range(1..=3_600))]
        seconds: u64,
        /// The targets [default: all]
        targets: Vec<String>,
    },
    /// Look up the dependencies in RustSec's advisories, which are downloaded from GitHub.
    Advisories,
}

pub fn run(checkout: &Checkout, search: Search, progress: &Progress) -> Result<()> {
    match search {
        Search::Seeds { first, count } => {
            let today = first_seed(UNIX_EPOCH.elapsed().context("read the date")?);
            seeds(checkout, first.unwrap_or(today), count, progress)
        }
        Search::Fuzz { seconds, targets } => fuzz(checkout, targets, seconds, progress),
        Search::Advisories => advisories(checkout, progress),
    }
}

fn advisories(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let deny = Program::new(python::cargo_deny(progress)?).args(["check", "advisories"]);
    ensure!(
        deny.directory(checkout.root()).within(LIMIT).shown()?,
        "the check for advisories has failed; update each crate that is named above, or give a reason to ignore its \
         advisory in deny.toml"
    );
    Ok(())
}

fn first_seed(since_1970: Duration) -> u64 {
    since_1970.as_secs() / 86_400 * SEEDS_PER_DAY
}

fn seeds(checkout: &Checkout, first: u64, count: u64, progress: &Progress) -> Result<()> {
    let again = format!("cargo xtask search seeds --first {first} --count {count}");
    progress.say(&format!("The first seed is {first}. To repeat this run: {again}"));
    let test = cargo(checkout)
        .args(["test", "--locked", "--profile=seeds", "--package=zke-sim", "--test=sim", "random::no_seed"])
        .env("ZKE_SIM_FIRST", first.to_string())
        .env("ZKE_SIM_SEEDS", count.to_string());
    ensure!(test.within(LIMIT).shown()?, "the simulation has failed; to repeat it: {again}");
    Ok(())
}

fn fuzz(checkout: &Checkout, mut targets: Vec<String>, seconds: u64, progress: &Progress) -> Result<()> {
    let all = all_targets(checkout)?;
    if let Some(unknown) = targets.iter().find(|target| !all.contains(target)) {
        bail!("there is no fuzz target {unknown}: use one of {}", all.join(", "));
    }
    if targets.is_empty() {
        targets = all;
    }
    install_programs(&[("c++", "g++")], progress)?;
    // With a named target, Cargo does not instrument build scripts and macros.
    let host = Program::new("rustc").args(["--print", "host-tuple"]).directory(checkout.root()).output()?;
    let (host, folder) = (host.trim(), checkout.cargo_target().join("fuzz"));
    let build = cargo(checkout)
        .args([
            "build",
            "--locked",
            "--release",
            "--manifest-path=fuzz/Cargo.toml",
            "--target",
            host,
            "--target-dir",
        ])
        .arg(&folder)
        .args(targets.iter().map(|target| format!("--bin={target}")))
        .env("RUSTFLAGS", FUZZ_FLAGS);
    ensure!(build.within(LIMIT).shown()?, "the fuzz targets do not compile");
    let mut failed = Vec::new();
    for target in targets {
        let [corpus, artifacts, seeds] =
            ["corpus", "artifacts", "seeds"].map(|kind| format!("fuzz/{kind}/{target}/"));
        for folder in [&corpus, &artifacts] {
            fs::create_dir_all(checkout.path(folder)).with_context(|| format!("create {folder}"))?;
        }
        let fuzzer = Program::new(folder.join(host).join("release").join(&target))
            .args([format!("-max_total_time={seconds}"), format!("-artifact_prefix={artifacts}"), corpus])
            .args(checkout.path(&seeds).is_dir().then_some(seeds))
            .args(["-max_len=16384", "-timeout=60", "-verbosity=0", "-print_final_stats=1"])
            .directory(checkout.root());
        progress.say(&format!("\n=== {target}"));
        if !fuzzer.within(LIMIT).shown()? {
            failed.push(target);
        }
    }
    ensure!(failed.is_empty(), "failed: {}; their inputs are in fuzz/artifacts", failed.join(", "));
    Ok(())
}

fn all_targets(checkout: &Checkout) -> Result<Vec<String>> {
    let metadata = cargo(checkout).args([
        "metadata",
        "--no-deps",
        "--format-version=1",
        "--manifest-path=fuzz/Cargo.toml",
    ]);
    let metadata: Value = metadata.output()?.parse().context("parse the list of the fuzz targets")?;
    let targets = metadata["packages"][0]["targets"].as_array().into_iter().flatten();
    Ok(targets.filter_map(|target| target["name"].as_str()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fuzz_targets_are_those_that_the_readme_explains() {
        let checkout = Checkout::find().unwrap();
        let (targets, readme) =
            (all_targets(&checkout).unwrap(), fs::read_to_string(checkout.path("fuzz/README.md")).unwrap());
        assert!(targets.contains(&"wire".to_owned()));
        assert_eq!(targets.iter().find(|target| !readme.contains(&format!("`{target}`"))), None);
    }

    #[test]
    fn each_day_has_seeds_of_its_own() {
        let at = |hours: u64| first_seed(Duration::from_secs(hours * 3_600));
        assert_eq!([at(24), at(47), at(48)], [SEEDS_PER_DAY, SEEDS_PER_DAY, 2 * SEEDS_PER_DAY]);
    }
}
