//! The stages of `cargo xtask test`, one row for each, in the order of a whole run. [`Row`] explains the fields.

use zke_cluster::go;
use zke_kit::{build, cross, packages};

use super::needs::Need::{
    self, Amd64, CrossCompiler, Packages, Privileges, Releases, Software, StoppedCluster,
};
use super::needs::{CHROMIUM, CPP, GO, JAVA, PYTHON, UNPACKERS};
use super::stage::Group::{Extended, Lint, Long, Quick};
use super::stage::{Row, Use, stages};
use super::work::{self, ENSEMBLES_AT_A_TIME, KILLED_RESTORE, PROGRAMS_AT_A_TIME};
use super::{links, linters};
use crate::image::dockerfile;
use crate::{console, differences, gaps, kazoo, local, migration, protos, torture, up};

const KUBERNETES: Need = Privileges("the local Kubernetes");
const MOUNTS: Need = Privileges("namespaces and mounts");
const SEAWEED: Need = Amd64("its build of SeaweedFS");

const SERVER: &str = "server/ client/ testing/client/";
const CLUSTER: &str =
    "operator/ crds/ charts/ e2e/src/ e2e/cluster/ e2e/node/ e2e/clients/ e2e/kubernetes/ examples/ cli/src/ server/
    xtask/src/up xtask/src/image";

/// The usual row: a long stage whose tests start servers on this machine, one test at a time.
const SERVERS: Row = Row {
    group: Long,
    machine: Use::Servers,
    needs_quiet: false,
    fills_machine: false,
    needs: &[],
    minutes: 0,
    subject: "",
    uses: "",
    plain: &[],
    ignored: &[],
    work: |run| run.each(1),
};
const BUILD: Row = Row { machine: Use::AllCores, ..SERVERS };
const LINT: Row = Row { group: Lint, ..BUILD };
const ON_CLUSTER: Row = Row {
    machine: Use::Kubernetes,
    needs: &[KUBERNETES],
    uses: CLUSTER,
    work: |run| run.on_cluster(1),
    ..SERVERS
};
const FULL_CLUSTER: Row = Row { fills_machine: true, ..ON_CLUSTER };

