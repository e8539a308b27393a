//! Compares four-letter words and admin commands with the answers of ZooKeeper 3.9.5, key by key.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;
use zkd::monitoring::http;
use zke_test_client::raw::{self, Raw};
use zke_wire::Request;

use crate::client::server::Server;
use crate::fetch::get;

const OPEN: (&str, &str) = ("4lw.commands.whitelist", "*");

fn send_word(server: &Server, word: &[u8]) -> String {
    let mut raw = Raw::dial(server.address);
    raw.write(word);
    raw.rest()
}

#[test]
fn only_words_of_the_whitelist_are_answered() {
    let server = Server::start();
    assert!(send_word(&server, b"srvr").contains("Mode: standalone\n"));
    for word in ["ruok", "mntr", "wchc", "isro", "stmk"] {
        let refusal = format!("{word} is not executed because it is not in the whitelist.\n");
        assert_eq!(send_word(&server, word.as_bytes()), refusal);
    }
    // ZooKeeper's code names these words, but it does not answer them.
    for word in [b"lead", b"orst", b"abcd"] {
        assert_eq!(send_word(&server, word), "");
    }
}

#[test]
fn four_letter_words_report_sessions_and_watches_as_in_zookeeper() {
    let server = Server::start_with(&[OPEN]);
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::create("/a", "x", 0)).unwrap();
    client.call(raw::create("/e", "x", 1)).unwrap();
    client.call(raw::watching(raw::get("/a"))).unwrap();
    client.call(raw::watching(raw::children("/a"))).unwrap();
    client.call(raw::watching(raw::exists("/nope"))).unwrap_err();
    let sid = format!("0x{:x}", granted.session_id.0);

    assert_eq!(send_word(&server, b"wchs"), "1 connections watching 2 paths\nTotal watches:2\n");
    assert_eq!(send_word(&server, b"wchc"), format!("{sid}\n\t/a\n\t/nope\n\n"));
    assert_eq!(send_word(&server, b"wchp"), format!("/a\n\t{sid}\n/nope\n\t{sid}\n\n"));
    let dump = send_word(&server, b"dump");
    let begins = format!(
        "SessionTracker dump:\nGlobal Sessions(1):\n{sid}\t10000ms\nephemeral nodes dump:\n\
         Sessions with Ephemerals (1):\n{sid}:\n\t/e\nConnections dump:\n"
    );
    assert!(dump.starts_with(&begins), "{dump}");
    let cons = send_word(&server, b"cons");
    assert!(cons.contains(&format!("(queued=0,recved=6,sent=6,sid={sid},lop=EXIS,est=")), "{cons}");
    assert!(cons.contains(",to=10000,lcxid=0x1,lzxid=0x"), "{cons}");

    assert_eq!(send_word(&server, b"crst"), "Connection stats reset.\n");
    assert!(send_word(&server, b"cons").contains(&format!("recved=0,sent=0,sid={sid},lop=NA,")));
    assert_eq!(send_word(&server, b"srst"), "Server stats reset.\n");
    assert!(send_word(&server, b"srvr").contains("\nReceived: 0\nSent: 0\n"));

    assert_eq!(send_word(&server, b"gtmk"), "306");
    assert_eq!(send_word(&server, b"stmk\0\0\0\0\0\0\x01\x2c"), "300");
    assert_eq!(send_word(&server, b"gtmk\r\n"), "300");
    assert!(send_word(&server, b"dirs").starts_with("datadir_size: "));
    assert_eq!((send_word(&server, b"isro").as_str(), send_word(&server, b"ruok").as_str()), ("rw", "imok"));
}

#[test]
fn hash_lists_the_digest_of_every_128th_zxid() {
    let server = Server::start_with(&[OPEN]);
    let (mut client, _) = Raw::connect(server.address);
    let writes: Vec<_> = (0..300).map(|xid| (xid, raw::set("/", &xid.to_string()))).collect();
    client.send_all(&writes);
    for _ in &writes {
        client.frame();
    }
    let text = send_word(&server, b"hash");
    let zxids: Vec<&str> =
        text.lines().filter_map(|line| line.split_once(": ")).map(|(zxid, _)| zxid).collect();
    assert_eq!(zxids, ["100000080", "100000100"], "{text}");
}

