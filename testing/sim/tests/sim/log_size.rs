//! The size of the log stays bounded, even if single entries are large.

use std::time::Duration;

use bytes::Bytes;
use zke_consensus::Options;
use zke_sim::{commands, world};
use zke_tree::WriteOp;

const DEADLINE: Duration = Duration::from_secs(60);
const LOG_BYTES: u64 = 256 << 10;
const WRITES: usize = 250;
const NODE_BYTES: usize = 8 << 10;
/// The limit for the used space. It covers a log of `LOG_BYTES`, half of that after the snapshot, the growth between
/// several checks, and the log's spare segment and reserved space.
const USED_MAX: u64 = 3 * LOG_BYTES;

#[test]
fn the_size_of_the_log_is_bounded_for_entries_of_any_size() {
    for seed in 0..2 {
        // With these limits on the number of entries alone, no snapshot would be taken and nothing
        // would be purged.
        let options = Options {
            snapshot_entries: Some(1_000_000),
            keep_entries: 1_000_000,
            snapshot_log_bytes: Some(LOG_BYTES),
            ..Options::default()
        };
        world::run_with(seed, options, move |world| async move {
            world.start_with_session(3).await;
            for write in 0..WRITES {
                let data = Some(Bytes::from(vec![write as u8; NODE_BYTES]));
                let op = WriteOp::SetData { path: "/zookeeper/quota".to_owned(), data, version: -1 };
                world.propose_and_wait(write % 3, commands::write(op)).await;
                world.sleep(Duration::from_millis(50)).await;
                for member in 0..3 {
                    let used = world.used_bytes(member);
                    assert!(
                        used < USED_MAX,
                        "seed {seed}: {used} bytes of member {member} after {write} writes"
                    );
                }
            }
            // The remaining log is enough for a restart.
            world.restart_all().await;
            world.wait_equal(DEADLINE).await;
        });
    }
}

#[test]
fn a_long_log_gets_its_snapshot_within_a_second_after_the_last_write() {
    world::run(0, |world| async move {
        let member = world.start_with_session(1).await;
        let has_snapshot = || world.files(member).iter().any(|file| file.starts_with("snapshot-"));
        // Write a little more than 32 MiB. From that log size on, an idle member takes a snapshot early.
        for _ in 0..70 {
            let data = Some(Bytes::from(vec![7; 512 << 10]));
            let op = WriteOp::SetData { path: "/zookeeper/quota".to_owned(), data, version: -1 };
            world.propose_and_wait(member, commands::write(op)).await;
        }
        assert!(!has_snapshot());
        assert!(world.holds_within(Duration::from_secs(1), has_snapshot).await);
    });
}
