//! The archive, the `.deb` and the `.rpm` for machines with systemd. Their content is in `packaging/`.

use std::path::Path;

use anyhow::Result;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;

use super::{Build, COMMAND_LINE, SERVER, VERSION, write};
use crate::folder::Folder;

pub const NEEDS: [(&str, &str); 2] = [("dpkg-deb", "dpkg"), ("rpmbuild", "rpm")];

pub fn pack(checkout: &Checkout, builds: &[Build], folder: &Path) -> Result<()> {
    let scratch = Folder::create(&std::env::temp_dir())?;
    let (programs, sbom) =
        ([SERVER, COMMAND_LINE], |program| scratch.path().join(format!("{program}.cdx.json")));
    for build in builds {
        for program in programs {
            write(&sbom(program), build.libraries.sbom(program))?;
        }
        for format in ["tar", "deb", "rpm"] {
            Program::new(checkout.path("packaging/pack.sh"))
                .args([format, VERSION, build.architecture.name()])
                .args([&build.folder, folder])
                .args(programs.map(sbom))
                .run()?;
        }
    }
    Ok(())
}
