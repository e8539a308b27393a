//! The effect of renewed and revoked certificates on new and open connections.

use std::fs;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{StreamOwned, version};
use zke_kit::wait::wait_until;
use zke_test_client::raw;

use super::{Authority, Secure, client, dial_with, session, session_over};

#[test]
fn renewed_certificates_are_for_new_connections_and_drop_no_session() {
    let secure = Secure::start(&[]);
    let identity = secure.authority.leaf("client");
    let shown = |identity: &str| {
        let stream = dial_with(secure.secure(), Some(identity), &version::TLS13).unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    };
    let first = shown(&identity);
    let mut old = session(secure.secure(), Some(&identity), &version::TLS13).unwrap();

    // An incomplete renewal: the new certificate is written, but its key is not.
    let renewed = secure.authority.leaf("localhost");
    let (certificate, _) = renewed.split_at(renewed.find("-----BEGIN PRIVATE KEY").unwrap());
    secure.write("server.pem", certificate);
    secure.server.daemon.access.reload();
    assert_eq!(shown(&identity), first);
    let of_another = secure.authority.leaf("localhost");
    let (_, key) = of_another.split_at(of_another.find("-----BEGIN PRIVATE KEY").unwrap());
    secure.write("server.pem", &format!("{certificate}{key}"));
    secure.server.daemon.access.reload();
    assert_eq!(shown(&identity), first);

    secure.write("server.pem", &renewed);
    secure.server.daemon.access.reload();
    let second = shown(&identity);
    assert_ne!(second, first);
    assert!(old.call(raw::get("/")).is_ok());

    // The file is deleted, and written again.
    fs::remove_file(secure.dir.path().join("server.pem")).unwrap();
    secure.server.daemon.access.reload();
    assert_eq!(shown(&identity), second);
    secure.write("server.pem", &renewed);
    secure.server.daemon.access.reload();
    assert_eq!(shown(&identity), second);

    // A new CA for clients: certificates of the first one are refused, but open connections stay.
    let successor = Authority::new();
    secure.write("ca.pem", &successor.pem());
    secure.server.daemon.access.reload();
    assert!(session(secure.secure(), Some(&identity), &version::TLS13).is_none());
    assert!(session(secure.secure(), Some(&successor.leaf("client")), &version::TLS13).is_some());
    assert!(old.call(raw::get("/")).is_ok());
}

#[test]
fn a_revoked_certificate_stays_refused_while_its_ca_is_replaced() {
    let users = tempfile::NamedTempFile::new().unwrap();
    fs::write(&users, "{}").unwrap();
    let secure = Secure::start(&[("zookeeper.zke.usersFile", users.path().to_str().unwrap())]);
    let reload = |ca: &Authority, valid: &str| {
        let holder = zke_net::certificate::holder(&CertificateDer::from_pem_slice(valid.as_bytes()).unwrap());
        let file = serde_json::json!({"certificates": {"ca": ca.pem(), "holders": [holder]}});
        fs::write(&users, file.to_string()).unwrap();
        secure.server.daemon.access.reload();
    };
    // Begins a handshake, and pauses it when the server has answered the hello.
    let paused = |identity: &str| {
        let mut stream =
            StreamOwned::new(client(Some(identity), &version::TLS13), raw::dial(secure.secure()));
        stream.conn.write_tls(&mut stream.sock).unwrap();
        assert_eq!(stream.sock.peek(&mut [0]).unwrap(), 1);
        stream
    };
    let (valid, revoked) = (secure.authority.leaf("valid"), secure.authority.leaf("revoked"));

    // A renewal of the server's certificate does not fail a handshake.
    let begun = [paused(&valid), paused(&revoked)];
    secure.write("server.pem", &secure.authority.leaf("localhost"));
    reload(&secure.authority, &valid);
    assert_eq!(begun.map(|stream| session_over(stream).is_some()), [true, false]);

    // The users have the new CA, but the trust store does not have it yet.
    let successor = Authority::new();
    let valid = successor.leaf("valid");
    reload(&successor, &valid);
    assert!(session_over(paused(&revoked)).is_none());

    let begun = paused(&revoked);
    secure.write("ca.pem", &successor.pem());
    reload(&successor, &valid);
    assert!(session_over(begun).is_none());
    assert!(session_over(paused(&valid)).is_some());
}

