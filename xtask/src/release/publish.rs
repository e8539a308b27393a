//! `cargo xtask publish`: pushes the images and charts of a release, and attaches all files to a release on GitHub.
//!
//! It builds nothing, and uses existing logins. GitHub comes last, so a failed run can be repeated.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use zke_cluster::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use crate::image::{OPERATOR, SERVER, VERSION, kerberos};

/// Time limit for uploading 100 MB over a slow connection.
const LIMIT: Duration = Duration::from_secs(1800);

#[derive(Args, Debug)]
pub struct Options {
    /// The place for the images. The charts go to its subfolder charts.
    #[arg(long, value_name = "HOST/PATH")]
    registry: String,
    /// The registry has no TLS.
    #[arg(long)]
    plain_http: bool,
    /// Also create a release on GitHub for this existing tag.
    #[arg(long)]
    tag: Option<String>,
    /// The files of `cargo xtask release`. Default: target/zkensemble-VERSION.
    #[arg(long)]
    folder: Option<PathBuf>,
}

pub fn run(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    let Options { registry, plain_http, tag, folder } = options;
    if let Some(tag) = tag {
        ensure!(
            *tag == format!("v{VERSION}"),
            "the tag {tag} differs from Cargo.toml: use v{VERSION}, or change the version"
        );
    }
    let folder = std::path::absolute(
        folder.clone().unwrap_or_else(|| checkout.path(&format!("target/zkensemble-{VERSION}"))),
    )?;
    let in_folder = |program: Program| program.directory(&folder).within(LIMIT);
    let checked = in_folder(Program::new("sha256sum")).args(["--check", "SHA256SUMS"]).run();
    checked
        .with_context(|| format!("{} has no intact release: run `cargo xtask release`", folder.display()))?;
    install_programs(&[("skopeo", "skopeo")], progress)?;
    let helm = upstream::any_helm(checkout, progress)?;
    let archive = |name: &str, suffix: &str| format!("{name}-{VERSION}{suffix}.oci.tar");
    let optional =
        Some((SERVER, kerberos::SUFFIX)).filter(|(name, suffix)| folder.join(archive(name, suffix)).exists());
    for (name, suffix) in [(SERVER, ""), (OPERATOR, "")].into_iter().chain(optional) {
        let copy = in_folder(Program::new("skopeo"))
            .args(["copy", "--all", &format!("--dest-tls-verify={}", !plain_http)])
            .args([
                format!("oci-archive:{}", archive(name, suffix)),
                format!("docker://{registry}/{name}:{VERSION}{suffix}"),
            ]);
        progress.step(&format!("push the image {name}{suffix}"), |_| copy.run())?;
    }
    for name in super::CHARTS.map(|chart| chart.trim_start_matches("charts/")) {
        let push = in_folder(Program::new(&helm))
            .args(["push", &format!("--plain-http={plain_http}")])
            .args([format!("{name}-{VERSION}.tgz"), format!("oci://{registry}/charts")]);
        progress.step(&format!("push the chart {name}"), |_| push.run())?;
    }
    let Some(tag) = tag else { return Ok(()) };
    let files: Result<Vec<_>> = folder.read_dir()?.map(|file| Ok(file?.path())).collect();
    let create = Program::new("gh")
        .directory(checkout.root())
        .within(LIMIT)
        .args(["release", "create", tag, "--verify-tag", "--notes-file"])
        .arg(folder.join("NOTES.md"))
        .args(files?);
    progress.step("create the release on GitHub", |_| create.run())
}
