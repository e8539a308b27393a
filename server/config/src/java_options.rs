//! The names under which ZooKeeper reads `-D` options, and the places where Java inserts their values.

/// The beginnings of the properties that ZooKeeper reads without the prefix `zookeeper.`.
const WITHOUT_PREFIX: [&str; 4] = ["jute.", "java.", "readonlymode.", "znode."];
/// The beginnings of the keys that ZooKeeper reads only from its file (`QuorumPeerConfig`).
const ONLY_IN_FILE: [&str; 17] = [
    "clientPort",
    "data",
    "dynamicConfigFile",
    "initLimit",
    "localSessions",
    "maxClientCnxns",
    "maxSessionTimeout",
    "metricsProvider.",
    "minSessionTimeout",
    "quorumListenOnAllIPs",
    "reconfigEnabled",
    "secureClientPort",
    "server.",
    "sslQuorum",
    "standaloneEnabled",
    "syncLimit",
    "tickTime",
];

/// Whether Java replaces a part of this value in a JAAS file. It inserts a property for `${name}`, but keeps `${{text}}`.
/// No escape prevents that.
pub fn has_placeholder(mut value: &str) -> bool {
    while let Some((_, rest)) = value.split_once("${") {
        if !rest.starts_with('{') {
            return rest.contains('}');
        }
        value = rest.split_once("}}").map_or("", |(_, after)| after);
    }
    false
}

/// Returns `None` for a property that ZooKeeper ignores.
pub fn key_of_property(name: &str) -> Option<&str> {
    match name.strip_prefix("zookeeper.") {
        Some(key) => (!begins_with(key, &ONLY_IN_FILE)).then_some(key),
        None => begins_with(name, &WITHOUT_PREFIX).then_some(name),
    }
}

pub fn begins_with(text: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|beginning| text.starts_with(*beginning))
}
