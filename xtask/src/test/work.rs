//! What each stage runs. Each prepares what it needs, so each can run alone.

use anyhow::{Context, Result, ensure};
use rustix::process::nice;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{packages, python};

use super::stage::{LIMIT, Stage};
use super::{links, linters, programs};
use crate::image::{Profile, kerberos};
use crate::{console, differences, gaps, kazoo, local, migration, torture, up};

/// The checks of `deny.toml`. Advisories are not included, because a new one must not fail an
/// unrelated change.
const DENY: [&str; 4] = ["check", "bans", "licenses", "sources"];

// The programs whose tests each have a namespace of their own, by stage, the longest first.
const ENSEMBLES: [&str; 4] = ["operations", "ensemble", "pods", "fields"];
const TASKS: [&str; 4] = ["documents", "zke", "backup", "monitoring"];
const ADD_ONS: [&str; 5] = ["life", "certificates", "network", "security", "import"];

/// Their tests that stop or change the operator or a node. They would disturb the other tests.
const ALONE: [&str; 5] = [
    "placement::a_majority_on_one_node_or_in_one_zone_of_several_is_reported",
    "limits::the_operator_respects_watch_namespaces_and_max_concurrent_updates",
    "replace::a_member_whose_node_is_lost_gets_a_volume_on_another_node",
    "a_killed_operator_continues_its_operation",
    "an_ensemble_serves_and_heals_without_its_operator",
];
const KILLED_RESTORE: &str = "in_place::a_restore_goes_forward_if_the_operator_is_killed_at_each_step";
const RESTORE_BENCHMARK: &str = "benchmark::backup_and_restore";
const TAKE_OVER_BENCHMARK: &str = "benchmark::lag_and_pause";
const UPGRADE: &str = "release::an_ensemble_of_the_latest_release_is_upgraded_and_reverted_under_load";

/// Tests that change nodes, the operator or the ensemble of the quick start.
const CLUSTER: [&str; 2] = ["local_cluster", "quickstart"];

/// The number of ensemble tests that run in parallel. They mostly wait for pods and timeouts.
const ENSEMBLES_AT_A_TIME: usize = 6;

/// The programs of `cargo test` that take minutes. They start first, so that none runs alone at the end.
const SLOW_PROGRAMS: [&str; 3] = ["zkd/members", "zkd/archive", "zkd/client"];
/// The number of programs of `cargo test` that run in parallel. The slow ones mostly wait for one server or ensemble.
const PROGRAMS_AT_A_TIME: usize = 2;

const LOWEST_PRIORITY: i32 = 19;

