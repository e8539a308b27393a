//! The permitted ends of a run: the ensemble is ready, or it waits in a situation that only a person can solve.

use std::collections::BTreeSet;

use zke_plan::{DiskState, EnsembleId, MemberId, NodeState, Reason, ReplacePolicy};

use crate::simulation::pods::Pod;
use crate::simulation::template::Template;
use crate::simulation::users::Archive;
use crate::simulation::world::World;

/// All situations in which a run may end waiting. In each situation, the condition Ready contains one of these texts,
/// so that the person knows what to do.
const SITUATIONS: [Situation; 18] = [
    Situation {
        holds: World::asks_for_a_bad_archive,
        says: &["the data of spec.bootstrap cannot be used, so the ensemble has not begun"],
    },
    Situation {
        holds: World::asks_for_an_archive,
        says: &["delete these claims to begin with the data of spec.bootstrap, or remove spec.bootstrap"],
    },
    Situation {
        holds: World::has_claims_that_are_deleted,
        says: &[
            "are marked for deletion, and each volume is deleted as soon as its pod ends",
            "waits for an answer",
        ],
    },
    Situation { holds: World::may_not_replace, says: &["only if you annotate its claim"] },
    Situation { holds: World::has_lost_a_quorum, says: &["to start"] },
    Situation { holds: World::has_lost_a_node, says: &["If a node is lost, switch it off"] },
    Situation { holds: |world| !world.template.works(), says: &["the recovery waits for an answer"] },
    Situation { holds: World::has_no_survivor, says: &["no member has data from which to recover"] },
    Situation { holds: |world| !world.storage.exists(), says: &["correct the name, or create the class"] },
    Situation { holds: World::has_lost_a_quorum, says: &["no majority of the members has its data"] },
    Situation { holds: World::has_lost_a_quorum, says: &["all members are up but elect no leader"] },
    Situation {
        holds: World::has_lost_a_volume,
        says: &["the first member's volume was lost before any client was served"],
    },
    Situation { holds: World::has_lost_a_volume, says: &["but every volume is empty"] },
    Situation { holds: World::has_lost_a_volume, says: &["was retired when the ensemble was scaled down"] },
    Situation { holds: World::has_foreign_claims, says: &["delete the claims that do not belong here"] },
    Situation { holds: World::has_lost_a_volume, says: &["delete the claims that do not belong here"] },
    Situation {
        holds: World::is_rolled_back,
        says: &["the last good template was put back: change the spec"],
    },
    // Here the status also contains what Kubernetes reports about the pods.
    Situation {
        holds: World::has_no_good_template,
        says: &["to start", "to catch up", "to be back", "is up and in sync"],
    },
];

struct Situation {
    holds: fn(&World) -> bool,
    says: &'static [&'static str],
}

impl World {
    /// Whether waiting for this reason is acceptable after the faults have ended.
    pub fn allows_wait(&self, reason: &Reason) -> bool {
        let said = reason.to_string();
        let says = |situation: &Situation| situation.says.iter().any(|text| said.contains(text));
        SITUATIONS.iter().any(|situation| says(situation) && (situation.holds)(self))
    }

    fn asks_for_an_archive(&self) -> bool {
        self.archive.is_some()
    }

    fn asks_for_a_bad_archive(&self) -> bool {
        self.archive.is_some_and(|archive: Archive| !archive.is_good())
    }

    fn has_claims_that_are_deleted(&self) -> bool {
        self.volumes.values().any(|volume| volume.claim.leaving)
    }

    fn has_foreign_claims(&self) -> bool {
        self.volumes.values().any(|volume| volume.is_foreign)
    }

    fn has_lost_a_volume(&self) -> bool {
        self.volume_lost
    }

    fn has_lost_a_node(&self) -> bool {
        self.volumes.values().any(|volume| volume.outage.is_some_and(|outage| outage.node != NodeState::Gone))
    }

    fn has_no_survivor(&self) -> bool {
        let recovered = self.status.operation.as_ref().and_then(|operation| operation.abandoned);
        let mut disks = self.volumes.values().filter(|volume| volume.works()).map(|volume| volume.disk);
        !disks.any(|disk| {
            disk.state == DiskState::Member && disk.ensemble_id == recovered.or(self.status.ensemble_id)
        })
    }

