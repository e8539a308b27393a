//! A ZkEnsemble under test, used through kubectl and client scripts.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use zke_check::{Figures, History, Options, Verdict};
use zke_kit::process::Running;
use zke_kit::wait::wait_for;

use crate::kubectl::{client_address, condition, find_condition};
use crate::network::NODES;
use crate::rules::expect_admitted;
use crate::scenario::Scenario;

/// Time limit until an ensemble is Ready, from empty disks or after the loss of all pods. It takes
/// seconds, or minutes on a busy machine.
pub const READY_LIMIT: Duration = Duration::from_secs(240);

/// Time limit for a writer's progress. After its first 80 writes, about three are acknowledged per second.
pub(crate) const WRITES_LIMIT: Duration = Duration::from_secs(120);

/// An ensemble in a scenario's namespace.
#[derive(Debug)]
pub struct Ensemble<'a> {
    scenario: &'a Scenario,
    pub name: String,
}

impl<'a> Ensemble<'a> {
    /// Creates an ensemble with small volumes and waits until it is Ready.
    pub fn create(scenario: &'a Scenario, name: &str, replicas: u32) -> Result<Self> {
        Self::of_manifest(scenario, &manifest(name, replicas))
    }

    /// Creates an ensemble and waits until it is Ready.
    pub fn of_manifest(scenario: &'a Scenario, manifest: &Value) -> Result<Self> {
        scenario.apply(manifest)?;
        let ensemble =
            Self::existing(scenario, manifest["metadata"]["name"].as_str().context("it has no name")?);
        ensemble.wait_until_ready()?;
        Ok(ensemble)
    }

    /// Uses an existing ensemble.
    pub fn existing(scenario: &'a Scenario, name: &str) -> Self {
        Self { scenario, name: name.to_owned() }
    }

    pub fn object(&self) -> Result<Value> {
        self.scenario.get(&format!("zkensembles/{}", self.name))
    }

    /// Changes the spec, as a user would with `kubectl edit`.
    pub fn patch(&self, change: &Value) -> Result<()> {
        let patch = change.to_string();
        let words = ["patch", "zke", &self.name, "--type=merge", "--patch", &patch];
        let call = ["--namespace", &self.scenario.namespace].into_iter().chain(words);
        self.scenario.kubectl.call(call).run()
    }

    /// Sets the number of members.
    pub fn scale(&self, replicas: u32) -> Result<()> {
        self.scenario.run(&format!("scale zke {} --replicas={replicas}", self.name)).map(drop)
    }

    /// Waits until a condition is true. Returns its reason and message.
    pub fn wait_for_condition(&self, type_: &str) -> Result<(String, String)> {
        let found = wait_for(&format!("{type_} of zke/{}", self.name), READY_LIMIT, || self.holds(type_));
        found.map_err(|error| self.explain(&error))
    }

    /// Waits until a condition is true for this reason. Returns its message.
    pub fn wait_for_reason(&self, type_: &str, reason: &str) -> Result<String> {
        let found = wait_for(&format!("{type_}: {reason} of zke/{}", self.name), READY_LIMIT, || {
            Ok(self.holds(type_)?.filter(|(found, _)| found == reason).map(|(_, message)| message))
        });
        found.map_err(|error| self.explain(&error))
    }

    /// Waits until a condition is true, and its message contains these words.
    pub fn wait_for_message(&self, type_: &str, words: &str) -> Result<()> {
        let found = wait_for(&format!("{words:?} in {type_} of zke/{}", self.name), READY_LIMIT, || {
            Ok(self.holds(type_)?.filter(|(_, message)| message.contains(words)))
        });
        found.map(drop).map_err(|error| self.explain(&error))
    }

    /// Waits until `is_wanted` accepts the status, and returns the status.
    pub fn wait_for_status(&self, what: &str, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let found =
            wait_for(what, READY_LIMIT, || Ok(Some(self.object()?["status"].take()).filter(&is_wanted)));
        found.map_err(|error| self.explain(&error))
    }

    /// The reason and the message of a condition, if it is true.
    fn holds(&self, type_: &str) -> Result<Option<(String, String)>> {
        let ensemble = self.object()?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let found = find_condition(&ensemble, type_).filter(|condition| condition["status"] == "True");
        Ok(found.map(|condition| (text(&condition["reason"]), text(&condition["message"]))))
    }

