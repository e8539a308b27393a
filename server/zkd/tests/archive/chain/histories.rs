//! Wrong dates, rollbacks, new keys and repeated restores, with real processes. The simulation in `zke-backups` has their
//! combinations.

use std::fs;
use std::path::Path;

use serde_json::Value;
use zke_kit::program::Program;

use super::scene::{Scene, terminate};
use crate::archive::encrypted::OTHER_KEY;
use crate::archive::program::{serve, text, turn};

fn copy(from: &Path, to: &Path) {
    Program::new("rm").arg("-rf").arg(to).run().unwrap();
    Program::new("cp").args(["--archive", "--sparse=always"]).args([from, to]).run().unwrap();
}

fn prune(scene: &Scene) -> Vec<Value> {
    scene.zkd(&["prune", "--dir", &scene.to, "--keep-last=1"]).succeeded_without_artifact();
    scene.list(&[]).iter().map(|backup| backup["path"].clone()).collect()
}

#[test]
fn neither_a_wrong_date_nor_a_rollback_makes_an_old_backup_the_latest() {
    let _turn = turn();
    let mut scene = Scene::new(1, "");
    let (data, old) = (scene.server().data().to_owned(), scene.temp.path().join("old"));
    scene.members[0].kill().unwrap();
    copy(&data, &old);
    scene.members[0].start().unwrap();
    let archiver = scene.start(&mut scene.archiver(1));
    scene.write(3);
    let manifest =
        Path::new(&scene.to).join(scene.back_up()["path"].as_str().unwrap()).with_extension("json");
    let mut fields: Value = serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
    fields["createdMs"] = (fields["createdMs"].as_i64().unwrap() + 365 * 86_400_000).into();
    fs::write(manifest, fields.to_string()).unwrap();
    let lost = scene.write(3);
    terminate(archiver);
    scene.expect("latest", &lost);

    scene.members[0].kill().unwrap();
    copy(&old, &data);
    scene.members[0].start().unwrap();
    let present = scene.write(1);
    let newest = scene.back_up()["path"].clone();
    scene.expect("latest", &present);
    scene.expect(lost.zxid(), &lost);
    assert_eq!(prune(&scene), [newest]);
    scene.expect("latest", &present);
}

#[test]
fn a_copy_beside_its_original_is_not_the_latest_and_displaces_no_backup() {
    let _turn = turn();
    let mut original = Scene::new(1, "");
    original.variables.push(("ZKD_BACKUP_OF", "shop/zk".to_owned()));
    let (older, newer, data) = (original.back_up(), original.back_up(), original.temp.path().join("drill"));
    original.restore(&original.replay("latest", &[]), &["--data-dir", text(&data)]);
    let drill = serve(&data);
    let copied =
        original.zkd(&["backup", "--socket", text(&drill.socket()), "--name=drill", "--to", &original.to]);
    let paths = [older, newer, copied.succeeded()].map(|it| it["path"].as_str().unwrap().to_owned());
    // All three were made a minute ago.
    for path in &paths {
        let manifest = Path::new(&original.to).join(path).with_extension("json");
        let mut fields: Value = serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
        for name in ["serial", "after", "idBeganMs"] {
            let time = &mut fields["lineage"]["seen"][name];
            *time = (time.as_i64().unwrap() - 60_000).into();
        }
        fs::write(manifest, fields.to_string()).unwrap();
    }
    let latest = || original.zkd(&["latest", &original.to, "--ensemble=shop/zk"]);
    assert_eq!(latest().succeeded()["path"], paths[2]);

    let _archiver = original.start(original.archiver(1).arg("--no-backup"));
    for path in &paths[1..] {
        latest().failed("LatestUnclear", path);
        original.replay("latest", &[]).failed("LatestUnclear", path);
    }
    let survey = original.zkd(&["survey", &original.to, "--of=shop/zk", "--until-ms=0", "--rebuild"]);
    assert_eq!(survey.report["survey"]["rebuild"]["log"]["fails"]["reason"], "LatestUnclear");
    original.zkd(&["prune", "--dir", &original.to, "--keep-last=2"]).succeeded_without_artifact();
    assert_eq!(original.list(&[]).len(), 3);
    original.replay("latest", &["--of", &paths[2][..32]]).succeeded();

    let present = original.write(1);
    original.back_up();
    original.expect("latest", &present);
}

#[test]
fn after_a_change_of_the_key_the_new_one_alone_restores_the_present() {
    let _turn = turn();
    let scene = Scene::new(1, "");
    let archiver = scene.start(&mut scene.archiver(1));
    let (early, old) = (scene.write(2), scene.wait_archived());
    let [public, secret] = ["public", "secret"].map(|name| scene.temp.path().join(name));
    fs::write(public, OTHER_KEY).unwrap();
    scene.wait_report("a new chain", |report| report.chain > old.chain);
    assert_eq!(scene.wait_archived().gap_from_ms, 0);
    let present = scene.write(2);
    terminate(archiver);

    scene.expect(early.zxid(), &early);
    fs::write(&secret, OTHER_KEY).unwrap();
    scene.expect("latest", &present);
    assert_eq!(prune(&scene).len(), 1);
    scene.expect("latest", &present);
}

#[test]
fn a_restore_begins_above_the_epochs_of_the_destination_and_of_the_replaced_directory() {
    let _turn = turn();
    let scene = Scene::new(1, "");
    let first = format!("{}/{}", scene.to, scene.back_up()["path"].as_str().unwrap());
    let restore = |archive: &str, name: &str, more: &[&str]| {
        let data = scene.temp.path().join(name);
        scene.zkd(&[&["restore", archive, "--data-dir", text(&data)], more].concat()).succeeded();
        let server = serve(&data);
        let backup =
            ["backup", "--socket", &*server.socket().to_string_lossy(), "--name", name, "--to", &scene.to]
                .map(str::to_owned);
        let zxid = scene.zkd(&backup.each_ref().map(String::as_str)).succeeded()["zxid"].clone();
        u64::from_str_radix(&zxid.as_str().unwrap()[2..], 16).unwrap() >> 32
    };
    // No clock gives this epoch.
    let high = restore(&first, "zk-old.1", &["--epoch-above=600000000"]);
    assert!(restore(&first, "elsewhere", &[]) > high);
    let alone = scene.temp.path().join("alone.zks");
    fs::copy(&first, &alone).unwrap();
    assert!(restore(text(&alone), "zk", &[]) > high);
    // Without a trace, the clock has counted one epoch in ten minutes since 2026, and a double holds each zxid.
    let count = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().saturating_sub(1_767_225_600) / 600;
    assert!((65_536 + count..1 << 21).contains(&restore(text(&alone), "new", &[])));
}
