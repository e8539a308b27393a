//! Damaged, lost and foreign disks.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use zke_kit::server::{self, SERVE_LIMIT, Server};

use crate::admin::figure;
use crate::scene::Scene;

/// The kinds of files that a member has, by the prefixes of their names.
const KINDS: [&str; 3] = ["log-", "snapshot-", "identity"];
/// The time for which a member that must not serve is observed.
const WATCHED: Duration = Duration::from_secs(2);
/// Time limit for a new member to get its vote. It votes after it was in sync for five seconds.
const VOTE_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The offset after which the first segment of a log may contain only preallocated zeros.
const WRITTEN_BYTES: u64 = 20_000;

/// T8: flips a bit. If the bit was in an unused part of the file, the member may serve, and the
/// checker must agree.
pub fn flips(scene: &mut Scene) -> Result<()> {
    make_snapshots(scene)?;
    for kind in KINDS {
        let member = scene.some_member()?;
        scene.inject(&format!("kill -9 of member {member}"), |scene| scene.ensemble[member].kill())?;
        let (file, offset) = flip(scene, member, kind)?;
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        scene.note(&format!("flipped a bit at byte {offset} of {name} of member {member}"));
        let said_before = scene.ensemble[member].log().len();
        scene.ensemble[member].launch()?;
        if ends_or_serves(scene, member)? == Start::Serves {
            scene.note("the member serves, so clients must not notice the damage");
            continue;
        }
        let said = scene.ensemble[member].log().split_off(said_before);
        ensure!(
            said.contains(&name) && said.contains("corrupt"),
            "member {member} ended, but its log does not say that {name} is corrupt"
        );
        replace(scene, member)?;
    }
    Ok(())
}

/// Makes every member take snapshots.
fn make_snapshots(scene: &Scene) -> Result<()> {
    let mut admin = scene.admin(scene.ensemble.leader()?)?;
    admin.use_entries(500)?;
    admin.close()
}

fn flip(scene: &mut Scene, member: usize, kind: &str) -> Result<(PathBuf, u64)> {
    let data = scene.ensemble[member].data().to_owned();
    let mut files: Vec<PathBuf> = fs::read_dir(&data)
        .context("look at a disk")?
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(kind)))
        .collect();
    files.sort_unstable();
    let file = files.choose(&mut scene.random).with_context(|| format!("a member has some {kind}"))?;
    let mut bytes = fs::read(file).context("read a file of a member")?;
    let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    let offset = scene.random.random_range(0..length.min(WRITTEN_BYTES));
    bytes[usize::try_from(offset)?] ^= 1 << scene.random.random_range(0..8);
    fs::write(file, bytes).context("damage a file")?;
    Ok((file.clone(), offset))
}

#[derive(Debug, PartialEq, Eq)]
enum Start {
    Serves,
    Ends,
}

fn ends_or_serves(scene: &mut Scene, member: usize) -> Result<Start> {
    let begun = Instant::now();
    loop {
        if let Some(status) = scene.ensemble[member].ended()? {
            ensure!(!status.success(), "member {member} ended without an error");
            return Ok(Start::Ends);
        }
        if scene.ensemble[member].mode().is_some() {
            return Ok(Start::Serves);
        }
        ensure!(begun.elapsed() < SERVE_LIMIT, "member {member} neither ends nor serves");
        sleep(POLL_INTERVAL);
    }
}

/// T19: starts a blank disk, which must not be accepted in place of the lost one. Waits until the
/// leader has added it as a new member, and kills another one.
pub fn lost_disk(scene: &mut Scene) -> Result<()> {
    let member = scene.some_member()?;
    scene.inject(&format!("member {member} and its disk are lost"), |scene| {
        scene.ensemble[member].kill()?;
        scene.ensemble[member].lose_disk(member + 1)?;
        scene.ensemble[member].launch()
    })?;
    expect_not_serving(scene, member)?;
    wait_for_vote(scene, member)?;
    let others = scene.ensemble.others(member);
    let other = *others.choose(&mut scene.random).context("there are others")?;
    scene.inject(&format!("kill -9 of member {other}"), |scene| scene.ensemble[other].kill())?;
    scene.pause_ms(500..1_500);
    scene.ensemble[other].start()
}

