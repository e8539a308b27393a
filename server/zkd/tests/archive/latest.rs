//! `zkd latest` with the files that `zkd backup` writes.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::archive::program::{serve, text, turn, zkd};

#[test]
fn the_latest_backup_is_reported_only_without_a_doubt() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let (server, vault) = (serve(&temp.path().join("data")), temp.path().join("vault"));
    let latest = |volume| zkd(&["latest", text(&vault), "--volume", volume, "--ensemble", "shop/zk"]);
    let back_up = |name, namespace| {
        let (socket, spec) = (server.socket(), json!({"namespace": namespace, "name": "zk"}).to_string());
        zkd(&["backup", "--socket", text(&socket), "--name", name, "--to", text(&vault), "--spec", &spec])
            .succeeded()
    };
    let (volume, file) =
        (text(temp.path()), |artifact: &Value| vault.join(artifact["path"].as_str().unwrap()));
    latest(text(&vault)).failed("NotFound", "vault");
    assert_eq!(latest(volume).report["latest"], json!({"found": false}));

    // The manifests of 0.2.0 have no purpose.
    let safety = file(&back_up("back-safety-0a1b2c3d-4e5f6a7b", "shop")).with_extension("json");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&safety).unwrap()).unwrap();
    manifest.as_object_mut().unwrap().remove("purpose");
    fs::write(safety, manifest.to_string()).unwrap();
    latest(volume).failed("LatestUnclear", "it is a safety backup");

    let [_, newest, _] =
        [back_up("monday", "shop"), back_up("tuesday", "shop"), back_up("wednesday", "test")];
    assert_eq!(latest(volume).succeeded(), newest);
    fs::write(file(&newest), "cut").unwrap();
    latest(volume).failed("LatestUnclear", "monday.zks (the newest regular backup)");
}
