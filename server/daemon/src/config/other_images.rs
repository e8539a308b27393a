//! The variables of Confluent's and Bitnami's images, for a compose file in which only the image was changed.
//!
//! Each variable is applied, refused, or named in a warning. Ports, timeouts and limits are applied. A variable that
//! demands TLS or logins is refused until its equivalent is set, because the server would otherwise admit everybody.

use std::collections::BTreeMap;
use std::path::Path;

use zke_config::is_built_in;
use zke_config::java_options::{begins_with, key_of_property};
use zke_keys::{self as keys, Effect};

use super::ConfigError;
use super::settings::{Origin, Settings};

/// The variable in which Confluent's image takes the options of its JVM.
pub(super) const KAFKA_OPTS: &str = "KAFKA_OPTS";
/// The beginnings of names. The rest is usually a key of `zoo.cfg`.
const PREFIXES: [&str; 3] = ["ZOOKEEPER_", "ZOO_CFG_", "ZOO_"];
const ANONYMOUS: &str = "ALLOW_ANONYMOUS_LOGIN";
/// The variables with the number of this server.
pub(super) const SERVER_IDS: [&str; 2] = ["ZOO_SERVER_ID", "ZOOKEEPER_SERVER_ID"];
pub(super) const CONFLUENT_SERVERS: &str = "ZOOKEEPER_SERVERS";
/// Bitnami's names that differ from their keys.
const ALIASES: [(&str, &str); 6] = [
    ("ZOO_PORT_NUMBER", "clientPort"),
    ("ZOO_ENABLE_ADMIN_SERVER", "admin.enableServer"),
    ("ZOO_ADMIN_SERVER_PORT_NUMBER", "admin.serverPort"),
    ("ZOO_AUTOPURGE_INTERVAL", "autopurge.purgeInterval"),
    ("ZOO_AUTOPURGE_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("ZOO_LISTEN_ALLIPS_ENABLED", "quorumListenOnAllIPs"),
];
const METRICS: &str = "ZOO_ENABLE_PROMETHEUS_METRICS";
const METRICS_PORT: &str = "ZOO_PROMETHEUS_METRICS_PORT_NUMBER";
/// The keys that a variable may set. None of them moves data or admits more callers than its default.
const APPLIED: [&str; 19] = [
    "clientPort",
    "clientPortAddress",
    "admin.enableServer",
    "admin.serverPort",
    "admin.serverAddress",
    "admin.commandURL",
    "metricsProvider.httpPort",
    "tickTime",
    "initLimit",
    "syncLimit",
    "minSessionTimeout",
    "maxSessionTimeout",
    "maxClientCnxns",
    "maxCnxns",
    "globalOutstandingLimit",
    "jute.maxbuffer",
    "snapCount",
    "fsync.warningthresholdms",
    "4lw.commands.whitelist",
];
/// The beginnings of the keys that decide about access. They are not taken from [`KAFKA_OPTS`].
const OF_ACCESS: [&str; 20] = [
    "DigestAuthenticationProvider.",
    "SASLAuthenticationProvider.",
    "X509AuthenticationProvider.",
    "admin.forceHttps",
    "allowSaslFailedClients",
    "authProvider.",
    "client.portUnification",
    "enforce.auth.",
    "ensembleAuthName",
    "fips-mode",
    "java.security.",
    "kerberos.",
    "quorum.auth.",
    "requireClientAuthScheme",
    "sasl.",
    "security.",
    "sessionRequireClientSASLAuth",
    "skipACL",
    "ssl.",
    "superUser",
];

/// Something that a variable can demand: the keys of which one provides it, and how to set them.
struct Demand {
    keys: &'static [&'static str],
    advice: &'static str,
}

const TLS: Demand = Demand {
    keys: &["secureClientPort", "client.portUnification"],
    advice: "write secureClientPort, ssl.keyStore.location and ssl.trustStore.location with their passwords into \
             ZOO_CFG_EXTRA, and clientPort=0 to allow no plain text",
};
const QUORUM_TLS: Demand =
    Demand { keys: &["sslQuorum"], advice: "write sslQuorum=true and name certificates in ZOO_CFG_EXTRA" };
