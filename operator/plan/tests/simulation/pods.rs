//! The simulated pods: created from templates, some of which do not work; drained, killed and replaced.

use std::collections::{BTreeMap, BTreeSet};

use zke_plan::{MemberId, PodState, Removal, RemovalBy, Resize, Revision};

use crate::simulation::raft::Ensemble;
use crate::simulation::template::Template;
use crate::simulation::volumes::Volume;
use crate::simulation::world::{ObservationStamp, World};

/// A pod is late after this many ticks without being ready.
const LATE: u32 = 40;
/// The number of ticks for which a member must be ready.
const MIN_READY: u32 = 2;

#[derive(Clone, Debug)]
pub struct Pod {
    uid: u64,
    ordinal: u32,
    pub template: Template,
    /// The tick at which the pod's process started. `None` when it does not run.
    started: Option<u64>,
    ran: bool,
    /// The pod is being deleted. It ends when its node confirms the deletion.
    pub is_deleted: bool,
    /// The number of ticks for which the pod has been ready.
    ready: u32,
    /// The template of the last resize, and the tick of that resize. Kept until the pod is marked as resized.
    resizing: Option<(Template, u64)>,
}

impl Pod {
    pub fn end_process(&mut self) {
        (self.started, self.ready) = (None, 0);
    }

    pub fn is_settled(&self) -> bool {
        self.ready >= MIN_READY
    }

    fn resize(&self, wanted: Template, ticks: u64) -> Resize {
        match self.resizing.filter(|(to, _)| *to == wanted) {
            _ if !self.template.resizes_to(wanted) => Resize::Impossible,
            None => Resize::Possible,
            Some((_, since)) if ticks < since + 2 => Resize::Pending,
            // The pod's node has no room for the resize.
            Some(_) if self.uid.is_multiple_of(3) => Resize::Failed,
            Some(_) => Resize::Applied,
        }
    }

    fn state(&self) -> PodState {
        match self.started {
            _ if self.is_deleted => PodState::Leaving,
            // If the process has run before, the kubelet restarts it at once.
            None if self.ran => PodState::Running,
            None => PodState::Down,
            Some(_) if self.is_settled() => PodState::Settled,
            Some(_) => PodState::Running,
        }
    }
}

impl Volume {
    /// Whether the pod's process runs and works.
    pub fn works(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| pod.started.is_some() && pod.template.works_at(pod.ordinal))
    }

    /// Counts for how long the pod has been missing or not ready. The operator counts in the same way: it starts again
    /// when clients are accepted, because no pod can be ready before that.
    fn count_unready(&mut self, initialized: bool) {
        let present = (self.pod.as_ref().map(|pod| pod.uid), initialized);
        let ready = self.pod.as_ref().is_some_and(|pod| pod.ready > 0);
        let (known, ticks) = self.unready;
        self.unready = (present, if ready || known != present { 0 } else { ticks + 1 });
    }
}

impl World {
    /// Creates missing pods from the present template, and starts their processes.
    pub(crate) fn run_pods(&mut self) {
        let mut running: Vec<_> = self.running_pods().map(|pod| pod.template).collect();
        let Some(set) = &mut self.stateful_set else { return };
        set.noticed = set.noticed || !self.faults || self.random.one_in(2);
        for (ordinal, volume) in &mut self.volumes {
            if *ordinal >= set.replicas {
                volume.pod = None;
                continue;
            }
            if volume.pod.is_none() {
                if set.template.is_refused() {
                    continue;
                }
                self.minted += 1;
                volume.pod = Some(Pod {
                    uid: self.minted,
                    ordinal: *ordinal,
                    template: set.template,
                    started: None,
                    ran: false,
                    is_deleted: false,
                    ready: 0,
                    resizing: None,
                });
            }
            let Some(pod) = &mut volume.pod else { continue };
            assert!(pod.template.apply_level() >= self.apply_level, "pod {ordinal} is too old for the data");
            let starts = pod.started.is_none()
                && pod.template.starts_at(*ordinal)
                && pod.template.finds_a_node(&running)
                && volume.outage.is_none()
                && volume.storage.exists();
            if starts && (!self.faults || self.random.one_in(2)) {
                (pod.started, pod.ran) = (Some(self.ticks), true);
                running.push(pod.template);
            }
        }
    }

    fn running_pods(&self) -> impl Iterator<Item = &Pod> {
        let pods = self.volumes.values().filter_map(|volume| volume.pod.as_ref());
        pods.filter(|pod| pod.started.is_some())
    }

    /// Updates which members are ready: those that keep up with a leader while clients are accepted.
    pub(crate) fn notice_readiness(&mut self) {
        for volume in self.volumes.values_mut() {
            let id = volume.disk.member_id;
            let mut led = self.ensembles.values().filter(|ensemble| ensemble.leader.is_some());
            let serves = volume.works() && led.any(|ensemble| ensemble.serving && ensemble.keeps_up(id));
            if let Some(pod) = &mut volume.pod {
                pod.ready = if serves { pod.ready + 1 } else { 0 };
            }
        }
        let replicas = self.stateful_set.as_ref().map_or(0, |set| set.replicas);
        let initialized = self.status.initialized;
        for (ordinal, volume) in &mut self.volumes {
            match *ordinal < replicas {
                true => volume.count_unready(initialized),
                false => volume.unready = ((None, initialized), 0),
            }
        }
    }

