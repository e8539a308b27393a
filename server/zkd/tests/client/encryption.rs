//! TLS for clients: which ones are accepted, with which identity, and the effect of renewed certificates.

use std::fs;
use std::io::{BufRead as _, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned,
    SupportedProtocolVersion, version,
};
use tempfile::TempDir;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ErrorCode, Id, Request, perms};

use crate::server::Server;

/// A CA and the certificates that it signs, as PEM.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "the CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns a certificate for `name` with its key.
    fn leaf(&self, name: &str) -> String {
        self.leaf_of(name, |_| {})
    }

    fn leaf_of(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> String {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, "zke");
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        params.signed_by(&key, &self.0).unwrap().pem() + &key.serialize_pem()
    }
}

/// A server's files, and the server.
struct Secure {
    authority: Authority,
    dir: TempDir,
    server: Server,
}

impl Secure {
    fn start(properties: &[(&str, &str)]) -> Secure {
        let authority = Authority::new();
        let dir = TempDir::new().unwrap();
        fs::write(dir.path().join("server.pem"), authority.leaf("localhost")).unwrap();
        fs::write(dir.path().join("ca.pem"), authority.pem()).unwrap();
        let server = start(&dir.path().join("server.pem"), &dir.path().join("ca.pem"), properties);
        Secure { authority, dir, server }
    }

    fn secure(&self) -> SocketAddr {
        self.server.secure.unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.dir.path().join(file), text).unwrap();
    }
}

fn start(key_store: &Path, trust_store: &Path, properties: &[(&str, &str)]) -> Server {
    let (key_store, trust_store) = (key_store.display().to_string(), trust_store.display().to_string());
    let mut all = vec![
        ("secureClientPort", "2281"),
        ("zookeeper.ssl.keyStore.location", key_store.as_str()),
        ("zookeeper.ssl.trustStore.location", trust_store.as_str()),
        ("zookeeper.maxClientCnxns", "0"),
    ];
    all.extend(properties);
    Server::start_with(&all)
}

/// A verifier that accepts any server certificate, as clients of ZooKeeper often do.
#[derive(Debug)]
struct AcceptAllVerifier;

impl ServerCertVerifier for AcceptAllVerifier {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    // The certificate may be of version 1, which rustls does not parse. These tests are about the client's identity.
    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

const VERSIONS: [&SupportedProtocolVersion; 2] = [&version::TLS12, &version::TLS13];

/// Returns the client's side of a handshake; `identity` is a certificate with its key, as PEM.
fn client(identity: Option<&str>, version: &'static SupportedProtocolVersion) -> ClientConnection {
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAllVerifier));
    let config = match identity {
        None => builder.with_no_client_auth(),
        Some(pem) => {
            let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().unwrap();
            let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap();
            let key = aws_lc_rs::default_provider().key_provider.load_private_key(key).unwrap();
            let certified = rustls::sign::CertifiedKey::new(chain, key);
            builder.with_client_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(certified)))
        }
    };
    ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap()
}

/// Does the whole handshake.
fn dial_with(
    server: SocketAddr,
    identity: Option<&str>,
    version: &'static SupportedProtocolVersion,
) -> std::io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut stream = StreamOwned::new(client(identity, version), raw::dial(server));
    while stream.conn.is_handshaking() {
        stream.conn.complete_io(&mut stream.sock)?;
    }
    Ok(stream)
}

fn dial(server: SocketAddr, identity: Option<&str>) -> std::io::Result<Raw> {
    dial_with(server, identity, &version::TLS13).map(Raw::over)
}

/// Opens a session with this identity; `None` if the server refuses it.
fn session(
    server: SocketAddr,
    identity: Option<&str>,
    version: &'static SupportedProtocolVersion,
) -> Option<Raw> {
    session_over(dial_with(server, identity, version).ok()?)
}

fn session_over(mut stream: StreamOwned<ClientConnection, TcpStream>) -> Option<Raw> {
    // In TLS 1.3, the client finishes before the server has checked its certificate.
    let mut out = bytes::BytesMut::new();
    raw::new_session().encode(&mut out);
    std::io::Write::write_all(&mut stream, &out).ok()?;
    let mut answer = [0; 4 + 37];
    stream.read_exact(&mut answer).ok()?;
    Some(Raw::over(stream))
}

