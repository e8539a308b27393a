//! Every key of ZooKeeper 3.9.5's configuration, and its effect here.
//!
//! This table is the source of the warnings at startup, the output of `zkd check`, the names of environment variables,
//! docs/reference/zoo-cfg-keys.md, and the keys that a ZkEnsemble accepts. For a key that zkd does not read, the table
//! contains the reason.

/// The effect of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The key has the same effect as in ZooKeeper.
    Honoured,
    /// The key is supported, with a difference that users should know.
    Differs(&'static str),
    /// The key has no effect, because zkd has no such component, or always does what the key enables.
    NotNeeded(&'static str),
    /// The key is not supported. Users who set it may miss a feature.
    NotServed(&'static str),
}

use Effect::{Differs, Honoured, NotNeeded, NotServed};

const JAVA: &str = "it tunes ZooKeeper's Java threads and buffers";
const ZAB: &str = "it tunes ZooKeeper's election and replication; zkd uses Raft";
const PURGE: &str = "old snapshots and logs are deleted automatically";
const LOG: &str = "zkd has its own formats for logs and snapshots";
const DIGEST: &str = "members always compare digests of their state";
const WATCHES: &str = "the watches of a closed connection are deleted at once";
const CACHE: &str = "replies are not cached";
const VERSIONS: &str = "only TLS 1.2 and 1.3 are supported";
const MEMBERS_TLS: &str = "members always use TLS 1.3";
const UNCHECKED: &str = "not supported: if it is true, the server does not start";
const CALLERS: &str = "callers are checked only with fips-mode=false, as in ZooKeeper; a \
                       certificate for the host of a server.N line is accepted from any address";
const KERBEROS: &str = "a server only checks tickets, and never contacts the KDC";
const CLIENTS: &str = "it is a setting of clients";
const THROTTLE: &str = "if there are too many requests, the server reads more slowly from its clients";
const PLUGIN: &str = "Java classes cannot be loaded";

/// The keys in ZooKeeper's spelling, without the prefix `zookeeper.`. A key that ends with a dot or `_` is a prefix: it
/// matches all unlisted keys that start with it.
pub const KEYS: &[(&str, Effect)] = &[
    // Basic settings of zoo.cfg.
    ("dataDir", Honoured),
    ("dataLogDir", Honoured),
    ("clientPort", Honoured),
    ("clientPortAddress", Honoured),
    ("secureClientPort", Honoured),
    ("secureClientPortAddress", Honoured),
    ("tickTime", Honoured),
    (
        "initLimit",
        Differs(
            "it counts only with zke.firstStartNeedsAll=false, as the wait for missing servers, at most a minute",
        ),
    ),
    (
        "syncLimit",
        Differs(
            "this many ticks limit how long a member without a lease keeps its client connections, and \
             how long a leader tolerates its hanging disk; the default is 5",
        ),
    ),
    ("minSessionTimeout", Honoured),
    ("maxSessionTimeout", Honoured),
    ("maxClientCnxns", Honoured),
    ("maxCnxns", Honoured),
    ("clientPortListenBacklog", NotNeeded("the backlog is always 4096 connections")),
    ("server.", Differs("servers on different machines need an explicit sslQuorum=true or false")),
    ("group.", NotServed("hierarchical quorums are not supported: every voter has one vote")),
    ("weight.", NotServed("every voter has one vote")),
    ("version", NotNeeded("the version of the membership is in the replicated log")),
    ("dynamicConfigFile", Differs("it is read once, and never written")),
    (
        "standaloneEnabled",
        Differs("a standalone server that becomes part of an ensemble keeps its data and its sessions"),
    ),
    ("reconfigEnabled", Honoured),
    ("peerType", NotNeeded("the server.N line contains the role")),
    ("electionAlg", NotNeeded(ZAB)),
    (
        "electionPortBindRetry",
        Differs("if it is not set, a server waits without a time limit until its own name and address exist"),
    ),
    ("quorumListenOnAllIPs", Honoured),
    (
        "localSessionsEnabled",
        Differs("every session is known to all servers; ephemeral nodes are refused as in ZooKeeper"),
    ),
    ("localSessionsUpgradingEnabled", Honoured),
    ("syncEnabled", NotNeeded("observers always keep their log on disk")),
    ("observer.syncEnabled", NotNeeded("observers always keep their log on disk")),
    ("observerMasterPort", NotNeeded("observers follow the leader")),
    ("observerMaster.sizeLimit", NotNeeded("observers follow the leader")),
    ("oraclePath", NotServed("there is no oracle: an ensemble of two needs both servers for a quorum")),
    ("connectToLearnerMasterLimit", NotNeeded(ZAB)),
    ("quorum.cnxn.threads.size", NotNeeded(ZAB)),
    ("autopurge.purgeInterval", NotNeeded(PURGE)),
    ("autopurge.snapRetainCount", NotNeeded("the newest three snapshots are kept")),
    ("admin.", NotServed("the admin server has no HTTPS; with admin.forceHttps=true, zkd does not start")),
    ("admin.enableServer", Honoured),
    ("admin.serverPort", Honoured),
    ("admin.serverAddress", Honoured),
    ("admin.commandURL", Honoured),
    ("admin.idleTimeout", NotNeeded("replies are short")),
    ("admin.httpVersion", NotNeeded("HTTP/1.1 is used")),
    ("admin.snapshot.enabled", NotNeeded("snapshots need a client certificate on the admin API")),
    ("admin.restore.enabled", NotNeeded("restoring needs a client certificate on the admin API")),
    ("admin.rateLimiterIntervalInMS", NotNeeded("snapshot and restore are not available over HTTP")),
    ("metricsProvider.className", Differs("the metrics always have Prometheus' format")),
    ("metricsProvider.httpHost", Honoured),
    ("metricsProvider.httpPort", Honoured),
    ("metricsProvider.exportJvmInfo", NotNeeded("there is no JVM")),
    ("metricsProvider.", NotServed("this part of the metrics provider is not supported")),
    // Limits.
    ("jute.maxbuffer", Differs("requests of more than 16 MiB are always refused")),
    (
        "globalOutstandingLimit",
        Differs("if it is not set, only the requests of each connection are limited, to 1,000"),
    ),
    ("enforceQuota", Honoured),
    ("4lw.commands.whitelist", Honoured),
    ("nio.sessionlessCnxnTimeout", Honoured),
    ("request_throttle_max_requests", Differs("above the limit, each connection may still have one request")),
    ("request_throttle_stall_time", NotNeeded(THROTTLE)),
    ("request_throttle_drop_stale", NotNeeded(THROTTLE)),
    ("request_throttler.shutdownTimeout", NotNeeded(THROTTLE)),
    ("request_stale_connection_check", NotNeeded("requests of closed connections are always dropped")),
    ("request_stale_latency_check", NotNeeded("requests of closed connections are always dropped")),
    (
        "throttled_op_wait_time",
        NotServed("a request that waits for a long time is answered late, not refused"),
    ),
    ("largeRequestMaxBytes", NotNeeded(THROTTLE)),
    ("largeRequestThreshold", NotNeeded(THROTTLE)),
    ("connection_throttle_", NotServed("all new connections count the same, and none is refused at random")),
    ("connection_throttle_tokens", Honoured),
    ("connection_throttle_fill_time", Honoured),
    ("connection_throttle_fill_count", Honoured),
    ("intBufferStartingSizeBytes", NotNeeded(JAVA)),
    // Nodes and sessions.
    ("extendedTypesEnabled", Differs("TTL nodes are supported unless it is false")),
    ("emulate353TTLNodes", NotNeeded("zkd import converts the TTL nodes of ZooKeeper 3.5.3")),
    ("znode.container.checkIntervalMs", Honoured),
    (
        "znode.container.maxPerMinute",
        NotNeeded(
            "expired nodes are deleted in steps that do not delay writes, by default up to 96,000 per minute",
        ),
    ),
    (
        "znode.container.maxNeverUsedIntervalMs",
        NotServed("a container that never had a child is not deleted"),
    ),
    (
        "closeSessionTxn.enabled",
        NotServed("it is always enabled, and a session may own 20,000 ephemeral nodes with 2 MiB of paths"),
    ),
    ("skipACL", Differs("every client then has the identity super, also in the audit log")),
    ("enableEagerACLCheck", NotNeeded("permissions are checked when a write is applied")),
    (
        "readonlymode.enabled",
        Differs("after a start without a quorum, a member serves only committed writes"),
    ),
    // Authentication and TLS.
    ("DigestAuthenticationProvider.superDigest", Honoured),
    ("DigestAuthenticationProvider.digestAlg", Honoured),
    ("DigestAuthenticationProvider.enabled", Honoured),
    ("X509AuthenticationProvider.superUser", Honoured),
    ("IPAuthenticationProvider.usexforwardedfor", NotNeeded("no header is used to identify a client")),
    ("SASLAuthenticationProvider.superPassword", Honoured),
    ("superUser", Honoured),
    ("superUser.", Honoured),
    ("authProvider.", Differs("with a class that is not ZooKeeper's own, zkd does not start")),
    ("ensembleAuthName", Honoured),
    ("enforce.auth.enabled", Honoured),
    ("enforce.auth.schemes", Honoured),
    ("sessionRequireClientSASLAuth", Honoured),
    ("allowSaslFailedClients", Honoured),
    ("letAnySaslUserDoX", NotServed("a SASL user has only its own permissions")),
    ("requireKerberosConfig", NotNeeded(KERBEROS)),
    ("kerberos.", NotNeeded(KERBEROS)),
    ("kerberos.removeHostFromPrincipal", Honoured),
    ("kerberos.removeRealmFromPrincipal", Honoured),
    (
        "security.auth_to_local",
        Differs("if no rule matches, the identity is the whole principal of the ticket"),
    ),
    ("java.security.krb5.conf", Honoured),
    ("sasl.serverconfig", Honoured),
    ("sasl.", NotNeeded(CLIENTS)),
    ("kinit", NotNeeded(KERBEROS)),
    ("server.principal", NotNeeded(CLIENTS)),
    ("server.realm", NotNeeded(CLIENTS)),
    ("jaasLoginRenew", NotNeeded(KERBEROS)),
    (
        "java.security.auth.login.config",
        Differs(
            "only DigestLoginModule, Krb5LoginModule, and Kafka's PlainLoginModule and ScramLoginModule are supported",
        ),
    ),
    ("quorum.auth.", NotServed("servers authenticate each other with certificates, not with SASL")),
    ("client.portUnification", Honoured),
    ("client.certReload", NotNeeded("changed certificates are always read again")),
    ("client.secure", NotNeeded(CLIENTS)),
    ("ssl.keyStore.location", Honoured),
    ("ssl.keyStore.password", Honoured),
    ("ssl.keyStore.passwordPath", Honoured),
    ("ssl.keyStore.type", Honoured),
    ("ssl.trustStore.location", Honoured),
    ("ssl.trustStore.password", Honoured),
    ("ssl.trustStore.passwordPath", Honoured),
    ("ssl.trustStore.type", Honoured),
    ("ssl.clientAuth", Honoured),
    ("ssl.protocol", Differs(VERSIONS)),
    ("ssl.enabledProtocols", Differs(VERSIONS)),
    ("ssl.ciphersuites", Differs("only secure cipher suites are supported")),
    ("ssl.authProvider", Differs("only x509 is supported")),
    ("ssl.crl", Differs(UNCHECKED)),
    ("ssl.ocsp", Differs(UNCHECKED)),
    ("ssl.clientHostnameVerification", Differs(UNCHECKED)),
    ("ssl.hostnameVerification", NotNeeded(CLIENTS)),
    ("ssl.context.supplier.class", Differs("Java classes cannot be loaded: the server does not start")),
    (
        "ssl.handshakeDetectionTimeoutMillis",
        NotNeeded("one time limit applies to the TLS handshake and the first message"),
    ),
    ("ssl.", NotServed("the TLS library of zkd has no such setting")),
    ("netty.server.outstandingHandshake.limit", Honoured),
    ("ssl.quorum.keyStore.location", Honoured),
    ("ssl.quorum.keyStore.password", Honoured),
    ("ssl.quorum.keyStore.passwordPath", Honoured),
    ("ssl.quorum.keyStore.type", Honoured),
    ("ssl.quorum.trustStore.location", Honoured),
    ("ssl.quorum.trustStore.password", Honoured),
    ("ssl.quorum.trustStore.passwordPath", Honoured),
    ("ssl.quorum.trustStore.type", Honoured),
    ("ssl.quorum.hostnameVerification", Differs(CALLERS)),
    (
        "ssl.quorum.clientAuth",
        NotServed("both sides always need a certificate, and it must allow client authentication too"),
    ),
    ("ssl.quorum.protocol", NotNeeded(MEMBERS_TLS)),
    ("ssl.quorum.enabledProtocols", NotNeeded(MEMBERS_TLS)),
    ("ssl.quorum.ciphersuites", NotNeeded(MEMBERS_TLS)),
    ("ssl.quorum.crl", Differs(UNCHECKED)),
    ("ssl.quorum.ocsp", Differs(UNCHECKED)),
    ("ssl.quorum.clientHostnameVerification", Differs(CALLERS)),
    (
        "ssl.quorum.context.supplier.class",
        Differs("Java classes cannot be loaded: the server does not start"),
    ),
    ("ssl.quorum.", NotServed("the TLS library of zkd has no such setting")),
    ("sslQuorum", Differs("plain text between different machines needs an explicit false")),
    ("sslQuorumReloadCertFiles", NotNeeded("changed certificates are always read again")),
    ("portUnification", NotServed("servers use either TLS or plain text, not both")),
    (
        "fips-mode",
        Differs(
            "its only effect is that false makes a server check the host names of servers that connect to it",
        ),
    ),
    // Monitoring.
    ("audit.enable", Honoured),
    ("audit.impl.class", NotServed(PLUGIN)),
    ("configuration", NotNeeded("it is shown by the admin command initial_configuration")),
    ("messageTracker.", NotNeeded("it is for debugging ZooKeeper's leader")),
    ("pathStats.", NotServed("requests are only counted for each top node")),
    ("jmx.", NotNeeded("there is no JMX")),
    ("leader.ackLoggingFrequency", NotNeeded(ZAB)),
    // The disk.
    ("preAllocSize", NotNeeded(LOG)),
    ("snapCount", Honoured),
    (
        "snapSizeLimitInKb",
        Differs(
            "the default is 1 GiB or a quarter of the tree, whichever is more; the log is measured in segments of up to 64 MiB",
        ),
    ),
    ("snapshotSizeFactor", NotNeeded(LOG)),
    ("commitLogCount", NotNeeded("some log entries are always kept for members that lag")),
    ("txnLogSizeLimitInKb", NotNeeded(LOG)),
    ("flushDelay", NotNeeded("all writes that arrive during a flush are in the next one")),
    ("maxBatchSize", NotNeeded("all writes that arrive during a flush are in the next one")),
    ("maxWriteQueuePollTime", NotNeeded("all writes that arrive during a flush are in the next one")),
    ("forceSync", Differs("every write is flushed, whatever the value is")),
    (
        "fsync.warningthresholdms",
        Differs(
            "at most one line a minute is logged; zke status and the metric zkd_disk_slow also report a slower flush",
        ),
    ),
    ("snapshot.compression.method", NotNeeded(LOG)),
    ("snapshot.trust.empty", NotNeeded(LOG)),
    ("db.autocreate", Differs("it applies only on machines and in Docker")),
    ("datadir.autocreate", Differs("it applies only on machines and in Docker")),
    ("serializeLastProcessedZxid.enabled", NotNeeded(LOG)),
    ("digest.enabled", NotNeeded(DIGEST)),
    ("forceSnapshotSync", NotNeeded(ZAB)),
    // Java.
    ("serverCnxnFactory", NotNeeded("one implementation supports plain text and TLS")),
    ("nio.", NotNeeded(JAVA)),
    ("netty.", NotNeeded(JAVA)),
    ("commitProcessor.", NotNeeded(JAVA)),
    ("maxResponseCacheSize", NotNeeded(CACHE)),
    ("maxGetChildrenResponseCacheSize", NotNeeded(CACHE)),
    ("bitHashCacheSize", NotNeeded(WATCHES)),
    ("watchManagerName", NotNeeded(WATCHES)),
    ("watcherCleanIntervalInSeconds", NotNeeded(WATCHES)),
    ("watcherCleanThreadsNum", NotNeeded(WATCHES)),
    ("watcherCleanThreshold", NotNeeded(WATCHES)),
    ("maxInProcessingDeadWatchers", NotNeeded(WATCHES)),
    ("clientTcpKeepAlive", NotNeeded("the session timeout detects lost clients")),
    ("tcpKeepAlive", NotNeeded("heartbeats detect lost members")),
    ("cnxTimeout", NotNeeded(ZAB)),
    ("quorumCnxnTimeoutMs", NotNeeded(ZAB)),
    ("fastleader.", NotNeeded(ZAB)),
    ("leader.", NotNeeded(ZAB)),
    ("leaderConnectDelayDuringRetryMs", NotNeeded(ZAB)),
    ("leaderServes", NotServed("the leader always serves clients")),
    ("learner.", NotNeeded(ZAB)),
    ("follower.", NotNeeded(ZAB)),
    ("observer.", NotNeeded(ZAB)),
    ("forward_learner_requests_to_commit_processor_disabled", NotNeeded(JAVA)),
    ("multiAddress.", NotServed("a server has only one address")),
    ("java.net.", NotServed("a port at all addresses is always open for IPv4 and IPv6")),
    ("java.awt.headless", NotNeeded(JAVA)),
    ("log4j.", NotNeeded("RUST_LOG chooses what is logged")),
    ("root.logger", NotNeeded("RUST_LOG chooses what is logged")),
    ("log.", NotNeeded("the log is written to standard error")),
    ("console.threshold", NotNeeded("RUST_LOG chooses what is logged")),
    ("com.sun.management.", NotNeeded("there is no JMX")),
    // Keys that only zkd has. A ZkEnsemble refuses those that begin with `zke.`.
    (
        "keeperExtensions",
        Differs("only zkd has this key: true serves the additional requests of ClickHouse Keeper"),
    ),
    (
        "memoryLimitInKb",
        Differs(
            "only zkd has this key: the memory by which a server limits its tree and its clients, by default the \
             limit of its container or service; 0 means no limit",
        ),
    ),
    (
        "nodeNamesInMetrics",
        Differs(
            "only zkd has this key: with true, mntr and /metrics name the top nodes even if clients must log in",
        ),
    ),
    (
        "zke.consolePort",
        Differs(
            "only zkd has this key: the port of the web console on 127.0.0.1; 12180 by default, or a free one if that is taken",
        ),
    ),
    (
        "watchMemoryLimitInKb",
        Differs(
            "only zkd has this key: the memory for a server's watches beyond the 1 MiB that each connection may hold, which otherwise follows its memory; 0 means no limit",
        ),
    ),
    (
        "zke.replaceEmptiedServers",
        Differs(
            "only zkd has this key: unless it is false, the leader replaces the old disk of a server whose \
             data directory was emptied",
        ),
    ),
    (
        "zke.replaceZooKeeper",
        Differs(
            "only zkd has this key: the servers continue with the newest of ZooKeeper's files in their directories, and fence them",
        ),
    ),
    (
        "zke.acceptPlainMajority",
        Differs(
            "only zkd has this key: a server without data of zkd starts although its file has groups or weights",
        ),
    ),
    (
        "zke.acceptWrongDigest",
        Differs(
            "only zkd has this key: a swap also uses files of ZooKeeper whose only flaw is that they do not match their digest",
        ),
    ),
    (
        "zke.minServerId",
        Differs(
            "only zkd has this key: with zke.helmChart, the myid that a hand-back gives the first pod, if no volume shows it",
        ),
    ),
    (
        "zke.firstStartNeedsAll",
        Differs(
            "only zkd has this key: with false, a majority of empty servers creates an ensemble after initLimit, and does not wait for all participants",
        ),
    ),
    (
        "zke.helmChart",
        Differs(
            "only zkd has this key: the chart zke sets it with Helm only, so that a new ensemble needs all \
             its servers, the membership follows their lists, and other data on the volume is refused",
        ),
    ),
    (
        "zke.hasMoved",
        Differs(
            "only zkd has this key: the chart zke sets it after a move to the operator, so that no server starts on an empty volume",
        ),
    ),
    (
        "zke.maxApplyLevel",
        Differs(
            "only zkd has this key: the leader raises the apply level no higher, so that an upgrade can be reverted; up to this level, it does not wait an hour",
        ),
    ),
    (
        "zke.keytab",
        Differs("only zkd has this key: the keytab for Kerberos, instead of the one in the JAAS file"),
    ),
    (
        "zke.maxStopDelayMs",
        Differs(
            "only zkd has this key: with zke.helmChart, how long a member delays its stop while the quorum needs it; 20000 by default",
        ),
    ),
    (
        "zke.adminSocket",
        Differs(
            "only zkd has this key: the path of the admin socket, for a dataDir that cannot hold sockets; admin.sock in dataDir by default",
        ),
    ),
    (
        "zke.usersFile",
        Differs(
            "only zkd has this key: a file with users and their passwords, which is read again when it changes",
        ),
    ),
    (
        "zke.userNames",
        Differs(
            "only zkd has this key: users, separated by commas; zke.usersFile is then a list of their passwords",
        ),
    ),
    (
        "zke.ssl.keyFile",
        Differs("only zkd has this key: the private key in PEM, if the key store has only certificates"),
    ),
    ("zke.requireTls", Differs("only zkd has this key: clientPort also accepts only TLS")),
    ("zke.", Honoured),
];

/// The effect of `key`: from its own entry, or else from the longest entry that is a prefix of the key.
pub fn effect(key: &str) -> Option<Effect> {
    let whole = KEYS.iter().find(|(name, _)| *name == key);
    let begins = KEYS.iter().filter(|(name, _)| name.ends_with(['.', '_']) && key.starts_with(name));
    whole.or_else(|| begins.max_by_key(|(name, _)| name.len())).map(|(_, effect)| *effect)
}

/// The key that an environment variable sets. `name` is the part after `ZKD_`. Only letters and digits are compared,
/// ignoring case, because names of variables usually have no dots or lower-case letters.
pub fn of_variable(name: &str) -> Option<String> {
    if let Some(server) = name.strip_prefix("SERVER_").filter(|id| id.bytes().all(|b| b.is_ascii_digit())) {
        return Some(format!("server.{server}"));
    }
    let bare = bare(name);
    let found = KEYS.iter().find(|(key, _)| !key.ends_with(['.', '_']) && self::bare(key) == bare);
    found.map(|(key, _)| (*key).to_owned())
}

/// Returns the letters and digits of a key or of a variable's name, in lower case.
pub fn bare(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    /// Checks the table in the docs. `UPDATE_DOCS=1 cargo test -p zke-keys docs_have_the_table` rewrites it.
    #[test]
    fn docs_have_the_table() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/zoo-cfg-keys.md");
        let mut text = include_str!("keys.md").to_owned();
        let mut rows: Vec<(&Effect, Vec<String>)> = Vec::new();
        for (key, effect) in KEYS.iter().filter(|(key, _)| *key != "zke.") {
            let key = format!("`{key}{}`", if key.ends_with(['.', '_']) { "…" } else { "" });
            match rows.iter_mut().find(|(other, _)| *other == effect) {
                Some((_, keys)) => keys.push(key),
                None => rows.push((effect, vec![key])),
            }
        }
        for (effect, keys) in rows {
            let (here, why) = match effect {
                Honoured => ("as in ZooKeeper", ""),
                Differs(how) => ("differs", *how),
                NotNeeded(why) => ("harmless", *why),
                NotServed(why) => ("not supported", *why),
            };
            text.push_str(&format!("| {} | {here} | {why} |\n", keys.join(", ")));
        }
        if std::env::var_os("UPDATE_DOCS").is_some() {
            fs::write(file, &text).unwrap();
        }
        assert!(
            fs::read_to_string(file).unwrap() == text,
            "docs/reference/zoo-cfg-keys.md differs from this table"
        );
    }

    #[test]
    fn each_key_is_listed_once_and_has_a_unique_variable_name() {
        let keys: BTreeSet<_> = KEYS.iter().map(|(key, _)| key).collect();
        assert_eq!(keys.len(), KEYS.len());
        let whole = || KEYS.iter().filter(|(key, _)| !key.ends_with(['.', '_']));
        let names: BTreeSet<_> = whole().map(|(key, _)| bare(key)).collect();
        assert_eq!(names.len(), whole().count());
    }

    #[test]
    fn the_longest_matching_entry_determines_the_effect_of_a_key() {
        assert_eq!(effect("admin.serverPort"), Some(Honoured));
        assert!(matches!(effect("admin.forceHttps"), Some(NotServed(_))));
        assert!(matches!(effect("leader.nodelay"), Some(NotNeeded(_))));
        assert!(matches!(effect("connection_throttle_drop_increase"), Some(NotServed(_))));
        assert_eq!(effect("ssl.quorum.keyStore.location"), Some(Honoured));
        assert!(matches!(effect("ssl.quorum.closeHandshake"), Some(NotServed(_))));
        assert!(matches!(effect("fips-mode"), Some(Differs(_))));
        assert_eq!(effect("tickTyme"), None);
        // A prefix alone is not a key.
        assert_eq!(effect("ssl"), None);
    }

    #[test]
    fn environment_variable_names_map_to_keys() {
        for (name, key) in [
            ("TICKTIME", "tickTime"),
            ("TICK_TIME", "tickTime"),
            ("4LW_COMMANDS_WHITELIST", "4lw.commands.whitelist"),
            ("JUTE_MAXBUFFER", "jute.maxbuffer"),
            ("SERVER_3", "server.3"),
        ] {
            assert_eq!(of_variable(name).as_deref(), Some(key), "{name}");
        }
        for name in ["LOG", "SERVICE_HOST", "PORT_2181_TCP", "SERVER_X", ""] {
            assert_eq!(of_variable(name), None, "{name}");
        }
    }
}
