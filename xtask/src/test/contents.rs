//! Assigns each test of the workspace to one stage, by the start of its name.
//!
//! A name begins with the test's program: `e2e::backup::…` for an integration test, and `lib-zkd::…` or `bin-xtask::…`
//! for a unit test. The longest matching prefix wins. A stage starts its tests in the order of the rows, so the slowest
//! come first.

use anyhow::{Result, ensure};

use super::programs::Test;
use super::stage::Stage::{self, *};

pub const KILLED_RESTORE: &str =
    "e2e::restore::in_place::a_restore_goes_forward_if_the_operator_is_killed_at_each_step";

/// The only test of GitOps that needs a running cluster instead of an empty one.
pub const FLUX_REBUILD: &str =
    "e2e::restore::flux::flux_brings_the_data_back_after_the_namespace_was_deleted";

/// The tests that plain `cargo test` runs.
const PLAIN: &[(Stage, &[&str])] = &[
    (Seeds, &["sim::random::"]),
    (Simulation, &["sim::"]),
    (Servers, &["zkd::client::", "released::", "zkd::members::library::"]),
    (Processes, &["zkd::members::", "zkd::archive::", "zkd::", "cli::", "flood::", "xtask::bench::"]),
    (Processes, &["xtask::plain::"]),
    (Unit, &[""]),
];

/// The tests with `#[ignore]`.
const IGNORED: &[(Stage, &[&str])] = &[
    (LifeCycle, &["xtask::life_cycle::"]),
    (Install, &["xtask::install::"]),
    (GitOps, &["xtask::gitops::", FLUX_REBUILD]),
    (MainJob, &["e2e::main_job::"]),
    // These stop or change the operator or a node, which would disturb other tests. Losing a node also disturbs the
    // ensemble of the quick start, so its tests come first.
    (
        Cluster,
        &[
            "e2e::local_cluster::",
            "e2e::quickstart::",
            "e2e::pods::placement::a_majority_on_one_node_or_in_one_zone_of_several_is_reported",
            "e2e::life::limits::the_operator_respects_watch_namespaces_and_max_concurrent_updates",
            "e2e::life::tenant::a_tenant_tests_its_chart_and_deletes_its_namespace",
            "e2e::life::old_volumes::a_majority_from_before_a_recovery_serves_nobody_until_it_is_chosen",
            "e2e::life::replace::a_member_whose_node_is_lost_gets_a_volume_on_another_node",
            "e2e::operations::a_node_is_drained_in_the_middle_of_an_update",
            "e2e::pods::subchart::an_upgrade_a_drain_a_deleted_volume_and_a_reinstall_lose_no_write",
            "e2e::operations::a_killed_operator_continues_its_operation",
            "e2e::ensemble::an_ensemble_serves_and_heals_without_its_operator",
        ],
    ),
    (Upgrade, &["e2e::life::release::", "released::mixed::"]),
    (OldUpgrade, &["e2e::life::release::an_ensemble_of_0_1_0"]),
    (Ensembles, &["e2e::operations::", "e2e::ensemble::", "e2e::pods::", "e2e::fields::"]),
    (Tasks, &["e2e::documents::", "cli::zke::", "e2e::backup::", "e2e::monitoring::"]),
    (Restores, &["e2e::restore::", KILLED_RESTORE]),
    (Memory, &["e2e::memory::"]),
    (AddOns, &["e2e::life::", "e2e::certificates::", "e2e::network::", "e2e::security::", "e2e::import::"]),
    (TakeOver, &["cli::take_over::"]),
    (Pravega, &["e2e::pravega::"]),
    (Kerberos, &["e2e::kerberos::"]),
    (Dockerfile, &["e2e::dockerfile::"]),
    (Arm64, &["zkd::members::arm64::"]),
    (Torture, &["torture::"]),
    (Clients, &["e2e::clients::", "cli::take_over::page::"]),
    (ClickHouse, &["e2e::clickhouse::"]),
    (Pulsar, &["e2e::pulsar::"]),
    (Buckets, &["zkd::archive::bucket::", "cli::zke::backups::bucket::", "cli::zke::moments::bucket::"]),
    (Stores, &["zkd::archive::bucket::a_backup_in_azure", "zkd::archive::bucket::chain::"]),
    (Migration, &["zkd::archive::zookeeper::", "zkd::archive::beside_zookeeper::"]),
    (Disks, &["zkd::members::", "zkd::archive::lost_writes::", "zkd::archive::sudo::"]),
    (Hosts, &["cli::hosts::"]),
    (Release, &["xtask::release::"]),
    (Tools, &["lib-zke_net::", "lib-zke_kit::", "bin-xtask::"]),
];