#[test]
fn a_client_is_identified_by_its_certificate_subject() {
    let root = ("zookeeper.X509AuthenticationProvider.superUser", "O=zke,CN=root");
    let secure = Secure::start(&[root]);
    for (n, version) in VERSIONS.into_iter().enumerate() {
        let identity = secure.authority.leaf("client");
        let mut client = session(secure.secure(), Some(&identity), version).unwrap();
        let who = raw::who_am_i(&mut client);
        assert_eq!(who[1..], [("x509".to_owned(), "O=zke,CN=client".to_owned())]);
        client.call(raw::auth("x509", "")).unwrap();
        let path = format!("/own{n}");
        let acl = vec![Acl { perms: perms::ALL, id: Id::new("x509", "O=zke,CN=client") }];
        let create = Request::Create { path: path.clone(), data: None, acl, flags: 0, with_stat: false };
        assert_eq!(client.call(create), raw::created(&path));
        assert!(client.call(raw::set(&path, &"x".repeat(500_000))).is_ok());
        assert_eq!(raw::data_of(client.call(raw::get(&path))).0.len(), 500_000);

        let other = secure.authority.leaf("other");
        let mut other = session(secure.secure(), Some(&other), version).unwrap();
        assert_eq!(other.call(raw::get(&path)), Err(ErrorCode::NoAuth));
        let root = secure.authority.leaf("root");
        let mut root = session(secure.secure(), Some(&root), version).unwrap();
        assert!(raw::who_am_i(&mut root).contains(&("super".to_owned(), "O=zke,CN=root".to_owned())));
        assert!(root.call(raw::get(&path)).is_ok());
    }
}

#[test]
fn admin_commands_list_encrypted_connections_separately() {
    let secure = Secure::start(&[("4lw.commands.whitelist", "*")]);
    let address = secure.server.serve_http(zkd::monitoring::http::admin(Arc::clone(&secure.server.daemon)));
    let identity = secure.authority.leaf("client");
    let _plain = Raw::connect(secure.server.address);
    let _encrypted = session(secure.secure(), Some(&identity), &version::TLS13).unwrap();
    for command in ["connections", "stats"] {
        let (_, body) = crate::fetch::get(address, &format!("/commands/{command}"));
        let answer: serde_json::Value = serde_json::from_str(&body).unwrap();
        for list in ["connections", "secure_connections"] {
            assert_eq!(answer[list].as_array().unwrap().len(), 1, "{list} in {body}");
        }
    }
}

#[test]
fn untrusted_client_certificates_are_refused() {
    let stranger = Authority::new();
    let before = |params: &mut CertificateParams| params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let server_only = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    };
    for (client_auth, without) in [("need", false), ("want", true)] {
        let secure = Secure::start(&[("zookeeper.ssl.clientAuth", client_auth)]);
        let bad = [
            ("of another CA of the same name", stranger.leaf("client")),
            ("expired", secure.authority.leaf_of("client", before)),
            ("for servers only", secure.authority.leaf_of("client", server_only)),
        ];
        for version in VERSIONS {
            for (what, identity) in &bad {
                assert!(session(secure.secure(), Some(identity), version).is_none(), "{what}");
            }
            assert_eq!(session(secure.secure(), None, version).is_some(), without, "{client_auth}");
        }
    }
    let secure = Secure::start(&[("zookeeper.ssl.clientAuth", "none")]);
    // The server did not ask for the certificate.
    let identity = secure.authority.leaf("client");
    let mut client = session(secure.secure(), Some(&identity), &version::TLS13).unwrap();
    assert_eq!(raw::who_am_i(&mut client).len(), 1);
}

/// Some scripts sign every certificate with the extensions of a CA.
#[test]
fn a_client_certificate_with_ca_true_is_verified_like_any_other() {
    fn with_ca_true(issuer: &Authority, change: impl FnOnce(&mut CertificateParams)) -> String {
        issuer.leaf_of("client", |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            change(params);
        })
    }
    let secure = Secure::start(&[]);
    let ca = &secure.authority;
    let through_intermediate = |is_ca, usage| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "intermediate");
        (params.is_ca, params.key_usages) = (is_ca, vec![usage]);
        let issuer =
            Authority(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &ca.0).unwrap());
        with_ca_true(&issuer, |_| {}) + &issuer.pem()
    };
    let is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let good = [with_ca_true(ca, |_| {}), through_intermediate(is_ca, KeyUsagePurpose::KeyCertSign)];
    let bad = [
        ("of another CA of the same name", with_ca_true(&Authority::new(), |_| {})),
        ("signed by a client", through_intermediate(IsCa::ExplicitNoCa, KeyUsagePurpose::KeyCertSign)),
        ("signed by a client with CA:TRUE", through_intermediate(is_ca, KeyUsagePurpose::DigitalSignature)),
        ("expired", with_ca_true(ca, |it| it.not_after = rcgen::date_time_ymd(2001, 1, 1))),
        (
            "for servers only",
            with_ca_true(ca, |it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
        ),
        ("for certificates only", with_ca_true(ca, |it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign])),
    ];
    for version in VERSIONS {
        for identity in &good {
            let mut client = session(secure.secure(), Some(identity), version).unwrap();
            assert_eq!(raw::who_am_i(&mut client)[1..], [("x509".to_owned(), "O=zke,CN=client".to_owned())]);
        }
        for (what, identity) in &bad {
            assert!(session(secure.secure(), Some(identity), version).is_none(), "{what}");
        }
    }
}

