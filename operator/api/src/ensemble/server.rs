//! The settings of `zkd`: those of ZooKeeper, with names in the style of Kubernetes.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize};

use crate::ensemble::extra_config;
use crate::schema::{duration, quantity};
use crate::{Duration, Quantity};

/// Settings of the servers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(session_timeouts_in_order())
    .message("session.minTimeout must not be above session.maxTimeout; if one of them is absent, it is 2 or 20 times tickTime"))]
#[x_kube(validation = Rule::new(extra_config::SET_ONCE)
    .message("a key of extraConfig is also set by tickTime, session, limits or fourLetterWords: remove one of the two"))]
pub struct Server {
    /// ZooKeeper's basic unit of time; session timeouts default to 2 and 20 times this.
    #[serde(default = "tick_time")]
    #[schemars(schema_with = "tick_time_schema")]
    pub tick_time: Duration,

    /// Bounds of the timeout that a client may ask for.
    #[serde(default)]
    pub session: Session,

    /// Limits for clients.
    #[serde(default)]
    pub limits: Limits,

    /// Additional keys of zoo.cfg, for example snapCount: "50000". Unknown keys are refused, and so are keys that the
    /// operator manages: directories, addresses, ports, TLS, skipACL and enforce.auth.*. Other keys for access control,
    /// such as superUser, are accepted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "extra_config::schema")]
    pub extra_config: BTreeMap<String, String>,

    /// ZooKeeper's four letter words that are answered on the client port, or "*" for all.
    #[serde(default = "four_letter_words")]
    #[x_kube(merge_strategy = ListMerge::Set)]
    #[schemars(length(max = 20))]
    pub four_letter_words: Vec<FourLetterWord>,

    /// Logging settings of the members.
    #[serde(default)]
    pub logging: Logging,

    /// Access level of the web console: Off, Read or Write. It answers only `kubectl zke console` and other connections
    /// from inside the pod, and ACLs apply.
    #[serde(default, deserialize_with = "console_or_false")]
    #[schemars(schema_with = "console_schema")]
    pub console: Console,
}

impl Default for Server {
    fn default() -> Self {
        Self {
            tick_time: tick_time(),
            session: Session::default(),
            limits: Limits::default(),
            extra_config: BTreeMap::new(),
            four_letter_words: four_letter_words(),
            logging: Logging::default(),
            console: Console::default(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Session {
    /// Minimum session timeout. Defaults to 2 ticks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "session_timeout_schema")]
    pub min_timeout: Option<Duration>,
    /// Maximum session timeout. Defaults to 20 ticks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "session_timeout_schema")]
    pub max_timeout: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Limits {
    /// Maximum number of connections from one client address to one member. 0 means no limit.
    #[serde(default = "max_client_connections")]
    #[schemars(range(min = 0, max = 100_000))]
    pub max_client_connections: u32,

    /// Maximum size of a request and of the data of a znode (jute.maxbuffer). Defaults to 1 MiB, as in ZooKeeper.
    /// A value above 16Mi has the effect of 16Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "max_request_bytes_schema")]
    pub max_request_bytes: Option<Quantity>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { max_client_connections: max_client_connections(), max_request_bytes: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum FourLetterWord {
    #[serde(rename = "*")]
    All,
    Conf,
    Cons,
    Crst,
    Dirs,
    Dump,
    Envi,
    Gtmk,
    Hash,
    Isro,
    Mntr,
    Orst,
    Ruok,
    Srst,
    Srvr,
    Stat,
    Stmk,
    Wchc,
    Wchp,
    Wchs,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Logging {
    /// Minimum severity of the messages that are logged.
    #[serde(default)]
    pub level: LogLevel,
    /// Log format: one JSON object per line, or plain text.
    #[serde(default)]
    pub format: LogFormat,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    Error,
    Warn,
    #[default]
    Info,
    Debug,
    Trace,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    #[default]
    Json,
    Text,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Console {
    Off,
    #[default]
    Read,
    Write,
}

/// Also allows `false`, because kubectl and Helm read YAML 1.1, where `Off` without quotes is that boolean.
fn console_schema(_: &mut SchemaGenerator) -> Schema {
    schemars::json_schema!({"enum": ["Off", "Read", "Write", false], "x-kubernetes-preserve-unknown-fields": true})
}

fn console_or_false<'de, D: Deserializer<'de>>(from: D) -> Result<Console, D::Error> {
    match serde_json::Value::deserialize(from)? {
        serde_json::Value::Bool(false) => Ok(Console::Off),
        word => Console::deserialize(word).map_err(serde::de::Error::custom),
    }
}

/// The upper limit: zkd stores 20 ticks as milliseconds in 31 bits.
fn tick_time_schema(_: &mut SchemaGenerator) -> Schema {
    duration::schema_between("1ms", "29h", "tickTime must be from 1ms to 29h, for example 2s")
}

/// The upper limit: zkd stores it as milliseconds in 31 bits.
fn session_timeout_schema(_: &mut SchemaGenerator) -> Schema {
    duration::schema_between("1ms", "596h", "a session timeout must be from 1ms to 596h, for example 40s")
}

/// A client's first request has about 50 bytes. The upper limit is the largest value of ZooKeeper's jute.maxbuffer.
fn max_request_bytes_schema(_: &mut SchemaGenerator) -> Schema {
    quantity::schema(
        "amount.compareTo(quantity('1Ki')) >= 0 && amount.isLessThan(quantity('2Gi'))",
        "maxRequestBytes must be at least 1Ki and less than 2Gi, for example 4Mi",
    )
}

/// Returns the rule that compares both limits, with the defaults that zkd computes. A text that is not a duration is
/// refused by the rule of its own field.
fn session_timeouts_in_order() -> String {
    let fields = ["self.session.minTimeout", "self.session.maxTimeout"];
    let [least, most] = fields.map(|field| format!("!has({field}) || {}", duration::validation_rule(field)));
    let ms = duration::ms_expression;
    let [min_ms, max_ms] = [(fields[0], 2), (fields[1], 20)]
        .map(|(field, ticks)| format!("(has({field}) ? {} : {ticks} * {})", ms(field), ms("self.tickTime")));
    let tick = duration::validation_rule("self.tickTime");
    format!("!({tick} && ({least}) && ({most})) || {min_ms} <= {max_ms}")
}

const fn tick_time() -> Duration {
    Duration::from_ms(2_000)
}

/// ZooKeeper's default.
const fn max_client_connections() -> u32 {
    60
}

fn four_letter_words() -> Vec<FourLetterWord> {
    vec![FourLetterWord::Ruok, FourLetterWord::Srvr, FourLetterWord::Mntr]
}
