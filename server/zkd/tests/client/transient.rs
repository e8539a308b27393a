//! Containers and TTL nodes: how they are created, and their deletion by the leader.

use bytes::Bytes;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ErrorCode, EventKind, MultiResult, OpCode, Request, Response, Stat};

use crate::client::server::Server;

/// Makes the leader check often for containers and TTL nodes to delete.
const CHECKS_OFTEN: (&str, &str) = ("znode.container.checkIntervalMs", "100");

fn container(path: &str) -> Request {
    Request::CreateContainer { path: path.to_owned(), data: None, acl: vec![Acl::open()], flags: 4 }
}

fn with_ttl(path: &str, ttl_ms: i64) -> Request {
    let data = Some(Bytes::from_static(b"data"));
    Request::CreateTtl { path: path.to_owned(), data, acl: vec![Acl::open()], flags: 5, ttl_ms }
}

fn stat_of_new(response: Result<Response, ErrorCode>) -> Stat {
    match response {
        Ok(Response::Create2 { stat, .. }) => stat,
        other => panic!("not the answer to createContainer or createTTL: {other:?}"),
    }
}

#[test]
fn a_container_is_deleted_after_its_last_child_and_a_ttl_node_after_its_ttl() {
    let server = Server::start_with(&[CHECKS_OFTEN]);
    let (mut client, _) = Raw::connect(server.address);
    assert_eq!(stat_of_new(client.call(container("/locks"))).ephemeral_owner, 0);
    client.call(container("/unused")).unwrap();
    client.call(raw::create("/locks/one", "", 0)).unwrap();
    client.call(raw::watching(raw::exists("/locks"))).unwrap();
    client.call(raw::delete("/locks/one")).unwrap();
    let (_, event) = client.event();
    assert_eq!((event.kind, &*event.path), (EventKind::NodeDeleted, "/locks"));

    let stat = stat_of_new(client.call(with_ttl("/ttl", 300)));
    assert_eq!((stat.ephemeral_owner, stat.data_length), (0, 4));
    client.call(raw::watching(raw::exists("/ttl"))).unwrap();
    let (_, event) = client.event();
    assert_eq!((event.kind, &*event.path), (EventKind::NodeDeleted, "/ttl"));
    // The leader has checked several times by now.
    assert!(client.call(raw::exists("/unused")).is_ok());
}

#[test]
fn a_multi_creates_container_and_ttl_nodes() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    client.send(3, &Request::Multi { ops: vec![container("/c"), with_ttl("/c/t", 60_000)] });
    let (_, response) = client.reply(OpCode::Multi);
    let Response::Multi { results } = response else { panic!("{response:?}") };
    let paths = results.iter().map(|result| match result {
        MultiResult::Create2 { path, .. } => path.as_str(),
        other => panic!("{other:?}"),
    });
    assert_eq!(paths.collect::<Vec<_>>(), ["/c", "/c/t"]);
    assert_eq!(client.call(with_ttl("/none", 0)), Err(ErrorCode::BadArguments));
    let plain = Request::Create {
        path: "/none".to_owned(),
        data: None,
        acl: vec![Acl::open()],
        flags: 5,
        with_stat: true,
    };
    assert_eq!(client.call(plain), Err(ErrorCode::BadArguments));
}

#[test]
fn nodes_with_a_time_to_live_can_be_switched_off() {
    let server = Server::start_with(&[("zookeeper.extendedTypesEnabled", "false")]);
    let (mut client, _) = Raw::connect(server.address);
    assert_eq!(client.call(with_ttl("/ttl", 60_000)), Err(ErrorCode::Unimplemented));
    let multi = Request::Multi { ops: vec![container("/c"), with_ttl("/ttl", 60_000)] };
    assert_eq!(client.call(multi), Err(ErrorCode::Unimplemented));
    assert_eq!(client.call(raw::exists("/c")), Err(ErrorCode::NoNode));
    assert!(client.call(container("/c")).is_ok());
}
