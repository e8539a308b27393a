//! Members that authenticate with certificates as people make them for ZooKeeper: `sslQuorum=true`.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use bytes::Bytes;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use zke_consensus::transport::grpc::{GrpcTransport, Security, SharedTransport, StoreTls};
use zke_consensus::transport::peer::Transport as _;
use zke_kit::wait::wait_until;
use zke_test_ca::{Certified, for_hosts};
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::members::reconfig::{ENABLED, client, reconfig};
use crate::members::streams::probe;

/// Writes a self-signed certificate: one file with its key, and one without the key for trust stores.
pub fn certificate(folder: &Path, name: &str, host: &str) {
    let certificate = Certified::self_signed(for_hosts(&[host]));
    fs::write(folder.join(format!("{name}.pem")), certificate.pem()).unwrap();
    fs::write(folder.join(format!("{name}-key.pem")), certificate.pem_with_key()).unwrap();
}

#[test]
fn members_with_tls_refuse_plain_text_and_untrusted_peers() {
    let folder = TempDir::new().unwrap();
    certificate(folder.path(), "member", "127.0.0.1");
    certificate(folder.path(), "stranger", "127.0.0.1");
    let at = folder.path().display();
    let lines = |of: &str| {
        format!(
            "sslQuorum=true\nssl.quorum.keyStore.location={at}/{of}-key.pem\n\
             ssl.quorum.trustStore.location={at}/member.pem\n"
        )
    };
    let mut members = Members::start_configured(&lines("member"));
    let (mut client, _) = Raw::connect(members.client(0));
    client.call(raw::create("/a", "", 0)).unwrap();

    let transport = SharedTransport(GrpcTransport::new(Security::Plain));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let answer =
        runtime.block_on(async { transport.open(members.peer(1), probe()).await?.call(Bytes::new()).await });
    assert!(answer.is_err(), "plain text was answered");

    let outsider = (members.leader().unwrap() + 1) % 3;
    assert!(members[outsider].terminate().unwrap().success());
    members[outsider].edit(|text| text.replace(&lines("member"), &lines("stranger"))).unwrap();
    members[outsider].launch().unwrap();
    wait_until("the outsider starts", Duration::from_secs(30), || !members[outsider].say("srvr").is_empty())
        .unwrap();
    sleep(Duration::from_secs(2));
    assert!(!members[outsider].say("srvr").contains("Mode: "), "it was let in");
    members[outsider].kill().unwrap();
    members[outsider].edit(|text| text.replace(&lines("stranger"), &lines("member"))).unwrap();
    members[outsider].launch().unwrap();
    members[outsider].wait_serving().unwrap();
}

/// Returns the TLS of a caller that shows the certificate `name` and trusts the certificate `member`.
fn caller(folder: &Path, name: &str) -> Security {
    let read = |name: &str| fs::read(folder.join(format!("{name}-key.pem"))).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&read("member")).unwrap()).unwrap();
    let own = read(name);
    let chain = vec![CertificateDer::from_pem_slice(&own).unwrap()];
    let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&own).unwrap())
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let config = Arc::new(config);
    Security::Stores(Arc::new(StoreTls {
        connecting: Box::new(move || Ok(Arc::clone(&config))),
        accepting: Box::new(|| Err(std::io::ErrorKind::Unsupported.into())),
        callers: None,
    }))
}

#[test]
fn a_trusted_certificate_for_another_host_is_refused_without_fips_mode() {
    let folder = TempDir::new().unwrap();
    certificate(folder.path(), "member", "127.0.0.1");
    certificate(folder.path(), "application", "127.0.0.9");
    let trusted = ["member.pem", "application.pem"].map(|file| fs::read(folder.path().join(file)).unwrap());
    fs::write(folder.path().join("trusted.pem"), trusted.concat()).unwrap();
    let at = folder.path().display();
    let lines = |of: &str| {
        format!(
            "{ENABLED}sslQuorum=true\nfips-mode=false\nquorumListenOnAllIPs=true\n\
             ssl.quorum.keyStore.location={at}/{of}-key.pem\nssl.quorum.trustStore.location={at}/trusted.pem\n"
        )
    };
    let mut members = Members::start_configured(&lines("member"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let is_answered = |name| {
        let transport = SharedTransport(GrpcTransport::new(caller(folder.path(), name)));
        let call = async { transport.open(members.peer(1), probe()).await?.call(Bytes::new()).await };
        runtime.block_on(call).is_ok()
    };
    assert!(is_answered("member") && !is_answered("application"));

    // The new server calls from 127.0.0.1, so only its line makes the host of its certificate known.
    let line = members.start_fourth(&lines("application"), "observer").replacen("127.0.0.1", "127.0.0.9", 1);
    client(&members, 0).call(reconfig(Some(&line), None)).unwrap();
    members[3].wait_serving().unwrap();
}
