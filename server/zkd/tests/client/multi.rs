//! Several operations in one request.

use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ErrorCode, EventKind, MultiResult, OpCode, Request, Response, Stat, perms};

use crate::client::server::Server;

fn multi(ops: Vec<Request>) -> Request {
    Request::Multi { ops }
}

fn results(response: Result<Response, ErrorCode>) -> Vec<MultiResult> {
    match response {
        Ok(Response::Multi { results }) => results,
        other => panic!("not the answer to a multi: {other:?}"),
    }
}

#[test]
fn a_multi_is_applied_at_one_zxid_with_one_result_per_operation() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    let ops = vec![
        raw::create("/a", "one", 0),
        raw::create2("/a/e-", 3),
        raw::set("/a", "three"),
        raw::check("/a", 1),
        raw::create("/a/b", "", 0),
        raw::delete("/a/b"),
    ];
    client.send(7, &multi(ops));
    let (header, response) = client.reply(OpCode::Multi);
    assert_eq!((header.xid, header.err), (7, None));
    let at = |version, num_children, cversion| Stat {
        czxid: header.zxid,
        mzxid: header.zxid,
        pzxid: header.zxid,
        version,
        num_children,
        cversion,
        ..Stat::default()
    };
    let results = results(Ok(response));
    let MultiResult::Create2 { path, stat: ephemeral } = &results[1] else { panic!("{results:?}") };
    assert_eq!(path, "/a/e-0000000000");
    let (ctime_ms, mtime_ms) = (ephemeral.ctime_ms, ephemeral.mtime_ms);
    assert_eq!(*ephemeral, Stat { ephemeral_owner: granted.session_id.0, ctime_ms, mtime_ms, ..at(0, 0, 0) });
    let changed = Stat { data_length: 5, ctime_ms, mtime_ms, ..at(1, 1, 1) };
    let expected = [
        MultiResult::Create { path: "/a".to_owned() },
        results[1].clone(),
        MultiResult::SetData { stat: changed },
        MultiResult::Check,
        MultiResult::Create { path: "/a/b".to_owned() },
        MultiResult::Delete,
    ];
    assert_eq!(results, expected);
    let (data, stat) = raw::data_of(client.call(raw::get("/a")));
    assert_eq!((data.as_str(), stat), ("three", Stat { cversion: 3, ..changed }));
}

#[test]
fn a_failed_multi_changes_nothing_and_returns_a_result_per_operation() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let (mut other, _) = Raw::connect(server.address);
    client.call(raw::create("/a", "one", 0)).unwrap();
    let before = raw::data_of(client.call(raw::get("/a")));
    assert!(other.call(raw::watching(raw::get("/a"))).is_ok());
    assert_eq!(other.call(raw::watching(raw::exists("/b"))), Err(ErrorCode::NoNode));
    let ops = vec![
        raw::set("/a", "two"),
        raw::create("/b", "", 0),
        raw::create("/a", "", 0),
        raw::delete("/b"),
        raw::check("/none", 5),
    ];
    client.send(1, &multi(ops));
    let (header, response) = client.reply(OpCode::Multi);
    assert_eq!(header.err, None);
    assert_eq!(header.zxid.0, before.1.czxid.0 + 1);
    let expected = [
        MultiResult::RolledBack,
        MultiResult::RolledBack,
        MultiResult::Error(ErrorCode::NodeExists),
        MultiResult::Error(ErrorCode::RuntimeInconsistency),
        MultiResult::Error(ErrorCode::RuntimeInconsistency),
    ];
    assert_eq!(results(Ok(response)), expected);
    assert_eq!(raw::data_of(client.call(raw::get("/a"))), before);
    assert_eq!(client.call(raw::exists("/b")), Err(ErrorCode::NoNode));
    // Nobody was notified of the failed multi: the first event is that of the next change.
    assert!(client.call(multi(vec![raw::create("/b", "", 0), raw::set("/a", "two")])).is_ok());
    let events: Vec<_> = (0..2).map(|_| other.event().1).map(|event| (event.kind, event.path)).collect();
    let of = |kind, path: &str| (kind, path.into());
    assert_eq!(events, [of(EventKind::NodeCreated, "/b"), of(EventKind::NodeDataChanged, "/a")]);
}