stages! {
    /// Lint: check the format of the code.
    Format: Row {
        work: work::format,
        ..LINT
    },
    /// Lint: check the links of the manual, and the pages that code, charts and alerts name.
    Links: Row {
        needs: &[Software(&[PYTHON])],
        work: |run| links::check(run.checkout, run.progress),
        ..LINT
    },
    /// Lint: check the licences and sources of dependencies, and the lock files.
    Dependencies: Row {
        needs: &[Software(&[PYTHON])],
        work: work::dependencies,
        ..LINT
    },
    /// Quick: build the images, and the programs of the local Kubernetes.
    Images: Row {
        group: Quick, needs: &[KUBERNETES],
        work: |run| up::build(run.checkout, run.progress).map(drop),
        ..BUILD
    },
    /// Quick: compile all tests, and check that each belongs to a stage.
    Compile: Row {
        group: Quick,
        work: work::compile,
        ..BUILD
    },
    /// Lint: run Clippy. A warning is a failure.
    Lints: Row {
        work: |run| run.clippy(&["--all-targets"]),
        ..LINT
    },
    /// Lint: check that the generated code of the .proto files is current.
    Protos: Row {
        work: |run| protos::check(run.checkout).and_then(|()| run.clippy(&protos::GENERATOR)),
        ..LINT
    },
    /// Lint: run the linters for Python, Go, shell, Java and workflows.
    OtherLints: Row {
        needs: &[Software(&[PYTHON])],
        work: |run| linters::check(run.checkout, run.progress),
        ..LINT
    },
    /// Long: check that the server and the operator compile without the features that other crates enable.
    Features: Row {
        minutes: 5,
        subject: "xtask/features/ server/zkd/Cargo. operator/controller/Cargo.",
        work: |run| run.cargo(&["check", "--locked", "--package=zkd", "--package=zke-operator"]),
        ..BUILD
    },
    /// Long: check that the fuzz targets compile.
    Fuzz: Row {
        needs: &[Software(&[CPP])], minutes: 5, uses: SERVER,
        subject: "fuzz/ server/consensus/src/hostile server/storage/src/hostile server/storage/src/log/hostile
            server/tree/src/hostile server/daemon/src/hostile server/daemon/src/tls/hostile
            server/zookeeper-files/src/hostile server/zookeeper-peer/src/hostile server/key-stores/src/hostile",
        work: work::fuzz_targets,
        ..BUILD
    },
    /// Long: check that zkd, zke and xtask compile for macOS.
    Macos: Row {
        needs: &[CrossCompiler, Software(&[PYTHON, UNPACKERS])], minutes: 7,
        uses: "server/ client/ cli/ operator/api/ e2e/cluster/ xtask/src/",
        subject: "testing/kit/src/cross server/daemon/src/process server/storage/src/disk/real server/net/src/local_socket
            server/zkd/Cargo. cli/Cargo. xtask/Cargo.",
        work: |run| cross::check_for_macos(run.checkout, run.progress),
        ..BUILD
    },
    /// Long: run an emulated arm64 member beside two native ones.
    Arm64: Row {
        needs: &[CrossCompiler, Packages], minutes: 9, uses: SERVER,
        subject: "testing/kit/src/cross server/zkd/tests/members/arm64",
        ignored: &["zkd::members::arm64::"],
        work: |run| cross::zkd_for_arm64(run.checkout, run.progress).and_then(|_| run.each(1)),
        ..BUILD
    },
    /// Long: run the whole simulation, with its scripts and mutants.
    Simulation: Row {
        minutes: 9, uses: SERVER,
        subject: "server/tree/src/ server/storage/src/ server/consensus/ server/front/ testing/sim/ testing/runtime/
            testing/check/ testing/handle/ docs/internals/simulation",
        plain: &["sim::"],
        work: |run| run.cargo_test(&["--test=sim"]),
        ..BUILD
    },
    /// Long: start and stop the local Kubernetes, also when a start is interrupted.
    LifeCycle: Row {
        needs: &[StoppedCluster, KUBERNETES], minutes: 2,
        uses: "e2e/cluster/ e2e/node/ e2e/kubernetes/",
        subject: "e2e/cluster/src/cluster e2e/cluster/src/inside e2e/cluster/src/supervisor xtask/src/local
            xtask/tests/life_cycle",
        ignored: &["xtask::life_cycle::"],
        work: |run| up::build(run.checkout, run.progress).and_then(|_| run.each(1)),
        ..ON_CLUSTER
    },
    /// Long: install from a registry into an empty cluster, as the manual says.
    Install: Row {
        needs: &[StoppedCluster, KUBERNETES], minutes: 6,
        subject: "charts/zke-operator/ xtask/src/up/existing xtask/tests/install xtask/tests/registry
            xtask/tests/empty_cluster docs/getting-started/install",
        ignored: &["xtask::install::"],
        work: |run| up::build(run.checkout, run.progress).and_then(|_| run.each(1)),
        ..ON_CLUSTER
    },
    /// Long: install and operate an ensemble by commits, with Argo CD and with Flux.
    GitOps: Row {
        needs: &[StoppedCluster, Amd64("its build of Argo CD"), KUBERNETES], minutes: 47,
        subject: "examples/gitops/ examples/argocd xtask/tests/gitops e2e/kubernetes/flux/ e2e/kubernetes/git-server/
            docs/tasks/gitops docs/tasks/swap.md e2e/tests/flux e2e/tests/restore/flux e2e/tests/pods/subchart/swap/flux
            charts/zke/templates/_move",
        ignored: &["xtask::gitops::", "e2e::restore::flux::", "e2e::pods::subchart::swap::flux::"],
        work: work::git_ops,
        ..ON_CLUSTER
    },
    /// Quick: create, scale, update, back up and restore an ensemble on the local Kubernetes.
    MainJob: Row {
        group: Quick,
        ignored: &["e2e::main_job::"],
        ..ON_CLUSTER
    },
    /// Long: test the local Kubernetes, the operator and the quick start.
    Cluster: Row {
        minutes: 22,
        subject: "operator/controller/src/runtime e2e/node/ e2e/tests/local_cluster e2e/tests/quickstart
            e2e/tests/pods/placement e2e/tests/life/limits e2e/tests/life/replace e2e/tests/operations e2e/tests/ensemble
            e2e/tests/pods/subchart.rs e2e/tests/pods/subchart/swap/to_operator",
        // These stop or change the operator or a node, which would disturb other tests. Losing a node also disturbs the
        // ensemble of the quick start, so its tests come first.
        ignored: &["e2e::local_cluster::", "e2e::quickstart::",
            "e2e::pods::placement::a_majority_on_one_node_or_in_one_zone_of_several_is_reported",
            "e2e::life::limits::the_operator_respects_watch_namespaces_and_max_concurrent_updates",
            "e2e::life::tenant::a_tenant_tests_its_chart_and_deletes_its_namespace",
            "e2e::life::old_volumes::a_majority_from_before_a_recovery_serves_nobody_until_it_is_chosen",
            "e2e::life::replace::a_member_whose_node_is_lost_gets_a_volume_on_another_node",
            "e2e::operations::a_node_is_drained_in_the_middle_of_an_update",
            "e2e::pods::subchart::an_upgrade_a_drain_a_deleted_volume_and_a_reinstall_lose_no_write",
            "e2e::pods::subchart::swap::to_operator::a_move_continues_after_kills",
            "e2e::operations::a_killed_operator_continues_its_operation",
            "e2e::ensemble::an_ensemble_serves_and_heals_without_its_operator"],
        ..ON_CLUSTER
    },
    /// Long: build the latest release from the Git history, and upgrade from it.
    Upgrade: Row {
        needs: &[Releases, KUBERNETES], minutes: 18,
        // Apply levels, stored formats, the protocols between versions, the CRDs, and what would restart members.
        subject: "server/tree/src/entries server/tree/src/codec server/tree/src/snapshot server/tree/src/state
            server/tree/src/digest server/tree/src/tree server/tree/src/acl server/storage/src/ server/backups/src/archive
            server/backups/src/log/pending server/backups/src/replay/cursor server/backups/src/encryption
            server/backups/src/manifest server/consensus/proto/ server/consensus/src/types server/consensus/src/transport
            server/consensus/src/handle/survey server/consensus/src/membership/probe
            server/consensus/src/leader_changes server/consensus/src/membership/swap/standing
            server/consensus/src/membership/founding/frame server/consensus/src/snapshots/transfer_frame
            server/consensus/src/history/frames server/consensus/src/history/outline server/consensus/src/raft/network
            server/consensus/src/leadership/apply_level server/admin/proto/ crds/ charts/zke-operator/files/
            operator/api/src/ operator/controller/src/pod operator/controller/src/ensemble/earlier_releases
            operator/controller/src/ensemble/plan/upgrade operator/controller/src/ensemble/reconcile/upgrade_backup
            testing/releases/ e2e/tests/life/release docs/tasks/upgrade server/daemon/src/volume/prepare",
        ignored: &["e2e::life::release::", "released::mixed::", "e2e::pods::subchart::changes::an_earlier_release"],
        ..FULL_CLUSTER
    },
    /// Long: build 0.1.0, which the operator refuses, and upgrade from it with a full stop.
    OldUpgrade: Row {
        needs: &[Releases, KUBERNETES], minutes: 16,
        subject: "server/tree/src/entries/level server/consensus/src/leadership/apply_level
            operator/controller/src/ensemble/earlier_releases e2e/tests/life/release
            operator/controller/src/model/too_old operator/api/src/version operator/plan/src/hibernate",
        ignored: &["e2e::life::release::an_ensemble_of_0_1_0", "released::mixed::a_leader_of_0_1_0"],
        ..FULL_CLUSTER
    },
    /// Long: test the operations and the fields of ensembles.
    Ensembles: Row {
        minutes: 23,
        subject: "operator/plan/src/ operator/controller/src/ensemble operator/controller/src/pod
            operator/api/tests/refusals/ charts/zke/ examples/compose e2e/tests/operations e2e/tests/ensemble
            e2e/tests/pods e2e/tests/fields docs/tasks/subchart cli/src/operate/backup/by_pod cli/src/reach/unmanaged
            docs/tasks/chart-operations docs/reference/move-to-operator
            cli/src/operate/volumes cli/src/operate/restore/by_pod cli/src/operate/recover/
            server/daemon/src/chart",
        ignored: &["e2e::operations::", "e2e::ensemble::", "e2e::pods::", "e2e::fields::"],
        work: |run| run.on_cluster(ENSEMBLES_AT_A_TIME),
        ..FULL_CLUSTER
    },
    /// Long: test the manual's tasks, backups, alerts and zke on the local Kubernetes.
    Tasks: Row {
        minutes: 13,
        subject: "operator/controller/src/backup operator/controller/src/schedule operator/controller/src/job
            server/daemon/src/monitoring/metrics cli/src/observe cli/src/reach cli/src/backups cli/tests/zke
            e2e/tests/documents e2e/tests/backup e2e/tests/monitoring docs/getting-started/first-ensemble
            docs/reference/backups docs/reference/cli docs/runbook docs/tasks/back-up docs/tasks/certificates
            docs/tasks/delete docs/tasks/hibernate docs/tasks/monitor docs/tasks/operator
            docs/tasks/restarts docs/tasks/restore-new docs/tasks/revert docs/tasks/scale
            docs/tasks/troubleshoot docs/tasks/pod-not-ready docs/tasks/update",
        ignored: &["e2e::documents::", "cli::zke::", "e2e::backup::", "e2e::monitoring::"],
        work: |run| run.on_cluster(ENSEMBLES_AT_A_TIME),
        ..FULL_CLUSTER
    },
    /// Long: test restores in place and from a bucket on the local Kubernetes.
    Restores: Row {
        needs: &[SEAWEED, KUBERNETES], minutes: 17,
        subject: "operator/plan/src/restore operator/controller/src/restore operator/controller/src/job
            operator/controller/src/ensemble/initial_data cli/src/operate/restore server/backups/ server/daemon/src/admin
            server/zkd/src/commands/backups/restore server/zkd/src/commands/backups/subtree
            server/zkd/src/commands/backups/verify e2e/tests/restore docs/tasks/restore docs/tasks/buckets
            docs/tasks/back-up docs/tasks/tls.md docs/tasks/production examples/production",
        ignored: &["e2e::restore::", KILLED_RESTORE],
        work: work::restores,
        ..FULL_CLUSTER
    },
    /// Long: fill the memory of members on the local Kubernetes, then back up, update and replace them.
    Memory: Row {
        minutes: 20,
        subject: "server/consensus/src/space server/consensus/src/leadership/growth server/tree/src/state/growth
            server/tree/src/collections server/daemon/src/process/memory server/daemon/src/process/container
            e2e/clients/fill e2e/tests/memory",
        ignored: &["e2e::memory::"],
        ..FULL_CLUSTER
    },
    /// Long: test repairs, imports and security, with csi-resizer, kube-router and cert-manager.
    AddOns: Row {
        minutes: 20,
        subject: "operator/plan/src/replace operator/plan/src/recover operator/plan/src/certificates
            operator/controller/src/access operator/controller/src/certificates operator/controller/src/recovery
            operator/controller/src/user operator/controller/src/ensemble/act/access
            operator/controller/src/ensemble/act/resize operator/controller/src/ensemble/build/network_policy
            operator/controller/src/ensemble/initial_data/import e2e/kubernetes/cert-manager/ e2e/kubernetes/kube-router/
            e2e/kubernetes/resizer/ e2e/tests/life e2e/tests/certificates e2e/tests/network e2e/tests/security
            e2e/tests/import examples/secure docs/tasks/certificates docs/tasks/migrate-kubernetes
            docs/tasks/network-policies docs/tasks/recover docs/tasks/replace-disk.md docs/tasks/tls.md
            docs/tasks/users.md docs/tasks/volumes",
        ignored: &["e2e::life::", "e2e::certificates::", "e2e::network::", "e2e::security::", "e2e::import::"],
        // These tests keep writers and restarting members busy. With six, members lose their leases on two slow cores.
        work: |run| go::for_tests(run.checkout, run.progress).and_then(|()| run.on_cluster(4)),
        ..FULL_CLUSTER
    },
    /// Long: run Flink, Kafka, Solr, Curator and go-zookeeper with their defaults while the ensemble changes.
    Applications: Row {
        needs: &[Software(&[PYTHON, JAVA, GO]), KUBERNETES], minutes: 15,
        subject: "e2e/tests/applications e2e/flink/ e2e/go/ e2e/kafka/ e2e/solr/ docs/tasks/kafka-solr
            server/consensus/src/membership/configuration server/front/src/connection/reads/set_watches",
        ignored: &["e2e::applications::"],
        ..FULL_CLUSTER
    },
    /// Long: follow real ZooKeepers and take over, with faults, with Kafka, and on Kubernetes.
    TakeOver: Row {
        minutes: 25,
        subject: "server/zookeeper-peer/ server/zookeeper-files/src/directory/tail server/wire/src/transaction
            server/tree/src/entries/follow server/tree/src/state/follow server/daemon/src/monitoring/metrics/follow
            server/consensus/src/handle/follow server/admin/src/follow server/daemon/src/follow
            server/daemon/src/ports/client_ports server/config/src/follow server/zkd/src/commands/zookeeper/tail
            operator/api/src/ensemble/follow operator/controller/src/pod/follow
            operator/controller/src/ensemble/status/follow cli/src/operate/take_over cli/tests/take_over
            docs/tasks/take-over",
        ignored: &["cli::take_over::"],
        work: |run| run.on_cluster(2),
        ..FULL_CLUSTER
    },
    /// Long: replace ZooKeeper in its StatefulSet, hand the data back, and move it to the operator.
    Swap: Row {
        minutes: 24,
        subject: "server/daemon/src/chart/swap server/daemon/src/admin/hand_back cli/src/operate/hand_back
            charts/zke/templates/plain/_swap e2e/tests/pods/subchart/swap e2e/tests/pods/old-zookeeper/ e2e/bitnami/
            cli/src/reach/unmanaged cli/src/observe/status/swap docs/tasks/swap
            charts/zke/templates/_move operator/plan/src/chart operator/controller/src/ensemble/act/chart_checks
            operator/controller/src/ensemble/initial_data/chart server/zkd/src/commands/disk/chart_member
            server/daemon/src/volume/prepare e2e/src/chart_move e2e/src/swap_client docs/tasks/chart-operations
            docs/reference/move-to-operator charts/zke/templates/plain/_policy charts/zke/templates/plain/egress",
        ignored: &["e2e::pods::subchart::swap::"],
        work: |run| run.on_cluster(2),
        ..FULL_CLUSTER
    },
    /// Long: serve ZookeeperClusters, and move a running SolrCloud from ZooKeeper.
    Pravega: Row {
        minutes: 14,
        subject: "operator/controller/src/pravega e2e/tests/pravega e2e/solr/ docs/tasks/pravega",
        ignored: &["e2e::pravega::"],
        ..FULL_CLUSTER
    },
    /// Long: build zkd with Kerberos, and test it with a KDC, Kafka and the operator.
    Kerberos: Row {
        minutes: 16,
        subject: "operator/api/src/ensemble/auth server/front/src/auth/sasl server/front/src/connection/credentials
            server/daemon/src/access server/config/src/kerberos server/front/src/auth/kerberos
            operator/controller/src/pod/kerberos xtask/src/image/kerberos e2e/tests/kerberos e2e/kafka/
            docs/tasks/kerberos",
        ignored: &["e2e::kerberos::"],
        work: work::kerberos,
        ..FULL_CLUSTER
    },
    /// Long: build the Dockerfile with buildah, and run the quick start on its images.
    Dockerfile: Row {
        minutes: 13,
        subject: "Dockerfile .dockerignore xtask/src/image e2e/cluster/src/image e2e/tests/dockerfile
            docs/getting-started/install",
        ignored: &["e2e::dockerfile::"],
        work: |run| dockerfile::check(run.checkout, run.progress).and_then(|()| run.on_cluster(1)),
        ..FULL_CLUSTER
    },
    /// Quick: run a few random seeds of the simulation.
    Seeds: Row {
        group: Quick, machine: Use::SpareTime,
        plain: &["sim::random::"],
        work: work::seeds,
        ..SERVERS
    },
    /// Quick: run the unit tests, and the tests of whole libraries.
    Unit: Row {
        group: Quick,
        plain: &[""],
        work: |run| run.in_groups(PROGRAMS_AT_A_TIME),
        ..SERVERS
    },
    /// Quick: test the client protocol, three real servers with a client library, and the fixtures of the releases.
    Servers: Row {
        group: Quick,
        plain: &["zkd::client::", "released::", "zkd::members::library::"],
        work: |run| run.in_groups(PROGRAMS_AT_A_TIME),
        ..SERVERS
    },
    /// Extended: test real processes of zkd and zke: membership, backups, crashes, floods and the console. Also run the
    /// slowest seeds and unit tests.
    Processes: Row {
        group: Extended,
        plain: &["sim::random::no_seed_breaks_the_rules_for_old_disks", "sim::random::no_seed_leaves_a_client_connected",
            "bin-zke-operator::ensemble::reconcile::tests::leftovers::a_field_that_is_removed",
            "bin-zke-operator::ensemble::reconcile::tests::refused_writes_of_",
            "lib-zke_backups::history::disasters::each_wrong_rule_is_found",
            "sim::random::a_minority_with_longer_logs", "sim::random::a_late_answer_to_a_killed_leader",
            "zkd::members::", "zkd::archive::", "zkd::", "cli::", "flood::", "xtask::bench::", "xtask::plain::"],
        work: |run| run.in_groups(PROGRAMS_AT_A_TIME),
        ..SERVERS
    },
    /// Long: run kazoo's own test suite against zkd.
    Kazoo: Row {
        needs: &[Software(&[PYTHON])], minutes: 4, uses: SERVER,
        subject: "server/wire/src/ server/front/ e2e/kazoo/ xtask/src/kazoo",
        work: |run| kazoo::run(run.checkout, &kazoo::Options::default(), run.progress),
        ..SERVERS
    },
    /// Long: run ZooKeeper's own tests of clients against zkd.
    ZookeeperTests: Row {
        needs_quiet: true, needs: &[Software(&[JAVA])], minutes: 15, uses: SERVER,
        subject: "testing/zookeeper-tests/ xtask/src/zookeeper_tests",
        work: |run| run.cargo(&["xtask", "zookeeper-tests"]),
        ..SERVERS
    },
    /// Long: inject faults into real processes, disks and networks: each row of docs/internals/torture.md once.
    Torture: Row {
        needs: &[MOUNTS], minutes: 6, uses: SERVER,
        subject: "server/consensus/ server/net/ server/storage/src/ testing/torture/ testing/check/ testing/handle/
            e2e/java/src/main/java/dev/zkensemble/e2e/Latches",
        ignored: &["torture::"],
        work: |run| packages::install_programs(&torture::NEEDS, run.progress).and_then(|()| run.each(2)),
        ..SERVERS
    },
    /// Extended: test clients in Rust, Python and Java, and the values of the chart with Helm alone.
    Clients: Row {
        group: Extended, needs: &[Software(&[PYTHON, JAVA])],
        ignored: &["e2e::clients::", "e2e::chart_values::", "cli::take_over::page::"],
        work: |run| run.each(2),
        ..SERVERS
    },
    /// Long: test Keeper's extensions with ClickHouse.
    ClickHouse: Row {
        needs: &[Packages], minutes: 5, uses: SERVER,
        subject: "server/wire/src/keeper server/front/src/requests/keeper server/tree/src/state/transaction/keeper
            server/daemon/src/daemon/keeper_node e2e/tests/clickhouse docs/tasks/clickhouse",
        ignored: &["e2e::clickhouse::"],
        ..SERVERS
    },
    /// Long: test batched reads with Pulsar's metadata client.
    Pulsar: Row {
        needs: &[Software(&[JAVA])], minutes: 2, uses: SERVER,
        subject: "server/front/src/connection/reads e2e/pulsar/ e2e/tests/pulsar",
        ignored: &["e2e::pulsar::"],
        ..SERVERS
    },
    /// Extended: test backups in S3 with SeaweedFS, also with ten seeded faults.
    Buckets: Row {
        group: Extended, needs: &[SEAWEED, Packages],
        ignored: &["zkd::archive::bucket::", "cli::zke::backups::bucket::", "cli::zke::moments::bucket::"],
        work: |run| run.in_groups(1),
        ..SERVERS
    },
    /// Long: test backups in Azure with Azurite, in S3 with 100 seeded faults, and the faults of the log archive.
    Stores: Row {
        needs: &[SEAWEED, Packages], minutes: 12,
        uses: "server/zkd/src/commands",
        subject: "server/backups/ server/zkd/tests/archive/bucket server/zkd/src/commands/backups/archive_log",
        ignored: &["zkd::archive::bucket::a_backup_in_azure", "zkd::archive::bucket::chain::",
            "zkd::archive::bucket::token_service::"],
        work: work::stores,
        ..SERVERS
    },
    /// Long: compare the replies of Apache ZooKeeper and zkd.
    Differences: Row {
        needs: &[Software(&[JAVA])], minutes: 1, uses: SERVER,
        subject: "server/wire/src/ server/tree/src/ server/front/ testing/differential/ xtask/src/differences",
        work: |run| differences::quick(run.checkout, run.progress),
        ..SERVERS
    },
    /// Long: import the data of a real ZooKeeper, and export it again.
    Migration: Row {
        needs: &[Software(&[JAVA])], minutes: 4, uses: SERVER,
        subject: "server/zookeeper-files/ server/tree/src/migration server/daemon/src/zookeeper server/daemon/src/volume
            server/zkd/src/commands/zookeeper/import server/zkd/src/commands/zookeeper/export
            server/zkd/tests/archive/zookeeper server/zkd/tests/archive/beside_zookeeper xtask/src/migration
            server/zkd/src/commands/zookeeper/hand_back server/zkd/tests/archive/replace_zookeeper
            server/consensus/src/membership/swap server/consensus/src/handle/swap",
        ignored: &["zkd::archive::zookeeper::", "zkd::archive::beside_zookeeper::", "zkd::archive::replace_zookeeper::"],
        work: |run| migration::run(run.checkout, &migration::Options::default(), run.progress),
        ..SERVERS
    },
    /// Long: click through the web console in Chromium.
    Console: Row {
        needs: &[Software(&[PYTHON, CHROMIUM])], minutes: 3,
        uses: "server/daemon/src/monitoring",
        subject: "server/console/ server/zkd/tests/console testing/browser/ xtask/src/console",
        work: |run| console::run(run.checkout, console::Task::Test, run.progress),
        ..SERVERS
    },
    /// Long: measure how long writes stop when a member of zkd fails, and check that stalls disconnect no client.
    Gaps: Row {
        needs_quiet: true, minutes: 2, uses: SERVER,
        subject: "server/consensus/src/raft server/consensus/src/elections server/consensus/src/leadership
            testing/bench/src/ xtask/src/gaps",
        work: |run| gaps::test(run.checkout, run.progress),
        ..SERVERS
    },
    /// Long: check that `bench --pod --quick` works, without a release build.
    PodBench: Row {
        needs_quiet: true, needs: &[MOUNTS], minutes: 12,
        uses: "xtask/src/servers",
        subject: "testing/bench/ xtask/src/bench",
        work: work::pod_bench,
        ..SERVERS
    },
    /// Long: inject faults into disks, with file systems in files, and start servers as the manual says.
    Disks: Row {
        needs: &[MOUNTS], minutes: 2, uses: SERVER,
        subject: "server/storage/src/ server/zkd/tests/members README docs/getting-started/install
            server/consensus/src/history server/consensus/src/handle/histories server/consensus/src/snapshots/continuity
            server/zkd/tests/archive/lost_writes server/zkd/src/commands/disk/directories
            server/zkd/src/commands/probes/check server/zkd/tests/archive/sudo server/daemon/src/config/image_volumes
            server/daemon/src/files/writable",
        ignored: &["zkd::members::", "zkd::archive::lost_writes::", "zkd::archive::sudo::"],
        work: |run| local::prepare(run.checkout, run.progress).and_then(|()| run.each(1)),
        ..SERVERS
    },
    /// Long: install the Debian package on three hosts with systemd, take over from ZooKeeper, and repair them.
    Hosts: Row {
        needs_quiet: true, needs: &[MOUNTS], minutes: 8,
        uses: "server/ client/ cli/src/ docs/tasks/",
        subject: "packaging/ cli/tests/hosts server/daemon/src/process/readiness server/zkd/src/commands/disk/directories
            server/zkd/src/commands/disk/recover docs/tasks/systemd docs/tasks/replace-disk-zoo-cfg docs/tasks/back-up-machines
            docs/tasks/migrate.md",
        ignored: &["cli::hosts::"],
        work: |run| build::zkd(run.checkout, run.progress).and_then(|_| run.each(1)),
        ..SERVERS
    },
    /// Long: pack a release, and push it to a registry on this machine.
    Release: Row {
        needs: &[Packages], minutes: 1,
        uses: "charts/ CHANGELOG",
        subject: "xtask/src/release xtask/src/image xtask/tests/release xtask/tests/registry docs/internals/release
            packaging/",
        ignored: &["xtask::release::"],
        ..SERVERS
    },
    /// Long: run the unit tests that need root or further programs, such as those of the linters.
    Tools: Row {
        needs: &[MOUNTS], minutes: 1,
        subject: "xtask/src/test/linters xtask/src/image server/net/src/accepted testing/kit/src/conda",
        ignored: &["lib-zke_net::", "lib-zke_kit::", "bin-xtask::"],
        ..SERVERS
    },
}
