//! The stages of `cargo xtask test`. Each prepares what it needs, so each can run alone.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use rustix::process::nice;
use zke_e2e::scenario::is_full;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{packages, python};

use super::{ignored, links};
use crate::{console, differences, gaps, kazoo, local, migration, torture, up};

/// Time limit for a stage. The longest one took 40 minutes on two slow cores. The limit is below that of a whole CI
/// run.
pub const LIMIT: Duration = Duration::from_secs(60 * 60);

/// The checks of `deny.toml`. Advisories are not included, because a new one must not fail an
/// unrelated change.
const DENY: [&str; 4] = ["check", "bans", "licenses", "sources"];

/// Tests with a namespace of their own, the longest first.
const ENSEMBLES: [&str; 13] = [
    "documents",
    "life",
    "monitoring",
    "zke",
    "operations",
    "certificates",
    "network",
    "security",
    "backup",
    "ensemble",
    "import",
    "pods",
    "fields",
];

/// The ensemble tests that stop or change the operator, or stop a node. They would disturb the other tests.
const ALONE: [&str; 4] = [
    "limits::the_operator_respects_watch_namespaces_and_max_concurrent_updates",
    "a_killed_operator_continues_its_operation",
    "an_ensemble_serves_and_heals_without_its_operator",
    "replace::a_member_whose_node_is_lost_gets_a_volume_on_another_node",
];

/// Like [`ALONE`], but only with `ZKE_FULL`, because they first compile a release.
const ALONE_IF_FULL: [&str; 1] =
    ["release::an_ensemble_of_the_latest_release_is_upgraded_and_reverted_under_load"];

/// Tests that change nodes, the operator or the ensemble of the quick start.
const CLUSTER: [&str; 2] = ["local_cluster", "quickstart"];

/// The number of ensemble tests that run in parallel. They mostly wait for pods and timeouts.
const ENSEMBLES_AT_A_TIME: usize = 6;

const SIMULATION: &str = "zke-sim";
const LOWEST_PRIORITY: i32 = 19;

/// A part of the test command. The order is that of a whole run.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Check the format of the code.
    Format,
    /// Check the links of the manual, and the pages that code, charts and alerts name.
    Links,
    /// Compile the workspace without the features of its tests, then all tests.
    Compile,
    /// Run Clippy. A warning is a failure.
    Lints,
    /// Check the licences and sources of dependencies.
    Dependencies,
    /// Build the images, and the programs of the local Kubernetes.
    Images,
    /// Start and stop the local Kubernetes, also when a start is interrupted.
    LifeCycle,
    /// Test the local Kubernetes, the operator and the quick start.
    Cluster,
    /// Test ensembles on the local Kubernetes, each in its own namespace.
    Ensembles,
    /// Run the simulation of the server.
    Simulation,
    /// Run the other tests that need no cluster: unit tests, and tests of whole crates.
    Unit,
    /// Run kazoo's own test suite against zkd.
    Kazoo,
    /// Inject faults into real processes, disks and networks: each row of docs/internals/torture.md once.
    Torture,
    /// Test clients in Rust, Python and Java.
    Clients,
    /// Compare the replies of Apache ZooKeeper and zkd.
    Differences,
    /// Import the data of a real ZooKeeper, and export it again.
    Migration,
    /// Click through the web console in Chromium.
    Console,
    /// Measure how long writes stop when a member of zkd fails.
    Gaps,
    /// Inject faults into disks, with file systems in files, and start servers as the manual says.
    Disks,
    /// Pack a release, and push it to a registry on this machine.
    Release,
}

/// The resources that a stage uses, which determine the stages that may run at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// Compiles on all cores, so it runs alone. Such stages come first.
    AllCores,
    /// Starts, stops or fills the local Kubernetes. Only one such stage can run at a time.
    Kubernetes,
    /// Starts servers on this machine, and mostly waits for them.
    Servers,
    /// Runs in virtual time and has no time limits, so it takes only the CPU time that other stages leave.
    SpareTime,
}

impl Stage {
    pub fn use_of_machine(self) -> Use {
        match self {
            Self::Format | Self::Links | Self::Compile | Self::Lints | Self::Dependencies | Self::Images => {
                Use::AllCores
            }
            Self::LifeCycle | Self::Ensembles | Self::Cluster => Use::Kubernetes,
            Self::Simulation => Use::SpareTime,
            Self::Unit
            | Self::Kazoo
            | Self::Torture
            | Self::Clients
            | Self::Differences
            | Self::Migration
            | Self::Console
            | Self::Gaps
            | Self::Release
            | Self::Disks => Use::Servers,
        }
    }

