//! Encrypted connections: ports, protocol versions, stalled handshakes and records.

use std::io::{BufRead as _, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::{StreamOwned, version};
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use super::{Secure, VERSIONS, client, dial, session};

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
    wait_until("no handshake is counted", Duration::from_secs(60).saturating_sub(of_silent), || {
        secure.server.metric("outstanding_tls_handshake") <= 0.0
    })
    .unwrap();
    assert!(of_stalled > Duration::from_secs(2), "{of_stalled:?}");
    assert!(of_silent > Duration::from_secs(8), "{of_silent:?}");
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