    /// Detects when a member that the operator took down has caught up.
    pub(crate) fn notice_return(&mut self) {
        let Some(ordinal) = self.out_by_us else { return };
        let back = self.volumes.get(&ordinal).is_none_or(|volume| {
            let id = volume.disk.member_id;
            let ensemble = self.ensembles.values().find(|ensemble| ensemble.members.contains_key(&id));
            // The member also counts as back if it has left the ensemble.
            ensemble.is_none_or(|ensemble| volume.works() && ensemble.keeps_up(id))
        });
        if back {
            self.out_by_us = None;
        }
    }

    /// Ends a process, or deletes its pod.
    pub(crate) fn end_pod(&mut self, ordinal: u32) {
        self.endings += 1;
        let deleted = self.random.one_in(2);
        let volume = self.volumes.get_mut(&ordinal).expect("listed");
        match &mut volume.pod {
            Some(pod) if !deleted => pod.end_process(),
            pod => *pod = None,
        }
    }

    /// Updates the template of the StatefulSet, as the controller does in each round. This replaces no pod.
    pub fn apply_template(&mut self) {
        let wanted = self.wanted_template();
        let version = self.next_version();
        if let Some(set) = self.stateful_set.as_mut().filter(|set| set.template != wanted) {
            (set.template, set.noticed, set.version) = (wanted, false, version);
        }
    }

    pub(crate) fn wanted_template(&self) -> Template {
        self.stands_in().unwrap_or(self.template)
    }

    /// Returns the good template that replaces the one in the spec, while the spec has the failed template.
    pub(crate) fn stands_in(&self) -> Option<Template> {
        self.status.put_back.filter(|(failed, _)| *failed == self.template).map(|(_, good)| good)
    }

    pub(crate) fn update_revision(&self) -> Option<Revision> {
        let set = self.stateful_set.as_ref()?;
        (set.noticed && set.template == self.wanted_template()).then(|| set.template.revision())
    }

    pub(crate) fn seen_pods(&self) -> BTreeMap<u32, zke_plan::Pod> {
        let pods = self.volumes.iter().filter_map(|(ordinal, volume)| Some((*ordinal, volume.pod.as_ref()?)));
        pods.map(|(ordinal, pod)| {
            let seen = zke_plan::Pod {
                uid: pod.uid.to_string(),
                revision: (pod.resizing.is_none() || pod.template != self.wanted_template())
                    .then(|| pod.template.revision()),
                resize: pod.resize(self.wanted_template(), self.ticks),
                restart_asked: pod.uid <= self.restart_asked_after,
                state: pod.state(),
            };
            (ordinal, seen)
        })
        .collect()
    }

    /// Returns the members of the StatefulSet that have had no ready pod for too long.
    pub(crate) fn late_pods(&self) -> BTreeSet<u32> {
        let late = self.volumes.iter().filter(|(_, volume)| volume.unready.1 > LATE);
        late.map(|(ordinal, _)| *ordinal).collect()
    }

    pub(crate) fn all_pods_are_of(&self, template: Template) -> bool {
        let mut pods = self.volumes.values().filter_map(|volume| volume.pod.as_ref());
        pods.all(|pod| pod.template == template && pod.resizing.is_none())
    }

    fn pod_mut(&mut self, ordinal: u32, uid: &str) -> Option<&mut Pod> {
        self.volumes.get_mut(&ordinal)?.pod.as_mut().filter(|pod| pod.uid.to_string() == uid)
    }

    pub(crate) fn resize_pod(&mut self, ordinal: u32, uid: &str) {
        let resizing = Some((self.wanted_template(), self.ticks));
        self.pod_mut(ordinal, uid).into_iter().for_each(|pod| pod.resizing = resizing);
    }

    pub(crate) fn mark_resized(&mut self, ordinal: u32, uid: &str, to: Template) {
        let ticks = self.ticks;
        let Some(pod) = self.pod_mut(ordinal, uid) else { return };
        assert_eq!(pod.resize(to, ticks), Resize::Applied, "a pod counts as resized, and is not");
        (pod.template, pod.resizing) = (to, None);
    }

    /// Drains a node. Only the budget decides whether the pod may be evicted.
    pub(crate) fn drain(&mut self) {
        let healthy = self.healthy();
        if healthy.is_empty() || self.enforced_budget.is_none() {
            return;
        }
        let victim = healthy[self.random.below(healthy.len())];
        if self.evict(victim) {
            self.endings += 1;
            self.assert_quorum(&format!("I3: a drain of {victim} took the quorum"));
        }
    }

    /// Returns the pods of voters that serve. The budget counts these.
    fn healthy(&self) -> Vec<u32> {
        let Some(ensemble) = self.serving() else {
            return Vec::new();
        };
        let healthy = self
            .volumes
            .iter()
            .filter(|(_, volume)| volume.works() && ensemble.is_voter(volume.disk.member_id));
        healthy.map(|(ordinal, _)| *ordinal).collect()
    }

