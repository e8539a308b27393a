//! Compares the command line with that of each release.

use clap::CommandFactory as _;
use zke_releases::Interface;

use crate::args::CommandLine;

#[test]
fn released_commands_and_flags_still_exist() -> anyhow::Result<()> {
    let mut flags = Interface::new("zke-flags");
    flags.add_command("zke", &CommandLine::command());
    flags.expect_compatible()
}
