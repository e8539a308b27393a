//! Scripts for the rules about old disks that random runs rarely need.

use std::time::Duration;

use zke_consensus::Options;
use zke_sim::World;
use zke_sim::commands::{create, create_with};
use zke_sim::world::{self, End};
use zke_storage::{Entry, Log, LogId, LogOptions, Payload, Vote};

use super::DEADLINE;

fn with_snapshots() -> Options {
    Options { snapshot_entries: Some(10), ..Options::default() }
}

fn with_short_logs() -> Options {
    Options { snapshot_log_bytes: Some(4 << 10), ..Options::default() }
}

/// Writes until a log of short segments is purged.
async fn outrun(world: &World, member: usize) {
    for write in 0..200 {
        world.propose_and_wait(member, create_with(format!("/missed-{write}"), vec![7; 100])).await;
    }
}

async fn lead(world: &World, member: usize) {
    while let Some(leader) = world.leader().filter(|leader| *leader != member) {
        let (from, to) = (world.member(leader), world.member(member).origin().member);
        let epoch = from.take_control().await.expect("it leads");
        from.transfer_leadership(epoch, from.status().term, Some(to)).await.expect("all have caught up");
    }
    world.propose_and_wait(member, create("/led")).await;
}

/// Members 1 and 2 serve from older disks, and 2 leads. Member 0 is stopped. It has lost writes and a later term, in which it
/// has followed 2.
async fn two_histories(world: &World) {
    world.note_histories();
    world.start_with_session(3).await;
    world.wait_equal(DEADLINE).await;
    let disks = [1, 2].map(|member| (member, world.copy_disk(member)));
    for leader in [0, 1, 2, 0, 1, 2] {
        lead(world, leader).await;
    }
    for write in 0..40 {
        world.propose_and_wait(0, create(format!("/lost-{write}"))).await;
    }
    for member in 0..3 {
        world.end(member, End::Stop).await;
    }
    for (member, disk) in disks {
        world.replace_disk(member, disk);
        world.boot(member).await;
    }
    world.wait_all_serving(DEADLINE).await;
    lead(world, 2).await;
    world.propose_and_wait(1, create("/after")).await;
}

fn reports_conflict(world: &World, member: usize) -> bool {
    world.member(member).status().history_conflict
}

#[test]
fn a_returning_member_gets_no_lease_from_its_former_leader() {
    for seed in 0..3 {
        world::run_with(seed, with_snapshots(), move |world| async move {
            two_histories(&world).await;
            world.boot(0).await;
            let is_shut_out = || {
                assert!(!world.serves(0), "EQ: seed {seed}: member 0 serves another tree than its leader");
                reports_conflict(&world, 0)
            };
            world.wait_until("member 0 reports its conflict", DEADLINE, is_shut_out).await;
        });
    }
}

/// Member 0 is elected, because its log has the later term. It must not isolate member 1.
#[test]
fn only_a_quorum_decides_between_two_histories() {
    world::run_with(1, with_snapshots(), |world| async move {
        two_histories(&world).await;
        world.end(2, End::Stop).await;
        world.boot(0).await;
        world
            .wait_until("member 1 reports the other history", DEADLINE, || reports_conflict(&world, 1))
            .await;
        world.sleep(Duration::from_secs(3)).await;
        for member in [0, 1] {
            let backup = world.member(member).capture().await;
            assert!(backup.is_ok(), "MODEL: member {member} makes no backup without a quorum");
        }
        world.boot(2).await;
        let continues = world.holds_within(DEADLINE, || world.serves(1) && world.serves(2)).await;
        assert!(continues, "MODEL: the majority with one history does not serve");
        world.wait_until("member 0 reports its conflict", DEADLINE, || reports_conflict(&world, 0)).await;
    });
}

/// A member returns with the same history, but with a vote from an election that the others have lost with their disks.
/// The leader has won it in a later term, or one of the other two in the leader's term.
#[test]
fn a_leader_steps_down_for_an_election_that_it_has_forgotten() {
    for (later_terms, after_leader) in [(0, 2), (0, 1), (5, 0)] {
        world::run(later_terms, move |world| async move {
            let first = world.start_with_session(3).await;
            let disks = [0, 1, 2].map(|member| world.copy_disk(member));
            world.member(first).hand_over().await.expect("the others have caught up");
            world.propose_and_wait(first, create("/second-term")).await;
            let leader = world.leader().expect("a write was committed");
            let returning = (leader + 1) % 3;
            let id = |member| world.member(member).origin().member;
            let winner = id((leader + after_leader) % 3).0;
            let term = world.member(leader).status().term.0 + later_terms;

            let options =
                LogOptions { segment_bytes: world::SEGMENT_BYTES, ..LogOptions::new(id(returning)) };
            let (mut log, _) = Log::open(disks[returning].clone(), options).expect("a copy opens");
            log.save_vote(Vote { term, member: Some(winner), committed: true });
            log.flush().expect("the disk works");
            world.end(returning, End::Kill).await;
            world.replace_disk(returning, disks[returning].kill());
            world.boot(returning).await;
            world.wait_serving(returning, DEADLINE).await;
            assert!(world.member(returning).status().term.0 > term, "MODEL: term {term} was used again");
        });
    }
}

