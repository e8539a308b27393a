//! `cargo xtask test` and `cargo xtask lint`: run the selected stages, and report the time of each.
//!
//! The stages that compile come first, one by one. The others run side by side, each as a process
//! whose output is printed as one block at its end. A failed stage does not stop the others, so that
//! one run reports all failures.

use std::fs;
use std::io::{self, ErrorKind, Write};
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
use crate::plain::Plain;

use history::Records;
use needs::Machine;
use rotation::Change;
use selection::{Request, Selection};
use sources::Revision;
use stage::{Group, Stage, Use};
use work::Run;

mod contents;
#[cfg(test)]
mod dependencies;
mod history;
mod links;
mod linters;
mod needs;
mod output;
pub mod parallel;
mod programs;
mod rotation;
mod schedule;
mod selection;
mod sources;
mod stage;
mod table;
mod work;

#[derive(Args, Debug, Default)]
pub struct Options {
    /// Run the extended stages in place of the quick ones.
    #[arg(long, group = "stages")]
    extended: bool,
    /// Run every stage, including the lints and the long ones.
    #[arg(long, group = "stages")]
    all: bool,
    /// With --all: leave out the stages that have passed on the same sources.
    #[arg(long = "continue", requires = "all", conflicts_with_all = ["extended", "only", "changed_since"])]
    continues: bool,
    /// Run only this stage. Can be repeated.
    #[arg(long, value_name = "STAGE", value_enum, group = "stages")]
    only: Vec<Stage>,
    /// Run only the long stages that test the files changed since this commit.
    #[arg(long, value_name = "COMMIT", group = "stages")]
    changed_since: Option<String>,
    /// With --changed-since: run only as many stages as two slow cores finish in this time.
    #[arg(long, requires = "changed_since", conflicts_with_all = ["all", "extended", "only"])]
    minutes: Option<u32>,
    /// With --minutes: also run the other long stages in turn, as far as they fit.
    #[arg(long, requires = "minutes", conflicts_with_all = ["all", "extended", "only"])]
    rotate: bool,
    /// Print the stages that would run, and when each last passed.
    #[arg(long)]
    dry_run: bool,
    /// Compile the tests, and print each with its stage.
    #[arg(long, exclusive = true)]
    list: bool,
    /// Leave the local Kubernetes running if a stage has started it.
    #[arg(long)]
    keep: bool,
}

impl Options {
    fn request(&self, checkout: &Checkout) -> Result<Request> {
        Ok(match &self.changed_since {
            Some(commit) => Request::Changed(Change {
                files: sources::changed_since(checkout, commit)?,
                minutes: self.minutes.unwrap_or(u32::MAX),
                rotates: self.rotate,
            }),
            None if self.continues => Request::Rest,
            None if self.extended => Request::Group(Group::Extended),
            None if self.all => Request::All,
            None if self.only.is_empty() => Request::Group(Group::Quick),
            None => Request::Only(self.only.clone()),
        })
    }
}

pub fn test(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    match options.list {
        true => list(checkout),
        false => serve(checkout, &options.request(checkout)?, options, progress),
    }
}

pub fn lint(checkout: &Checkout, progress: &Progress) -> Result<()> {
    serve(checkout, &Request::Group(Group::Lint), &Options::default(), progress)
}

fn list(checkout: &Checkout) -> Result<()> {
    let tests = programs::list(checkout, &[])?;
    contents::check(&tests)?;
    let stage = |test: &programs::Test| contents::stage(test).map_or("manual".to_owned(), Stage::name);
    match tests.iter().try_for_each(|test| writeln!(io::stdout(), "{:<12} {}", stage(test), test.name)) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.context("print the tests"),
    }
}

fn serve(checkout: &Checkout, request: &Request, options: &Options, progress: &Progress) -> Result<()> {
    let (machine, now, records) =
        (Machine::observe(checkout)?, Revision::observe(checkout)?, Records::of(checkout));
    let history = records.history();
    let Selection { stages, skipped } = selection::select(request, &machine, &history, &now)?;
    let facts = |stage: &Stage| format!("{}{}", relevance(*stage, request), history[stage].age(&now));
    let outcome = if options.dry_run {
        for stage in &stages {
            progress.say(&format!("  {:>10}  {} ({})", "would run", stage.name(), facts(stage)));
        }
        Ok(())
    } else {
        if options.rotate {
            skipped.iter().try_for_each(|(stage, _)| records.count_missed_run(*stage))?;
        }
        let run_here = |stage: Stage| {
            records.run(stage, &now, || (stage.row().work)(&Run { stage, checkout, progress }))
        };
        let outcome = match stages[..] {
            [] => Ok(()),
            [only] => run_here(only),
            _ => run(checkout, &stages, run_here, progress),
        };
        let starts_cluster = stages.iter().any(|stage| stage.row().machine == Use::Kubernetes);
        let ended = match starts_cluster && !machine.is_cluster_running && !options.keep {
            true => local::down(checkout, progress),
            false => Ok(()),
        };
        report_times(&stages, progress);
        let restored = if options.keep { Ok(()) } else { Plain(checkout).restore_env() };
        outcome.and(ended).and(restored)
    };
    for (stage, reason) in skipped {
        progress.say(&format!("  {:>10}  {}: {reason} ({})", "skipped", stage.name(), facts(&stage)));
    }
    if stages.is_empty() {
        progress.say("There is no stage to run.");
    }
    if matches!(request, Request::Group(Group::Quick)) {
        progress.say(
            "These are the quick tests. CI also runs `cargo xtask lint` and `cargo xtask test --extended`.",
        );
        progress.say("`cargo xtask test --all` runs every stage.");
    }
    outcome
}

/// Describes a long stage, so that the user can choose which ones to run.
fn relevance(stage: Stage, request: &Request) -> String {
    match (stage.row().minutes, request) {
        (0, _) => String::new(),
        (minutes, Request::Changed(change)) if stage.is_about(&change.files) => {
            format!("main test of the change; {minutes} min; ")
        }
        (minutes, _) => format!("{minutes} min; "),
    }
}

fn report_times(stages: &[Stage], progress: &Progress) {
    if stages.len() > 1 {
        progress.say("\nStages and what they took:");
        for (name, elapsed) in progress.ledger() {
            if stages.iter().any(|stage| stage.name() == name) {
                progress.say(&format!("  {:>10}  {name}", clock(elapsed)));
            }
        }
    }
}

fn names(stages: &[Stage]) -> String {
    stages.iter().map(|stage| stage.name()).collect::<Vec<_>>().join(", ")
}

fn run(
    checkout: &Checkout,
    stages: &[Stage],
    run_here: impl Fn(Stage) -> Result<()>,
    progress: &Progress,
) -> Result<()> {
    progress.say(&format!("Stages: {}", names(stages)));
    let uses_all_cores = |stage: &&Stage| stage.row().machine == Use::AllCores;
    let (first, rest) = stages.split_at(stages.iter().take_while(uses_all_cores).count());
    let mut failed = Vec::new();
    for stage in first {
        let name = stage.name();
        progress.say(&format!("\n=== {name}"));
        if let Err(error) = progress.timed(&name, || run_here(*stage)) {
            progress.say(&format!("error: {error:#}"));
            ensure!(*stage != Stage::Compile, "the tests do not compile, so none was run");
            failed.push(name);
        }
    }
    // The server of the image needs less CPU time than the debug build.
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
        let uses = Stage::value_variants().iter().map(|stage| stage.row().machine == Use::AllCores);
        assert!(uses.is_sorted_by(|before, after| before >= after));
    }
}
