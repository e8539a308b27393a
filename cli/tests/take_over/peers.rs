//! Other versions of ZooKeeper, and its settings for ports, TLS, logins and the role of the leader.

use std::fs;
use std::path::Path;

use anyhow::Result;
use tempfile::TempDir;
use zke_e2e::pki::Pki;
use zke_kit::java::QUORUM_PEER;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;
use zke_kit::zookeeper;

use crate::take_over::load::mixed;
use crate::take_over::scene::{LIMIT, Scene, java, take_over};

const JAAS: &str = r#"
QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_peer="secret"; };
QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username="peer" password="secret"; };"#;

/// Writes a certificate for loopback. Returns a function that gives its settings a prefix.
fn key_stores(folder: &Path) -> Result<impl Fn(&str) -> String> {
    Pki::for_server(folder, vec![[127, 0, 0, 1].into()])?;
    let [keys, ca] = ["keys.pem", "ca.pem"].map(|name| folder.join(name).display().to_string());
    fs::write(
        &keys,
        fs::read_to_string(folder.join("server.key"))? + &fs::read_to_string(folder.join("server.crt"))?,
    )?;
    fs::copy(folder.join("ca.crt"), &ca)?;
    Ok(move |prefix: &str| format!("{prefix}.keyStore.location={keys}\n{prefix}.trustStore.location={ca}\n"))
}

fn complete(mut scene: Scene) -> Result<()> {
    scene.wait_for("phase", "Following")?;
    mixed(
        wait_for("a server", LIMIT, || Ok(scene.old.iter().find(|it| it.mode().is_some())))?.address,
        2_000,
    );
    scene.compare(0, "equal after each of")?;
    scene.expect(&take_over(""), 0, "has taken over")
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn versions_from_3_6_on_are_followed() -> Result<()> {
    let start = |version| {
        let (mut command, jars) = (
            java("e2e/java")?.command(QUORUM_PEER),
            zookeeper::fetch_version(version, &Progress::default())?,
        );
        command.iter_mut().nth_back(1).unwrap().insert_str(0, &format!("{}/*:", jars.display()));
        let mut scene = Scene::of(&command, "")?;
        assert!(scene.old[0].say("srvr").contains(version));
        mixed(scene.old[0].address, 100);
        scene.follow("").map(|()| scene)
    };
    start("3.5.10")?.wait_for("problem", "zkd import")?;
    ["3.6.4", "3.7.2", "3.8.4"].into_iter().try_for_each(|version| complete(start(version)?))
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn each_missing_part_of_tls_and_the_login_is_named() -> Result<()> {
    let folder = TempDir::new()?;
    let file = |name| folder.path().join(name).display().to_string();
    let stores = key_stores(folder.path())?;
    fs::write(file("jaas"), JAAS)?;
    let mut command = java("e2e/java")?.command(QUORUM_PEER);
    command.insert(1, format!("-Djava.security.auth.login.config={}", file("jaas")));
    let sasl = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"]
        .map(|key| format!("quorum.auth.{key}=true\n"))
        .concat();
    let mut scene = Scene::of(&command, &(stores("ssl.quorum") + &sasl + "sslQuorum=true\nfips-mode=false"))?;

    scene.follow("")?;
    scene.wait_for("problem", "sslQuorum")?;
    scene.follow(&stores("zke.follow.ssl"))?;
    scene.wait_for("problem", "requires a login")?;
    fs::write(file("password"), "wrong")?;
    scene.follow(&format!(
        "{}zke.follow.user=peer\nzke.follow.passwordPath={}",
        stores("zke.follow.ssl"),
        file("password")
    ))?;
    scene.wait_for("problem", "use those of the section QuorumLearner")?;
    fs::write(file("password"), "secret\r\n")?;
    complete(scene)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn a_leader_that_serves_no_clients_is_found_in_another_network() -> Result<()> {
    let mut command = java("e2e/java")?.command(QUORUM_PEER);
    command.insert(1, "-Dzookeeper.multiAddress.enabled=true".to_owned());
    let mut scene = Scene::stopped(&command, "leaderServes=no\nmultiAddress.reachabilityCheckEnabled=false")?;
    let moved =
        |line: &str| match line.strip_suffix(":participant").and_then(|line| line.split_once("=127.0.0.1")) {
            Some((name, ports)) => format!("{name}=127.0.0.2{ports}|127.0.0.3{ports}\n"),
            None => format!("{line}\n"),
        };
    for server in scene.old.iter_mut() {
        server.edit(|text| text.lines().map(moved).collect())?;
        server.launch()?;
    }
    wait_for("a follower", LIMIT, || Ok(scene.old.iter().find_map(|server| server.mode())))?;
    scene.follow("")?;
    complete(scene)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn servers_with_only_a_secure_client_port_are_followed() -> Result<()> {
    let folder = TempDir::new()?;
    let stores = key_stores(folder.path())?;
    let netty = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory";
    let mut scene = Scene::stopped(&java("e2e/java")?.command(QUORUM_PEER), &(stores("ssl") + netty))?;
    for server in scene.old.iter_mut() {
        server.edit(|text| text.replace("clientPort", "secureClientPort"))?;
        server.launch()?;
    }
    scene.follow(&scene.with_quorum_ports())?;
    scene.wait_for("phase", "Following")?;
    scene.follow(&(scene.with_quorum_ports() + &stores("zke.follow.ssl")))?;
    scene.wait_for("problem", "without its sslQuorum, remove zke.follow.ssl")?;
    // With the certificate for its own clients, zkd can ask for the quorum port.
    for (number, server) in (1..).zip(scene.new.iter_mut()) {
        server.kill()?;
        server.lose_disk(number)?;
    }
    scene.follow(&(stores("ssl") + "client.portUnification=true"))?;
    scene.wait_for("phase", "Following").map(drop)
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn a_take_over_is_refused_if_only_zookeeper_requires_a_login() -> Result<()> {
    let required = "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n";
    let mut scene = Scene::of(&java("e2e/java")?.command(QUORUM_PEER), required)?;
    scene.follow("")?;
    scene.wait_for("phase", "Following")?;
    scene.expect(&take_over(""), 7, "ZooKeeper refuses clients without a login")?;
    scene.follow(required)?;
    scene.wait_for("phase", "Following")?;
    scene.expect(&take_over(""), 0, "has taken over")
}
