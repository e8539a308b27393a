//! The stages of `cargo xtask test`, and how each uses the machine.

use std::time::Duration;

use clap::ValueEnum;

/// Time limit for a stage: three times what the longest one takes on two slow cores.
pub const LIMIT: Duration = Duration::from_secs(60 * 60);

/// A part of the test command. The order is that of a whole run.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Lint: check the format of the code.
    Format,
    /// Lint: check the links of the manual, and the pages that code, charts and alerts name.
    Links,
    /// Lint: check the licences and sources of dependencies, and the lock files.
    Dependencies,
    /// Build the images, and the programs of the local Kubernetes.
    Images,
    /// Compile all tests, and check that each belongs to a stage.
    Compile,
    /// Lint: run Clippy. A warning is a failure.
    Lints,
    /// Lint: run the linters for Python, Go, shell, Java and workflows.
    OtherLints,
    /// Long: check that the server and the operator compile without the features that other crates enable.
    Features,
    /// Long: check that the fuzz targets compile.
    Fuzz,
    /// Long: check that zkd, zke and xtask compile for macOS.
    Macos,
    /// Long: run an emulated arm64 member beside two native ones.
    Arm64,
    /// Long: run the whole simulation, with its scripts and mutants.
    Simulation,
    /// Long: start and stop the local Kubernetes, also when a start is interrupted.
    LifeCycle,
    /// Long: install from a registry into an empty cluster, as the manual says.
    Install,
    /// Long: install and operate an ensemble by commits, with Argo CD and with Flux.
    GitOps,
    /// Create, scale, update, back up and restore an ensemble on the local Kubernetes.
    MainJob,
    /// Long: test the local Kubernetes, the operator and the quick start.
    Cluster,
    /// Long: build the latest release from the Git history, and upgrade from it.
    Upgrade,
    /// Long: build 0.1.0, which has a lower apply level, and upgrade from it.
    OldUpgrade,
    /// Long: test the operations and the fields of ensembles.
    Ensembles,
    /// Long: test the manual's tasks, backups, alerts and zke on the local Kubernetes.
    Tasks,
    /// Long: test restores in place and from a bucket on the local Kubernetes.
    Restores,
    /// Long: fill the memory of members on the local Kubernetes, then back up, update and replace them.
    Memory,
    /// Long: test repairs, imports and security, with csi-resizer, kube-router and cert-manager.
    AddOns,
    /// Long: follow real ZooKeepers and take over, with faults, with Kafka, and on Kubernetes.
    TakeOver,
    /// Long: serve ZookeeperClusters, and move a running SolrCloud from ZooKeeper.
    Pravega,
    /// Long: build zkd with Kerberos, and test it with a KDC, Kafka and the operator.
    Kerberos,
    /// Long: build the Dockerfile with buildah, and run the quick start on its images.
    Dockerfile,
    /// Run a few random seeds of the simulation.
    Seeds,
    /// Run the unit tests, and the tests of whole libraries.
    Unit,
    /// Test the client protocol, three real servers with a client library, and the fixtures of the releases.
    Servers,
    /// Extended: test real processes of zkd and zke: membership, backups, crashes, floods and the console.
    Processes,
    /// Long: run kazoo's own test suite against zkd.
    Kazoo,
    /// Long: run ZooKeeper's own tests of clients against zkd.
    ZookeeperTests,
    /// Long: inject faults into real processes, disks and networks: each row of docs/internals/torture.md once.
    Torture,
    /// Extended: test clients in Rust, Python and Java.
    Clients,
    /// Long: test Keeper's extensions with ClickHouse.
    ClickHouse,
    /// Long: test batched reads with Pulsar's metadata client.
    Pulsar,
    /// Extended: test backups in S3 with SeaweedFS, also with ten seeded faults.
    Buckets,
    /// Long: test backups in Azure with Azurite, in S3 with 100 seeded faults, and the faults of the log archive.
    Stores,
    /// Long: compare the replies of Apache ZooKeeper and zkd.
    Differences,
    /// Long: import the data of a real ZooKeeper, and export it again.
    Migration,
    /// Long: click through the web console in Chromium.
    Console,
    /// Long: measure how long writes stop when a member of zkd fails.
    Gaps,
    /// Long: check that `bench --pod --quick` works, without a release build.
    PodBench,
    /// Long: inject faults into disks, with file systems in files, and start servers as the manual says.
    Disks,
    /// Long: install the Debian package on three hosts with systemd, take over from ZooKeeper, and repair them.
    Hosts,
    /// Long: pack a release, and push it to a registry on this machine.
    Release,
    /// Long: run the unit tests that need root or further programs, such as those of the linters.
    Tools,
}

/// The command that runs a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    /// `cargo xtask lint`
    Lint,
    /// `cargo xtask test`
    Quick,
    /// `cargo xtask test --extended`
    Extended,
    /// `cargo xtask test --changed-since`, if it chooses the stage.
    Long,
}

/// The resources that a stage uses, which determine the stages that may run at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Use {
    /// Compiles on all cores, so it runs alone. Such stages come first.
    AllCores,
    /// Starts, stops or fills the local Kubernetes. Only one such stage can run at a time.
    Kubernetes,
    /// Starts servers on this machine, and mostly waits for them.
    Servers,
    /// Runs in virtual time and has no time limits, so it takes only the CPU time that other stages leave.
    SpareTime,
}

impl Stage {
    pub fn group(self) -> Group {
        use Stage::*;
        match self {
            Format | Links | Dependencies | Lints | OtherLints => Group::Lint,
            Images | Compile | MainJob | Seeds | Unit | Servers => Group::Quick,
            Processes | Clients | Buckets => Group::Extended,
            _ => Group::Long,
        }
    }

    /// Whether other stages would make the servers of this one miss their leases, or its results wrong.
    pub fn needs_quiet(self) -> bool {
        matches!(self, Self::ZookeeperTests | Self::Gaps | Self::PodBench | Self::Hosts)
    }

    pub fn use_of_machine(self) -> Use {
        use Stage::*;
        match self {
            Format | Links | Dependencies | Images | Compile | Lints | OtherLints | Features | Fuzz
            | Macos | Arm64 | Simulation => Use::AllCores,
            LifeCycle | Install | GitOps | MainJob | Cluster | Upgrade | OldUpgrade | Ensembles | Tasks
            | Restores | Memory | AddOns | TakeOver | Pravega | Kerberos | Dockerfile => Use::Kubernetes,
            Seeds => Use::SpareTime,
            Unit | Servers | Processes | ZookeeperTests | PodBench | Kazoo | Torture | Clients
            | ClickHouse | Pulsar | Buckets | Stores | Differences | Migration | Console | Gaps | Disks
            | Hosts | Release | Tools => Use::Servers,
        }
    }

    /// Whether the stage keeps all cores so busy that the servers of other stages would miss their time limits.
    pub fn fills_machine(self) -> bool {
        matches!(
            self,
            Self::Upgrade
                | Self::OldUpgrade
                | Self::Ensembles
                | Self::Tasks
                | Self::Restores
                | Self::Memory
                | Self::AddOns
                | Self::TakeOver
                | Self::Pravega
                | Self::Kerberos
                | Self::Dockerfile
        )
    }

    /// The name for `--only`.
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}
