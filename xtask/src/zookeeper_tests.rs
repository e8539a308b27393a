//! Runs Apache ZooKeeper's own tests against `zkd`: those in which a client uses a server.
//!
//! The compiled tests come from Maven Central, unchanged. They start servers in their own JVM; the classes in
//! `testing/zookeeper-tests` start a process instead. `tests.txt` beside them lists the tests.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use zke_kit::checkout::Checkout;
use zke_kit::java::Java;
use zke_kit::program::Program;
use zke_kit::progress::{Progress, Step, clock};
use zke_kit::zookeeper;
use zke_kit::{build, packages};

use crate::servers::{self, Product, Programs, Settings};
use crate::test::parallel;

const PROJECT: &str = "testing/zookeeper-tests";
/// Time limit for a class of tests. The longest one needs five minutes on a busy machine.
const CLASS_LIMIT: Duration = Duration::from_secs(480);
/// The number of classes that run in parallel. Most tests wait for servers and sessions.
const AT_A_TIME: usize = 2;
/// The super user of ZooKeeper's tests, with the password `test`. ZooKeeper's build sets it for all of them.
const SUPER_USER: &str =
    "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=";
/// This class connects to 127.0.0.1, but the certificate names only localhost. Other classes test that this fails.
const NEEDS_REVERSE_LOOKUP: &str = "test.SaslDigestAuthOverSSLTest";
/// Settings with a placeholder, which the Java classes replace by the properties that a test has set.
const PROPERTIES: Settings = Settings { zoo_cfg: "", properties: &["{properties}"] };

#[derive(Args, Debug)]
pub struct Options {
    /// Use this zkd instead of building one.
    #[arg(long, value_name = "FILE")]
    zkd: Option<PathBuf>,
    /// The server to test. If a test also fails with ZooKeeper, it does not show a difference between the servers.
    #[arg(long, default_value = "zkd")]
    server: Product,
    /// Run only these classes, for example test.WatcherTest
    #[arg(value_name = "CLASS")]
    classes: Vec<String>,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    packages::install_programs(&[("setpriv", "util-linux")], progress)?;
    let java = Java::build(&checkout.path(PROJECT), progress)?;
    let server = server(checkout, options, progress)?;
    let list = checkout.path(PROJECT).join("tests.txt");
    let list = fs::read_to_string(&list).with_context(|| format!("read {}", list.display()))?;
    let classes = select(read(&list), &options.classes)?;
    let folder = checkout.path("target/zookeeper-tests");
    let name = format!("ZooKeeper's own tests with {}", options.server.name());
    key_stores(&folder.join("data/ssl"))?;
    let run = Run { java, server, folder, count: classes.len() };
    let (passed, failed) = progress.step(&name, |step| Ok(run.all(classes, step)))?;
    progress.say(&format!("{passed} tests passed, {failed} failed"));
    ensure!(failed == 0, "tests of ZooKeeper failed; see {}", run.folder.display());
    Ok(())
}

/// The command line of the server, without its configuration file.
fn server(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<Vec<String>> {
    let is_zkd = options.server == Product::Zkd;
    let zkd = match &options.zkd {
        Some(file) => file.canonicalize().with_context(|| format!("find {}", file.display()))?,
        None if is_zkd => build::zkd(checkout, progress)?,
        None => PathBuf::new(),
    };
    let zookeeper = if is_zkd { None } else { Some(zookeeper::fetch(progress)?) };
    servers::command(options.server, &Programs { zkd, zookeeper }, &PROPERTIES)
}

/// Creates the key stores for the TLS tests. As in ZooKeeper's build, the certificates are expired and are their own
/// trust anchors.
fn key_stores(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("empty {}", folder.display()))?;
    }
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    let keytool = |arguments: &[&str]| {
        let common = ["-storepass", "testpass", "-storetype", "JKS", "-alias", "test"];
        Program::new("keytool").directory(folder).args(arguments).args(common).run()
    };
    for store in ["testKeyStore.jks", "testUntrustedKeyStore.jks"] {
        let key = ["-genkeypair", "-keystore", store, "-keypass", "testpass", "-keyalg", "RSA"];
        let certificate = ["-dname", "CN=localhost", "-startdate", "-1y", "-validity", "90"];
        keytool(&[&key[..], &certificate, &["-ext", "SAN=dns:localhost"]].concat())?;
    }
    keytool(&["-exportcert", "-keystore", "testKeyStore.jks", "-file", "own.crt"])?;
    keytool(&["-importcert", "-noprompt", "-keystore", "testTrustStore.jks", "-file", "own.crt"])
}

/// A class of tests, without `org.apache.zookeeper.`
#[derive(Clone, Debug, PartialEq)]
struct Class {
    name: String,
    /// The tests of this class that are not run.
    left_out: Vec<String>,
}

/// Reads `tests.txt`: a class on each line, then an indented line for each test that is left out, with the reason.
fn read(list: &str) -> Vec<Class> {
    let mut classes: Vec<Class> = Vec::new();
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let word = line.split([' ', ':']).find(|word| !word.is_empty()).unwrap_or_default().to_owned();
        match classes.last_mut() {
            Some(class) if line.starts_with(' ') => class.left_out.push(word),
            _ => classes.push(Class { name: word, left_out: Vec::new() }),
        }
    }
    classes
}

fn select(mut classes: Vec<Class>, names: &[String]) -> Result<Vec<Class>> {
    let known: HashSet<_> = classes.iter().map(|class| class.name.as_str()).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(name.as_str())) {
        bail!("{PROJECT}/tests.txt has no class {name}");
    }
    classes.retain(|class| names.is_empty() || names.contains(&class.name));
    Ok(classes)
}

