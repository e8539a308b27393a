//! Settings for all client connections of a process.

use std::num::NonZeroU32;
use std::time::Duration;

use zke_wire::keeper::Dialect;

use crate::limits::Limits;
use crate::secret::Secret;

/// The settings of client connections. They have the same names and meanings as in the daemon's configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct Options {
    /// The unit of ZooKeeper's timeouts, above 0.
    pub tick_ms: i32,
    pub session_timeout: SessionTimeoutBounds,
    /// `globalOutstandingLimit` or `request_throttle_max_requests`: while this many requests of all connections wait
    /// for an answer, each connection may have only one.
    pub outstanding_max: Option<NonZeroU32>,
    /// `connection_throttle_tokens` and its related settings.
    pub connection_throttle: Option<ConnectionThrottle>,
    /// `nio.sessionlessCnxnTimeout`: how long a connection may take to get a session.
    pub sessionless_timeout: Duration,
    /// Whether TTL nodes may be created. False only with an explicit `extendedTypesEnabled=false`.
    pub ttl_nodes: bool,
    /// Whether ephemeral nodes may be created. False with `localSessionsEnabled=true`, unless
    /// `localSessionsUpgradingEnabled=true`.
    pub ephemeral_nodes: bool,
    /// `readonlymode.enabled`: without a quorum, clients that ask for read-only mode may connect and read.
    pub read_only_mode: bool,
    /// `keeperExtensions`: whether ClickHouse Keeper's requests are served.
    pub dialect: Dialect,
    /// `jute.maxbuffer`: the longest message a client may send, in bytes.
    pub max_message_len: usize,
    pub limits: Limits,
    /// A client must authenticate by one of these schemes before it sends other requests. Empty if no authentication is
    /// required.
    pub required_schemes: Vec<String>,
    /// The settings for SASL. `None` if SASL is disabled.
    pub sasl: Option<SaslOptions>,
}

/// The bounds for the session timeout that a client asks for: 0 < `min_ms` <= `max_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionTimeoutBounds {
    pub min_ms: i32,
    pub max_ms: i32,
}

/// Settings for SASL, without its users.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SaslOptions {
    /// Users to whom access control lists do not apply.
    pub super_users: Vec<String>,
    /// The password of the user `super`. It replaces the one in the file.
    pub super_password: Option<Secret>,
    /// Whether a client that fails to authenticate stays connected, without a new identity.
    pub failed_clients_stay: bool,
}

/// The limit on the rate of new connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionThrottle {
    /// `connection_throttle_tokens`.
    pub tokens_max: NonZeroU32,
    /// `connection_throttle_fill_count`: this many tokens are added in each `fill_time_ms`.
    pub fill_count: u32,
    pub fill_time_ms: NonZeroU32,
}

/// Whether a scheme is enabled. ZooKeeper's default is `On`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Switch {
    #[default]
    On,
    Off,
}