    /// Evicts a pod as the Eviction API does.
    fn evict(&mut self, ordinal: u32) -> bool {
        let healthy = self.healthy();
        let protected = healthy.contains(&ordinal);
        let allowed = !protected || self.enforced_budget.is_none_or(|keep| healthy.len() as u32 > keep);
        if allowed && let Some(volume) = self.volumes.get_mut(&ordinal) {
            volume.pod = None;
        }
        allowed
    }

    /// Checks that the volume is not deleted with its pod. The operator cannot know of a claim that was deleted after
    /// its observation.
    fn assert_keeps_its_volume(&self, ordinal: u32, seen: ObservationStamp) {
        let leaving =
            self.volumes.get(&ordinal).is_some_and(|volume| volume.claim.leaving && volume.claim.initialized);
        assert!(!leaving || seen.endings != self.endings, "the volume of {ordinal} is deleted with its pod");
    }

    pub(crate) fn renew_pod(&mut self, ordinal: u32, uid: &str, seen: ObservationStamp) {
        self.assert_keeps_its_volume(ordinal, seen);
        // A quorum that has just returned has not made any pod ready yet, so the operator could not have observed it.
        let had_quorum = self.has_quorum() && seen.settled;
        let pod = self.volumes.get_mut(&ordinal).map(|volume| &mut volume.pod);
        // The request has the version of the observed pod as its precondition, so a pod whose process has started since
        // then is not deleted.
        let same =
            |pod: &Pod| pod.uid.to_string() == uid && pod.started.is_none_or(|started| started < seen.ticks);
        if let Some(pod) = pod.filter(|pod| pod.as_ref().is_some_and(same)) {
            *pod = None;
            if had_quorum && seen.endings == self.endings {
                self.assert_quorum(&format!("I3: the quorum was lost with the pod {ordinal}, which worked"));
            }
        }
    }

    pub(crate) fn remove_pod(&mut self, removal: &Removal, by: RemovalBy, seen: ObservationStamp) {
        let ordinal = removal.ordinal;
        self.assert_keeps_its_volume(ordinal, seen);
        let Some(volume) = self.volumes.get(&ordinal) else { return };
        if volume.pod.as_ref().is_none_or(|pod| pod.uid.to_string() != removal.pod_uid) {
            return;
        }
        // The pod was ready before the observation, and for long enough to be noticed.
        let served = volume
            .pod
            .as_ref()
            .is_some_and(|pod| u64::from(pod.ready) > self.ticks - seen.ticks + u64::from(MIN_READY));
        assert!(
            by == RemovalBy::Eviction || !served,
            "pod {ordinal} serves, but was deleted instead of evicted"
        );
        let is_asked = volume.pod.as_ref().is_some_and(|pod| pod.uid <= self.restart_asked_after);
        let is_held = self.desired.hold.is_some() && !is_asked || !self.desired.has_update_slot;
        assert!(
            !served || !is_held || self.stands_in().is_some(),
            "{ordinal} is restarted while updates wait"
        );
        let id = volume.disk.member_id;
        let keeps_up = self.ensembles.values().any(|ensemble| ensemble.serving && ensemble.keeps_up(id));
        let was_healthy = keeps_up && self.healthy().contains(&ordinal);
        let had_quorum = self.has_quorum();
        let gone = match by {
            RemovalBy::Eviction => self.evict(ordinal),
            RemovalBy::Deletion => {
                self.volumes.get_mut(&ordinal).expect("found above").pod = None;
                true
            }
        };
        if !gone || !was_healthy {
            return;
        }
        let before = self.out_by_us.replace(ordinal);
        if seen.endings != self.endings {
            // Another pod was removed between observation and step. The operator could not know that.
            return;
        }
        assert!(
            before.is_none_or(|before| before == ordinal),
            "I2: {ordinal} removed while {before:?} is out"
        );
        if had_quorum && !self.has_one_voter() {
            self.assert_quorum(&format!("I3: the operator took the quorum with {ordinal}"));
        }
    }

    fn serving(&self) -> Option<&Ensemble> {
        let kept = self.ensembles.iter().filter(|(id, _)| !self.restores.replaced.contains(id));
        kept.map(|(_, ensemble)| ensemble).find(|ensemble| ensemble.serving)
    }

    fn has_one_voter(&self) -> bool {
        let serving = self.serving();
        serving.is_some_and(|ensemble| ensemble.voter_sets.iter().all(|set| set.len() == 1))
    }

    fn assert_quorum(&self, what: &str) {
        assert!(self.has_quorum(), "{what}: at least {:?}\n{self:#?}", self.enforced_budget);
    }

    fn has_quorum(&self) -> bool {
        let up: BTreeSet<MemberId> = self
            .volumes
            .values()
            .filter(|volume| volume.works())
            .map(|volume| volume.disk.member_id)
            .collect();
        let Some(ensemble) = self.serving() else { return true };
        ensemble.voter_sets.iter().all(|set| set.intersection(&up).count() > set.len() / 2)
    }
}
