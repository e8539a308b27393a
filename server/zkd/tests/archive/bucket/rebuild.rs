//! The survey predicts the results of `zkd latest` and `zkd replay`.

use std::fs;

use zke_kit::stores::Store;

use crate::archive::chain::scene::{Scene, terminate};
use crate::archive::encrypted::OTHER_KEY;
use crate::archive::program::{text, turn};

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn a_survey_says_what_a_rebuild_would_get_with_a_key() {
    let _turn = turn();
    let (store, mut scene) = (Store::s3().unwrap(), Scene::new(1, ""));
    (scene.to, scene.variables) = (store.url("zk"), store.variables());
    let rebuild = |key: &str| {
        let arguments =
            ["survey", &scene.to, "--of=apps/zk", "--until-ms=0", "--rebuild", "--rebuild-key-file", key];
        scene.zkd(&arguments).report["survey"]["rebuild"].take()
    };
    assert_eq!(rebuild("secret")["log"], "noBackup");

    let archiver = scene.start(scene.archiver(1).arg("--no-backup"));
    let socket = scene.server().socket();
    let mut backup = scene.command(&["backup", "--socket", text(&socket), "--name=n", "--to", &scene.to]);
    assert!(
        backup.arg("--backup-key-file=public").env("ZKD_BACKUP_OF", "apps/zk").status().unwrap().success()
    );
    scene.write(3);
    terminate(archiver);

    let (found, latest) = (rebuild("secret"), scene.zkd(&["latest", &scene.to, "--ensemble=apps/zk"]).report);
    assert_eq!(found["backup"]["restores"]["zxid"], latest["artifact"]["zxid"]);
    assert_eq!(found["log"]["restores"]["zxid"], scene.replay("latest", &[]).report["replay"]["zxid"]);
    assert_ne!(found["log"]["restores"]["zxid"], found["backup"]["restores"]["zxid"]);
    assert_eq!(found["log"]["restores"]["timeMs"].as_i64().unwrap(), latest["latest"]["logUntilMs"]);

    // No chunk has reached this backup yet.
    scene.write(1);
    let mut second = scene.command(&["backup", "--socket", text(&socket), "--name=m", "--to", &scene.to]);
    assert!(second.args(["--backup-key-file=public", "--of=apps/zk"]).status().unwrap().success());
    let early = rebuild("secret");
    assert_eq!(early["log"]["restores"]["zxid"], early["backup"]["restores"]["zxid"]);
    assert_eq!(early["log"]["restores"]["chain"], found["log"]["restores"]["chain"]);

    for (name, content) in [("other", OTHER_KEY), ("malformed", "key")] {
        fs::write(scene.temp.path().join(name), content).unwrap();
    }
    for key in ["other", "malformed", "public"] {
        let found = rebuild(key);
        assert_eq!(
            [&found["backup"]["fails"]["reason"], &found["log"]["fails"]["reason"]],
            ["WrongKey"; 2],
            "{key}"
        );
    }
}
