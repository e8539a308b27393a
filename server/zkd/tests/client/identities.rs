//! The identities that a write uses after its connection has authenticated.

use std::time::Duration;

use bytes::{Buf, Bytes};
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw, same_session};
use zke_tree::{Command, WriteOp};
use zke_wire::{Acl, ErrorCode, Id, Request, perms, xid};

use crate::client::server::Server;

/// Creates a node that only the authenticated identities of this connection may use.
fn own(path: &str) -> Request {
    let acl = vec![Acl { perms: perms::ALL, id: Id::new("auth", "") }];
    let data = Some(Bytes::from_static(b"data"));
    Request::Create { path: path.to_owned(), data, acl, flags: 0, with_stat: false }
}

/// Returns the first error code.
fn create_as(client: &mut Raw, user: &'static str, path: &str) -> i32 {
    client.send_all(&[(xid::AUTH, raw::auth("digest", user)), (1, own(path))]);
    let mut codes = (0..2).map(|_| client.frame().slice(size_of::<i32>() + size_of::<i64>()..).get_i32());
    codes.find(|code| *code != 0).unwrap_or(0)
}

#[test]
fn an_outdated_password_grants_no_identity_and_does_not_close_the_session() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"listed": {"ann": "new"}}"#).unwrap();
    let server = Server::start_with(&[("zookeeper.zke.usersFile", file.path().to_str().unwrap())]);
    let (mut first, granted) = Raw::connect(server.address);
    assert_eq!(create_as(&mut first, "ann:old", "/a"), ErrorCode::AuthFailed.code());
    let mut again = Raw::dial(server.address);
    again.ask_session(&same_session(&granted));
    assert_eq!(create_as(&mut again, "ann:old", "/a"), ErrorCode::InvalidAcl.code());
    assert_eq!(create_as(&mut again, "ann:new", "/a"), 0);

    let guesses = (0..1_000).take_while(|_| again.call(raw::auth("digest", "ann:guess")).is_ok()).count();
    assert_eq!(guesses, 63, "the connection ends after 64 wrong passwords");
    assert!(server.clients.stats.auth_failures.get() >= 64);
}

#[test]
fn the_password_of_a_removed_user_does_not_open_its_nodes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"requested": {"ann": "leaked"}}"#).unwrap();
    let server = Server::start_with(&[("zookeeper.zke.usersFile", file.path().to_str().unwrap())]);
    let (mut first, granted) = Raw::connect(server.address);
    // The ACL now contains the digest of the password, too.
    assert_eq!(create_as(&mut first, "ann:leaked", "/a"), 0);
    std::fs::write(&file, r#"{"removed": ["ann"]}"#).unwrap();
    server.daemon.access.reload();
    let create = |user, path| create_as(&mut Raw::connect(server.address).0, user, path);
    assert_eq!(create("ann:leaked", "/a/b"), ErrorCode::AuthFailed.code());
    assert_eq!(create("bob:any", "/b"), 0);
    let mut again = Raw::dial(server.address);
    again.ask_session(&same_session(&granted));
    assert_eq!(create_as(&mut again, "ann:leaked", "/a/b"), ErrorCode::InvalidAcl.code());
    assert_eq!(again.call(raw::get("/a")), Err(ErrorCode::NoAuth));
}

#[test]
fn a_queued_read_does_not_use_identities_that_were_added_after_it() {
    let server = Server::start();
    assert_eq!(create_as(&mut Raw::connect(server.address).0, "ann:a", "/secret"), 0);
    let (mut client, _) = Raw::connect(server.address);
    client.send_all(&[
        (1, raw::create("/open", "", 0)),
        (2, raw::get("/secret")),
        (xid::AUTH, raw::auth("digest", "ann:a")),
        (3, raw::get("/secret")),
    ]);
    let xid_and_code = |mut frame: Bytes| (frame.get_i32(), frame.slice(size_of::<i64>()..).get_i32());
    let mut codes: Vec<_> = (0..4).map(|_| xid_and_code(client.frame())).collect();
    codes.sort_unstable();
    assert_eq!(codes, [(xid::AUTH, 0), (1, 0), (2, ErrorCode::NoAuth.code()), (3, 0)]);
}

