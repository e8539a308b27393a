//! Tests of the commands that write, list, read and restore backups without Kubernetes.

use std::fs;

use age::secrecy::ExposeSecret as _;
use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use zke_kit::ensemble::Ensemble;

use crate::zke::jobs::start;
use crate::zke::shell::Shell;

const TREE: &str = "root: /app\nnodes: [{path: /app}, {path: /app/text, data: héllo}, {path: /app/a}, \
    {path: /app/a/binary, dataBase64: AP8=}, {path: /app/a-b, acl: ['world:anyone:ra']}]";

/// Starts a server with [`TREE`]. The shell has an age key in the file `key`.
pub fn filled(setup: &str) -> Result<(Ensemble, Shell)> {
    let (servers, _) = start("")?;
    let shell = Shell::new(setup, &format!("--data-dir {}", servers[0].data().display()))?;
    shell.write("tree.yaml", TREE)?;
    shell.write("key", age::pq::Identity::generate().to_string().expose_secret())?;
    shell.expect("zke import tree.yaml", &[])?;
    Ok((servers, shell))
}

#[test]
fn a_backup_reads_like_the_live_tree_unless_it_is_damaged() -> Result<()> {
    let (mut servers, shell) = filled("")?;
    let _owner = shell.start("owner", "create --ephemeral /app/owned")?;
    shell.eventually("cat owner", &["keeping"])?;
    shell.expect("zke create -c /app/box && zke quota set /app/a --count 9 && zke set /app/a/more 1", &[])?;
    let commands = [
        "ls",
        "ls -lR /app",
        "get /app/text",
        "get /app/a/binary -o json",
        "get /zookeeper/quota/app/a/zookeeper_stats",
        "get /absent",
        "stat /app/a-b",
        "tree /app --depth 1",
        "tree -o json",
        "du /app",
        "export",
    ];
    let live = commands.map(|command| shell.run(&format!("zke {command}")));
    let file = shell.json("zke backup --to backups")?["file"].take();
    servers[0].kill()?;
    for (command, live) in commands.iter().zip(live) {
        assert_eq!(shell.run(&format!("zke {command} --backup {file}"))?, live?, "{command}");
    }
    let good = fs::read(shell.folder.path().join(file.as_str().context("find the file")?))?;
    let mut changed = good.clone();
    changed[good.len() / 2] ^= 1;
    for bad in [&changed[..], &good[..good.len() - 1], &[&good[..], b"x"].concat()] {
        fs::write(shell.folder.path().join("bad.zks"), bad)?;
        let output = shell.expect("zke get /app/text --backup bad.zks", &["bad.zks", "[exit 1]"])?;
        ensure!(!output.contains("héllo"));
    }
    Ok(())
}

#[test]
fn an_accident_is_found_and_undone_with_an_encrypted_backup() -> Result<()> {
    undo_an_accident("", "backups").map(drop)
}

fn undo_an_accident(setup: &str, to: &str) -> Result<Shell> {
    let (_servers, shell) = filled(setup)?;
    let older = shell.json(&format!("zke backup --name z --to {to}"))?["file"].take();
    // The report of zkd has no room for all these paths.
    let nodes: Vec<_> = (0..100).map(|number| json!({"path": format!("/wide/{number:x<100}")})).collect();
    shell.write("wide.json", &json!({"root": "/wide", "nodes": nodes}).to_string())?;
    shell.expect("zke import wide.json", &[])?;
    let newer = shell.json(&format!("zke backup --name a --to {to} --backup-key-file key"))?["file"].take();
    let listed = shell.json(&format!("zke backups {to}"))?;
    assert_eq!([&listed[0]["url"], &listed[1]["url"], &listed[2]], [&older, &newer, &json!(null)]);
    shell.expect(&format!("zke backups {to}"), &["TIME", " 0x", "a.zks.age"])?;
    shell.expect(&format!("zke ls --backup {newer}"), &["key", "[exit 4]"])?;
    shell
        .follow(&include_str!("backups.txt").replace("BACKUP", &format!("{newer} --backup-key-file key")))?;
    Ok(shell)
}

