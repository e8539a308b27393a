//! The rules of a take-over that hold whatever `zke` and the leader send.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use bytes::{BufMut, Bytes};
use zke_tree::FollowStep::{Abort, Append, Begin, Prepare, TakeOver};
use zke_tree::{Command, CopyState, CopyStep, EPOCH_MARGIN, FOLLOW_LEVEL, FollowStep, SnapshotReader};
use zke_wire::Zxid;

use crate::ensemble::Ensemble;
use crate::snapshot::whole;

const START: i64 = (3 << 32) + 5;

/// Returns whether the step was accepted. Also checks that a snapshot keeps its result.
fn step(ensemble: &mut Ensemble, step: FollowStep) -> bool {
    let is_accepted = ensemble.apply(Command::Follow(Box::new(step))).result.is_ok();
    let mut reader = SnapshotReader::new();
    reader.feed(&whole(&mut ensemble.state)).unwrap();
    let restored = reader.finish().unwrap();
    assert_eq!((restored.follow(), restored.digest()), (ensemble.state.follow(), ensemble.state.digest()));
    is_accepted
}

fn copy(ensemble: &mut Ensemble, next: CopyStep) -> bool {
    step(ensemble, FollowStep::Copy { turn: ensemble.state.follow().unwrap().turn, step: next })
}

fn joined() -> CopyStep {
    CopyStep::Joined { configuration: "server.1=a:1:2".to_owned() }
}

fn take_over(attempt: u64, zxid: i64) -> FollowStep {
    TakeOver { attempt, zxid: Zxid(zxid), epoch: 9 }
}

/// Transactions that each open a session.
fn append(zxids: &[i64]) -> FollowStep {
    let encode = |zxid: &i64| {
        let mut bytes = Vec::new();
        // Session, cxid, zxid, time, type and timeout.
        [(*zxid, 8), (0, 4), (*zxid, 8), (0, 8), (-10, 4), (4_000, 4)]
            .into_iter()
            .for_each(|(value, size)| bytes.put_int(value, size));
        Bytes::from(bytes)
    };
    Append { attempt: 1, transactions: zxids.iter().map(encode).collect() }
}

fn prepared() -> Ensemble {
    let mut ensemble = Ensemble::new();
    assert!(!step(&mut ensemble, Begin), "the apply level is too low");
    for to in 2..=FOLLOW_LEVEL {
        ensemble.apply(Command::RaiseApplyLevel { to }).result.unwrap();
    }
    assert!(step(&mut ensemble, Begin) && copy(&mut ensemble, CopyStep::Start { zxid: Zxid(START) }));
    assert!(!step(&mut ensemble, Prepare { attempt: 1 }), "the copy is incomplete");
    assert!(copy(&mut ensemble, joined()) && step(&mut ensemble, Prepare { attempt: 1 }));
    ensemble
}

#[test]
fn take_over_and_abort_exclude_each_other() {
    let ensemble = &mut prepared();
    assert!(
        step(ensemble, Abort)
            && !step(ensemble, take_over(1, START))
            && !step(ensemble, Prepare { attempt: 2 })
    );
    assert!(copy(ensemble, joined()) && step(ensemble, Prepare { attempt: 2 }));
    assert!(!step(ensemble, take_over(1, START)), "a delayed request of the aborted attempt");
    assert!(step(ensemble, take_over(2, START)) && !step(ensemble, Abort) && !copy(ensemble, joined()));
    assert_eq!(ensemble.state.last_zxid().epoch(), 9 + EPOCH_MARGIN);
}

#[test]
fn a_tail_is_applied_once_and_without_gaps_and_an_abort_discards_it() {
    let ensemble = &mut prepared();
    assert!(!step(ensemble, append(&[START + 1, START + 3])));
    assert!(step(ensemble, append(&[START, START + 1])) && step(ensemble, append(&[START + 1, START + 2])));
    assert_eq!(ensemble.state.sessions().count(), 2);
    assert!(!step(ensemble, take_over(1, START + 3)) && step(ensemble, Abort));
    assert_eq!(ensemble.state.follow().unwrap().copy, CopyState::Stale);
}

#[test]
fn an_ensemble_that_follows_takes_no_zxid_of_its_own() {
    let mut ensemble = prepared();
    ensemble.elect();
    assert!(ensemble.apply(Command::RaiseEpoch { to: 50 }).result.is_err());
    assert_eq!(ensemble.state.last_zxid(), Zxid(START));
}
