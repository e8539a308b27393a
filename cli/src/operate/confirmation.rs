//! The question before a change that cannot be undone.

use std::io::{self, IsTerminal as _};

use anyhow::{Context as _, Result, ensure};

use crate::exit::Exit;
use crate::output;

/// Fails unless the user agrees in a terminal.
pub fn confirm(question: &str) -> Result<()> {
    if !io::stdin().is_terminal() {
        return Err(Exit::Usage.because("nothing was changed: confirm with --yes"));
    }
    output::note(&format!("{question} [y/N]"));
    let answer =
        io::stdin().lines().next().transpose().context("cannot read the answer")?.unwrap_or_default();
    ensure!(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()), "nothing was changed");
    Ok(())
}
