//! Scenarios for mutants that random runs rarely find. The message of a failure starts with the
//! name of a check.

mod commits;
mod old_disks;
mod stalls;
mod strain;
mod strangers;
mod syncs;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use zke_sim::commands::{self, create, create_with};
use zke_sim::world::{self, End};
use zke_tree::{ACL_MAX_ENTRIES, Command, WriteOp};
use zke_wire::{Acl, Id, SessionId, perms};

const DEADLINE: Duration = Duration::from_secs(10);
/// Durations for which the quorum does not answer. They usually make the leader refuse requests without losing
/// leadership.
const SILENCES_MS: std::ops::Range<u64> = 100..400;

/// Raft refuses one batch and accepts the next one of the same member. Both must be sent again, in
/// order.
#[test]
fn a_command_that_raft_refused_is_not_lost_when_a_later_one_is_accepted() {
    // The first write is refused after it has waited 400 ms for the lease. The answers return at about that time.
    for (seed, begin_ms) in (0..).zip((200..250).step_by(3)) {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            world.network().cut([1, 2].map(|next| ((leader + next) % 3, leader)));
            world.sleep(Duration::from_millis(begin_ms)).await;
            world.propose(leader, create("/refused"));
            world.sleep(Duration::from_millis(2)).await;
            let last = world.propose(leader, create("/accepted"));
            world.sleep(Duration::from_millis(610 - begin_ms)).await;
            world.heal();
            world.wait_own(leader, last).await;
            assert!(world.exists(leader, "/refused"), "DUR: seed {seed}: the first write was lost");
            world.wait_equal(DEADLINE).await;
        });
    }
}

/// A leader that cannot confirm its leadership at once sends the request to its quorum again, and pending barriers keep
/// waiting.
#[test]
fn a_read_barrier_is_retried_if_the_quorum_does_not_answer() {
    for (seed, silence_ms) in (0..).zip(SILENCES_MS.step_by(10)) {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            world.cut_off(leader);
            let reached = Arc::new(AtomicUsize::new(0));
            let asked = usize::try_from(silence_ms / 20).expect("a small number");
            for _ in 0..asked {
                let (ensemble, reached) = (world.member(leader), reached.clone());
                world.spawn(async move {
                    ensemble.read_barrier().await.expect("the silence is shorter than a lease");
                    reached.fetch_add(1, Relaxed);
                });
                world.sleep(Duration::from_millis(20)).await;
            }
            world.heal();
            let all = || reached.load(Relaxed) == asked;
            assert!(
                world.holds_within(Duration::from_secs(2), all).await,
                "LIVE: seed {seed}: {reached:?} of {asked} barriers were answered after a silence of {silence_ms} ms"
            );
        });
    }
}

/// Other members accept writes while the old leader is disconnected. It may still serve reads, but
/// it must not answer a `sync` that was sent after those writes.
#[test]
fn a_deposed_leader_answers_no_sync() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            world.cut_off(deposed);
            world.propose_and_wait((deposed + 1) % 3, create("/behind-its-back")).await;
            let (ensemble, answered) = (world.member(deposed), Arc::new(AtomicUsize::new(0)));
            let answers = answered.clone();
            world.spawn(async move {
                if ensemble.read_barrier().await.is_ok() {
                    answers.fetch_add(1, Relaxed);
                }
            });
            world.sleep(Duration::from_secs(3)).await;
            assert!(
                answered.load(Relaxed) == 0,
                "SEQ: seed {seed}: member {deposed} is alone and knows what is newest"
            );
        });
    }
}

/// The acknowledgements of two entries reach a deposed leader after a `sync`. The first one commits an entry, which
/// causes a new request. The second one must not count as the answer to that request.
#[test]
fn late_acknowledgements_confirm_no_sync() {
    for seed in 0..10 {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            let others = [(deposed + 1) % 3, (deposed + 2) % 3];
            world.network().cut(others.map(|other| (other, deposed)));
            for path in ["/first", "/second"] {
                world.propose(deposed, create(path));
                world.sleep(Duration::from_millis(10)).await;
            }
            world.cut_off(deposed);
            world.propose_and_wait(others[0], create("/newest")).await;
            let (ensemble, answered) = (world.member(deposed), Arc::new(AtomicUsize::new(0)));
            let answers = answered.clone();
            world.spawn(async move {
                answers.fetch_add(usize::from(ensemble.read_barrier().await.is_ok()), Relaxed);
            });
            world.sleep(Duration::from_millis(1)).await;
            world.heal();
            world.network().cut(others.map(|other| (deposed, other)));
            world.sleep(Duration::from_secs(3)).await;
            assert!(
                answered.load(Relaxed) == 0,
                "SEQ: seed {seed}: the deposed member {deposed} answered a sync"
            );
        });
    }
}

