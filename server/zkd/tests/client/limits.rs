//! Limits on connections and requests: which ones are refused, and how that is counted.

use std::time::Duration;

use bytes::BytesMut;
use zke_front::admission::limits::Resource;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ErrorCode, Id, Request, perms};

use crate::client::server::Server;

#[test]
fn connections_are_limited_per_address_and_in_total() {
    let server = Server::start_with(&[("maxClientCnxns", "2"), ("maxCnxns", "100")]);
    let (_one, _) = Raw::connect(server.address);
    let (two, _) = Raw::connect(server.address);
    assert!(Raw::dial(server.address).hung_up());
    drop(two);
    let (_again, _) = connect_soon(&server);
    drop(server);

    let server = Server::start_with(&[("maxClientCnxns", "0"), ("maxCnxns", "1")]);
    let (_one, _) = Raw::connect(server.address);
    assert!(Raw::dial(server.address).hung_up());
}

#[test]
fn connections_are_limited_in_rate() {
    let throttle = [("connection_throttle_tokens", "2"), ("connection_throttle_fill_time", "3600000")];
    let server = Server::start_with(&throttle);
    let _clients = [Raw::connect(server.address), Raw::connect(server.address)];
    let mut late = Raw::dial(server.address);
    let mut out = BytesMut::new();
    raw::new_session().encode(&mut out);
    late.write(&out);
    assert!(late.hung_up());
    // Four-letter words are not throttled.
    let mut word = Raw::dial(server.address);
    word.write(b"srvr");
    assert!(word.rest().contains("Mode: "));
}

#[test]
fn a_connection_without_a_session_is_closed_after_the_timeout() {
    let server = Server::start_with(&[("zookeeper.nio.sessionlessCnxnTimeout", "50")]);
    assert!(Raw::dial(server.address).hung_up());
    assert_eq!(server.metric("sessionless_connections_expired"), 1.0);
}

#[test]
fn requests_that_wait_because_of_the_limit_of_the_server_are_counted() {
    for (limit, waits) in [("1000", false), ("1", true)] {
        let server = Server::start_with(&[("zookeeper.request_throttle_max_requests", limit)]);
        let (mut client, _) = Raw::connect(server.address);
        let requests: Vec<_> = (0..50).map(|xid| (xid, raw::create("/n-", "", 2))).collect();
        client.send_all(&requests);
        for (_, request) in &requests {
            assert_eq!(client.reply(request.op()).0.err, None);
        }
        assert_eq!(server.metric("request_throttle_wait_count") > 0.0, waits, "{limit}");
    }
}

#[test]
fn a_long_request_that_gets_no_memory_is_counted_as_rejected() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    // As if other clients had reserved all memory for incomplete requests.
    server.clients.hub.accounts.pool(Resource::PartialRequests).change_common(0, 1 << 30);
    client.write(&1_000_000_i32.to_be_bytes());
    client.write(&[0; 20_000]);
    assert!(client.hung_up());
    assert_eq!((server.metric("large_requests_rejected"), server.refusals("PartialRequests")), (1.0, 1.0));
}

/// Connects with retries, because the slot of a closed connection is released with a short delay.
fn connect_soon(server: &Server) -> (Raw, zke_wire::ConnectResponse) {
    wait_for("a free place", Duration::from_secs(5), || {
        let mut raw = Raw::dial(server.address);
        let mut out = BytesMut::new();
        raw::new_session().encode(&mut out);
        let frame = if raw.try_write(&out) { raw.try_frame() } else { None };
        Ok(frame.map(|frame| (raw, zke_wire::ConnectResponse::decode(frame).unwrap())))
    })
    .unwrap()
}

#[test]
fn the_memory_for_watches_can_be_configured() {
    let accepted = |kib| {
        let server = Server::start_with(&[("watchMemoryLimitInKb", kib)]);
        let (mut client, _) = Raw::connect(server.address);
        let watch =
            |number| Request::AddWatch { path: format!("/{number}{}", "x".repeat(1_000_000)), mode: 0 };
        ((0..5).take_while(|number| client.call(watch(*number)).is_ok()).count(), server.refusals("Watches"))
    };
    // One connection may use a quarter.
    assert_eq!((accepted("8192"), accepted("0")), ((3, 1.0), (5, 0.0)));
}

#[test]
fn each_limit_that_zookeeper_lacks_counts_its_own_refusals() {
    let server = crate::client::keeper::start(&[]);
    let (mut client, _) = Raw::connect(server.address);
    let long = |name: &str, flags| raw::create(&format!("/{name}{}", "x".repeat(1_500_000)), "", flags);
    client.call(long("first", 1)).unwrap();
    client.call(raw::create("/deep", "", 0)).unwrap();
    (0..12).for_each(|number| drop(client.call(long(&format!("deep/{number}"), 0)).unwrap()));
    let entry = |host| Acl { perms: perms::ALL, id: Id::new("digest", format!("{host}:x")) };
    let acl = (0..1_001).map(entry).collect();
    let leaving = Some("1,".repeat(600));
    for (limit, request, code) in [
        ("Ephemerals", long("second", 1), ErrorCode::QuotaExceeded),
        ("ListReply", raw::children("/deep"), ErrorCode::MarshallingError),
        ("ListReply", Request::MultiRead { ops: vec![raw::children("/deep")] }, ErrorCode::MarshallingError),
        (
            "RecursiveDelete",
            Request::RemoveRecursive { path: "/deep".to_owned(), limit: 99 },
            ErrorCode::NotEmpty,
        ),
        ("AclSize", Request::SetAcl { path: "/deep".to_owned(), acl, version: -1 }, ErrorCode::InvalidAcl),
        (
            "Servers",
            Request::Reconfig { joining: None, leaving, new_members: None, config_id: -1 },
            ErrorCode::BadArguments,
        ),
    ] {
        let before = server.refusals(limit);
        assert_eq!(
            (client.call(request).err(), server.refusals(limit)),
            (Some(code), before + 1.0),
            "{limit}"
        );
    }
    // These errors are ZooKeeper's and Keeper's too.
    client.call(Request::RemoveRecursive { path: "/deep".to_owned(), limit: 2 }).unwrap_err();
    client.call(Request::SetAcl { path: "/deep".to_owned(), acl: Vec::new(), version: -1 }).unwrap_err();
    assert_eq!(
        ["RecursiveDelete", "AclSize", "TreeSize"].map(|limit| server.refusals(limit)),
        [1.0, 1.0, 0.0]
    );

    client.write(&(17_i32 << 20).to_be_bytes());
    assert!(client.hung_up());
    let (mut client, _) = Raw::connect(server.address);
    client.send(-4, &raw::auth("digest", &format!("{}:x", "u".repeat(40_000))));
    client.xids_to_the_end();
    wait_for("the counts", Duration::from_secs(30), || {
        Ok((["RequestSize", "Identities"].map(|limit| server.refusals(limit)) == [1.0; 2]).then_some(()))
    })
    .unwrap();
}
