//! Builds the Dockerfile with buildah, and compares its images with those of xtask. Needs root, but no image registry:
//! the base image is made from Debian's packages and this machine's Rust.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use zke_kit::checkout::{Checkout, cache, key, make_once};
use zke_kit::document::{commands, section};
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use super::compile::BUILD_LIMIT;
use super::{OPERATOR, SERVER, VERSION, describe, name};
use crate::folder::Folder;

const TOOLS: [(&str, &str); 3] = [
    ("buildah", "buildah"),
    ("mmdebstrap", "mmdebstrap"),
    ("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"),
];
const DEBIAN: [&str; 3] = ["--variant=essential", "--include=gcc,libc6-dev", "bookworm"];

/// Makes the base image, and defines a `docker build` that uses it. Nothing is optimised.
const DOCKER: &str = r#"
base=$(buildah from scratch)
buildah add "$base" "$DEBIAN" /
buildah add "$base" /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
buildah config --env PATH=/rust/bin:/usr/bin:/bin --env CARGO_HOME=/usr/local/cargo --env CARGO_INCREMENTAL=0 \
  --env "CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-default}" --env RUSTFLAGS=-Copt-level=0 --env CFLAGS=-O0 "$base"
buildah commit --rm "$base" localhost/base
docker() {
  shift
  buildah build --layers --pull-never --isolation chroot --volume "$(rustc --print sysroot):/rust:ro" \
    --build-arg BASE=localhost/base --build-arg PROFILE=dev "$@"
}"#;

/// Lists each file with its type, mode, owner, link and checksum.
const LIST: &str = r"find . -mindepth 1 -printf '%p %M %U:%G %l\n' -type f -exec cksum {} +";

/// Runs the build commands of the install page, and writes the images to `target/image/dockerfile`. They get other
/// names there, so that they do not replace the images of the local Kubernetes.
pub fn check(checkout: &Checkout, progress: &Progress) -> Result<()> {
    install_programs(&TOOLS, progress)?;
    let page = fs::read_to_string(checkout.path("docs/getting-started/install.md"))?;
    let blocks = commands(section(&page, "## On kind or minikube").unwrap_or_default());
    let build = blocks.first().context("the install page has no commands for kind")?;
    let caches = cache()?.join("buildah");
    let buildah = Buildah { storage: Folder::create(&caches)?, caches };
    let build = buildah.shell(&format!("{DOCKER}\n{build}")).env("DEBIAN", debian(progress)?);
    progress.step("build the Dockerfile", |step| {
        build.directory(checkout.root()).logged(&checkout.path("target/build-logs/dockerfile.log"), step)
    })?;
    let output = checkout.images().join("dockerfile");
    fs::create_dir_all(&output).with_context(|| format!("create {}", output.display()))?;
    [SERVER, OPERATOR].into_iter().try_for_each(|program| {
        progress.step(&format!("compare the images of {program}"), |_| buildah.compare(program))?;
        let image = name(program);
        let save = format!("rm -f {program}.tar; buildah push {image} docker-archive:{program}.tar:localhost/dockerfile/{program}:{VERSION}");
        buildah.shell(&save).directory(&output).run()
    })
}

/// Returns an archive of Debian with a C compiler. It is made once per machine.
fn debian(progress: &Progress) -> Result<PathBuf> {
    let folder = cache()?.join(format!("debian-{}", key(DEBIAN.map(str::as_bytes))));
    make_once(&folder, |folder| {
        let make = Program::new("mmdebstrap").args(DEBIAN).arg(folder.join("root.tar"));
        progress.step("make the base image", |_| make.within(BUILD_LIMIT).run())
    })?;
    Ok(folder.join("root.tar"))
}

struct Buildah {
    /// The images and containers of this run.
    storage: Folder,
    /// The cache mounts, which are kept.
    caches: PathBuf,
}

impl Buildah {
    /// Runs commands in a mount namespace, so that no mount outlives them.
    fn shell(&self, commands: &str) -> Program {
        let buildah =
            r#"buildah() { command buildah --root "$STORAGE/root" --runroot "$STORAGE/run" "$@"; }"#;
        Program::new("unshare")
            .args(["--mount", "sh", "-ec", &format!("{buildah}\n{commands}")])
            .directory(self.storage.path())
            .env("STORAGE", self.storage.path())
            .env("TMPDIR", &self.caches)
            .within(BUILD_LIMIT)
    }

    /// Fails unless xtask makes an image with the same files and settings from the same program.
    fn compare(&self, program: &str) -> Result<()> {
        let folder = self.storage.path();
        let built = self.describe(&name(program))?;
        let images = describe(folder)?;
        let image = if program == SERVER { images.server } else { images.operator };
        fs::write(folder.join("xtask.tar"), image.archive()?.bytes).context("write xtask's image")?;
        let wanted = self.describe("oci-archive:xtask.tar")?;
        ensure!(
            built == wanted,
            "the images of {program} differ. Only the Dockerfile has {:#?}, and only xtask has {:#?}",
            &built - &wanted,
            &wanted - &built
        );
        Ok(())
    }

    /// Returns a line for each file and setting of an image, and copies its programs to the storage folder.
    fn describe(&self, image: &str) -> Result<BTreeSet<String>> {
        let container = self.shell(&format!("buildah from --quiet --pull-never {image}")).output()?;
        let container = container.trim();
        let list = format!(
            r#"root=$(buildah mount {container}); cd "$root"; cp -P usr/local/bin/* "$STORAGE"; {LIST}"#
        );
        let files = self.shell(&list).output()?;
        let about: Value =
            serde_json::from_str(&self.shell(&format!("buildah inspect {container}")).output()?)?;
        let settings = about["OCIv1"]["config"].as_object().context("the image has no settings")?;
        // buildah adds a label with its version.
        let settings = settings.iter().filter(|(name, _)| *name != "Labels");
        Ok(settings
            .map(|(name, value)| format!("{name}={value}"))
            .chain(files.lines().map(str::to_owned))
            .collect())
    }
}
