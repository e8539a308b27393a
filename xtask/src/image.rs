//! Builds the images of the server and the operator without Docker. Each has one static program in
//! one layer.

mod compile;
pub mod dockerfile;
pub mod kerberos;
pub mod quick;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use zke_cluster::image::{Archive, Image};
use zke_kit::checkout::Checkout;
use zke_kit::progress::Progress;

pub use compile::{Architecture, Profile, Symbols, compile, compile_programs};

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

pub const SERVER: &str = "zkd";
pub const OPERATOR: &str = "zke-operator";

pub struct Images {
    pub server: Image,
    pub operator: Image,
}

/// Builds both programs and describes their images.
pub fn build(checkout: &Checkout, profile: Profile, progress: &Progress) -> Result<Images> {
    ensure!(
        cfg!(target_os = "linux"),
        "this command builds images only on Linux: use the Dockerfile, as docs/getting-started/install.md shows"
    );
    describe(&compile(checkout, &[SERVER, OPERATOR], Architecture::here()?, profile, progress)?)
}

/// Describes the images of the programs in a folder.
pub fn describe(programs: &Path) -> Result<Images> {
    let image = |program: &str| Image::of_program(&name(program), &programs.join(program));
    Ok(Images { server: with_official_paths(image(SERVER)?), operator: image(OPERATOR)?.port(8080) })
}

/// Adds the folders of the official `zookeeper` image and its health check `zkServer.sh status`, so that its compose
/// files work, and the folders at which those for Bitnami's and Confluent's images mount their volumes. The port between
/// servers is not declared, because `docker run --publish-all` would open it.
fn with_official_paths(image: Image) -> Image {
    let image = image.env("ZOO_DATA_DIR=/data").volume("/data").volume("/datalog").port(2181).port(8080);
    let others = [
        "/bitnami",
        "/bitnami/zookeeper",
        "/bitnami/zookeeper/data",
        "/var/lib/zookeeper",
        "/var/lib/zookeeper/data",
    ];
    let image = others.into_iter().fold(image, Image::open_folder);
    image.link("usr/local/bin/zkServer.sh", Path::new(SERVER))
}

#[derive(Args, Debug)]
pub struct Options {
    /// How much the programs are optimised.
    #[arg(long, value_enum, default_value = "release")]
    profile: Profile,
    /// Also write each image to a folder below this one in the OCI layout, for `crane push` or `skopeo copy`.
    #[arg(long)]
    push_dir: Option<PathBuf>,
    /// Build only the server image with Kerberos.
    #[arg(long)]
    kerberos: bool,
    /// Test the Dockerfile instead: build it with buildah and without optimisation, and compare its images with these.
    #[arg(long, exclusive = true)]
    check_dockerfile: bool,
}

/// Builds the images and writes them to `target/image/*.tar`.
pub fn write(checkout: &Checkout, options: &Options, progress: &Progress) -> Result<()> {
    if options.check_dockerfile {
        return dockerfile::check(checkout, progress);
    }
    let images = if options.kerberos {
        let program = kerberos::compile(checkout, options.profile, Symbols::Strip, progress)?;
        vec![("zkd-kerberos", kerberos::describe(&program)?)]
    } else {
        let Images { server, operator } = build(checkout, options.profile, progress)?;
        vec![(SERVER, server), (OPERATOR, operator)]
    };
    for (program, image) in &images {
        let (file, archive) = save(checkout, program, image)?;
        progress.say(&format!("{} {}\n  {}", image.name(), archive.digest, file.display()));
        if let Some(push_dir) = &options.push_dir {
            let layout = push_dir.join(program);
            archive.write_layout(&layout)?;
            progress.say(&format!("  {} (OCI layout)", layout.display()));
        }
    }
    Ok(())
}

/// Writes an image to `target/image`, and returns the file.
pub fn save(checkout: &Checkout, program: &str, image: &Image) -> Result<(PathBuf, Archive)> {
    let folder = checkout.images();
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    let file = folder.join(format!("{program}.tar"));
    let archive = image.archive()?;
    fs::write(&file, &archive.bytes).with_context(|| format!("write {}", file.display()))?;
    Ok((file, archive))
}

/// The default name of an image in the chart and the operator.
pub fn name(program: &str) -> String {
    format!("ghcr.io/zkensemble/{program}:{VERSION}")
}
