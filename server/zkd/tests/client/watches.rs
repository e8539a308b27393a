//! Watches: which events are sent, how often, and that they arrive before the reply that shows the change.

use std::time::Duration;

use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw, new_session, same_session};
use zke_wire::EventKind::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
use zke_wire::{Acl, ErrorCode, EventKind, Id, OpCode, Request, Response, WatcherEvent, Zxid, perms};

use crate::client::server::Server;

fn expect_event(client: &mut Raw, kind: EventKind, path: &str) -> Zxid {
    let (zxid, event) = client.event();
    assert_eq!((event.kind, &*event.path), (kind, path));
    zxid
}

#[test]
fn an_own_write_s_event_comes_before_its_reply_with_the_same_zxid() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/w", "", 0)).unwrap();
    client.call(raw::watching(raw::get("/w"))).unwrap();
    client.send(5, &raw::set("/w", "x"));
    let zxid = expect_event(&mut client, NodeDataChanged, "/w");
    let (header, _) = client.reply(OpCode::SetData);
    assert_eq!((header.xid, header.zxid), (5, zxid));
    // The watch triggers only once.
    assert!(client.call(raw::set("/w", "y")).is_ok());
}

#[test]
fn each_change_triggers_the_matching_watches() {
    let server = Server::start();
    let (mut watcher, _) = Raw::connect(server.address);
    let (mut writer, _) = Raw::connect(server.address);
    writer.call(raw::create("/p", "", 0)).unwrap();

    assert_eq!(watcher.call(raw::watching(raw::exists("/p/n"))), Err(ErrorCode::NoNode));
    watcher.call(raw::watching(raw::children("/p"))).unwrap();
    writer.call(raw::create("/p/n", "", 0)).unwrap();
    expect_event(&mut watcher, NodeCreated, "/p/n");
    expect_event(&mut watcher, NodeChildrenChanged, "/p");

    // A data watch and a child watch on one node: one event.
    watcher.call(raw::watching(raw::get("/p/n"))).unwrap();
    watcher.call(raw::watching(raw::children("/p/n"))).unwrap();
    watcher.call(raw::watching(raw::children("/p"))).unwrap();
    writer.call(raw::delete("/p/n")).unwrap();
    expect_event(&mut watcher, NodeDeleted, "/p/n");
    expect_event(&mut watcher, NodeChildrenChanged, "/p");

    // Only `exists` can watch a missing node. A failed write sends no event.
    assert_eq!(watcher.call(raw::watching(raw::get("/p/n"))), Err(ErrorCode::NoNode));
    watcher.call(raw::watching(raw::get("/p"))).unwrap();
    assert_eq!(writer.call(raw::set_version("/p", "", 99)), Err(ErrorCode::BadVersion));
    writer.call(raw::create("/p/n", "", 0)).unwrap();
    assert!(watcher.call(raw::exists("/p")).is_ok());
    writer.call(raw::set("/p", "")).unwrap();
    expect_event(&mut watcher, NodeDataChanged, "/p");
}

#[test]
fn a_watch_set_after_an_own_write_fires_only_for_the_next_write() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.send_all(&[
        (1, raw::create("/w", "", 0)),
        (2, raw::watching(raw::get("/w"))),
        (3, raw::set("/w", "1")),
        (4, raw::watching(raw::get("/w"))),
        (5, raw::delete("/w")),
    ]);
    assert_eq!(client.reply(OpCode::Create).0.xid, 1);
    assert_eq!(raw::data_of(Ok(client.reply(OpCode::GetData).1)).0, "");
    let zxid = expect_event(&mut client, NodeDataChanged, "/w");
    assert_eq!(client.reply(OpCode::SetData).0.zxid, zxid);
    assert_eq!(raw::data_of(Ok(client.reply(OpCode::GetData).1)).0, "1");
    expect_event(&mut client, NodeDeleted, "/w");
    assert_eq!(client.reply(OpCode::Delete).0.xid, 5);
}

