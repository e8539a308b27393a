//! Checks a rule that `deny.toml` cannot express, because cargo-deny also counts dev-dependencies.

use std::path::Path;
use std::process::Command;

#[test]
fn the_programs_use_testing_crates_only_in_their_tests() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let arguments =
        "tree --locked --all-features --edges normal,build --prefix none -p zkd -p zke -p zke-operator";
    let output =
        Command::new(env!("CARGO")).args(arguments.split(' ')).current_dir(root).output().expect("cargo");
    let tree = String::from_utf8_lossy(&output.stdout);
    let crate_in = |folder| tree.lines().find(|line| line.contains(&*root.join(folder).to_string_lossy()));
    assert!(crate_in("server").is_some(), "{output:?}");
    assert_eq!(["testing", "e2e", "xtask"].into_iter().find_map(crate_in), None, "make it a dev-dependency");
}