/// The tests with `#[ignore]` that no stage runs: they measure, write records, or are started by another test.
const MANUAL: &[&str] = &[
    "cli::take_over::benchmark::",
    "cost::",
    "e2e::many_ensembles::",
    "e2e::restore::benchmark::",
    "lib-zke_backups::history::disasters::bench::",
    "released::record",
    "sim::mutants::",
    "zkd::console::benchmark::",
];

#[derive(Debug, Clone, Copy, PartialEq)]
struct Row {
    prefix: &'static str,
    is_ignored: bool,
    stage: Option<Stage>,
}

fn rows() -> impl Iterator<Item = Row> {
    let of = |table: &'static [(Stage, &[&str])], is_ignored: bool| {
        table.iter().flat_map(move |(stage, prefixes)| {
            prefixes.iter().map(move |prefix| Row { prefix, is_ignored, stage: Some(*stage) })
        })
    };
    let manual = MANUAL.iter().map(|prefix| Row { prefix, is_ignored: true, stage: None });
    of(PLAIN, false).chain(of(IGNORED, true)).chain(manual)
}

fn row(test: &Test) -> Option<Row> {
    let matches = |row: &Row| row.is_ignored == test.is_ignored && test.name.starts_with(row.prefix);
    rows().filter(matches).max_by_key(|row| row.prefix.len())
}

/// The stage that runs a test, if any.
pub fn stage(test: &Test) -> Option<Stage> {
    row(test)?.stage
}

/// The integration programs with the tests of a stage. Empty if the stage has unit tests, and so needs all programs.
pub fn programs(stage: Stage) -> Vec<&'static str> {
    let program = |row: Row| Some(row.prefix.split_once("::")?.0).filter(|name| !name.contains('-'));
    rows().filter(|row| row.stage == Some(stage)).map(program).collect::<Option<_>>().unwrap_or_default()
}

/// Returns the tests of a stage, with one group for each row.
///
/// # Errors
/// If a row has no test, for example because it was renamed.
pub fn groups(stage: Stage, tests: &[Test]) -> Result<Vec<Vec<Test>>> {
    rows().filter(|row| row.stage == Some(stage)).map(|row| group(row, tests)).collect()
}

fn group(wanted: Row, tests: &[Test]) -> Result<Vec<Test>> {
    let group: Vec<Test> = tests.iter().filter(|test| row(test) == Some(wanted)).cloned().collect();
    ensure!(!group.is_empty(), "no test's name starts with {}; correct it in {}", wanted.prefix, file!());
    Ok(group)
}

/// Fails unless each test of the workspace has a row, and each row has a test.
pub fn check(tests: &[Test]) -> Result<()> {
    let lost: Vec<&str> = tests.iter().filter(|test| row(test).is_none()).map(|test| &*test.name).collect();
    ensure!(
        lost.is_empty(),
        "no stage runs these ignored tests: {}; add them to a stage, or to MANUAL, in {}",
        lost.join(", "),
        file!()
    );
    rows().try_for_each(|row| group(row, tests).map(drop))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test(name: &str, is_ignored: bool) -> Test {
        Test { name: name.to_owned(), is_ignored, program: "p".into(), folder: "f".into() }
    }

    #[test]
    fn the_longest_prefix_decides_and_a_new_plain_test_needs_no_row() {
        assert_eq!(stage(&test("e2e::life::release::a", true)), Some(Upgrade));
        assert_eq!(stage(&test("e2e::life::volumes::a", true)), Some(AddOns));
        assert_eq!(stage(&test("e2e::restore::benchmark::a", true)), None);
        assert_eq!(stage(&test("e2e::life::release::a", false)), Some(Unit));
    }

    #[test]
    fn a_test_without_a_stage_and_a_row_without_a_test_are_errors() {
        let mut tests: Vec<_> = rows().map(|row| test(row.prefix, row.is_ignored)).collect();
        check(&tests).unwrap();
        assert!(check(&tests[1..]).unwrap_err().to_string().contains("starts with sim::random::"));
        tests.push(test("e2e::new::a", true));
        assert!(check(&tests).unwrap_err().to_string().contains("ignored tests: e2e::new::a;"));
    }

    #[test]
    fn a_stage_builds_only_its_programs() {
        assert_eq!(programs(Clients), ["e2e", "cli"]);
        assert!(programs(Unit).is_empty() && programs(Tools).is_empty());
    }
}