#[test]
fn an_event_never_arrives_after_a_read_that_shows_the_change() {
    let server = Server::start();
    let (mut watcher, _) = Raw::connect(server.address);
    let (mut writer, _) = Raw::connect(server.address);
    writer.call(raw::create("/r", "0", 0)).unwrap();
    let writing = std::thread::spawn(move || {
        for n in 1..=300 {
            writer.call(raw::set("/r", &n.to_string())).unwrap();
        }
    });
    let mut version = 0;
    while version < 300 {
        watcher.send(1, &raw::watching(raw::get("/r")));
        version = raw::data_of(Ok(watcher.reply(OpCode::GetData).1)).1.version;
        if version == 300 {
            break;
        }
        // The watch was set at `version`: its event must arrive before any answer that shows a later version.
        watcher.send(2, &raw::get("/r"));
        let mut told = false;
        loop {
            let frame = watcher.frame();
            if frame[..4] == (-1_i32).to_be_bytes() {
                told = true;
                continue;
            }
            let (_, response) = Response::decode(OpCode::GetData, frame).unwrap();
            let seen = raw::data_of(Ok(response)).1.version;
            assert!(seen == version || told, "saw {seen} without being told, watched since {version}");
            break;
        }
        if !told {
            expect_event(&mut watcher, NodeDataChanged, "/r");
        }
    }
    writing.join().unwrap();
}

#[test]
fn a_watcher_without_read_permission_gets_no_event() {
    let server = Server::start();
    let (mut watcher, _) = Raw::connect(server.address);
    let (mut writer, _) = Raw::connect(server.address);
    writer.call(raw::create("/open", "", 0)).unwrap();
    watcher.call(raw::watching(raw::get("/open"))).unwrap();
    watcher.call(raw::watching(raw::exists("/hidden"))).unwrap_err();
    let write_only = vec![Acl { perms: perms::WRITE, id: Id::anyone() }];
    let hidden = Request::Create {
        path: "/hidden".to_owned(),
        data: None,
        acl: write_only,
        flags: 0,
        with_stat: false,
    };
    writer.call(hidden).unwrap();
    writer.call(raw::set("/open", "x")).unwrap();
    expect_event(&mut watcher, NodeDataChanged, "/open");
}

#[test]
fn set_watches_sends_missed_events_and_sets_the_remaining_watches() {
    let server = Server::start();
    let (mut writer, _) = Raw::connect(server.address);
    for path in ["/changed", "/deleted", "/parent", "/same"] {
        writer.call(raw::create(path, "", 0)).unwrap();
    }
    let (mut client, granted) = Raw::connect(server.address);
    client.send(1, &raw::exists("/"));
    let seen = client.reply(OpCode::Exists).0.zxid;
    drop(client);
    writer.call(raw::set("/changed", "x")).unwrap();
    writer.call(raw::delete("/deleted")).unwrap();
    writer.call(raw::create("/created", "", 0)).unwrap();
    writer.call(raw::create("/parent/child", "", 0)).unwrap();

    let mut client = Raw::dial(server.address);
    client.ask_session(&same_session(&granted));
    let own = |paths: &[&str]| paths.iter().map(|path| (*path).to_owned()).collect();
    let set_watches = Request::SetWatches {
        relative_zxid: seen,
        data: own(&["/changed", "/deleted", "/same"]),
        exist: own(&["/created", "/later"]),
        child: own(&["/parent"]),
    };
    client.send(-8, &set_watches);
    for (kind, path) in [
        (NodeDataChanged, "/changed"),
        (NodeDeleted, "/deleted"),
        (NodeCreated, "/created"),
        (NodeChildrenChanged, "/parent"),
    ] {
        assert_eq!(expect_event(&mut client, kind, path), Zxid(-1));
    }
    let (header, response) = client.reply(OpCode::SetWatches);
    assert_eq!((header.xid, header.err, response), (-8, None, Response::Empty));
    writer.call(raw::set("/changed", "y")).unwrap();
    writer.call(raw::set("/same", "y")).unwrap();
    writer.call(raw::create("/later", "", 0)).unwrap();
    expect_event(&mut client, NodeDataChanged, "/same");
    expect_event(&mut client, NodeCreated, "/later");
}

fn data_watches(relative_zxid: Zxid, data: Vec<String>) -> Request {
    Request::SetWatches { relative_zxid, data, exist: Vec::new(), child: Vec::new() }
}

#[test]
fn a_client_that_is_disconnected_between_two_pieces_of_its_watches_misses_no_event() {
    let server = Server::start();
    let (mut writer, _) = Raw::connect(server.address);
    for path in ["/first", "/second"] {
        writer.call(raw::create(path, "", 0)).unwrap();
    }
    let (mut client, granted) = Raw::connect(server.address);
    client.send(1, &raw::exists("/"));
    let mut seen = client.reply(OpCode::Exists).0.zxid;
    writer.call(raw::set("/second", "x")).unwrap();

    // Java's client takes the zxid of each reply.
    let mut client = Raw::dial(server.address);
    client.ask_session(&same_session(&granted));
    client.send(-8, &data_watches(seen, vec!["/first".to_owned()]));
    seen = client.reply(OpCode::SetWatches).0.zxid;

    let mut client = Raw::dial(server.address);
    client.ask_session(&same_session(&granted));
    client.send(-8, &data_watches(seen, vec!["/first".to_owned()]));
    client.send(-8, &data_watches(seen, vec!["/second".to_owned()]));
    client.reply(OpCode::SetWatches);
    expect_event(&mut client, NodeDataChanged, "/second");
}

