//! Tests of the settings that describe the ensemble: `server.N` lines, and the file of the operator.

use super::*;

const THREE: &str = "dataDir=DATA
clientPort=2181
server.1=127.0.0.1:2888:3888
server.2=127.0.0.1:2889:3889:observer;2182
server.3=localhost:2890:3890:participant;[::1]:2183
";

#[test]
fn a_dynamic_file_holds_the_servers() {
    let dynamic = tempfile::NamedTempFile::new().expect("a file");
    let servers = "server.1=127.0.0.1:2888:3888:participant;2181\nserver.2=127.0.0.1:2889:3889;2182\nversion=100000003\n";
    fs::write(dynamic.path(), servers).expect("it is written");
    let text = format!("dataDir=DATA\ndynamicConfigFile={}\n", dynamic.path().display());
    let loaded = load(&text, &[], Some("2"), None).expect("valid");
    let Ensemble::ZooCfg { my_id, servers, .. } = loaded.config.ensemble else { panic!("an ensemble") };
    assert_eq!((my_id, servers.len(), loaded.config.clients.unwrap().port), (ServerId(2), 2, 2182));
    let error =
        load(&format!("{text}server.3=127.0.0.1:1:2\n"), &[], Some("2"), None).expect_err("two places");
    assert!(error.starts_with("zoo.cfg:3: server.3=127.0.0.1:1:2: dynamicConfigFile names"), "{error}");
    let error = load("dataDir=DATA\ndynamicConfigFile=/none\n", &[], None, None).expect_err("no such file");
    assert_eq!(error, "cannot read /none");
}

