//! `cargo xtask test`: runs the selected stages, and reports the time of each.
//!
//! The stages that compile come first, one by one. The others run side by side, each as a process
//! whose output is printed as one block at its end. A failed stage does not stop the others, so that
//! one run reports all failures.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use zke_kit::build::ZKD_VARIABLE;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::{Progress, Step, clock};

use crate::image::{SERVER, quick};
use crate::local;

use needs::Machine;
use selection::{Request, Selection};
use stage::{Stage, Use};

#[cfg(test)]
mod dependencies;
mod links;
mod linters;
mod long;
mod needs;
mod output;
pub mod parallel;
mod programs;
mod schedule;
mod selection;
mod sources;
mod stage;
mod work;

#[derive(Args, Debug)]
pub struct Options {
    /// Run every stage, including the long ones.
    #[arg(long, group = "stages")]
    all: bool,
    /// Run only this stage. Can be repeated.
    #[arg(long, value_name = "STAGE", value_enum, group = "stages")]
    only: Vec<Stage>,
    /// Run only the long stages that test the files which differ from this commit.
    #[arg(long, value_name = "COMMIT", group = "stages")]
    changed_since: Option<String>,
    /// With --changed-since: run only as many stages as two slow cores finish in this time.
    #[arg(long, requires = "changed_since", conflicts_with_all = ["all", "only"])]
    minutes: Option<u32>,
    /// Leave the local Kubernetes running if a stage has started it.
    #[arg(long)]
    keep: bool,
}

impl Options {
    fn request(&self, checkout: &Checkout) -> Result<Request> {
        Ok(match &self.changed_since {
            Some(commit) => Request::Changed {
                files: sources::changed_since(checkout, commit)?,
                minutes: self.minutes.unwrap_or(u32::MAX),
            },
            None if self.all => Request::All,
            None if self.only.is_empty() => Request::Usual,
            None => Request::Only(self.only.clone()),
        })
    }
}

pub fn test(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let (request, machine) = (options.request(checkout)?, Machine::observe(checkout)?);
    let Selection { stages, skipped } = selection::select(&request, &machine)?;
    let outcome = match stages[..] {
        [] => Ok(()),
        [only] => work::run(only, checkout, progress),
        _ => run(checkout, &stages, progress),
    };
    let starts_cluster = stages.iter().any(|stage| stage.use_of_machine() == Use::Kubernetes);
    let ended = match starts_cluster && !machine.is_cluster_running && !options.keep {
        true => local::down(checkout, progress),
        false => Ok(()),
    };
    if stages.len() > 1 {
        progress.say("\nStages and what they took:");
        for (name, elapsed) in progress.ledger() {
            if stages.iter().any(|stage| stage.name() == name) {
                progress.say(&format!("  {:>10}  {name}", clock(elapsed)));
            }
        }
    }
    for (stage, reason) in skipped {
        progress.say(&format!("  {:>10}  {}: {reason}", "skipped", stage.name()));
    }
    if matches!(request, Request::Usual) {
        progress.say("The long stages were not run. `cargo xtask test --all` runs them too.");
    }
    outcome.and(ended)
}

fn names(stages: &[Stage]) -> String {
    stages.iter().map(|stage| stage.name()).collect::<Vec<_>>().join(", ")
}

fn run(checkout: &Checkout, stages: &[Stage], progress: &Progress) -> Result<()> {
    progress.say(&format!("Stages: {}", names(stages)));
    let uses_all_cores = |stage: &&Stage| stage.use_of_machine() == Use::AllCores;
    let (first, rest) = stages.split_at(stages.iter().take_while(uses_all_cores).count());
    let mut failed = Vec::new();
    for stage in first {
        let name = stage.name();
        progress.say(&format!("\n=== {name}"));
        if let Err(error) = progress.timed(&name, || work::run(*stage, checkout, progress)) {
            progress.say(&format!("error: {error:#}"));
            ensure!(*stage != Stage::Compile, "the tests do not compile, so none was run");
            failed.push(name);
        }
    }
    // The server of the image needs a third of the CPU time of the debug build.
    let has_image = first.contains(&Stage::Images) && !failed.contains(&Stage::Images.name());
    let zkd = has_image.then(|| quick::output(checkout).join(SERVER));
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
        step.print(&output::block(&name, elapsed, &outcome, &log(&name)));
        if outcome.is_err() {
            failed.push(name);
        }
    };
    parallel::run(stages.to_vec(), next, work, ended, |running| step.detail(names(running)));
    for name in &failed {
        let failures = output::failures(&String::from_utf8_lossy(&fs::read(log(name)).unwrap_or_default()));
        step.print(&format!("\n=== failures in {}\n{failures}", log(name).display()));
    }
    Ok(failed)
}

#[cfg(test)]
mod tests {
    use clap::{Parser, ValueEnum};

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
    fn an_unknown_name_lists_the_stages() {
        let error = parse(&["--only", "everything"]).unwrap_err().to_string();
        assert!(Stage::value_variants().iter().all(|stage| error.contains(&stage.name())), "{error}");
    }

    #[test]
    fn stages_that_use_all_cores_come_first() {
        let uses = Stage::value_variants().iter().map(|stage| stage.use_of_machine() == Use::AllCores);
        assert!(uses.is_sorted_by(|before, after| before >= after));
    }
}
