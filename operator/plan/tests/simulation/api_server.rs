//! The simulated API server and its controllers: the status with its latch, the StatefulSet, claims, Jobs and delayed
//! requests.

use zke_plan::{Budget, ClaimRetention, JobState, OperationKind, Step};

use crate::simulation::template::Template;
use crate::simulation::users::Archive;
use crate::simulation::volumes::Storage;
use crate::simulation::world::{ObservationStamp, Status, World};

/// A request in flight, with the state that its sender had observed.
#[derive(Clone, Debug)]
pub struct Request {
    pub step: Step,
    pub seen: ObservationStamp,
}

#[derive(Debug)]
pub(crate) struct StatefulSet {
    pub replicas: u32,
    pub version: u64,
    pub template: Template,
    /// The StatefulSet's controller has observed the template.
    pub noticed: bool,
    /// The storage settings of the claims that the StatefulSet creates.
    pub storage: Storage,
    pub uid: u64,
}

impl World {
    /// Runs the Jobs. The restore Job calls the member directly, which checks the ids in the call.
    pub(crate) fn run_jobs(&mut self) {
        if self.faults && !self.random.one_in(3) {
            return;
        }
        if self.archive_check == JobState::Running {
            let good = self.initial_archive().is_some_and(Archive::is_good);
            self.archive_check = if good { JobState::Succeeded } else { JobState::Failed };
        }
        if let Some((_, _, state @ JobState::Waiting)) = &mut self.restore {
            *state = JobState::Running;
            return;
        }
        let Some((member_id, ensemble_id, JobState::Running)) = self.restore else { return };
        let archive = self.restores.archive.or(self.initial_archive());
        let ordinal =
            self.claims().find(|ordinal| self.volumes[ordinal].disk.member_id == member_id).unwrap_or(0);
        if archive.is_some() && archive == self.restores.vanished {
            self.restore = Some((member_id, ensemble_id, JobState::Failed));
        } else if self.blank_disk(ordinal, member_id).is_some() {
            assert!(archive.is_some_and(Archive::is_good), "restored from {archive:?}, which cannot be read");
            self.note_import(ensemble_id);
            self.bootstrap(ordinal, member_id, ensemble_id, archive);
            self.restore = Some((member_id, ensemble_id, JobState::Succeeded));
        }
    }

    pub fn operator_crashes(&mut self) -> bool {
        let crashes = self.faults && self.random.one_in(10) || self.killed_at == Some(self.history().len());
        // Most rounds end early because of a failed call, which does not clear the process's memory.
        if crashes && self.random.one_in(10) {
            self.fault_clocks = zke_plan::FaultClocks::default();
        }
        crashes
    }

    pub fn request_is_late(&mut self) -> bool {
        self.faults && self.random.one_in(10)
    }

    /// Keeps a request that may arrive late. Only calls to members, which Raft or the disk checks, can arrive after the
    /// sender has lost its lease. A request to the API server times out before that, so it is lost.
    pub fn delay(&mut self, request: Request) {
        if self.delay_for_chart(&request.step) {
            return;
        }
        let to_kubernetes = matches!(
            request.step,
            Step::SetReplicas { .. }
                | Step::MarkClaims { .. }
                | Step::SetBudget { .. }
                | Step::DeleteClaim { .. }
                | Step::DeleteStatefulSet { .. }
                | Step::RenewPod { .. }
                | Step::RecreateStatefulSet { .. }
                | Step::Discard(_)
                | Step::ResizePod { .. }
                | Step::MarkResized { .. }
                | Step::RemovePod { .. }
                | Step::CheckArchive
                | Step::CreateSafetyBackup
                | Step::Restore { .. }
        );
        if !to_kubernetes {
            self.late.push(request);
        }
    }

