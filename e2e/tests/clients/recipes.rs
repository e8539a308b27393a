//! Runs Curator's recipes while the members restart one after the other.

use anyhow::{Result, bail, ensure};
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::java::Java;
use zke_kit::progress::Progress;
use zke_kit::server;

use crate::clients::group::{Group, Mark, transcript};

/// Settings that make the servers delete containers and TTL nodes quickly.
const SETTINGS: &str = "znode.container.checkIntervalMs=500";

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only clients"]
fn curators_recipes_work_while_members_restart() -> Result<()> {
    let checkout = Checkout::find()?;
    let progress = Progress::default();
    let zkd = build::zkd(&checkout, &progress)?;
    let java = Java::build(&checkout.path("e2e/java"), &progress)?;
    let mut ensemble = Ensemble::start(&server::zkd(zkd), SETTINGS)?;
    let mut recipes = Group::new("recipes")?;
    let program = [java.command("dev.zkensemble.e2e.Recipes"), vec![ensemble.hosts()]].concat();
    recipes.start("recipes", &program)?;
    recipes.wait_line(Mark::default(), "from here on servers may restart")?;
    let mut restarts = 0;
    let status = loop {
        // Restart one member after another, and once more after each recipe. The leader is killed,
        // and the others are shut down. Each recipe therefore runs during a restart, unless it
        // finishes sooner.
        let done = recipes.mark();
        let member = restarts % 3;
        if ensemble.leader()? == member {
            ensemble[member].kill()?;
            ensemble[member].start()?;
        } else {
            ensemble[member].shut_down()?;
            ensemble[member].start()?;
        }
        restarts += 1;
        if let Some(status) = recipes.more_or_end("recipes", done)? {
            break status;
        }
    };
    if !status.success() {
        // Print the failed recipe last, because only the end of a long output may be kept.
        println!("{}", ensemble.last_log_lines());
        let failed = |lines: &[String]| lines.iter().find(|line| line.starts_with("FAILED ")).cloned();
        let failed = recipes.wait(Mark::default(), &format!("a recipe caused {status}"), failed)?;
        bail!("{}after {restarts} restarts: {failed}", transcript(&recipes.lines()));
    }
    println!("{}{restarts} restarts", transcript(&recipes.lines()));
    ensure!(restarts >= 3, "the recipes ended before each member was restarted");
    Ok(())
}
