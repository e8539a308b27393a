//! A server logs none of its secrets, even at the most detailed level. It also keeps running if log writes fail.

use std::fs;
use std::net::SocketAddr;

use bytes::Bytes;
use tempfile::TempDir;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, Id, Request, perms};

const PASSWORDS: [&str; 4] = ["of-a-digest", "of-a-user", "of-the-superuser", "apassword"];

/// Starts a server that logs everything, with this target of its standard error. `tests/client/testdata` has the key
/// stores, whose password is the last of `PASSWORDS`.
fn start(dir: &TempDir, stderr: &str) -> Server {
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/client/testdata");
    let jaas = dir.path().join("jaas.conf");
    fs::write(&jaas, "Server { a.DigestLoginModule required user_al=\"of-a-user\"; };").unwrap();
    let digest = dir.path().join("super");
    fs::write(&digest, "super:O8kVC0cDBq+qDSTsDdlZ3wnpFbY=").unwrap();
    let settings = format!(
        "client.portUnification=true\nssl.keyStore.location={data}/keystore.jks\n\
         ssl.keyStore.password=apassword\nssl.trustStore.location={data}/truststore.jks\n\
         ssl.trustStore.password=apassword\nzke.superDigestFile={}\n",
        digest.display()
    );
    let login = format!("-Djava.security.auth.login.config={}", jaas.display());
    let command = [
        "env",
        "RUST_LOG=trace",
        "sh",
        "-c",
        &format!("exec \"$@\" 2>{stderr}"),
        "sh",
        env!("CARGO_BIN_EXE_zkd"),
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=root:dGhlIGRpZ2VzdCBvZiByb290",
        "-Dzookeeper.SASLAuthenticationProvider.superPassword=of-the-superuser",
        &login,
        "--config",
    ];
    let command = command.map(str::to_owned).to_vec();
    let mut server = Server::alone(command, &dir.path().join("data"), &settings).unwrap();
    server.start().unwrap();
    server
}

#[test]
fn the_log_contains_no_secret_and_no_line_forged_by_a_client() {
    let dir = TempDir::new().unwrap();
    let mut server = start(&dir, "&1");
    let address = server.address;
    let (mut client, _) = Raw::connect(address);

    client.call(raw::auth("digest", "al:of-a-digest")).unwrap();
    let acl = vec![Acl { perms: perms::ALL, id: Id::new("auth", "") }];
    let create = Request::Create { path: "/own".to_owned(), data: None, acl, flags: 0, with_stat: false };
    client.call(create).unwrap();
    client.call(raw::get("/own")).unwrap();
    client.call(Request::GetAcl { path: "/own".to_owned() }).unwrap();
    // A user may put the password into the wrong field.
    client.call(raw::auth("al:of-a-digest", "")).unwrap_err();
    let (mut user, granted) = Raw::connect(address);
    let token = |text: &'static str| Request::Sasl { token: Some(Bytes::from_static(text.as_bytes())) };
    user.call(token("")).unwrap();
    // A SASL token may also contain a password by mistake.
    user.call(token("username=\"al\",password=\"of-a-user\"")).unwrap_err();

    forge(address);
    server.wait_logged("the credentials are refused", 1).unwrap();
    // Open connections would delay the shutdown, and a kill would lose the queued lines of the log.
    drop((client, user));
    server.shut_down().unwrap();
    let log = server.log();
    assert!(log.contains("DEBUG"), "{log}");
    // The last entry is the digest of the client's password.
    let digests =
        ["dGhlIGRpZ2VzdCBvZiByb290", "O8kVC0cDBq+qDSTsDdlZ3wnpFbY=", "kU6VEsPggwp6BW2kdAno/3fdCAc="];
    let session = format!("{:?}", granted.password);
    for secret in PASSWORDS.into_iter().chain(digests).chain([session.as_str()]) {
        let line = log.lines().find(|line| line.contains(secret));
        assert_eq!(line, None, "{secret}");
    }
    let line = log.lines().find(|line| line.starts_with("forged") || line.contains("\u{1b}[31mred"));
    assert_eq!(line, None, "a client wrote it");
}

#[test]
fn a_server_keeps_serving_when_the_volume_of_its_log_is_full() {
    let dir = TempDir::new().unwrap();
    let mut server = start(&dir, "/dev/full");
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/a", "", 0)).unwrap();
    assert!(server.is_running().unwrap(), "it ended");
}

/// Sends text that would begin or colour a line of the log if it were not escaped.
fn forge(address: SocketAddr) {
    let forged = "\nforged \u{1b}[31mred";
    let (mut client, _) = Raw::connect(address);
    client.call(raw::create(&format!("/{forged}"), forged, 0)).unwrap_err();
    client.call(raw::get(&format!("/{forged}"))).unwrap_err();
    client.call(raw::auth(&format!("digest{forged}"), forged)).unwrap_err();
    let (mut client, _) = Raw::connect(address);
    client.call(raw::auth("digest", &format!("{forged}:x"))).unwrap();
    client.call(raw::create("/a", "", 0)).unwrap();
    let token = |text: String| Request::Sasl { token: Some(Bytes::from(text)) };
    client.call(token(String::new())).unwrap();
    client.call(token(format!("username=\"{forged}\",nonce=\"{forged}\""))).unwrap_err();
}