    /// Writes the latch, if the status has not changed since it was read.
    pub fn latch(&mut self, read: &Status, step: &Step, seen: ObservationStamp) -> bool {
        if *read != self.status {
            return false;
        }
        self.note(&format!("{step:?}"));
        self.latch_restore(step);
        self.latch_origin(step);
        self.latch_move(step);
        match step {
            Step::Begin(operation) => {
                if let (OperationKind::Recover, Some(old), Some(seed)) =
                    (operation.kind, operation.abandoned, operation.seed)
                {
                    self.assert_may_recover(old, seed, seen);
                    self.status.former_ids.extend(self.status.ensemble_id);
                    self.status.config_index = 0;
                } else if self.status.initialized && operation.kind != OperationKind::Restore {
                    assert_eq!(
                        self.status.ensemble_id,
                        Some(operation.ensemble_id),
                        "I1: a new id for old data"
                    );
                }
                self.status.ensemble_id = Some(operation.ensemble_id);
                self.status.operation = Some(operation.clone());
            }
            Step::Finish { replicas, config_index } => {
                assert!(self.status.operation.is_some(), "I2: finished what never began");
                if !self.status.initialized
                    && let Some((_, ensemble)) = self.live()
                {
                    let skipped = self.archive.is_some() && ensemble.archive != self.archive;
                    assert!(!skipped, "a restore was skipped: {:?} serves", ensemble.archive);
                }
                self.status.operation = None;
                self.status.initialized = true;
                self.status.replicas = Some(*replicas);
                self.status.config_index = *config_index;
            }
            Step::RemovePod { removal, .. } => {
                let operation =
                    self.status.operation.as_mut().expect("I2: a pod removed without an operation");
                operation.removal = Some(removal.clone());
            }
            Step::RaiseApplyLevel { to } => {
                // The status keeps a failed template only until the spec has another one.
                self.status.put_back.take_if(|(failed, _)| *failed != self.template);
                self.finalized_level = *to;
            }
            Step::PutBack { failed, good } => {
                // After a volume was lost, the operator cannot tell from one observation why a member is silent.
                let good_one = Template::of(failed).works() && !self.volume_lost;
                assert!(!good_one, "a working template was rolled back: {failed:?}");
                self.status.put_back = Some((self.template, Template::of(good)));
            }
            Step::ChangeVoters { config_index, retire, .. }
                if seen.endings == self.endings
                    && read
                        .operation
                        .as_ref()
                        .is_some_and(|latched| latched.kind == OperationKind::Replace) =>
            {
                self.assert_may_retire(*config_index, retire)
            }
            // The claims of an abandoned move are deleted before the next one begins.
            Step::DeleteClaim { .. } if self.chart.is_some() && self.status.ensemble_id.is_none() => {}
            Step::ChangeVoters { .. }
            | Step::DeleteClaim { .. }
            | Step::Join { .. }
            | Step::AddLearner { .. } => {
                assert!(self.status.operation.is_some(), "I2: {step:?} without a latched operation");
            }
            _ => {}
        }
        self.status.version = self.next_version();
        true
    }

    pub fn act(&mut self, request: Request) {
        if self.act_on_chart(&request) {
            return;
        }
        match request.step {
            Step::PrepareMove
            | Step::AbandonCopy
            | Step::StopChart { .. }
            | Step::SealChart
            | Step::MarkChartClaims { .. } => {
                panic!("{:?} without a chart", request.step)
            }
            Step::SetReplicas { to, .. } => self.set_replicas(to, request.seen),
            Step::MarkClaims { claims, ensemble_id, initialized } => {
                for mark in claims {
                    let volume = self.volumes.get_mut(&mark.ordinal);
                    if let Some(volume) = volume.filter(|volume| volume.claim.uid == mark.uid) {
                        assert!(!volume.is_foreign, "the claim of another ensemble is marked as ours");
                        // The disk of an ensemble that was abandoned before it served clients holds no data, and
                        // neither does a retired disk.
                        let other = volume.disk.ensemble_id.filter(|id| *id != ensemble_id);
                        let other = other.filter(|id| !self.restores.replaced.contains(id));
                        let other = other.and_then(|id| self.ensembles.get(&id));
                        let holds_data = other.is_some_and(|other| {
                            other.serving && !other.retired.contains(&volume.disk.member_id)
                        });
                        assert!(!holds_data, "I1: {ensemble_id:?} marked on the disk of another ensemble");
                        volume.claim.ensemble_id = Some(ensemble_id);
                        volume.claim.initialized |= initialized;
                        volume.restored_from = self.archive.filter(|_| !self.status.initialized);
                    }
                }
            }
            Step::CheckArchive if self.needs_search() => self.create_search(),
            Step::CheckArchive => {
                self.archive_check = if self.source_runs { JobState::Absent } else { JobState::Running };
            }
            Step::Restore { member_id, ensemble_id, .. } => {
                assert!(!self.source_runs, "data is taken over while its servers run");
                self.restore = Some((member_id, ensemble_id, JobState::Waiting));
            }
            Step::Bootstrap { ordinal, member_id, ensemble_id } => {
                assert!(!self.desired.restore, "an empty ensemble in place of the archive");
                assert!(self.store.backups.is_empty(), "an empty ensemble although a backup exists");
                self.bootstrap(ordinal, member_id, ensemble_id, None);
            }
            Step::Join { ordinal, member_id, ensemble_id } => {
                self.join(ordinal, member_id, ensemble_id);
            }
            Step::AddLearner { ordinal, member_id, config_index } => {
                self.add_learner(ordinal, member_id, config_index);
            }
            Step::TransferLeadership { to, term } => {
                // A late call may name a member that was replaced since. The leader refuses it.
                if let Some(ensemble) = self.led()
                    && ensemble.term == term
                    && !ensemble.retired.contains(&to)
                {
                    assert!(ensemble.is_voter(to), "leadership given to no voter");
                    ensemble.leader = Some(to);
                    ensemble.term += 1;
                }
            }
            Step::SetBudget { min_available } => self.budget = Budget { min_available, in_force: false },
            Step::ChangeVoters { config_index, voters, retire } => {
                self.change_voters(config_index, voters, retire);
            }
            Step::StopServing => self.led().into_iter().for_each(|ensemble| ensemble.serving = false),
            Step::CreateSafetyBackup => self.create_safety_backup(),
            Step::SetServing => {
                if let Some(ensemble) = self.led() {
                    ensemble.serving = true;
                    let serving = self.ensembles.iter().filter(|(_, ensemble)| ensemble.serving);
                    let alive = serving.filter(|(id, _)| self.has_disks(**id)).count();
                    assert!(alive <= 1 || self.volume_lost, "I1: two ensembles serve");
                }
            }
            Step::DeleteClaim { ordinal, uid } => self.delete_claim(ordinal, &uid),
            Step::DeleteStatefulSet { uid } => self.delete_set(&uid),
            Step::RenewPod { ordinal, uid } => self.renew_pod(ordinal, &uid, request.seen),
            Step::RemovePod { removal, by } => self.remove_pod(&removal, by, request.seen),
            Step::RecreateStatefulSet { uid } => {
                self.stateful_set.take_if(|set| set.uid.to_string() == uid);
            }
            Step::Discard(discard) => self.discard(&discard),
            Step::SetAside { ordinal, member_id } => self.set_aside(ordinal, member_id),
            Step::Recover { ordinal, member_id, ensemble_id } => {
                self.recover(ordinal, member_id, ensemble_id)
            }
            Step::ResizePod { ordinal, uid } => self.resize_pod(ordinal, &uid),
            Step::MarkResized { ordinal, uid, revision } => {
                self.mark_resized(ordinal, &uid, Template::of(&revision))
            }
            Step::RaiseApplyLevel { to } => {
                if self.live().is_some() {
                    self.apply_level = self.apply_level.max(to);
                }
            }
            Step::PutBack { .. } => unreachable!("latched, never sent"),
            Step::Begin(_) | Step::Finish { .. } => unreachable!("latched, never sent"),
        }
    }

