//! Decides which stages run, and why the others do not.

use anyhow::{Result, bail};
use clap::ValueEnum;

use super::history::History;
use super::needs::Machine;
use super::rotation::{self, Change};
use super::sources::Revision;
use super::stage::{Group, Stage, Use};

/// The stages that the user asked for.
pub enum Request {
    Group(Group),
    All,
    /// All stages that have not passed on these sources.
    Rest,
    Only(Vec<Stage>),
    Changed(Change),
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
pub fn select(request: &Request, machine: &Machine, history: &History, now: &Revision) -> Result<Selection> {
    let mut stages = Stage::value_variants().to_vec();
    stages.retain(|stage| match request {
        Request::Group(group) => stage.row().group == *group,
        Request::All | Request::Rest => true,
        Request::Only(only) => only.contains(stage),
        Request::Changed(_) => stage.row().group == Group::Long,
    });
    let mut selection = Selection { stages, skipped: Vec::new() };
    if let Request::Rest = request {
        selection.skip_each(|stage| {
            let then = history[&stage].passed.as_ref()?;
            (then.content == now.content).then(|| "it need not run again".to_owned())
        });
    }
    selection.skip_each(|stage| machine.obstacle(stage));
    if let (Request::Only(_), Some((stage, reason))) = (request, selection.skipped.first()) {
        bail!("cannot run the stage {}: {reason}", stage.name());
    }
    if let Request::Changed(change) = request {
        selection.skip(rotation::leave_out(&selection.stages, change, history, now.turn()));
    }
    let has_tests = selection.stages.iter().any(|stage| stage.row().machine != Use::AllCores);
    if has_tests && !matches!(request, Request::Only(_)) {
        selection.add_builds(machine);
    }
    Ok(selection)
}

impl Selection {
    /// Adds the stages that compile, because a compiler must not run beside tests that have time limits.
    fn add_builds(&mut self, machine: &Machine) {
        let builds = [Stage::Images, Stage::Compile];
        self.stages.extend(builds.into_iter().filter(|stage| machine.obstacle(*stage).is_none()));
        self.stages.sort();
        self.stages.dedup();
        self.skipped.retain(|(stage, _)| !self.stages.contains(stage));
    }

    fn skip_each(&mut self, reason: impl Fn(Stage) -> Option<String>) {
        self.skip(self.stages.iter().filter_map(|stage| Some((*stage, reason(*stage)?))).collect());
    }

    fn skip(&mut self, skipped: Vec<(Stage, String)>) {
        self.stages.retain(|stage| skipped.iter().all(|(other, _)| other != stage));
        self.skipped.extend(skipped);
    }
}

#[cfg(test)]
mod tests {
    use super::Stage::*;
    use super::*;
    use crate::test::history;
    use crate::test::needs::{JAVA, PYTHON, Rights};

    const ROOT: Machine = Machine {
        rights: Rights::Privileged,
        is_cluster_running: false,
        has_releases: true,
        missing: Vec::new(),
    };

    fn select(request: &Request, machine: &Machine) -> Result<Selection> {
        super::select(request, machine, &history::empty(), &Revision::default())
    }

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
        let extended = |rights| {
            select(&Request::Group(Group::Extended), &Machine { rights, missing: vec![PYTHON, JAVA], ..ROOT })
                .unwrap()
        };
        assert_eq!(extended(Rights::Install).skipped, []);
        let Selection { stages, skipped } = extended(Rights::User);
        assert_eq!(stages, [Compile, Processes]);
        assert!(skipped.contains(&(Clients, format!("install {PYTHON} and {JAVA}"))));
    }

    #[test]
    fn without_privileges_the_quick_tests_skip_only_kubernetes() {
        for rights in [Rights::User, Rights::Install] {
            let machine = Machine { rights, missing: vec![PYTHON, JAVA], ..ROOT };
            let Selection { stages, skipped } = select(&Request::Group(Group::Quick), &machine).unwrap();
            assert_eq!(stages, [Compile, Seeds, Unit, Servers]);
            assert!(matches!(&skipped[..], [(Images, _), (MainJob, why)] if why.contains("needs root")));
        }
    }

    #[test]
    fn clones_of_depth_one_rotate_too() {
        let request = Request::Changed(Change { files: Vec::new(), minutes: 20, rotates: true });
        let at = |commit: &str| {
            let now = Revision { commit: commit.to_owned(), commits: 1, ..Revision::default() };
            super::select(&request, &ROOT, &history::empty(), &now).unwrap().stages
        };
        assert_ne!(at("00000001"), at("0000000a"));
    }

    #[test]
    fn a_continued_run_leaves_out_what_has_passed_on_the_same_sources() {
        let revision = |content: &str| Revision { content: content.to_owned(), ..Revision::default() };
        let mut history = history::empty();
        history.values_mut().for_each(|record| record.passed = Some(revision("now")));
        let rest = |history: &History| {
            super::select(&Request::Rest, &ROOT, history, &revision("now")).unwrap().stages
        };
        assert_eq!(rest(&history), []);
        history.get_mut(&Kazoo).unwrap().passed = None;
        history.get_mut(&Torture).unwrap().passed = Some(revision("before"));
        assert_eq!(rest(&history), [Images, Compile, Kazoo, Torture]);
    }

    #[test]
    fn a_change_is_compiled_only_if_a_long_stage_tests_it() {
        let stages = |file: &str| {
            select(
                &Request::Changed(Change { files: vec![file.to_owned()], minutes: 60, rotates: false }),
                &ROOT,
            )
            .unwrap()
            .stages
        };
        assert_eq!(stages("testing/torture/src/lib.rs"), [Images, Compile, Torture]);
        assert_eq!(stages("LICENSE"), []);
    }
}
