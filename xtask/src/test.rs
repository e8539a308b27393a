//! `cargo xtask test`: runs every test, or the selected stages, and reports the time of each.
//!
//! The stages that compile come first, one by one. The others run side by side, each as a process
//! whose output is printed as one block at its end. A failed stage does not stop the others, so that
//! one run reports all failures.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use zke_kit::build::ZKD_VARIABLE;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::{Progress, Step, clock};

use crate::image::{self, Profile};
use crate::local;

use stage::{Stage, Use};

mod ignored;
mod links;
pub mod parallel;
mod schedule;
mod stage;

#[derive(Args, Debug)]
pub struct Options {
    /// Run only this stage. Can be repeated.
    #[arg(long, value_name = "STAGE", value_enum)]
    only: Vec<Stage>,
    /// Leave the local Kubernetes running if a stage has started it.
    #[arg(long)]
    keep: bool,
}

pub fn test(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let was_running = local::is_running(checkout)?;
    let stages = select(&options.only, was_running)?;
    let outcome = match stages[..] {
        [only] => only.run(checkout, progress),
        _ => run(checkout, &stages, progress),
    };
    let starts_cluster = stages.iter().any(|stage| stage.use_of_machine() == Use::Kubernetes);
    let ended = match starts_cluster && !was_running && !options.keep {
        true => local::down(checkout, progress),
        false => Ok(()),
    };
    if stages.len() > 1 {
        progress.say("\nStages and what they took:");
        for (name, elapsed) in progress.ledger() {
            progress.say(&format!("  {:>10}  {name}", clock(elapsed)));
        }
    }
    outcome.and(ended)
}

/// Returns the selected stages in the order of a whole run. Without a selection, returns all stages that can run.
fn select(only: &[Stage], is_cluster_running: bool) -> Result<Vec<Stage>> {
    ensure!(
        !(is_cluster_running && only.contains(&Stage::LifeCycle)),
        "the stage {} starts and stops the local Kubernetes, which is running; stop it with `cargo xtask down`",
        Stage::LifeCycle.name()
    );
    let is_selected = |stage: &&Stage| match only {
        [] => !(is_cluster_running && **stage == Stage::LifeCycle),
        only => only.contains(stage),
    };
    Ok(Stage::value_variants().iter().filter(is_selected).copied().collect())
}

fn run(checkout: &Checkout, stages: &[Stage], progress: &Progress) -> Result<()> {
    let uses_all_cores = |stage: &&Stage| stage.use_of_machine() == Use::AllCores;
    let (first, rest) = stages.split_at(stages.iter().take_while(uses_all_cores).count());
    let mut failed = Vec::new();
    for stage in first {
        let name = stage.name();
        progress.say(&format!("\n=== {name}"));
        if let Err(error) = progress.timed(&name, || stage.run(checkout, progress)) {
            progress.say(&format!("error: {error:#}"));
            ensure!(*stage != Stage::Compile, "the tests do not compile, so none was run");
            failed.push(name);
        }
    }
    // The server of the image needs a third of the CPU time of the debug build.
    let has_image = first.contains(&Stage::Images) && !failed.contains(&Stage::Images.name());
    let zkd = has_image.then(|| image::server(checkout, Profile::Quick)).transpose()?;
    if !rest.is_empty() {
        let ended = progress
            .step("tests side by side", |step| side_by_side(checkout, rest, zkd.as_deref(), progress, step));
        failed.extend(ended?);
    }
    match failed.as_slice() {
        [] => Ok(()),
        failed => {
            let variable = zkd.map(|zkd| format!("{ZKD_VARIABLE}={} ", zkd.display())).unwrap_or_default();
            bail!(
                "failed: {}; to run one again: {variable}cargo xtask test --only {}",
                failed.join(", "),
                failed[0]
            )
        }
    }
}