#[test]
fn an_empty_multi_returns_only_the_end_marker_and_consumes_a_zxid() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/a", "", 0)).unwrap();
    let before = raw::stat_of(client.call(raw::exists("/a"))).czxid;
    client.send(9, &multi(vec![]));
    let frame = client.frame();
    assert_eq!(frame[..4], 9_i32.to_be_bytes());
    assert_eq!(frame[4..12], (before.0 + 1).to_be_bytes());
    assert_eq!(frame[12..], [0, 0, 0, 0, 255, 255, 255, 255, 1, 255, 255, 255, 255]);
}

#[test]
fn a_multi_is_ordered_with_the_other_requests_of_its_session() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let requests = [
        (1, raw::create("/a", "one", 0)),
        (2, multi(vec![raw::check("/a", 0), raw::set("/a", "two")])),
        (3, raw::get("/a")),
        (4, multi(vec![raw::check("/a", 0), raw::set("/a", "three")])),
        (5, raw::get("/a")),
    ];
    client.send_all(&requests);
    let mut seen = Vec::new();
    for (xid, request) in &requests {
        let (header, response) = client.reply(request.op());
        assert_eq!((header.xid, header.err), (*xid, None));
        if let Response::Data { .. } = response {
            seen.push(raw::data_of(Ok(response)).0);
        }
    }
    assert_eq!(seen, ["two", "two"]);
}

#[test]
fn a_forbidden_operation_in_a_multi_is_a_marshalling_error_and_the_connection_stays_open() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    for op in [raw::get("/"), raw::children("/"), multi(vec![]), Request::Ping] {
        assert_eq!(client.call(multi(vec![op])), Err(ErrorCode::MarshallingError));
    }
    assert!(client.call(raw::exists("/")).is_ok());
}

/// The multi fills a frame of the default size. Its last operation fails, which undoes all others.
#[test]
fn a_multi_with_thousands_of_operations_is_atomic() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let mut ops: Vec<_> = (0..5_000).map(|n| raw::create(&format!("/{n:04}"), "x", 0)).collect();
    ops.push(raw::delete("/none"));
    let failed = results(client.call(multi(ops.clone())));
    assert_eq!(failed[5_000], MultiResult::Error(ErrorCode::NoNode));
    assert!(failed[..5_000].iter().all(|result| *result == MultiResult::RolledBack));
    assert_eq!(raw::stat_of(client.call(raw::exists("/"))).num_children, 1);
    ops.pop();
    assert_eq!(results(client.call(multi(ops))).len(), 5_000);
    assert_eq!(raw::stat_of(client.call(raw::exists("/"))).num_children, 5_001);
}

#[test]
fn a_multi_read_answers_each_read_independently_and_sets_no_watch() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/a", "one", 0)).unwrap();
    client.call(raw::create("/a/b", "", 0)).unwrap();
    let (data, stat) = raw::data_of(client.call(raw::get("/a")));
    let ops = vec![
        raw::watching(raw::get("/a")),
        raw::get("/none"),
        raw::watching(raw::children("/a")),
        raw::children("/a/b"),
        raw::children("/none"),
    ];
    let expected = [
        MultiResult::Data { data: Some(data.into()), stat },
        MultiResult::Error(ErrorCode::NoNode),
        MultiResult::Children { children: vec!["b".to_owned()] },
        MultiResult::Children { children: vec![] },
        MultiResult::Error(ErrorCode::NoNode),
    ];
    assert_eq!(results(client.call(Request::MultiRead { ops })), expected);
    assert_eq!(results(client.call(Request::MultiRead { ops: vec![] })), []);
    // If this delete triggered an event, it would arrive before the reply.
    client.call(raw::delete("/a/b")).unwrap();
    client.call(raw::set("/a", "two")).unwrap();
}

