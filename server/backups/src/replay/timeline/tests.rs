//! Tests the choice with periods whose times are minutes, and whose zxids are given beside them.

use zke_tree::EnsembleId;

use super::*;
use crate::log::Base;
use crate::manifest::Purpose;

const MINUTE: i64 = 60_000;

fn backup(id: u8, minute: i64) -> Listed {
    Listed {
        path: format!("{}/{minute}.zks", EnsembleId([id; 16])),
        created_ms: minute * MINUTE,
        size_bytes: 1,
        ensemble: Some("shop/zk".to_owned()),
        ensemble_id: Some(EnsembleId([id; 16]).to_string()),
        zxid: None,
        purpose: Purpose::Regular,
        artifact: None,
        flaw: None,
    }
}

/// Each chain has an ensemble id, and the minute and zxid of its backups and then of its end.
fn timeline(chains: &[(u8, &[(i64, i64)])]) -> Timeline {
    let (mut listing, mut periods, mut extents) = (Vec::new(), Vec::new(), Vec::new());
    for &(id, points) in chains {
        let (end, backups) = points.split_last().unwrap();
        let (ensemble_id, chain) =
            (EnsembleId([id; 16]), ChainId { began_ms: points[0].0 * MINUTE, random: 0 });
        let (from_ms, until_ms, until_zxid) = (points[0].0 * MINUTE, end.0 * MINUTE, Zxid(end.1));
        extents.push(Extent { ensemble_id: ensemble_id.to_string(), chain, until_ms, until_zxid });
        let base = |&(minute, zxid): &(i64, i64)| Base {
            backup: backup(id, minute),
            index: zxid as u64,
            zxid: Zxid(zxid),
            time_ms: minute * MINUTE,
        };
        let bases: Vec<Base> = backups.iter().map(base).collect();
        listing.extend(bases.iter().map(|base| base.backup.clone()));
        if let Some(from_zxid) = bases.first().map(|base| base.zxid) {
            periods.push(Period {
                ensemble: None,
                ensemble_id,
                chain,
                from_ms,
                until_ms,
                from_zxid,
                until_zxid,
                until_index: 0,
                bases,
            });
        }
    }
    Timeline { of: "shop/zk".to_owned(), named: None, listing, periods, extents }
}

fn at(minute: i64) -> Moment {
    Moment::Time(minute * MINUTE)
}

/// Returns the minute of the chosen backup.
fn base(timeline: &Timeline, until: Moment) -> Result<i64, ErrorKind> {
    timeline.plan(until).map(|plan| plan.base.created_ms / MINUTE).map_err(|error| error.kind)
}

fn ways(plans: Result<Vec<Plan>, Error>) -> Vec<(i64, Moment)> {
    plans.unwrap().iter().map(|plan| (plan.base.created_ms / MINUTE, plan.until)).collect()
}

#[test]
fn a_moment_outside_all_periods_is_refused_with_their_names() {
    let timeline = timeline(&[(1, &[(10, 1), (20, 2), (30, 3)]), (2, &[(40, 7), (50, 9)])]);
    assert_eq!([10, 19, 20, 30, 40].map(|minute| base(&timeline, at(minute)).unwrap()), [10, 10, 20, 20, 40]);
    for outside in [at(9), at(31), at(51), Moment::Zxid(Zxid(5))] {
        let message = timeline.plan(outside).err().unwrap().message;
        assert!(timeline.periods.iter().all(|period| message.contains(&period.to_string())), "{message}");
    }
    assert_eq!(ways(timeline.spans(Some(at(20)), at(45))), [(10, Moment::Latest), (40, at(45))]);
    assert_eq!(ways(timeline.spans(Some(at(21)), at(35))), [(20, Moment::Latest)]);
    let waits = |until, minute: i64| !timeline.patience(until, minute * MINUTE).is_zero();
    assert!(waits(at(51), 52) && waits(Moment::Zxid(Zxid(10)), 52));
    assert!(!waits(at(31), 52) && !waits(at(54), 52) && !waits(at(51), 60));
}

#[test]
fn a_zxid_of_two_histories_needs_the_name_of_a_backup() {
    let zxid = Moment::Zxid(Zxid(5));
    let mut rolled_back = timeline(&[(1, &[(10, 1), (20, 9)]), (1, &[(30, 4), (40, 6)])]);
    assert_eq!(base(&rolled_back, zxid), Err(ErrorKind::NotCovered));
    rolled_back.named = Some(backup(1, 10).path);
    assert_eq!(base(&rolled_back, zxid), Ok(10));
    let beside = |id| base(&timeline(&[(1, &[(10, 1), (35, 5)]), (id, &[(30, 4), (40, 6)])]), zxid);
    assert_eq!([1, 2].map(beside), [Ok(30), Err(ErrorKind::NotCovered)]);
}

#[test]
fn latest_loses_neither_a_newer_backup_nor_the_log_after_a_gap() {
    let mut gap = timeline(&[(1, &[(10, 1), (20, 2)]), (1, &[(30, 3)])]);
    assert_eq!(base(&gap, Moment::Latest), Err(ErrorKind::NotCovered));
    assert_eq!(gap.end_after_gap_ms(&gap.periods[0]), Some(30 * MINUTE));
    gap.listing.extend([backup(1, 40), Listed { purpose: Purpose::Replay, ..backup(1, 50) }]);
    assert_eq!(base(&gap, Moment::Latest), Ok(40));
    assert!(gap.plan(Moment::Latest).unwrap().warning().is_some());
    assert_eq!(
        [Moment::Latest, at(1)].map(|until| base(&timeline(&[]), until)),
        [Err(ErrorKind::NotFound); 2]
    );
}

#[test]
fn a_verification_reads_the_log_on_both_sides_and_finds_a_missing_file() {
    let mut timeline = timeline(&[(1, &[(10, 1), (20, 2), (30, 3), (40, 4)])]);
    timeline.named = Some(backup(1, 30).path);
    assert_eq!(ways(timeline.around_named()), [(20, Moment::Zxid(Zxid(3))), (30, Moment::Latest)]);
    assert_eq!(timeline.end_after_gap_ms(&timeline.periods[0]), None);
    timeline.extents[0].until_ms += 1;
    assert!(timeline.end_after_gap_ms(&timeline.periods[0]).is_some());
    assert!(timeline.around_named().is_err());
}
