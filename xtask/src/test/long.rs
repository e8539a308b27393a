//! The long stages, and the choice among them for a change and a time limit.

use std::cmp::Reverse;

use super::stage::Stage;

struct Long {
    stage: Stage,
    /// The minutes that the stage adds to a run on two slow cores, including what it builds on a new machine.
    minutes: u32,
    /// The prefixes of the paths that the stage tests, separated by spaces.
    paths: &'static str,
}

const fn long(stage: Stage, minutes: u32, paths: &'static str) -> Long {
    Long { stage, minutes, paths }
}

#[rustfmt::skip]
const STAGES: [Long; 25] = [
    long(Stage::Features, 5, "Cargo. xtask/features/ server/zkd/Cargo. operator/controller/Cargo."),
    long(Stage::LifeCycle, 2, "e2e/src/ e2e/kubernetes/ xtask/src/local xtask/tests/life_cycle"),
    long(Stage::Install, 5, "charts/ xtask/src/up xtask/src/image xtask/tests/install xtask/tests/registry docs/getting-started/install"),
    long(Stage::GitOps, 28, "examples/gitops/ examples/argocd xtask/tests/gitops/ e2e/kubernetes/flux/ docs/tasks/gitops"),
    long(Stage::Cluster, 14, "operator/ charts/ e2e/ xtask/src/up"),
    long(Stage::Upgrade, 16, "testing/releases/ e2e/tests/life/release"),
    long(Stage::Ensembles, 16, "operator/ crds/ charts/ e2e/ server/admin/ server/net/"),
    long(Stage::Tasks, 13, "operator/ charts/ cli/ e2e/ examples/ docs/tasks/ docs/getting-started/ docs/reference/backups docs/runbook"),
    long(Stage::Restores, 12, "operator/ cli/ server/backups/ server/zkd/src/commands/ e2e/tests/restore/ docs/tasks/restore docs/tasks/buckets"),
    long(Stage::AddOns, 20, "operator/ e2e/ server/admin/ server/net/ docs/tasks/"),
    long(Stage::TakeOver, 22, "server/zookeeper-peer/ server/tree/src/follow server/zkd/src/follow cli/src/operate/take_over cli/tests/take_over/ docs/tasks/take-over"),
    long(Stage::Pravega, 12, "operator/controller/src/pravega e2e/tests/pravega/ e2e/solr/ docs/tasks/pravega"),
    long(Stage::Kerberos, 16, "server/zkd/src/access server/front/src/auth/ e2e/tests/kerberos/ e2e/kafka/ docs/tasks/kerberos"),
    long(Stage::ClickHouse, 5, "server/wire/ server/front/src/requests e2e/tests/clickhouse/"),
    long(Stage::Simulation, 6, "server/ client/ testing/sim/ testing/check/ testing/handle/ docs/internals/simulation"),
    long(Stage::Kazoo, 4, "server/wire/ server/tree/ server/front/ server/net/ server/zkd/ e2e/kazoo/ xtask/src/kazoo"),
    long(Stage::Torture, 5, "server/consensus/ server/net/ server/storage/ server/zkd/ testing/torture/ testing/check/"),
    long(Stage::Stores, 4, "server/backups/ server/zkd/src/commands/ server/zkd/tests/archive/bucket"),
    long(Stage::Differences, 1, "server/wire/ server/tree/ server/front/ testing/differential/ xtask/src/differences"),
    long(Stage::Migration, 1, "server/zookeeper-files/ server/zkd/ xtask/src/migration"),
    long(Stage::Console, 3, "server/console/ testing/browser/ xtask/src/console"),
    long(Stage::Gaps, 2, "server/consensus/ testing/bench/ xtask/src/gaps"),
    long(Stage::Disks, 1, "server/storage/ server/consensus/ server/zkd/ README docs/getting-started/install"),
    long(Stage::Release, 1, "xtask/src/release xtask/src/image xtask/tests/re charts/ CHANGELOG docs/internals/release"),
    long(Stage::Tools, 1, "xtask/src/test/linters xtask/src/image"),
];

/// The prefixes of the paths on which every stage depends.
const COMMON: &str = "Cargo. rust-toolchain testing/kit/";

/// Whether `cargo xtask test` runs the stage only on request.
pub fn is_long(stage: Stage) -> bool {
    STAGES.iter().any(|long| long.stage == stage)
}

/// Returns the long stages among `stages` that should not run, each with the reason. Those that test most of the
/// changed files get their time first.
pub fn leave_out(stages: &[Stage], changed: &[String], mut minutes: u32) -> Vec<(Stage, String)> {
    let tested = |long: &Long| {
        let prefixes = || long.paths.split(' ').chain(COMMON.split(' '));
        changed.iter().filter(|file| prefixes().any(|prefix| file.starts_with(prefix))).count()
    };
    let mut candidates: Vec<&Long> = STAGES.iter().filter(|long| stages.contains(&long.stage)).collect();
    candidates.sort_by_key(|long| (Reverse(tested(long)), long.minutes));
    let mut left_out = Vec::new();
    for long in candidates {
        if tested(long) == 0 {
            left_out.push((long.stage, "it tests no changed file".to_owned()));
        } else if long.minutes > minutes {
            left_out.push((
                long.stage,
                format!("it tests changed files, but needs {} min with {minutes} left", long.minutes),
            ));
        } else {
            minutes -= long.minutes;
        }
    }
    left_out
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;
    use zke_kit::checkout::Checkout;

    use super::*;
    use crate::test::sources;

    fn chosen(changed: &[&str], minutes: u32) -> Vec<Stage> {
        let mut stages = STAGES.map(|long| long.stage).to_vec();
        let changed: Vec<_> = changed.iter().map(|file| file.to_string()).collect();
        let left_out = leave_out(&stages, &changed, minutes);
        stages.retain(|stage| left_out.iter().all(|(other, _)| other != stage));
        stages
    }

    #[test]
    fn only_stages_that_test_a_changed_file_run() {
        assert_eq!(chosen(&["testing/browser/Cargo.toml", "LICENSE"], 100), [Stage::Console]);
        assert_eq!(chosen(&["Cargo.lock"], 1_000).len(), STAGES.len());
    }

    #[test]
    fn the_time_goes_to_the_stage_that_tests_most_and_the_rest_to_one_that_fits() {
        let changed = [
            "examples/a",
            "examples/b",
            "examples/c",
            "testing/sim/a",
            "testing/sim/b",
            "testing/differential/a",
        ];
        assert_eq!(chosen(&changed, 14), [Stage::Tasks, Stage::Differences]);
        assert_eq!(chosen(&changed, 0), []);
    }

    #[test]
    fn the_help_marks_the_long_stages() {
        for stage in Stage::value_variants() {
            let help = stage.to_possible_value().unwrap().get_help().unwrap().to_string();
            assert_eq!(help.starts_with("Long: "), is_long(*stage), "{stage:?}");
        }
    }

    #[test]
    fn every_prefix_matches_a_file() {
        let files = sources::list(&Checkout::find().unwrap()).unwrap();
        for prefix in STAGES.iter().map(|long| long.paths).chain([COMMON]).flat_map(|paths| paths.split(' '))
        {
            assert!(files.iter().any(|file| file.to_string_lossy().starts_with(prefix)), "{prefix}");
        }
    }
}
