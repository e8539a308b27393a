//! The extensions of ClickHouse Keeper: `keeperExtensions=true`.

use std::time::Duration;

use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::keeper::ListFilter;
use zke_wire::{Acl, ErrorCode, EventKind, Id, MultiResult, OpCode, Request, Response, perms};

use crate::client::server::Server;

const FLAGS: &str = "/keeper/feature_flags";

/// Returns a server that announces the extensions.
pub fn start(properties: &[(&str, &str)]) -> Server {
    let server = Server::start_with(&[properties, &[("zookeeper.keeperExtensions", "true")]].concat());
    let level = || server.clients.member.state().read().apply_level();
    wait_until("the apply level rises", Duration::from_secs(30), || level() >= zke_tree::KEEPER_LEVEL)
        .unwrap();
    server
}

fn results(client: &mut Raw, request: Request) -> Vec<MultiResult> {
    match client.call(request) {
        Ok(Response::Multi { results }) => results,
        other => panic!("{other:?}"),
    }
}

fn remove(path: &str) -> Request {
    Request::RemoveRecursive { path: path.to_owned(), limit: u32::MAX }
}

/// Sends ClickHouse's handshake, which has one byte more than its length says.
fn with_long_xids(server: &Server, compression: u8) -> Raw {
    let mut client = Raw::dial(server.address);
    client.write(
        &[&[0, 0, 0, 45, 0, 0, 0, 11, compression][..], &[0; 10], &[99, 0], &[0; 11], &[16], &[0; 16], &[1]]
            .concat(),
    );
    client
}

#[test]
fn without_the_setting_the_server_is_zookeeper() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    assert_eq!(client.call(raw::get(FLAGS)), Err(ErrorCode::NoNode));
    assert_eq!(client.call(raw::create("/keeper", "", 0)), raw::created("/keeper"));
    for request in
        [Request::Multi { ops: vec![remove("/keeper")] }, Request::MultiRead { ops: vec![raw::exists("/")] }]
    {
        assert_eq!(client.call(request), Err(ErrorCode::MarshallingError));
    }
    assert_eq!(client.call(remove("/keeper")), Err(ErrorCode::Unimplemented));
    assert!(with_long_xids(&server, 0).hung_up());
}

#[test]
fn only_a_client_that_has_read_the_flags_gets_keepers_errors() {
    let server = start(&[]);
    let (mut client, _) = Raw::connect(server.address);
    assert_eq!(client.call(raw::create("/keeper", "", 0)), Err(ErrorCode::BadArguments));
    assert_eq!(
        results(&mut client, Request::MultiRead { ops: vec![raw::get("/a")] }),
        [MultiResult::Error(ErrorCode::NoNode)]
    );
    assert!(
        matches!(client.call(raw::get(FLAGS)), Ok(Response::Data { data: Some(data), .. }) if data == [0xf8][..])
    );
    let expected = [
        MultiResult::keeper(OpCode::GetData, Response::Error(ErrorCode::NoNode)),
        MultiResult::keeper(OpCode::Exists, client.call(raw::exists("/")).unwrap()),
    ];
    assert_eq!(
        results(&mut client, Request::MultiRead { ops: vec![raw::get("/a"), raw::exists("/")] }),
        expected
    );
}

#[test]
fn a_filter_needs_to_read_each_child() {
    let server = start(&[]);
    let (mut client, _) = Raw::connect(server.address);
    for (path, flags) in [("/a", 0), ("/a/p", 0), ("/a/e", 1)] {
        client.call(raw::create(path, "", flags)).unwrap();
    }
    let list = |filter| Request::FilteredList { path: "/a".to_owned(), watch: true, filter };
    for (filter, name) in [(ListFilter::Persistent, "p"), (ListFilter::Ephemeral, "e")] {
        let alone = client.call(list(filter)).unwrap();
        assert!(matches!(&alone, Response::Children2 { children, .. } if *children == [name]), "{alone:?}");
        assert_eq!(
            results(&mut client, Request::MultiRead { ops: vec![list(filter)] }),
            [MultiResult::keeper(OpCode::FilteredList, alone)]
        );
    }
    let acl = vec![Acl { perms: perms::WRITE, id: Id::anyone() }];
    let hidden = Request::CreateIfNotExists { path: "/a/h".to_owned(), data: None, acl, flags: 0 };
    assert_eq!(Raw::connect(server.address).0.call(hidden), raw::created("/a/h"));
    assert_eq!(client.event().1.kind, EventKind::NodeChildrenChanged);
    assert_eq!(client.call(list(ListFilter::Ephemeral)), Err(ErrorCode::NoAuth));
    assert!(
        matches!(client.call(list(ListFilter::All)), Ok(Response::Children2 { children, .. }) if children.len() == 3)
    );
}

#[test]
fn the_limit_of_recursive_removals_is_for_the_whole_request() {
    let server = start(&[]);
    let (mut client, _) = Raw::connect(server.address);
    // Each node with such a path counts as 1,001.
    let tops = ["a", "b"].map(|letter| format!("/{}", letter.repeat(256_000)));
    for top in &tops {
        client.call(raw::create(top, "", 0)).unwrap();
        (0..9).for_each(|child| drop(client.call(raw::create(&format!("{top}/{child}"), "", 0)).unwrap()));
    }
    let ops = tops.iter().map(|top| remove(top)).collect();
    assert_eq!(
        results(&mut client, Request::Multi { ops }),
        [MultiResult::RolledBack, MultiResult::Error(ErrorCode::NotEmpty)]
    );
    assert_eq!(client.call(remove(&tops[1])), Ok(Response::Empty));
    assert_eq!(tops.map(|top| client.call(raw::exists(&top)).is_ok()), [true, false]);
}

#[test]
fn replies_and_events_have_long_xids() {
    let server = start(&[]);
    assert!(with_long_xids(&server, 1).hung_up());
    let mut client = with_long_xids(&server, 0);
    assert_eq!(client.frame()[..4], [0, 0, 0, 11]);
    for (xid, request) in [
        (1, raw::watching(raw::exists("/a"))),
        (0xffff_fffe, raw::create("/a", "", 0)),
        (-2, Request::Ping),
        (i64::MAX, Request::Close),
    ] {
        let mut short = bytes::BytesMut::new();
        request.encode(0, &mut short);
        client.write(&[&(short.len() as u32).to_be_bytes()[..], &xid.to_be_bytes(), &short[8..]].concat());
    }
    for xid in [1, -1, 0xffff_fffe, -2, i64::MAX] {
        assert_eq!(client.frame()[..8], xid.to_be_bytes());
    }
}