    /// Waits until the current generation is Ready and every member is ready.
    pub fn wait_until_ready(&self) -> Result<()> {
        let ready = wait_for(&format!("a Ready zke/{}", self.name), READY_LIMIT, || {
            let ensemble = self.object()?;
            let (spec, status) = (&ensemble["spec"], &ensemble["status"]);
            let current = status["observedGeneration"] == ensemble["metadata"]["generation"];
            let complete = status["readyReplicas"] == spec["replicas"];
            let is_ready = complete && condition(&ensemble, "Ready") == Some("True");
            let admitted = expect_admitted(&ensemble);
            Ok((current && (is_ready || admitted.is_err())).then_some(admitted))
        });
        ready.flatten().map_err(|error| self.explain(&error))
    }

    /// Adds the state of the namespace. The cause and the pods come first, because a summary shows only the first lines.
    fn explain(&self, error: &Error) -> Error {
        let look = |line: &str| self.scenario.run(line).unwrap_or_else(|error| format!("{error:#}"));
        let pods = look("get pods --output wide");
        let status = self.object().map(|ensemble| format!("{:#}", ensemble["status"])).unwrap_or_default();
        let events = look("get events --sort-by=.lastTimestamp");
        anyhow!("{error:#}\n{pods}\n{events}\nstatus {status}")
    }

    /// The pod of the leader.
    pub fn leader(&self) -> Result<String> {
        wait_for("a leader in the status", READY_LIMIT, || {
            Ok(self.object()?["status"]["leader"].as_str().map(str::to_owned))
        })
    }

    pub fn pods(&self) -> Result<Vec<Value>> {
        let pods = self.scenario.get(&format!("pods?labelSelector=zkensemble.dev/name={}", self.name))?;
        Ok(pods["items"].as_array().cloned().unwrap_or_default())
    }

    /// Waits until this number of pods is left. This can take longer than the membership change, because Kubernetes may
    /// give a pod its full grace period.
    pub fn wait_for_pods(&self, wanted: usize) -> Result<()> {
        let settled = || Ok((self.pods()?.len() == wanted).then_some(()));
        let waited = wait_for(&format!("{wanted} pods of zke/{}", self.name), READY_LIMIT, settled);
        waited.map_err(|error| self.explain(&error))
    }

    /// A pod that is not the leader.
    pub fn follower(&self) -> Result<String> {
        let leader = self.leader()?;
        let names =
            self.pods()?.into_iter().filter_map(|pod| Some(pod["metadata"]["name"].as_str()?.to_owned()));
        names.into_iter().find(|name| *name != leader).context("there is no follower")
    }

    /// The address of the client Service.
    pub fn service_address(&self) -> Result<String> {
        client_address(&self.scenario.get(&format!("services/{}-client", self.name))?)
    }

    /// The addresses of all members, for clients on this machine.
    pub fn member_addresses(&self) -> Result<String> {
        let pods = self.pods()?;
        let addresses = pods.iter().filter_map(|pod| pod["status"]["podIP"].as_str());
        Ok(addresses.map(|address| format!("{address}:2181")).collect::<Vec<_>>().join(","))
    }

    /// The host names of all members, for clients in pods.
    pub fn member_names(&self) -> Result<String> {
        let namespace = &self.scenario.namespace;
        let name = |pod: &Value| {
            let pod = pod["metadata"]["name"].as_str()?.to_owned();
            Some(format!("{pod}.{}-headless.{namespace}.svc.cluster.local:2181", self.name))
        };
        Ok(self.pods()?.iter().filter_map(name).collect::<Vec<_>>().join(","))
    }

    /// Deletes pods at the same time, and waits until their successors exist. Returns the UIDs of those.
    pub fn replace_pods(&self, pods: &[String]) -> Result<Vec<String>> {
        let before = uids(&self.pods()?);
        self.scenario.run(&format!("delete pod {} --wait=false", pods.join(" ")))?;
        wait_for("the new pods", READY_LIMIT, || {
            let new = uids(&self.pods()?).into_iter().filter(|pod| !before.contains(pod));
            let new: Vec<_> = new.filter(|(name, _)| pods.contains(name)).map(|(_, uid)| uid).collect();
            Ok((new.len() == pods.len()).then_some(new))
        })
    }

