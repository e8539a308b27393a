//! Members that authenticate with certificates as people make them for ZooKeeper: `sslQuorum=true`.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rcgen::{CertificateParams, KeyPair};
use tempfile::TempDir;
use zke_client::raw::{self, Raw};
use zke_consensus::grpc::{GrpcTransport, Security, SharedTransport};
use zke_consensus::peer::Transport as _;

use crate::members::Members;
use crate::streams::probe;

/// Writes a self-signed certificate: one file with its key, and one without the key for trust stores.
fn certificate(folder: &Path, name: &str) {
    let key = KeyPair::generate().unwrap();
    let certificate =
        CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
    fs::write(folder.join(format!("{name}.pem")), certificate.pem()).unwrap();
    fs::write(folder.join(format!("{name}-key.pem")), certificate.pem() + &key.serialize_pem()).unwrap();
}

#[test]
fn members_with_tls_refuse_plain_text_and_untrusted_peers() {
    let folder = TempDir::new().unwrap();
    certificate(folder.path(), "member");
    certificate(folder.path(), "stranger");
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
    let begun = Instant::now();
    while members[outsider].say("srvr").is_empty() {
        assert!(begun.elapsed() < Duration::from_secs(30), "it does not start");
        sleep(Duration::from_millis(50));
    }
    sleep(Duration::from_secs(2));
    assert!(!members[outsider].say("srvr").contains("Mode: "), "it was let in");
    members[outsider].kill().unwrap();
    members[outsider].edit(|text| text.replace(&lines("stranger"), &lines("member"))).unwrap();
    members[outsider].launch().unwrap();
    members[outsider].wait_serving().unwrap();
}