const USERS: Demand = Demand {
    keys: &["java.security.auth.login.config", "zke.usersFile", "zke.keytab"],
    advice: "name a JAAS file in SERVER_JVMFLAGS with -Djava.security.auth.login.config=FILE, and set the ACL of /",
};
const LOGINS: Demand = Demand {
    keys: &["sessionRequireClientSASLAuth", "enforce.auth.enabled"],
    advice: "write enforce.auth.enabled=true and enforce.auth.schemes into ZOO_CFG_EXTRA, and name a JAAS file for \
             sasl in SERVER_JVMFLAGS with -Djava.security.auth.login.config=FILE",
};
const SUPER_USER: Demand = Demand {
    keys: &[
        "DigestAuthenticationProvider.superDigest",
        "X509AuthenticationProvider.superUser",
        "superUser",
        "zke.superDigestFile",
    ],
    advice: "write DigestAuthenticationProvider.superDigest, X509AuthenticationProvider.superUser or superUser into \
             ZOO_CFG_EXTRA",
};
const OWN_CLASS: Demand = Demand {
    keys: &[],
    advice: "use the schemes digest, sasl, x509 or ip, because zkd cannot load Java classes",
};
const NO_HTTP: Demand = Demand {
    keys: &["admin.enableServer"],
    advice: "write admin.enableServer=false into ZOO_CFG_EXTRA, because the admin server has no HTTPS",
};

/// Returns what a setting demands. `name` has only the letters and digits of its key.
fn demand(name: &str, value: &str) -> Option<Demand> {
    match name {
        "allowanonymouslogin" => is_off(value).then_some(USERS),
        _ if is_off(value) => None,
        "secureclientport" | "clientportunification" | "tlsclientenable" => Some(TLS),
        "sslquorum" | "tlsquorumenable" | "enablequorumauth" => Some(QUORUM_TLS),
        "quorumauthenablesasl" | "quorumauthserverrequiresasl" | "quorumauthlearnerrequiresasl" => {
            Some(QUORUM_TLS)
        }
        "enableauth" | "javasecurityauthloginconfig" => Some(USERS),
        _ if name.starts_with("authprovider") && value.contains("SASL") => Some(USERS),
        _ if name.starts_with("authprovider") && !is_built_in(value.trim()) => Some(OWN_CLASS),
        // ZooKeeper ignores this key, but many guides for Kafka recommend it.
        "requireclientauthscheme" => Some(Demand { keys: USERS.keys, ..LOGINS }),
        "sessionrequireclientsaslauth" | "enforceauthenabled" => Some(LOGINS),
        "digestauthenticationprovidersuperdigest" | "x509authenticationprovidersuperuser" | "superuser" => {
            Some(SUPER_USER)
        }
        "adminforcehttps" => Some(NO_HTTP),
        _ => None,
    }
}

/// Whether a variable of Bitnami's image decides about the servers, the directories or the access.
pub(super) fn is_essential(name: &str) -> bool {
    let has_demand =
        || name.strip_prefix("ZOO_").is_some_and(|rest| demand(&keys::bare(rest), "yes").is_some());
    [ANONYMOUS, "ZOO_SERVERS", "ZOO_SERVER_ID", "ZOO_PEER_TYPE", "ZOO_DATA_LOG_DIR"].contains(&name)
        || ["ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"].contains(&name)
        || has_demand()
}

fn is_off(value: &str) -> bool {
    matches!(value.trim().to_ascii_lowercase().as_str(), "0" | "no" | "false")
}

/// A variable of another image, or one option in [`KAFKA_OPTS`].
#[derive(Debug, Clone)]
struct Foreign {
    /// The name in messages.
    name: String,
    value: String,
    /// The name without its prefix and punctuation.
    bare: String,
    key: Option<String>,
    /// Why it is not applied. `None` if it is.
    ignored: Option<String>,
}

#[derive(Debug, Clone)]
pub(super) struct OtherImages(Vec<Foreign>);

