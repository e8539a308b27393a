//! Moves the symbols of the programs into an archive, with which a backtrace or a profile of a release can be read.
//!
//! A program and its symbols come from one build. The built files are never changed.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use zke_kit::checkout::Checkout;
use zke_kit::packages::install_programs;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use super::{Architecture, VERSION, tar, write};
use crate::folder::Folder;

const SCRIPT: &str = "resolve.sh";
/// The type `SHT_SYMTAB` of an ELF section.
const SYMBOL_TABLE: usize = 2;

/// Writes `symbols-VERSION-VARIANT.tar.gz` to `release`. Returns a temporary folder with the stripped programs.
pub fn split(
    checkout: &Checkout,
    programs: &[PathBuf],
    architecture: Architecture,
    variant: &str,
    release: &Path,
    progress: &Progress,
) -> Result<Folder> {
    let need @ (objcopy, _) = match architecture {
        Architecture::Amd64 => ("x86_64-linux-gnu-objcopy", "binutils-x86-64-linux-gnu"),
        Architecture::Arm64 => ("aarch64-linux-gnu-objcopy", "binutils-aarch64-linux-gnu"),
    };
    // A process has only one temporary folder below each base.
    let folder = Folder::create(&checkout.path("target/stripped").join(variant))?;
    let objcopy = || Program::new(objcopy).directory(folder.path());
    let mut files = Vec::new();
    for program in programs {
        let name = program.file_name().unwrap_or_default().to_string_lossy();
        let copy = folder.path().join(&*name);
        fs::copy(program, &copy).with_context(|| format!("copy {}", program.display()))?;
        if has_symbols(&fs::read(&copy)?) != Some(true) {
            progress.say(&format!("{} is stripped, so the release has no symbols for it", program.display()));
            continue;
        }
        install_programs(&[need], progress)?;
        let file = format!("{name}.debug");
        objcopy().args(["--only-keep-debug", &name, &file]).run()?;
        objcopy().args(["--strip-all", "--add-gnu-debuglink", &file, &name]).run()?;
        files.push(file);
    }
    if !files.is_empty() {
        write(&folder.path().join(SCRIPT), include_str!("resolve.sh"))?;
        let archive = release.join(format!("symbols-{VERSION}-{variant}.tar.gz"));
        tar(&archive).directory(folder.path()).arg(SCRIPT).args(files).run()?;
    }
    Ok(folder)
}

/// Searches the section headers of a 64-bit ELF file. Returns `None` if its header is incomplete.
fn has_symbols(elf: &[u8]) -> Option<bool> {
    let number = |bytes: &[u8]| bytes.iter().rev().fold(0, |sum, byte| (sum << 8) | usize::from(*byte));
    // The fields `e_shoff` and `e_shnum`, and then `sh_type` of each header.
    let (start, count) = (number(elf.get(40..48)?), number(elf.get(60..62)?));
    Some(
        elf.get(start..)?
            .as_chunks::<64>()
            .0
            .iter()
            .take(count)
            .any(|header| number(&header[4..8]) == SYMBOL_TABLE),
    )
}
