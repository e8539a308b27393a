//! Tests that the pages state true facts, and that a reader can find them.

use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{create, data_of, get};

use crate::console::scene::{Scene, fill};
use crate::console::web::between;

#[test]
fn a_lost_leader_has_no_lag_and_a_survivor_neither_leads_nor_saves() {
    // The survivor becomes read-only when its lease ends, after a third of `minSessionTimeout`.
    let mut scene = Scene::start(3, "zke.console=write\nreadonlymode.enabled=true\nminSessionTimeout=15000");
    let lost = scene.servers.leader().unwrap();
    scene.client(lost, "al:pass").call(create("/a", "", 0)).unwrap();
    scene.servers[lost].kill().unwrap();
    let leader = scene.servers.leader().unwrap();
    let web = scene.web(leader);
    let page_with = |address: &str, text: &str| {
        wait_until(text, SERVE_LIMIT, || web.get(address).body.contains(text)).unwrap();
        web.get(address)
    };
    page_with("/console", "2 of 3 members in sync").has(r#"no answer</span></td><td class="number">–<"#);

    scene.servers[3 - lost - leader].kill().unwrap();
    page_with("/console", "No quorum").lacks("in sync").lacks("<td>leader");
    page_with("/console/tree", "This member has no quorum");
    let refusal = web.post("/console/tree/edit", "path=/&data=typed");
    refusal.is(503).has("Nothing was changed").has("typed</textarea>");
}

#[test]
fn the_holder_of_a_lock_is_first_and_its_session_can_be_found() {
    let scene = Scene::start(1, "");
    let web = scene.web(0).logged_in("digest", "super", "secret");
    let [mut holder, mut waiter] = ["al:pass", "bo:pass"].map(|user| scene.client(0, user));
    holder.call(create("/lock", "", 0)).unwrap();
    holder.call(create("/lock/ff__lock__", "", 3)).unwrap();
    waiter.call(create("/lock/aa__lock__", "", 3)).unwrap();
    let path = "/lock/ff__lock__0000000000";
    assert_eq!(between(&web.get("/console/tree?path=/lock").body, "?path=/lock/", "_"), "ff");
    let id = data_of(holder.call(get(path))).1.ephemeral_owner;
    for filter in [path, &id.to_string()] {
        web.get(&format!("/console/sessions?filter={filter}")).has("digest:al").lacks("digest:bo");
    }
    let watchers = web.get(&format!("/console/tree?path={path}")).link("Watchers").unwrap();
    web.get(&watchers).has("No session was found");
}

#[test]
fn sizes_and_names_are_exact_and_the_filter_ignores_case() {
    let scene = Scene::start(1, "");
    let (web, mut client) = (scene.web(0), scene.client(0, "al:pass"));
    client.call(create("/設定", &"x".repeat(1_025), 0)).unwrap();
    let name = "%E8%A8%AD%E5%AE%9A";
    web.get(&format!("/console/tree?path=/{name}")).has("1,025 bytes");
    web.get(&format!("/console/tree/download?path=/{name}")).has(&format!("filename*=UTF-8''{name}"));
    fill(&mut client, "/queue", 1, 0);
    web.get("/console/tree?path=/queue&filter=ITEM-000777").has("item-000777").lacks("item-000778");
}
