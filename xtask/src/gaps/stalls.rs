//! What stalls need of the machine.
//!
//! To stall links, a second xtask runs the turn in namespaces of its own, where each member has a link. The machine's
//! network is never changed.

use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use zke_cluster::preflight::is_privileged;
use zke_kit::network::Network;
use zke_kit::process::{isolated, own_program, settle};
use zke_kit::program::{Program, find};
use zke_kit::stall::Stall;

use super::report::Run;
use super::{MEMBERS, Turn};
use crate::bench::SETTINGS;
use crate::folder::Folder;
use crate::servers;

/// The variable that passes a turn to the second xtask.
const VARIABLE: &str = "ZKE_GAPS_TURN";
/// The file in the folder of the turn that passes the results back.
const RUNS_FILE: &str = "stalls.json";
const FOR_NETWORK: [&str; 5] = ["unshare", "nsenter", "mount", "ip", "iptables"];
/// Time limit for one round. The writers normally give up earlier.
const ROUND_LIMIT: Duration = Duration::from_secs(900);

/// Returns why this machine cannot cause the stall, or `None` if it can.
pub fn obstacle(stall: Stall) -> Option<String> {
    let programs: &[&str] = match stall {
        Stall::Process => return None,
        Stall::Disk => &["strace"],
        Stall::Link => &FOR_NETWORK,
    };
    if !is_privileged() {
        return Some("it needs root (in a container, with --privileged)".to_owned());
    }
    programs.iter().find(|program| find(program).is_none()).map(|program| format!("install {program}"))
}

/// Runs a turn in a second xtask, which calls [`run_inherited`].
pub fn run_isolated(turn: &Turn) -> Result<Vec<Run>> {
    let succeeded = Program::from(isolated())
        .arg(own_program()?)
        .arg("gaps")
        .env(VARIABLE, serde_json::to_string(turn)?)
        .within(ROUND_LIMIT * turn.rounds)
        .shown()?;
    ensure!(succeeded, "the stalls could not be measured; see the error above");
    let runs = fs::read(turn.folder.join(RUNS_FILE)).context("read the runs with stalls")?;
    serde_json::from_slice(&runs).context("parse the runs with stalls")
}

/// The turn of this process, if [`run_isolated`] has started it.
pub fn inherited() -> Result<Option<Turn>> {
    let turn = env::var(VARIABLE).ok().map(|text| serde_json::from_str(&text));
    turn.transpose().with_context(|| format!("parse {VARIABLE}"))
}

/// Runs the [`inherited`] turn.
pub fn run_inherited(turn: &Turn) -> Result<()> {
    settle()?;
    let network = Network::build(MEMBERS.into())?;
    let folder = Folder::create(&turn.folder)?;
    let mut servers = servers::start_in(&network, turn.product, &turn.programs, &SETTINGS, folder.path())?;
    let runs = turn.play(&mut servers, Some(&network), |_| ())?;
    fs::write(turn.folder.join(RUNS_FILE), serde_json::to_vec(&runs)?).context("write the runs with stalls")
}
