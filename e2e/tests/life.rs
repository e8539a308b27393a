//! Tests what happens to an ensemble over the years: lost disks, nodes and majorities, full volumes, upgrades.
//!
//! One case of each kind runs by default. With `ZKE_FULL=1`, each member is lost in turn.

mod dns;
mod limits;
mod member;
mod old_volumes;
mod previous;
mod recovery;
mod release;
mod replace;
mod slow_start;
mod tenant;
mod upgrade;
mod volumes;

use anyhow::{Context, Result, ensure};
use zke_e2e::document;
use zke_e2e::scenario::{Scenario, is_full};
use zke_kit::document::{commands, section};

/// The name of the ensemble in the documentation.
const NAME: &str = "quickstart";

/// Runs the commands of one section of a page.
fn follow_the_page(scenario: &Scenario, path: &str, heading: &str) -> Result<()> {
    let page = document::read(scenario, path)?;
    let commands = commands(section(&page, heading).with_context(|| format!("find {heading}"))?);
    ensure!(!commands.is_empty(), "{heading} has no commands");
    document::run_commands(scenario, &commands)
}
