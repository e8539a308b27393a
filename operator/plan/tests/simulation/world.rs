//! A small simulated Kubernetes with disks and Raft, which checks the invariants at every write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zke_plan::{
    Budget, Claim, ClaimRetention, Consent, Desired, EnsembleId, FaultClocks, JobState, MemberId, Observed,
    Operation, PodState, ReplacePolicy,
};

use crate::simulation::api_server::{Request, StatefulSet};
use crate::simulation::chart::Move;
use crate::simulation::latest::Store;
use crate::simulation::mutant::Mutant;
use crate::simulation::parts::Parts;
use crate::simulation::raft::Ensemble;
use crate::simulation::random::Random;
use crate::simulation::restores::Restores;
use crate::simulation::template::Template;
use crate::simulation::users::Archive;
use crate::simulation::volumes::{Storage, Volume};

/// The time of one tick, for the plan's waiting times.
pub(crate) const TICK: Duration = Duration::from_secs(15);
pub(crate) const NODE_LOST_AFTER: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub struct World {
    pub desired: Desired,
    /// The pod template that follows from the spec.
    pub template: Template,
    pub(crate) former_template: Template,
    pub(crate) newest_template: Template,
    /// The apply level of the data.
    pub(crate) apply_level: u32,
    /// The API server refuses templates that do not support this apply level.
    pub(crate) finalized_level: u32,
    /// The volumes that the spec asks for.
    pub storage: Storage,
    pub(crate) status: Status,
    pub(crate) stateful_set: Option<StatefulSet>,
    pub(crate) volumes: BTreeMap<u32, Volume>,
    pub(crate) ensembles: BTreeMap<EnsembleId, Ensemble>,
    pub(crate) budget: Budget,
    /// The `minAvailable` that drains respect: the budget's controller observes a new value a little later.
    pub(crate) enforced_budget: Option<u32>,
    pub(crate) late: Vec<Request>,
    /// The archive that the spec asks for, if any.
    pub(crate) archive: Option<Archive>,
    pub(crate) archive_check: JobState,
    /// Whether the servers that own the initial data are running, and therefore changing it.
    pub source_runs: bool,
    /// The disk that a Job restores to, and the state of that Job.
    pub(crate) restore: Option<(MemberId, EnsembleId, JobState)>,
    /// Whether the spec has a `clusterDomain` under which no member can be found. Users correct it when the faults
    /// stop.
    pub(crate) wrong_domain: bool,
    /// Members whose address has the wrong `clusterDomain`.
    pub(crate) misplaced: BTreeSet<MemberId>,
    pub(crate) faults: bool,
    /// Whether volumes are lost in this run. Only some runs lose them, because a loss disables some checks.
    pub(crate) volumes_vanish: bool,
    pub(crate) volume_lost: bool,
    /// The ages of faults, which the operator keeps only in memory.
    pub(crate) fault_clocks: FaultClocks,
    /// The ensemble whose recovery a person has agreed to.
    pub(crate) consent: Option<EnsembleId>,
    /// The uid of the last pod that existed when a person asked for a restart.
    pub(crate) restart_asked_after: u64,
    /// The next leader that retires members stops before it removes them.
    pub leader_stops_half_way: bool,
    /// The rule of the plan that is broken in this run.
    pub mutant: Option<Mutant>,
    /// The ensemble of the Helm chart, in the runs that move it.
    pub(crate) chart: Option<Move>,
    pub(crate) store: Store,
    pub(crate) parts: Parts,
    pub(crate) restores: Restores,
    /// The length of the history at which the operator is killed, after the latch and before the step.
    pub(crate) killed_at: Option<usize>,
    /// A counter that changes whenever a pod or process ends for a reason other than the operator. Earlier observations
    /// may then be outdated.
    pub(crate) endings: u64,
    /// The healthy member that the operator took down last. Cleared when it is back.
    pub(crate) out_by_us: Option<u32>,
    /// The number of rounds of the operator.
    pub looks: u64,
    pub(crate) minted: u64,
    pub(crate) ticks: u64,
    version: u64,
    pub(crate) random: Random,
    history: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub(crate) version: u64,
    pub(crate) ensemble_id: Option<EnsembleId>,
    pub(crate) initialized: bool,
    pub(crate) replicas: Option<u32>,
    pub(crate) config_index: u64,
    pub operation: Option<Operation>,
    /// The record of the stop of the chart's members, with the id of their ensemble.
    pub(crate) stopped_chart: Option<Option<String>>,
    pub(crate) former_ids: BTreeSet<EnsembleId>,
    pub(crate) stopped_ids: BTreeSet<EnsembleId>,
    /// The result of the search for the latest backup, after it was recorded.
    pub(crate) origin: Option<Option<Archive>>,
    /// The template that failed, and the good one that replaces it.
    pub(crate) put_back: Option<(Template, Template)>,
}

