//! Tests of create modes, ACLs, quotas, dry runs and long lists.

use std::env;

use anyhow::{Result, ensure};
use serde_json::json;
use zke_kit::ensemble::Ensemble;

use crate::zke::servers::zkd;
use crate::zke::shell::Shell;

/// The settings that [`run_all`] needs.
pub const SETTINGS: &str = "enforceQuota=true\nextendedTypesEnabled=true";

pub fn start(settings: &str) -> Result<(Ensemble, Shell)> {
    let mut servers = Ensemble::configure(&zkd()?, 1, settings, &env::temp_dir())?;
    servers.start_all()?;
    let shell = Shell::new("", &format!("--hosts {}", servers.hosts()))?;
    Ok((servers, shell))
}

/// Runs the jobs that have the same result with Apache ZooKeeper.
pub fn run_all(shell: &Shell) -> Result<()> {
    shell.follow(include_str!("jobs.txt"))?;
    shell.expect("zke create -pc /brief/box && zke create -s --ttl 1ms /brief/", &["/brief/0000000001"])?;
    obstacles_are_found_before_the_first_change(shell)
}

fn obstacles_are_found_before_the_first_change(shell: &Shell) -> Result<()> {
    let _owner = shell.start("owner", "create -p --ephemeral /t/owned")?;
    shell.eventually("cat owner", &["keeping /t/owned"])?;
    shell.expect("zke create -p /t/shut/a && zke acl set /t/shut world:anyone:r", &[])?;
    shell.expect("zke create /t/small && zke quota set /t/small --hard-count 2 --hard-bytes 3", &[])?;
    let state = || shell.json("zke tree /t");
    let before = state()?;
    let write = |nodes: &str| shell.write("t.yaml", &format!("root: /t\nnodes: [{{path: /t/a}}, {nodes}]"));
    let stops = |command: &str, parts: &[&str]| {
        let dry = shell.expect(&format!("zke {command} --dry-run"), parts)?;
        shell.expect(&format!("zke {command}"), parts)?;
        ensure!(state()? == before, "{dry}");
        Ok(())
    };
    for (nodes, parts) in [
        (
            &*format!("{{path: /t/b, data: {}}}", "x".repeat(1 << 20)),
            ["create /t/b:", "jute.maxbuffer", "[exit 5]"],
        ),
        ("{path: /t/b, acl: ['ip:nowhere:r']}", ["create /t/b:", "InvalidAcl", "[exit 1]"]),
        ("{path: /t, acl: ['auth::r']}", ["ACL of /t:", "InvalidAcl", "[exit 1]"]),
        ("{path: /t/b, acl: ['world:anyone:r']}, {path: /t/b/c}", ["create /t/b/c:", "NoAuth", "[exit 4]"]),
        (
            "{path: /t/shut, data: ''}, {path: /t/shut/0000000009}",
            ["counter of /t/shut:", "NoAuth", "[exit 4]"],
        ),
        ("{path: /t/shut, data: new}", ["write /t/shut:", "NoAuth", "[exit 4]"]),
        ("{path: /t/shut, data: ''}, {path: /t/shut/b}", ["create /t/shut/b:", "NoAuth", "[exit 4]"]),
    ] {
        write(nodes)?;
        stops("import t.yaml --overwrite", &parts)?;
    }
    write("{path: /t/b/c}")?;
    stops("import t.yaml --to /other", &["add the znode /t/b ", "[exit 1]"])?;
    stops("cp /t/small /t/owned/a/b", &["create /t/owned/a:", "is ephemeral", "[exit 7]"])?;
    stops("rm -r /t", &["delete /t/shut/a:", "[exit 4]"])?;
    stops("rm /t/shut/a", &["delete /t/shut/a:", "[exit 4]"])?;
    stops("acl set -r /t world:anyone:cdrwa", &["ACL of /t/shut:", "[exit 4]"])?;

    write("{path: /t/small, data: four}")?;
    shell.expect(
        "zke import t.yaml --overwrite --dry-run",
        &["write /t/small", "allows 3 bytes", "[exit 4]"],
    )?;
    write("{path: /t/b}")?;
    shell.expect(
        "zke import t.yaml --to /t/small --dry-run",
        &["/t/small/b", "allows 2 znodes", "[exit 4]"],
    )?;
    shell
        .expect("zke import t.yaml --to /t/new/deep --dry-run && zke rm /t/small --dry-run", &["2 znodes"])?;
    ensure!(state()? == before);
    Ok(())
}

#[test]
fn ordinary_jobs_finish_or_change_nothing() -> Result<()> {
    let (_servers, shell) = start(&format!("{SETTINGS}\nznode.container.checkIntervalMs=50"))?;
    run_all(&shell)?;
    shell.expect("zke import t.yaml --to /t/small", &["nothing was changed", "hard quota", "[exit 4]"])?;
    shell.expect("zke create --ephemeral --hold 1ms /brief/box/last", &[])?;
    shell.eventually("zke stat /brief", &["numChildren: 0"]).map(drop)
}

#[test]
fn a_dry_run_follows_the_settings_of_the_server() -> Result<()> {
    let (_servers, shell) = start("jute.maxbuffer=5000\nextendedTypesEnabled=false")?;
    shell.expect("zke create /a --ttl 1s", &["extendedTypesEnabled=true", "[exit 1]"])?;
    shell.expect("zke create /a && zke quota set /a --hard-count 1", &[])?;
    let write = |bytes| {
        shell.write("a.yaml", &format!("root: /a\nnodes: [{{path: /a/b, data: {}}}]", "x".repeat(bytes)))
    };
    write(4_950)?;
    shell.expect("zke import a.yaml --dry-run", &["/a/b: its request of 5001 bytes", "[exit 5]"])?;
    write(4_949)?;
    shell.expect("zke import a.yaml --dry-run && zke import a.yaml", &["warning: /a/b exceeds"]).map(drop)
}

/// The list is longer than a request may be. With `ZKE_FULL`, it also exceeds the limit for a first message, which
/// `zke-client` tests without a server.
#[test]
fn a_parent_with_many_long_names_is_listed_exported_and_deleted() -> Result<()> {
    let (count, length) = if env::var_os("ZKE_FULL").is_some() { (200_000, 400) } else { (600, 2_000) };
    let (_servers, shell) = start("")?;
    let nodes: Vec<_> =
        (0..count).map(|number| json!({"path": format!("/wide/{number:x<length$}")})).collect();
    shell.write("wide.json", &json!({"root": "/wide", "nodes": nodes}).to_string())?;
    shell.expect("zke import wide.json", &[])?;
    for command in ["ls", "tree", "export", "acl get -r"] {
        ensure!(
            shell.run(&format!("zke {command} /wide | grep -c xxx"))?.trim() == count.to_string(),
            "{command}"
        );
    }
    shell.expect("zke rm -r /wide", &[&format!("deleted {} znodes", count + 1)]).map(drop)
}