    /// Kills the process of the leader, which therefore cannot hand over. Returns when its container has restarted.
    pub fn kill_leader(&self) -> Result<()> {
        let path = format!("pods/{}", self.leader()?);
        let container = |pod: &Value| {
            let id = pod["status"]["containerStatuses"][0]["containerID"].as_str()?;
            Some(id.trim_start_matches("containerd://").to_owned())
        };
        let pod = self.scenario.get(&path)?;
        let node =
            NODES.into_iter().find(|node| pod["spec"]["nodeName"] == node.name()).context("no node")?;
        let killed = container(&pod).context("the leader has no container")?;
        self.scenario.cluster.ctr(node)?.args(["tasks", "kill", "--signal", "KILL", &killed]).run()?;
        wait_for("the restart of the leader", READY_LIMIT, || {
            Ok(container(&self.scenario.get(&path)?).filter(|id| *id != killed).map(drop))
        })
    }

    /// Starts a client on this machine that writes until it is stopped.
    pub fn start_writer(&self, path: &str) -> Result<Writer<'_>> {
        self.start_writer_at(&self.service_address()?, path)
    }

    /// Like [`start_writer`](Self::start_writer), but writes so often that even a short outage delays some writes.
    pub fn start_fast_writer(&self, path: &str) -> Result<Writer<'_>> {
        self.start_writer_with(&self.service_address()?, path, &json!({"pause_s": 0.01}))
    }

    /// Like [`start_writer`](Self::start_writer), for a client that knows only these members.
    pub fn start_writer_at(&self, hosts: &str, path: &str) -> Result<Writer<'_>> {
        self.start_writer_with(hosts, path, &json!({}))
    }

    /// Like [`start_writer_at`](Self::start_writer_at), with more arguments for `KazooClient`.
    pub fn start_writer_with(&self, hosts: &str, path: &str, options: &Value) -> Result<Writer<'_>> {
        let fresh = |what: &str| self.scenario.fresh_file(&format!("{}-{what}", self.name));
        let (journal, log, history) = (fresh("journal")?, fresh("writer.log")?, fresh("history.jsonl")?);
        let script = self.scenario.script("writer.py").arg(hosts).arg(path).arg(&journal).arg(&history);
        let child = Running(script.arg(options.to_string()).spawn(&log)?);
        Ok(Writer { ensemble: self, child, journal, log, history, path: path.to_owned() })
    }

    /// Runs several clients for `seconds` while `meanwhile` changes the ensemble, then runs all checks on their
    /// history. The clients send requests of all kinds, and their sessions end and start again.
    pub fn judge_mixed_load(&self, seconds: u32, meanwhile: impl FnOnce() -> Result<()>) -> Result<()> {
        let (log, history) = (self.scenario.file("mixed.log"), self.scenario.fresh_file("mixed.jsonl")?);
        // Use the Service, because a restarted pod has another address.
        let hosts = self.service_address()?;
        let script = self.scenario.script("mixed.py").arg(hosts).arg("/mixed").arg(&history);
        let mut load = Running(script.arg("--seconds").arg(seconds.to_string()).spawn(&log)?);
        let outcome = meanwhile();
        let ended = wait_for("the end of the mixed load", READY_LIMIT, || Ok(load.try_wait()?));
        outcome?;
        let said = fs::read_to_string(&log).unwrap_or_default();
        ensure!(ended?.success(), "the mixed load failed:\n{said}");
        println!("{}\n{}", said.lines().last().unwrap_or_default(), judge(&[&history])?.0);
        Ok(())
    }

    /// Checks that all acknowledged writes in a writer's journal exist.
    pub fn verify(&self, path: &str, journal: &PathBuf) -> Result<String> {
        self.scenario.script("verify.py").arg(self.service_address()?).arg(path).arg(journal).output()
    }
}

/// A client that writes, and records the acknowledged writes. It is stopped when this value is
/// dropped.
#[derive(Debug)]
pub struct Writer<'a> {
    ensemble: &'a Ensemble<'a>,
    child: Running,
    journal: PathBuf,
    log: PathBuf,
    history: PathBuf,
    path: String,
}