/// Runs the stage on this terminal.
pub fn run(stage: Stage, checkout: &Checkout, progress: &Progress) -> Result<()> {
    let on_cluster = |tests: Vec<programs::Test>, at_a_time: usize| {
        up::up_here(checkout, progress)?;
        programs::run(checkout, tests, at_a_time, progress)
    };
    let in_namespaces = |names: &[&str]| {
        let mut tests = programs::ignored(checkout, names)?;
        tests.retain(|test| !ALONE.contains(&&*test.name) && test.name != UPGRADE);
        on_cluster(tests, ENSEMBLES_AT_A_TIME)
    };
    let named = |names: &[&str]| {
        programs::take(&mut programs::ignored(checkout, &[&ADD_ONS[..], &ENSEMBLES].concat())?, names)
    };
    match stage {
        Stage::Format => {
            run_cargo(checkout, &["fmt", "--all", "--check"])?;
            run_cargo(checkout, &[["fmt", "--check"], console::BROWSER].concat())
        }
        Stage::Links => links::check(checkout, progress),
        Stage::Dependencies => {
            let deny = Program::new(python::cargo_deny(progress)?).directory(checkout.root()).args(DENY);
            ensure!(deny.within(LIMIT).shown()?, "a dependency violates deny.toml");
            Ok(())
        }
        Stage::Images => up::build(checkout, progress).map(drop),
        Stage::Compile => cargo_test(checkout, &["--no-run"]),
        Stage::Lints => run_cargo(
            checkout,
            &["clippy", "--locked", "--workspace", "--all-targets", "--", "--deny", "warnings"],
        ),
        Stage::OtherLints => linters::check(checkout, progress),
        Stage::Features => {
            run_cargo(checkout, &["check", "--locked", "--package=zkd", "--package=zke-operator"])
        }
        Stage::LifeCycle => {
            local::parts(checkout, progress)?;
            cargo_test_ignored(checkout, "--test=life_cycle", 1)
        }
        Stage::Install => {
            up::build(checkout, progress)?;
            cargo_test_ignored(checkout, "--test=install", 1)
        }
        Stage::GitOps => {
            up::build(checkout, progress)?;
            zke_e2e::go::flux(checkout, progress)?;
            cargo_test_ignored(checkout, "--test=gitops", 1)
        }
        Stage::MainJob => on_cluster(programs::ignored(checkout, &["main_job"])?, 1),
        // Losing a node also disturbs the quick start ensemble, so the quick start tests run first.
        Stage::Cluster => on_cluster([programs::ignored(checkout, &CLUSTER)?, named(&ALONE)?].concat(), 1),
        Stage::Upgrade => on_cluster(named(&[UPGRADE])?, 1),
        Stage::Ensembles => in_namespaces(&ENSEMBLES),
        Stage::Tasks => in_namespaces(&TASKS),
        Stage::Restores => {
            let mut tests = programs::ignored(checkout, &["restore"])?;
            programs::take(&mut tests, &[RESTORE_BENCHMARK])?;
            let alone = programs::take(&mut tests, &[KILLED_RESTORE])?;
            on_cluster(tests, ENSEMBLES_AT_A_TIME / 2).and(on_cluster(alone, 1))
        }
        Stage::AddOns => zke_e2e::go::for_tests(checkout, progress).and_then(|()| in_namespaces(&ADD_ONS)),
        Stage::TakeOver => {
            let mut tests = programs::ignored(checkout, &["take_over"])?;
            programs::take(&mut tests, &[TAKE_OVER_BENCHMARK])?;
            on_cluster(tests, 2)
        }
        Stage::Pravega => on_cluster(programs::ignored(checkout, &["pravega"])?, 1),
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
            on_cluster(programs::ignored(checkout, &["kerberos"])?, 2)
        }
        Stage::ClickHouse => cargo_test_ignored(checkout, "--test=clickhouse", 1),
        Stage::Seeds => simulate(checkout, &["random::"]),
        Stage::Simulation => simulate(checkout, &[]),
        Stage::Unit => unit(checkout, progress),
        Stage::Kazoo => kazoo::run(checkout, &kazoo::Options::default(), progress),
        Stage::Torture => {
            packages::install_programs(&torture::NEEDS, progress)?;
            cargo_test_ignored(checkout, "--test=torture", 2)
        }
        Stage::Clients => cargo_test_ignored(checkout, "--test=clients", 2)
            .and_then(|()| cargo_test(checkout, &["--test=take_over", "--", "--ignored", "page::"])),
        Stage::Buckets => cargo_test(
            checkout,
            &["--test=archive", "--test=zke", "--", "--ignored", "bucket::", "--skip=azure"],
        ),
        Stage::Stores => {
            let seeds = "--config=env.ZKE_STORE_SEEDS='100'";
            cargo_test(checkout, &[seeds, "--test=archive", "--", "--ignored", "azure", "bucket::faults::"])
        }
        Stage::Differences => differences::quick(checkout, progress),
        Stage::Migration => migration::run(checkout, &migration::Options::default(), progress),
        Stage::Console => console::run(checkout, console::Task::Test, progress),
        Stage::Gaps => gaps::test(checkout, progress),
        Stage::Disks => {
            local::prepare(checkout, progress)?;
            cargo_test_ignored(checkout, "--test=members", 1)
        }
        Stage::Release => cargo_test_ignored(checkout, "--test=release", 1),
        Stage::Tools => {
            cargo_test(checkout, &["--tests", "--", "--ignored", "--test-threads=1", "::tests::"])
        }
    }
}

fn unit(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let mut rest = programs::all(checkout)?;
    programs::take(&mut rest, &["sim/sim"])?;
    let slow = programs::take(&mut rest, &SLOW_PROGRAMS)?;
    programs::run(checkout, [slow, rest].concat(), PROGRAMS_AT_A_TIME, progress)?;
    cargo_test(checkout, &["--doc"])
}

fn simulate(checkout: &Checkout, filters: &[&str]) -> Result<()> {
    nice(LOWEST_PRIORITY).context("lower the priority")?;
    cargo_test(checkout, &[&["--test=sim", "--"], filters].concat())
}

/// Runs the tests that plain `cargo test` ignores.
fn cargo_test_ignored(checkout: &Checkout, target: &str, at_a_time: u8) -> Result<()> {
    cargo_test(checkout, &[target, "--", "--ignored", "--nocapture", &format!("--test-threads={at_a_time}")])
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