/// 200 connections request the longest list, while a client writes.
#[test]
fn a_flood_of_long_lists_does_not_stop_writes() {
    let server = Server::start_with(&[OPEN, ("maxClientCnxns", "0")]);
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/w", "", 0)).unwrap();
    let watches: Vec<_> = (0..20_000)
        .map(|n| (1, Request::Exists { path: format!("/missing/node-{n:06}"), watch: true }))
        .collect();
    for some in watches.chunks(500) {
        client.send_all(some);
        some.iter().for_each(|_| drop(client.frame()));
    }
    let address = server.address;
    let askers: Vec<_> = (0..40)
        .map(|_| {
            std::thread::spawn(move || {
                (0..5).fold((0, 0), |(made, refused), _| {
                    let mut raw = Raw::dial(address);
                    raw.write(b"wchc");
                    let refusal = raw.rest().contains("too many requests for long lists");
                    (made + usize::from(!refusal), refused + usize::from(refusal))
                })
            })
        })
        .collect();
    let mut longest = Duration::ZERO;
    let mut written = 0;
    while !askers.iter().all(std::thread::JoinHandle::is_finished) {
        let begun = Instant::now();
        client.call(raw::set("/w", "x")).unwrap();
        longest = longest.max(begun.elapsed());
        written += 1;
    }
    let (made, refused) =
        askers.into_iter().map(|asker| asker.join().unwrap()).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
    println!("{made} lists were made, {refused} refused; the longest of {written} writes took {longest:?}");
    assert!(made > 0);
    assert!(longest < Duration::from_secs(2), "a write took {longest:?}");
}

#[test]
fn a_long_list_evicts_the_oldest_unread_one_at_the_limit() {
    const PATH_BYTES: usize = 1_000_000;
    const PATHS: usize = 15;
    let server = Server::start_with(&[OPEN]);
    let (mut client, _) = Raw::connect(server.address);
    for n in 0..PATHS {
        let path = format!("/{n}{}", "x".repeat(PATH_BYTES));
        assert!(client.call(Request::Exists { path, watch: true }).is_err());
    }
    let begun = Instant::now();
    let mut begin_list = || loop {
        assert!(begun.elapsed() < Duration::from_secs(60), "no list begins");
        // Keep the session and its watches.
        client.call(raw::exists("/")).unwrap();
        let (mut stream, mut first) = (raw::dial(server.address), [0]);
        stream.write_all(b"wchc").unwrap();
        stream.read_exact(&mut first).unwrap();
        // A list begins with a session id. After a slow list, requests are refused for a while.
        if first == *b"0" {
            break stream;
        }
    };
    let is_complete =
        |stream: &mut TcpStream| io::copy(stream, &mut io::sink()).unwrap_or(0) > (PATHS * PATH_BYTES) as u64;
    let [mut oldest, _middle, mut newest] = [(); 3].map(|()| begin_list());
    assert!(!is_complete(&mut oldest) && is_complete(&mut newest));
}

#[test]
fn a_caller_that_reads_late_gets_the_whole_list() {
    let server = Server::start_with(&[OPEN]);
    let (mut client, _) = Raw::connect(server.address);
    let path = format!("/{}", "x".repeat(230_000));
    assert!(client.call(Request::Exists { path: path.clone(), watch: true }).is_err());
    let mut caller = Raw::dial(server.address);
    caller.write(b"wchc");
    std::thread::sleep(Duration::from_secs(3));
    assert!(caller.rest().contains(&path));
}

/// The keys of a live 3.9.5 that zkd does not have; docs/reference/monitoring.md gives the reasons.
const LEFT_OUT: [&str; 3] =
    ["fsync_threshold_exceed_count", "non_mtlsremote_conn_count", "non_mtlslocal_conn_count"];

