//! The long stages: how long each takes, and which files it tests.

use super::stage::Stage::{self, *};

/// All paths are prefixes, separated by white space.
pub struct Long {
    pub stage: Stage,
    /// The minutes that the stage adds to a run on two slow cores, including what it builds on a new machine.
    pub minutes: u32,
    /// The paths for which this stage is the main test.
    subject: &'static str,
    /// Further paths that it depends on.
    uses: &'static str,
}

const fn long(stage: Stage, minutes: u32, uses: &'static str, subject: &'static str) -> Long {
    Long { stage, minutes, subject, uses }
}

/// The paths on which every stage depends.
const COMMON: &str = ".cargo/ Cargo. rust-toolchain testing/kit/";
const SERVER: &str = "server/ client/ testing/client/";
const CLUSTER: &str =
    "operator/ crds/ charts/ e2e/src/ e2e/cluster/ e2e/node/ e2e/clients/ e2e/kubernetes/ examples/ cli/src/ server/
    xtask/src/up xtask/src/image";

#[rustfmt::skip]
pub const STAGES: [Long; 35] = [
    long(Features, 5, "", "xtask/features/ server/zkd/Cargo. operator/controller/Cargo."),
    long(Fuzz, 5, SERVER, "fuzz/ server/consensus/src/hostile server/storage/src/hostile server/storage/src/log/hostile
        server/tree/src/hostile server/daemon/src/hostile server/daemon/src/tls/hostile server/zookeeper-files/src/hostile
        server/zookeeper-peer/src/hostile server/key-stores/src/hostile"),
    long(Macos, 7, "server/ client/ cli/ operator/api/ e2e/cluster/ xtask/src/", "testing/kit/src/cross server/daemon/src/process
        server/storage/src/disk/real server/net/src/local_socket server/zkd/Cargo. cli/Cargo. xtask/Cargo."),
    long(Arm64, 9, SERVER, "testing/kit/src/cross server/zkd/tests/members/arm64"),
    long(LifeCycle, 2, "e2e/cluster/ e2e/node/ e2e/kubernetes/", "e2e/cluster/src/cluster e2e/cluster/src/inside e2e/cluster/src/supervisor xtask/src/local
        xtask/tests/life_cycle"),
    long(Install, 6, CLUSTER, "charts/zke-operator/ xtask/src/up/existing xtask/tests/install xtask/tests/registry
        xtask/tests/empty_cluster docs/getting-started/install"),
    long(GitOps, 33, CLUSTER, "examples/gitops/ examples/argocd xtask/tests/gitops e2e/kubernetes/flux/
        e2e/kubernetes/git-server/ docs/tasks/gitops e2e/tests/restore/flux"),
    long(Cluster, 17, CLUSTER, "operator/controller/src/runtime e2e/node/ e2e/tests/local_cluster
        e2e/tests/quickstart e2e/tests/pods/placement e2e/tests/life/limits e2e/tests/life/replace e2e/tests/operations
        e2e/tests/ensemble e2e/tests/pods/subchart.rs"),
    // Apply levels, stored formats, the protocols between versions, the CRDs, and what would restart members.
    long(Upgrade, 12, CLUSTER, "server/tree/src/entries server/tree/src/codec server/tree/src/snapshot server/tree/src/state
        server/tree/src/digest server/tree/src/tree server/tree/src/acl server/storage/src/ server/backups/src/archive
        server/backups/src/log/pending server/backups/src/replay/cursor
        server/backups/src/encryption server/backups/src/manifest server/consensus/proto/ server/consensus/src/types
        server/consensus/src/transport server/consensus/src/handle/survey server/consensus/src/membership/probe
        server/consensus/src/membership/founding/frame server/consensus/src/snapshots/transfer_frame
        server/consensus/src/history/frames server/consensus/src/history/outline server/consensus/src/raft/network
        server/consensus/src/leadership/apply_level server/admin/proto/ crds/ charts/zke-operator/files/ operator/api/src/
        operator/controller/src/pod operator/controller/src/ensemble/earlier_releases
        operator/controller/src/ensemble/plan/upgrade operator/controller/src/ensemble/reconcile/upgrade_backup
        testing/releases/ e2e/tests/life/release docs/tasks/upgrade"),
    long(OldUpgrade, 16, CLUSTER, "server/tree/src/entries/level server/consensus/src/leadership/apply_level
        operator/controller/src/ensemble/earlier_releases e2e/tests/life/release"),
    long(Ensembles, 18, CLUSTER, "operator/plan/src/ operator/controller/src/ensemble operator/controller/src/pod
        operator/api/tests/refusals/ charts/zke/ examples/compose e2e/tests/operations e2e/tests/ensemble e2e/tests/pods
        e2e/tests/fields docs/tasks/subchart cli/src/operate/backup/by_pod cli/src/reach/unmanaged"),
    long(Tasks, 13, CLUSTER, "operator/controller/src/backup operator/controller/src/schedule operator/controller/src/job
        server/daemon/src/monitoring/metrics cli/src/observe cli/src/reach cli/src/backups cli/tests/zke e2e/tests/documents e2e/tests/backup
        e2e/tests/monitoring docs/getting-started/first-ensemble docs/reference/backups docs/reference/cli docs/runbook
        docs/tasks/back-up docs/tasks/certificates docs/tasks/check-backups docs/tasks/delete docs/tasks/hibernate
        docs/tasks/monitor docs/tasks/operator docs/tasks/restarts docs/tasks/restore-new docs/tasks/revert docs/tasks/scale
        docs/tasks/schedule-backups docs/tasks/troubleshoot docs/tasks/update"),
    long(Restores, 12, CLUSTER, "operator/plan/src/restore operator/controller/src/restore operator/controller/src/job
        operator/controller/src/ensemble/initial_data cli/src/operate/restore server/backups/ server/daemon/src/admin
        server/zkd/src/commands/backups/restore server/zkd/src/commands/backups/subtree server/zkd/src/commands/backups/verify e2e/tests/restore
        docs/tasks/restore docs/tasks/buckets docs/tasks/back-up docs/tasks/tls.md"),
    long(Memory, 20, CLUSTER, "server/consensus/src/space server/consensus/src/leadership/growth server/tree/src/state/growth
        server/tree/src/collections server/daemon/src/process/memory server/daemon/src/process/container e2e/clients/fill
        e2e/tests/memory"),
    long(AddOns, 20, CLUSTER, "operator/plan/src/replace operator/plan/src/recover operator/plan/src/certificates
        operator/controller/src/access operator/controller/src/certificates operator/controller/src/recovery
        operator/controller/src/user operator/controller/src/ensemble/act/access operator/controller/src/ensemble/act/resize
        operator/controller/src/ensemble/build/network_policy operator/controller/src/ensemble/initial_data/import
        e2e/kubernetes/cert-manager/ e2e/kubernetes/kube-router/ e2e/kubernetes/resizer/ e2e/tests/life
        e2e/tests/certificates e2e/tests/network e2e/tests/security e2e/tests/import examples/secure docs/tasks/certificates
        docs/tasks/migrate-kubernetes docs/tasks/network-policies docs/tasks/recover docs/tasks/replace-disk.md
        docs/tasks/tls.md docs/tasks/users.md docs/tasks/volumes"),
    long(TakeOver, 25, CLUSTER, "server/zookeeper-peer/ server/zookeeper-files/src/directory/tail server/wire/src/transaction
        server/tree/src/entries/follow server/tree/src/state/follow server/daemon/src/monitoring/metrics/follow
        server/consensus/src/handle/follow server/admin/src/follow server/daemon/src/follow server/daemon/src/ports/client_ports
        server/config/src/follow server/zkd/src/commands/zookeeper/tail operator/api/src/ensemble/follow operator/controller/src/pod/follow
        operator/controller/src/ensemble/status/follow cli/src/operate/take_over cli/tests/take_over docs/tasks/take-over"),
    long(Pravega, 14, CLUSTER, "operator/controller/src/pravega e2e/tests/pravega e2e/solr/ docs/tasks/pravega"),
    long(Kerberos, 16, CLUSTER, "operator/api/src/ensemble/auth server/front/src/auth/sasl
        server/front/src/connection/credentials server/daemon/src/access server/config/src/kerberos
        server/front/src/auth/kerberos operator/controller/src/pod/kerberos xtask/src/image/kerberos e2e/tests/kerberos
        e2e/kafka/ docs/tasks/kerberos"),
    long(Dockerfile, 13, CLUSTER, "Dockerfile .dockerignore xtask/src/image e2e/cluster/src/image e2e/tests/dockerfile
        docs/getting-started/install"),
    long(ClickHouse, 5, SERVER, "server/wire/src/keeper server/front/src/requests/keeper
        server/tree/src/state/transaction/keeper server/daemon/src/existing_data/keeper_node e2e/tests/clickhouse
        docs/tasks/clickhouse"),
    long(Pulsar, 2, SERVER, "server/front/src/connection/reads e2e/pulsar/ e2e/tests/pulsar"),
    long(Simulation, 9, SERVER, "server/tree/src/ server/storage/src/ server/consensus/ server/front/ testing/sim/
        testing/runtime/ testing/check/ testing/handle/ docs/internals/simulation"),
    long(Kazoo, 4, SERVER, "server/wire/src/ server/front/ e2e/kazoo/ xtask/src/kazoo"),
    long(ZookeeperTests, 15, SERVER, "testing/zookeeper-tests/ xtask/src/zookeeper_tests"),
    long(Torture, 5, SERVER, "server/consensus/ server/net/ server/storage/src/ testing/torture/ testing/check/
        testing/handle/"),
    long(Stores, 12, "server/zkd/src/commands", "server/backups/ server/zkd/tests/archive/bucket
        server/zkd/src/commands/backups/archive_log"),
    long(Differences, 1, SERVER, "server/wire/src/ server/tree/src/ server/front/ testing/differential/
        xtask/src/differences"),
    long(Migration, 1, SERVER, "server/zookeeper-files/ server/tree/src/migration server/daemon/src/existing_data
        server/zkd/src/commands/zookeeper/import server/zkd/src/commands/zookeeper/export server/zkd/tests/archive/zookeeper
        server/zkd/tests/archive/beside_zookeeper xtask/src/migration"),
    long(Console, 3, "server/daemon/src/monitoring", "server/console/ server/zkd/tests/console testing/browser/
        xtask/src/console"),
    long(Gaps, 2, SERVER, "server/consensus/src/raft server/consensus/src/elections server/consensus/src/leadership
        testing/bench/src/ xtask/src/gaps"),
    long(PodBench, 12, "xtask/src/servers", "testing/bench/ xtask/src/bench"),
    long(Disks, 2, SERVER, "server/storage/src/ server/zkd/tests/members README docs/getting-started/install
        server/consensus/src/history server/consensus/src/handle/histories server/consensus/src/snapshots/continuity
        server/zkd/tests/archive/lost_writes
        server/zkd/src/commands/disk/directories server/zkd/src/commands/probes/check server/zkd/tests/archive/sudo
        server/daemon/src/config/image_volumes server/daemon/src/files/writable"),
    long(Hosts, 8, "server/ client/ cli/src/ testing/torture/src/network docs/tasks/", "packaging/ cli/tests/hosts
        server/daemon/src/process/readiness server/zkd/src/commands/disk/directories server/zkd/src/commands/disk/recover
        docs/tasks/systemd docs/tasks/replace-disk-zoo-cfg docs/tasks/recover docs/tasks/migrate.md"),
    long(Release, 1, "charts/ CHANGELOG", "xtask/src/release xtask/src/image xtask/tests/release xtask/tests/registry
        docs/internals/release packaging/"),
    long(Tools, 1, "", "xtask/src/test/linters xtask/src/image server/net/src/accepted testing/kit/src/conda"),
];

pub fn of(stage: Stage) -> Option<&'static Long> {
    STAGES.iter().find(|long| long.stage == stage)
}

impl Long {
    /// Whether the stage is the main test of one of these files.
    pub fn is_about(&self, files: &[String]) -> bool {
        covers(self.subject, files)
    }

    /// Whether one of these files can change the result of the stage.
    pub fn depends_on(&self, files: &[String]) -> bool {
        self.paths().iter().any(|paths| covers(paths, files))
    }

    fn paths(&self) -> [&'static str; 3] {
        [self.subject, self.uses, COMMON]
    }
}

fn covers(paths: &str, files: &[String]) -> bool {
    paths.split_whitespace().any(|prefix| files.iter().any(|file| file.starts_with(prefix)))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::ValueEnum;
    use zke_kit::checkout::Checkout;

    use super::*;
    use crate::test::sources;
    use crate::test::stage::Group;

    fn files() -> Vec<String> {
        sources::list(&Checkout::find().unwrap())
            .unwrap()
            .iter()
            .map(|file| file.display().to_string())
            .collect()
    }

    fn read(file: &str) -> String {
        fs::read_to_string(Checkout::find().unwrap().path(file)).unwrap()
    }

    fn assert_is_about(stage: Stage, is_subject: impl Fn(&str) -> bool) {
        let long = of(stage).unwrap();
        let mut files = files();
        files.retain(|file| file.contains("/src/") && file.ends_with(".rs") && is_subject(file));
        assert!(!files.is_empty(), "{stage:?}");
        files.retain(|file| !long.is_about(std::slice::from_ref(file)));
        assert!(files.is_empty(), "add {files:?} to the paths of {stage:?}");
    }

    #[test]
    fn the_help_marks_the_long_stages() {
        for stage in Stage::value_variants() {
            let help = stage.to_possible_value().unwrap().get_help().unwrap().to_string();
            let is_listed = of(*stage).is_some();
            assert_eq!(
                [help.starts_with("Long: "), stage.group() == Group::Long],
                [is_listed; 2],
                "{stage:?}"
            );
        }
    }

    #[test]
    fn every_prefix_matches_a_file() {
        let (files, prefixes) =
            (files(), STAGES.iter().flat_map(Long::paths).flat_map(str::split_whitespace));
        assert_eq!(prefixes.filter(|prefix| !covers(prefix, &files)).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn a_module_that_is_named_after_a_feature_selects_its_stage() {
        let features = [
            (Kerberos, "kerberos"),
            (Pravega, "pravega"),
            (TakeOver, "follow"),
            (ClickHouse, "keeper"),
            (Fuzz, "hostile"),
        ];
        for (stage, module) in features {
            assert_is_about(stage, |file| {
                !file.starts_with("testing/") && file.split(['/', '.']).any(|part| part == module)
            });
        }
    }

    #[test]
    fn a_file_that_defines_an_apply_level_a_format_or_a_crd_selects_the_upgrade() {
        for mark in [
            "APPLY_LEVEL: u32 =",
            "const FORMAT:",
            "const VERSION: u8",
            "fn decode",
            "group = \"zkensemble.dev\"",
        ] {
            let crates = "server/tree/ server/storage/ server/backups/ server/consensus/ operator/api/";
            assert_is_about(Upgrade, |file| covers(crates, &[file.to_owned()]) && read(file).contains(mark));
        }
    }

    #[test]
    fn the_nightly_workflow_has_every_long_stage_and_a_release_needs_it() {
        let nightly = read(".github/workflows/nightly.yaml");
        let matrix = nightly.lines().skip_while(|line| line.trim() != "stage:").skip(1);
        let listed: Vec<_> = matrix.map_while(|line| line.trim().strip_prefix("- ")).collect();
        assert_eq!(listed, STAGES.map(|long| long.stage.name()));
        let release = read(".github/workflows/release.yaml");
        assert!(
            release.contains(
                "  test:\n    uses: ./.github/workflows/nightly.yaml\n  publish:\n    needs: test\n"
            )
        );
    }
}
