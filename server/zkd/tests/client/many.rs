//! Thousands of events from one request, and thousands of children: they are sent in pieces, which clients do not
//! notice.

use std::collections::BTreeSet;
use std::time::Duration;

use zke_front::admission::limits::Resource;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::EventKind::{NodeChildrenChanged, NodeDataChanged};
use zke_wire::{Acl, Id, OpCode, Request, Response, WatcherEvent, perms};

use crate::client::server::Server;

/// The number of changes: far more events than are copied at once, so they are sent in several pieces.
const CHANGES: usize = 3_000;

fn multi(ops: Vec<Request>) -> Request {
    Request::Multi { ops }
}

fn watch_below(path: &str) -> Request {
    const PERSISTENT_RECURSIVE: i32 = 1;
    Request::AddWatch { path: path.to_owned(), mode: PERSISTENT_RECURSIVE }
}

fn watch_node(path: &str) -> Request {
    const PERSISTENT: i32 = 0;
    Request::AddWatch { path: path.to_owned(), mode: PERSISTENT }
}

#[test]
fn all_events_of_a_large_request_come_once_in_order_and_before_any_answer() {
    let server = Server::start();
    let (mut writer, _) = Raw::connect(server.address);
    let secret = Acl { perms: perms::ALL & !perms::READ, id: Id::new("world", "anyone") };
    writer.call(raw::create("/w", "", 0)).unwrap();
    writer.call(raw::create("/w/c", "", 0)).unwrap();
    let (path, acl) = ("/w/secret".to_owned(), vec![secret]);
    writer.call(Request::Create { path, data: None, acl, flags: 0, with_stat: false }).unwrap();
    let mut watchers: Vec<Raw> = (0..3).map(|_| Raw::connect(server.address).0).collect();
    for watcher in watchers.iter_mut().chain([&mut writer]) {
        watcher.call(watch_below("/")).unwrap();
        watcher.call(watch_below("/w")).unwrap();
        watcher.call(watch_node("/w/c")).unwrap();
        watcher.call(raw::watching(raw::get("/w/c"))).unwrap();
    }
    let paths = ["/w", "/w/c", "/w/c", "/w/secret"];
    let changes = paths.iter().cycle().take(CHANGES);
    writer.send_all(&[
        (7, multi(changes.clone().map(|path| raw::set(path, "x")).collect())),
        (8, raw::get("/w")),
        (9, raw::set("/w/c", "last")),
    ]);
    for client in watchers.iter_mut().chain([&mut writer]) {
        for path in changes.clone().filter(|path| **path != "/w/secret") {
            assert_eq!(client.event().1, WatcherEvent { kind: NodeDataChanged, path: (*path).into() });
        }
    }
    assert_eq!(writer.reply(OpCode::Multi).0.xid, 7);
    assert_eq!(writer.reply(OpCode::GetData).0.xid, 8);
    for client in watchers.iter_mut().chain([&mut writer]) {
        assert_eq!(&*client.event().1.path, "/w/c");
    }
    assert_eq!(writer.reply(OpCode::SetData).0.xid, 9);
    drop((writer, watchers));
    let used = || server.clients.hub.accounts.pool(Resource::Replies).used();
    wait_until("unwritten messages are no longer counted", Duration::from_secs(2), || used() == 0).unwrap();
}

#[test]
fn very_many_children_are_listed_as_they_were_when_the_watch_was_set() {
    const CHILDREN: usize = 12_000;
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let (mut other, _) = Raw::connect(server.address);
    client.call(raw::create("/wide", "", 0)).unwrap();
    let names: Vec<String> = (0..CHILDREN).map(|number| format!("child-{number}")).collect();
    for some in names.chunks(3_000) {
        let create = |name: &String| raw::create(&format!("/wide/{name}"), "", 0);
        client.call(multi(some.iter().map(create).collect())).unwrap();
    }
    let list = Request::GetChildren { path: "/wide".to_owned(), watch: true, with_stat: true };
    client.send_all(&[
        (1, raw::delete("/wide/child-0")),
        (2, list),
        (3, raw::delete("/wide/child-1")),
        (4, raw::children("/wide")),
    ]);
    assert_eq!(client.reply(OpCode::Delete).0.xid, 1);
    let sorted = |names: &[String]| names.iter().cloned().collect::<BTreeSet<_>>();
    match client.reply(OpCode::GetChildren2) {
        (header, Response::Children2 { children, stat }) => {
            assert_eq!((header.xid, stat.num_children as usize), (2, children.len()));
            assert_eq!(sorted(&children), sorted(&names[1..]));
        }
        other => panic!("not a list of children: {other:?}"),
    }
    assert_eq!(client.event().1, WatcherEvent { kind: NodeChildrenChanged, path: "/wide".into() });
    assert_eq!(client.reply(OpCode::Delete).0.xid, 3);
    let (header, response) = client.reply(OpCode::GetChildren);
    assert_eq!(header.xid, 4);
    assert_eq!(Ok(response), other.call(raw::children("/wide")));
}

/// The lists have 60 MB. If they were all encoded with the first write, they would exceed the limit of the outbox.
#[test]
fn lists_that_grow_between_two_writes_are_all_answered() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/p", "", 0)).unwrap();
    let create = |number| raw::create(&format!("/p/{number}{}", "x".repeat(2_000)), "", 0);
    let mut requests = vec![(0, multi((0..100).map(create).collect()))];
    requests.extend((1..300).map(|xid| (xid, raw::children("/p"))));
    requests.push((300, raw::set("/p", "")));
    client.send_all(&requests);
    for (xid, request) in &requests {
        let (header, _) = client.reply(request.op());
        assert_eq!((header.xid, header.err), (*xid, None));
    }
}