#[test]
fn the_latest_backup_is_restored_and_old_ones_are_pruned() -> Result<()> {
    let (_servers, shell) = filled("")?;
    shell.expect("zke backup --to b --name first --backup-key-file key", &[])?;
    shell.expect(
        "zke backup --to b --name second --no-wait --user a:b --store-ca-file /dev/null",
        &[
            "not encrypted, unlike first.zks.age",
            "--no-wait is ignored",
            "--user is ignored",
            "--store-ca-file is ignored",
        ],
    )?;
    ensure!(
        !shell.expect("zke create /app/new 1 && zke backup --to b --name third", &[])?.contains("warning")
    );
    // This is the name of a safety backup of 0.2.0.
    shell.expect("zke rm /app/new && zke backup --to b --name r-safety-0123abcd-4567cdef", &[])?;
    let listed = shell.json("zke backups b")?;
    assert_eq!(
        json!([listed[1]["znodes"], listed[2]["znodes"], listed[3]["purpose"]]),
        json!([10, 11, "Safety"])
    );
    shell.expect("zke restore b --path /app", &["add --latest", "[exit 2]"])?;
    let latest = "zke restore b --latest --path /app";
    shell.expect(
        &format!("{latest} --region x"),
        &["third.zks", "with 11 znodes", "1 znode created", "--region is ignored"],
    )?;
    shell.expect(&format!("{latest} --of a/zk"), &["third.zks", "[exit 1]"])?;

    shell.expect("zke prune b", &["--keep-last", "[exit 2]"])?;
    shell.expect("zke prune b --keep-last 1 --keep-within 1d", &["0 backups deleted, 4 kept"])?;
    shell.expect("zke prune b --keep-last 1 --dry-run", &["2 backups deleted, 2 kept (dry run"])?;
    shell.expect("zke prune b --keep-last 2", &["1 backup deleted, 3 kept"])?;
    ensure!(!shell.expect("ls b/*", &["second.zks"])?.contains("first"));
    shell.expect("zke restore b/*/second.zks --latest --path /app", &["one archive", "[exit 2]"])?;
    shell.expect("zke restore b --latest --dry-run", &["has no dry run", "[exit 2]"])?;
    shell.expect(
        "for file in b/*/third.zks; do printf rot 1<>$file; done; zke prune b --keep-last 1",
        &["its checksum differs", "0 backups deleted"],
    )?;

    shell.expect(
        "for file in b/*/third.zks; do echo >> $file; done; zke backups b",
        &["third.zks: it has", "second.zks"],
    )?;
    shell.expect(latest, &["third.zks", "second.zks", "[exit 1]"])?;
    shell.expect("zke prune b --keep-last 1", &["0 backups deleted"]).map(drop)
}

mod bucket {
    use zke_kit::stores::Store;

    use super::*;

    #[test]
    #[ignore = "needs SeaweedFS: cargo xtask test --all"]
    fn an_accident_is_found_and_undone_with_a_backup_in_s3() -> Result<()> {
        let store = Store::s3()?;
        let setup: String =
            store.variables().iter().map(|(name, value)| format!("export {name}='{value}';")).collect();
        let shell = undo_an_accident(&setup, &store.url("shop"))?;
        let list = format!("zke backups {} --endpoint {}", store.url("shop"), store.endpoint());
        shell.expect(&format!("export AWS_ENDPOINT_URL=wrong; {list}"), &["z.zks"])?;
        shell.expect(&format!("export AWS_SECRET_ACCESS_KEY=wrong; {list}"), &["[exit 4]"])?;
        shell.expect(
            &format!("{list}/backups || true"),
            &["warning: the endpoint contains the name of the bucket"],
        )?;
        shell.expect(
            &format!("zke prune {} --keep-last 1", store.url("shop")),
            &["1 backup deleted, 1 kept"],
        )?;
        ensure!(store.s3_keys()?.iter().all(|key| key.contains("a.zks.age")));
        Ok(())
    }
}
