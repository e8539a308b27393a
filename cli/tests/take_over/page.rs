//! The normal move, and the way back.

use anyhow::{Result, ensure};
use zke_kit::document::commands;
use zke_kit::java::QUORUM_PEER;
use zke_kit::ports::free_ports;
use zke_kit::server::Server;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{Raw, create, data_of, get, same_session};
use zke_wire::ErrorCode;

use crate::take_over::load::{mixed, session};
use crate::take_over::scene::{LIMIT, PAGE, Scene, java, take_over};

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only clients"]
fn the_checklist_moves_nodes_and_sessions_and_an_export_leads_back() -> Result<()> {
    let mut scene = Scene::following()?;
    let http = free_ports(1)?[0];
    scene.new[0].kill()?;
    scene.new[0].edit(|text| {
        format!("{text}admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={http}\n")
    })?;
    scene.new[0].launch()?;
    scene.compare(0, "no difference")?;
    mixed(scene.old[0].address, 1_000);
    let (mut client, granted) = session(scene.old[1].address);
    client.call(create("/held", "old", 1)).unwrap();
    let held = data_of(client.call(get("/held")));
    let [status, compare, _, rehearsal, last] = &commands(PAGE)[..] else {
        panic!("the page has other commands")
    };
    wait_for("members without lag", LIMIT, || scene.expect(status, 0, "Following, lag").map(Some))?;
    let metrics = Server::new(Vec::new(), &scene.file("http"), ([127, 0, 0, 1], http).into())
        .say("GET /metrics HTTP/1.0\r\n\r\n");
    ensure!(metrics.contains("\nzkd_follow_active 1"), "the alerts need this metric: {metrics}");
    scene.expect(compare, 0, "equal after each of")?;
    scene.expect(rehearsal, 0, "nothing was stopped")?;
    client.call(create("/last", "old", 0)).unwrap();
    scene.expect(last, 0, "zkd has taken over at")?;

    scene.new.wait_serving()?;
    let mut client = Raw::dial(scene.new[2].address);
    ensure!(client.ask_session(&same_session(&granted)).session_id == granted.session_id);
    ensure!(data_of(client.call(get("/held"))) == held && client.call(get("/last")).is_ok());
    client.call(create("/kept", "new", 0)).unwrap();
    ensure!(data_of(client.call(get("/kept"))).1.czxid.epoch() > held.1.czxid.epoch() + 100);
    session(scene.new[0].address).0.call(create("/ended", "new", 1)).unwrap();
    scene.expect(last, 0, "already")?;
    scene.expect(&take_over("--abort"), 7, "nothing was started")?;
    scene.old[0].launch()?;
    scene.wait_for("problem", &format!("runs again at {}", scene.old[0].address))?;
    scene.follow("zke.follow=")?;
    scene.new.wait_serving()?;
    scene.wait_for("problem", "null")?;

    scene.new.iter_mut().rev().try_for_each(Server::shut_down)?;
    scene.expect("zkd export --data-dir /var/lib/zkd --to back --accept-missing-writes", 0, "")?;
    let mut back = Server::alone(
        java("e2e/java")?.command(QUORUM_PEER),
        &scene.file("back"),
        "extendedTypesEnabled=true",
    )?;
    back.start()?;
    let mut client = Raw::dial(back.address);
    ensure!(client.ask_session(&same_session(&granted)).session_id == granted.session_id);
    ensure!(
        ["/held", "/kept", "/ended"].map(|path| client.call(get(path)).err())
            == [None, None, Some(ErrorCode::NoNode)]
    );
    Ok(())
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only clients"]
fn a_first_trial_with_one_new_server_gets_advice_for_its_mistakes() -> Result<()> {
    let mut scene = Scene::with("")?;
    scene.new.servers.truncate(1);
    scene.new.lines.clear();
    // Otherwise zkd itself would be ZooKeeper's first client, when it asks whether a login is required.
    let logins = "enforce.auth.enabled=true\nenforce.auth.schemes=digest";
    scene.follow(&format!("{logins}\nzke.follow={}", scene.old[scene.old.leader()?].address))?;
    scene.wait_for("warnings", "ZooKeeper has 3 servers")?;
    scene.expect(&take_over("--accept-warnings"), 1, "follows only 1")?;
    scene.follow(logins)?;
    scene.wait_for("warnings", "[]")?;
    scene.expect(&take_over(""), 1, "connect a client to it once")?;
    mixed(scene.old[0].address, 1);
    scene.expect(&take_over(""), 0, "zkd has taken over at")?;
    scene.new.wait_serving().map(drop)
}
