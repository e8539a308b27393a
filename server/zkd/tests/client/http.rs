//! Probes, metrics and admin commands over HTTP.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::runtime::Builder;
use zkd::monitoring::http;
use zke_storage::{Disk as _, DiskFile as _, RealDisk};
use zke_test_client::raw::{self, Raw};

use crate::client::server::Server;
use crate::fetch::{ask, get};

#[test]
fn probes_metrics_and_commands_report_a_serving_server() {
    let server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/e", "", 1)).unwrap();
    client.call(raw::watching(raw::get("/e"))).unwrap();

    assert_eq!(get(address, "/livez"), (200, "ok\n".to_owned()));
    assert_eq!(get(address, "/readyz"), (200, "ok\n".to_owned()));

    let (status, metrics) = get(address, "/metrics");
    assert_eq!(status, 200);
    for line in [
        "num_alive_connections 1",
        "znode_count 6",
        "watch_count 1",
        "ephemerals_count 1",
        "global_sessions 1",
        "packets_received 3",
        "packets_sent 3",
        "connection_request_count 1",
        "updatelatency_count 1",
        "readlatency_count 1",
        "zkd_serving 1",
        "zkd_raft_role{role=\"leader\"} 1",
        "zkd_request_duration_seconds_count{kind=\"write\"} 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is missing in\n{metrics}");
    }

    let (status, stats) = get(address, "/commands/srvr");
    assert_eq!(status, 200);
    for part in [
        "\"command\": \"server_stats\"",
        "\"error\": null",
        "\"server_state\": \"standalone\"",
        "\"node_count\": 6",
    ] {
        assert!(stats.contains(part), "{part} is missing in {stats}");
    }
    assert!(get(address, "/commands/nosuch").1.contains("Unknown command: nosuch"));
    assert_eq!(get(address, "/nosuch").0, 404);
}

#[test]
fn fsynctime_has_the_median_of_the_recent_flushes() {
    let (server, dir) = (Server::start(), tempfile::tempdir().unwrap());
    let disk = RealDisk::open(dir.path()).unwrap();
    server.clients.stats.flushes.get_or_init(|| disk.flushes());
    disk.create("one").unwrap().sync_data().unwrap();
    assert_eq!(server.metric("fsynctime{quantile=\"0.5\"}"), server.metric("fsynctime_sum"));
}

#[test]
fn clients_that_name_another_ensemble_are_counted() {
    let provider = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
    let server =
        Server::start_with(&[("zookeeper.authProvider.1", provider), ("zookeeper.ensembleAuthName", "a")]);
    for (scheme, failures) in [("unknown", 0.0), ("ensemble", 1.0)] {
        let (mut client, _) = Raw::connect(server.address);
        client.send_all(&[(-4, raw::auth(scheme, "b"))]);
        while client.try_frame().is_some() {}
        assert_eq!(server.metric("ensemble_auth_fail"), failures, "{scheme}");
    }
}

#[test]
fn ruok_and_leader_report_an_error_while_a_member_does_not_serve() {
    let server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    assert!(get(address, "/commands/ruok").1.contains("\"error\": null"));
    server.clients.hub.serve(false);
    for path in ["/commands/ruok", "/commands/leader"] {
        let (_, answer) = get(address, path);
        assert!(answer.contains("not currently serving requests"), "{answer}");
    }
}

#[test]
fn the_configuration_shows_the_directories_as_zookeeper_does() {
    let server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let (_, body) = get(address, "/commands/configuration");
    let answer: serde_json::Value = serde_json::from_str(&body).unwrap();
    let expected = format!("{}/version-2", server.daemon.config.data_dir.display());
    for key in ["data_dir", "data_log_dir"] {
        assert_eq!(answer[key].as_str(), Some(expected.as_str()), "{key}");
    }
}

#[test]
fn last_snapshot_has_no_error_on_a_new_ensemble() {
    let server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let (_, body) = get(address, "/commands/last_snapshot");
    let answer: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert!(answer["error"].is_null() && answer["timestamp"].as_i64() == Some(-1), "{body}");
}

#[test]
fn options_requests_and_the_command_index_are_answered() {
    let server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    assert_eq!(ask(address, "OPTIONS /", "").0, 200);
    assert_eq!(ask(address, "TRACE /commands/ruok", "").0, 403);
    let (status, index) = get(address, "/commands");
    assert!(status == 200 && index.contains("/commands/ruok"), "{index}");
    assert_eq!(get(address, "/commands/"), (status, index));
}

/// The commands of ZooKeeper that send or replace all data are refused for everybody, whatever the request contains.
#[test]
fn snapshot_and_restore_are_refused_with_any_http_header_or_method() {
    let server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let forged = "X-Forwarded-For: 127.0.0.1\r\nX-Real-IP: 127.0.0.1\r\nAuthorization: digest super:x\r\n";
    for command in ["restore", "snapshot"] {
        let path = format!("/commands/{command}");
        let (status, text) = ask(address, &format!("GET {path}"), forged);
        assert_eq!((status, text), get(address, &path), "{command}");
        assert_eq!(status, 403, "{command}");
        for method in ["POST", "PUT", "DELETE"] {
            let (status, text) = ask(address, &format!("{method} {path}"), forged);
            assert!([403, 405].contains(&status), "{method} {command}: {status} {text}");
        }
    }
}

#[test]
fn a_server_that_stops_is_alive_and_not_ready() {
    let mut server = Server::start();
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    server.stop();
    assert_eq!(get(address, "/livez").0, 200);
    assert_eq!(get(address, "/readyz"), (503, "this process is stopping\n".to_owned()));
}

#[test]
fn a_flood_of_requests_for_metrics_does_not_delay_probes() {
    let server = Server::start_with(&[("4lw.commands.whitelist", "mntr")]);
    for number in 0..1_000 {
        server.clients.stats.writes_by_namespace.count(&format!("/n{number}"), |writes| writes.record(1));
    }
    for path in ["/metrics", "/commands/monitor"] {
        // One thread serves HTTP, as in a real process.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let socket = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = socket.local_addr().unwrap();
        let router = http::admin(Arc::clone(&server.daemon));
        runtime.spawn(zke_net::http::serve(socket, router, std::future::pending()));
        let requests = format!("HEAD {path} HTTP/1.1\r\nHost: zkd\r\n\r\n").repeat(64);
        let mut flood: Vec<_> = (0..100).map(|_| TcpStream::connect(address).unwrap()).collect();
        flood[0].write_all(requests.as_bytes()).unwrap();
        flood[0].read_exact(&mut [0; 1]).unwrap();
        for stream in &mut flood[1..] {
            stream.write_all(requests.as_bytes()).unwrap();
        }
        let begun = Instant::now();
        assert_eq!(get(address, "/livez").0, 200);
        assert!(begun.elapsed() < Duration::from_secs(2), "{path}: the probe took {:?}", begun.elapsed());
    }
}
