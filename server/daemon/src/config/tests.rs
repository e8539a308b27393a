//! Tests of whole configurations: their meaning, and the messages about settings without effect.

mod as_saved;
mod check;
mod ensemble;
mod jvm_options;
mod security;

use std::error::Error as _;
use std::fs;
use std::num::NonZeroU32;
use std::time::Duration;

use zke_front::auth::secret::Secret;
use zke_front::options::SessionTimeoutBounds;

use super::*;

/// Loads `text` as the configuration file, with `myid` in the data directory and `POD_NAME` in the environment.
fn load(text: &str, properties: &[&str], myid: Option<&str>, pod: Option<&str>) -> Result<Loaded, String> {
    let data_dir = tempfile::tempdir().expect("a temporary directory");
    let file = data_dir.path().join("zoo.cfg");
    fs::write(&file, text.replace("DATA", &data_dir.path().display().to_string())).expect("a file");
    if let Some(myid) = myid {
        fs::write(data_dir.path().join("myid"), myid).expect("a file");
    }
    let arguments = Arguments {
        config: Some(file),
        data_dir: None,
        properties: properties
            .iter()
            .map(|property| property.split_once('=').expect("a property"))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        pod_name: pod.map(str::to_owned),
    };
    let here = format!("{}/", data_dir.path().display());
    let shorten = |text: String| text.replace(&here, "");
    crate::config::load(&arguments)
        .map(|loaded| Loaded { warnings: loaded.warnings.into_iter().map(shorten).collect(), ..loaded })
        .map_err(|error| shorten(error.to_string()))
}

fn config(text: &str) -> Config {
    load(text, &[], Some("1\n"), None).expect("a valid configuration").config
}

/// Appends `lines` to a minimal file of two lines, and returns the error message.
fn refusal(lines: &str) -> String {
    load(&format!("dataDir=DATA\nclientPort=2181\n{lines}"), &[], Some("1"), None).expect_err("a refusal")
}

fn listen(host: &str, port: u16) -> Listen {
    Listen { host: Host::parse(host), port }
}

#[test]
fn a_minimal_file_configures_a_standalone_server_with_zookeeper_defaults() {
    let config = load("dataDir=DATA\nclientPort=2181\n", &[], None, None).expect("valid").config;
    assert_eq!(config.log_dir, config.data_dir);
    assert_eq!(config.clients.expect("a port").to_string(), "*:2181");
    assert_eq!(
        (config.client_options.tick_ms, config.init_limit_ticks, config.sync_limit_ticks),
        (3000, 10, 5)
    );
    assert_eq!(config.client_options.session_timeout, SessionTimeoutBounds { min_ms: 6000, max_ms: 60_000 });
    assert_eq!((config.container_check_interval_ms, config.snap_count), (60_000, None));
    assert_eq!(config.max_client_cnxns, NonZeroU32::new(60));
    assert_eq!(config.client_options.max_message_len, 1_048_575);
    assert_eq!(config.four_letter_words, Whitelist::Words(vec!["srvr".to_owned()]));
    assert_eq!(config.security, Security::default());
    assert_eq!(config.admin_http.expect("on").to_string(), "*:8080");
    assert_eq!(config.metrics_http, None);
    assert_eq!(config.ensemble, Ensemble::Standalone);
}

