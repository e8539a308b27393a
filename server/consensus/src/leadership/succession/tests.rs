//! Tests single decisions, and the series of leaders that they produce.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const HUNG: DiskHealth = DiskHealth { pending_ms: 11_000, flush_ms: 2 };

/// The lasting faults of a member. The others cannot see that it hangs or stalls as a leader.
#[derive(Clone, Copy, Debug, Default)]
struct Faults {
    full: bool,
    distant: bool,
    hangs: bool,
    stalls: bool,
}

impl Faults {
    fn works(&self) -> bool {
        !(self.distant || self.hangs || self.stalls)
    }
}

fn view_of(leader: u64, members: &[Faults]) -> View {
    let (ids, own) = (0..members.len() as u64, members[leader as usize]);
    let voter = |id| {
        let faults = members[id as usize];
        let is_near = faults.distant == own.distant;
        Voter {
            id,
            disk: DiskHealth::default(),
            silent_ms: 0,
            is_near,
            is_prompt: is_near,
            round_trip_ms: 0,
            has_room: !faults.full,
            has_called: true,
            missing_entries: 0,
            untried_ms: TRIED_MS,
        }
    };
    View {
        leader,
        disk: if own.hangs { HUNG } else { DiskHealth::default() },
        voter_sets: vec![ids.clone().collect()],
        others: ids.filter(|id| *id != leader).map(voter).collect(),
        is_replaced: false,
        has_recent_quorum: true,
        has_uncommitted: false,
        is_short_of_space: own.full,
    }
}

/// Returns the leaders, from member 0 to the one that stays, or the first hundred. `noise` varies the round trips.
fn leaders(members: &[Faults], noise: &[u64]) -> Vec<u64> {
    let (mut leaders, mut tried, mut noise) = (vec![0], BTreeMap::<_, u64>::new(), noise.iter().cycle());
    for now_ms in (1..100_u64).map(|step| step * 2_000) {
        let leader = *leaders.last().unwrap();
        let (own, mut view) = (members[leader as usize], view_of(leader, members));
        for voter in &mut view.others {
            voter.untried_ms = tried.get(&(leader, voter.id)).map_or(TRIED_MS, |at_ms| now_ms - at_ms);
            voter.round_trip_ms = *noise.next().unwrap();
        }
        let report = Report {
            hang: if own.hangs { Hang::Begun } else { Hang::None },
            log_is_full: false,
            newly_stalled: own.stalls,
            distant: view.has_distant_quorum(),
            uncalled: false,
            low_on_space: own.full,
        };
        let Decision::HandOver(reason) = decide(report, &view) else { break };
        let to = rank(reason, &view)[0].id;
        tried.insert((leader, to), now_ms);
        leaders.push(to);
    }
    leaders
}

/// Ensembles in which at least one member works, and only a minority is in a distant region.
fn ensembles() -> impl Strategy<Value = Vec<Faults>> {
    let faults = [0.5, 0.25, 0.3, 0.2].map(prop::bool::weighted);
    let faults = faults.prop_map(|[full, distant, hangs, stalls]| Faults { full, distant, hangs, stalls });
    prop::collection::vec(faults, 2..=7).prop_filter("no member can lead", |members| {
        members.iter().any(Faults::works)
            && 2 * members.iter().filter(|one| one.distant).count() < members.len()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    #[test]
    fn leadership_settles_on_the_best_kind_of_member(members in ensembles(), noise in prop::array::uniform11(0..3_u64)) {
        let leaders = leaders(&members, &noise);
        // A full member stays after it has tried each faulty one, and each of those tries it once in every round.
        prop_assert!(leaders.len() <= 2 * members.len().pow(2), "{leaders:?}");
        let last = members[*leaders.last().unwrap() as usize];
        let one_is_healthy = members.iter().any(|one| one.works() && !one.full);
        prop_assert!(last.works() && last.full != one_is_healthy, "{leaders:?}");
        for pair in leaders.windows(2).filter(|pair| members[pair[0] as usize].works()) {
            let to = members[pair[1] as usize];
            prop_assert!(!to.full && !to.distant, "{leaders:?}");
            prop_assert_eq!(leaders.windows(2).filter(|other| *other == pair).count(), 1);
        }
    }
}

#[test]
fn another_leader_helps_only_if_the_others_are_a_quorum_with_better_disks() {
    let helps = |(voters, hung)| {
        let mut view = View { disk: HUNG, ..view_of(0, &vec![Faults::default(); voters]) };
        view.others[..hung].iter_mut().for_each(|voter: &mut Voter| voter.disk = HUNG);
        view.has_healthier_quorum()
    };
    let cases: [(usize, usize); 5] = [(1, 0), (3, 0), (3, 1), (5, 1), (5, 4)];
    assert_eq!(cases.map(helps), [false, true, false, true, false]);
}

#[test]
fn without_a_quorum_only_a_hung_disk_is_a_reason() {
    let view = View { has_recent_quorum: false, disk: HUNG, ..view_of(0, &[Faults::default(); 3]) };
    let report = Report { hang: Hang::Begun, newly_stalled: true, low_on_space: true, ..Report::default() };
    assert_eq!(decide(report, &view), Decision::HandOver(Reason::HungDisk));
    assert_eq!(decide(Report { log_is_full: true, ..report }, &view), Decision::Stay);
}