    pub(crate) fn set_replicas(&mut self, to: u32, seen: ObservationStamp) {
        let version = self.next_version();
        match &mut self.stateful_set {
            None => {
                let template = self.wanted_template();
                let storage = self.storage;
                let set =
                    StatefulSet { replicas: to, version, template, noticed: false, storage, uid: version };
                self.stateful_set = Some(set);
            }
            Some(set) if set.version == seen.stateful_set_version => {
                let hibernates = to == 0 && self.desired.hibernate;
                for (ordinal, volume) in self.volumes.range(to..) {
                    if hibernates {
                        let is_used = *ordinal < set.replicas || volume.pod.is_some();
                        let leaving = volume.claim.leaving && volume.claim.initialized && is_used;
                        let was_seen = seen.endings == self.endings;
                        assert!(!leaving || !was_seen, "volume {ordinal} is deleted by a hibernation");
                        continue;
                    }
                    for (_, ensemble) in
                        self.ensembles.iter().filter(|(id, _)| !self.restores.replaced.contains(id))
                    {
                        // A learner is allowed here: a late call of an earlier operator may have added it.
                        let votes = ensemble.is_voter(volume.disk.member_id);
                        assert!(!votes, "I3: pod {ordinal} taken away while its disk is a voter's");
                    }
                }
                (set.replicas, set.version) = (to, version);
            }
            Some(_) => {}
        }
    }

    fn delete_set(&mut self, uid: &str) {
        if self.stateful_set.as_ref().is_some_and(|set| set.uid.to_string() == uid) {
            let served = self.live().is_some_and(|(_, ensemble)| ensemble.serving);
            assert!(!served, "the StatefulSet of an ensemble that serves is deleted");
            self.stateful_set = None;
            self.volumes.values_mut().for_each(|volume| volume.pod = None);
        }
    }

    pub(crate) fn delete_claim(&mut self, ordinal: u32, uid: &str) {
        let Some(volume) = self.volumes.get(&ordinal).filter(|volume| volume.claim.uid == uid) else {
            return;
        };
        let is_unused = !volume.claim.initialized && !self.status.initialized;
        assert!(
            self.desired.when_scaled == ClaimRetention::Delete || is_unused,
            "I7: claim {ordinal} deleted against the spec"
        );
        assert!(!volume.is_foreign, "the claim of another ensemble is deleted");
        assert!(!self.desired.hibernate, "claim {ordinal} is deleted while the ensemble hibernates");
        for (_, ensemble) in self.ensembles.iter().filter(|(id, _)| !self.restores.replaced.contains(id)) {
            // A learner that a late call of an earlier operator added never has the only copy.
            let votes = ensemble.is_voter(volume.disk.member_id);
            assert!(!votes, "I7: claim {ordinal} deleted while its disk is a voter's");
        }
        self.volumes.remove(&ordinal);
    }
}
