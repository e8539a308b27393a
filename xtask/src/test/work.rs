//! What each stage runs. Each prepares what it needs, so each can run alone.

use anyhow::{Context, Result, ensure};
use rustix::process::nice;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{cross, packages, python};

use super::programs::{self, Test};
use super::stage::{LIMIT, Stage};
use super::{contents, links, linters};
use crate::image::{Profile, SERVER, dockerfile, kerberos, quick};
use crate::{console, differences, gaps, kazoo, local, migration, torture, up};

/// The checks of `deny.toml`. Advisories are not included, because a new one must not fail an
/// unrelated change.
const DENY: [&str; 4] = ["check", "bans", "licenses", "sources"];

/// The number of ensemble tests that run in parallel. They mostly wait for pods and timeouts.
const ENSEMBLES_AT_A_TIME: usize = 6;

/// The number of programs of `cargo test` that run in parallel. The slow ones mostly wait for one server or ensemble.
const PROGRAMS_AT_A_TIME: usize = 2;

const FUZZ: [&str; 2] = ["--manifest-path", "fuzz/Cargo.toml"];

const LOWEST_PRIORITY: i32 = 19;

/// Runs the stage on this terminal.
pub fn run(stage: Stage, checkout: &Checkout, progress: &Progress) -> Result<()> {
    let groups = || contents::groups(stage, &programs::list(checkout, &contents::programs(stage))?);
    // A process for each test.
    let single = || anyhow::Ok(groups()?.into_iter().flatten().map(|test| vec![test]).collect::<Vec<_>>());
    let in_groups = |at_a_time: usize| programs::run(checkout, &groups()?, at_a_time, progress);
    let each = |at_a_time: usize| programs::run(checkout, &single()?, at_a_time, progress);
    let with_cluster = |tests: &[Vec<Test>], at_a_time: usize| {
        up::up_here(checkout, progress)?;
        programs::run(checkout, tests, at_a_time, progress)
    };
    let on_cluster = |at_a_time: usize| with_cluster(&single()?, at_a_time);
    match stage {
        Stage::Format => {
            run_cargo(checkout, &["fmt", "--all", "--check"])?;
            run_cargo(checkout, &[["fmt", "--check"], console::BROWSER].concat())
        }
        Stage::Links => links::check(checkout, progress),
        Stage::Dependencies => {
            let deny = Program::new(python::cargo_deny(progress)?).directory(checkout.root()).args(DENY);
            ensure!(deny.within(LIMIT).shown()?, "a dependency violates deny.toml");
            // Only long stages build these workspaces, so an outdated lock file would stay unnoticed.
            [FUZZ, console::BROWSER].iter().try_for_each(|workspace| {
                run_cargo(checkout, &[&["update", "--workspace", "--locked"][..], workspace].concat())
            })
        }
        Stage::Images => up::build(checkout, progress).map(drop),
        Stage::Compile => {
            cargo_test(checkout, &["--no-run", programs::PLAIN_SIMULATION])?;
            contents::check(&programs::list(checkout, &[])?)
        }
        Stage::Lints => run_cargo(
            checkout,
            &["clippy", "--locked", "--workspace", "--all-targets", "--", "--deny", "warnings"],
        ),
        Stage::OtherLints => linters::check(checkout, progress),
        Stage::Features => {
            run_cargo(checkout, &["check", "--locked", "--package=zkd", "--package=zke-operator"])
        }
        Stage::Fuzz => check_fuzz_targets(checkout, progress),
        Stage::Macos => cross::check_for_macos(checkout, progress),
        Stage::Arm64 => cross::zkd_for_arm64(checkout, progress).and_then(|_| each(1)),
        Stage::LifeCycle => {
            local::parts(checkout, progress)?;
            each(1)
        }
        Stage::Install => {
            up::build(checkout, progress)?;
            each(1)
        }
        Stage::GitOps => {
            up::build(checkout, progress)?;
            zke_cluster::go::flux(checkout, progress)?;
            let (rebuild, others): (Vec<_>, Vec<_>) =
                single()?.into_iter().partition(|test| test[0].name == contents::FLUX_REBUILD);
            programs::run(checkout, &others, 1, progress).and(with_cluster(&rebuild, 1))
        }
        Stage::MainJob
        | Stage::Cluster
        | Stage::Upgrade
        | Stage::OldUpgrade
        | Stage::Memory
        | Stage::Pravega => on_cluster(1),
        Stage::Ensembles | Stage::Tasks => on_cluster(ENSEMBLES_AT_A_TIME),
        Stage::Restores => {
            let (alone, others): (Vec<_>, Vec<_>) =
                single()?.into_iter().partition(|test| test[0].name == contents::KILLED_RESTORE);
            with_cluster(&others, ENSEMBLES_AT_A_TIME / 2).and(with_cluster(&alone, 1))
        }
        Stage::AddOns => {
            zke_cluster::go::for_tests(checkout, progress).and_then(|()| on_cluster(ENSEMBLES_AT_A_TIME))
        }
        Stage::TakeOver => on_cluster(2),
        Stage::Kerberos => {
            let zkd = kerberos::compile(checkout, Profile::Dev, progress)?;
            run_cargo(
                checkout,
                &[
                    "clippy",
                    "--locked",
                    "--workspace",
                    "--bin=zkd",
                    kerberos::FEATURE,
                    "--",
                    "--deny",
                    "warnings",
                ],
            )?;
            local::cluster_up(checkout, progress)?.import(&kerberos::describe(&zkd)?)?;
            on_cluster(2)
        }
        Stage::Dockerfile => dockerfile::check(checkout, progress).and_then(|()| on_cluster(1)),
        Stage::ClickHouse | Stage::Pulsar | Stage::Release | Stage::Tools => each(1),
        Stage::Simulation => cargo_test(checkout, &["--test=sim"]),
        Stage::Seeds => {
            nice(LOWEST_PRIORITY).context("lower the priority")?;
            in_groups(1)
        }
        Stage::Unit | Stage::Servers | Stage::Processes => in_groups(PROGRAMS_AT_A_TIME),
        Stage::Kazoo => kazoo::run(checkout, &kazoo::Options::default(), progress),
        Stage::Torture => {
            packages::install_programs(&torture::NEEDS, progress)?;
            each(2)
        }
        Stage::ZookeeperTests => run_cargo(checkout, &["xtask", "zookeeper-tests"]),
        Stage::Clients => each(2),
        Stage::Buckets => in_groups(1),
        Stage::Stores => {
            let seeds = "--config=env.ZKE_STORE_SEEDS='100'";
            in_groups(1)
                .and(cargo_test(checkout, &[seeds, "--test=zkd", "--", "--ignored", "bucket::faults::"]))
        }
        Stage::PodBench => {
            let programs = quick::compile(checkout, &[SERVER, "zke-load"], progress)?;
            run_cargo(
                checkout,
                &["xtask", "bench", "--pod", "--quick", "--binaries", &programs.to_string_lossy()],
            )
        }
        Stage::Differences => differences::quick(checkout, progress),
        Stage::Migration => migration::run(checkout, &migration::Options::default(), progress),
        Stage::Console => console::run(checkout, console::Task::Test, progress),
        Stage::Gaps => gaps::test(checkout, progress),
        Stage::Hosts => zke_kit::build::zkd(checkout, progress).and_then(|_| each(1)),
        Stage::Disks => {
            local::prepare(checkout, progress)?;
            each(1)
        }
    }
}

