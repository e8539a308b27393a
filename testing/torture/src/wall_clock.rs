//! A separate wall clock for each member, which a test can set.
//!
//! Debian's libfaketime sits between the process and the C library, and adds an offset that it
//! reads from a file. Monotonic clocks are not changed, as on a machine whose wall clock is set.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The parent of the library folders of all architectures.
const LIBRARIES: &str = "/usr/lib";
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";

#[derive(Debug)]
pub struct WallClock {
    library: PathBuf,
    offset: PathBuf,
}

impl WallClock {
    /// Creates a correct clock whose offset is stored in this file.
    pub fn make(offset: PathBuf) -> Result<WallClock> {
        let library = library().context("this row needs libfaketime: install Debian's package faketime")?;
        let clock = WallClock { library, offset };
        clock.set(0)?;
        Ok(clock)
    }

    /// The environment variables for a process with this clock.
    pub fn environment(&self) -> [String; 4] {
        [
            format!("LD_PRELOAD={}", self.library.display()),
            format!("FAKETIME_TIMESTAMP_FILE={}", self.offset.display()),
            "FAKETIME_NO_CACHE=1".to_owned(),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
        ]
    }

    /// Sets the clock ahead of the machine's by this many seconds, or behind it if the number is
    /// negative.
    #[expect(clippy::disallowed_methods, reason = "it is not needed after a crash")]
    pub fn set(&self, ahead_s: i64) -> Result<()> {
        let new = self.offset.with_extension("new");
        fs::write(&new, format!("{ahead_s:+}")).context("write a clock's offset")?;
        // Rename a complete file, because a process that reads a part of a number would get a wrong
        // time.
        fs::rename(&new, &self.offset).context("set a clock")
    }
}

/// The path of the library on this machine, if it is installed.
pub fn library() -> Option<PathBuf> {
    let folders = fs::read_dir(Path::new(LIBRARIES)).ok()?;
    folders.flatten().map(|folder| folder.path().join(LIBRARY)).find(|library| library.is_file())
}
