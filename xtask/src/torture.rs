//! Runs the fault tests with real processes that `docs/internals/torture.md` describes.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{build, packages};

/// Time limit for a campaign, which is enough for two nights.
const RUN_LIMIT: Duration = Duration::from_secs(48 * 3_600);
/// The required programs, with their Debian packages.
pub const NEEDS: [(&str, &str); 8] = [
    ("setpriv", "util-linux"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("ip", "iproute2"),
    ("iptables", "iptables"),
    ("strace", "strace"),
    ("faketime", "faketime"),
    ("mkfs.ext4", "e2fsprogs"),
];

#[derive(Args, Debug)]
pub struct Options {
    /// Run only these rows of the test plan (default: all).
    #[arg(long = "row", value_name = "T2", num_args = 1..)]
    rows: Vec<String>,
    /// Number of runs of each row.
    #[arg(long, default_value_t = 1)]
    runs: u64,
    /// Keep starting runs for this long, such as 90s, 30m or 2h, instead of a number of runs.
    #[arg(long = "for", value_name = "TIME", conflicts_with = "runs")]
    time: Option<String>,
    /// Run each row as often as the test plan requires, which takes most of a day.
    #[arg(long, conflicts_with_all = ["runs", "time"])]
    stated: bool,
    /// Seed for the first run of each row; later runs use the following seeds.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Enable this mutant of docs/internals/simulation.md on all members; each row must find it within its runs.
    #[arg(long)]
    mutant: Option<String>,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    packages::install_programs(&NEEDS, progress)?;
    let binaries = build::programs(checkout, &["zkd", "torture"], progress)?;
    let torture = Program::new(binaries.join("zke-torture"))
        .arg("--zkd")
        .arg(binaries.join("zkd"))
        .arg("--keep")
        .arg(checkout.path("target/torture"))
        .args(["--seed", &options.seed.to_string()])
        .args(options.rows.iter().flat_map(|row| ["--row", row]))
        .args(options.mutant.iter().flat_map(|mutant| ["--mutant", mutant]));
    let torture = match &options.time {
        Some(time) => torture.args(["--for", time]),
        None if options.stated => torture.arg("--stated"),
        None => torture.args(["--runs", &options.runs.to_string()]),
    };
    match (torture.within(RUN_LIMIT).shown()?, &options.mutant) {
        (true, _) => Ok(()),
        (false, None) => bail!("the runs have findings"),
        (false, Some(mutant)) => bail!("some row did not find {mutant}"),
    }
}
