//! Runs the manual's commands for a start without Kubernetes. They use fixed ports, so each test has a network of its
//! own, whose processes end with the test.

use std::fs;
use std::path::Path;

use tempfile::TempDir;
use zke_kit::document::{commands, section};
use zke_kit::process::isolated;

/// Starts the servers, and repeats the status command for up to a minute, until it succeeds.
const SCRIPT: &str = r#"
PATH="$PROGRAMS:$PATH:/usr/sbin"
ip link set lo up
sh -ec "$START" >&2 &
for _ in $(seq 300); do
  if answer=$(sh -ec "$STATUS"); then echo "$answer"; exit; fi
  sleep 0.2
done
exit 1
"#;

/// Follows a section that installs zkd, starts it and prints its status. Returns the modes of the servers.
fn modes(page: &str, heading: &str) -> Vec<String> {
    let home = TempDir::new().unwrap();
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).unwrap();
    let [install, start, status] = commands(section(&page, heading).unwrap()).try_into().unwrap();
    // The test uses the program that Cargo has already built from this folder.
    assert_eq!(install, "cargo install --locked --path server/zkd");
    let output = isolated()
        .args(["sh", "-ec", SCRIPT])
        .env("PROGRAMS", Path::new(env!("CARGO_BIN_EXE_zkd")).parent().unwrap())
        .env("HOME", home.path())
        .envs([("START", start), ("STATUS", status)])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let answer = String::from_utf8(output.stdout).unwrap();
    answer.lines().filter_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned).collect()
}

#[test]
#[ignore = "needs root: cargo xtask test --all"]
fn the_readme_starts_one_server() {
    assert_eq!(modes("README.md", "## On a laptop, without Kubernetes"), ["standalone"]);
}

#[test]
#[ignore = "needs root: cargo xtask test --all"]
fn the_install_page_starts_an_ensemble_of_three() {
    let modes = modes("docs/getting-started/install.md", "## Three servers without Kubernetes");
    assert_eq!(modes.len(), 3, "{modes:?}");
    assert!(modes.iter().all(|mode| mode == "leader" || mode == "follower"), "{modes:?}");
}
