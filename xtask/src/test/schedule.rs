//! Decides which stages run side by side.
//!
//! Many tests wait for time limits, pods and elections.

use super::stage::{Stage, Use};

/// The number of stages with servers that run side by side.
///
/// Such a stage uses about half a core. With more stages, members and pods would miss their time limits, and the whole
/// run would not be shorter.
pub fn max_parallel(cores: usize) -> usize {
    cores + 1
}

/// The position of the next stage to start beside those in `running`.
///
/// Only one stage can use the local Kubernetes. A stage that fills the machine starts after the
/// stages with servers have ended. A stage that needs quiet runs alone.
pub fn next(waiting: &[Stage], running: &[Stage], at_a_time: usize) -> Option<usize> {
    if running.iter().any(|stage| stage.row().needs_quiet) {
        return None;
    }
    let count = |stages: &[Stage], kind| stages.iter().filter(|stage| stage.row().machine == kind).count();
    waiting.iter().position(|stage| match stage.row().machine {
        Use::Kubernetes => {
            let has_room = !stage.row().fills_machine
                || count(waiting, Use::Servers) + count(running, Use::Servers) == 0;
            has_room && count(running, Use::Kubernetes) == 0
        }
        Use::Servers if stage.row().needs_quiet => running.is_empty(),
        Use::Servers => count(running, Use::Servers) < at_a_time,
        Use::SpareTime => true,
        Use::AllCores => running.is_empty(),
    })
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;

    /// Simulates all stages that can run side by side; they end in the order in which they start. Returns the running
    /// stages at each step.
    fn simulate(at_a_time: usize) -> Vec<Vec<Stage>> {
        let stages = Stage::value_variants().iter().copied();
        let mut waiting: Vec<_> = stages.filter(|stage| stage.row().machine != Use::AllCores).collect();
        let (mut running, mut seen) = (Vec::new(), Vec::new());
        loop {
            while let Some(at) = next(&waiting, &running, at_a_time) {
                running.push(waiting.remove(at));
            }
            if running.is_empty() {
                assert!(waiting.is_empty(), "{waiting:?} never started");
                return seen;
            }
            seen.push(running.clone());
            running.remove(0);
        }
    }

    #[test]
    fn every_stage_runs_and_never_too_many_at_a_time() {
        for cores in [1, 2, 4] {
            let with_servers = |running: &Vec<Stage>| {
                running.iter().filter(|stage| stage.row().machine == Use::Servers).count()
            };
            assert_eq!(simulate(max_parallel(cores)).iter().map(with_servers).max(), Some(cores + 1));
        }
    }

    #[test]
    fn the_tests_of_ensembles_run_alone() {
        let mut seen = simulate(2);
        seen.retain(|running| running.contains(&Stage::Ensembles));
        assert_eq!(seen, [[Stage::Ensembles]]);
    }

    #[test]
    fn pauses_are_measured_without_other_servers() {
        for running in simulate(3).iter().filter(|running| running.contains(&Stage::Gaps)) {
            let with_servers = running.iter().filter(|stage| stage.row().machine == Use::Servers);
            assert_eq!(with_servers.count(), 1, "{running:?}");
        }
    }

    #[test]
    fn stages_on_the_local_kubernetes_run_one_by_one_and_in_order() {
        let mut order = Vec::new();
        for running in simulate(8) {
            let users: Vec<_> =
                running.into_iter().filter(|stage| stage.row().machine == Use::Kubernetes).collect();
            assert!(users.len() <= 1, "{users:?}");
            order.extend(users);
        }
        order.dedup();
        use Stage::*;
        assert_eq!(
            order,
            [
                LifeCycle,
                Install,
                GitOps,
                MainJob,
                Cluster,
                Upgrade,
                OldUpgrade,
                Ensembles,
                Tasks,
                Restores,
                Memory,
                AddOns,
                Applications,
                TakeOver,
                Swap,
                Pravega,
                Kerberos,
                Dockerfile
            ]
        );
    }
}
