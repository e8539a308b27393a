//! Runs each scenario with random faults. `ZKE_SIM_SEEDS` and `ZKE_SIM_FIRST`
//! select the seeds.
#![allow(clippy::print_stdout, reason = "a failed seed tells what happened")]

use std::ops::Range;
use std::time::{Duration, Instant};

use zke_consensus::Options;
use zke_sim::scenario::Scenario;
use zke_sim::{kinds, random};

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

/// The seeds that the environment selects, by default the first `count`.
pub fn seeds(count: u64) -> Range<u64> {
    let first = number("ZKE_SIM_FIRST", 1);
    first..first + number("ZKE_SIM_SEEDS", count)
}

#[test]
fn no_seed_shows_clients_incorrect_behavior() {
    run_all(Scenario::Clients, 8);
}

#[test]
fn no_seed_breaks_the_writes_of_keeper() {
    run_all(Scenario::KeeperClients, 3);
}

#[test]
fn no_seed_breaks_the_restore_of_a_subtree() {
    run_all(Scenario::Subtree, 2);
}

#[test]
fn no_seed_breaks_the_move_from_zookeeper() {
    run_all(Scenario::Follow, 2);
}

#[test]
fn no_seed_breaks_a_rare_command() {
    run_all(Scenario::RareCommands, 1);
}

#[test]
fn no_seed_breaks_the_rules_for_old_disks() {
    run_all(Scenario::OldDisks, 10);
}

#[test]
fn a_minority_with_longer_logs_does_not_win_every_election() {
    let findings = Scenario::OldDisks.run(542).findings;
    assert!(findings.is_empty(), "{findings:?}");
}

#[test]
fn no_seed_disturbs_a_client_during_short_stalls() {
    run_all(Scenario::Stalls, 8);
}

#[test]
fn no_seed_leaves_a_client_connected_to_a_hanging_member() {
    run_all(Scenario::Hangs, 12);
}

#[test]
fn a_late_answer_to_a_killed_leader_costs_no_voter_its_turn() {
    let findings = Scenario::Hangs.run(612).findings;
    assert!(findings.is_empty(), "{findings:?}");
}

#[test]
fn no_seed_loses_a_write_in_a_swap_or_on_the_way_back() {
    run_all(Scenario::Swap, 6);
}

#[test]
fn an_old_volume_with_a_write_that_the_swap_has_not_seen_is_refused() {
    let outcome = Scenario::Swap.run(3);
    assert!(outcome.findings.is_empty(), "{:?}", outcome.findings);
    assert_eq!(outcome.notes("the newer files are refused"), 1);
}

/// Runs the selected seeds. If they include the default ones, they must apply every kind of command of the scenario.
fn run_all(scenario: Scenario, default_count: u64) {
    let seeds = seeds(default_count);
    let has_defaults = (1..=default_count).all(|seed| seeds.contains(&seed));
    let mut missing: Vec<_> = kinds::required_of(scenario).filter(|_| has_defaults).collect();
    let mut lacks_transfer = has_defaults && scenario == Scenario::KeeperClients;
    let mut failed = Vec::new();
    for seed in seeds {
        let begun = Instant::now();
        let outcome = scenario.run(seed);
        missing.retain(|kind| !outcome.has_applied(kind));
        let transfers = outcome.notes("installed a snapshot");
        lacks_transfer &= transfers == 0;
        println!(
            "{scenario:?}, seed {seed}: {}; {transfers} snapshots installed ({} ms)",
            outcome.summary,
            begun.elapsed().as_millis()
        );
        if !outcome.findings.is_empty() {
            let lines = outcome.lines.iter().map(ToString::to_string);
            lines
                .filter(|line| line.contains("| stalls: ") || line.contains("| swap: "))
                .for_each(|line| println!("{line}"));
            println!("{outcome}");
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "seeds {failed:?} failed; their records are above");
    assert!(missing.is_empty(), "no run of {scenario:?} has applied {missing:?}");
    assert!(!lacks_transfer, "no run of {scenario:?} has transferred a snapshot");
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let first = random::run(2);
    assert!(first.lines.len() > 1_000, "something happened");
    let again = random::run(2);
    if let Some(place) = first.lines.iter().zip(&again.lines).position(|(one, other)| one != other) {
        for line in &first.lines[place.saturating_sub(10)..place] {
            println!("{line}");
        }
        panic!("the same seed went on differently: {} or {}", first.lines[place], again.lines[place]);
    }
    assert_eq!(first.lines.len(), again.lines.len());
    assert!(first.lines != random::run(3).lines);
}

#[test]
fn a_panic_in_a_task_that_nobody_awaits_fails_the_run() {
    let outcome = random::judged(1, Options::default(), |world| async move {
        world.spawn(async { panic!("on purpose") });
        world.sleep(Duration::from_secs(1)).await;
    });
    assert!(outcome.findings.iter().any(|finding| finding.contains("on purpose")), "{outcome}");
}
