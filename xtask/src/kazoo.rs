//! Runs kazoo's own test suite against `zkd`: the whole suite in two parallel runs, or selected
//! tests in one run.
//!
//! The tests mostly wait for sessions to expire and servers to start, so two runs fit on two cores.
//! A skipped test counts as a failure, unless ZooKeeper would skip it on this machine too.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::kazoo::{Ports, Suite};
use zke_kit::progress::{Progress, Step};

/// The files of the first run, which take about half of the time. The second run has all others, so
/// that no file can be forgotten.
const FIRST_HALF: [&str; 5] = [
    "kazoo/tests/test_client.py",
    "kazoo/tests/test_connection.py",
    "kazoo/tests/test_partitioner.py",
    "kazoo/tests/test_selectors_select.py",
    "kazoo/tests/test_watchers.py",
];

/// The reasons why three tests would be skipped with ZooKeeper too: two need a Kerberos realm, and
/// one needs variables of kazoo's CI.
const SKIPPED: [&str; 2] = ["Kerberos support not available.", "Only run build config tests on CI."];

/// A test that is repeated once if it fails, because kazoo has a race: if the server refuses the password before the
/// thread in `start` runs again, `start` reports a timeout instead of the refusal.
const RACY: &str = "::test_invalid_sasl_auth";

#[derive(Args, Debug, Default)]
pub struct Options {
    /// Use this zkd instead of building one.
    #[arg(long, value_name = "FILE")]
    zkd: Option<PathBuf>,
    /// Arguments for pytest, to run selected tests on this terminal: `-- kazoo/tests/test_lock.py
    /// -k read`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let zkd = match &options.zkd {
        Some(file) => file.canonicalize().with_context(|| format!("find {}", file.display()))?,
        None => build::zkd(checkout, progress)?,
    };
    let suite = Suite::prepare(checkout, progress)?;
    let folder = checkout.path("target/kazoo");
    if !options.pytest.is_empty() {
        return on_this_terminal(&suite, &zkd, &folder, &options.pytest);
    }
    let outcomes = progress
        .step("kazoo's own test suite, in two runs", |step| side_by_side(&suite, &zkd, &folder, step))?;
    for line in outcomes {
        progress.say(&line);
    }
    Ok(())
}

/// Runs the whole suite, and returns the last line of each run.
fn side_by_side(suite: &Suite, zkd: &Path, folder: &Path, step: &Step) -> Result<Vec<String>> {
    let first = FIRST_HALF.map(str::to_owned).to_vec();
    let all = std::iter::once("kazoo/tests".to_owned());
    let second = all.chain(FIRST_HALF.iter().map(|file| format!("--ignore={file}"))).collect();
    let runs = [("run-1", first), ("run-2", second)];
    let ports = Ports::find(runs.len())?;
    thread::scope(|scope| {
        let running: Vec<_> = runs
            .iter()
            .zip(ports)
            .map(|((name, tests), ports)| {
                scope.spawn(move || logged(suite, zkd, ports, &folder.join(name), tests, step))
            })
            .collect();
        let outcome = |run: thread::ScopedJoinHandle<'_, _>| {
            run.join().unwrap_or_else(|_| Err(anyhow!("the thread of a run panicked")))
        };
        let (closings, failures): (Vec<_>, Vec<_>) =
            running.into_iter().map(outcome).partition(Result::is_ok);
        if failures.is_empty() {
            return closings.into_iter().collect();
        }
        let failures = failures.into_iter().filter_map(Result::err).map(|error| format!("{error:#}"));
        bail!("{}", failures.collect::<Vec<_>>().join("\n"))
    })
}

fn on_this_terminal(suite: &Suite, zkd: &Path, folder: &Path, arguments: &[String]) -> Result<()> {
    let folder = folder.join("run-0");
    let temporary = fresh(&folder)?;
    let [ports] = Ports::find(1)?.try_into().map_err(|_| anyhow!("one range of ports was asked for"))?;
    match suite.pytest(zkd, ports, &temporary)?.args(arguments).shown()? {
        true => Ok(()),
        false => bail!("kazoo's tests failed; what their servers left is in {}", temporary.display()),
    }
}

