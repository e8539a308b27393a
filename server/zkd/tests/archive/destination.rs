//! The commands for a whole destination: `zkd list`, `zkd survey`, and `zkd prune` by age and count.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::archive::program::{serve, text, turn, zkd};

#[test]
fn flawed_files_are_reported_hide_no_backup_and_are_never_pruned() {
    let _turn = turn();
    let (data, volume) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let server = serve(data.path());
    let run = |line: &str| {
        let line = format!("{line} --volume DIR").replace("DIR", text(volume.path()));
        zkd(&Vec::from_iter(line.split_whitespace()))
    };
    let list = |folder: &str| -> Vec<Value> {
        let ended = run(&format!("list {folder}"));
        ended.succeeded_without_artifact();
        ended.stdout.lines().map(|line| line.parse().unwrap()).collect()
    };
    for name in
        ["old", "cut", "garbled", "bare", "gone", "linked", "before --purpose safety", "own-1a", "new"]
    {
        run(&format!("backup --socket {} --to DIR --of shop/zk --name {name}", text(&server.socket())))
            .succeeded();
    }
    let intact = list("DIR");
    let id = intact[0]["ensembleID"].as_str().unwrap();
    assert_eq!(
        json!([intact[6]["ensemble"], intact[6]["purpose"], intact[6]["artifact"]["znodes"]]),
        json!(["shop/zk", "Safety", 5])
    );
    assert!(list("DIR/not-created-yet").is_empty());

    let file = |name: &str| volume.path().join(id).join(name);
    ["cut.zks", "garbled.json"].iter().for_each(|name| fs::write(file(name), "x").unwrap());
    ["bare.json", "gone.zks", "linked.zks"].iter().for_each(|name| fs::remove_file(file(name)).unwrap());
    symlink(file("new.zks"), file("linked.zks")).unwrap();
    let flaws = Value::from_iter(list("DIR").iter().map(|listed| listed["flaw"]["kind"].clone()));
    assert_eq!(
        flaws,
        json!([null, "Damaged", "Damaged", "NoManifest", "Damaged", "Unreadable", null, null, null])
    );

    let times = format!("--began-ms {} --until-ms {}", intact[1]["createdMs"], intact[7]["createdMs"]);
    let found = run(&format!("survey DIR --of shop/zk --managed 1a,2b {times}")).report["survey"].take();
    let found = ["unmanaged", "unreadable", "earlier", "newestEarlier"].map(|field| found[field].clone());
    assert_eq!(json!(found), json!([7, 5, 1, format!("{id}/old.zks")]));

    assert_eq!(run("prune --dir DIR --keep-last 2 --dry-run").stdout, format!("{id}/old.zks\n"));
    assert_eq!(
        run("prune --dir DIR --keep-last 2 --keep-within 1h").message(),
        "deleted 0 archives; 0 did not exist"
    );
    run("prune --dir DIR --include-protected").failed("InvalidRequest", "--keep-last");
    assert_eq!(list("DIR").len(), 9);
    run("prune --dir DIR --keep-last 2").succeeded_without_artifact();
    assert_eq!((list("DIR").len(), file("old.zks").exists()), (8, false));

    let mut rotten = fs::read(file("new.zks")).unwrap();
    *rotten.last_mut().unwrap() ^= 1;
    fs::write(file("new.zks"), rotten).unwrap();
    assert_eq!(list("--check-newest DIR")[7]["flaw"]["kind"], "Damaged");
    run("prune --dir DIR --keep-last 1").succeeded_without_artifact();
    assert!(file("own-1a.zks").exists());
}

#[test]
fn a_comment_or_a_remote_path_does_not_become_a_local_folder() {
    let dir = TempDir::new().unwrap();
    let noted = format!("{}/backups # note", text(dir.path()));
    for (to, advice) in [
        (&*noted, "a comment"),
        ("s3://bucket/a #b", "a comment"),
        ("user@nas:/dir", "mount"),
        ("nas:/dir", "mount"),
    ] {
        zkd(&["backup", "--socket", "none", "--name", "a", "--to", to]).failed("InvalidRequest", advice);
        zkd(&["archive-log", "--socket", "none", "--to", to]).failed("InvalidRequest", advice);
    }
    for to in ["./nas:/dir", "/mnt/user@nas:/dir", "at-12:30/dir", "/backups/run#2"] {
        to.parse::<zke_backups::Location>().unwrap().expect_destination().unwrap();
    }
}