/// The keys of each command of a live standalone ZooKeeper 3.9.5, besides `command` and `error`.
const COMMANDS: [(&str, &[&str]); 22] = [
    (
        "configuration",
        &[
            "client_port",
            "client_port_listen_backlog",
            "data_dir",
            "data_log_dir",
            "max_client_cnxns",
            "max_session_timeout",
            "min_session_timeout",
            "server_id",
            "tick_time",
        ],
    ),
    ("connections", &["connections", "secure_connections"]),
    ("dirs", &["datadir_size", "logdir_size"]),
    ("dump", &["expiry_time_to_session_ids", "session_id_to_ephemeral_paths"]),
    ("get_trace_mask", &["tracemask"]),
    ("hash", &["digests"]),
    ("initial_configuration", &["initial_configuration"]),
    ("is_read_only", &["read_only"]),
    ("observers", &["observers", "synced_observers"]),
    ("observer_connection_stat_reset", &[]),
    ("ruok", &[]),
    (
        "server_stats",
        &["client_response", "node_count", "proposal_stats", "read_only", "server_stats", "version"],
    ),
    (
        "stats",
        &[
            "client_response",
            "connections",
            "node_count",
            "proposal_stats",
            "read_only",
            "secure_connections",
            "server_stats",
            "version",
        ],
    ),
    ("voting_view", &["current_config"]),
    ("watch_summary", &["num_connections", "num_paths", "num_total_watches"]),
    ("watches", &["session_id_to_watched_paths"]),
    ("watches_by_path", &["path_to_session_ids"]),
    ("zabstate", &["voting", "zabstate"]),
    ("set_trace_mask?traceMask=5", &["tracemask"]),
    ("stat_reset", &[]),
    ("connection_stat_reset", &[]),
    ("get_trace_mask", &["tracemask"]),
];

const CONNECTION: [&str; 16] = [
    "avg_latency",
    "established",
    "interest_ops",
    "last_cxid",
    "last_latency",
    "last_operation",
    "last_response_time",
    "last_zxid",
    "max_latency",
    "min_latency",
    "outstanding_requests",
    "packets_received",
    "packets_sent",
    "remote_socket_address",
    "session_id",
    "session_timeout",
];

const SERVER_STATS: [&str; 18] = [
    "auth_failed_count",
    "avg_latency",
    "client_response_stats",
    "data_dir_size",
    "fsync_threshold_exceed_count",
    "last_processed_zxid",
    "log_dir_size",
    "max_latency",
    "min_latency",
    "non_mtlslocal_conn_count",
    "non_mtlsremote_conn_count",
    "num_alive_client_connections",
    "outstanding_requests",
    "packets_received",
    "packets_sent",
    "provider_null",
    "server_state",
    "uptime",
];

#[test]
fn admin_commands_have_zookeeper_s_keys() {
    let server = Server::start_with(&[OPEN]);
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::create("/e", "", 1)).unwrap();
    client.call(raw::watching(raw::get("/e"))).unwrap();
    let ask = |command: &str| -> Value {
        let (status, body) = get(address, &format!("/commands/{command}"));
        assert_eq!(status, 200, "{command}");
        serde_json::from_str(&body).unwrap_or_else(|error| panic!("{command}: {error}: {body}"))
    };
    assert_eq!(ask("ruok/"), ask("ruok"));
    assert_eq!(get(address, &format!("/commands/ruok?{}", "a&".repeat(5_000))).0, 414);
    let (_, index) = get(address, "/commands");
    for (command, keys) in COMMANDS {
        let answer = ask(command);
        let name = command.split('?').next().unwrap();
        assert_eq!((answer["command"].as_str(), &answer["error"]), (Some(name), &Value::Null));
        let found: BTreeSet<_> = keys_of(&answer);
        let expected: BTreeSet<_> = keys.iter().copied().chain(["command", "error"]).collect();
        assert_eq!(found, expected, "{command}");
        assert!(
            index.contains(&format!("<a href=\"/commands/{name}\">{name}</a>")),
            "{name} is not in {index}"
        );
    }
    let connections = ask("cons");
    assert_eq!(keys_of(&connections["connections"][0]), CONNECTION.into());
    assert_eq!(connections["connections"][0]["session_id"], granted.session_id.0);
    let stats = ask("srvr");
    let found = keys_of(&stats["server_stats"]);
    let expected: BTreeSet<_> = SERVER_STATS.into_iter().filter(|key| !LEFT_OUT.contains(key)).collect();
    assert_eq!(found, expected);
    let session = granted.session_id.0.to_string();
    assert_eq!(ask("dump")["session_id_to_ephemeral_paths"][&session], serde_json::json!(["/e"]));
    assert_eq!(ask("wchc")["session_id_to_watched_paths"][&session], serde_json::json!(["/e"]));
    assert_eq!(ask("wchp")["path_to_session_ids"]["/e"], serde_json::json!([granted.session_id.0]));
    assert_eq!(ask("gtmk")["tracemask"], 5);

    assert_eq!(ask("leader")["error"], "server is not initialized");
    assert_eq!(ask("nosuch")["error"], "Unknown command: nosuch");
    assert_eq!(ask("stmk")["error"], "setTraceMask requires long traceMask argument");
    for command in ["snapshot", "restore", "snap"] {
        let (status, body) = get(address, &format!("/commands/{command}"));
        assert_eq!(status, 403);
        assert!(body.contains("needs an admin identity"), "{body}");
    }
}

