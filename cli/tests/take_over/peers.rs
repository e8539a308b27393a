//! Other versions of ZooKeeper, and its TLS and login between servers.

use std::fs;

use anyhow::Result;
use tempfile::TempDir;
use zke_e2e::pki::Pki;
use zke_kit::java::QUORUM_PEER;
use zke_kit::progress::Progress;
use zke_kit::zookeeper;

use crate::take_over::load::mixed;
use crate::take_over::scene::{Scene, java, take_over};

const JAAS: &str = r#"
QuorumServer { org.apache.zookeeper.server.auth.DigestLoginModule required user_peer="secret"; };
QuorumLearner { org.apache.zookeeper.server.auth.DigestLoginModule required username="peer" password="secret"; };"#;

fn complete(mut scene: Scene) -> Result<()> {
    scene.wait_for("phase", "Following")?;
    mixed(scene.old[0].address, 2_000);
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
    Pki::for_server(folder.path(), vec![[127, 0, 0, 1].into()])?;
    fs::write(
        file("keys.pem"),
        fs::read_to_string(file("server.key"))? + &fs::read_to_string(file("server.crt"))?,
    )?;
    fs::copy(file("ca.crt"), file("ca.pem"))?;
    fs::write(file("jaas"), JAAS)?;
    let stores = |prefix| {
        format!(
            "{prefix}.keyStore.location={}\n{prefix}.trustStore.location={}\n",
            file("keys.pem"),
            file("ca.pem")
        )
    };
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