/// A leader is disconnected, and the client of a session continues on another member. The leader gets no report of this
/// activity, but without acknowledgements from a quorum it must not expire the session.
#[test]
fn a_leader_without_quorum_acknowledgements_expires_no_session() {
    const LIVELY: SessionId = SessionId(0x2222);
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let other = (leader + 1) % 3;
            let begin = Command::CreateSession { session: LIVELY, password: [2; 16], timeout_ms: 4_000 };
            world.propose_and_wait(other, begin).await;
            world.cut_off(leader);
            for ping in 0..30 {
                // Wait for twice the session timeout and the lease, then reconnect the leader.
                if ping == 25 {
                    world.heal();
                }
                world.touch(other, LIVELY);
                world.sleep(Duration::from_millis(500)).await;
            }
            world.wait_equal(DEADLINE).await;
            assert!(
                world.has_session(other, LIVELY),
                "SES: seed {seed}: a session ended that its client kept"
            );
        });
    }
}

/// A leader is disconnected just before a session's deadline, and its last check still proposes the expiry. The client
/// then continues with the next leader, which must not get that expiry when the former leader is back.
#[test]
fn the_expiry_of_a_deposed_leader_does_not_end_a_session_later() {
    const LATE: SessionId = SessionId(0x2222);
    // The session expires after its timeout, the lease of 1,333 ms, and up to two checks.
    for (seed, silence_ms) in (0..).zip((5_000..5_900).step_by(100)) {
        world::run(seed, move |world| async move {
            let deposed = world.start_with_session(3).await;
            let other = (deposed + 1) % 3;
            let begin = Command::CreateSession { session: LATE, password: [2; 16], timeout_ms: 4_000 };
            world.propose_and_wait(other, begin).await;
            world.sleep(Duration::from_millis(silence_ms)).await;
            world.cut_off(deposed);
            world.propose_and_wait(other, create("/of-the-successor")).await;
            if !world.has_session(other, LATE) {
                // The expiry was replicated before the leader was disconnected.
                assert!(silence_ms > 5_300, "seed {seed}: the session expired early");
                return;
            }
            for ping in 0..8 {
                if ping == 4 {
                    world.heal();
                }
                world.touch(other, LATE);
                world.sleep(Duration::from_millis(500)).await;
            }
            // This write is applied after all earlier commands of the same member.
            world.propose_and_wait(deposed, create("/of-the-deposed")).await;
            assert!(
                world.has_session(deposed, LATE),
                "SES: seed {seed}: a session ended that its client had resumed after {silence_ms} ms"
            );
        });
    }
}

/// A disconnected member stops serving when its lease ends. By then its sessions may have expired
/// or moved.
#[test]
fn a_partitioned_member_stops_serving_after_its_lease_expires() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            for member in [(leader + 1) % 3, leader] {
                world.cut_off(member);
                let serves = || world.serves(member);
                let ended = world.holds_within(Duration::from_secs(3), || !serves()).await;
                assert!(ended, "SES: seed {seed}: member {member} is alone and serves clients");
                world.heal();
                world.wait_all_serving(DEADLINE).await;
            }
        });
    }
}

/// A disk with an acknowledged write is lost and replaced by a blank one, while the only other disk
/// with that write is offline. The remaining disks must not form a majority.
#[test]
fn a_blank_disk_cannot_vote_in_place_of_a_lost_disk() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let (loses, lags) = ((leader + 1) % 3, (leader + 2) % 3);
            world.cut_off(lags);
            world.propose_and_wait(leader, create("/acknowledged")).await;
            world.end(leader, End::Kill).await;
            world.end(loses, End::PowerLoss).await;
            world.lose_disk(loses);
            world.boot(loses).await;
            world.heal();
            let leads = world.holds_within(Duration::from_secs(5), || world.leader().is_some()).await;
            assert!(
                !leads || world.exists(lags, "/acknowledged"),
                "DUR: seed {seed}: member {lags} leads by the vote of a blank disk, and lost a write"
            );
            world.boot(leader).await;
            world.wait_serving(lags, DEADLINE).await;
            assert!(world.exists(lags, "/acknowledged"), "DUR: seed {seed}: an acknowledged write is lost");
        });
    }
}

