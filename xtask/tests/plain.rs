//! `up` and `down` for a user who cannot run the local Kubernetes.
//!
//! They run in an empty checkout with the programs of the tests, so they disturb no ensemble and compile nothing.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use zke_e2e::preflight;
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

const SESSION: &str = r#"
trap '"$XTASK" down' EXIT
"$XTASK" down
if "$XTASK" up --kubernetes; then exit 1; fi
"$XTASK" up > said 2>&1
grep 'No operator runs' said
grep 'Why: the local cluster needs' said
. target/local/env
zke set /hello world
member=$(sed 's/.*"pid":\([0-9]*\)}].*/\1/' target/plain/addresses.json)
kill -9 "$member"
while zke --hosts "${ZK_HOSTS##*,}" status; do :; done
"$XTASK" up --no-kubernetes
test "$(zke --hosts "${ZK_HOSTS##*,}" get /hello)" = world
"$XTASK" down
if zke status; then exit 1; fi
"#;

#[test]
fn up_starts_and_heals_plain_members_and_down_removes_them() -> Result<()> {
    let programs = build::programs(&Checkout::find()?, &["zkd", "cli"], &Progress::default())?;
    let folder = TempDir::with_prefix("a user's checkout")?;
    let path = |below| folder.path().join(below);
    ["xtask", "target/plain-start"].map(path).iter().try_for_each(fs::create_dir_all)?;
    ["xtask/Cargo.toml", "Cargo.lock"].map(path).iter().try_for_each(|file| fs::write(file, ""))?;
    symlink(programs, path("target/plain-start/debug"))?;
    let shell = match preflight::is_privileged() {
        true => Program::new("setpriv").args(["--bounding-set=-all", "--inh-caps=-all", "sh"]),
        false => Program::new("sh"),
    };
    shell
        .args(["-exc", SESSION])
        .directory(folder.path())
        .env("XTASK", env!("CARGO_BIN_EXE_xtask"))
        .env("CARGO", "true")
        .without_env("CARGO_MANIFEST_DIR")
        .without_env("CARGO_TARGET_DIR")
        .run()?;
    ensure!(!path("target/plain").exists() && !path("target/local/env").exists(), "down has left files");
    Ok(())
}
