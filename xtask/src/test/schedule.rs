//! Decides which stages run side by side.
//!
//! Many tests wait for time limits, pods and elections.

use super::stage::{Stage, Use};

/// The number of stages that run side by side.
///
/// Two stages use two cores almost completely. With more stages, members and pods would miss their time limits, and the
/// whole run would not be shorter.
pub fn at_a_time(cores: usize) -> usize {
    cores.max(1)
}

/// The position of the next stage to start beside those in `running`.
///
/// Only one stage can use the local Kubernetes. [`Stage::Cluster`] needs little CPU time and is not counted.
/// [`Stage::Ensembles`] uses the whole machine, so it runs last and alone. Other tests would miss their time limits.
pub fn next(waiting: &[Stage], running: &[Stage], at_a_time: usize) -> Option<usize> {
    let on_kubernetes = |stage: &Stage| stage.use_of_machine() == Use::Kubernetes;
    waiting.iter().position(|stage| match stage {
        Stage::Ensembles => running.is_empty() && waiting.len() == 1,
        _ if on_kubernetes(stage) => !running.iter().any(on_kubernetes),
        _ => running.iter().filter(|stage| **stage != Stage::Cluster).count() < at_a_time,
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
        let mut waiting: Vec<_> = stages.filter(|stage| stage.use_of_machine() != Use::AllCores).collect();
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
            let most = simulate(at_a_time(cores)).iter().map(Vec::len).max();
            assert_eq!(most, Some(cores + 1));
        }
    }

    #[test]
    fn the_tests_of_ensembles_run_alone() {
        let mut seen = simulate(2);
        seen.retain(|running| running.contains(&Stage::Ensembles));
        assert_eq!(seen, [[Stage::Ensembles]]);
    }

    #[test]
    fn stages_on_the_local_kubernetes_run_one_by_one_and_in_order() {
        let mut order = Vec::new();
        for running in simulate(8) {
            let users: Vec<_> =
                running.into_iter().filter(|stage| stage.use_of_machine() == Use::Kubernetes).collect();
            assert!(users.len() <= 1, "{users:?}");
            order.extend(users);
        }
        order.dedup();
        assert_eq!(order, [Stage::LifeCycle, Stage::Cluster, Stage::Ensembles]);
    }
}