/// A leader has an entry that no other member has, and all members lose power. A member that has
/// lost its vote would vote twice in the same term, and the entries of two leaders of one term
/// cannot be distinguished.
#[test]
fn no_term_has_two_leaders_when_all_lost_their_power() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let first = world.start_with_session(3).await;
            let term = world.member(first).status().term;
            world.cut_off(first);
            world.propose(first, create("/of-the-first"));
            world.sleep(Duration::from_millis(20)).await;
            world.crash_all().await;
            let others = [(first + 1) % 3, (first + 2) % 3];
            for member in others {
                world.boot(member).await;
            }
            world.wait_all_serving(DEADLINE).await;
            world.propose_and_wait(others[0], create("/of-the-second")).await;
            assert!(
                world.member(others[0]).status().term > term,
                "EQ: seed {seed}: {term:?} has two leaders"
            );
            world.boot(first).await;
            world.heal();
            world.wait_all_serving(DEADLINE).await;
            let equal = || {
                let states = [0, 1, 2].map(|member| {
                    let ensemble = world.member(member);
                    let state = ensemble.state().read();
                    (state.applied(), state.digest())
                });
                states.iter().all(|state| *state == states[0])
            };
            assert!(world.holds_within(DEADLINE, equal).await, "EQ: seed {seed}: the members do not agree");
        });
    }
}

/// All members have started new segments of the log when they lose power.
#[test]
fn segments_of_the_log_survive_a_power_loss() {
    /// The size of each write. About thirty writes fill a segment.
    const BYTES: usize = 2_000;
    const WRITES: usize = 80;
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            world.start_with_session(3).await;
            for write in 0..WRITES {
                world
                    .propose_and_wait(write % 3, create_with(format!("/write-{write}"), vec![b'x'; BYTES]))
                    .await;
            }
            world.crash_all().await;
            world.restart_all().await;
            world.wait_all_serving(DEADLINE).await;
            for write in 0..WRITES {
                assert!(
                    world.exists(0, &format!("/write-{write}")),
                    "DUR: seed {seed}: write {write} is lost"
                );
            }
        });
    }
}

/// A client with many identities uses `auth` many times, so a short request expands to a long list on every member. The
/// proposing member does not check the list here, so apply must enforce the limit.
#[test]
fn the_acl_size_limit_is_enforced_on_every_member() {
    const PATH: &str = "/long-list";
    /// The first apply level that refuses long access control lists.
    const LIMITED: u32 = 2;
    let identities: Vec<Id> = (0..60).map(|user| Id::new("digest", format!("user-{user}:digest"))).collect();
    // The entries differ only in unused permission bits.
    let acl =
        (0..50).map(|number| Acl { perms: number << 5 | perms::ALL, id: Id::new("auth", "") }).collect();
    let write = WriteOp::Create { path: PATH.to_owned(), data: None, acl, flags: 0, with_stat: false };
    world::run(0, move |world| async move {
        let leader = world.start_with_session(3).await;
        let is_limited = || world.member(leader).state().read().apply_level() >= LIMITED;
        assert!(world.holds_within(DEADLINE, is_limited).await, "LIVE: the apply level does not rise");
        let mut command = commands::write(write);
        if let Command::Client { identities: of_client, .. } = &mut command {
            *of_client = identities;
        }
        world.propose_and_wait(leader, command).await;
        let acl = world.member(leader).state().read().get_acl(PATH, &[Id::new("super", "")]);
        let entries = acl.map_or(0, |(acl, _)| acl.len());
        assert!(entries <= ACL_MAX_ENTRIES, "COST: a list of 50 entries has {entries} where it is stored");
    });
}

#[test]
fn replays_to_random_zxids_equal_the_recorded_trees() {
    (0..6).for_each(crate::replay::run);
}