#[test]
fn server_lines_define_the_ensemble_and_myid_selects_the_own_line() {
    let loaded = load(THREE, &[], Some(" 3\n"), None);
    assert_eq!(
        loaded.expect_err("two ports for clients"),
        "zoo.cfg:2: clientPort=2181: this server's own server.N line has the port 2183: remove one of them"
    );
    let config =
        load(&THREE.replace("clientPort=2181\n", ""), &[], Some(" 3\n"), None).expect("valid").config;
    assert_eq!(config.clients, Some(listen("::1", 2183)));
    let Ensemble::ZooCfg { my_id, servers, .. } = config.ensemble else { panic!("{:?}", config.ensemble) };
    assert_eq!(my_id, ServerId(3));
    let lines: Vec<String> = servers.iter().map(Server::to_string).collect();
    let expected = [
        "server.1=127.0.0.1:2888:3888:participant",
        "server.2=127.0.0.1:2889:3889:observer;0.0.0.0:2182",
        "server.3=localhost:2890:3890:participant;[::1]:2183",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn servers_are_sorted_by_number_and_ipv6_hosts_stand_in_brackets() {
    let servers = "server.10=[::1]:1:2\nserver.9=127.0.0.1:3:4\nserver.1=127.0.0.1:5:6\n";
    let Ensemble::ZooCfg { servers, .. } =
        config(&format!("dataDir=DATA\nclientPort=2181\n{servers}")).ensemble
    else {
        panic!("an ensemble")
    };
    assert_eq!(servers.iter().map(|server| server.id.0).collect::<Vec<_>>(), [1, 9, 10]);
    assert_eq!(servers[2].peer, Address::parse("[::1]:1").expect("an address"));
}

#[test]
fn listening_on_all_ips_and_bind_retries_are_configurable() {
    let listening = |lines: &str| {
        let text =
            format!("dataDir=DATA\nclientPort=2181\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n{lines}");
        let Ensemble::ZooCfg { listening, .. } = config(&text).ensemble else { panic!("an ensemble") };
        listening
    };
    assert_eq!(
        listening(""),
        PeerListenConfig { everywhere: false, retry: BindRetry::UntilThere, callers: Callers::Any }
    );
    assert!(listening("quorumListenOnAllIPs=true\nsslQuorum=false\n").everywhere);
    let retry = |value: &str| listening(&format!("electionPortBindRetry={value}\n")).retry;
    assert_eq!((retry("0"), retry("-1")), (BindRetry::Always, BindRetry::UntilThere));
    assert_eq!(retry("5"), BindRetry::Times(NonZeroU32::new(5).unwrap()));
}

#[test]
fn servers_on_loopback_do_not_open_their_port_to_all_without_ssl_quorum() {
    let servers = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
    let error = refusal(&format!("quorumListenOnAllIPs=true\n{servers}"));
    assert!(error.starts_with("zoo.cfg:3: quorumListenOnAllIPs=true: other machines could"), "{error}");
    config(&format!("dataDir=DATA\nclientPort=2181\nquorumListenOnAllIPs=false\n{servers}"));
}

#[test]
fn a_single_server_line_means_standalone_and_needs_no_myid() {
    let config =
        load("dataDir=DATA\nserver.1=zk.example:2888:3888;2185\n", &[], None, None).expect("valid").config;
    assert_eq!((config.ensemble, config.clients.expect("a port").port), (Ensemble::Standalone, 2185));
}

#[test]
fn without_standalone_mode_one_server_line_is_required_and_forms_an_ensemble() {
    let one = config("dataDir=DATA\nstandaloneEnabled=false\nserver.1=127.0.0.1:1:2;2185\n").ensemble;
    assert!(matches!(one, Ensemble::ZooCfg { .. }), "{one:?}");
    assert!(refusal("standaloneEnabled=false\n").contains("there is no server.N line"));
}

/// Start scripts of containers append the same lines again at each start.
#[test]
fn the_last_duplicate_server_line_wins_and_server_ids_may_be_large() {
    let lines = |port| format!("server.1=127.0.0.1:1:2\nserver.1002=127.0.0.1:{port}:4\n");
    let ensemble = config(&format!("dataDir=DATA\nclientPort=2181\n{}{}", lines(3), lines(5))).ensemble;
    let Ensemble::ZooCfg { servers, .. } = ensemble else { panic!("an ensemble") };
    let ports: Vec<_> = servers.iter().map(|server| (server.id.0, server.peer.port)).collect();
    assert_eq!(ports, [(1, 1), (1002, 5)]);
}

#[test]
fn myid_must_exist_and_match_a_server_line() {
    let missing = load(THREE, &[], None, None).expect_err("no myid");
    assert_eq!(missing, "cannot read myid: write the N of this server's own server.N line into it");
    for myid in ["4", "", "1 2", "one", "-1", "256"] {
        let error = load(THREE, &[], Some(myid), None).expect_err(myid);
        let expected =
            format!("{myid:?}, but no server.N line has this number: correct myid, or add the line");
        assert!(error.starts_with("zoo.cfg:5: server.3=") && error.ends_with(&expected), "{error}");
    }
}

#[test]
fn peers_on_other_machines_require_an_explicit_ssl_quorum_setting() {
    let servers = "server.1=127.0.0.1:2888:3888\nserver.2=zk-2.example:2888:3888\n";
    assert_eq!(
        refusal(servers),
        "zoo.cfg:4: server.2=zk-2.example:2888:3888: the connections to servers on other machines would have no \
         encryption and no authentication: write sslQuorum=true and name certificates, or write sslQuorum=false if \
         you trust the network between them"
    );
    config(&format!("dataDir=DATA\nclientPort=2181\nsslQuorum=false\n{servers}"));
    let error = refusal(&format!("sslQuorum=true\n{servers}"));
    assert!(
        error.starts_with("zoo.cfg:3: sslQuorum=true: name the files of this server's certificate"),
        "{error}"
    );
    let stores =
        "sslQuorum=true\nssl.quorum.keyStore.location=/a.p12\nssl.quorum.trustStore.location=/b.jks\n";
    let with_tls =
        |more: &str| config(&format!("dataDir=DATA\nclientPort=2181\n{stores}{more}{servers}")).ensemble;
    let Ensemble::ZooCfg { tls: Some(tls), .. } = with_tls("") else { panic!("members with TLS") };
    assert_eq!((tls.stores.key_store.kind, tls.names), (StoreKind::Pkcs12, HostNames::Checked));
    let Ensemble::ZooCfg { tls: Some(tls), .. } = with_tls("ssl.quorum.hostnameVerification=no\n") else {
        panic!("members with TLS")
    };
    assert_eq!(tls.names, HostNames::Any);
    for (more, caller_names) in [
        ("", HostNames::Any),
        ("ssl.quorum.clientHostnameVerification=true\n", HostNames::Any),
        ("fips-mode=false\n", HostNames::Checked),
        ("fips-mode=false\nssl.quorum.hostnameVerification=false\n", HostNames::Any),
        ("fips-mode=false\nssl.quorum.clientHostnameVerification=false\n", HostNames::Any),
    ] {
        let Ensemble::ZooCfg { tls: Some(tls), .. } = with_tls(more) else { panic!("members with TLS") };
        assert_eq!(tls.caller_names, caller_names, "{more}");
    }
    let error = refusal(&format!("{stores}ssl.quorum.crl=true\n{servers}"));
    assert!(error.contains("zkd does not support this check"), "{error}");
}

#[test]
fn invalid_server_lines_are_refused() {
    let form = "write it as host:peerPort:electionPort[:role][;[address:]clientPort]";
    let alone = "server.1=127.0.0.1:2888:3888\n";
    for (line, problem) in [
        ("server.2=127.0.0.1:2888", form),
        ("server.2=127.0.0.1", form),
        ("server.2=:2888:3888", form),
        ("server.2=127.0.0.1:2888:0", form),
        ("server.2=127.0.0.1:2888:3888:observer:x", form),
        ("server.2=127.0.0.1:2889:3888:leader", "the role must be participant or observer"),
        ("server.01=127.0.0.1:2889:3888", "server.1 has the same id or address: each server needs its own"),
        ("server.2=127.0.0.1:2888:3889", "server.1 has the same id or address: each server needs its own"),
        (
            "server.2=127.0.0.1:1:2|127.0.0.2:1:2",
            "several addresses for one server are not supported: specify only one",
        ),
    ] {
        assert_eq!(refusal(&format!("{alone}{line}\n")), format!("zoo.cfg:4: {line}: {problem}"));
    }
    let observers = "server.1=127.0.0.1:1:2:observer\nserver.2=127.0.0.1:3:4:observer\n";
    assert!(refusal(observers).ends_with("no server has a vote: make at least one of them a participant"));
}

const MANAGED: &str = "dataDir=/var/lib/zkd
clientPort=2181
zke.mode=managed
zke.peerPort=2888
zke.adminPort=2889
zke.tlsDir=/etc/zkd/tls
zke.peerAddress={pod}.prod-headless.apps.svc.cluster.local:2888
zke.ensemble=apps/prod
zke.configHash=ab12
";

#[test]
fn the_operator_config_defines_the_identity_of_the_pod() {
    let loaded = load(MANAGED, &[], None, Some("prod-1")).expect("valid");
    let expected = Managed {
        pod: "prod-1".to_owned(),
        namespace: "apps".to_owned(),
        ensemble: "prod".to_owned(),
        peer_port: 2888,
        admin_port: 2889,
        peer_address: Address::parse("prod-1.prod-headless.apps.svc.cluster.local:2888").expect("an address"),
        tls: PeerTls {
            ca: "/etc/zkd/tls/ca.crt".into(),
            certificate: "/etc/zkd/tls/prod-1.crt".into(),
            key: "/etc/zkd/tls/prod-1.key".into(),
            lowest_issue: "/etc/zkd/tls/lowest-issue".into(),
        },
        config_hash: "ab12".to_owned(),
    };
    assert_eq!(loaded.config.ensemble, Ensemble::Managed(expected));
    assert_eq!(loaded.warnings, [""; 0]);
}

#[test]
fn an_invalid_operator_config_is_refused() {
    let refused = |text: &str, pod| load(text, &[], None, pod).expect_err("a refusal");
    let no_pod = "POD_NAME is missing: set it in the environment to the pod's metadata.name";
    for pod in [None, Some(""), Some("../etc/passwd"), Some("a/b")] {
        assert_eq!(refused(MANAGED, pod), format!("zoo.cfg: {no_pod}"));
    }
    let pod = Some("prod-1");
    let fixed = MANAGED.replace("{pod}", "prod-0");
    assert!(refused(&fixed, pod).ends_with("write it as {pod}.service.namespace.svc.domain:port"));
    let nameless = MANAGED.replace("apps/prod", "prod");
    assert_eq!(refused(&nameless, pod), "zoo.cfg:8: zke.ensemble=prod: write it as namespace/name");
    let listed = format!("{MANAGED}server.1=127.0.0.1:1:2\n");
    assert!(refused(&listed, pod).ends_with("the operator manages the servers: remove the line"));
}

#[test]
fn a_repeated_myid_and_separators_at_the_end_of_a_server_line_are_ignored() {
    let text = "dataDir=DATA\nclientPort=2181\nserver.1=localhost:1:2;\nserver.2=localhost:3:4:\n\
                server.3=localhost:5:6;2181;\n";
    let ensemble = load(text, &[], Some("2\n1\n"), None).expect("valid").config.ensemble;
    assert!(matches!(ensemble, Ensemble::ZooCfg { my_id: ServerId(2), .. }), "{ensemble:?}");
}

#[test]
fn emptied_servers_are_replaced_by_default_and_never_under_the_operator() {
    let replaces =
        |line: &str| config(&format!("dataDir=DATA\nclientPort=2181\n{line}")).replace_emptied_servers;
    assert_eq!(["", "zke.replaceEmptiedServers=false"].map(replaces), [true, false]);
    let text = format!("{MANAGED}\nzke.replaceEmptiedServers=true\n");
    let Loaded { config, warnings } = load(&text, &[], None, Some("prod-0")).expect("valid");
    assert!(!config.replace_emptied_servers);
    assert!(warnings.concat().contains("zke.replaceEmptiedServers has no effect"), "{warnings:?}");
}
