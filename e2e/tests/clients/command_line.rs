//! Compares the output of ZooKeeper's released command line with zkd and with Apache ZooKeeper.
//!
//! Values that must differ are masked: zxids, times, sessions, and the servers' addresses. Events
//! and replies are compared separately, because the command line prints them from two threads in no
//! defined order. Most commands run on single servers. Those that change an ensemble run on three.

use std::thread;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tempfile::TempDir;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::{Ensemble, server_line};
use zke_kit::java::{Java, QUORUM_PEER};
use zke_kit::ports::free_ports;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::server::{self, Server};

use crate::clients::group::transcript;

const SCRIPT: &str = include_str!("zkcli.txt");
const RECONFIG_SCRIPT: &str = include_str!("zkcli-reconfig.txt");
/// Time limit for about 130 commands, most of which need one round trip.
const SESSION_LIMIT: Duration = Duration::from_secs(60);
/// Settings for both zkd and ZooKeeper.
const SETTINGS: &str = "enforceQuota=true";
/// Additional settings for a single ZooKeeper.
const ZOOKEEPER_SETTINGS: &str = "tickTime=2000\nforceSync=no\nextendedTypesEnabled=true";
/// Settings for both ensembles. The super user is `super:test`. ZooKeeper does not start without the two limits.
const RECONFIG_SETTINGS: &str = "reconfigEnabled=true\ntickTime=2000\ninitLimit=10\nsyncLimit=5\nforceSync=no\n\
     DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only clients"]
fn zkcli_prints_the_same_as_with_apache_zookeeper() -> Result<()> {
    let checkout = Checkout::find()?;
    let progress = Progress::default();
    let zkd = build::zkd(&checkout, &progress)?;
    let java = Java::build(&checkout.path("e2e/java"), &progress)?;
    let folder = TempDir::new()?;
    let settings = format!("{ZOOKEEPER_SETTINGS}\n{SETTINGS}");
    let mut zookeeper = Server::alone(java.command(QUORUM_PEER), &folder.path().join("data"), &settings)?;
    zookeeper.start()?;
    let ensemble = Ensemble::start(&server::zkd(zkd), SETTINGS)?;
    let places = |hosts| Places { hosts, others: Vec::new() };
    let (wanted, found) = (places(zookeeper.address.to_string()), places(ensemble.hosts()));
    let said = same_at(&java, SCRIPT, &wanted, &found)?;
    // Require enough output. Otherwise two sessions that failed in the same way would count as equal.
    ensure!(said.answers.len() > 200 && said.events.len() > 8, "the output is too short");
    Ok(())
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only clients"]
fn zkcli_reconfigures_an_ensemble_as_with_apache_zookeeper() -> Result<()> {
    let checkout = Checkout::find()?;
    let progress = Progress::default();
    let zkd = build::zkd(&checkout, &progress)?;
    let java = Java::build(&checkout.path("e2e/java"), &progress)?;
    let zookeeper = Ensemble::start(&java.command(QUORUM_PEER), RECONFIG_SETTINGS)?;
    let ensemble = Ensemble::start(&server::zkd(zkd), RECONFIG_SETTINGS)?;
    let absent = free_ports(3)?;
    let absent = server_line(4, [absent[0], absent[1], absent[2]]);
    let (wanted, found) = (Places::of(&zookeeper, &absent), Places::of(&ensemble, &absent));
    let said = same_at(&java, RECONFIG_SCRIPT, &wanted, &found)?;
    ensure!(said.answers.len() > 100 && said.events.len() > 2, "the output is too short");
    Ok(())
}

/// Runs the script on ZooKeeper and on zkd, compares the output, and returns it.
fn same_at(java: &Java, script: &str, zookeeper: &Places, zkd: &Places) -> Result<Said> {
    let (wanted, found) = thread::scope(|scope| {
        let wanted = scope.spawn(|| Said::at(java, script, zookeeper));
        let found = Said::at(java, script, zkd);
        (wanted.join().expect("it does not panic"), found)
    });
    let (wanted, found) = (wanted?, found?);
    same(&wanted.answers, &found.answers)?;
    same(&wanted.events, &found.events)?;
    println!("{} lines of answers and {} events are the same", wanted.answers.len(), wanted.events.len());
    Ok(wanted)
}

/// The values of a script's `{placeholders}` for one of the servers.
struct Places {
    hosts: String,
    others: Vec<(String, String)>,
}

impl Places {
    fn of(ensemble: &Ensemble, absent: &str) -> Self {
        let lines = ensemble.lines.iter().map(String::as_str).chain([absent]);
        let mut others: Vec<_> =
            (1..).zip(lines.clone()).map(|(n, line)| (format!("{{server {n}}}"), line.to_owned())).collect();
        others.push(("{observer 4}".to_owned(), absent.replace("participant", "observer")));
        let clients = lines.filter_map(|line| line.split_once(';'));
        others.extend((1..).zip(clients).map(|(n, (_, at))| (format!("{{client {n}}}"), at.to_owned())));
        Self { hosts: ensemble.hosts(), others }
    }

    /// The replacements in the order in which they must be applied: lines before the addresses that
    /// they contain.
    fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        let others = self.others.iter().map(|(name, place)| (name.as_str(), place.as_str()));
        others.chain([("{servers}", self.hosts.as_str())])
    }

    fn filled_in(&self, line: &str) -> String {
        self.all().fold(line.to_owned(), |line, (name, place)| line.replace(name, place))
    }

    fn left_out(&self, line: &str) -> String {
        self.all().fold(line.to_owned(), |line, (name, place)| line.replace(place, name))
    }
}

