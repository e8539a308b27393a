//! Builds the programs in Go that long stages and benchmarks need, and Kubernetes where no package provides it.
//!
//! They are built once per machine and version, not per checkout. The folder's name is a hash of all inputs.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use zke_kit::checkout::{Checkout, cache, key, make_once};
use zke_kit::program::{Program, find};
use zke_kit::progress::Progress;

/// Time limit for a build. Kubernetes takes ten minutes on two cores, but much longer on a small machine with a slow
/// network.
const BUILD_LIMIT: Duration = Duration::from_secs(3600);

/// Build flags for all programs. With different flags, shared packages would be compiled again.
const FLAGS: [&str; 3] = ["-v", "-trimpath", "-buildvcs=false"];

const CERT_MANAGER: &str = "e2e/kubernetes/cert-manager";
pub const FLUX: &str = "e2e/kubernetes/flux";

/// Build flags for programs that are almost idle, where build time matters more than speed.
const UNOPTIMISED: [&str; 2] = ["-gcflags=all=-N -l -dwarf=false", "-gcflags=std="];

/// Builds the programs that a module lists as its tools. `variables` are set by the linker, each as `NAME=VALUE`.
pub(crate) fn build_tools(
    checkout: &Checkout,
    module: &str,
    variables: &[&str],
    output: &Path,
    progress: &Progress,
) -> Result<()> {
    expect_go()?;
    let link = format!("-ldflags=-s -w -X {}", variables.join(" -X "));
    progress.step(&format!("build the tools of {module} (once per machine)"), |step| {
        compile(checkout, module, output).args([&link, "tool"]).logged(&log(checkout, module), step)
    })
}

/// Builds csi-resizer unless it exists, and returns the program. Only tests need it.
pub fn resizer(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let packages = ["github.com/kubernetes-csi/external-resizer/v2/cmd/csi-resizer".to_owned()];
    let step = "build csi-resizer (once per machine)";
    Ok(build(checkout, "e2e/kubernetes/resizer", &packages, &UNOPTIMISED, step, progress)?
        .join("csi-resizer"))
}

/// Builds the controllers of cert-manager unless they exist, and returns the program. Only tests need it.
pub fn cert_manager(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let (packages, step) = (["./controllers".to_owned()], "build cert-manager (once per machine)");
    Ok(build(checkout, CERT_MANAGER, &packages, &UNOPTIMISED, step, progress)?.join("controllers"))
}

/// Returns the folder with the CRDs in the sources of cert-manager.
pub fn cert_manager_crds(checkout: &Checkout) -> Result<PathBuf> {
    Ok(sources(checkout, CERT_MANAGER, "github.com/cert-manager/cert-manager")?.join("deploy/crds"))
}

/// Downloads the sources of `dependency`, and returns their folder. Without `@VERSION`, `module` chooses the version.
pub fn sources(checkout: &Checkout, module: &str, dependency: &str) -> Result<PathBuf> {
    let found = go(&checkout.path(module)).args(["mod", "download", "-json", dependency]).output()?;
    let found: serde_json::Value = serde_json::from_str(&found).context("parse the output of go")?;
    Ok(found["Dir"].as_str().with_context(|| format!("find the sources of {dependency}"))?.into())
}

/// Builds the controllers of Flux unless they exist, and returns their folder. Only tests need them.
pub fn flux(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    build(checkout, FLUX, &["tool".to_owned()], &UNOPTIMISED, "build Flux (once per machine)", progress)
}

/// Builds a server for Git unless it exists, and returns the program. Only tests need it.
pub fn git_server(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let (packages, step) = (["./git-server".to_owned()], "build a Git server (once per machine)");
    Ok(build(checkout, "e2e/kubernetes", &packages, &UNOPTIMISED, step, progress)?.join("git-server"))
}

/// Builds the firewall of kube-router unless it exists, and returns the program. Only tests need it.
pub fn firewall(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let (packages, step) = (["./firewall".to_owned()], "build kube-router (once per machine)");
    Ok(build(checkout, "e2e/kubernetes/kube-router", &packages, &[], step, progress)?.join("firewall"))
}

