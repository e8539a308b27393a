//! The order of requests in one session, and which of its own writes it sees.

use std::thread;

use zke_front::admission::limits::Resource;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ErrorCode, OpCode, Request, Response};

use crate::client::server::Server;

#[test]
fn pipelined_reads_see_earlier_writes_and_no_later_ones() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/v", "start", 0)).unwrap();
    let rounds = 200;
    let requests: Vec<_> = (0..rounds)
        .flat_map(|n| [raw::set("/v", &n.to_string()), raw::get("/v"), raw::exists("/v")])
        .zip(10..)
        .map(|(request, xid)| (xid, request))
        .collect();
    client.send_all(&requests);
    let mut xids = 10..;
    let mut last_zxid = zke_wire::Zxid(0);
    for n in 0..rounds {
        let (header, response) = client.reply(OpCode::SetData);
        assert_eq!((Some(header.xid), header.err), (xids.next(), None));
        assert!(header.zxid > last_zxid);
        last_zxid = header.zxid;
        let Response::Stat(written) = response else { panic!("{response:?}") };
        let (header, response) = client.reply(OpCode::GetData);
        assert_eq!((Some(header.xid), header.zxid), (xids.next(), last_zxid));
        let (data, read) = raw::data_of(Ok(response));
        assert_eq!((data, read), (n.to_string(), written));
        let (header, response) = client.reply(OpCode::Exists);
        assert_eq!((Some(header.xid), response), (xids.next(), Response::Stat(written)));
    }
}

/// Expensive reads are not answered by the thread that applies writes, but must see the same state.
#[test]
fn expensive_reads_see_earlier_writes_and_no_later_ones() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/many", "", 0)).unwrap();
    let before: i32 = 4_000;
    let ops = (0..before).map(|n| raw::create(&format!("/many/{n}"), "", 0)).collect();
    client.call(Request::Multi { ops }).unwrap();
    let all = || Request::GetAllChildrenNumber { path: "/many".to_owned() };
    let watches = |n: i32| Request::SetWatches {
        relative_zxid: zke_wire::Zxid(i64::MAX),
        data: (0..2_000).map(|node| format!("/many/{node}")).collect(),
        exist: vec![format!("/many/new-{n}"), format!("/many/new-{}", n + 1)],
        child: vec![],
    };
    let rounds = 20;
    let each = |n| [raw::create(&format!("/many/new-{n}"), "", 0), raw::children("/many"), all(), watches(n)];
    let requests: Vec<_> = (0..rounds).flat_map(each).zip(1..).map(|(one, xid)| (xid, one)).collect();
    client.send_all(&requests);
    for n in 0..rounds {
        let there = before + n + 1;
        // The event of the previous round arrives before the answer to the write that triggered it.
        if n > 0 {
            assert_eq!(&*client.event().1.path, format!("/many/new-{n}"));
        }
        assert_eq!(client.reply(OpCode::Create).0.err, None);
        let (_, Response::Children { children }) = client.reply(OpCode::GetChildren) else { panic!() };
        assert_eq!(children.len(), there as usize);
        assert_eq!(client.reply(OpCode::GetAllChildrenNumber).1, Response::ChildrenNumber(there));
        // This node exists already, and the next one does not.
        assert_eq!(&*client.event().1.path, format!("/many/new-{n}"));
        assert_eq!(client.reply(OpCode::SetWatches).0.xid, 4 * n + 4);
    }
}

#[test]
fn errors_pings_and_refusals_are_answered_in_request_order() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.send_all(&[
        (1, raw::create("/a", "", 0)),
        (-2, Request::Ping),
        (2, raw::create("/a", "", 0)),
        (3, Request::Reconfig { joining: None, leaving: None, new_members: None, config_id: -1 }),
        (4, raw::get("/none")),
        (5, raw::delete("/a")),
        (6, raw::exists("/a")),
        (7, raw::check("/", -1)),
        (8, raw::exists("/")),
    ]);
    let expected = [
        (1, None),
        (-2, None),
        (2, Some(ErrorCode::NodeExists)),
        (3, Some(ErrorCode::ReconfigDisabled)),
        (4, Some(ErrorCode::NoNode)),
        (5, None),
        (6, Some(ErrorCode::NoNode)),
        (7, Some(ErrorCode::Unimplemented)),
    ];
    for (xid, err) in expected {
        // Only headers matter here; the answer to a ping has nothing else.
        let (header, _) = match xid {
            1 => client.reply(OpCode::Create),
            _ => client.reply(OpCode::Ping),
        };
        assert_eq!((header.xid, header.err), (xid, err));
    }
    // A check outside of a multi ends the connection.
    assert!(client.hung_up());
}

