//! The console in Chromium: its test, the pictures of the documentation, and its benchmark.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::progress::Progress;

use crate::bench;

/// Time limit for a cold build on two slow cores, the installation of Chromium, and some minutes for the task.
const LIMIT: Duration = Duration::from_secs(2_400);
/// The arguments of Cargo that select the workspace of the tests in Chromium.
pub const BROWSER: [&str; 2] = ["--manifest-path", "testing/browser/Cargo.toml"];

#[derive(Subcommand)]
pub enum Task {
    /// Click through all pages in Chromium, and check them with axe-core. Changes no file.
    Test,
    /// Take the pictures in docs/images again.
    Pictures,
    /// Measure the largest pages, and their effect on the latency of a client.
    Bench {
        /// Use this program instead of building a release.
        #[arg(long, value_name = "FILE")]
        zkd: Option<PathBuf>,
    },
}

pub fn run(checkout: &Checkout, task: Task, progress: &Progress) -> Result<()> {
    let test = || build::cargo(checkout).args(["test", "--locked"]).within(LIMIT);
    let in_browser = |name: &str| {
        let zkd = build::zkd(checkout, progress)?;
        let test = test().args(BROWSER).arg("--target-dir").arg(checkout.cargo_target());
        anyhow::Ok(test.arg(name).env(build::ZKD_VARIABLE, zkd))
    };
    let test = match task {
        Task::Test => in_browser("tour::")?,
        Task::Pictures => in_browser("pictures::")?.env("ZKE_CONSOLE_PICTURES", checkout.path("docs/images")),
        Task::Bench { zkd } => {
            let zkd = match zkd {
                Some(zkd) => fs::canonicalize(&zkd).with_context(|| format!("find {}", zkd.display()))?,
                None => bench::build(checkout, progress)?.join("zkd"),
            };
            test()
                .args(["--workspace", "--test", "zkd", "console::benchmark::"])
                .env(build::ZKD_VARIABLE, zkd)
        }
    };
    ensure!(
        test.args(["--", "--ignored", "--nocapture"]).shown()?,
        "the task failed: the reason is in the output above"
    );
    Ok(())
}