#[test]
fn every_setting_is_understood() {
    let config = config(
        "dataDir=DATA\ndataLogDir=/log\nclientPort=2199\nclientPortAddress=::1\ntickTime=2000\n\
         initLimit=7\nsyncLimit=3\nminSessionTimeout=-1\nmaxSessionTimeout=90000\nmaxClientCnxns=0\n\
         znode.container.checkIntervalMs=500\nsnapCount=1000\nsnapSizeLimitInKb=262144\n4lw.commands.whitelist=ruok, mntr\nadmin.serverPort=9080\nadmin.serverAddress=127.0.0.1\n\
         metricsProvider.httpPort=7001\nDigestAuthenticationProvider.superDigest=super:abc=\n",
    );
    assert_eq!(config.log_dir, Path::new("/log"));
    assert_eq!(config.clients.expect("a port").to_string(), "[::1]:2199");
    assert_eq!(
        (config.client_options.tick_ms, config.init_limit_ticks, config.sync_limit_ticks),
        (2000, 7, 3)
    );
    assert_eq!(config.client_options.session_timeout, SessionTimeoutBounds { min_ms: 4000, max_ms: 90_000 });
    assert_eq!((config.container_check_interval_ms, config.snap_count), (500, Some(1000)));
    assert_eq!(config.snap_size_limit, Some(256 << 20));
    assert_eq!(config.max_client_cnxns, None);
    assert_eq!(
        config.four_letter_words,
        Whitelist::Words(["ruok", "mntr", "srvr"].map(str::to_owned).into())
    );
    assert_eq!(config.security.super_digest, Some(Secret::new("super:abc=")));
    assert_eq!(config.admin_http, Some(listen("127.0.0.1", 9080)));
    assert_eq!(config.metrics_http.expect("on").to_string(), "*:7001");
}

#[test]
fn admin_is_switched_off_and_the_metrics_provider_has_its_port() {
    let config = config(
        "dataDir=DATA\nclientPort=2181\nadmin.enableServer=false\n\
         metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n",
    );
    assert_eq!(config.admin_http, None);
    assert_eq!(config.metrics_http.expect("on").port, 7000);
}

#[test]
fn no_port_is_opened_that_zookeeper_keeps_closed() {
    let config = config(
        "dataDir=DATA\nserver.1=zk:1:2;2185\nclientPort=0\nsecureClientPort=0\nadmin.serverPort=0\n\
         metricsProvider.className=org.apache.zookeeper.metrics.impl.NullMetricsProvider\n",
    );
    assert_eq!((config.metrics_http, config.security.secure_clients), (None, None));
    assert_eq!((config.clients.expect("a port").port, config.admin_http.expect("on").port), (2185, 0));
    let https = "admin.forceHttps=true\n";
    assert!(refusal(https).contains("the admin server has no HTTPS"));
    self::config(&format!("dataDir=DATA\nclientPort=2181\n{https}admin.enableServer=false\n"));
}

#[test]
fn system_properties_are_settings_and_the_file_overrides_them() {
    let properties = [
        "jute.maxbuffer=0x400000",
        "zookeeper.4lw.commands.whitelist=*",
        "zookeeper.admin.serverPort=1",
        "java.net.preferIPv4Stack=true",
    ];
    let text = "dataDir=DATA\nclientPort=2181\nadmin.serverPort=8081\n";
    let loaded = load(text, &properties, None, None).expect("valid");
    assert_eq!(loaded.config.client_options.max_message_len, 4 << 20);
    assert_eq!(loaded.config.four_letter_words, Whitelist::All);
    assert_eq!(loaded.config.admin_http.expect("on").port, 8081);
    assert_eq!(
        loaded.warnings,
        [
            "-Djava.net.preferIPv4Stack: java.net.preferIPv4Stack has no effect here: a port at all addresses is always open for IPv4 and IPv6"
        ]
    );
}

#[test]
fn a_key_without_effect_causes_a_warning_with_its_line_and_the_reason() {
    let text = "dataDir=DATA\n# purge\nautopurge.purgeInterval=1\nclientPort=2181\ntickTyme=5\n";
    let expected = [
        "zoo.cfg:3: autopurge.purgeInterval has no effect here: old snapshots and logs are deleted automatically",
        "zoo.cfg:5: tickTyme has no effect here: it is not a key of ZooKeeper 3.9 or of zkd",
    ];
    assert_eq!(load(text, &[], None, None).expect("valid").warnings, expected);
}