/// Many clients have self-signed certificates, and the server's trust store contains all of them.
#[test]
fn a_self_signed_certificate_in_the_trust_store_is_accepted() {
    let own = |name: &str, is_ca, not_after| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params.not_after = rcgen::date_time_ymd(not_after, 1, 1);
        let key = KeyPair::generate().unwrap();
        let key_pem = key.serialize_pem();
        let issuer = Authority(CertifiedIssuer::self_signed(params, key).unwrap());
        let identity = issuer.pem() + &key_pem;
        (issuer, identity)
    };
    // The trust store decides, not the date, as in Java.
    let (friend, friend_identity) = own("friend", IsCa::NoCa, 2001);
    let (authority, authority_identity) = own("CA", IsCa::Ca(BasicConstraints::Unconstrained), 4096);
    let (_, stranger_identity) = own("friend", IsCa::NoCa, 4096);
    let secure = Secure::start(&[]);
    for (trusted, what) in [(friend.pem() + &authority.pem(), "with a CA"), (friend.pem(), "without")] {
        secure.write("ca.pem", &trusted);
        secure.server.daemon.access.reload();
        for version in VERSIONS {
            let mut client = session(secure.secure(), Some(&friend_identity), version).unwrap();
            assert!(raw::who_am_i(&mut client).contains(&("x509".to_owned(), "CN=friend".to_owned())));
            let has_ca = trusted.contains(&authority.pem());
            assert_eq!(session(secure.secure(), Some(&authority_identity), version).is_some(), has_ca);
            assert_eq!(session(secure.secure(), Some(&authority.leaf("x")), version).is_some(), has_ca);
            // The name alone is not enough, and the owner of such a certificate must not sign identities.
            for other in [&stranger_identity, &friend.leaf("root")] {
                assert!(session(secure.secure(), Some(other), version).is_none(), "{what}");
            }
        }
    }
}

#[test]
fn port_unification_accepts_tls_and_plain_text_on_one_port() {
    let words = ("zookeeper.4lw.commands.whitelist", "ruok");
    let secure = Secure::start(&[("zookeeper.client.portUnification", "true"), words]);
    let identity = secure.authority.leaf("client");
    for address in [secure.server.address, secure.secure()] {
        assert!(session(address, Some(&identity), &version::TLS13).is_some());
        let mut word = dial(address, Some(&identity)).unwrap();
        word.write(b"ruok");
        assert_eq!(word.rest(), "imok");
    }
    assert!(Raw::connect(secure.server.address).0.call(raw::get("/")).is_ok());
    let mut word = Raw::dial(secure.server.address);
    word.write(b"ruok");
    assert_eq!(word.rest(), "imok");
}

#[test]
fn tls_on_the_plain_port_and_plain_text_on_the_tls_port_are_refused() {
    let secure = Secure::start(&[]);
    let identity = secure.authority.leaf("client");
    assert!(dial(secure.server.address, Some(&identity)).is_err());
    let mut plain = raw::dial(secure.secure());
    let mut out = bytes::BytesMut::new();
    raw::new_session().encode(&mut out);
    std::io::Write::write_all(&mut plain, &out).unwrap();
    let mut told = Vec::new();
    // The server sends at most a TLS alert, which is not an answer.
    let _ = plain.read_to_end(&mut told);
    assert!(told.len() < 36, "{told:?}");
    assert!(session(secure.secure(), Some(&identity), &version::TLS13).is_some());
}

#[test]
fn stalled_handshakes_do_not_block_other_clients() {
    let secure = Secure::start(&[
        ("netty.server.outstandingHandshake.limit", "1"),
        ("maxClientCnxns", "20"),
        ("client.portUnification", "true"),
    ]);
    let identity = secure.authority.leaf("client");
    for address in [secure.secure(), secure.server.address] {
        // Stall the handshakes of three times as many connections as `maxClientCnxns` allows.
        let stalled: Vec<_> = (0..60)
            .map(|_| {
                let mut stalled = raw::dial(address);
                client(None, &version::TLS13).write_tls(&mut stalled).unwrap();
                stalled
            })
            .collect();
        assert!(session(address, Some(&identity), &version::TLS13).is_some());
        // A silent connection holds its slot only until another connection needs it.
        let silent: Vec<_> = (0..60).map(|_| raw::dial(address)).collect();
        assert!(session(address, Some(&identity), &version::TLS13).is_some());
        drop((stalled, silent));
    }
}

