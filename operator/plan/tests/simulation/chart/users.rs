//! The users and Argo CD during a move: what they do at the worst moments, and how they follow the messages.

use std::collections::BTreeMap;

use zke_plan::{ChartClaims, JobState, Reason, Step};

use crate::simulation::chart::jobs::Jobs;
use crate::simulation::chart::members::{ChartSet, Members};
use crate::simulation::chart::{LATE_MAX, Move, Seen};
use crate::simulation::random::Random;
use crate::simulation::users::Archive;
use crate::simulation::world::World;

impl World {
    /// Returns a world in which the chart serves, and a ZkEnsemble asks for the checks.
    pub(super) fn with_chart(seed: u64) -> Self {
        let (mut world, mut random) = (Self::new(seed), Random::new(seed ^ 0xc4a7));
        world.ask_for(Some(Archive(1)));
        world.correct_template();
        let members = Members::new(&mut random);
        world.desired.replicas = if random.one_in(4) { [1, 3, 5][random.below(3)] } else { members.replicas };
        world.wrong_domain = false;
        world.chart = Some(Move {
            members,
            jobs: Jobs::default(),
            random,
            is_check_only: true,
            was_asked: false,
            prepared: None,
            attempt: 0,
            seen: Seen::default(),
            late: Vec::new(),
            source: 0,
            import_ends_at: None,
            imports: BTreeMap::new(),
            served: None,
            has_begun_to_seal: false,
        });
        world.apply_chart(!seed.is_multiple_of(4));
        world
    }

    pub(super) fn disturb_move(&mut self) {
        // Most accidents happen in the short time from the end of the import to the end of the move.
        let is_critical = !self.status.initialized && self.moving().has_begun_to_seal;
        let random = &mut self.moving().random;
        let (event, choice) = (random.below(if is_critical { 100 } else { 300 }), random.below(60));
        let is_name_free = self.stateful_set.is_none() && self.moving().members.set.is_none();
        if is_name_free && self.moving().random.one_in(6) {
            self.apply_chart(choice % 3 > 0);
        }
        let is_marking =
            self.moving().late.iter().any(|(_, step, _)| matches!(step, Step::MarkChartClaims { .. }));
        match event {
            _ if is_marking && choice < 20 => self.delete_ensemble(),
            0..2 => self.delete_ensemble(),
            2 => {
                self.note("StatefulSet deleted");
                self.stateful_set = None;
                self.volumes.values_mut().for_each(|volume| volume.pod = None);
                self.endings += 1;
            }
            3 => self.moving().is_check_only = true,
            4..10 => self.moving().is_check_only = false,
            10..20 => self.moving().members.set = self.moving().members.set.filter(|_| choice > 20),
            20..22 if self.volumes_vanish => self.lose_volume(choice as u32 % self.desired.replicas),
            22..24 if self.status.initialized => self.delete_old_claims(choice),
            _ => {}
        }
    }

    /// Creates the StatefulSet of the chart if its name is free, and sets its mark.
    pub(super) fn apply_chart(&mut self, may_move: bool) {
        if self.stateful_set.is_some() {
            return;
        }
        self.note(&format!("the chart is applied, may_move: {may_move}"));
        let uid = self.next_version();
        self.moving().members.set.get_or_insert(ChartSet { uid, may_move }).may_move = may_move;
    }

    /// Deletes the ZkEnsemble and creates it again. The pods of its Jobs end later.
    pub(super) fn delete_ensemble(&mut self) {
        let (import, end) = (self.restore, self.ticks + LATE_MAX);
        self.delete_and_create();
        self.restore = import.filter(|(.., state)| *state == JobState::Running);
        let chart = self.moving();
        (chart.attempt, chart.was_asked, chart.prepared) = (chart.attempt + 1, false, None);
        chart.import_ends_at = Some(end);
        chart.jobs.delete(|_| true);
    }

    /// Deletes one old claim after the move, or all. A rollback creates a single one again, with a blank volume.
    fn delete_old_claims(&mut self, choice: usize) {
        self.note("old claims deleted");
        let members = &mut self.moving().members;
        if members.set.is_none() && choice.is_multiple_of(4) {
            members.claims.clear();
        } else if members.claims.values().filter(|claim| !claim.entries.is_empty()).count() > 1 {
            members.claims.remove(&(choice as u32 % members.replicas));
        }
    }

    fn lose_volume(&mut self, ordinal: u32) {
        if self.volumes.contains_key(&ordinal) {
            self.note(&format!("volume {ordinal} lost"));
            (self.volume_lost, self.endings) = (true, self.endings + 1);
            let replacement = self.blank_volume(ordinal);
            self.volumes.insert(ordinal, replacement);
        }
    }

    /// Does what the message of `reason` and its details advise. Returns whether there was anything to do.
    pub(super) fn follow_advice(&mut self, reason: &Reason) -> bool {
        let has_begun = self.status.ensemble_id.is_some();
        let chart = self.moving();
        let is_current = chart.members.seen_claims(&[]) == ChartClaims::Current;
        let is_prepared = chart.members.set.map_or(!chart.is_check_only, |set| set.may_move);
        match reason {
            Reason::ReadyToMove => chart.is_check_only = false,
            Reason::MoveRefused | Reason::MoveInterrupted
                if chart.members.delete_claim_of_other_ensemble() => {}
            Reason::MoveRefused if is_current && !has_begun && !is_prepared => {
                chart.is_check_only = true;
                self.apply_chart(true);
            }
            // Only a member that runs can join again.
            Reason::MoveRefused if chart.members.set.is_some() && chart.members.replace_isolated() => {}
            Reason::MoveRefused if is_current => return false,
            // The claims are marked as moved, but the new ones were lost before the first client.
            Reason::MoveRefused if chart.served.is_none() => {
                chart.members.claims.values_mut().for_each(|claim| claim.is_marked = false);
                self.note("the marks of the old claims are removed");
            }
            Reason::MoveInterrupted => {
                chart.is_check_only = true;
                self.delete_ensemble();
                self.apply_chart(true);
            }
            Reason::SeedLost | Reason::DataLost | Reason::DiskRetired { .. } if chart.served.is_none() => {
                self.note("claims deleted");
                self.volumes.clear();
                self.endings += 1;
            }
            // The message asks which members have the data that is needed.
            Reason::MoveAmbiguous { .. } if chart.served.is_some() => {
                (chart.members.set, chart.members.claims) = (None, BTreeMap::new());
            }
            Reason::VolumesInTheWay { .. } | Reason::MoveAmbiguous { .. } => {
                assert_eq!(chart.served, None, "M1: the advice is to delete claims that have served");
                self.note("claims deleted");
                self.volumes.clear();
            }
            _ => return self.intervene(reason),
        }
        true
    }
}