    /// Whether the policy is `Manual`, several nodes are away, or there is no majority that could replace a member.
    fn may_not_replace(&self) -> bool {
        let away = self.volumes.values().filter(|volume| volume.outage.is_some()).count();
        self.desired.replace == ReplacePolicy::Manual || away > 1 || self.has_lost_a_quorum()
    }

    /// Whether the volumes or nodes of a majority of the voters no longer exist.
    pub(crate) fn has_lost_a_quorum(&self) -> bool {
        let present = self.volumes.values().filter(|volume| volume.outage.is_none());
        let disks: BTreeSet<MemberId> = present.map(|volume| volume.disk.member_id).collect();
        let ours = self.status.ensemble_id.and_then(|id| self.ensembles.get(&id));
        ours.is_some_and(|ensemble| {
            ensemble.voter_sets.iter().any(|set| set.intersection(&disks).count() * 2 <= set.len())
        })
    }

    /// Whether a template that does not work was tried on one member at most, and all members have the last good one
    /// again.
    fn is_rolled_back(&self) -> bool {
        (!self.template.works() || self.volume_lost)
            && self.stands_in().is_some_and(|good| self.all_pods_are_of(good))
            && self.live().is_some_and(|(_, ensemble)| ensemble.serving)
    }

    /// Whether no good template is known: the spec asks for volumes that cannot exist, or its template does not work
    /// and there is no other one that works everywhere.
    fn has_no_good_template(&self) -> bool {
        let present = self.wanted_template();
        let pods = || self.volumes.values().filter_map(|volume| volume.pod.as_ref());
        let latched = self.status.operation.as_ref().and_then(|operation| operation.good.as_ref());
        let good = |template: Template| template != present && template.works();
        let runs = |pod: &Pod| good(pod.template) && pod.is_settled();
        let proven = pods().any(|pod| pod.template == present && pod.is_settled());
        let could_go_back = latched.is_some_and(|revision| good(Template::of(revision))) || pods().any(runs);
        !self.template.works() && (proven || !could_go_back)
            || !present.works() && self.stands_in().is_some()
            || !self.storage.exists()
    }

    pub fn serving_ensemble(&self) -> Option<EnsembleId> {
        self.live().filter(|(_, ensemble)| ensemble.serving).map(|(id, _)| *id)
    }

    pub fn is_ready(&self) -> bool {
        let Some((_, ensemble)) = self.live() else { return false };
        ensemble.serving
            && ensemble.voter_sets.len() == 1
            && ensemble.voter_sets[0].len() as u32 == self.desired.replicas
            && ensemble.members.len() as u32 == self.desired.replicas
            && self.stateful_set.as_ref().is_some_and(|set| set.replicas == self.desired.replicas)
            && self.budget.min_available == zke_plan::min_available(&ensemble.voter_sets)
            && self.status.operation.is_none()
            && ensemble.members.keys().all(|id| !self.misplaced.contains(id))
            && self.all_pods_are_of(self.template)
            && self.apply_level == self.template.apply_level()
            && self.volumes.range(..self.desired.replicas).all(|(_, volume)| {
                volume.storage == self.storage
                    && !volume.claim.replace_asked
                    && ensemble.is_voter(volume.disk.member_id)
            })
    }

    /// Checks that no pod is left, and that these volumes still exist.
    pub fn assert_asleep(&self, volumes: &[String]) {
        let pods = self.volumes.values().filter(|volume| volume.pod.is_some()).count();
        assert!(pods == 0 && self.budget.min_available.is_none(), "the plan says hibernated, but: {self:#?}");
        let left = self.uids_of_volumes();
        assert!(
            volumes.iter().all(|volume| left.contains(volume)),
            "of {volumes:?} some were lost: {self:#?}"
        );
    }

    pub fn assert_ready(&self) {
        assert!(self.is_ready(), "the plan says done, but: {self:#?}");
    }
}
