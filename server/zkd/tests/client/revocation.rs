//! The effect of changed lists of users on open connections.

use std::fs;
use std::time::Duration;

use tempfile::TempDir;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};

use crate::client::sasl::log_in;
use crate::client::server::Server;

/// The digest of `super:secret`.
const SUPER: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

struct Lists {
    server: Server,
    dir: TempDir,
}

impl Lists {
    fn start() -> Lists {
        let dir = TempDir::new().unwrap();
        let write = |name, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let users =
            r#"{"superUser": {"name": "root", "password": "p"}, "requested": {"ann": "p", "bob": "p"}}"#;
        let server = Server::start_with(&[
            ("zookeeper.zke.usersFile", &write("users", &format!("\u{feff}{users}\r\n"))),
            ("zookeeper.zke.superDigestFile", &write("digest", &format!("\u{feff}{SUPER}\r\n"))),
            ("java.security.auth.login.config", &write("jaas", &jaas("user_kafka=p user_solr=p"))),
            ("zookeeper.minSessionTimeout", "600000"),
            ("zookeeper.maxSessionTimeout", "600000"),
        ]);
        Lists { server, dir }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
        self.server.daemon.access.reload();
    }

    fn digest(&self, credentials: &str) -> Raw {
        let (mut client, _) = Raw::connect(self.server.address);
        client.call(raw::auth("digest", credentials)).unwrap();
        client
    }

    fn sasl(&self, user: &str) -> Raw {
        let (mut client, _) = Raw::connect(self.server.address);
        log_in(&mut client, user, "p").unwrap();
        client
    }
}

fn jaas(users: &str) -> String {
    format!("Server {{ a.DigestLoginModule required {users}; }};")
}

/// Connections are checked in the order of their age, so the `closed` ones must be the newest.
fn expect(open: &mut [Raw], closed: &mut [Raw]) {
    for (index, client) in closed.iter_mut().enumerate() {
        assert!(client.hung_up(), "connection {index} is open");
    }
    for client in open {
        client.call(raw::get("/")).unwrap();
    }
}

#[test]
fn a_removed_user_is_disconnected_and_a_user_with_a_new_password_is_not() {
    let lists = Lists::start();
    let mut open =
        [lists.digest("guest:any"), lists.digest("super:secret"), lists.sasl("solr"), lists.digest("bob:p")];
    let mut closed = [lists.digest("ann:p"), lists.sasl("ann"), lists.sasl("kafka"), lists.digest("root:p")];
    lists.write("digest", "super:smGaoVKd/cQkjm7b88GyorAUz20=");
    lists.write("jaas", &jaas("user_solr=new"));
    // The super user becomes an ordinary user.
    lists.write("users", r#"{"requested": {"bob": "new", "root": "p"}}"#);
    expect(&mut open, &mut closed);

    lists.write("jaas", &jaas(""));
    lists.write("users", "{}");
    let (open, last_users) = open.split_at_mut(2);
    expect(open, last_users);
}

#[test]
fn a_missing_empty_or_invalid_file_disconnects_nobody() {
    for content in [None, Some(""), Some("{")] {
        let lists = Lists::start();
        let mut open = [lists.digest("ann:p"), lists.digest("root:p"), lists.sasl("kafka")];
        let mut closed = [lists.digest("super:secret")];
        for name in ["users", "jaas"] {
            match content {
                Some(text) => lists.write(name, text),
                None => fs::remove_file(lists.dir.path().join(name)).unwrap(),
            }
        }
        lists.write("digest", "successor:smGaoVKd/cQkjm7b88GyorAUz20=");
        expect(&mut open, &mut closed);
    }
}

#[test]
fn an_emptied_file_of_super_digests_revokes_the_super_user() {
    let lists = Lists::start();
    let (mut open, mut closed) = ([lists.digest("root:p")], [lists.digest("super:secret")]);
    lists.write("digest", "\n");
    expect(&mut open, &mut closed);
}

#[test]
fn reconnects_without_a_login_do_not_keep_a_session_alive() {
    let server = Server::start_with(&[
        ("zookeeper.enforce.auth.enabled", "true"),
        ("zookeeper.enforce.auth.schemes", "digest"),
        ("zookeeper.maxSessionTimeout", "6000"),
    ]);
    let (mut holder, granted) = Raw::connect(server.address);
    holder.call(raw::auth("digest", "ann:p")).unwrap();
    let reconnect = || {
        let mut client = Raw::dial(server.address);
        let mut requests = bytes::BytesMut::new();
        raw::same_session(&granted).encode(&mut requests);
        // This request is accepted, but it is no login.
        raw::auth("ip", "").encode(zke_wire::xid::AUTH, &mut requests);
        client.write(&requests);
        client.try_frame().and_then(|_| client.try_frame());
        Ok(server.clients.member.state().read().session(granted.session_id).is_none().then_some(()))
    };
    wait_for("the session has expired", Duration::from_secs(120), reconnect).unwrap();
}
