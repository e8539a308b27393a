//! Provides the unchanged programs of Kubernetes and Helm, once per machine.
//!
//! They are downloaded from conda-forge, which takes seconds. Where that is not possible, they are built from their
//! sources, which takes ten minutes on two cores.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};
use zke_kit::checkout::{Checkout, cache, hex, key, make_once};
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use crate::go;

const CHANNEL: &str = "https://conda.anaconda.org/conda-forge/linux-64";

/// Time limit for downloading 60 MB over a slow connection.
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(900);

const TOOLS: [(&str, &str); 3] = [("curl", "curl"), ("unzip", "unzip"), ("zstd", "zstd")];

const KUBERNETES: Project = Project {
    name: "Kubernetes",
    packages: &[
        Package {
            name: "kubernetes-server-1.34.3-h6950dcc_0",
            sha256: "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
            programs: &["kube-apiserver", "kube-controller-manager", "kube-scheduler"],
        },
        Package {
            name: "kubernetes-node-1.34.3-h6950dcc_0",
            sha256: "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16",
            programs: &["kubelet", "kube-proxy"],
        },
    ],
    module: "e2e/kubernetes",
    // Without a version, Kubernetes reports v0.0.0 and refuses feature gates.
    variables: &[
        "k8s.io/component-base/version.gitVersion=v1.34.4",
        "k8s.io/component-base/version.gitMajor=1",
        "k8s.io/component-base/version.gitMinor=34",
    ],
};

const HELM: Project = Project {
    name: "Helm",
    packages: &[Package {
        name: "kubernetes-helm-4.0.5-h519d9b9_0",
        sha256: "2e9b4df888afd368fff3795433a376b8e7db25c29fbfd7b2c1ab5175e39151a8",
        programs: &["helm"],
    }],
    module: "e2e/kubernetes/helm",
    // Without a version, Helm checks charts against Kubernetes 1.20.
    variables: &[
        "helm.sh/helm/v4/pkg/chart/common.k8sVersionMajor=1",
        "helm.sh/helm/v4/pkg/chart/common.k8sVersionMinor=34",
    ],
};

/// Returns the folder with the components of Kubernetes.
pub fn kubernetes(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    KUBERNETES.provide(checkout, progress)
}

/// Returns the program `helm`.
pub fn helm(checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
    Ok(HELM.provide(checkout, progress)?.join("helm"))
}

struct Project {
    name: &'static str,
    packages: &'static [Package],
    /// The Go module that lists the same programs as its tools, perhaps with another patch version.
    module: &'static str,
    /// Variables that Go's linker sets.
    variables: &'static [&'static str],
}

impl Project {
    fn provide(&self, checkout: &Checkout, progress: &Progress) -> Result<PathBuf> {
        let module = checkout.path(self.module).join("go.mod");
        let module = fs::read_to_string(&module).with_context(|| format!("read {}", module.display()))?;
        let checksums = self.packages.iter().map(|package| package.sha256);
        let inputs = checksums.chain(self.variables.iter().copied()).chain([&*module]).map(str::as_bytes);
        let folder = cache()?.join(format!("{}-{}", self.name.to_lowercase(), key(inputs)));
        make_once(&folder, |folder| {
            self.download(folder, progress).or_else(|error| {
                progress.say(&format!("{} is built from its sources: {error:#}", self.name));
                go::build_tools(checkout, self.module, self.variables, folder, progress)
            })
        })?;
        Ok(folder)
    }

    fn download(&self, folder: &Path, progress: &Progress) -> Result<()> {
        ensure!(
            cfg!(all(target_os = "linux", target_arch = "x86_64")),
            "the packages are for Linux on amd64"
        );
        install_programs(&TOOLS, progress)?;
        progress.step(&format!("get {} from conda-forge", self.name), |_| {
            self.packages.iter().try_for_each(|package| package.install(CHANNEL, folder))
        })
    }
}

/// A file in the format `.conda`: a zip archive whose member `pkg-NAME.tar.zst` has the programs.
struct Package {
    name: &'static str,
    sha256: &'static str,
    programs: &'static [&'static str],
}

impl Package {
    fn install(&self, channel: &str, folder: &Path) -> Result<()> {
        let scratch = tempfile::tempdir_in(folder).context("create a folder for the download")?;
        let tool = |name| Program::new(name).directory(scratch.path()).within(DOWNLOAD_LIMIT);
        let (file, content) = (format!("{}.conda", self.name), format!("pkg-{}.tar.zst", self.name));
        let options = ["--fail", "--silent", "--show-error", "--location", "--retry", "2", "--remote-name"];
        tool("curl")
            .args(options)
            .args(["--connect-timeout", "15"])
            .arg(format!("{channel}/{file}"))
            .run()?;
        let bytes = fs::read(scratch.path().join(&file)).with_context(|| format!("read {file}"))?;
        let found = hex(&Sha256::digest(bytes));
        ensure!(found == self.sha256, "{file} has the SHA-256 {found} instead of {}", self.sha256);
        tool("unzip").args(["-q", &file, &content]).run()?;
        let programs = self.programs.iter().map(|program| format!("bin/{program}"));
        let extract = ["--extract", "--zstd", "--strip-components=1", "--file", &content, "--directory"];
        tool("tar").args(extract).arg(folder).args(programs).run()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_with_other_content_is_not_installed() {
        install_programs(&TOOLS, &Progress::default()).unwrap();
        let (channel, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let package = &HELM.packages[0];
        fs::write(channel.path().join(format!("{}.conda", package.name)), "other content").unwrap();
        let error = package.install(&format!("file://{}", channel.path().display()), folder.path());
        assert!(error.unwrap_err().to_string().contains(package.sha256));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