struct Run {
    java: Java,
    server: Vec<String>,
    /// Contains a folder for each class, with its log and the files of its servers.
    folder: PathBuf,
    count: usize,
}

impl Run {
    /// Runs the classes, and returns how many tests passed and failed.
    fn all(&self, classes: Vec<Class>, step: &Step) -> (usize, usize) {
        let numbered: Vec<_> = classes.into_iter().zip(1..).collect();
        let (mut passed, mut failed) = (0, 0);
        parallel::run(
            numbered,
            |waiting, running| (running.len() < AT_A_TIME && !waiting.is_empty()).then_some(0),
            |(class, number)| self.class(class, *number),
            |(class, _), elapsed, outcome| {
                let log = fs::read_to_string(self.log(class)).unwrap_or_default();
                let mut results = Results::read(&log);
                if let Err(error) = outcome {
                    results.failed.push(format!("{error:#}"));
                }
                let mut text = format!("{}: {} passed ({})\n", class.name, results.passed, clock(elapsed));
                for line in &results.failed {
                    text.push_str(&format!("  FAILED {line}\n"));
                }
                step.print(&text);
                passed += results.passed;
                failed += results.failed.len();
            },
            |running| {
                step.detail(
                    running.iter().map(|(class, _)| class.name.as_str()).collect::<Vec<_>>().join(", "),
                );
            },
        );
        (passed, failed)
    }

    fn class(&self, class: &Class, number: usize) -> Result<()> {
        let folder = self.folder.join(&class.name);
        if folder.exists() {
            fs::remove_dir_all(&folder).with_context(|| format!("empty {}", folder.display()))?;
        }
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        let property = |name: &str, value: &dyn std::fmt::Display| format!("-D{name}={value}");
        let command = self.java.command("dev.zkensemble.suite.Run");
        let (java, arguments) = command.split_first().context("an empty command line")?;
        let program = Program::new(java)
            .directory(&folder)
            .args([
                SUPER_USER.to_owned(),
                property("suite.folder", &folder.display()),
                property("suite.server", &self.server.join("\n")),
                property("build.test.dir", &folder.join("data").display()),
                property("test.data.dir", &self.folder.join("data").display()),
                // Each class uses a range of ports of its own.
                property("test.junit.threads", &(self.count + 1)),
                property("zookeeper.junit.threadid", &number),
                property("org.slf4j.simpleLogger.logFile", &folder.join("client.log").display()),
                property("org.slf4j.simpleLogger.showDateTime", &true),
            ])
            .args(
                (class.name == NEEDS_REVERSE_LOOKUP)
                    .then(|| property("zookeeper.ssl.allowReverseDnsLookup", &true)),
            )
            .args(arguments)
            .arg(format!("org.apache.zookeeper.{}", class.name))
            .args(&class.left_out);
        // The results of the tests are in the log.
        program.within(CLASS_LIMIT).recorded(&self.log(class)).map(drop)
    }

    fn log(&self, class: &Class) -> PathBuf {
        self.folder.join(&class.name).join("results.log")
    }
}

/// The results that the Java program has printed for a class.
#[derive(Debug, PartialEq)]
struct Results {
    passed: usize,
    /// A line for each test, with the reason.
    failed: Vec<String>,
}

impl Results {
    fn read(log: &str) -> Results {
        let lines = |start: &'static str| log.lines().filter_map(move |line| line.strip_prefix(start));
        let mut failed: Vec<_> = lines("test failed: ").map(str::to_owned).collect();
        if lines("all tests have ended").next().is_none() {
            failed.push("the run ended early".to_owned());
        }
        Results { passed: lines("test passed: ").count(), failed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = include_str!("../../testing/zookeeper-tests/tests.txt");
    const DIFFERENCES: &str = include_str!("../../docs/reference/differences.md");

    #[test]
    fn the_list_names_classes_and_their_excluded_tests() {
        let list = "# all\n\ntest.A\n  one: a reason\n  two: another\ntest.B\n";
        let class = |name: &str, left_out: &[&str]| Class {
            name: name.to_owned(),
            left_out: left_out.iter().map(|test| (*test).to_owned()).collect(),
        };
        let all = [class("test.A", &["one", "two"]), class("test.B", &[])];
        assert_eq!(read(list), all);
        assert_eq!(select(read(list), &["test.B".to_owned()]).expect("known"), all[1..]);
        select(read(list), &["test.C".to_owned()]).expect_err("unknown");
    }

    #[test]
    fn differences_that_leave_tests_out_are_documented() {
        let mut class = "";
        for line in LIST.lines().filter(|line| !line.starts_with('#')) {
            let Some(test) = line.strip_prefix("  ") else {
                class = line.rsplit('.').next().unwrap_or(line);
                continue;
            };
            let (test, reason) = test.split_once(": ").expect("a test has a reason");
            let name = format!("`{class}.{test}`");
            assert_eq!(reason == "see docs/reference/differences.md", DIFFERENCES.contains(&name), "{name}");
        }
    }

    #[test]
    fn a_run_without_its_last_line_has_failed() {
        let log = "test passed: a() (12 ms) \ntest failed: b() (7 ms) expected: <1>\n";
        let failed = vec!["b() (7 ms) expected: <1>".to_owned()];
        let whole = format!("{log}all tests have ended\n");
        assert_eq!(Results::read(&whole), Results { passed: 1, failed });
        assert_eq!(Results::read(log).failed.len(), 2);
    }
}
