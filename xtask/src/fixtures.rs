//! `cargo xtask fixtures`: records the data and the interface of a released commit in `testing/releases/recorded`.

use std::time::Duration;

use anyhow::{Result, ensure};
use zke_kit::build;
use zke_kit::checkout::Checkout;

/// Time limit that allows cold builds of this checkout and of the release on two slow cores.
const LIMIT: Duration = Duration::from_secs(2 * 3_600);

pub fn record(checkout: &Checkout, commit: &str) -> Result<()> {
    // The recorder is part of the tests, so that both send the same requests.
    let tests = build::cargo(checkout).args(["test", "--locked", "--workspace", "--test", "released"]);
    let recorder = tests.args(["--", "--ignored", "--exact", "record"]).env("ZKE_RELEASE", commit);
    ensure!(recorder.within(LIMIT).shown()?, "release {commit} could not be recorded");
    Ok(())
}