/// HTTP must not show nodes that an ACL hides, or lists whose four-letter word is not allowed.
#[test]
fn lists_over_http_need_their_word_in_the_whitelist() {
    let server = Server::start_with(&[("4lw.commands.whitelist", "srvr, wchp")]);
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let (mut client, granted) = Raw::connect(server.address);
    client.call(raw::create("/hidden", "", 1)).unwrap();
    client.call(raw::watching(raw::get("/hidden"))).unwrap();
    let (session, hex) = (granted.session_id.0.to_string(), format!("{:x}", granted.session_id.0));
    let (_, index) = get(address, "/commands");
    let names = index.split("href=\"").skip(1).filter_map(|link| link.split('"').next());
    let short = ["cons", "stat", "wchc", "wchp"].map(|name| format!("/commands/{name}"));
    let mut refused = Vec::new();
    for path in names.map(str::to_owned).chain(short) {
        let (status, text) = get(address, &path);
        let name = path.trim_start_matches("/commands/");
        if matches!(name, "watches_by_path" | "wchp") {
            assert!(status == 200 && text.contains("/hidden"), "{name}: {text}");
            continue;
        }
        for secret in ["hidden", &session, &hex, "127.0.0.1:"] {
            assert!(!text.contains(secret), "{name} tells {secret}: {text}");
        }
        if text.contains("4lw.commands.whitelist") {
            assert_eq!(status, 200, "{name}");
            refused.push(name.to_owned());
        }
    }
    assert_eq!(refused, ["connections", "dump", "stats", "watches", "cons", "stat", "wchc"]);
    assert!(!get(address, "/metrics").1.contains("hidden"));
}

fn keys_of(value: &Value) -> BTreeSet<&str> {
    value.as_object().unwrap_or_else(|| panic!("no keys: {value}")).keys().map(String::as_str).collect()
}

#[test]
fn monitor_and_mntr_report_the_same_keys() {
    let server = Server::start_with(&[OPEN]);
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    let (mut client, _) = Raw::connect(server.address);
    client.call(raw::create("/a", "x", 0)).unwrap();
    client.call(raw::get("/a")).unwrap();
    let text = send_word(&server, b"mntr");
    let of_mntr: BTreeSet<String> = text
        .lines()
        .map(|line| line.split('\t').next().unwrap().strip_prefix("zk_").unwrap().to_owned())
        .collect();
    let answer: Value = serde_json::from_str(&get(address, "/commands/monitor").1).unwrap();
    let mut of_monitor: BTreeSet<String> = keys_of(&answer).into_iter().map(str::to_owned).collect();
    of_monitor.remove("command");
    of_monitor.remove("error");
    assert_eq!(of_monitor, of_mntr);
    // Summaries, texts and numbers also exist in Prometheus' form, under ZooKeeper's names.
    let (_, metrics) = get(address, "/metrics");
    for line in [
        "znode_count 6",
        "updatelatency_count 1",
        "node_created_watch_count_count 1",
        "write_per_namespace_sum{key=\"a\"} 3",
        "read_per_namespace_sum{key=\"a\"} 71",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is missing in\n{metrics}");
    }
    assert!(metrics.contains("\ncommit_count "), "{metrics}");
    assert!(metrics.contains("updatelatency{quantile=\"0.99\"} "), "{metrics}");
}

#[test]
fn admin_commands_are_served_at_the_configured_url_and_hide_secrets() {
    let digest = ("zookeeper.DigestAuthenticationProvider.superDigest", "super:c2VjcmV0");
    let server = Server::start_with(&[("admin.commandURL", "/zk/admin/"), digest]);
    let address = server.serve_http(http::admin(Arc::clone(&server.daemon)));
    assert!(get(address, "/zk/admin").1.contains("href=\"/zk/admin/monitor\""));
    assert_eq!(get(address, "/zk/admin/ruok").0, 200);
    assert_eq!(get(address, "/commands/ruok").0, 404);
    for command in ["icfg", "sysp", "envi", "conf"] {
        assert!(!get(address, &format!("/zk/admin/{command}")).1.contains("c2VjcmV0"), "{command}");
    }
}