/// Checks the fuzz targets with stable Rust. Only their instrumentation needs nightly.
fn check_fuzz_targets(checkout: &Checkout, progress: &Progress) -> Result<()> {
    packages::install_programs(&[("c++", "g++")], progress)?;
    let check = cargo(checkout)
        .args(["check", "--locked", "--config=profile.dev.debug=false", "--target-dir"])
        .arg(checkout.cargo_target().join("fuzz"))
        .args(FUZZ)
        .env("RUSTFLAGS", "--cfg fuzzing");
    ensure!(check.within(LIMIT).shown()?, "the fuzz targets do not compile");
    Ok(())
}

/// Runs `cargo test`. The whole workspace is selected, so that all stages use the same features and the same build.
fn cargo_test(checkout: &Checkout, arguments: &[&str]) -> Result<()> {
    run_cargo(checkout, &[&["test", "--locked", "--workspace", "--no-fail-fast"], arguments].concat())
}

/// Runs Cargo on this terminal. Its last lines are the result that people and programs read.
fn run_cargo(checkout: &Checkout, arguments: &[&str]) -> Result<()> {
    // Without a backtrace, the error is the last output.
    let program = cargo(checkout).args(arguments).env("RUST_BACKTRACE", "0").within(LIMIT);
    ensure!(program.shown()?, "`cargo {}` failed", arguments.join(" "));
    Ok(())
}
