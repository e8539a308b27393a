//! Limits on connections: which ones are refused.

use std::time::Duration;

use bytes::BytesMut;
use zke_front::admission::limits::Resource;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};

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
    assert_eq!(server.metric("large_requests_rejected"), 1.0);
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
        let watch = |number| zke_wire::Request::AddWatch {
            path: format!("/{number}{}", "x".repeat(1_000_000)),
            mode: 0,
        };
        (0..5).take_while(|number| client.call(watch(*number)).is_ok()).count()
    };
    // One connection may use a quarter.
    assert_eq!((accepted("8192"), accepted("0")), (3, 5));
}
