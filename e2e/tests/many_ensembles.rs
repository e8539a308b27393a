//! Measures one operator with 200 ensembles: 30 with one member each, and 170 that are suspended.
//!
//! This takes 15 minutes, so `cargo xtask test` leaves it out. After `cargo xtask up`: `cargo test --locked --workspace
//! --test e2e many_ensembles:: -- --ignored --nocapture`

use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use zke_e2e::cgroup::processes;
use zke_e2e::ensemble::{Ensemble, manifest};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

const RUNNING: usize = 30;
const SUSPENDED: usize = 170;
/// Time limit for the start. About thirty members need a few minutes on two cores.
const START_LIMIT: Duration = Duration::from_secs(900);
/// The duration of the idle measurement. The operator checks an idle ensemble once a minute.
const IDLE: Duration = Duration::from_secs(300);
/// The maximum CPU usage of an idle operator, in cores.
const IDLE_MAX: f64 = 0.1;
/// The unit of CPU times in /proc.
const TICKS_PER_SECOND: f64 = 100.0;
/// Time limit for the operator's response to a change of one ensemble, while the members of all others do not respond.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

fn running(number: usize) -> String {
    format!("running-{number}")
}

#[test]
#[ignore = "takes 15 minutes and needs the local cluster: cargo xtask up"]
fn one_operator_manages_200_ensembles() -> Result<()> {
    let scenario = Scenario::under("many", Rules::for_ensembles(&[1; RUNNING]))?;
    let started = (0..RUNNING).map(|number| manifest(&running(number), 1));
    let suspended = (0..SUSPENDED).map(|number| {
        let mut ensemble = manifest(&format!("suspended-{number}"), 1);
        ensemble["spec"]["suspend"] = json!(true);
        ensemble
    });
    let all: Vec<Value> = started.chain(suspended).collect();
    scenario.apply(&json!({"apiVersion": "v1", "kind": "List", "items": all}))?;
    wait_for("all ensembles", START_LIMIT, || {
        let ensembles = scenario.json("get zke")?;
        let ensembles = ensembles["items"].as_array().context("a list")?;
        let served = ensembles.iter().filter(|one| one["status"]["readyReplicas"] == 1).count();
        let observed = ensembles
            .iter()
            .filter(|one| one["status"]["observedGeneration"] == one["metadata"]["generation"])
            .count();
        Ok((served == RUNNING && observed == RUNNING + SUSPENDED).then_some(()))
    })?;

    let operator = *processes("zke-operator")?.first().context("no operator runs")?;
    // Wait until the operator has finished its initial work.
    thread::sleep(Duration::from_secs(60));
    let (cpu, memory, begun) = (cpu_seconds(operator)?, memory_kib(operator)?, Instant::now());
    thread::sleep(IDLE);
    let cores = (cpu_seconds(operator)? - cpu) / begun.elapsed().as_secs_f64();
    let memory_after = memory_kib(operator)?;
    println!("operator: {cores:.3} cores, {memory} KiB of memory, {memory_after} KiB five minutes later");

    let answered = answer_while_others_hang(&scenario)?;
    println!(
        "a change was observed after {answered:.1?} while the members of {} ensembles hung",
        RUNNING - 1
    );
    ensure!(cores < IDLE_MAX, "an idle operator uses {cores:.3} cores");
    ensure!(memory_after < memory + memory / 10, "the operator's memory grows");
    Ok(())
}

/// Suspends the members of all ensembles except the first, like the failure of a zone.
fn answer_while_others_hang(scenario: &Scenario) -> Result<Duration> {
    let first = Ensemble::existing(scenario, &running(0));
    let own = format!("{}-0", running(0));
    let names = (1..RUNNING).map(|number| format!("{}-0", running(number))).collect::<Vec<_>>();
    let mut members = processes("zkd")?;
    members.retain(|pid| host_name(*pid).is_ok_and(|host| host != own && names.contains(&host)));
    ensure!(members.len() == RUNNING - 1, "found {} members", members.len());
    let signal = |signal| {
        for pid in &members {
            // The signal fails if a member has exited. Such a member does not respond either.
            let _ = kill_process(*pid, signal);
        }
    };
    signal(Signal::STOP);
    // The operator checks an ensemble after its pods or its spec change, and waits for members that do not respond.
    for number in 1..RUNNING {
        let ensemble = Ensemble::existing(scenario, &running(number));
        ensemble.patch(&json!({"spec": {"progressDeadlineSeconds": 601}}))?;
    }
    let begun = Instant::now();
    first.patch(&json!({"spec": {"progressDeadlineSeconds": 601}}))?;
    let answered = wait_for("an answer", ANSWER_LIMIT, || {
        let object = first.object()?;
        Ok((object["status"]["observedGeneration"] == object["metadata"]["generation"])
            .then(|| begun.elapsed()))
    });
    signal(Signal::CONT);
    answered
}

/// Returns the name of the pod, which Kubernetes uses as the host name of a container.
fn host_name(pid: Pid) -> Result<String> {
    let environment = fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero()))?;
    let variables =
        environment.split(|byte| *byte == 0).filter_map(|variable| std::str::from_utf8(variable).ok());
    let mut names = variables.filter_map(|variable| variable.strip_prefix("HOSTNAME="));
    Ok(names.next().context("a process without HOSTNAME")?.to_owned())
}

fn cpu_seconds(pid: Pid) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()))?;
    // The program's name may contain spaces. The CPU times are fields 12 and 13 after it.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u64 = fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    Ok(ticks as f64 / TICKS_PER_SECOND)
}

fn memory_kib(pid: Pid) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero()))?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let amount = resident.and_then(|amount| amount.split_whitespace().next()).context("no VmRSS")?;
    amount.parse().context("VmRSS")
}
