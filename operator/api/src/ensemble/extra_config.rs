//! The keys that `server.extraConfig` accepts: all keys of zkd, except those reserved for the operator.

use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

/// The keys reserved for the operator, with advice on what to use instead. A key that ends with a dot is a prefix.
const RESERVED: [(&[&str], &str); 5] = [
    (&["dataDir", "dataLogDir"], "the data is on the volume of spec.storage"),
    (
        &[
            "clientPort",
            "clientPortAddress",
            "secureClientPort",
            "secureClientPortAddress",
            "admin.enableServer",
            "admin.serverPort",
            "admin.serverAddress",
        ],
        "for another port, use spec.services",
    ),
    (
        &["server.", "dynamicConfigFile", "reconfigEnabled", "peerType", "quorumListenOnAllIPs", "zke."],
        "remove it",
    ),
    (&["ssl.", "sslQuorum", "portUnification", "client.portUnification"], "use spec.tls"),
    (&["skipACL", "enforce.auth."], "use spec.auth"),
];

/// A rule of `server`: no key overrides a field that the user has set. Stored objects may have an earlier default.
pub(crate) const SET_ONCE: &str = "!has(self.extraConfig) || !(\
    'tickTime' in self.extraConfig && self.tickTime != '2s' \
    || 'minSessionTimeout' in self.extraConfig && has(self.session.minTimeout) \
    || 'maxSessionTimeout' in self.extraConfig && has(self.session.maxTimeout) \
    || 'jute.maxbuffer' in self.extraConfig && has(self.limits.maxRequestBytes) \
    || 'maxClientCnxns' in self.extraConfig && self.limits.maxClientConnections != 60 \
    || '4lw.commands.whitelist' in self.extraConfig && self.fourLetterWords != ['ruok', 'srvr', 'mntr'] \
    && self.fourLetterWords != ['ruok', 'srvr', 'mntr', 'stat'])";

/// Whether only the operator may set this key of `zoo.cfg`.
pub fn is_reserved_key(key: &str) -> bool {
    let mut reserved = RESERVED.iter().flat_map(|(keys, _)| *keys);
    reserved.any(|name| key == *name || is_prefix(name) && key.starts_with(name))
}

pub(crate) fn schema(_: &mut SchemaGenerator) -> Schema {
    let reserved = RESERVED.iter().flat_map(|(keys, _)| keys.iter().copied());
    let others = zke_keys::KEYS.iter().map(|(key, _)| *key).filter(|key| !is_reserved_key(key));
    let unknown = format!("!{}", is_one_of(reserved.chain(others)));
    let mut rules =
        vec![refusal(&unknown, "is not a key of zoo.cfg: docs/reference/zoo-cfg-keys.md lists them")];
    rules.extend(RESERVED.map(|(keys, advice)| {
        refusal(&is_one_of(keys.iter().copied()), &format!("is set by the operator: {advice}"))
    }));
    // Other values are tried on one member first. This value reaches all members at once, so it is validated here.
    rules.push(json!({
        "rule": "!('maxClientCnxns' in self) || self['maxClientCnxns'].matches('^[0-9]{1,9}$')",
        "message": "maxClientCnxns must be a number, or 0 for no limit",
    }));
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": {"type": "string", "maxLength": 4096},
        "x-kubernetes-validations": rules,
    })
}

/// Returns a rule that refuses keys for which `condition` holds. Its message names the first such key.
fn refusal(condition: &str, problem: &str) -> Value {
    json!({
        "rule": format!("!self.exists(key, {condition})"),
        "messageExpression": format!("self.map(key, {condition}, key + ' {problem}')[0]"),
    })
}

fn is_one_of<'a>(keys: impl Iterator<Item = &'a str>) -> String {
    let pattern = |key: &str| key.replace('.', "[.]") + if is_prefix(key) { "[-.0-9A-Z_a-z]+" } else { "" };
    format!("key.matches('^({})$')", keys.map(pattern).collect::<Vec<_>>().join("|"))
}

fn is_prefix(key: &str) -> bool {
    key.ends_with(['.', '_'])
}
