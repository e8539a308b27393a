//! Downloads programs from conda-forge. A package is unpacked only if it has the expected checksum.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::checkout::{cache, key, make_once, verify_sha256};
use crate::packages::install_programs;
use crate::program::Program;
use crate::progress::Progress;

const CHANNEL: &str = "https://conda.anaconda.org/conda-forge";

/// Time limit for downloading 170 MB over a slow connection.
const DOWNLOAD_LIMIT: Duration = Duration::from_secs(900);

const TOOLS: [(&str, &str); 4] = [("bzip2", "bzip2"), ("curl", "curl"), ("unzip", "unzip"), ("zstd", "zstd")];

/// Puts the programs of `packages` into `folder`.
pub fn download(name: &str, packages: &[Package], folder: &Path, progress: &Progress) -> Result<()> {
    let channel = format!("{CHANNEL}/linux-64");
    step(name, progress, || packages.iter().try_for_each(|package| package.install(&channel, folder)))
}

/// Puts all files of `packages` into `folder`. Each package is named by its platform, its file and its SHA-256.
pub fn unpack(name: &str, packages: &[[&str; 3]], folder: &Path, progress: &Progress) -> Result<()> {
    step(name, progress, || {
        packages.iter().try_for_each(|[platform, file, sha256]| {
            extract(
                &format!("{CHANNEL}/{platform}"),
                file,
                sha256,
                folder,
                &["--exclude=share/doc".to_owned()],
            )
        })
    })
}

fn step(name: &str, progress: &Progress, download: impl FnOnce() -> Result<()>) -> Result<()> {
    ensure!(cfg!(all(target_os = "linux", target_arch = "x86_64")), "the packages are for Linux on amd64");
    install_programs(&TOOLS, progress)?;
    progress.step(&format!("get {name} from conda-forge"), |_| download())
}

/// A package of conda. `NAME.conda` is a zip archive whose member `pkg-NAME.tar.zst` has the programs. Older packages
/// are tar archives.
pub struct Package {
    pub file: &'static str,
    pub sha256: &'static str,
    pub programs: &'static [&'static str],
}

impl Package {
    /// Returns the first program, after downloading the package once per machine.
    pub fn program(self, progress: &Progress) -> Result<PathBuf> {
        let name = self.programs[0];
        let folder = cache()?.join(format!("{name}-{}", key([self.sha256.as_bytes()])));
        make_once(&folder, |folder| download(name, &[self], folder, progress))?;
        Ok(folder.join(name))
    }

    fn install(&self, channel: &str, folder: &Path) -> Result<()> {
        let mut selection = vec!["--strip-components=1".to_owned()];
        selection.extend(self.programs.iter().map(|program| format!("bin/{program}")));
        extract(channel, self.file, self.sha256, folder, &selection)
    }
}

/// Downloads a package, and unpacks the files that `selection`, the last arguments of tar, selects.
fn extract(channel: &str, file: &str, sha256: &str, folder: &Path, selection: &[String]) -> Result<()> {
    let scratch = tempfile::tempdir_in(folder).context("create a folder for the download")?;
    let tool = |name| Program::new(name).directory(scratch.path()).within(DOWNLOAD_LIMIT);
    let options = ["--fail", "--silent", "--show-error", "--location", "--retry", "2", "--remote-name"];
    tool("curl").args(options).args(["--connect-timeout", "15"]).arg(format!("{channel}/{file}")).run()?;
    verify_sha256(&scratch.path().join(file), sha256)?;
    let archive = match file.strip_suffix(".conda") {
        Some(name) => {
            let member = format!("pkg-{name}.tar.zst");
            tool("unzip").args(["-q", file, &member]).run()?;
            member
        }
        None => file.to_owned(),
    };
    tool("tar").args(["--extract", "--file", &archive, "--directory"]).arg(folder).args(selection).run()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    #[ignore = "installs curl: cargo xtask test --only tools"]
    fn a_package_with_other_content_is_not_installed() {
        install_programs(&TOOLS, &Progress::default()).unwrap();
        let (channel, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let package = Package { file: "helm.conda", sha256: "2e9b4df888afd368", programs: &["helm"] };
        fs::write(channel.path().join(package.file), "other content").unwrap();
        let error = package.install(&format!("file://{}", channel.path().display()), folder.path());
        assert!(error.unwrap_err().to_string().contains(package.sha256));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
