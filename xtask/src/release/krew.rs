//! The archives of the command line, and the manifest with which krew installs them as `kubectl zke`.

use std::iter::repeat;
use std::path::Path;

use anyhow::Result;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

use super::{Build, COMMAND_LINE, REPOSITORY, VERSION, tar, write};
use crate::folder::Folder;

/// Packs the builds of each operating system, which has the name that krew uses.
pub fn pack(checkout: &Checkout, systems: &[(&str, &[Build])], folder: &Path) -> Result<()> {
    let mut manifest = format!(
        "apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: {COMMAND_LINE}
spec:
  version: v{VERSION}
  homepage: {REPOSITORY}
  shortDescription: Inspect and operate zkensemble and ZooKeeper
  description: |
    Shows the members, sessions and load of a ZkEnsemble, reads and changes its
    nodes, and starts backups, restores and restarts.
  platforms:
"
    );
    let (scratch, sbom) = (Folder::create(&std::env::temp_dir())?, format!("{COMMAND_LINE}.cdx.json"));
    for (system, build) in systems.iter().flat_map(|(system, builds)| repeat(system).zip(*builds)) {
        let architecture = build.architecture.name();
        let archive = format!("{COMMAND_LINE}-{VERSION}-{system}-{architecture}.tar.gz");
        write(&scratch.path().join(&sbom), build.libraries.sbom(COMMAND_LINE))?;
        let mut tar = tar(&folder.join(&archive));
        for (source, file) in
            [(&*build.folder, COMMAND_LINE), (checkout.root(), "LICENSE"), (scratch.path(), &sbom)]
        {
            tar = tar.arg("--directory").arg(source).arg(file);
        }
        tar.run()?;
        let sum = Program::new("sha256sum").directory(folder).arg(&archive).output()?;
        let sha256 = sum.split(' ').next().unwrap_or_default();
        manifest += &format!(
            "  - selector:
      matchLabels: {{os: {system}, arch: {architecture}}}
    uri: {REPOSITORY}/releases/download/v{VERSION}/{archive}
    sha256: {sha256}
    bin: {COMMAND_LINE}
"
        );
    }
    write(&folder.join(format!("{COMMAND_LINE}.yaml")), manifest)
}
