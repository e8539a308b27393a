//! Compares the command line and the keys of `zoo.cfg` with those of each release.

use anyhow::Result;
use clap::CommandFactory as _;
use zke_keys::{Effect, KEYS};
use zke_releases::Interface;

use crate::command_line::CommandLine;

#[test]
fn released_commands_and_flags_still_exist() -> Result<()> {
    let mut flags = Interface::new("zkd-flags");
    flags.add_command("zkd", &CommandLine::command());
    flags.expect_compatible()
}

#[test]
fn released_keys_still_have_an_effect() -> Result<()> {
    let mut keys = Interface::new("zoo-cfg-keys");
    let used = KEYS.iter().filter(|(_, effect)| matches!(effect, Effect::Honoured | Effect::Differs(_)));
    used.for_each(|(key, _)| keys.add((*key).to_owned()));
    keys.expect_compatible()
}