#[test]
fn a_multi_read_sees_earlier_writes_of_its_session_and_checks_acls() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let write_only = vec![Acl { perms: perms::WRITE, ..Acl::open() }];
    let hidden =
        Request::Create { path: "/h".into(), data: None, acl: write_only, flags: 0, with_stat: false };
    let ops = vec![raw::get("/h"), raw::children("/h"), raw::get("/a")];
    client.send_all(&[(1, hidden), (2, raw::create("/a", "", 0)), (3, Request::MultiRead { ops })]);
    client.reply(OpCode::Create);
    client.reply(OpCode::Create);
    let (header, response) = client.reply(OpCode::MultiRead);
    assert_eq!((header.xid, header.err), (3, None));
    let results = results(Ok(response));
    assert_eq!(results[..2], [MultiResult::Error(ErrorCode::NoAuth), MultiResult::Error(ErrorCode::NoAuth)]);
    assert!(matches!(results[2], MultiResult::Data { .. }));
}

/// Regression test for ZooKeeper's CVE-2026-100302. The reply would have 50 GB.
#[test]
fn a_multi_read_of_one_large_node_thousands_of_times_harms_only_its_own_connection() {
    let server = Server::start();
    let (mut client, mut other) = (Raw::connect(server.address).0, Raw::connect(server.address).0);
    client.call(raw::create("/n", &"x".repeat(1_000_000), 0)).unwrap();
    client.send(1, &Request::MultiRead { ops: vec![raw::get("/n"); 50_000] });
    assert!(client.hung_up());
    assert_eq!(server.refusals("BatchReply"), 1.0);
    assert!(other.call(raw::set("/n", "short")).is_ok());
}

#[test]
fn a_multi_read_with_an_oversized_response_ends_the_connection_after_the_earlier_replies() {
    let server = Server::start();
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::create("/large", &"x".repeat(1_000_000), 0)).unwrap();
    let ops = |count| Request::MultiRead { ops: vec![raw::get("/large"); count] };
    assert_eq!(results(client.call(ops(10))).len(), 10);
    client.send_all(&[(1, raw::exists("/large")), (2, ops(17)), (3, raw::exists("/large"))]);
    assert_eq!(client.xids_to_the_end(), [1]);
    assert_eq!(server.refusals("BatchReply"), 1.0);
    let mut client = Raw::dial(server.address);
    assert_eq!(client.ask_session(&raw::same_session(&granted)).session_id, granted.session_id);
    assert_eq!(results(client.call(ops(1))).len(), 1);
    assert_eq!(
        client.call(Request::MultiRead { ops: vec![raw::exists("/")] }),
        Err(ErrorCode::MarshallingError)
    );
}

/// Pulsar lists children only with multiRead, and accepts replies of 10 MiB.
#[test]
fn a_multi_read_lists_ten_megabytes_of_names() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/topics", "", 0)).unwrap();
    let topic = |number| raw::create(&format!("/topics/{number:036}"), "", 0);
    for first in (0..10_000).step_by(1_000) {
        client.call(multi((first..first + 1_000).map(topic).collect())).unwrap();
    }
    let ops = |count| Request::MultiRead { ops: vec![raw::children("/topics"); count] };
    assert_eq!(results(client.call(ops(25))).len(), 25);
    client.send(1, &ops(42));
    assert!(client.hung_up());
}

#[test]
fn short_names_count_only_with_their_length_and_one_wide_list_has_no_limit() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    let fill = |client: &mut Raw, parent: &str, count: usize, width: usize| {
        client.call(raw::create(parent, "", 0)).unwrap();
        let child = |number| raw::create(&format!("{parent}/{number:0width$}"), "", 0);
        for first in (0..count).step_by(500) {
            client.call(multi((first..first + 500).map(child).collect())).unwrap();
        }
    };
    let lengths = |client: &mut Raw, ops| -> Vec<usize> {
        let length =
            |result| if let MultiResult::Children { children } = result { children.len() } else { 0 };
        results(client.call(Request::MultiRead { ops })).into_iter().map(length).collect()
    };
    fill(&mut client, "/short", 1_000, 3);
    assert_eq!(lengths(&mut client, vec![raw::children("/short"); 1_000]), [1_000; 1_000]);
    let mixed = vec![raw::children("/none"), raw::get("/short"), raw::children("/short")];
    assert_eq!(lengths(&mut client, mixed), [0, 0, 1_000]);
    fill(&mut client, "/wide", 10_000, 1_700);
    assert_eq!(lengths(&mut client, vec![raw::children("/wide")]), [10_000]);
}