/// Runs pytest with its output in a file, and returns the last line.
fn logged(
    suite: &Suite,
    zkd: &Path,
    ports: Ports,
    folder: &Path,
    tests: &[String],
    step: &Step,
) -> Result<String> {
    let temporary = fresh(folder)?;
    let log = folder.join("pytest.log");
    let outcome = suite.pytest(zkd, ports, &temporary)?.arg("--color=no").args(tests).logged(&log, step);
    let text = fs::read_to_string(&log).with_context(|| format!("read {}", log.display()))?;
    let Some(summary) = Summary::read(&text) else {
        return outcome.and_then(|()| bail!("pytest ended without a closing line; see {}", log.display()));
    };
    if outcome.is_err() {
        let failure = || anyhow!("{}\n{}\nsee {}", summary.tests.join("\n"), summary.closing, log.display());
        let again = suite.pytest(zkd, ports, &temporary)?.args(summary.racy_failures().ok_or_else(failure)?);
        again.logged(&folder.join("again.log"), step).with_context(failure)?;
    }
    if let Some(test) = summary.tests.iter().find(|test| is_unexpected_skip(test)) {
        bail!("a test was skipped unexpectedly: {test}; see {}", log.display());
    }
    Ok(summary.closing.to_owned())
}

/// Empties `folder` and creates a folder for temporary files in it.
fn fresh(folder: &Path) -> Result<PathBuf> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("empty {}", folder.display()))?;
    }
    let temporary = folder.join("tmp");
    fs::create_dir_all(&temporary).with_context(|| format!("create {}", temporary.display()))?;
    Ok(temporary)
}

/// The summary that pytest prints at the end. Threads that are still running may add lines to the
/// log after it.
struct Summary<'a> {
    /// One line for each test that failed or was skipped.
    tests: Vec<&'a str>,
    closing: &'a str,
}

impl<'a> Summary<'a> {
    /// Returns the failed tests, if there are some and all of them are [`RACY`].
    fn racy_failures(&self) -> Option<Vec<&'a str>> {
        let failures = self.tests.iter().filter(|line| !line.starts_with("SKIPPED "));
        let racy = failures.map(|line| line.split(' ').nth(1).filter(|test| test.ends_with(RACY)));
        racy.collect::<Option<Vec<_>>>().filter(|tests| !tests.is_empty())
    }

    fn read(log: &'a str) -> Option<Self> {
        let is_title = |line: &&str| line.starts_with('=');
        let mut before = log.lines().rev().skip_while(|line| !is_title(line));
        let closing = before.next()?;
        let mut tests: Vec<_> = before.by_ref().take_while(|line| !is_title(line)).collect();
        tests.reverse();
        // If no test failed or was skipped, the lines between the last two titles belong to another section.
        tests.retain(|line| ["FAILED ", "ERROR ", "SKIPPED "].iter().any(|word| line.starts_with(word)));
        Some(Self { tests, closing })
    }
}

fn is_unexpected_skip(line: &str) -> bool {
    line.starts_with("SKIPPED ") && !SKIPPED.iter().any(|reason| line.ends_with(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "\
kazoo/tests/test_sasl.py FAILED [ 15%]
FAILED of a server's own words
=========================== short test summary info ============================
SKIPPED [2] kazoo/tests/test_sasl.py:134: Kerberos support not available.
SKIPPED [1] kazoo/tests/test_gevent_handler.py:19: gevent not available.
FAILED kazoo/tests/test_lock.py::TestLock::test_read - AssertionError
============= 1 failed, 100 passed, 3 skipped in 108.45s (0:01:48) =============
Connection dropped: socket connection error: Connection refused
";

    #[test]
    fn only_the_summary_is_parsed() {
        let summary = Summary::read(LOG).expect("a summary");
        assert_eq!(summary.tests.len(), 3, "{:?}", summary.tests);
        assert!(summary.tests[2].starts_with("FAILED kazoo/tests/test_lock.py"));
        assert!(summary.closing.contains("1 failed, 100 passed"));
        let passed = Summary::read("== warnings summary ==\nFutureWarning\n== 9 passed in 1.0s ==\n")
            .expect("a summary");
        assert_eq!((passed.tests.len(), passed.closing), (0, "== 9 passed in 1.0s =="));
        assert!(Summary::read("collecting ...").is_none());
    }

    #[test]
    fn a_test_skipped_for_a_missing_module_is_a_failure() {
        let summary = Summary::read(LOG).expect("a summary");
        let unexpected: Vec<_> = summary.tests.into_iter().filter(|test| is_unexpected_skip(test)).collect();
        assert_eq!(unexpected, ["SKIPPED [1] kazoo/tests/test_gevent_handler.py:19: gevent not available."]);
    }

    #[test]
    fn a_run_is_repeated_only_for_the_test_with_a_race() {
        let repeated =
            |tests: &[&'static str]| Summary { tests: tests.to_vec(), closing: "" }.racy_failures();
        let (skipped, racy) = ("SKIPPED [1] a.py:1: why", "FAILED a.py::A::test_invalid_sasl_auth - timeout");
        assert_eq!(repeated(&[skipped, racy]), Some(vec!["a.py::A::test_invalid_sasl_auth"]));
        assert_eq!(repeated(&[racy, "FAILED a.py::A::test_other"]), None);
        assert_eq!(repeated(&[skipped]), None);
    }
}