#[test]
fn set_watches_is_granted_whole_or_ends_the_connection_before_its_first_event() {
    let server = Server::start_with(&[("watchMemoryLimitInKb", "4096")]);
    let missing = |count| Vec::from_iter((0..count).map(|number| format!("/{number:05}")));
    let (mut client, granted) = Raw::connect(server.address);
    let mut refused = data_watches(Zxid(0), vec!["/deleted".to_owned()]);
    if let Request::SetWatches { exist, .. } = &mut refused {
        *exist = missing(4_100);
    }
    client.send(-8, &refused);
    assert_eq!(client.xids_to_the_end(), [-8]);
    assert_eq!(server.refusals("Watches").to_string(), "1");

    let mut client = Raw::dial(server.address);
    client.ask_session(&same_session(&granted));
    let (data, child) = Default::default();
    client.call(Request::SetWatches { relative_zxid: Zxid(0), data, exist: missing(3_900), child }).unwrap();
    client.call(raw::watching(raw::exists("/"))).expect("the reservation has ended");
}

/// Clients in Go and Node send the application's requests before and after their watches, and take the zxid of each reply.
#[test]
fn the_last_reply_of_a_refused_client_has_the_zxid_from_before_its_absence() {
    let server = Server::start_with(&[("watchMemoryLimitInKb", "4096")]);
    let (mut client, granted) = Raw::connect(server.address);
    client.send(1, &raw::create("/changed", "", 0));
    let seen = client.reply(OpCode::Create).0.zxid;
    Raw::connect(server.address).0.call(raw::set("/changed", "x")).unwrap();

    let mut client = Raw::dial(server.address);
    client.ask_session(&same_session(&granted));
    let too_many = Vec::from_iter((0..4_100).map(|number| format!("/{number:05}")));
    client.send_all(&[(1, raw::exists("/")), (2, data_watches(seen, too_many)), (3, raw::exists("/"))]);
    assert!(client.reply(OpCode::Exists).0.zxid > seen);
    // Closing a socket with unread input would reset the connection.
    client.send(4, &raw::exists("/"));
    let refusal = client.reply(OpCode::SetWatches).0;
    assert_eq!((refusal.xid, refusal.zxid, refusal.err), (2, seen, Some(ErrorCode::ThrottledOp)));
    assert!(client.hung_up());

    let mut client = Raw::dial(server.address);
    client.ask_session(&same_session(&granted));
    client.send(1, &data_watches(refusal.zxid, vec!["/changed".to_owned()]));
    expect_event(&mut client, NodeDataChanged, "/changed");
}

#[test]
fn a_small_client_overtakes_a_returning_crowd_whose_sessions_keep_their_order() {
    const CROWD: usize = 200;
    let server = Server::start_with(&[("maxClientCnxns", "0"), ("minSessionTimeout", "40000")]);
    let mut crowd = Vec::from_iter((0..CROWD).map(|_| Raw::connect(server.address).0));
    let (mut small, _) = Raw::connect(server.address);
    // No setWatches is answered before all requests have arrived. The zxids of the writes then show the order.
    let watches = server.clients.hub.watches.lock();
    for client in &mut crowd {
        let exist = Vec::from_iter((0..150).map(|number| format!("/missing-{number}")));
        let (relative_zxid, data) = (Zxid(0), vec!["/deleted".to_owned()]);
        client.send_all(&[
            (-8, Request::SetWatches { relative_zxid, data, exist, child: vec![] }),
            (1, raw::set("/", "")),
        ]);
    }
    small.send(1, &raw::set("/", ""));
    drop(watches);

    let own = small.reply(OpCode::SetData).0.zxid;
    let mut earlier = 0;
    for client in &mut crowd {
        expect_event(client, NodeDeleted, "/deleted");
        assert_eq!(client.reply(OpCode::SetWatches).0.xid, -8);
        earlier += usize::from(client.reply(OpCode::SetData).0.zxid < own);
    }
    assert!(earlier < CROWD * 3 / 4, "the small client has waited for {earlier} others");
    drop(crowd);
    wait_until("no watch is left", Duration::from_secs(30), || {
        server.clients.hub.watches.lock().watches() == 0
    })
    .unwrap();
}

