//! `cargo xtask up`: installs and starts everything that a working ensemble needs. Steps that are already done are
//! skipped.
//!
//! Only the checks of the machine choose between the local Kubernetes and plain members. A later failure is an error.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::thread;

use anyhow::{Context, Result, anyhow};
use clap::Args;
use zke_cluster::cluster::Cluster;
use zke_cluster::inside::{PAUSE, VOLUMES};
use zke_cluster::kubectl::client_address;
use zke_cluster::session::Session;
use zke_cluster::upstream;
use zke_kit::checkout::{Checkout, key};
use zke_kit::progress::{Progress, Step};

use crate::image::{self, Images, OPERATOR, SERVER, quick};
use crate::local;
use crate::plain::{HOSTS_VARIABLE, Plain};

use quickstart::Access;

mod existing;
mod quickstart;

const COMMAND_LINE: &str = "zke";

/// A short Lease, so that the next operator takes over soon after a test has killed one.
const LEASE: &str = "lease.durationSeconds=8,lease.renewDeadlineSeconds=6,lease.retryPeriodSeconds=1";
/// A higher CPU request for the operator, whose build is not optimised here. With the chart's request, it gets so
/// little CPU time on a busy machine that it loses its Lease.
const CPU_REQUEST: &str = "resources.requests.cpu=500m";

#[derive(Args, Debug, Default)]
pub struct Options {
    /// Fail if the local Kubernetes cannot run.
    #[arg(long, conflicts_with = "no_kubernetes")]
    kubernetes: bool,
    /// Start three members without Kubernetes and operator, even where those can run.
    #[arg(long, conflicts_with_all = ["kubeconfig", "registry"])]
    no_kubernetes: bool,
    /// Use the cluster of this kubeconfig instead of a local one. Its nodes need the images: see
    /// --registry.
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Push the images to this registry, from which the nodes of that cluster can pull them.
    /// Without it, the nodes must have the images already.
    #[arg(long, value_name = "HOST/PATH", requires = "kubeconfig")]
    registry: Option<String>,
}

pub fn up(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    match &options.kubeconfig {
        Some(kubeconfig) => existing::up(checkout, kubeconfig, options.registry.as_deref(), progress),
        None if options.kubernetes => up_here(checkout, progress),
        None if options.no_kubernetes => up_plain(checkout, "--no-kubernetes was given", progress),
        None => match local::obstacle(checkout, progress)? {
            None => up_here(checkout, progress),
            Some(obstacle) => up_plain(checkout, &format!("{obstacle:#}"), progress),
        },
    }
}

pub fn down(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let lock = local::cluster(checkout).lock()?;
    Plain(checkout).down(progress)?;
    drop(lock);
    local::down(checkout, progress)
}

/// Starts three members without Kubernetes, unless they are running.
fn up_plain(checkout: &Checkout, reason: &str, progress: &Progress) -> Result<()> {
    progress.say(&format!("Starting three members without Kubernetes: {reason}"));
    let plain = Plain(checkout);
    plain.build(progress)?;
    let _lock = local::cluster(checkout).lock()?;
    let description = plain.up(progress)?;
    progress.say(&format!(
        "
{description}

These three members are plain processes. No operator runs for them.
Why: {reason}
For the operator, run `cargo xtask up --kubernetes` as root on Debian, or install it on kind, minikube or another
cluster: docs/getting-started/install.md

Go on with:
  source target/local/env    # zke, zkd and ZK_HOSTS for this shell
  zke status
  zke set /hello world && zke get /hello
  cargo xtask test           # run the tests
  cargo xtask down           # stop the members and remove their data"
    ));
    Ok(())
}

/// Uses the local Kubernetes, and starts it unless it is running.
pub fn up_here(checkout: &Checkout, progress: &Progress) -> Result<()> {
    let (images, helm) = build(checkout, progress)?;
    let cluster = local::cluster_up(checkout, progress)?;
    let _lock = cluster.lock()?;
    progress.step("import the images", |_| {
        [&images.server, &images.operator].into_iter().try_for_each(|image| cluster.import(image))
    })?;
    let access = Access { kubectl: cluster.kubectl(), helm, kubeconfig: cluster.kubeconfig() };
    progress.step("install the operator", |step| install(checkout, &cluster, &access, &images, step))?;
    access.apply_example(checkout, None)?;
    access.wait_until_ready(progress)?;
    // This machine has a route to the Service.
    let hosts = client_address(&access.kubectl.json("get service quickstart-client")?)?;
    write_env(checkout, &access, &hosts)?;
    let session = progress
        .step("a client session from this machine", |_| Session::retrying(&hosts, Session::say_hello))?;
    if Plain(checkout).is_running()? {
        progress.say("the members without Kubernetes are still running; `cargo xtask down` stops them too");
    }
    progress.say(&closing_message(&session, &access.kubectl.run("get zke quickstart")?));
    Ok(())
}