#[test]
fn stalled_and_silent_handshakes_time_out() {
    let secure = Secure::start(&[]);
    let begun = Instant::now();
    let mut silent = raw::dial(secure.secure());
    let mut stalled = raw::dial(secure.secure());
    silent.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stalled.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    client(None, &version::TLS13).write_tls(&mut stalled).unwrap();
    // Read the server's answer to the hello, until the server closes the connection.
    let _ = stalled.read_to_end(&mut Vec::new());
    let of_stalled = begun.elapsed();
    assert_eq!(secure.server.metric("sessionless_connections_expired"), 0.0);
    assert!(secure.server.metric("outstanding_tls_handshake") >= 1.0);
    assert_eq!(silent.read(&mut [0; 1]).unwrap_or(0), 0);
    let of_silent = begun.elapsed();
    assert_eq!(secure.server.metric("unsuccessful_handshake"), 1.0);
    // The socket is closed before the gauge is lowered.
    while secure.server.metric("outstanding_tls_handshake") > 0.0 {
        assert!(begun.elapsed() < Duration::from_secs(60), "a handshake is still counted");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(of_stalled > Duration::from_secs(2), "{of_stalled:?}");
    assert!(of_silent > Duration::from_secs(8), "{of_silent:?}");
}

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
        let holder = zke_admin::users::holder(&CertificateDer::from_pem_slice(valid.as_bytes()).unwrap());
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
        let holder =
            |pem: &String| zke_admin::users::holder(&CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
        let holders: Vec<_> = valid.iter().map(holder).collect();
        let file = serde_json::json!({"certificates": {"ca": ca.pem(), "holders": holders}});
        fs::write(&users, file.to_string()).unwrap();
        // Two files from Windows, joined by `cat`.
        secure.write("ca.pem", &format!("\u{feff}{}\u{feff}{}", other.pem().trim_end(), ca.pem()));
        secure.server.daemon.access.reload();
    };
    let wait_for_connections = |count| {
        let begun = Instant::now();
        while secure.server.clients.hub.connection_count() > count {
            assert!(begun.elapsed() < Duration::from_secs(60), "the revoked user is still connected");
            std::thread::sleep(Duration::from_millis(10));
        }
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
fn only_the_configured_tls_versions_are_accepted() {
    for (protocols, taken) in
        [("TLSv1.2", [true, false]), ("TLSv1.3", [false, true]), ("TLSv1.2,TLSv1.3", [true; 2])]
    {
        let secure = Secure::start(&[("zookeeper.ssl.enabledProtocols", protocols)]);
        let identity = secure.authority.leaf("client");
        let got = VERSIONS.map(|version| session(secure.secure(), Some(&identity), version).is_some());
        assert_eq!(got, taken, "{protocols}");
    }
}

/// Files as kazoo's test suite makes them: key stores in Java's format, and certificates of X.509 version 1.
#[test]
fn java_key_stores_and_x509_v1_certificates_are_accepted() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client/testdata");
    let passwords = [
        ("zookeeper.ssl.keyStore.password", "apassword"),
        ("zookeeper.ssl.trustStore.password", "apassword"),
    ];
    let server = start(&data.join("keystore.jks"), &data.join("truststore.jks"), &passwords);
    let identity = |name: &str| fs::read_to_string(data.join(name)).unwrap();
    for version in VERSIONS {
        let get_in = |name: &str| session(server.secure.unwrap(), Some(&identity(name)), version);
        let mut client = get_in("client.pem").unwrap();
        assert_eq!(raw::who_am_i(&mut client)[1..], [("x509".to_owned(), "CN=client".to_owned())]);
        // Refused certificates: expired, signed by a certificate that may not sign, and not signed by the CA's key.
        for name in ["expired.pem", "under-client.pem", "forged.pem"] {
            assert!(get_in(name).is_none(), "{name}");
        }
    }
}

/// The C client and kazoo do not notice a second message in a record.
#[test]
fn no_tls_record_contains_two_messages() {
    const PINGS: usize = 200;
    let frame = |numbers: &[i32]| -> Vec<u8> {
        [numbers.len() as i32 * 4].iter().chain(numbers).flat_map(|number| number.to_be_bytes()).collect()
    };
    let (connect, ping) = (frame(&[0, 0, 0, 30_000, 0, 0, 16, 0, 0, 0, 0]), frame(&[-2, 11]));
    let secure = Secure::start(&[("zookeeper.ssl.clientAuth", "none")]);
    for version in VERSIONS {
        let mut stream =
            StreamOwned::new(client(None, version), TcpStream::connect(secure.secure()).unwrap());
        stream.write_all(&[connect.clone(), ping.repeat(PINGS)].concat()).unwrap();
        for _ in 0..=PINGS {
            // rustls returns the content of one record.
            let (length, body) = stream.fill_buf().unwrap().split_first_chunk().unwrap();
            let length = u32::from_be_bytes(*length) as usize;
            assert_eq!(body.len(), length);
            stream.consume(4 + length);
        }
    }
}
