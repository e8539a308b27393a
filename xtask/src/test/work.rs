//! The steps from which the [table](super::table) builds the work of a stage.

use anyhow::{Context, Result, ensure};
use rustix::process::nice;
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{packages, python};

use super::contents;
use super::programs::{self, Test};
use super::stage::{LIMIT, Stage};
use crate::image::{self, Profile, SERVER, quick};
use crate::{console, up};

pub const KILLED_RESTORE: &str =
    "e2e::restore::in_place::a_restore_goes_forward_if_the_operator_is_killed_at_each_step";

/// The checks of `deny.toml`. Advisories are left to `cargo xtask search`, because a new one must not fail an
/// unrelated change.
const DENY: [&str; 4] = ["check", "bans", "licenses", "sources"];

/// The number of ensemble tests that run in parallel. They mostly wait for pods and timeouts.
pub const ENSEMBLES_AT_A_TIME: usize = 6;

/// The number of programs of `cargo test` that run in parallel. The slow ones mostly wait for one server or ensemble.
pub const PROGRAMS_AT_A_TIME: usize = 2;

const FUZZ: [&str; 2] = ["--manifest-path", "fuzz/Cargo.toml"];

const LOWEST_PRIORITY: i32 = 19;

/// One run of a stage, on this terminal.
pub struct Run<'a> {
    pub stage: Stage,
    pub checkout: &'a Checkout,
    pub progress: &'a Progress,
}

impl Run<'_> {
    /// Runs the tests of the stage, with a process for each prefix.
    pub fn in_groups(&self, at_a_time: usize) -> Result<()> {
        programs::run(self.checkout, &self.groups()?, at_a_time, self.progress)
    }

    /// Runs the tests of the stage, with a process for each.
    pub fn each(&self, at_a_time: usize) -> Result<()> {
        programs::run(self.checkout, &self.single()?, at_a_time, self.progress)
    }

    /// Like [`Self::each`], after `cargo xtask up`.
    pub fn on_cluster(&self, at_a_time: usize) -> Result<()> {
        self.with_cluster(&self.single()?, at_a_time)
    }

    /// Runs `cargo test`. The whole workspace is selected, so that all stages use the same features and the same build.
    pub fn cargo_test(&self, arguments: &[&str]) -> Result<()> {
        self.cargo(&[&["test", "--locked", "--workspace", "--no-fail-fast"], arguments].concat())
    }

    pub fn clippy(&self, selection: &[&str]) -> Result<()> {
        self.cargo(
            &[&["clippy", "--locked", "--workspace"], selection, &["--", "--deny", "warnings"]].concat(),
        )
    }

    /// Runs Cargo. Its last lines are the result that people and programs read.
    pub fn cargo(&self, arguments: &[&str]) -> Result<()> {
        // Without a backtrace, the error is the last output.
        let program = cargo(self.checkout).args(arguments).env("RUST_BACKTRACE", "0").within(LIMIT);
        ensure!(program.shown()?, "`cargo {}` failed", arguments.join(" "));
        Ok(())
    }

    fn with_cluster(&self, tests: &[Vec<Test>], at_a_time: usize) -> Result<()> {
        up::up_here(self.checkout, self.progress)?;
        programs::run(self.checkout, tests, at_a_time, self.progress)
    }

    fn groups(&self) -> Result<Vec<Vec<Test>>> {
        contents::groups(self.stage, &programs::list(self.checkout, &contents::programs(self.stage))?)
    }

    fn single(&self) -> Result<Vec<Vec<Test>>> {
        Ok(self.groups()?.into_iter().flatten().map(|test| vec![test]).collect())
    }
}

pub fn format(run: &Run<'_>) -> Result<()> {
    run.cargo(&["fmt", "--all", "--check"])?;
    run.cargo(&[["fmt", "--check"], console::BROWSER].concat())
}

pub fn dependencies(run: &Run<'_>) -> Result<()> {
    let deny = Program::new(python::cargo_deny(run.progress)?).directory(run.checkout.root()).args(DENY);
    ensure!(deny.within(LIMIT).shown()?, "a dependency violates deny.toml");
    // Only long stages build these workspaces, so an outdated lock file would stay unnoticed.
    [FUZZ, console::BROWSER].iter().try_for_each(|workspace| {
        run.cargo(&[&["update", "--workspace", "--locked"][..], workspace].concat())
    })
}

pub fn compile(run: &Run<'_>) -> Result<()> {
    run.cargo_test(&["--no-run", programs::PLAIN_SIMULATION])?;
    contents::check(&programs::list(run.checkout, &[])?)
}

/// Checks the fuzz targets without their instrumentation.
pub fn fuzz_targets(run: &Run<'_>) -> Result<()> {
    packages::install_programs(&[("c++", "g++")], run.progress)?;
    let check = cargo(run.checkout)
        .args(["check", "--locked", "--config=profile.dev.debug=false", "--target-dir"])
        .arg(run.checkout.cargo_target().join("fuzz"))
        .args(FUZZ)
        .env("RUSTFLAGS", "--cfg fuzzing");
    ensure!(check.within(LIMIT).shown()?, "the fuzz targets do not compile");
    Ok(())
}

pub fn git_ops(run: &Run<'_>) -> Result<()> {
    up::build(run.checkout, run.progress)?;
    zke_cluster::go::flux(run.checkout, run.progress)?;
    // The tests of xtask start an empty cluster. The others need a running one.
    let (empty, running): (Vec<_>, Vec<_>) =
        run.single()?.into_iter().partition(|test| test[0].name.starts_with("xtask::"));
    programs::run(run.checkout, &empty, 1, run.progress).and(run.with_cluster(&running, 1))
}

pub fn restores(run: &Run<'_>) -> Result<()> {
    let (alone, others): (Vec<_>, Vec<_>) =
        run.single()?.into_iter().partition(|test| test[0].name == KILLED_RESTORE);
    run.with_cluster(&others, ENSEMBLES_AT_A_TIME / 2).and(run.with_cluster(&alone, 1))
}

pub fn kerberos(run: &Run<'_>) -> Result<()> {
    let zkd = image::kerberos::compile(run.checkout, Profile::Dev, image::Symbols::Strip, run.progress)?;
    run.clippy(&["--bin=zkd", image::kerberos::FEATURE])?;
    up::bare_cluster(run.checkout, run.progress)?.import(&image::kerberos::describe(&zkd)?)?;
    run.on_cluster(2)
}

pub fn seeds(run: &Run<'_>) -> Result<()> {
    nice(LOWEST_PRIORITY).context("lower the priority")?;
    run.in_groups(1)
}

pub fn stores(run: &Run<'_>) -> Result<()> {
    let seeds = "--config=env.ZKE_STORE_SEEDS='100'";
    run.in_groups(1).and(run.cargo_test(&[seeds, "--test=zkd", "--", "--ignored", "bucket::faults::"]))
}

pub fn pod_bench(run: &Run<'_>) -> Result<()> {
    let programs = quick::compile(run.checkout, &[SERVER, "zke-load"], run.progress)?;
    run.cargo(&["xtask", "bench", "--pod", "--quick", "--binaries", &programs.to_string_lossy()])
}