/// Starts the local Kubernetes without the operator. It builds only if the programs of the nodes are missing, because
/// Cargo would wait for every other build.
pub fn bare_cluster(checkout: &Checkout, progress: &Progress) -> Result<Cluster> {
    match [VOLUMES, PAUSE].iter().all(|program| quick::output(checkout).join(program).exists()) {
        true => local::prepare(checkout, progress)?,
        false => drop(build(checkout, progress)?),
    }
    local::cluster_up(checkout, progress)
}

/// Builds the images, the command line and the programs of the local Kubernetes. Meanwhile, it gets Kubernetes and Helm.
pub fn build(checkout: &Checkout, progress: &Progress) -> Result<(Images, PathBuf)> {
    local::prepare(checkout, progress)?;
    let programs = [SERVER, OPERATOR, COMMAND_LINE, VOLUMES, PAUSE];
    thread::scope(|scope| {
        let images = scope.spawn(|| image::describe(&quick::compile(checkout, &programs, progress)?));
        let helm = upstream::kubernetes(checkout, progress).and_then(|_| upstream::helm(checkout, progress));
        let images = images.join().unwrap_or_else(|_| Err(anyhow!("the thread that builds images panicked")));
        Ok((images?, helm?))
    })
}

/// Installs or upgrades the chart, unless exactly this chart with exactly these images is
/// installed.
fn install(
    checkout: &Checkout,
    cluster: &Cluster,
    access: &Access,
    images: &Images,
    step: &Step,
) -> Result<()> {
    let wanted = installation_key(&checkout.path("charts/zke-operator"), images)?;
    let record = cluster.state().join("operator");
    if access.is_operator_deployed() && fs::read_to_string(&record).is_ok_and(|before| before == wanted) {
        step.detail("unchanged");
        return Ok(());
    }
    // The images' names contain the version, not the content. This annotation restarts the pods for
    // a new build.
    let content = format!("podAnnotations.zkensemble\\.dev/content={wanted}");
    access.install_operator(checkout, &["--set-string", &content, "--set", LEASE, "--set", CPU_REQUEST])?;
    fs::write(&record, wanted).context("record the installed version")
}

fn installation_key(chart: &Path, images: &Images) -> Result<String> {
    let mut parts = Vec::new();
    for image in [&images.server, &images.operator] {
        parts.push(image.archive()?.digest.into_bytes());
    }
    for file in files_below(chart)? {
        parts.push(file.as_os_str().as_encoded_bytes().to_vec());
        parts.push(fs::read(&file).with_context(|| format!("read {}", file.display()))?);
    }
    Ok(key(parts.iter().map(Vec::as_slice)))
}

fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry.with_context(|| format!("list {}", folder.display()))?.path();
        if path.is_dir() { files.extend(files_below(&path)?) } else { files.push(path) }
    }
    files.sort();
    Ok(files)
}

/// Writes the variables for a shell. Kubectl, Helm, zke and zkd may be installed only for this project, so a
/// folder with links to them is added to PATH.
fn write_env(checkout: &Checkout, access: &Access, hosts: &str) -> Result<()> {
    let links = checkout.links();
    fs::create_dir_all(&links).with_context(|| format!("create {}", links.display()))?;
    let [zke, zkd] = [COMMAND_LINE, SERVER].map(|program| quick::output(checkout).join(program));
    let programs = [
        ("kubectl", access.kubectl.program()),
        ("helm", &access.helm),
        ("zke", &zke),
        ("kubectl-zke", &zke),
        ("zkd", &zkd),
    ];
    for (name, program) in programs {
        let link = links.join(name);
        if fs::read_link(&link).is_ok_and(|before| before == program) {
            continue;
        }
        // The link of an earlier run may point to a program that was removed.
        let _ = fs::remove_file(&link);
        symlink(program, &link).with_context(|| format!("link {}", link.display()))?;
    }
    let text = format!(
        "export PATH='{}':\"$PATH\"\nexport KUBECONFIG='{}'\nexport ZK_HOSTS='{hosts}'\nunset {HOSTS_VARIABLE}\n",
        links.display(),
        access.kubeconfig.display(),
    );
    fs::write(checkout.local().join("env"), text).context("write target/local/env")
}

fn closing_message(session: &str, table: &str) -> String {
    let table = table.trim_end();
    format!(
        "\nA ZooKeeper client {session}.

{table}

Go on with:
  source target/local/env    # zke, zkd, kubectl, helm and ZK_HOSTS for this shell
  kubectl get zke,pods
  zke status
  cargo xtask test           # run the tests
  cargo xtask down           # stop the cluster and remove its data"
    )
}
