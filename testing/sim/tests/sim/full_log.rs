//! Random faults while writes fill the log several times per second. The logs of other random runs are never full.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zke_consensus::Options;
use zke_sim::World;
use zke_sim::commands::{create, create_with};
use zke_sim::nemesis::{self, Network, Plan};
use zke_sim::random::judged;

use crate::random::seeds;

const SEGMENT_BYTES: u64 = 16 << 10;
/// The log may use a quarter of the volume.
const VOLUME_BYTES: u64 = 32 * SEGMENT_BYTES;
const FAULTS_US: u64 = 6_000_000;
const DEADLINE: Duration = Duration::from_secs(30);

/// Sends writes that fill only the log, because their parent does not exist. Never returns.
async fn fill_logs(world: &World, random: &mut StdRng) {
    loop {
        for member in world.running().into_iter().filter(|member| world.is_well(*member)) {
            // A replaced disk has no limit yet.
            world.set_volume_bytes(member, VOLUME_BYTES);
            if world.member(member).status().outstanding_proposals < 2 {
                let data = vec![b'x'; random.random_range(0..SEGMENT_BYTES as usize / 2)];
                world.propose(member, create_with("/missing/node", data));
            }
        }
        world.sleep(Duration::from_millis(20)).await;
    }
}

async fn story(world: World) {
    let mut random = StdRng::seed_from_u64(world.seed());
    world.set_segment_bytes(SEGMENT_BYTES);
    world.start_with_session(if random.random_bool(0.75) { 3 } else { 5 }).await;
    world.running().into_iter().for_each(|member| world.set_volume_bytes(member, VOLUME_BYTES));
    // A member checks its volume twice a second.
    world.sleep(Duration::from_millis(1_100)).await;
    let plan = Plan {
        network: random.random_bool(0.6).then_some(Network::Variously),
        processes: random.random_bool(0.5),
        membership: random.random_bool(0.3),
        slow_disks: random.random_bool(0.7),
    };
    tokio::select! {
        biased;
        () = nemesis::inject_faults(world.clone(), plan, world.chronicle().now_us() + FAULTS_US) => {}
        () = fill_logs(&world, &mut random) => {}
    }
    let serves = || world.leader().is_some() && world.voters().into_iter().all(|voter| world.serves(voter));
    world.wait_until("all voters serve", DEADLINE, serves).await;
    let voters = world.voters();
    for voter in &voters {
        world.propose_and_wait(*voter, create(format!("/of-{voter}"))).await;
    }
    world.wait_equal_among(&voters, DEADLINE).await;
}

#[test]
fn no_seed_blocks_a_member_with_a_full_log() {
    for seed in seeds(12) {
        let outcome = judged(seed, Options::default(), story);
        assert!(outcome.findings.is_empty(), "{outcome}");
    }
}