/// T9: starts a member on a blank disk, on a foreign one, and on its own again.
#[expect(clippy::disallowed_methods, reason = "a disk in a test is only set aside")]
pub fn wrong_disks(scene: &mut Scene) -> Result<()> {
    let member = scene.some_member()?;
    let foreign = foreign_disk(scene, member)?;
    scene.inject(&format!("kill -9 of member {member}"), |scene| scene.ensemble[member].kill())?;
    let data = scene.ensemble[member].data().to_owned();
    let kept = data.with_extension("kept");
    fs::rename(&data, &kept).context("set a disk aside")?;
    for (name, disk) in [("a blank", None), ("a foreign", Some(&foreign))] {
        scene.inject(&format!("{name} disk in member {member}"), |scene| {
            scene.ensemble[member].lose_disk(member + 1)?;
            if let Some(disk) = disk {
                copy(disk, &data)?;
            }
            scene.ensemble[member].launch()
        })?;
        expect_not_serving(scene, member)?;
        if scene.ensemble[member].is_running()? {
            scene.ensemble[member].kill()?;
        }
    }
    fs::remove_dir_all(&data).context("take a wrong disk away")?;
    fs::rename(&kept, &data).context("bring a disk back")?;
    scene.ensemble[member].start()
}

/// Creates the disk of another ensemble, by running a single server for a moment.
fn foreign_disk(scene: &Scene, member: usize) -> Result<PathBuf> {
    let folder = scene.ensemble[member].data().with_file_name("foreign");
    let mut stranger = Server::alone(server::zkd(scene.ensemble.program()), &folder, "")?;
    stranger.start()?;
    stranger.kill()?;
    Ok(folder)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    for entry in fs::read_dir(from).context("look at a disk")?.flatten() {
        if entry.file_type().context("look at a file")?.is_file() {
            fs::copy(entry.path(), to.join(entry.file_name())).context("copy a disk")?;
        }
    }
    Ok(())
}

/// Checks that the member does not serve. It may wait or end.
fn expect_not_serving(scene: &mut Scene, member: usize) -> Result<()> {
    let begun = Instant::now();
    while begun.elapsed() < WATCHED {
        if let Some(mode) = scene.ensemble[member].mode() {
            bail!("member {member} serves as {mode} from a disk that is not its own");
        }
        if let Some(status) = scene.ensemble[member].ended()? {
            scene.note(&format!("member {member} ended: {status}"));
            return Ok(());
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Whether the member votes and the change of the membership is complete. During the change, the
/// old members are needed too.
fn has_final_vote(scene: &Scene, member: usize) -> Result<bool> {
    let votes = matches!(scene.ensemble[member].mode().as_deref(), Some("follower" | "leader"));
    let leader = scene.ensemble.network.http_address(scene.ensemble.leader()?);
    Ok(votes && figure(leader, "zkd_voter_sets")? < 2.0)
}

/// Replaces a member like an administrator: removes the server, empties its directory, and adds it
/// as a new one.
fn replace(scene: &mut Scene, member: usize) -> Result<()> {
    let name = format!("replacement of member {member}");
    scene.inject(&name, |scene| {
        let leader = scene.ensemble.leader()?;
        let mut admin = scene.admin(leader)?;
        admin.reconfig(None, Some((member + 1).to_string()))?;
        admin.close()?;
        scene.ensemble[member].lose_disk(member + 1)?;
        scene.ensemble[member].launch()?;
        let mut admin = scene.admin(scene.ensemble.leader()?)?;
        admin.reconfig(Some(scene.ensemble.lines[member].clone()), None)?;
        admin.close()
    })?;
    wait_for_vote(scene, member)
}

fn wait_for_vote(scene: &mut Scene, member: usize) -> Result<()> {
    let begun = Instant::now();
    while !has_final_vote(scene, member)? {
        ensure!(begun.elapsed() < VOTE_LIMIT, "member {member} has a new disk, but got no vote");
        sleep(POLL_INTERVAL);
    }
    scene.note(&format!("member {member} votes again after {:.1} s", begun.elapsed().as_secs_f64()));
    Ok(())
}
