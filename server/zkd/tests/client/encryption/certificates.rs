//! Which client certificates are accepted, and with which identity.

use std::fs;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose};
use rustls::version;
use zke_test_ca::{Certified, named};
use zke_test_client::raw;
use zke_wire::{Acl, ErrorCode, Id, Request, perms};

use super::{Authority, Secure, VERSIONS, session, start};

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
        let mut params = named("intermediate", &[]);
        (params.is_ca, params.key_usages) = (is_ca, vec![usage]);
        let issuer = Authority(ca.0.issue(params));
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
        let mut params = named(name, &[]);
        params.is_ca = is_ca;
        params.not_after = rcgen::date_time_ymd(not_after, 1, 1);
        let issuer = Authority(Certified::self_signed(params));
        let identity = issuer.0.pem_with_key();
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