#[test]
fn watches_are_removed_when_their_connection_closes() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::watching(raw::exists("/x"))).unwrap_err();
    assert_eq!(server.clients.hub.watches.lock().watches(), 1);
    let mut again = Raw::dial(server.address);
    again.ask_session(&same_session(&granted));
    assert!(client.hung_up());
    wait_until("no watch is left", Duration::from_secs(1), || {
        server.clients.hub.watches.lock().watches() == 0
    })
    .unwrap();
    again.call(raw::create("/x", "", 0)).unwrap();
    assert_eq!(Raw::dial(server.address).ask_session(&new_session()).timeout_ms, 10_000);
}

fn add_watch(path: &str, mode: i32) -> Request {
    Request::AddWatch { path: path.to_owned(), mode }
}

fn remove_watches(path: &str, kind: i32) -> Request {
    Request::RemoveWatches { path: path.to_owned(), kind }
}

fn check_watches(path: &str, kind: i32) -> Request {
    Request::CheckWatches { path: path.to_owned(), kind }
}

#[test]
fn a_persistent_watch_stays_until_it_is_removed() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let (mut writer, _) = Raw::connect(server.address);
    client.send(3, &add_watch("/p", 0));
    // This is the only successful answer whose body is an error record.
    let frame = client.frame();
    assert_eq!((&frame[12..16], &frame[16..]), (&[0; 4][..], &[0; 4][..]));
    assert_eq!(client.call(add_watch("/r", 1)), Ok(Response::AddWatch));
    assert_eq!(client.call(add_watch("/p", 2)), Err(ErrorCode::MarshallingError));
    for request in [
        raw::create("/p", "", 0),
        raw::set("/p", "x"),
        raw::set("/p", "y"),
        raw::create("/p/c", "", 0),
        raw::set("/p/c", "unheard"),
        raw::create("/r", "", 0),
        raw::create("/r/c", "", 0),
        raw::set("/r/c", "x"),
    ] {
        writer.call(request).unwrap();
    }
    let expected = [
        (NodeCreated, "/p"),
        (NodeDataChanged, "/p"),
        (NodeDataChanged, "/p"),
        (NodeChildrenChanged, "/p"),
        (NodeCreated, "/r"),
        (NodeCreated, "/r/c"),
        (NodeDataChanged, "/r/c"),
    ];
    for (kind, path) in expected {
        assert_eq!(client.event().1, WatcherEvent { kind, path: path.into() });
    }
    assert_eq!(client.call(check_watches("/p", 4)), Ok(Response::Empty));
    assert_eq!(client.call(check_watches("/p", 5)), Err(ErrorCode::NoWatcher));
    assert_eq!(client.call(check_watches("/p", 9)), Err(ErrorCode::MarshallingError));
    assert_eq!(client.call(remove_watches("/p", 1)), Err(ErrorCode::NoWatcher));
    assert_eq!(client.call(remove_watches("/p", 3)), Ok(Response::Empty));
    assert_eq!(client.call(remove_watches("/p", 3)), Err(ErrorCode::NoWatcher));
    assert_eq!(client.call(remove_watches("/r", 6)), Err(ErrorCode::MarshallingError));
    assert_eq!(client.call(remove_watches("/r", 5)), Ok(Response::Empty));
    // If this write triggered an event, it would arrive before the reply.
    client.call(raw::set("/p", "z")).unwrap();
    client.call(raw::set("/r/c", "z")).unwrap();
}

#[test]
fn set_watches_2_also_sets_persistent_watches_without_sending_their_missed_events() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    for path in ["/d", "/p", "/r", "/r/c"] {
        client.call(raw::create(path, "", 0)).unwrap();
    }
    let (mut again, _) = Raw::connect(server.address);
    let set_watches = Request::SetWatches2 {
        relative_zxid: Zxid(0),
        data: vec!["/d".to_owned()],
        exist: vec![],
        child: vec![],
        persistent: vec!["/p".to_owned()],
        persistent_recursive: vec!["/r".to_owned()],
    };
    again.send(-8, &set_watches);
    let changed = |path: &str| WatcherEvent { kind: NodeDataChanged, path: path.into() };
    assert_eq!(again.event(), (Zxid(-1), changed("/d")));
    let (header, _) = again.reply(OpCode::SetWatches2);
    assert_eq!((header.xid, header.err), (-8, None));
    for path in ["/d", "/p", "/p", "/r/c"] {
        client.call(raw::set(path, "x")).unwrap();
    }
    for path in ["/p", "/p", "/r/c"] {
        assert_eq!(again.event().1, changed(path));
    }
    drop(again);
    wait_until("no watch is left", Duration::from_secs(2), || {
        server.clients.hub.watches.lock().watches() == 0
    })
    .unwrap();
}