#[test]
fn a_failed_write_has_a_zxid_of_its_own() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.send_all(&[(1, raw::create("/a", "", 0)), (2, raw::create("/a", "", 0)), (3, raw::get("/a"))]);
    let first = client.reply(OpCode::Create).0.zxid;
    let failed = client.reply(OpCode::Create).0.zxid;
    let read = client.reply(OpCode::GetData).0.zxid;
    assert_eq!((failed.0, read), (first.0 + 1, failed));
}

#[test]
fn a_sync_is_answered_in_order_and_before_later_requests() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let sync = || Request::Sync { path: "/s".to_owned() };
    client.send_all(&[
        (1, raw::create("/s", "a", 0)),
        (2, sync()),
        (3, sync()),
        (4, raw::get("/s")),
        (5, raw::set("/s", "b")),
        (6, raw::get("/s")),
        (7, sync()),
    ]);
    assert_eq!(client.reply(OpCode::Create).0.xid, 1);
    for xid in [2, 3] {
        let (header, response) = client.reply(OpCode::Sync);
        assert_eq!((header.xid, response), (xid, Response::Sync { path: "/s".to_owned() }));
    }
    assert_eq!(raw::data_of(Ok(client.reply(OpCode::GetData).1)).0, "a");
    assert_eq!(client.reply(OpCode::SetData).0.xid, 5);
    assert_eq!(raw::data_of(Ok(client.reply(OpCode::GetData).1)).0, "b");
    assert_eq!(client.reply(OpCode::Sync).0.xid, 7);
}

#[test]
fn sync_makes_acknowledged_writes_of_other_clients_visible() {
    let server = Server::start();
    let (mut writer, _) = Raw::connect(server.address);
    let (mut reader, _) = Raw::connect(server.address);
    writer.call(raw::create("/w", "", 0)).unwrap();
    for n in 0..50 {
        writer.call(raw::set("/w", &n.to_string())).unwrap();
        reader.call(Request::Sync { path: "/w".to_owned() }).unwrap();
        assert_eq!(raw::data_of(reader.call(raw::get("/w"))).0, n.to_string());
    }
}

#[test]
fn requests_beyond_the_outstanding_limit_of_a_connection_are_still_answered() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/n", "", 0)).unwrap();
    let requests: Vec<_> = (1..=5_000).map(|xid| (xid, raw::set("/n", ""))).collect();
    client.send_all(&requests);
    for (xid, _) in requests {
        assert_eq!(client.reply(OpCode::SetData).0.xid, xid);
    }
    assert_eq!(raw::stat_of(client.call(raw::exists("/n"))).version, 5_000);
    assert_eq!(server.clients.stats.outstanding.get(), 0);
}

#[test]
fn a_client_that_reads_late_gets_every_answer() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/big", &"x".repeat(100_000), 0)).unwrap();
    // 40 MB of answers, far more than sockets and the outbox can hold before it pauses.
    let requests: Vec<_> = (1..=400).map(|xid| (xid, raw::get("/big"))).collect();
    client.send_all(&requests);
    thread::sleep(std::time::Duration::from_millis(300));
    for (xid, _) in requests {
        assert_eq!(client.reply(OpCode::GetData).0.xid, xid);
    }
}

#[test]
fn many_sessions_at_once_count_up_without_a_gap() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/c", "", 0)).unwrap();
    let address = server.address;
    let counting = (0..8).map(|_| {
        thread::spawn(move || {
            let (mut client, _) = Raw::connect(address);
            let names = (0..100).map(|_| match client.call(raw::create("/c/n-", "", 2)) {
                Ok(Response::Create { path }) => path,
                other => panic!("{other:?}"),
            });
            names.collect::<Vec<_>>()
        })
    });
    let mut names: Vec<_> =
        counting.collect::<Vec<_>>().into_iter().flat_map(|thread| thread.join().unwrap()).collect();
    names.sort();
    let expected: Vec<_> = (0..800).map(|n| format!("/c/n-{n:010}")).collect();
    assert_eq!(names, expected);
}

#[test]
fn a_client_that_reads_no_answers_is_throttled_and_gets_them_later() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/big", "", 0)).unwrap();
    // The limit must use the size of the node after the write.
    let mut requests = vec![(0, raw::set("/big", &"y".repeat(1_000_000)))];
    requests.extend((1..100).map(|xid| (xid, raw::get("/big"))));
    client.send_all(&requests);
    let mut most = 0;
    for _ in 0..50 {
        thread::sleep(std::time::Duration::from_millis(10));
        most = most.max(server.clients.hub.accounts.pool(Resource::Replies).used());
    }
    println!("{most} bytes waited");
    assert!(most < 35_000_000, "{most}");
    for (xid, request) in &requests {
        let (header, _) = client.reply(request.op());
        assert_eq!((header.xid, header.err), (*xid, None));
    }
    assert_eq!(server.clients.stats.outstanding.get(), 0);
}