/// The code must take each key that the table lists as honoured. Otherwise the key is ignored without a useful warning.
#[test]
fn keys_listed_as_honoured_are_accepted_without_a_warning() {
    let value = |key: &str| match key {
        "clientPortAddress"
        | "secureClientPortAddress"
        | "admin.serverAddress"
        | "metricsProvider.httpHost" => "127.0.0.1",
        "dataDir" | "dataLogDir" => "DATA",
        "admin.commandURL" => "/x",
        "admin.enableServer"
        | "enforceQuota"
        | "reconfigEnabled"
        | "readonlymode.enabled"
        | "audit.enable"
        | "client.portUnification"
        | "enforce.auth.enabled"
        | "sessionRequireClientSASLAuth"
        | "allowSaslFailedClients"
        | "quorumListenOnAllIPs"
        | "localSessionsUpgradingEnabled"
        | "DigestAuthenticationProvider.enabled" => "false",
        "DigestAuthenticationProvider.digestAlg" => "SHA1",
        "ssl.keyStore.type"
        | "ssl.trustStore.type"
        | "ssl.quorum.keyStore.type"
        | "ssl.quorum.trustStore.type" => "PEM",
        "ssl.clientAuth" => "need",
        "DigestAuthenticationProvider.superDigest" => "super:smGaoVKd/cQkjm7b88GyorAUz20=",
        "minSessionTimeout" => "7000",
        "maxSessionTimeout" => "8000",
        _ => "2199",
    };
    let honoured = zke_keys::KEYS
        .iter()
        .filter(|(key, effect)| *effect == zke_keys::Effect::Honoured && !key.ends_with('.'));
    let text: String = honoured.map(|(key, _)| format!("{key}={}\n", value(key))).collect();
    assert!(text.lines().count() > 15, "{text}");
    assert_eq!(load(&text, &[], None, None).expect("valid").warnings, [""; 0]);
}