#[test]
fn a_revoked_certificate_is_disconnected_also_after_its_ca_was_replaced() {
    let users = tempfile::NamedTempFile::new().unwrap();
    fs::write(&users, "{}").unwrap();
    let secure = Secure::start(&[
        ("zookeeper.zke.usersFile", users.path().to_str().unwrap()),
        ("zookeeper.minSessionTimeout", "600000"),
        ("zookeeper.maxSessionTimeout", "600000"),
    ]);
    let (other, own) = (Authority::new(), &secure.authority);
    let reload = |ca: &Authority, valid: &[String]| {
        let holder = |pem: &String| {
            zke_net::certificate::holder(&CertificateDer::from_pem_slice(pem.as_bytes()).unwrap())
        };
        let holders: Vec<_> = valid.iter().map(holder).collect();
        let file = serde_json::json!({"certificates": {"ca": ca.pem(), "holders": holders}});
        fs::write(&users, file.to_string()).unwrap();
        // Two files from Windows, joined by `cat`.
        secure.write("ca.pem", &format!("\u{feff}{}\u{feff}{}", other.pem().trim_end(), ca.pem()));
        secure.server.daemon.access.reload();
    };
    let wait_for_connections = |count| {
        wait_until("the revoked user is disconnected", Duration::from_secs(60), || {
            secure.server.clients.hub.connection_count() <= count
        })
        .unwrap();
    };
    let leaves = [other.leaf("ann"), own.leaf("ann"), own.leaf("bob"), own.leaf("eve")];
    reload(own, &leaves[1..]);
    let [mut foreign, mut ann, mut bob, _eve] =
        leaves.each_ref().map(|leaf| session(secure.secure(), Some(leaf), &version::TLS13).unwrap());
    let without_session = dial_with(secure.secure(), Some(&leaves[3]), &version::TLS12).unwrap();
    reload(own, &leaves[1..3]);
    wait_for_connections(3);
    assert!(session_over(without_session).is_none());
    assert!(bob.call(raw::get("/")).is_ok());

    reload(&Authority::new(), &leaves[1..2]);
    wait_for_connections(2);
    assert!(ann.call(raw::get("/")).is_ok() && foreign.call(raw::get("/")).is_ok());
}

#[test]
fn where_passwords_are_required_only_the_certificate_of_a_user_is_a_login() {
    let (users, own) = (tempfile::NamedTempFile::new().unwrap(), Authority::new());
    let [ann, revoked, forged] = [own.leaf("ann"), own.leaf("bob"), Authority::new().leaf("ann")];
    let holder =
        |pem: &String| zke_net::certificate::holder(&CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
    // Not even a listed subject and key count without the signature of the CA.
    let file =
        serde_json::json!({"certificates": {"ca": own.pem(), "holders": [holder(&ann), holder(&forged)]}});
    fs::write(&users, file.to_string()).unwrap();
    let secure = Secure::start(&[
        ("zookeeper.zke.usersFile", users.path().to_str().unwrap()),
        ("zookeeper.ssl.clientAuth", "none"),
        ("zookeeper.enforce.auth.enabled", "true"),
        ("zookeeper.enforce.auth.schemes", "sasl"),
    ]);
    secure.write("ca.pem", &own.pem());
    secure.server.daemon.access.reload();
    let reads = |identity: Option<&String>| {
        let client = session(secure.secure(), identity.map(String::as_str), &version::TLS13);
        client.map(|mut client| client.call(raw::get("/")).is_ok())
    };
    assert_eq!(
        [Some(&ann), Some(&revoked), Some(&forged), None].map(reads),
        [Some(true), None, Some(false), Some(false)]
    );
}
