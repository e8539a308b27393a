//! Volumes without space, because other files fill them or because they are small.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::RngExt as _;
use zke_check::event::Phase;
use zke_wire::ErrorCode;

use crate::scene::Scene;

/// The volume size: enough for a few log segments of 64 MiB, the spare segment, the reserved space, and the file that
/// fills the volume.
pub const VOLUME_MIB: u32 = 512;
/// Time limit for noticing a change. A member checks its volume twice a second and reports to the
/// leader at once.
const NOTICE_LIMIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A node that the load does not use.
const NODE: &str = "/zookeeper/full";
/// The number of deletes of a missing node. Each uses space in the log.
const DELETES: usize = 200;

/// Typical volume sizes for a small ensemble. The seed selects one; seed 1 selects the smallest.
pub const SMALL_VOLUMES_MIB: &[u32] = &[1_024, 64, 128, 256, 400];
/// The data written in one run, as a multiple of the volume's size.
const OVERWRITES: usize = 3;
/// Lengths of a node's data, from a small value to almost the maximum.
const VALUES_BYTES: [usize; 3] = [2_000, 100_000, 900_000];

/// T31, T32: writes several times the size of the members' volumes into one node. No write is
/// refused, even while a follower is stopped.
pub fn overwritten(scene: &mut Scene) -> Result<()> {
    let mib = scene.ensemble.volume_mib().context("members of this row have small volumes")?;
    let volume_bytes = usize::try_from(mib).context("a small number")? << 20;
    let bytes = VALUES_BYTES[scene.random.random_range(0..VALUES_BYTES.len())];
    let writes = volume_bytes / bytes;
    scene.note(&format!("{OVERWRITES} times {writes} writes of {bytes} bytes to volumes of {mib} MiB"));
    let stopped = (scene.ensemble.len() > 1).then(|| scene.any_follower()).transpose()?;
    let through = (0..scene.ensemble.len()).find(|member| Some(*member) != stopped).context("one runs")?;
    let overwrite = |scene: &mut Scene| {
        let mut admin = scene.admin(through)?;
        let created = admin.create(NODE)?;
        ensure!(created.is_none(), "a create was answered {created:?}");
        admin.overwrite(NODE, bytes, writes)?;
        let deleted = admin.delete(NODE)?;
        ensure!(deleted.is_none(), "a delete was answered {deleted:?}");
        scene.note("the written data has reached the size of the volume");
        admin.close()
    };
    for turn in 0..OVERWRITES {
        match stopped.filter(|_| turn == 1) {
            Some(member) => {
                scene.inject("a stopped follower", |scene| scene.ensemble[member].pause())?;
                let written = overwrite(scene);
                scene.repair("a stopped follower", |scene| scene.ensemble[member].resume())?;
                written?;
            }
            None => overwrite(scene)?,
        }
    }
    Ok(())
}

/// T7: fills the volume of one follower, which affects no client. Then fills the volumes of a majority: writes that
/// grow the tree are refused, all others succeed, and a member can start on its full disk. After space is freed, all
/// writes succeed.
pub fn volumes(scene: &mut Scene) -> Result<()> {
    let follower = scene.any_follower()?;
    let name = format!("no room on member {follower}");
    scene.inject(&name, |scene| fill(scene, follower))?;
    scene.pause_ms(500..2_000);
    scene.repair(&name, |scene| make_room(scene, follower))?;

    scene.record.fault("no room anywhere", Phase::Begin);
    let members = 0..scene.ensemble.len();
    members.clone().try_for_each(|member| fill(scene, member))?;
    wait_create(scene, Some(ErrorCode::QuotaExceeded))?;
    scene.note("writes that grow the tree are refused");
    let mut admin = scene.admin(follower)?;
    admin.use_zxids(DELETES)?;
    let refused = admin.create(NODE)?;
    ensure!(refused == Some(ErrorCode::QuotaExceeded), "a create on full volumes was answered {refused:?}");
    admin.close()?;
    scene.note("deletes succeed");
    let restarted = scene.some_member()?;
    scene.ensemble[restarted].kill()?;
    scene.ensemble[restarted].start().context("start on a full disk")?;
    scene.note(&format!("member {restarted} started on its full disk"));
    scene.pause_ms(500..3_000);
    scene.repair("no room anywhere", |scene| {
        members.clone().try_for_each(|member| make_room(scene, member))?;
        wait_create(scene, None)
    })
}

fn filler(scene: &Scene, member: usize) -> PathBuf {
    scene.ensemble[member].data().join("filler")
}

/// Fills a member's volume completely.
fn fill(scene: &Scene, member: usize) -> Result<()> {
    static STEP: [u8; 64 << 10] = [1; 64 << 10];
    let mut file = fs::File::create(filler(scene, member)).context("begin to fill a volume")?;
    let bound = usize::try_from(VOLUME_MIB).context("a small number")? << 20;
    for _ in 0..=bound / STEP.len() {
        match std::io::Write::write(&mut file, &STEP) {
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => return Ok(()),
            written => written.map(drop).context("fill a volume")?,
        }
    }
    anyhow::bail!("the disk of member {member} is not a volume of its own")
}

fn make_room(scene: &Scene, member: usize) -> Result<()> {
    fs::remove_file(filler(scene, member)).context("make room on a volume")
}

/// Waits until a create gets this result, and deletes the node if it was created.
fn wait_create(scene: &mut Scene, expected: Option<ErrorCode>) -> Result<()> {
    let begun = Instant::now();
    let member = scene.any_member();
    let mut admin = scene.admin(member)?;
    loop {
        let answered = admin.create(NODE)?;
        if answered.is_none() {
            let left = admin.delete(NODE)?;
            ensure!(left.is_none(), "a delete was answered {left:?}");
        }
        if answered == expected {
            return admin.close();
        }
        ensure!(begun.elapsed() < NOTICE_LIMIT, "a create is answered {answered:?} instead of {expected:?}");
        sleep(POLL_INTERVAL);
    }
}
