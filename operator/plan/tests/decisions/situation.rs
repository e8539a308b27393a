//! Builds situations for decisions: a running ensemble, modified by each test.

use std::collections::{BTreeMap, BTreeSet};

use zke_plan::{
    Budget, Claim, ClaimRetention, Decision, Desired, Disk, DiskState, EnsembleId, JobState, Leader, Member,
    MemberId, Observed, Operation, OperationKind, Pod, PodState, Reason, ReplacePolicy, Resize, Revision,
    Step, plan,
};

pub const OURS: EnsembleId = EnsembleId(0xa);
pub const OTHER: EnsembleId = EnsembleId(0xb);
pub const FRESH: EnsembleId = EnsembleId(0xf);

/// A situation under construction. It starts as a running ensemble.
pub struct Situation {
    pub observed: Observed,
    pub desired: Desired,
    pub operation: Option<Operation>,
}

impl Situation {
    pub fn running(members: u32) -> Self {
        let ids: BTreeSet<_> = (0..members).map(member_id).collect();
        let leader = Leader {
            member_id: member_id(0),
            term: 5,
            config_index: 40,
            commit_index: 900,
            serving: true,
            members: (0..members).map(|ordinal| (member_id(ordinal), in_sync(ordinal))).collect(),
            voter_sets: vec![ids.clone()],
            retired: BTreeSet::new(),
        };
        let observed = Observed {
            ensemble_id: Some(OURS),
            initialized: true,
            replicas: Some(members),
            config_index: 40,
            fresh_ensemble_id: FRESH,
            stateful_set: Some(members),
            outdated_set: None,
            claims: (0..members).map(|ordinal| (ordinal, claim(ordinal, Some(OURS), true))).collect(),
            foreign_claims: BTreeSet::new(),
            disks: (0..members).map(|ordinal| (ordinal, disk(ordinal, DiskState::Member))).collect(),
            leader: Some(leader),
            budget: Budget { min_available: zke_plan::min_available([&ids]), in_force: true },
            pods: (0..members).map(|ordinal| (ordinal, pod(ordinal, NEW))).collect(),
            late: BTreeSet::new(),
            update_revision: Some(revision(NEW)),
            put_back: false,
            refusal: None,
            full_memory: BTreeSet::new(),
            own_backups: None,
            search: zke_plan::Search::Absent,
            archive_check: JobState::Absent,
            restore: JobState::Absent,
            import_unconfirmed: false,
            nodes: BTreeMap::new(),
            fault_ages: BTreeMap::new(),
            class_missing: false,
            due_apply_level: None,
            too_old: None,
            logs: BTreeMap::new(),
            former_ids: BTreeSet::new(),
            consent: None,
            chart: None,
            in_place: zke_plan::InPlace::default(),
        };
        let desired = Desired {
            replicas: members,
            suspend: false,
            hibernate: false,
            budget: true,
            restore: false,
            latest: None,
            when_scaled: ClaimRetention::Retain,
            replace: ReplacePolicy::Manual,
            hold: None,
            has_update_slot: true,
            move_leader: None,
        };
        Self { observed, desired, operation: None }
    }

    /// A new ensemble object, without any other object.
    pub fn new(replicas: u32) -> Self {
        let mut situation = Self::running(replicas);
        situation.observed = Observed {
            ensemble_id: None,
            initialized: false,
            replicas: None,
            config_index: 0,
            stateful_set: None,
            claims: BTreeMap::new(),
            disks: BTreeMap::new(),
            pods: BTreeMap::new(),
            leader: None,
            budget: Budget::default(),
            ..situation.observed
        };
        situation
    }

    /// A bootstrap whose pods are up. All claims are marked, and all disks are blank.
    pub fn bootstrapping(seed: Option<MemberId>) -> Self {
        let mut situation = Self::new(3);
        situation.observed.ensemble_id = Some(OURS);
        situation.observed.stateful_set = Some(3);
        situation.observed.claims =
            (0..3).map(|ordinal| (ordinal, claim(ordinal, Some(OURS), false))).collect();
        situation.observed.disks = (0..3).map(|ordinal| (ordinal, disk(ordinal, DiskState::Blank))).collect();
        situation.operation = Some(Operation { seed, ..operation(OperationKind::Bootstrap, 3) });
        situation
    }

    /// Scaling up from 3 to 5: the new members are learners and in sync.
    pub fn growing() -> Self {
        let mut situation = Self::running(5);
        let voters: BTreeSet<_> = (0..3).map(member_id).collect();
        situation.observed.replicas = Some(3);
        situation.leader().voter_sets = vec![voters];
        situation.observed.budget = Budget { min_available: Some(4), in_force: true };
        situation.operation = Some(operation(OperationKind::ScaleUp, 5));
        situation
    }

    pub fn leader(&mut self) -> &mut Leader {
        self.observed.leader.as_mut().expect("every running situation has one")
    }

    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    #[track_caller]
    pub fn decides(&self, expected: Decision) {
        assert_eq!(plan(&self.observed, &self.desired, self.operation.as_ref()), expected);
    }

    #[track_caller]
    pub fn acts(&self, step: Step) {
        self.decides(Decision::Act(step));
    }

    #[track_caller]
    pub fn waits(&self, reason: Reason) {
        self.decides(Decision::Wait(reason));
    }
}

pub fn member_id(ordinal: u32) -> MemberId {
    MemberId(u64::from(ordinal) + 100)
}

pub fn in_sync(ordinal: u32) -> Member {
    Member { ordinal, matched_index: 900, in_sync: true, moved: false, silent: false }
}

pub fn disk(ordinal: u32, state: DiskState) -> Disk {
    let ensemble_id = (state != DiskState::Blank).then_some(OURS);
    Disk { state, ensemble_id, member_id: member_id(ordinal) }
}

pub fn claim(ordinal: u32, ensemble_id: Option<EnsembleId>, initialized: bool) -> Claim {
    Claim { uid: format!("uid-{ordinal}"), ensemble_id, initialized, ..Claim::default() }
}

pub fn operation(kind: OperationKind, replicas: u32) -> Operation {
    Operation::new(kind, replicas, OURS)
}

pub fn ids(ordinals: impl IntoIterator<Item = u32>) -> BTreeSet<MemberId> {
    ordinals.into_iter().map(member_id).collect()
}

/// The template of new pods, and the previous one.
pub const NEW: &str = "zk-new";
pub const OLD: &str = "zk-old";

pub fn revision(name: &str) -> Revision {
    Revision(name.to_owned())
}

pub fn pod(ordinal: u32, template: &str) -> Pod {
    Pod {
        uid: format!("{template}-{ordinal}"),
        revision: Some(revision(template)),
        state: PodState::Settled,
        resize: Resize::Impossible,
        restart_asked: false,
    }
}