    /// The name for `--only`.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Runs the stage on this terminal.
    pub fn run(self, checkout: &Checkout, progress: &Progress) -> Result<()> {
        match self {
            Self::Format => {
                run_cargo(checkout, &["fmt", "--all", "--check"])?;
                run_cargo(checkout, &[["fmt", "--check"], console::BROWSER].concat())
            }
            Self::Links => links::check(checkout, progress),
            Self::Compile => {
                run_cargo(checkout, &["check", "--locked", "--workspace"])?;
                run_cargo(checkout, &["test", "--locked", "--workspace", "--no-run"])
            }
            Self::Lints => {
                let clippy = ["clippy", "--locked", "--workspace", "--all-targets"];
                run_cargo(checkout, &[&clippy[..], &["--", "--deny", "warnings"]].concat())
            }
            Self::Dependencies => {
                let deny = Program::new(python::cargo_deny(progress)?).directory(checkout.root()).args(DENY);
                ensure!(deny.within(LIMIT).shown()?, "a dependency violates deny.toml");
                Ok(())
            }
            Self::Images => {
                up::build(checkout, progress).and_then(|_| zke_e2e::go::for_tests(checkout, progress))
            }
            Self::LifeCycle => {
                local::parts(checkout, progress)?;
                cargo_test_ignored(checkout, &["life_cycle"], 1)
            }
            Self::Ensembles => {
                up::up_here(checkout, progress)?;
                let mut tests = ignored::list(checkout, &ENSEMBLES)?;
                ignored::take(&mut tests, &ALONE)?;
                ignored::take(&mut tests, &ALONE_IF_FULL)?;
                ignored::run(checkout, tests, ENSEMBLES_AT_A_TIME, progress)
            }
            Self::Cluster => {
                up::up_here(checkout, progress)?;
                let mut ensembles = ignored::list(checkout, &ENSEMBLES)?;
                let mut alone = ignored::take(&mut ensembles, &ALONE)?;
                if is_full() {
                    alone.extend(ignored::take(&mut ensembles, &ALONE_IF_FULL)?);
                }
                // Losing a node also disturbs the quick start ensemble, so the quick start tests run first.
                let tests = [ignored::list(checkout, &CLUSTER)?, alone].concat();
                ignored::run(checkout, tests, 1, progress)
            }
            Self::Simulation => {
                nice(LOWEST_PRIORITY).context("lower the priority")?;
                run_cargo(checkout, &["test", "--locked", "--package", SIMULATION, "--no-fail-fast"])
            }
            Self::Unit => run_cargo(
                checkout,
                &["test", "--locked", "--workspace", "--exclude", SIMULATION, "--no-fail-fast"],
            ),
            Self::Kazoo => kazoo::run(checkout, &kazoo::Options::default(), progress),
            Self::Torture => {
                packages::install_programs(&torture::NEEDS, progress)?;
                cargo_test_ignored(checkout, &["torture"], 2)
            }
            Self::Clients => cargo_test_ignored(checkout, &["clients"], 2),
            Self::Differences => differences::quick(checkout, progress),
            Self::Migration => migration::run(checkout, &migration::Options::default(), progress),
            Self::Console => console::run(checkout, console::Task::Test, progress),
            Self::Release => cargo_test_ignored(checkout, &["release"], 1),
            Self::Gaps => gaps::test(checkout, progress),
            Self::Disks => {
                local::prepare(checkout, progress)?;
                cargo_test_ignored(checkout, &["members"], 1)
            }
        }
    }
}

/// Runs the tests that plain `cargo test` ignores.
///
/// The whole workspace is selected, so that Cargo enables the feature `fault` as in the stage that compiles.
fn cargo_test_ignored(checkout: &Checkout, tests: &[&str], at_a_time: u8) -> Result<()> {
    let mut arguments = vec!["test", "--locked", "--workspace", "--no-fail-fast"];
    arguments.extend(tests.iter().flat_map(|test| ["--test", test]));
    let threads = format!("--test-threads={at_a_time}");
    arguments.extend(["--", "--ignored", "--nocapture", &threads]);
    run_cargo(checkout, &arguments)
}

/// Runs Cargo on this terminal. Its last lines are the result that people and programs read.
fn run_cargo(checkout: &Checkout, arguments: &[&str]) -> Result<()> {
    // Without a backtrace, the error is the last output.
    let program = cargo(checkout).args(arguments).env("RUST_BACKTRACE", "0").within(LIMIT);
    ensure!(program.shown()?, "`cargo {}` failed", arguments.join(" "));
    Ok(())
}
