//! The simulated users: they delete the ensemble and create it again, change the archive, and take the manual actions
//! that the plan reports.

use zke_plan::{Budget, DiskState, EnsembleId, Hold, JobState, NodeState, Reason};

use crate::simulation::random::Random;
use crate::simulation::volumes::Storage;
use crate::simulation::world::{Status, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Archive(pub u64);

impl Archive {
    pub fn is_good(self) -> bool {
        self.0 % 2 == 1
    }
}

impl World {
    /// Deletes the ensemble object and creates it again. Volumes are kept; everything else is new.
    pub fn delete_and_create(&mut self) {
        self.note("deleted and created again");
        self.stateful_set = None;
        (self.budget, self.enforced_budget) = (Budget::default(), None);
        self.late.clear();
        // No Job of the deleted ensemble remains, because the operator waits until all its objects are gone.
        (self.archive_check, self.restore) = (JobState::Absent, None);
        self.delete_search();
        let version = self.next_version();
        self.status = Status { version, ..Status::default() };
        self.volumes.retain(|_, volume| !volume.is_foreign);
        for volume in self.volumes.values_mut() {
            volume.pod = None;
        }
        self.out_by_us = None;
    }

    /// Changes the template of the spec, or reverts the last change if the API server still accepts that.
    pub fn change_template(&mut self, people: &mut Random) {
        let former = std::mem::replace(&mut self.former_template, self.template);
        self.template = if people.one_in(3) && former.apply_level() >= self.finalized_level {
            former
        } else {
            self.newest_template.0 += 1 + people.below(4) as u64;
            self.newest_template
        };
        self.note(&format!("the spec asks for {:?}", self.template));
    }

    /// Changes the volumes that the spec asks for.
    pub fn change_storage(&mut self) {
        self.storage = Storage((self.storage.0 | 1) + 1);
        self.note(&format!("the spec asks for {:?}", self.storage));
    }

    /// Opens or closes a maintenance window, asks for a restart, or updates other ensembles.
    pub fn change_update_policy(&mut self, people: &mut Random) {
        self.desired.hold = people.one_in(4).then_some(Hold::OutsideWindow);
        self.desired.has_update_slot = !people.one_in(8);
        if people.one_in(3) {
            self.restart_asked_after = self.minted;
        }
    }

    /// Annotates a claim. Returns whether the annotation is new.
    pub fn ask_to_replace(&mut self, ordinal: u32) -> bool {
        self.note(&format!("claim {ordinal} is annotated"));
        let claim = self.volumes.get_mut(&ordinal).map(|volume| &mut volume.claim);
        claim.is_some_and(|claim| !std::mem::replace(&mut claim.replace_asked, true))
    }

    /// Creates a ZkRecovery, even if none is needed. Returns whether the consent is new.
    pub fn agree_to_recovery(&mut self) -> bool {
        self.note("a recovery is agreed to");
        std::mem::replace(&mut self.consent, self.status.ensemble_id) != self.consent
    }

    /// Corrects the spec, so that it can be fulfilled.
    pub fn correct_template(&mut self) {
        if !self.storage.exists() {
            self.change_storage();
        }
        while !self.template.works() {
            self.newest_template.0 += 1;
            self.template = self.newest_template;
        }
    }

    /// Changes the archive in the spec, or removes it. The API server refuses this after there is an ensemble id.
    pub fn ask_for(&mut self, archive: Option<Archive>) {
        assert_eq!(self.status.ensemble_id, None, "too late for another archive");
        self.note(&format!("to be restored: {archive:?}"));
        self.archive = archive;
        self.desired.restore = archive.is_some();
        // The result of a check is valid for one archive only.
        self.archive_check = JobState::Absent;
    }

    /// Creates a claim of another ensemble, under a name that the next member would need.
    pub(crate) fn take_a_name(&mut self) {
        let ordinal = self.random.below(7) as u32;
        let wanted = self.stateful_set.as_ref().map_or(7, |set| set.replicas);
        if ordinal < wanted || self.volumes.contains_key(&ordinal) || self.status.ensemble_id.is_none() {
            return;
        }
        self.note(&format!("claim {ordinal} is that of another ensemble"));
        let mut volume = self.blank_volume(ordinal);
        let other = Some(EnsembleId(u128::from(self.minted)));
        (volume.claim.ensemble_id, volume.claim.initialized) = (other, true);
        (volume.disk.ensemble_id, volume.disk.state) = (other, DiskState::Member);
        volume.is_foreign = true;
        self.volumes.insert(ordinal, volume);
        self.endings += 1;
    }

    /// Deletes a claim that a pod uses. The claim stays until the pod ends.
    pub(crate) fn mark_for_deletion(&mut self) {
        let which = self.random.below(self.volumes.len().max(1));
        let Some((ordinal, volume)) = self.volumes.iter_mut().nth(which) else { return };
        volume.claim.leaving = true;
        let what = format!("claim {ordinal} marked for deletion");
        self.note(&what);
        self.volume_lost = true;
        self.endings += 1;
    }

    /// Takes the manual action that `reason` requires. Returns whether there was anything to do.
    pub fn intervene(&mut self, reason: &Reason) -> bool {
        match reason {
            Reason::ArchiveRefused => {
                assert!(self.stateful_set.is_none(), "a refused archive started something");
                self.ask_for(self.archive.map(|bad| Archive(bad.0 + 1)));
            }
            Reason::VolumesInTheWay { .. } => {
                assert!(
                    self.stateful_set.is_none(),
                    "something was started beside volumes that are in the way"
                );
                if self.random.one_in(2) {
                    self.note("claims deleted");
                    self.volumes.clear();
                } else {
                    self.ask_for(None);
                }
            }
            Reason::IdentityConflict { ordinal, .. }
                if self.volumes.get(ordinal).is_some_and(|volume| volume.is_foreign) =>
            {
                self.note("the claim that does not belong here is deleted");
                self.volumes.remove(ordinal);
            }
            Reason::DisksLost { .. } | Reason::NoMajority => return self.agree_to_recovery(),
            Reason::PodsPending { .. } | Reason::NoLeader if self.has_lost_a_quorum() => {
                return self.agree_to_recovery();
            }
            Reason::Faulty { ordinal, replace_after: None, .. } => return self.ask_to_replace(*ordinal),
            Reason::ClaimsBeingDeleted { ordinals } => {
                return ordinals.iter().any(|ordinal| self.ask_to_replace(*ordinal));
            }
            Reason::MembersNotFenced { .. } if !self.faults => {
                let mut outages = self.volumes.values_mut().filter_map(|volume| volume.outage.as_mut());
                return outages
                    .any(|outage| std::mem::replace(&mut outage.node, NodeState::Gone) != NodeState::Gone);
            }
            _ => return false,
        }
        true
    }
}