impl Writer<'_> {
    /// Waits until this many more writes are acknowledged.
    pub fn wait_for_writes(&mut self, more: usize) -> Result<()> {
        let wanted = self.acknowledged() + more;
        let waited = wait_for(&format!("{wanted} acknowledged writes"), WRITES_LIMIT, || {
            if let Some(status) = self.child.try_wait().context("read the state of the writer")? {
                let log = fs::read_to_string(&self.log).unwrap_or_default();
                bail!("the writer ended with {status}:\n{log}");
            }
            Ok((self.acknowledged() >= wanted).then_some(()))
        });
        waited.map_err(|error| self.ensemble.explain(&error))
    }

    /// Stops the writer. Checks that it kept its session and that no acknowledged write is missing.
    pub fn finish(mut self) -> Result<PathBuf> {
        println!("{}", self.stop()?.0);
        Ok(self.journal)
    }

    /// Stops and checks the writer like `finish`, and prints the measurements for `event` as a table row. Returns the
    /// longest time without an acknowledged write.
    pub fn report(mut self, event: &str, without_redundancy: Duration) -> Result<Duration> {
        self.wait_for_writes(10)?;
        let (judged, gap) = self.stop()?;
        println!(
            "| {event} | {judged} | no session lost | redundancy missing for {} s |",
            without_redundancy.as_secs()
        );
        Ok(gap)
    }

    /// Waits until the writer learns that its session has ended. Checks that its first `kept_min` writes exist, and that
    /// only the last ones are lost. Returns a summary.
    pub fn finish_after_recovery(mut self, kept_min: usize) -> Result<String> {
        self.wait_until_expired()?;
        let verify = self.ensemble.scenario.script("verify.py").arg(format!("--kept-min={kept_min}"));
        verify.arg(self.ensemble.service_address()?).arg(&self.path).arg(&self.journal).output()
    }

    /// Waits until the writer learns that its session has ended. Returns its journal.
    pub fn wait_until_expired(&mut self) -> Result<PathBuf> {
        wait_for("the end of the writer's session", WRITES_LIMIT, || Ok(self.child.try_wait()?))?;
        let said = fs::read_to_string(&self.log).unwrap_or_default();
        ensure!(said.contains("session LOST"), "the writer failed:\n{said}");
        Ok(self.journal.clone())
    }

    fn stop(&mut self) -> Result<(String, Duration)> {
        // If the writer ended early, its exit status shows it.
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        let status = wait_for("the writer's end", WRITES_LIMIT, || Ok(self.child.try_wait()?))?;
        let said = fs::read_to_string(&self.log).unwrap_or_default();
        ensure!(status.success(), "the writer ended with {status}:\n{said}");
        let scenario = self.ensemble.scenario;
        let dump = scenario.fresh_file(&format!("{}-dump.jsonl", self.ensemble.name))?;
        let verify = scenario.script("verify.py").arg(self.ensemble.service_address()?).arg(&self.path);
        let verified = verify.arg(&self.journal).arg(&dump).output()?;
        println!("{}; {}", said.lines().last().unwrap_or_default(), verified.trim());
        judge(&[&self.history, &dump])
    }

    fn acknowledged(&self) -> usize {
        fs::read(&self.journal).map_or(0, |text| text.iter().filter(|byte| **byte == b'\n').count())
    }
}

/// Runs all checks on the histories and the final state. Returns a summary, and the longest time
/// without an acknowledged write.
fn judge(files: &[&PathBuf]) -> Result<(String, Duration)> {
    let mut history = History::default();
    for file in files {
        let reader = File::open(file).with_context(|| format!("open {}", file.display()))?;
        history.append(BufReader::new(reader)).with_context(|| format!("read {}", file.display()))?;
    }
    judge_history(&history)
}

pub(crate) fn judge_history(history: &History) -> Result<(String, Duration)> {
    let report = zke_check::check(history, &Options::default());
    ensure!(
        report.verdict() == Verdict::Right,
        "a correct server could not have produced this history:\n{report}"
    );
    let Figures { operations, unknown_writes, gaps, .. } = report.figures;
    let gap = gaps.overall.context("fewer than two writes were acknowledged")?;
    let summary = format!(
        "{operations} operations judged, {unknown_writes} of unknown outcome; longest gap without an acknowledged write: {gap}"
    );
    Ok((summary, Duration::from_micros(gap.length_us())))
}

/// The manifest of an ensemble with small volumes.
pub fn manifest(name: &str, replicas: u32) -> Value {
    json!({
        "apiVersion": "zkensemble.dev/v1alpha1",
        "kind": "ZkEnsemble",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "storage": {"size": "1Gi"},
            "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
            "updatePolicy": {"minReadySeconds": 1},
        },
    })
}

/// The images of the pods, without duplicates.
pub fn images(pods: &[Value]) -> Vec<String> {
    let image = |pod: &Value| pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default().to_owned();
    let mut images: Vec<_> = pods.iter().map(image).collect();
    images.sort();
    images.dedup();
    images
}

/// The names of the pods with their UIDs, which change when a pod is recreated.
pub fn uids(pods: &[Value]) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut uids: Vec<_> =
        pods.iter().map(|pod| (text(&pod["metadata"]["name"]), text(&pod["metadata"]["uid"]))).collect();
    uids.sort();
    uids
}