/// Runs stages as separate processes, and returns the names of those that failed.
fn side_by_side(
    checkout: &Checkout,
    stages: &[Stage],
    zkd: Option<&Path>,
    progress: &Progress,
    step: &Step,
) -> Result<Vec<String>> {
    let cores = thread::available_parallelism().context("count the processors")?.get();
    let at_a_time = schedule::max_parallel(cores);
    let next = |waiting: &[Stage], running: &[Stage]| schedule::next(waiting, running, at_a_time);
    let log = |name: &str| checkout.path("target/test-logs").join(name).with_extension("log");
    let work = |stage: &Stage| {
        let name = stage.name();
        // Do not use the program's path, because Cargo may have replaced the file.
        let program = Program::new("/proc/self/exe").args(["test", "--keep", "--only", &name]);
        let program = zkd.iter().fold(program, |program, zkd| program.env(ZKD_VARIABLE, zkd));
        let passed = progress.timed(&name, || program.within(stage::LIMIT).recorded(&log(&name)))?;
        ensure!(passed, "the stage failed");
        Ok(())
    };
    let mut failed = Vec::new();
    let ended = |stage: &Stage, elapsed: Duration, outcome: Result<()>| {
        let name = stage.name();
        step.print(&block(&name, elapsed, &outcome, &log(&name)));
        if outcome.is_err() {
            failed.push(name);
        }
    };
    let show = |running: &[Stage]| {
        step.detail(running.iter().map(|stage| stage.name()).collect::<Vec<_>>().join(", "));
    };
    parallel::run(stages.to_vec(), next, work, ended, show);
    Ok(failed)
}

/// The output of a process that ran beside others, without the lines that only show that a step is
/// still running.
fn block(name: &str, elapsed: Duration, outcome: &Result<()>, log: &Path) -> String {
    let output = fs::read(log).unwrap_or_default();
    let output = String::from_utf8_lossy(&output);
    let mut text = format!("\n=== {name}\n");
    for line in output.lines().filter(|line| !line.starts_with("… ")) {
        text.push_str(line);
        text.push('\n');
    }
    let outcome = outcome.as_ref().map_or_else(|error| format!("{error:#}"), |()| "passed".to_owned());
    text.push_str(&format!("=== {name}: {outcome} ({})\n", clock(elapsed)));
    text
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;
    use clap::Parser;

    use super::*;

    #[derive(Parser, Debug)]
    struct Arguments {
        #[command(flatten)]
        options: Options,
    }

    fn parse(arguments: &[&str]) -> Result<Options, clap::Error> {
        let words = ["test"].iter().chain(arguments);
        Arguments::try_parse_from(words).map(|arguments| arguments.options)
    }

    #[test]
    fn named_stages_run_in_the_usual_order() {
        let options = parse(&["--only", "kazoo", "--only", "format"]).unwrap();
        assert_eq!(select(&options.only, false).unwrap(), [Stage::Format, Stage::Kazoo]);
    }

    #[test]
    fn an_unknown_name_lists_the_stages() {
        let error = parse(&["--only", "everything"]).unwrap_err().to_string();
        assert!(Stage::value_variants().iter().all(|stage| error.contains(&stage.name())), "{error}");
    }

    #[test]
    fn a_running_cluster_is_not_stopped() {
        assert!(select(&[], false).unwrap().contains(&Stage::LifeCycle));
        let stages = select(&[], true).unwrap();
        assert_eq!(stages.len(), Stage::value_variants().len() - 1);
        assert!(!stages.contains(&Stage::LifeCycle));
        assert!(select(&[Stage::LifeCycle], true).unwrap_err().to_string().contains("cargo xtask down"));
    }

    #[test]
    fn stages_that_use_all_cores_come_first() {
        let uses = Stage::value_variants().iter().map(|stage| stage.use_of_machine() == Use::AllCores);
        assert!(uses.is_sorted_by(|before, after| before >= after));
    }

    #[test]
    fn a_block_has_the_output_without_heartbeats() {
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::write(&log, "…  0.0 s build\n…  30 s build\n✓  41 s build\ntest result: ok. 4 passed\n").unwrap();
        let minute = Duration::from_secs(61);
        assert_eq!(
            block("kazoo", minute, &Ok(()), log.path()),
            "\n=== kazoo\n✓  41 s build\ntest result: ok. 4 passed\n=== kazoo: passed (1 m 01 s)\n"
        );
        let failed = block("kazoo", minute, &Err(anyhow!("the stage failed")), log.path());
        assert!(failed.ends_with("\n=== kazoo: the stage failed (1 m 01 s)\n"), "{failed}");
    }
}
