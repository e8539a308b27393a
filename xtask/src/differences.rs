//! Compares the replies of Apache ZooKeeper and zkd to random requests. `docs/reference/differences.md`
//! explains the method.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::zookeeper;
use zke_kit::{build, packages};

use crate::folder::Folder;
use crate::servers::{self, Product, Programs, Settings};

/// Time limit for a comparison. A million operations take an hour.
const RUN_LIMIT: Duration = Duration::from_secs(6 * 3_600);

/// Settings for features that the programs use: quotas, the super user (`super:secret`), and TTL nodes. Short session
/// timeouts are allowed, so that tests can wait for an expiry. Containers and TTL nodes are not deleted automatically
/// during a program. Writes need not be flushed, because clients cannot see what is on disk.
const SETTINGS: Settings = Settings {
    zoo_cfg: "tickTime=500\nminSessionTimeout=2000\nmaxSessionTimeout=60000\nforceSync=no\nenforceQuota=true\n\
              extendedTypesEnabled=true\n",
    properties: &[
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
        "-Dznode.container.checkIntervalMs=86400000",
    ],
};

/// The settings for ensembles. The time limits are longer, so that a short pause stops no member.
/// An expiry still takes less than the 20 s for which the other sessions of a program may be silent.
const ENSEMBLE_SETTINGS: Settings = Settings {
    zoo_cfg: "tickTime=500\nminSessionTimeout=12000\nmaxSessionTimeout=60000\nforceSync=no\nenforceQuota=true\n\
              extendedTypesEnabled=true\ninitLimit=60\nsyncLimit=60\n",
    ..SETTINGS
};

/// The settings for the short comparison. It runs beside other tests, where an election can take seconds. It waits for
/// no expiry, so sessions are long enough to survive 20 s without a leader.
const QUICK_ENSEMBLE_SETTINGS: Settings = Settings {
    zoo_cfg: "tickTime=5000\nminSessionTimeout=60000\nforceSync=no\nenforceQuota=true\nextendedTypesEnabled=true\n",
    ..SETTINGS
};

#[derive(Args, Debug)]
pub struct Options {
    /// Number of servers on each side. Clients connect and reconnect to any of them.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    members: u8,
    /// Approximate number of operations that clients send.
    #[arg(long, default_value_t = QUICK_OPERATIONS)]
    operations: usize,
    /// Seed of the first program. Each number gives another program.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run only these steps of the program that --seed selects, as a reported difference lists them.
    #[arg(long, value_name = "N,N,…")]
    steps: Option<String>,
    /// Stop after this number of differences.
    #[arg(long, default_value_t = 1)]
    differences: usize,
}

/// The number of operations in the short comparison of single servers, which takes much less than a minute.
const QUICK_OPERATIONS: usize = 4_000;
/// The number of operations in the short comparison of ensembles. It ends before the first program with an expiry.
const QUICK_ENSEMBLE_OPERATIONS: usize = 600;

/// Runs the short comparisons of `cargo xtask test`: single servers, then ensembles of three.
pub fn quick(checkout: &Checkout, progress: &Progress) -> Result<()> {
    for (members, operations, settings) in
        [(1, QUICK_OPERATIONS, &SETTINGS), (3, QUICK_ENSEMBLE_OPERATIONS, &QUICK_ENSEMBLE_SETTINGS)]
    {
        let options = Options { members, operations, seed: 1, steps: None, differences: 1 };
        compare(checkout, &options, settings, progress)?;
    }
    Ok(())
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let settings = if options.members == 1 { &SETTINGS } else { &ENSEMBLE_SETTINGS };
    compare(checkout, options, settings, progress)
}

fn compare(checkout: &Checkout, options: &Options, settings: &Settings, progress: &Progress) -> Result<()> {
    packages::install_programs(&[&[("setpriv", "util-linux")][..], &zookeeper::NEEDS].concat(), progress)?;
    let jars = zookeeper::fetch(progress)?;
    let binaries = build::programs(checkout, &["zkd", "runner"], progress)?;
    let programs = Programs { zkd: build::zkd_or(binaries.join("zkd")), zookeeper: Some(jars) };
    let folder = Folder::create(&checkout.cargo_target().join("differences"))?;
    let start = |product| servers::start(product, options.members, &programs, settings, folder.path());
    let (zookeeper, zkd) = (start(Product::ZooKeeper)?, start(Product::Zkd)?);
    let mut runner = Program::new(binaries.join("zke-differential"))
        .args(["--zookeeper", &zookeeper.hosts(), "--zkd", &zkd.hosts()])
        .args(["--operations", &options.operations.to_string(), "--seed", &options.seed.to_string()])
        .args(["--differences", &options.differences.to_string()])
        .within(RUN_LIMIT);
    if let Some(steps) = &options.steps {
        runner = runner.args(["--steps", steps]);
    }
    if runner.shown()? { Ok(()) } else { bail!("ZooKeeper and zkd gave different replies") }
}
