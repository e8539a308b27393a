//! Parts of a round that fail, and the checks of the table that decides what they block.

use std::collections::BTreeSet;
use std::panic::catch_unwind;

use zke_plan::Part::{self, *};
use zke_plan::{Observed, Outcomes, Stage, Step, Work};

use crate::simulation::operator::reconcile;
use crate::simulation::random::Random;
use crate::simulation::template::Template;
use crate::simulation::world::World;
use crate::simulation::{run_world, settle};

const ALL: [Part; 17] = [
    PodTemplate,
    ClaimOwners,
    NetworkPolicy,
    CallerCertificates,
    Finalizer,
    MemberCertificates,
    PodObjects,
    Access,
    ServerCertificate,
    StatefulSet,
    ClientObjects,
    NextSet,
    ClaimSizes,
    MaintenanceWindows,
    Authority,
    ClaimsInUse,
    ExistingClaims,
];
/// The parts without which a pod of a new template, or of an additional member, may not start.
const FOR_PODS: [Part; 4] = [MemberCertificates, PodObjects, Access, ServerCertificate];
/// The parts without which a new ensemble would be unprotected, on the wrong claims, or unreachable for Jobs or clients.
const FOR_A_START: [Part; 4] = [NetworkPolicy, ExistingClaims, CallerCertificates, ClientObjects];
/// Enough rounds to replace three members.
const ROUNDS: u32 = 100;

#[derive(Debug, Default)]
pub struct Parts {
    failing: BTreeSet<Part>,
    /// The source of failures, in runs that have them.
    random: Option<Random>,
    /// The cell of the table that is inverted in this run.
    mutant: Option<(Work, Part)>,
}

impl Parts {
    pub fn inject_faults(&mut self) {
        let Some(random) = &mut self.random else { return };
        self.failing.retain(|_| !random.one_in(15));
        if random.one_in(10) {
            self.failing.insert(ALL[random.below(ALL.len())]);
        }
    }

    fn assert_working(&self, parts: &[Part], action: &str) {
        let failing = parts.iter().find(|part| self.failing.contains(part));
        assert!(failing.is_none(), "{action} while {failing:?} fails");
    }

    pub fn assert_pods_can_start(&self) {
        self.assert_working(&FOR_PODS, "pods are changed");
    }
}

impl World {
    /// Whether the table allows this work.
    pub fn allows(&self, work: Work) -> bool {
        let stage = if self.status.ensemble_id.is_some() { Stage::Begun } else { Stage::New };
        let allows = |parts: &[Part]| {
            let mut outcomes = Outcomes::new(stage);
            parts.iter().all(|part| outcomes.note::<()>(*part, Err(())).is_ok()) && outcomes.allows(work)
        };
        let (inverted, others): (Vec<_>, Vec<_>) =
            self.parts.failing.iter().copied().partition(|part| self.parts.mutant == Some((work, *part)));
        allows(&others) && (inverted.is_empty() || !allows(&inverted))
    }

    /// Hides a change of the storage from the plan while the new StatefulSet is blocked, as the controller does.
    pub fn hide_blocked_renewal(&self, observed: &mut Observed) {
        let runs = observed.initialized && !self.desired.hibernate;
        if runs && !self.allows(Work::SetRenewal) && observed.outdated_set.take().is_some() {
            observed.claims.values_mut().for_each(|claim| claim.outdated = false);
        }
    }

    /// Checks that no failing part makes this step harmful.
    pub fn assert_prepared(&self, step: &Step) {
        let parts = &self.parts;
        match step {
            Step::Begin(_) if self.status.ensemble_id.is_none() => {
                parts.assert_working(&FOR_A_START, "an ensemble begins");
                parts.assert_pods_can_start();
            }
            Step::RecreateStatefulSet { .. } => {
                parts.assert_working(&[NextSet], "the StatefulSet is deleted");
                parts.assert_pods_can_start();
            }
            Step::SetReplicas { .. } | Step::RemovePod { .. } | Step::RenewPod { .. } => {
                parts.assert_pods_can_start()
            }
            Step::Discard(_) => parts.assert_working(&[ServerCertificate], "a member is discarded"),
            _ => {}
        }
    }
}

/// Checks that all work that does not need this part is completed while the part fails.
fn work_without(part: Part, mutant: Option<(Work, Part)>) {
    let after = |change: Option<fn(&mut World)>| {
        let mut world = World::new(0);
        world.stop_faults();
        if let Some(change) = change {
            settle(&mut world);
            change(&mut world);
        }
        world.parts = Parts { failing: [part].into(), random: None, mutant };
        for _ in 0..ROUNDS {
            world.tick();
            reconcile(&mut world);
        }
        world
    };
    let stops_pods = FOR_PODS.contains(&part);
    assert!(
        after(None).is_ready() || stops_pods || FOR_A_START.contains(&part),
        "{part:?} blocks the creation"
    );
    let changed = after(Some(|world| (world.template, world.desired.replicas) = (Template(2), 5)));
    assert!(changed.is_ready() || stops_pods, "{part:?} blocks an update or a scaling");
    let repaired = after(Some(|world| assert!(world.ask_to_replace(1))));
    assert!(repaired.is_ready() || part == ServerCertificate, "{part:?} blocks a repair");
    let moved = after(Some(|world| {
        world.change_storage();
        world.ask_to_replace(1);
    }));
    assert!(moved.is_ready() || stops_pods || part == NextSet, "{part:?} blocks a change of the storage");
    // `MemberCertificates` fails after the plan has chosen the new StatefulSet instead of the repair.
    let may_wait = matches!(part, ServerCertificate | MemberCertificates);
    assert!(!moved.volumes[&1].claim.replace_asked || may_wait, "{part:?} and new storage block a repair");
}

#[test]
fn a_failing_part_blocks_only_the_work_that_needs_it() {
    ALL.into_iter().for_each(|part| work_without(part, None));
}

#[test]
fn parts_that_fail_among_other_faults_break_no_invariant() {
    for seed in 0..200 {
        let mut world = World::new(seed);
        world.parts.random = Some(Random::new(seed ^ 0x403));
        run_world(world, seed);
    }
}

#[test]
fn the_simulation_detects_a_wrong_cell_of_the_table() {
    let works = [Work::Round, Work::Change, Work::Repair, Work::SetRenewal];
    let cells = works.into_iter().flat_map(|work| ALL.map(|part| (work, part)));
    let unnoticed: Vec<_> =
        cells.filter(|&cell| catch_unwind(|| work_without(cell.1, Some(cell))).is_ok()).collect();
    // These mutants do no harm: other cells block the same steps.
    let harmless = [
        (Work::Round, ServerCertificate),
        (Work::SetRenewal, MemberCertificates),
        (Work::SetRenewal, ServerCertificate),
    ];
    assert_eq!(unnoticed, harmless);
}
