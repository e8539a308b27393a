//! The simulated disks and their claims: new and blank, lost, or being deleted.

use zke_plan::{Claim, Disk, DiskState, EnsembleId, MemberId};

use crate::simulation::losses::Outage;
use crate::simulation::pods::Pod;
use crate::simulation::users::Archive;
use crate::simulation::world::World;

/// The volumes that the spec asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Storage(pub u64);

impl Storage {
    /// Whether the storage class exists.
    pub fn exists(self) -> bool {
        self.0.is_multiple_of(2)
    }
}

#[derive(Debug)]
pub(crate) struct Volume {
    pub claim: Claim,
    pub storage: Storage,
    /// The uid of the StatefulSet that created the claim.
    pub created_by: Option<u64>,
    /// The archive that the volume's ensemble began with, as marked on the claim.
    pub restored_from: Option<Archive>,
    pub disk: Disk,
    /// The claim belongs to another ensemble, but has the name that a member's claim would get.
    pub is_foreign: bool,
    /// The disk becomes blank at the next start of its process.
    pub renewing: bool,
    /// The pod's uid and whether clients were accepted, as of the last tick; and the number of ticks for which both
    /// have been unchanged without a ready pod.
    pub unready: ((Option<u64>, bool), u32),
    pub pod: Option<Pod>,
    /// The outage of the node that the volume is bound to.
    pub outage: Option<Outage>,
}

impl World {
    pub(crate) fn run_volumes(&mut self) {
        let replicas = self.stateful_set.as_ref().map_or(0, |set| set.replicas);
        for ordinal in 0..replicas {
            if !self.volumes.contains_key(&ordinal) {
                let volume = self.blank_volume(ordinal);
                self.volumes.insert(ordinal, volume);
            }
        }
        let unused = |volume: &Volume| volume.claim.leaving && volume.pod.is_none();
        let deleted: Vec<_> =
            self.volumes.iter().filter(|(_, volume)| unused(volume)).map(|(ordinal, _)| *ordinal).collect();
        for ordinal in deleted {
            self.volumes.remove(&ordinal);
            self.endings += 1;
            if ordinal < replicas {
                let volume = self.blank_volume(ordinal);
                self.volumes.insert(ordinal, volume);
            }
        }
        let faults = self.faults;
        for volume in self.volumes.values_mut() {
            if volume.renewing && (!faults || self.random.one_in(2)) {
                // The process stops here and starts later. Until then it answers as before.
                self.minted += 1;
                volume.disk =
                    Disk { state: DiskState::Blank, ensemble_id: None, member_id: MemberId(self.minted) };
                volume.renewing = false;
                volume.pod.iter_mut().for_each(Pod::end_process);
            }
        }
    }

    pub(crate) fn blank_volume(&mut self, ordinal: u32) -> Volume {
        self.minted += 1;
        let member_id = MemberId(self.minted);
        let set = self.stateful_set.as_ref();
        Volume {
            storage: set.map_or(self.storage, |set| set.storage),
            created_by: set.map(|set| set.uid),
            claim: Claim { uid: format!("{ordinal}-{}", self.minted), ..Claim::default() },
            restored_from: None,
            disk: Disk { state: DiskState::Blank, ensemble_id: None, member_id },
            is_foreign: false,
            renewing: false,
            unready: ((None, false), 0),
            pod: None,
            outage: None,
        }
    }

    pub(crate) fn inject_faults(&mut self) {
        let ordinals: Vec<_> = self.volumes.keys().copied().collect();
        for ordinal in ordinals {
            if self.random.one_in(25) {
                self.end_pod(ordinal);
            }
            if self.volumes_vanish && self.random.one_in(600) {
                self.note(&format!("volume {ordinal} lost"));
                self.volume_lost = true;
                self.endings += 1;
                let replacement = self.blank_volume(ordinal);
                self.volumes.insert(ordinal, replacement);
            }
        }
        if self.volumes_vanish && self.random.one_in(80) {
            self.damage();
        }
        if self.volumes_vanish && self.random.one_in(200) {
            self.mark_for_deletion();
        }
        if self.random.one_in(400) {
            self.note("StatefulSet deleted");
            self.stateful_set = None;
            self.volumes.values_mut().for_each(|volume| volume.pod = None);
            self.endings += 1;
        }
        if self.volumes_vanish && self.random.one_in(400) {
            self.take_a_name();
        }
        if !self.late.is_empty() && self.random.one_in(3) {
            let which = self.random.below(self.late.len());
            let request = self.late.remove(which);
            self.act(request);
        }
    }

    /// Returns the uids of the claims, except those marked for deletion. Those are checked in the step that removes the
    /// pods.
    pub fn uids_of_volumes(&self) -> Vec<String> {
        self.volumes
            .values()
            .filter(|volume| !volume.claim.leaving)
            .map(|volume| volume.claim.uid.clone())
            .collect()
    }

    pub(crate) fn has_disks(&self, id: EnsembleId) -> bool {
        self.volumes.values().any(|volume| volume.disk.ensemble_id == Some(id))
    }
}