#[test]
fn the_environment_overrides_the_file() {
    let mut settings = Settings::new(&[("zookeeper.tickTime".to_owned(), "1000".to_owned())]);
    settings.add_file(Path::new("zoo.cfg"), "tickTime=2000\nmaxClientCnxns=5\nsuperUser=old\n");
    let variables = [
        ("ZKD_TICK_TIME", "4000"),
        ("ZKD_MAX_CLIENT_CNXNS", ""),
        ("ZKD_SUPER_USER", "new"),
        ("ZKD_LOG", "json"),
        ("ZKD_SERVICE_HOST", "10.0.0.1"),
        ("ZKD_TICKTYME", "1"),
        ("PATH", "/"),
    ];
    settings.add_environment(variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
    assert_eq!(settings.take("tickTime").map(|setting| setting.value), Some("4000".to_owned()));
    assert_eq!(settings.take("maxClientCnxns").map(|setting| setting.value), Some("5".to_owned()));
    let super_users = settings.take_matching(|setting| setting.key == "superUser");
    assert_eq!(super_users.into_iter().map(|setting| setting.value).collect::<Vec<_>>(), ["new"]);
    let expected = [
        "ZKD_TICKTYME in the environment: TICKTYME has no effect here: it is not a key of ZooKeeper 3.9 or of zkd",
    ];
    assert_eq!(settings.into_warnings(), expected);
}

fn checked(text: &str) -> (bool, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("zoo.cfg");
    fs::write(&file, text).expect("a file");
    let report = check(&file, &[], &BTreeMap::new()).expect("a file that can be read");
    (report.starts, report.to_string().replace(&format!("{}/", dir.path().display()), ""))
}

#[test]
fn a_data_dir_without_a_config_file_configures_a_standalone_server_on_loopback() {
    let arguments = Arguments {
        config: None,
        data_dir: Some("/data".into()),
        properties: vec![("jute.maxbuffer".to_owned(), "2000".to_owned())],
        pod_name: None,
    };
    let Loaded { config, warnings } = crate::config::load(&arguments).expect("valid");
    assert_eq!(
        (config.data_dir.as_path(), config.log_dir.as_path()),
        (Path::new("/data"), Path::new("/data"))
    );
    assert_eq!(config.clients, Some(listen("127.0.0.1", 2181)));
    assert_eq!(config.admin_http, Some(listen("127.0.0.1", 8080)));
    assert_eq!((config.client_options.max_message_len, config.ensemble), (2000, Ensemble::Standalone));
    assert_eq!(warnings, [""; 0]);
}

#[test]
fn a_data_dir_without_a_config_file_takes_another_client_port_but_stays_on_loopback() {
    for (text, port, warning) in [
        ("clientPort=2182", 2182, None),
        // Kubernetes sets such a ZKD_CLIENT_PORT for a Service named zkd-client.
        ("clientPort=tcp://10.0.0.1:80", 2181, Some("this is not a port, so the server uses 2181")),
        ("clientPortAddress=0.0.0.0", 2181, Some("clientPortAddress has no effect here")),
    ] {
        let properties = vec![property(text).expect("a property")];
        let arguments =
            Arguments { config: None, data_dir: Some("/data".into()), properties, pod_name: None };
        let Loaded { config, warnings } = crate::config::load(&arguments).expect("valid");
        assert_eq!(config.clients, Some(listen("127.0.0.1", port)));
        let endings: Vec<_> = warnings.iter().filter_map(|warning| warning.rsplit(": ").next()).collect();
        assert_eq!(endings, warning.as_slice());
    }
}

#[test]
fn invalid_values_are_refused_with_advice_on_how_to_fix_them() {
    for (line, problem) in [
        ("tickTime=0", "write a whole number above 0"),
        ("tickTime=2s", "write a whole number above 0"),
        ("tickTime=2000000000", "the unit is milliseconds: write 2000 for two seconds"),
        ("initLimit=-1", "write a whole number above 0"),
        ("maxClientCnxns=many", "write a number, or 0 for no limit"),
        ("clientPortAddress=a b", "write a host name or an IP address"),
        ("admin.serverPort=65536", "write a port from 1 to 65535"),
        ("admin.enableServer=maybe", "write true or false"),
        ("jute.maxbuffer=4M", "write a number of bytes above 0, such as 4194304 or 0x400000"),
        (
            "DigestAuthenticationProvider.digestAlg=MD5",
            "write SHA1, SHA-256, SHA-512, SHA3-256 or SHA3-512, the same on all members",
        ),
        ("secureClientPortAddress=::1", "secureClientPort is not set: add it, or remove this line"),
        ("enforce.auth.enabled=on", "write true or false"),
        ("enforce.auth.enabled=yes", "also set enforce.auth.schemes, for example to sasl, digest or x509"),
        ("enforce.auth.enabled=true", "also set enforce.auth.schemes, for example to sasl, digest or x509"),
        (
            "sessionRequireClientSASLAuth=true",
            "no client can authenticate: name a JAAS file with its users by -Djava.security.auth.login.config=FILE",
        ),
        (
            "ssl.crl=true",
            "zkd does not support this check: remove the line, and replace the CA to revoke certificates",
        ),
        (
            "admin.commandURL=/metrics",
            "write a path such as /commands, and none of /livez, /readyz, /metrics, /console",
        ),
        ("zke.mode=auto", "managed is the only mode: remove the line to use the server.N lines"),
        (
            "minSessionTimeout=70000",
            "the smallest session timeout (70000 ms) is above the largest (60000 ms): \
             lower minSessionTimeout or raise maxSessionTimeout",
        ),
    ] {
        assert_eq!(refusal(line), format!("zoo.cfg:3: {line}: {problem}"));
    }
}

#[test]
fn values_that_were_left_empty_count_as_not_set() {
    let text = "dataDir=DATA\nclientPort=2181\ndataLogDir=\nmaxClientCnxns=\nmetricsProvider.className=\n\
                dynamicConfigFile=\nclientPortAddress=\n";
    let Loaded { config, warnings } = load(text, &[], None, None).expect("valid");
    assert_eq!((config.log_dir, config.metrics_http), (config.data_dir, None));
    assert_eq!(config.max_client_cnxns, NonZeroU32::new(60));
    assert_eq!(warnings.len(), 4, "{warnings:?}");
    let warning = "zoo.cfg:3: dataLogDir has no effect here: it has no value";
    assert!(warnings.iter().any(|found| found == warning), "{warnings:?}");
    // As in Java, an empty name never means every address.
    assert_eq!(config.clients, Some(listen("127.0.0.1", 2181)));
    let (starts, report) = checked(text);
    assert!(starts && report.contains("zoo.cfg:4: maxClientCnxns=: NO EFFECT"), "{report}");
    assert!(refusal("server.1=\n").contains("write it as host:peerPort"));
}

#[test]
fn zero_and_negative_values_that_zookeeper_accepts_are_accepted() {
    let zero = config("dataDir=DATA\nclientPort=2181\ninitLimit=0\nsyncLimit=0\nsnapCount=0\n");
    assert_eq!((zero.init_limit_ticks, zero.sync_limit_ticks, zero.snap_count), (0, 0, Some(2)));
    let config =
        config("dataDir=DATA\nclientPort=2181\nmaxClientCnxns=-1\nmaxCnxns=-1\nglobalOutstandingLimit=-1\n");
    assert_eq!(
        (config.max_client_cnxns, config.max_cnxns, config.client_options.outstanding_max),
        (None, None, None)
    );
}

#[test]
fn throttles_are_understood() {
    let text = "dataDir=DATA\nclientPort=2181\nconnection_throttle_tokens=50\nconnection_throttle_fill_time=10\n\
                request_throttle_max_requests=300\nglobalOutstandingLimit=400\nnio.sessionlessCnxnTimeout=500\n";
    let throttled = config(text);
    let throttle = throttled.client_options.connection_throttle.expect("a throttle");
    assert_eq!((throttle.tokens_max.get(), throttle.fill_count, throttle.fill_time_ms.get()), (50, 1, 10));
    assert_eq!(throttled.client_options.outstanding_max, NonZeroU32::new(300));
    assert_eq!(throttled.client_options.sessionless_timeout, Duration::from_millis(500));
    assert_eq!(config("dataDir=DATA\nclientPort=2181\n").client_options.connection_throttle, None);
}

#[test]
fn ephemeral_nodes_are_refused_on_local_sessions_that_cannot_become_global() {
    let ephemeral_nodes = |servers: &str, lines: &str| {
        config(&format!("dataDir=DATA\nclientPort=2181\nsslQuorum=false\n{servers}{lines}"))
            .client_options
            .ephemeral_nodes
    };
    let two = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n";
    let (local, upgrading) = ("localSessionsEnabled=true\n", "localSessionsUpgradingEnabled=true\n");
    assert!(ephemeral_nodes(two, "") && ephemeral_nodes(two, upgrading));
    assert!(!ephemeral_nodes(two, local) && ephemeral_nodes(two, &format!("{local}{upgrading}")));
    assert!(ephemeral_nodes("", local), "a server that is alone has no local sessions");
}

#[test]
fn a_missing_key_or_file_is_named_in_the_error() {
    let missing = |text| load(text, &[], None, None).expect_err("a refusal");
    assert_eq!(
        missing("clientPort=2181\n"),
        "zoo.cfg: dataDir is missing: name the directory for snapshots and identity"
    );
    assert_eq!(missing("dataDir=DATA\n"), "zoo.cfg: clientPort is missing: write clientPort=2181");
    let arguments = Arguments {
        config: Some("/nowhere/zoo.cfg".into()),
        data_dir: None,
        properties: vec![],
        pod_name: None,
    };
    let error = crate::config::load(&arguments).expect_err("no file");
    assert_eq!(error.to_string(), "cannot read /nowhere/zoo.cfg");
    assert!(error.source().is_some());
}
