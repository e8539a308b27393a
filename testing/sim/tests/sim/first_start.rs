//! Tests the first start of an ensemble whose servers are in a file: in any order, and with some of them missing.

use std::collections::BTreeSet;
use std::time::Duration;

use zke_sim::world::{PATIENCE, listing};
use zke_sim::{World, world};
use zke_tree::{Command, EnsembleId};

const MEMBERS: usize = 5;
/// Time limit for an election, and for members that join later.
const DEADLINE: Duration = Duration::from_secs(30);

fn ensembles(world: &World) -> BTreeSet<EnsembleId> {
    let running = world.running().into_iter();
    running.filter_map(|member| world.member(member).status().identity.ensemble).collect()
}

pub async fn start(world: &World, member: usize) {
    world.boot(member).await;
    world.found(member);
}

/// Members 0, 2 and 3 can reach each other, and so can 1, 2 and 4. Each group is a majority, and only member 2 is in
/// both.
#[test]
fn two_overlapping_majorities_create_only_one_ensemble() {
    for seed in 0..3 {
        world::run_with(seed, listing(MEMBERS), move |world: World| async move {
            world.add_founders(MEMBERS);
            let ways = [0, 3].into_iter().flat_map(|one| [1, 4].map(|other| [(one, other), (other, one)]));
            world.network().cut(ways.flatten());
            let first = usize::try_from(seed).expect("a small number");
            for turn in 0..MEMBERS {
                start(&world, (first + turn * (1 + first % 4)) % MEMBERS).await;
                world.sleep(Duration::from_millis(seed * 97 % 700)).await;
            }
            // Stop at any moment while the members agree on the first ensemble.
            world.sleep(PATIENCE - Duration::from_millis(seed * 211 % 3_000)).await;
            let loses_power = (first * 3 + 2) % MEMBERS;
            world.crash(loses_power).await;
            world.found(loses_power);
            world.sleep(PATIENCE).await;
            let founded = ensembles(&world);
            assert!(founded.len() <= 1, "seed {seed}: there are {founded:?}");
            world.heal();
            world.wait_all_serving(DEADLINE).await;
            assert_eq!(ensembles(&world).len(), 1, "seed {seed}");
        });
    }
}

#[test]
fn a_majority_waits_for_the_other_members_and_then_starts_without_them() {
    world::run_with(3, listing(MEMBERS), |world: World| async move {
        world.add_founders(MEMBERS);
        for member in [4, 1] {
            start(&world, member).await;
        }
        world.sleep(PATIENCE * 2).await;
        assert!(ensembles(&world).is_empty(), "two of five are no majority");
        start(&world, 2).await;
        world.sleep(PATIENCE / 2).await;
        assert!(ensembles(&world).is_empty(), "others may be late");
        world.wait_all_serving(PATIENCE).await;
        for member in [0, 3] {
            start(&world, member).await;
        }
        world.wait_all_serving(DEADLINE).await;
        assert_eq!(ensembles(&world).len(), 1);
    });
}

/// A leader can fail after it has retired a member and before it has removed it. If the configuration lists that server
/// again, only the removal allows it to join.
#[test]
fn a_retired_learner_is_removed_although_the_configuration_lists_its_server() {
    world::run_with(4, listing(MEMBERS), |world: World| async move {
        world.start_members(MEMBERS).await;
        world.wait_all_serving(DEADLINE).await;
        let leader = world.leader().expect("the members serve");
        let (admin, member) = (world.member(leader), world.member((leader + 1) % MEMBERS).origin().member);
        let control_epoch = admin.take_control().await.expect("it leads");
        let status = admin.status();
        let others = status.voter_sets[0].iter().copied().filter(|id| *id != member).collect();
        let changed = admin.change_voters(control_epoch, status.config_index, others, BTreeSet::new()).await;
        changed.expect("all agree");
        world.propose_and_wait(leader, Command::RetireMember { control_epoch, member }).await;
        let is_removed = || !admin.status().members.contains_key(&member);
        world.wait_until("the retired member is removed", DEADLINE, is_removed).await;
    });
}
