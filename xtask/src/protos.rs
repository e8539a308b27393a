//! Writes or checks the generated code of the `.proto` files. It is kept beside them, so that no build needs the generator.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

/// Selects the generator. With the whole workspace, it shares most libraries with the tests.
pub const GENERATOR: [&str; 2] = ["--bin=zke-protos", "--features=zke-protos/generate"];
const FILES: [(&str, &str); 2] =
    [("server/admin/proto", "zkensemble.admin.v1.rs"), ("server/consensus/proto", "zkensemble.peer.v1.rs")];
/// Time limit for a cold build of the generator on two slow cores.
const LIMIT: Duration = Duration::from_secs(900);

pub fn write(checkout: &Checkout) -> Result<()> {
    let write = |(file, code): (PathBuf, Vec<u8>)| {
        fs::write(&file, code).with_context(|| format!("write {}", file.display()))
    };
    generate(checkout)?.into_iter().try_for_each(write)
}

pub fn check(checkout: &Checkout) -> Result<()> {
    for (file, code) in generate(checkout)? {
        let is_current = fs::read(&file).is_ok_and(|kept| kept == code);
        ensure!(is_current, "{} is outdated: run `cargo xtask protos`", file.display());
    }
    Ok(())
}

/// Returns each file of the checkout with the code that it must have.
fn generate(checkout: &Checkout) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let build =
        build::cargo(checkout).args(["build", "--locked", "--workspace"]).args(GENERATOR).within(LIMIT);
    ensure!(build.shown()?, "the generator does not compile");
    let output = checkout.cargo_target().join("protos");
    fs::create_dir_all(&output).with_context(|| format!("create {}", output.display()))?;
    Program::new(checkout.cargo_target().join("debug/zke-protos"))
        .arg(&output)
        .directory(checkout.root())
        .run()?;
    let read =
        |(folder, name): (&str, &str)| Ok((checkout.path(folder).join(name), fs::read(output.join(name))?));
    FILES.into_iter().map(read).collect()
}