#[test]
fn skip_acl_opens_every_node() {
    for (value, expected) in [("yes", 0), ("true", ErrorCode::NoAuth.code())] {
        let server = Server::start_with(&[("zookeeper.skipACL", value)]);
        let [_, by_stranger] = [("ann:a", "/ann"), ("bob:b", "/ann/child")].map(|(user, path)| {
            let (mut client, _) = Raw::connect(server.address);
            create_as(&mut client, user, path)
        });
        assert_eq!(by_stranger, expected, "skipACL={value}");
    }
}

#[test]
fn a_write_uses_only_the_identities_authenticated_before_it_was_sent() {
    let server = Server::start();
    let ensemble = &server.clients.member;
    wait_until("the apply level rises", Duration::from_secs(60), || {
        ensemble.state().read().keeps_identities()
    })
    .unwrap();
    let (mut client, granted) = Raw::connect(server.address);
    let ann = (xid::AUTH, raw::auth("digest", "ann:a"));
    let bob = (xid::AUTH, raw::auth("digest", "bob:b"));
    client.send_all(&[(1, own("/nobody")), ann, (2, own("/ann")), bob, (3, own("/both"))]);
    // Authentication is answered before earlier writes.
    let mut answers: Vec<(i32, i32)> = (0..5)
        .map(|_| {
            let mut frame = client.frame();
            let xid = frame.get_i32();
            frame.advance(size_of::<i64>());
            (xid, frame.get_i32())
        })
        .collect();
    answers.sort_unstable();
    let refused = ErrorCode::InvalidAcl.code();
    assert_eq!(answers, [(xid::AUTH, 0), (xid::AUTH, 0), (1, refused), (2, 0), (3, 0)]);
    let users = |path| ensemble.state().read().get_acl(path, &[Id::new("super", "")]).unwrap().0.len();
    assert_eq!((users("/ann"), users("/both")), (1, 2));

    let mut other = Raw::dial(server.address);
    other.ask_session(&same_session(&granted));
    assert_eq!(
        other.call(raw::set("/ann", "x")),
        Err(ErrorCode::NoAuth),
        "this connection has proven nothing"
    );
    other.call(raw::auth("digest", "ann:a")).unwrap();
    assert!(other.call(raw::set("/ann", "x")).is_ok());
}

/// Repeats the steps of ZooKeeper's own test of this scheme.
#[test]
fn the_key_scheme_grants_access_to_clients_with_a_multiple_of_the_key() {
    let provider = "org.apache.zookeeper.server.auth.KeyAuthenticationProvider";
    let server = Server::start_with(&[("zookeeper.authProvider.1", provider)]);
    let client = |key: Option<&str>| {
        let (mut client, _) = Raw::connect(server.address);
        let added = key.map(|key| client.call(raw::auth("key", key)));
        (client, added)
    };
    let (mut owner, added) = client(Some("any, while there is no key"));
    assert!(matches!(added, Some(Ok(_))), "{added:?}");
    owner.call(own("/abc")).unwrap();
    owner.call(own("/key")).unwrap();
    owner.call(raw::set("/key", "5")).unwrap();

    assert_eq!(client(None).0.call(raw::get("/abc")), Err(ErrorCode::NoAuth));
    assert_eq!(client(Some("26")).1, Some(Err(ErrorCode::AuthFailed)));
    for key in ["25", "125"] {
        client(Some(key)).0.call(raw::set("/abc", "x")).unwrap();
    }
}

#[test]
fn identities_are_removed_from_the_state_when_their_connection_closes() {
    let server = Server::start();
    let state = server.clients.member.state();
    wait_until("the apply level rises", Duration::from_secs(60), || state.read().keeps_identities()).unwrap();
    let (mut client, granted) = Raw::connect(server.address);
    for user in 0..20 {
        client.call(raw::auth("digest", &format!("{user}:a"))).unwrap();
    }
    client.call(own("/ann")).unwrap();
    let kept = || {
        let state = state.read();
        let session = state.session(granted.session_id).expect("its timeout is not over");
        let (session, attach_epoch) = (session.id, session.attach_epoch);
        let op = WriteOp::Check { path: String::new(), version: -1 };
        state.writer(&Command::Write { session, attach_epoch, op }).len()
    };
    assert_eq!(kept(), 21);
    drop(client);
    wait_until("the identities are removed", Duration::from_secs(60), || kept() == 0).unwrap();
}
