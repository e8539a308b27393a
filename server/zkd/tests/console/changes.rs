//! The limits of changes and searches.

use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{create, delete, get, set};
use zke_wire::{Acl, ErrorCode, Id, Request, perms};

use crate::console::scene::{Scene, fill, protected};

#[test]
fn a_deletion_takes_exactly_the_confirmed_nodes_or_none() {
    let scene = Scene::start(1, "zke.console=write\naudit.enable=true");
    let (web, mut client) = (scene.web(0).logged_in("digest", "bo", "pass"), scene.client(0, "al:pass"));
    let page = "/console/tree/delete?path=/a";
    let form = |name| format!("path=/a&name={name}&seen={}", web.get(page).field("seen"));
    client.call(create("/long", "", 0)).unwrap();
    client.call(create(&format!("/long/{}", "x".repeat(4_096)), "", 0)).unwrap();
    web.get("/console/tree/delete?path=/long").is(400).has("a path is longer");
    fill(&mut client, "/a", 1, 0);
    web.get(page).is(400).has("Cannot delete 1,001 nodes");
    client.call(delete("/a/item-000000")).unwrap();
    web.post(page, &form("b")).is(400);
    let stale = form("a");
    client.call(set("/a/item-000500", "new")).unwrap();
    web.post(page, &stale).is(409);
    web.post("/console/tree/acl", "path=/&version=0&acl=world:anyone:ra").is(303);
    web.post(page, &form("a")).is(403);
    client.call(get("/a/item-000999")).unwrap();
    web.post("/console/tree/acl", "path=/&version=1&acl=world:anyone:rd").is(303);
    web.post(page, &form("a")).is(303);
    assert_eq!(client.call(Request::Exists { path: "/a".to_owned(), watch: false }), Err(ErrorCode::NoNode));
    let is_audited = |line: &str| line.contains("operation=setAcl") && line.contains("bo");
    wait_until("the audit log", SERVE_LIMIT, || scene.servers[0].log().lines().any(is_audited)).unwrap();
    assert!(scene.servers[0].say("mntr").contains("zk_global_sessions\t1\n"), "a session was left open");
}

#[test]
fn large_data_is_cut_and_searched_page_by_page() {
    let scene = Scene::start(1, "zke.console=write");
    let (web, mut client) = (scene.web(0), scene.client(0, "al:pass"));
    let data = "x".repeat(1_000_000) + "needle";
    for number in 10..25 {
        client.call(create(&format!("/{number}"), &data, 0)).unwrap();
    }
    web.get("/console/tree?path=/10").has("first 64.0 KiB").lacks("needle");
    assert!(web.get("/console/tree/download?path=/10").has("application/octet-stream").body == data);
    let form = |path: &str| {
        let page = web.get(&format!("/console/tree/edit?path={path}"));
        format!("path={path}&seen={}&data={data}", page.field("seen"))
    };
    let stale = form("/10");
    client.call(delete("/10")).unwrap();
    client.call(create("/10", "", 0)).unwrap();
    web.post("/console/tree/edit", &stale).is(409);
    web.post("/console/tree/edit", &form("/10")).is(303);
    web.post("/console/tree/edit", &format!("{}{data}", form("/11"))).is(400).has("jute.maxbuffer");
    web.get(&format!("/console/search?q={}", &data[..257])).has("at most 256 bytes");
    let first = web.get("/console/search?q=needle&data=on").has("13 results");
    client.call(delete("/22")).unwrap();
    web.get(&first.link("Continue the search").unwrap())
        .has(">15 results")
        .has("Earlier pages show 13 results")
        .has("The search is complete");
}

#[test]
fn names_that_are_too_long_for_clients_are_not_listed() {
    let scene = Scene::start(1, "zke.console=write");
    let (web, mut client) = (scene.web(0), scene.client(0, "al:pass"));
    client.call(create("/a", "own data", 0)).unwrap();
    client.call(create("/a/short", "", 0)).unwrap();
    for number in 0..17 {
        client.call(create(&format!("/a/{number}{}", "x".repeat(1_000_000)), "", 0)).unwrap();
    }
    web.get("/console/tree?path=/a").is(200).has("own data").has("Too long to show").lacks("xxx");
    web.get("/console/tree?path=/a/short").is(200).lacks("xxx");
    web.get("/console/search?q=short").has("0 results").has("The search is complete").has("were skipped");
    web.get("/console/tree/delete?path=/a").is(400).has("a path is longer");
}

#[test]
fn a_change_needs_only_the_permission_that_a_client_needs() {
    let scene = Scene::start(1, "zke.console=write");
    let (web, mut client) = (scene.web(0), scene.client(0, "super:secret"));
    let acl = vec![Acl { perms: perms::CREATE, id: Id::new("world", "anyone") }];
    client.call(create("/inbox", "", 0)).unwrap();
    client.call(Request::SetAcl { path: "/inbox".to_owned(), acl, version: -1 }).unwrap();
    let form = web.get("/console/tree?path=/inbox").is(403).link("New child").unwrap();
    web.get(&form).is(200).has("ip:127.0.0.1:cdrwa");
    web.post(&form, "path=/inbox&name=letter&acl=ip:127.0.0.1:cdrwa").is(303);

    client.call(create("/a", "", 0)).unwrap();
    for path in ["/leaf", "/a/leaf"] {
        client.call(protected(path, "", "sasl", "kafka")).unwrap();
    }
    let delete = |path: &str| {
        let page = format!("/console/tree/delete?path={path}");
        web.post(&page, &format!("path={path}&name=a&seen={}", web.get(&page).is(200).field("seen")))
    };
    for path in ["/leaf", "/a"] {
        delete(path).is(303);
        assert_eq!(client.call(get(path)), Err(ErrorCode::NoNode));
    }
    delete("/inbox").is(409).has("its ACL hides them").lacks("letter");
    client.call(get("/inbox/letter")).unwrap();
}
