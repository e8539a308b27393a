//! Compiles for macOS and for arm64 on Linux with amd64. The results are only for tests.
//!
//! Rust comes from conda-forge, so the machine needs no rustup, and its own Rust is not changed.

use std::env;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::build::BUILD_LIMIT;
use crate::checkout::{Checkout, cache, key, make_once};
use crate::conda;
use crate::packages::install_programs;
use crate::program::Program;
use crate::progress::Progress;
use crate::python::Python;

const MACOS: &str = "aarch64-apple-darwin";
const ARM64: &str = "aarch64-unknown-linux-gnu";

/// The newest Rust that conda-forge has with these targets. It may be older than the `rust-version` of the workspace.
const RUST: [[&str; 3]; 4] = [
    [
        "linux-64",
        "rust-1.96.0-h53717f1_0.conda",
        "d084a53a1ce2cea8d6f9cf45108e516a629118dd3f8fb3113d87d1dcd3eea669",
    ],
    [
        "noarch",
        "rust-std-x86_64-unknown-linux-gnu-1.96.0-h2c6d0dc_0.conda",
        "e8c453fc331eedd6b7a02356d177802a2c03b0bc6490d86c0e63c15ef172d53f",
    ],
    [
        "noarch",
        "rust-std-aarch64-apple-darwin-1.96.0-hf6ec828_0.conda",
        "d897ede88a854758ddf5a2b03068892dcfff52bb3ece156afeff85490cf4da58",
    ],
    // The standard library for arm64 is compiled from these sources.
    [
        "noarch",
        "rust-src-1.96.0-unix_0.conda",
        "36d92abd857438ed57261ab633ee5358c0e9be2cfa3862dbe60b158feb460382",
    ],
];

/// A C compiler that has the headers of macOS.
const ZIG: &str = "ziglang==0.17.1";

/// The option of rustc that a large static program for arm64 needs. Without it, Rust's code fills the 4,096 entries of
/// the global offset table that glibc can reach, and linking fails. Such a program has a fixed address either way.
pub const ARM64_FIXED_ADDRESSES: &str = "-Crelocation-model=static";
const ARM64_LINKER: &str = "aarch64-linux-gnu-gcc";
const EMULATOR: &str = "qemu-aarch64-static";
const ARM64_TOOLS: [(&str, &str); 3] = [
    (ARM64_LINKER, "gcc-aarch64-linux-gnu"),
    ("/usr/aarch64-linux-gnu/lib/libc.a", "libc6-dev-arm64-cross"),
    (EMULATOR, "qemu-user-static"),
];

/// Checks the Rust code of zkd, zke and xtask for macOS, and compiles aws-lc. Linking would need Apple's SDK.
pub fn check_for_macos(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let python = Python::with("zig", &[ZIG], progress)?;
    let zig = python.command(&["-c", "import ziglang; print(ziglang.__path__[0])"]).output()?;
    let check = cargo(checkout, "-Dwarnings", progress)?
        .args(["check", "--locked", "--ignore-rust-version", "--keep-going", "--target", MACOS])
        .args(["--package=zkd", "--package=zke", "--package=xtask"])
        // Replaces the build script of mimalloc, whose C code needs a header of Apple's SDK.
        .arg(format!("--config=target.{MACOS}.mimalloc.rustc-link-lib=[]"))
        .env("PATH", format!("{}:{}", zig.trim(), env::var("PATH")?))
        .env("TARGET_CC", "zig cc -target aarch64-macos -g0 -fno-sanitize=undefined")
        .env("TARGET_AR", "zig ar")
        .env("ZIG_GLOBAL_CACHE_DIR", target_folder(checkout).join("zig"))
        // The default options are for Apple's compiler.
        .env("CRATE_CC_NO_DEFAULTS", "1");
    ensure!(check.shown()?, "the code does not compile for macOS: put what only Linux has behind `cfg`");
    Ok(())
}

/// Builds a static zkd for arm64. Returns the emulator that runs it, and the program.
pub fn zkd_for_arm64(checkout: &Checkout, progress: &Progress) -> Result<(&'static str, PathBuf)> {
    install_programs(&ARM64_TOOLS, progress)?;
    let options = format!(
        "-Ctarget-feature=+crt-static {ARM64_FIXED_ADDRESSES} -Cdebug-assertions=off -Clinker={ARM64_LINKER}"
    );
    let build = cargo(checkout, &options, progress)?.args([
        "build",
        "--locked",
        "--ignore-rust-version",
        "-Zbuild-std",
        "--package=zkd",
        "--target",
        ARM64,
    ]);
    progress.step("build zkd for arm64", |step| {
        build.logged(&checkout.path("target/build-logs/arm64.log"), step)
    })?;
    Ok((EMULATOR, target_folder(checkout).join(ARM64).join("debug/zkd")))
}

/// A Cargo that optimises nothing. `options` are further options of rustc.
fn cargo(checkout: &Checkout, options: &str, progress: &Progress) -> Result<Program> {
    let rust = cache()?.join(format!("rust-{}", key(RUST.map(|[.., sha256]| sha256.as_bytes()))));
    make_once(&rust, |folder| conda::unpack("Rust", &RUST, folder, progress))?;
    Ok(Program::new(rust.join("bin/cargo"))
        .directory(checkout.root())
        .env("RUSTC", rust.join("bin/rustc"))
        // Allows -Zbuild-std. Both targets set it, so that they share the compiled macros.
        .env("RUSTC_BOOTSTRAP", "1")
        .env("RUSTFLAGS", format!("-Copt-level=0 {options}"))
        .env("CFLAGS", "-O0")
        .env("CARGO_TARGET_DIR", target_folder(checkout))
        .within(BUILD_LIMIT))
}

fn target_folder(checkout: &Checkout) -> PathBuf {
    checkout.cargo_target().join("cross")
}
