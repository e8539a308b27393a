//! Imports the data of an Apache ZooKeeper that is killed under load into zkd, and exports it to ZooKeeper 3.9.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;
use zke_kit::checkout::Checkout;
use zke_kit::progress::Progress;
use zke_kit::zookeeper;
use zke_kit::{build, packages};

/// Time limit for a cold build on two slow cores, and a minute for the test.
const LIMIT: Duration = Duration::from_secs(1_900);
/// Cargo's arguments for the test. Without `--workspace`, Cargo would choose other features and compile all libraries
/// again.
const TEST: &[&str] =
    &["test", "--locked", "--workspace", "--test", "zkd", "--", "--ignored", "--nocapture", "zookeeper::"];

#[derive(Args, Debug)]
pub struct Options {
    /// The ZooKeeper version that writes the data, 3.4.14 or later.
    #[arg(long, default_value = zookeeper::VERSION)]
    from: String,
}

impl Default for Options {
    fn default() -> Options {
        Options { from: zookeeper::VERSION.to_owned() }
    }
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    packages::install_programs(&zookeeper::NEEDS, progress)?;
    let old = zookeeper::fetch_version(&options.from, progress)?;
    let new = zookeeper::fetch(progress)?;
    let came_over = build::cargo(checkout)
        .args(TEST)
        .env("ZOOKEEPER_JARS", &new)
        .env("OLD_ZOOKEEPER_JARS", &old)
        .within(LIMIT)
        .shown()?;
    ensure!(came_over, "the data of ZooKeeper {} failed the import and export test", options.from);
    Ok(())
}
