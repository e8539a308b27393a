//! Decides which stages run, and why the others do not.

use anyhow::{Result, bail};
use clap::ValueEnum;

use super::long;
use super::needs::Machine;
use super::stage::Stage;

/// The stages that the user asked for.
pub enum Request {
    Usual,
    All,
    Only(Vec<Stage>),
    /// The long stages that test these files and fit into the time.
    Changed {
        files: Vec<String>,
        minutes: u32,
    },
}

#[derive(Debug)]
pub struct Selection {
    /// The stages to run, in the order of a whole run.
    pub stages: Vec<Stage>,
    /// The other stages of the request, each with the reason.
    pub skipped: Vec<(Stage, String)>,
}

/// # Errors
/// If a stage that the user named cannot run.
pub fn select(request: &Request, machine: &Machine) -> Result<Selection> {
    let mut stages = Stage::value_variants().to_vec();
    stages.retain(|stage| match request {
        Request::Usual => !long::is_long(*stage),
        Request::All => true,
        Request::Only(only) => only.contains(stage),
        // A compiler must not run beside tests that have time limits.
        Request::Changed { .. } => long::is_long(*stage) || matches!(stage, Stage::Images | Stage::Compile),
    });
    let mut selection = Selection { stages, skipped: Vec::new() };
    selection.skip(
        selection.stages.iter().filter_map(|stage| Some((*stage, machine.obstacle(*stage)?))).collect(),
    );
    if let (Request::Only(_), Some((stage, reason))) = (request, selection.skipped.first()) {
        bail!("cannot run the stage {}: {reason}", stage.name());
    }
    if let Request::Changed { files, minutes } = request {
        selection.skip(long::leave_out(&selection.stages, files, *minutes));
        if !selection.stages.iter().copied().any(long::is_long) {
            selection.stages.clear();
        }
    }
    Ok(selection)
}

impl Selection {
    fn skip(&mut self, skipped: Vec<(Stage, String)>) {
        self.stages.retain(|stage| skipped.iter().all(|(other, _)| other != stage));
        self.skipped.extend(skipped);
    }
}

#[cfg(test)]
mod tests {
    use super::Stage::*;
    use super::*;
    use crate::test::needs::{JAVA, PYTHON};

    const ROOT: Machine = Machine { is_root: true, is_cluster_running: false, missing: Vec::new() };

    #[test]
    fn named_stages_run_in_the_usual_order() {
        assert_eq!(select(&Request::Only(vec![Kazoo, Format]), &ROOT).unwrap().stages, [Format, Kazoo]);
    }

    #[test]
    fn a_running_cluster_is_not_stopped() {
        assert_eq!(select(&Request::All, &ROOT).unwrap().stages, Stage::value_variants());
        let running = Machine { is_cluster_running: true, ..ROOT };
        let skipped = select(&Request::All, &running).unwrap().skipped;
        assert!(matches!(skipped[..], [(LifeCycle, _), (Install, _), (GitOps, _)]), "{skipped:?}");
        let error = select(&Request::Only(vec![LifeCycle]), &running).unwrap_err();
        assert!(error.to_string().contains("cargo xtask down"));
    }

    #[test]
    fn only_a_user_without_root_skips_stages_for_missing_software() {
        let bare = |is_root| Machine { is_root, missing: vec![PYTHON, JAVA], ..ROOT };
        assert_eq!(select(&Request::Usual, &bare(true)).unwrap().skipped, []);
        let Selection { stages, skipped } = select(&Request::Usual, &bare(false)).unwrap();
        assert_eq!(stages, [Format, Compile, Lints, Seeds, Unit]);
        assert!(skipped.contains(&(MainJob, "it needs root, for the local Kubernetes".to_owned())));
        assert!(skipped.contains(&(Clients, format!("install {PYTHON} and {JAVA}"))));
    }

    #[test]
    fn a_change_is_compiled_only_if_a_long_stage_tests_it() {
        let stages = |file: &str| {
            select(&Request::Changed { files: vec![file.to_owned()], minutes: 60 }, &ROOT).unwrap().stages
        };
        assert_eq!(stages("testing/sim/src/lib.rs"), [Images, Compile, Simulation]);
        assert_eq!(stages("LICENSE"), []);
    }
}
