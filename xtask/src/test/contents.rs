//! Assigns each test of the workspace to one stage, by the start of its name.
//!
//! A name begins with the test's program: `e2e::backup::…` for an integration test, and `lib-zkd::…` or `bin-xtask::…`
//! for a unit test. The longest matching prefix wins. A stage starts its tests in the order of its prefixes, so the slowest
//! come first.

use anyhow::{Result, ensure};

use super::programs::Test;
use super::stage::Stage;

const TABLE: &str = "xtask/src/test/table.rs";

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
struct Prefix {
    prefix: &'static str,
    is_ignored: bool,
    stage: Option<Stage>,
}

fn rows() -> impl Iterator<Item = Prefix> {
    let of = |stage: Stage, prefixes: &'static [&'static str], is_ignored: bool| {
        prefixes.iter().map(move |prefix| Prefix { prefix, is_ignored, stage: Some(stage) })
    };
    let own =
        move |stage: Stage| of(stage, stage.row().plain, false).chain(of(stage, stage.row().ignored, true));
    let manual = MANUAL.iter().map(|prefix| Prefix { prefix, is_ignored: true, stage: None });
    Stage::all().flat_map(own).chain(manual)
}

fn row(test: &Test) -> Option<Prefix> {
    let matches = |row: &Prefix| row.is_ignored == test.is_ignored && test.name.starts_with(row.prefix);
    rows().filter(matches).max_by_key(|row| row.prefix.len())
}

/// The stage that runs a test, if any.
pub fn stage(test: &Test) -> Option<Stage> {
    row(test)?.stage
}

/// The integration programs with the tests of a stage. Empty if the stage has unit tests, and so needs all programs.
pub fn programs(stage: Stage) -> Vec<&'static str> {
    let program = |row: Prefix| Some(row.prefix.split_once("::")?.0).filter(|name| !name.contains('-'));
    rows().filter(|row| row.stage == Some(stage)).map(program).collect::<Option<_>>().unwrap_or_default()
}

/// Returns the tests of a stage, with one group for each prefix.
///
/// # Errors
/// If a prefix has no test, for example because it was renamed.
pub fn groups(stage: Stage, tests: &[Test]) -> Result<Vec<Vec<Test>>> {
    rows().filter(|row| row.stage == Some(stage)).map(|row| group(row, tests)).collect()
}

fn group(wanted: Prefix, tests: &[Test]) -> Result<Vec<Test>> {
    let group: Vec<Test> = tests.iter().filter(|test| row(test) == Some(wanted)).cloned().collect();
    ensure!(!group.is_empty(), "no test's name starts with {}; correct it in {TABLE}", wanted.prefix);
    Ok(group)
}

/// Fails unless each test of the workspace has a prefix, and each prefix has a test.
pub fn check(tests: &[Test]) -> Result<()> {
    let lost: Vec<&str> = tests.iter().filter(|test| row(test).is_none()).map(|test| &*test.name).collect();
    ensure!(
        lost.is_empty(),
        "no stage runs these ignored tests: {}; add them to a stage in {TABLE}, or to MANUAL in {}",
        lost.join(", "),
        file!()
    );
    rows().try_for_each(|row| group(row, tests).map(drop))
}

#[cfg(test)]
mod tests {
    use super::Stage::*;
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
        assert!(check(&tests[1..]).unwrap_err().to_string().contains("starts with zkd::members::arm64::"));
        tests.push(test("e2e::new::a", true));
        assert!(check(&tests).unwrap_err().to_string().contains("ignored tests: e2e::new::a;"));
    }

    #[test]
    fn a_stage_builds_only_its_programs() {
        assert_eq!(programs(Clients), ["e2e", "e2e", "cli"]);
        assert!(programs(Unit).is_empty() && programs(Tools).is_empty());
    }
}
