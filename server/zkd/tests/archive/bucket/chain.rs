//! Faults of the log archive in SeaweedFS. Each must give the right tree or a clear error.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;
use zke_backups::log::LogStore;
use zke_kit::process::Running;
use zke_kit::program::Program;
use zke_kit::stores::Store;
use zke_test_client::raw::{self, Raw};

use super::access;
use super::proxy::{Message, Proxy};
use crate::archive::chain::scene::{Scene, Tree, signal, terminate};
use crate::archive::program::{run, text, turn};

fn scene(store: &Store, members: usize, settings: &str) -> Scene {
    let mut scene = Scene::new(members, settings);
    (scene.to, scene.variables) = (store.url("zk"), store.variables());
    scene
}

/// Writes in a chunk of its own.
fn archived(scene: &Scene, count: usize) -> Tree {
    let tree = scene.write(count);
    scene.wait_archived();
    tree
}

/// Starts a proxy with the rules of Object Lock. The store is down while the flag is set.
fn locked(store: &Store) -> (Proxy, Arc<AtomicBool>) {
    let (address, down) = (store.address, Arc::new(AtomicBool::new(false)));
    let is_down = down.clone();
    let proxy = Proxy::start(move |request| {
        Some(match request.head.to_lowercase() {
            _ if is_down.load(Ordering::SeqCst) => Message::answer(503, ""),
            head if head.starts_with("delete") => Message::answer(403, ""),
            head if head.starts_with("put") && !head.contains("x-amz-checksum-sha256:") => {
                Message::answer(400, "")
            }
            _ => request.send(address),
        })
    });
    (proxy, down)
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn one_chain_survives_a_killed_archiver_a_second_one_and_a_killed_member() {
    let (_turn, store) = (turn(), Store::s3().unwrap());
    let mut scene = scene(&store, 3, "");
    let killed = scene.start(&mut scene.archiver(3_600));
    let mut trees = vec![scene.write(20)];
    drop(killed);
    trees.push(scene.write(20));
    let both = [1, 2].map(|interval| scene.start(&mut scene.archiver(interval)));
    trees.extend([archived(&scene, 20), archived(&scene, 20)]);
    scene.members[0].kill().unwrap();
    scene.wait_archived();
    scene.members[2].wait_serving().unwrap();
    trees.push(archived(&scene, 20));
    both.into_iter().for_each(terminate);

    let chains = LogStore::open(&scene.to.parse().unwrap(), &access(&store)).unwrap().chains().unwrap();
    assert_eq!((chains.len(), scene.list(&[]).len()), (1, 1));
    assert!(
        chains[0].chunks.windows(2).any(|pair| pair[1].name.first < pair[0].name.end.next),
        "none overlap"
    );
    trees.iter().for_each(|tree| scene.expect(tree.zxid(), tree));
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn a_changed_or_missing_chunk_is_refused_and_followed_by_a_backup() {
    let (_turn, store) = (turn(), Store::s3().unwrap());
    let scene = scene(&store, 1, "");
    let archiver = scene.start(&mut scene.archiver(1));
    let [before, _, lost, after] = [(); 4].map(|()| archived(&scene, 5));
    terminate(archiver);
    let chain =
        LogStore::open(&scene.to.parse().unwrap(), &access(&store)).unwrap().chains().unwrap().remove(0);
    let chunk = chain.chunks.iter().find(|chunk| chunk.name.seal.unwrap().1 >= lost.zxid()).unwrap();
    let (key, copy) =
        (format!("/zk/{}", chunk.name.path(chain.ensemble, chain.id)), scene.temp.path().join("copy"));
    store.s3_request("GET", &key).arg("--output").arg(&copy).run().unwrap();
    let mut bytes = fs::read(&copy).unwrap();
    assert!(!String::from_utf8_lossy(&bytes).contains("confidential"));
    *bytes.iter_mut().nth_back(40).unwrap() ^= 1;
    fs::write(&copy, bytes).unwrap();
    store.s3_request("PUT", &key).arg("--upload-file").arg(&copy).run().unwrap();
    scene.replay(after.zxid(), &[]).failed("Corrupt", &key);
    scene.expect(before.zxid(), &before);

    store.s3_request("DELETE", &key).run().unwrap();
    for until in [after.zxid().to_string(), "latest".to_owned()] {
        scene.replay(until, &[]).failed("NotCovered", &chain.ensemble.to_string());
    }
    let _archiver = scene.start(&mut scene.archiver(1));
    assert!(scene.wait_archived().gap_reason.contains("missing"));
    scene.expect("latest", &archived(&scene, 5));
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn while_the_store_is_down_writes_continue_and_a_burst_is_kept_for_the_archiver() {
    let (_turn, store) = (turn(), Store::s3().unwrap());
    let mut scene = scene(&store, 1, "snapCount=100\nsnapSizeLimitInKb=4096\n");
    let (proxy, down) = locked(&store);
    let start = |scene: &Scene| scene.archiver(1).env("AWS_ENDPOINT_URL", &proxy.url).spawn().map(Running);
    // Without an archiver, this number of entries is purged, and so are more than two segments of the log.
    let burst = |scene: &Scene| {
        let tree = scene.write(1_300);
        let (mut client, _) = Raw::connect(scene.server().address);
        for _ in 0..140 {
            client.call(raw::set("/", &"x".repeat(1_000_000))).unwrap();
        }
        tree
    };
    let archiver = start(&scene).unwrap();
    scene.wait_archived();
    down.store(true, Ordering::SeqCst);
    scene.write(1);
    scene.wait_report("the problem", |report| report.problem_reason == "StoreUnreachable");
    let kept = burst(&scene);
    down.store(false, Ordering::SeqCst);
    let report = scene.wait_archived();
    assert_eq!(report.gap_from_ms, 0, "{report:?}");

    // Without its note, a member keeps nothing, as after an hour without an archiver.
    terminate(archiver);
    scene.members[0].kill().unwrap();
    fs::remove_file(scene.server().data().join("has-archiver")).unwrap();
    scene.members.start_all().unwrap();
    let lost = burst(&scene);
    let _archiver = start(&scene).unwrap();
    scene.wait_report("the wait for another archiver", |report| report.problem.contains("another archiver"));
    let report = scene.wait_archived();
    assert!(report.gap_from_ms > 0 && report.gap_reason.contains("purged"), "{report:?}");
    scene.expect("latest", &archived(&scene, 5));
    scene.expect(kept.zxid(), &kept);
    scene.replay(lost.zxid(), &[]).failed("NotCovered", &report.ensemble_id);
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn a_rollback_of_all_disks_begins_a_new_chain() {
    let (_turn, store) = (turn(), Store::s3().unwrap());
    let mut scene = scene(&store, 3, "");
    let copy_disks = |scene: &mut Scene, from: &str, to: &str| {
        scene.members.iter_mut().for_each(|member| member.kill().unwrap());
        for member in scene.members.iter() {
            let [from, to] = [from, to].map(|extension| member.data().with_extension(extension));
            Program::new("rm").arg("-rf").arg(&to).run().unwrap();
            Program::new("cp").args(["--archive", "--sparse=always"]).args([from, to]).run().unwrap();
        }
        scene.members.start_all().unwrap();
    };
    let archiver = scene.start(&mut scene.archiver(1));
    copy_disks(&mut scene, "", "old");
    // The new history is first longer than the archived one, and then shorter.
    for writes in [100, 1] {
        let undone = scene.write(10);
        let time = Program::new("date").arg("+%FT%T.%3N%:z").output().unwrap();
        scene.wait_archived();
        scene.write(1);
        let old = scene.wait_archived();
        signal(&archiver, Signal::STOP);
        copy_disks(&mut scene, "old", "");
        scene.write(writes);
        signal(&archiver, Signal::CONT);
        let new = scene.wait_archived();
        assert!(new.ensemble_id == old.ensemble_id && new.chain > old.chain, "{new:?}");
        assert!(new.gap_reason.contains("another history"), "{new:?}");
        scene.expect("latest", &archived(&scene, 5));
        scene.expect(time.trim(), &undone);
    }
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn the_archiver_follows_two_restores_and_each_log_is_deleted_with_its_backups() {
    let (_turn, store) = (turn(), Store::s3().unwrap());
    let mut scene = scene(&store, 1, "");
    let archiver = scene.start(&mut scene.archiver(1));
    let replayed = scene.replay(archived(&scene, 5).zxid(), &[]);
    let mut ends = vec![(scene.write(5), scene.wait_archived().ensemble_id)];
    for _ in 0..2 {
        scene.members[0].kill().unwrap();
        fs::remove_dir_all(scene.server().data()).unwrap();
        scene.restore(&replayed, &["--data-dir", text(scene.server().data())]);
        scene.members[0].start().unwrap();
        assert_eq!(scene.wait_archived().gap_from_ms, 0);
        ends.push((scene.write(5), scene.wait_archived().ensemble_id));
    }
    terminate(archiver);
    for ((tree, id), backup) in ends.iter().zip(scene.list(&[])) {
        assert_eq!(&scene.tree_of(&scene.replay("latest", &["--of", id])), tree);
        scene
            .zkd(&["prune", "--dir", &scene.to, backup["path"].as_str().unwrap()])
            .succeeded_without_artifact();
    }
    assert_eq!(store.s3_keys().unwrap(), [""; 0]);
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only stores"]
fn archivers_that_begin_together_and_locked_chunks_do_no_harm() {
    let (_turn, store) = (turn(), Store::s3().unwrap());
    let scene = scene(&store, 1, "");
    let both = [1, 2].map(|interval| Running(scene.archiver(interval).spawn().unwrap()));
    scene.wait_archived();
    let early = archived(&scene, 5);
    scene.expect(early.zxid(), &early);
    scene.back_up();
    let tree = archived(&scene, 5);
    both.into_iter().for_each(terminate);

    let address = store.address;
    let lock = Proxy::start(move |request| {
        let is_locked = request.head.starts_with("DELETE") && request.head.contains("zke-log");
        Some(if is_locked { Message::answer(403, "") } else { request.send(address) })
    });
    let prune = ["prune", "--dir", &scene.to, "--keep-last=1"];
    let refused = run(scene.command(&prune).env("AWS_ENDPOINT_URL", &lock.url));
    refused.succeeded_without_artifact();
    assert!(refused.stderr.contains("locked against deletion"), "{}", refused.stderr);
    assert!(scene.zkd(&prune).message().contains("chunks of the log"));
    scene.expect("latest", &tree);
    // The search for backups must also pass the log of a destination below the listed one.
    assert_eq!(scene.zkd(&["list", &store.url("")]).stdout.lines().count(), 1);
}

#[test]
#[ignore = "needs Azurite: cargo xtask test --only stores"]
fn the_log_is_archived_in_azure() {
    let (_turn, store) = (turn(), Store::azure().unwrap());
    let scene = scene(&store, 1, "");
    let _archiver = scene.start(&mut scene.archiver(1));
    scene.expect("latest", &archived(&scene, 5));
}