/// A member hears of a commit, but gets no entries. Then the others are rolled back, and it is elected.
#[test]
fn a_leader_announces_only_commits_that_it_has() {
    for seed in 0..3 {
        world::run(seed, move |world| async move {
            let leader = world.start_with_session(3).await;
            let [behind, old] = [1, 2].map(|next| (leader + next) % 3);
            let disk = world.copy_disk(old);
            world.propose_and_wait(behind, create("/kept")).await;
            world.cut_off(behind);
            outrun(&world, leader).await;
            world.network().limit_frames(leader, 150);
            world.heal();
            world.sleep(Duration::from_secs(2)).await;
            assert!(!world.exists(behind, "/missed-199"), "the member has caught up");

            for member in [leader, old] {
                world.end(member, End::Kill).await;
            }
            world.set_flush_time_ms(behind, Some(100..101));
            world.replace_disk(old, disk);
            world.boot(old).await;
            let follows =
                world.holds_within(DEADLINE, || world.serves(old) && world.exists(old, "/kept")).await;
            assert!(follows && world.is_well(old), "MODEL: seed {seed}: the follower has failed");
        });
    }
}

/// A member has led a term whose first entry reached nobody. The next leader's snapshot ends in the term before.
#[test]
fn a_snapshot_replaces_entries_of_a_later_term() {
    world::run_with(1, with_short_logs(), |world| async move {
        world.set_segment_bytes(4 << 10);
        let leader = world.start_with_session(3).await;
        let [away, third] = [1, 2].map(|next| (leader + next) % 3);
        let id = world.member(away).origin().member;
        world.end(away, End::Stop).await;
        let disk = world.copy_disk(away);
        let options = LogOptions { segment_bytes: 4 << 10, ..LogOptions::new(id) };
        let (mut log, _) = Log::open(disk.clone(), options).expect("a copy opens");
        let last = log.reader().last().expect("the log has entries");
        let blank = LogId { term: last.term + 1, index: last.index + 1 };
        log.save_vote(Vote { term: blank.term, member: Some(id.0), committed: true });
        log.append(&[Entry { id: blank, payload: Payload::Blank }]);
        log.flush().expect("the disk works");

        outrun(&world, leader).await;
        // A snapshot that is still due would end in the next term.
        world.sleep(Duration::from_secs(5)).await;
        for member in [third, leader] {
            lead(&world, member).await;
        }
        world.replace_disk(away, disk.kill());
        world.boot(away).await;
        world.wait_serving(away, DEADLINE).await;
        assert!(world.has_installed_snapshot(away) && world.exists(away, "/missed-0"));
    });
}

/// A leader is killed before it has noted its writes. The others are rolled back, use its term again, and purge their logs.
/// The first leader returns in that term, or in a later one.
fn return_to_a_purged_term(is_later: bool) {
    for seed in 0..3 {
        world::run_with(seed, with_short_logs(), move |world| async move {
            world.set_segment_bytes(4 << 10);
            let first = world.start_with_session(3).await;
            let [rival, third] = [1, 2].map(|next| (first + next) % 3);
            world.wait_equal(DEADLINE).await;
            let disks = [first, third].map(|member| (member, world.copy_disk(member)));
            lead(&world, rival).await;
            let term = world.member(rival).status().term;
            for member in 0..3 {
                world.end(member, End::Kill).await;
            }
            for (member, disk) in disks {
                world.replace_disk(member, disk);
                world.boot(member).await;
            }
            world.wait_all_serving(DEADLINE).await;
            outrun(&world, first).await;
            let is_reused = world.member(first).status().term == term;
            if is_later {
                // A snapshot that is still due would end in the next term.
                world.sleep(Duration::from_secs(5)).await;
                lead(&world, if world.leader() == Some(first) { third } else { first }).await;
            }
            world.boot(rival).await;
            let is_kept = world.holds_within(DEADLINE, || reports_conflict(&world, rival)).await;
            assert!(is_kept || !is_reused, "DUR: seed {seed}: the returning leader has given up its writes");
        });
    }
}

#[test]
fn the_writes_of_a_second_leader_of_a_term_are_kept() {
    return_to_a_purged_term(false);
}

#[test]
fn the_writes_of_a_term_that_a_later_leader_has_purged_are_kept() {
    return_to_a_purged_term(true);
}