impl OtherImages {
    /// Finds the variables of other images among those for which `is_official` is false.
    pub fn of(variables: &BTreeMap<String, String>, is_official: impl Fn(&str) -> bool) -> Self {
        let mut found = Vec::new();
        let has_metrics = variables.get(METRICS).is_some_and(|value| !is_off(value));
        for (name, value) in
            variables.iter().filter(|(name, value)| !is_official(name) && !is_link(name, value))
        {
            match name.as_str() {
                KAFKA_OPTS => found.extend(value.split_whitespace().filter_map(Foreign::option)),
                METRICS if has_metrics && !variables.contains_key(METRICS_PORT) => {
                    found.push(Foreign::variable(name, "metricsProvider.httpPort", "7000"));
                }
                METRICS_PORT if has_metrics => {
                    found.push(Foreign::variable(name, "metricsProvider.httpPort", value))
                }
                ANONYMOUS if is_off(value) => found.push(Foreign::variable(name, name, value)),
                METRICS | CONFLUENT_SERVERS => {}
                _ if SERVER_IDS.contains(&name.as_str()) => {}
                _ => {
                    let alias = ALIASES.iter().find(|(alias, _)| alias == name).map(|(_, key)| *key);
                    let rest = alias.or_else(|| PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)));
                    found.extend(rest.map(|rest| Foreign::variable(name, rest, value)));
                }
            }
        }
        Self(found)
    }

    /// Whether a variable asks for a port with TLS.
    pub fn has_secure_port(&self) -> bool {
        self.0.iter().any(|one| one.bare == "secureclientport" && !is_off(&one.value))
    }

    /// Returns these variables as they apply beside a `zoo.cfg`, which replaces all but the options of the JVM.
    pub fn beside_file(&self, file: &Path) -> Self {
        let mut all = self.clone();
        for one in all.0.iter_mut().filter(|one| !one.name.starts_with(KAFKA_OPTS)) {
            one.ignored = Some(format!("{} exists", file.display()));
        }
        all
    }

    /// Adds the settings whose keys are not set yet, and warnings for the others.
    pub fn add_to(&self, settings: &mut Settings) {
        for Foreign { name, value, key, ignored, .. } in &self.0 {
            let why = match (ignored, key.as_ref().map(|key| (key, settings.get(key)))) {
                (None, Some((key, None))) => {
                    settings.add_line(name, &format!("{key}={value}"));
                    continue;
                }
                (_, Some((_, Some(own)))) if own.value == value.trim() => continue,
                (_, Some((key, Some(own)))) => format!("{} sets {key}", own.origin),
                (why, _) => why.clone().unwrap_or_default(),
            };
            settings
                .add_warning(&Origin::Variable { name: name.clone() }, &format!("it has no effect: {why}"));
        }
    }

    /// Refuses a demand for TLS or logins that `settings` do not meet.
    pub fn refuse_lost_security(&self, settings: &Settings) -> Result<(), ConfigError> {
        let is_met = |demand: &Demand| demand.keys.iter().any(|key| settings.get(key).is_some());
        for Foreign { name, value, bare, .. } in &self.0 {
            if let Some(Demand { advice, .. }) = demand(bare, value).filter(|demand| !is_met(demand)) {
                let problem = format!(
                    "this variable of Bitnami's or Confluent's image turns on TLS or logins, but zkd takes \
                     no TLS or logins from such variables, and does not start without that protection: \
                     remove it, and {advice}"
                );
                return Err(ConfigError::Refused {
                    origin: Origin::Variable { name: name.clone() },
                    problem,
                });
            }
        }
        Ok(())
    }

    /// Stops applying the variable that has caused `error`. Returns false if it is none of these.
    pub fn ignore_cause(&mut self, error: &ConfigError) -> bool {
        let ConfigError::Refused { origin: Origin::Variable { name }, problem } = error else { return false };
        let cause = self.0.iter_mut().find(|one| one.name == *name && one.ignored.is_none());
        cause.map(|cause| cause.ignored = Some(problem.clone())).is_some()
    }
}

impl Foreign {
    fn variable(name: &str, rest: &str, value: &str) -> Self {
        let key = keys::of_variable(rest);
        let ignored = match key.as_deref().map(|key| (key, keys::effect(key))) {
            Some((key, _)) if APPLIED.contains(&key) => None,
            Some((_, Some(Effect::NotNeeded(why) | Effect::NotServed(why)))) => Some(why.to_owned()),
            Some((key, _)) => Some(format!("to set {key}, write it into ZOO_CFG_EXTRA")),
            None => Some("zkd has no such variable".to_owned()),
        };
        Self { name: name.to_owned(), value: value.to_owned(), bare: keys::bare(rest), key, ignored }
    }

    /// Reads a word of [`KAFKA_OPTS`]. Returns `None` unless ZooKeeper would read it.
    fn option(word: &str) -> Option<Self> {
        let (name, value) = word.trim_matches(['"', '\'']).strip_prefix("-D")?.split_once('=')?;
        let key = key_of_property(name).or_else(|| begins_with(name, &OF_ACCESS).then_some(name))?;
        let ignored = begins_with(key, &OF_ACCESS).then(|| "set it in SERVER_JVMFLAGS".to_owned());
        let name =
            format!("{KAFKA_OPTS} (-D{})", name.split([':', ' ']).next().unwrap_or_default().escape_debug());
        Some(Self {
            name,
            value: value.to_owned(),
            bare: keys::bare(key),
            key: Some(key.to_owned()),
            ignored,
        })
    }
}

/// Whether this word of [`KAFKA_OPTS`] is applied.
pub(super) fn is_applied(word: &str) -> bool {
    Foreign::option(word).is_some_and(|option| option.ignored.is_none())
}

/// Whether Kubernetes has set this variable for a Service whose name begins with zoo or zookeeper.
fn is_link(name: &str, value: &str) -> bool {
    let has_port = name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    let is_url = name.contains("PORT") && value.contains("://");
    is_url || has_port || name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT")
}