/// The masked output of one session with the command line.
struct Said {
    answers: Vec<String>,
    events: Vec<String>,
}

impl Said {
    fn at(java: &Java, script: &str, places: &Places) -> Result<Self> {
        let commands = script.lines().filter(|line| !line.starts_with('#'));
        let typed: String = commands.map(|line| places.filled_in(line) + "\n").collect();
        let text = Program::new("sh")
            // Merge standard error into standard output, so that error messages and replies keep their order.
            .args(["-c", "exec \"$@\" 2>&1", "sh"])
            .args(java.command("org.apache.zookeeper.ZooKeeperMain"))
            .args(["-waitforconnection", "-server", &places.hosts])
            .input(typed)
            .within(SESSION_LIMIT)
            .output()?;
        let lines = text.lines().filter(|line| !line.is_empty() && *line != "WATCHER::");
        let (events, mut answers): (Vec<_>, Vec<_>) =
            lines.map(|line| masked(line, places)).partition(|line| line.starts_with("WatchedEvent"));
        sort_identities(&mut answers);
        // The client itself generates the last event of a session, and does not always have time to
        // print it.
        let events = events.into_iter().filter(|event| !event.contains("state:Closed")).collect();
        Ok(Self { answers, events })
    }
}

fn masked(line: &str, places: &Places) -> String {
    const CHANGING: [&str; 5] = ["cZxid = ", "mZxid = ", "pZxid = ", "ctime = ", "mtime = "];
    if let Some(name) = CHANGING.iter().find(|name| line.starts_with(*name)) {
        return format!("{name}…");
    }
    if line.starts_with("ephemeralOwner = ") && line != "ephemeralOwner = 0x0" {
        return "ephemeralOwner = a session".to_owned();
    }
    match line.split_once(" zxid: ") {
        Some((event, _)) if line.starts_with("WatchedEvent") => event.to_owned(),
        _ => version_masked(&places.left_out(line)),
    }
}

/// Masks the version of a configuration, which is a zxid. The version follows its label or precedes the client
/// addresses.
fn version_masked(line: &str) -> String {
    match line.split_once(" {client") {
        Some((version, addresses)) if u64::from_str_radix(version, 16).is_ok() => {
            format!("… {{client{addresses}")
        }
        _ if line.starts_with("version=") => "version=…".to_owned(),
        _ => line.to_owned(),
    }
}

/// Sorts the identities of a client, which Apache ZooKeeper prints in the order of a hash table.
fn sort_identities(lines: &mut [String]) {
    let is_identity = |line: &String| line.starts_with("digest: ") || line.starts_with("ip: ");
    lines.chunk_by_mut(|one, next| is_identity(one) && is_identity(next)).for_each(<[String]>::sort);
}

fn same(wanted: &[String], found: &[String]) -> Result<()> {
    let differ = |at: &usize| wanted.get(*at) != found.get(*at);
    let Some(at) = (0..wanted.len().max(found.len())).find(differ) else { return Ok(()) };
    let around = |lines: &[String]| {
        transcript(&lines[at.saturating_sub(6).min(lines.len())..(at + 3).min(lines.len())])
    };
    bail!("Apache ZooKeeper:\n{}here:\n{}", around(wanted), around(found))
}