#[derive(Clone, Copy, Debug)]
pub struct ObservationStamp {
    pub(crate) stateful_set_version: u64,
    pub(crate) endings: u64,
    pub(crate) ticks: u64,
    /// A pod has been ready for some time, so there was a quorum.
    pub(crate) settled: bool,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let when_scaled = if random.one_in(4) { ClaimRetention::Retain } else { ClaimRetention::Delete };
        let archive = (seed % 5 == 1).then_some(Archive(seed % 2));
        Self {
            desired: Desired {
                replicas: 3,
                suspend: false,
                hibernate: false,
                budget: true,
                restore: archive.is_some(),
                latest: None,
                when_scaled,
                replace: match seed % 7 {
                    6 => ReplacePolicy::Manual,
                    _ => ReplacePolicy::Automatic { node_lost_after: NODE_LOST_AFTER },
                },
                hold: None,
                has_update_slot: true,
                move_leader: None,
            },
            template: Template(0),
            former_template: Template(0),
            newest_template: Template(0),
            apply_level: 0,
            finalized_level: 0,
            storage: Storage(u64::from(seed % 11 == 10)),
            status: Status::default(),
            stateful_set: None,
            volumes: BTreeMap::new(),
            ensembles: BTreeMap::new(),
            budget: Budget::default(),
            enforced_budget: None,
            late: Vec::new(),
            archive,
            archive_check: JobState::Absent,
            source_runs: false,
            restore: None,
            wrong_domain: seed % 9 == 2,
            misplaced: BTreeSet::new(),
            faults: true,
            volumes_vanish: random.one_in(3),
            volume_lost: false,
            fault_clocks: FaultClocks::default(),
            consent: None,
            restart_asked_after: 0,
            leader_stops_half_way: false,
            mutant: None,
            chart: None,
            store: Store::default(),
            parts: Parts::default(),
            restores: Restores::default(),
            killed_at: None,
            endings: 0,
            out_by_us: None,
            looks: 0,
            minted: 0,
            ticks: 0,
            version: 0,
            random,
            history: Vec::new(),
        }
    }

    pub fn stop_faults(&mut self) {
        self.faults = false;
        self.source_runs = false;
        self.wrong_domain = false;
        self.late.clear();
        self.parts = Parts::default();
        (self.desired.hold, self.desired.has_update_slot) = (None, true);
    }

    pub fn is_faulty(&self) -> bool {
        self.faults
    }

    pub fn history(&self) -> &[String] {
        &self.history
    }

    pub fn status(&self) -> Status {
        self.status.clone()
    }

    pub fn claims(&self) -> impl Iterator<Item = u32> {
        self.volumes.keys().copied()
    }

    // ------ changes without the operator

    pub fn maybe_tick(&mut self) {
        if self.faults && self.random.one_in(3) {
            self.tick();
        }
    }

    pub fn tick(&mut self) {
        self.ticks += 1;
        self.run_chart();
        self.run_search();
        self.run_jobs();
        self.run_nodes();
        self.run_volumes();
        self.run_pods();
        if self.faults {
            self.inject_faults();
        }
        self.run_ensembles();
        self.run_restores();
        self.notice_readiness();
        self.notice_return();
        if self.faults && self.random.one_in(4) {
            self.drain();
        }
        if !self.faults || self.random.one_in(2) {
            self.budget.in_force = true;
        }
        if self.budget.in_force {
            self.enforced_budget = self.budget.min_available;
        }
    }

    // ------ the operator's observations

    pub fn observe(&mut self) -> (Observed, ObservationStamp) {
        self.looks += 1;
        let faults = self.faults;
        let random = &mut self.random;
        let mut answers = || !faults || !random.one_in(8);
        let disks = self
            .volumes
            .iter()
            .filter(|(_, volume)| volume.works() && answers())
            .map(|(ordinal, volume)| (*ordinal, volume.disk))
            .collect();
        let leader = answers().then(|| self.leader_view()).flatten();
        self.minted += 1;
        let mut observed = Observed {
            nodes: self.seen_nodes(&disks),
            too_old: None,
            logs: self.seen_logs(&disks),
            fault_ages: BTreeMap::new(),
            class_missing: !self.storage.exists(),
            // The period for a revert may end at any moment, so only the plan prevents raising the apply level too
            // early.
            due_apply_level: Some(self.template.apply_level())
                .filter(|level| *level > self.apply_level && (!faults || self.ticks.is_multiple_of(2))),
            in_place: self.seen_in_place(),
            chart: None,
            former_ids: self.status.former_ids.clone(),
            consent: self
                .consent
                .filter(|id| {
                    [
                        self.status.ensemble_id,
                        self.status.operation.as_ref().and_then(|begun| begun.abandoned),
                    ]
                    .contains(&Some(*id))
                })
                .map(|_| Consent { survivor: None }),
            ensemble_id: self.status.ensemble_id,
            initialized: self.status.initialized,
            replicas: self.status.replicas,
            config_index: self.status.config_index,
            fresh_ensemble_id: EnsembleId(u128::from(self.minted) << 64),
            stateful_set: self.stateful_set.as_ref().map(|set| set.replicas),
            outdated_set: self
                .stateful_set
                .as_ref()
                .filter(|set| set.storage != self.storage)
                .map(|set| set.uid.to_string()),
            claims: self.seen_claims(),
            foreign_claims: BTreeSet::new(),
            disks,
            leader,
            budget: self.budget,
            pods: self.seen_pods(),
            late: self.late_pods(),
            update_revision: self.update_revision(),
            put_back: self.stands_in().is_some(),
            refusal: None,
            full_memory: BTreeSet::new(),
            own_backups: None,
            search: self.seen_search(),
            archive_check: self.seen_check(),
            restore: self.seen_restore(),
            import_unconfirmed: self.desired.latest.is_none()
                && self.seen_restore() != JobState::Absent
                && self.seen_check() != JobState::Succeeded,
        };
        self.observe_chart(&mut observed);
        self.fault_clocks.note(&mut observed, TICK * self.ticks as u32);
        let stateful_set_version = self.stateful_set.as_ref().map_or(0, |set| set.version);
        let settled = observed.pods.values().any(|pod| pod.state == PodState::Settled);
        (
            observed,
            ObservationStamp { stateful_set_version, endings: self.endings, ticks: self.ticks, settled },
        )
    }

    /// Returns the claims as the operator sees them. They show the archive only while the ensemble may still have to be
    /// restored.
    fn seen_claims(&self) -> BTreeMap<u32, Claim> {
        let wanted = self.archive.filter(|_| !self.status.initialized);
        let set = self.stateful_set.as_ref().map(|set| set.uid);
        let claims = self.volumes.iter().map(|(ordinal, volume)| {
            let restored = wanted.is_some() && volume.restored_from == wanted;
            let is_new = set.is_some() && volume.created_by == set;
            let created_empty = !volume.is_foreign && (is_new || !volume.storage.exists());
            let outdated = volume.storage != self.storage;
            (*ordinal, Claim { restored, created_empty, outdated, ..volume.claim.clone() })
        });
        claims.collect()
    }

    /// Returns the result of the check. Data that changed after the check must be checked again when it has stopped
    /// changing.
    fn seen_check(&self) -> JobState {
        match self.archive_check {
            JobState::Absent if self.source_runs => JobState::Running,
            _ if self.source_runs => JobState::Absent,
            read => read,
        }
    }

    /// Returns the state of the restore Job. Its name contains the disk that it is for.
    fn seen_restore(&self) -> JobState {
        let operation = self.status.operation.as_ref();
        let wanted = operation.and_then(|operation| Some((operation.seed?, operation.ensemble_id)));
        match self.restore {
            Some((member_id, ensemble_id, state)) if wanted == Some((member_id, ensemble_id)) => state,
            _ => JobState::Absent,
        }
    }

    pub(crate) fn next_version(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    pub(crate) fn note(&mut self, what: &str) {
        self.history.push(what.to_owned());
    }
}