/// Builds the etcd for benchmarks unless it exists, and returns the program.
pub fn etcd(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let step = "build etcd (once per machine)";
    Ok(build(checkout, "testing/bench/etcd", &["tool".to_owned()], &[], step, progress)?.join("server"))
}

/// Builds the program that delays disk writes and packets unless it exists, and returns it.
pub fn slow(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let step = "build the program for delays (once per machine)";
    Ok(build(checkout, "testing/bench/delay", &["./slow".to_owned()], &[], step, progress)?.join("slow"))
}

/// Builds the client whose watches are refused unless it exists, and returns the program.
pub fn refused_client(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    let step = "build a client in Go (once per machine)";
    Ok(build(checkout, "e2e/go", &["./refused".to_owned()], &[], step, progress)?.join("refused"))
}

/// Builds all programs that only tests need.
pub fn for_tests(checkout: &Checkout, progress: &Progress) -> Result<()> {
    [resizer, cert_manager, firewall].iter().try_for_each(|build| build(checkout, progress).map(drop))
}

/// Builds main packages from the Go module in `module`, unless this was done before. Returns the folder
/// with the programs.
fn build(
    checkout: &Checkout,
    module: &str,
    packages: &[String],
    more_flags: &[&str],
    step: &str,
    progress: &Progress,
) -> Result<PathBuf> {
    expect_go()?;
    let flags = [&["-ldflags=-s -w"], more_flags].concat();
    let key = source_key(&checkout.path(module), packages, &flags)?;
    let folder = cache()?.join("go").join(format!("{}-{key}", name(module)));
    make_once(&folder, |output| {
        let go = compile(checkout, module, output).args(&flags).args(packages);
        progress.step(step, |step| go.logged(&log(checkout, module), step))
    })?;
    Ok(folder)
}

fn expect_go() -> Result<()> {
    find("go").map(drop).context("this step needs Go 1.27 or newer on the PATH: see https://go.dev/dl")
}

/// Returns a `go build` command. The caller adds the packages.
fn compile(checkout: &Checkout, module: &str, output: &Path) -> Program {
    go(&checkout.path(module)).arg("build").args(FLAGS).arg("-o").arg(output)
}

/// Returns a `go vet` command for the package in `folder`.
pub fn vet(folder: &Path) -> Program {
    go(folder).args(["vet", "-trimpath", "-buildvcs=false"]).args(UNOPTIMISED)
}

fn go(folder: &Path) -> Program {
    // Static programs work in images and on any distribution.
    let go = Program::new("go").env("CGO_ENABLED", "0").directory(folder).within(BUILD_LIMIT);
    // The compiler is faster with fewer garbage collections.
    go.env("GOGC", "300").env("GOMEMLIMIT", "2GiB")
}

fn name(module: &str) -> &str {
    module.rsplit('/').next().unwrap_or(module)
}

fn log(checkout: &Checkout, module: &str) -> PathBuf {
    checkout.path(&format!("target/build-logs/go-{}.log", name(module)))
}

fn source_key(sources: &Path, packages: &[String], flags: &[&str]) -> Result<String> {
    let mut parts = vec![go(sources).arg("version").output()?.into_bytes()];
    parts.extend(FLAGS.iter().chain(flags).map(|flag| flag.as_bytes().to_vec()));
    let mut files: Vec<_> = ["go.mod", "go.sum"].map(|file| sources.join(file)).into();
    for program in packages.iter().filter_map(|package| package.strip_prefix("./")) {
        let folder = sources.join(program);
        let entries = fs::read_dir(&folder).with_context(|| format!("list {}", folder.display()))?;
        files.extend(entries.flatten().map(|entry| entry.path()));
    }
    files.sort();
    for file in files {
        let name = file.strip_prefix(sources).unwrap_or(&file).as_os_str().as_encoded_bytes().to_vec();
        parts.push(name);
        parts.push(fs::read(&file).with_context(|| format!("read {}", file.display()))?);
    }
    Ok(key(parts.iter().map(Vec::as_slice)))
}
