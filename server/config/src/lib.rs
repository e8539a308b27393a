//! The settings of a server, and the rules for their values. The server starts by these rules, and the operator applies
//! them before it restarts a member.
//!
//! Every [`Config`] is valid: ports are in range, minimums do not exceed maximums, and this server is in the list. An
//! unsupported setting is refused, with its line number. An unknown key causes only a warning, because ZooKeeper's
//! files contain many.
//!
//! Pure: the caller reads the files and the environment.

pub mod digest_algorithm;
pub mod encoding;
mod follow;
pub mod java_options;
pub mod kerberos;
mod layout;
pub mod limits;
mod live;
mod managed;
pub mod myid;
pub mod options;
pub mod properties;
pub mod secrecy;
pub mod secret;
mod security;
pub mod settings;
mod whitelist;
pub mod zoo_cfg;

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

pub use follow::KEY as FOLLOW_KEY;
pub use follow::{Followed, OldServer};
pub use layout::Layout;
pub use live::Live;
pub use managed::{Managed, PeerTls};
use options::Options;
pub use security::{
    ClientAuth, HostNames, Password, QuorumTls, Sasl, Security, Store, StoreKind, Tls, Versions,
};
pub use security::{NOT_A_DIGEST, is_built_in, is_digest};
pub use settings::Origin;
pub use whitelist::Whitelist;
use zke_wire::{Listen, Server, ServerId};

/// The size of a log segment. ZooKeeper preallocates the same size.
pub const LOG_SEGMENT_BYTES: u64 = 64 << 20;
/// The default of `zke.adminSocket`.
pub const ADMIN_SOCKET: &str = "admin.sock";
/// The default of `syncLimit`.
pub const SYNC_LIMIT_TICKS: i32 = 5;

/// All settings, as they are when the process starts.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// The directory for snapshots and the identity.
    pub data_dir: PathBuf,
    /// The directory for the log; the same as `data_dir` unless `dataLogDir` is set.
    pub log_dir: PathBuf,
    /// The size of a log segment on a large volume.
    pub log_segment_bytes: u64,
    /// The `dataDir` and `dataLogDir` that other images of ZooKeeper use. Empty unless the variables of the image
    /// configure this server.
    pub dirs_of_other_images: Vec<(PathBuf, PathBuf)>,
    /// Address for clients in plain text; `None` if only TLS is served.
    pub clients: Option<Listen>,
    /// The settings that the connections of clients need.
    pub client_options: Options,
    /// How long a new ensemble waits for the remaining servers once it has a majority. In ticks, not below 0.
    pub init_limit_ticks: i32,
    /// `syncLimit`, in ticks, not below 0: the longest time for which a member without a lease keeps its connections,
    /// and for which a leader tolerates its hanging disk.
    pub sync_limit_ticks: i32,
    /// `fsync.warningthresholdms`: the disk is reported as slow if a flush takes longer.
    pub slow_flush: Duration,
    /// `znode.container.checkIntervalMs`, above 0: how often a leader looks for containers and TTL nodes to remove.
    pub container_check_interval_ms: i32,
    /// `snapCount`, above 1: a snapshot is taken after this many log entries.
    pub snap_count: Option<i32>,
    /// `snapSizeLimitInKb`, in bytes: a snapshot is also taken after this many bytes of log.
    pub snap_size_limit: Option<u64>,
    /// Maximum number of connections from one source address; `None` means no limit.
    pub max_client_cnxns: Option<NonZeroU32>,
    /// Maximum number of connections from all addresses; with `None`, only the limit on open files applies.
    pub max_cnxns: Option<NonZeroU32>,
    /// `enforceQuota`: whether hard quotas refuse writes while this server leads.
    pub enforce_quota: bool,
    /// `reconfigEnabled`: whether clients may change the ensemble while this server leads.
    pub reconfig_enabled: bool,
    /// `standaloneEnabled`: whether reconfig refuses to reduce the ensemble to a single voter.
    pub standalone_enabled: bool,
    /// `zke.replaceEmptiedServers`: whether this server, while it leads, replaces the old disk of a server whose data
    /// directory was emptied. Always false under the operator, which replaces disks itself.
    pub replace_emptied_servers: bool,
    /// `zke.helmChart`: whether the chart runs this server without the operator. Its `dataDir` is then a folder at the
    /// root of a volume, and the number of servers is fixed.
    pub is_in_chart: bool,
    /// `zke.hasMoved`: whether the operator has taken over the data of this server's ensemble.
    pub has_moved: bool,
    /// `zke.replaceZooKeeper`: whether this server continues with the files of ZooKeeper on its volume.
    pub replaces_zookeeper: bool,
    /// `zke.acceptWrongDigest`: whether a swap uses files whose only flaw is that they do not match their digest.
    pub accepts_wrong_digest: bool,
    /// `zke.minServerId`: ZooKeeper's id for the first pod of the chart, for a hand-back. By default, `myid` shows it.
    pub min_server_id: Option<u64>,
    /// Whether the file has groups, weights or an oracle. zkd ignores them, but the ZooKeeper that it replaces did not.
    pub has_weights: bool,
    /// Whether the file has groups or weights, and lacks `zke.acceptPlainMajority`.
    pub drops_weights: bool,
    /// `zke.firstStartNeedsAll`: whether a new ensemble waits for all participants. Always true in the chart and in a swap.
    pub first_start_needs_all: bool,
    /// `datadir.autocreate`: whether a start creates a missing directory. Always true in a pod, whose volume is mounted.
    pub creates_directories: bool,
    /// `db.autocreate`: whether a blank server may begin an empty tree without the file `initialize`. Always true in a pod.
    pub creates_tree: bool,
    /// `zke.maxStopDelayMs`: the longest time for which a server of the chart delays its stop.
    pub stop_delay_max: Duration,
    /// `zke.adminSocket`: see [`Config::admin_socket`].
    pub socket_file: PathBuf,
    /// `zke.maxApplyLevel`: the highest level to which this server raises the apply level while it leads, without a delay.
    pub apply_level_max: Option<u32>,
    /// `audit.enable`: whether the audit log is written.
    pub audit: bool,
    pub four_letter_words: Whitelist,
    /// `zke.logFilter`: replaces `RUST_LOG`.
    pub log_filter: Option<String>,
    /// The file with the settings that change while a managed member runs.
    pub live_file: Option<PathBuf>,
    pub security: Security,
    /// Address of admin commands, probes and metrics; `None` if they are switched off.
    pub admin_http: Option<Listen>,
    /// `admin.commandURL`: the base path of the admin commands.
    pub admin_url: String,
    /// `zke.console`: what the console allows. There is none without `admin_http`.
    pub console: ConsoleMode,
    /// `zke.consolePort`: its port on loopback, instead of the usual one.
    pub console_port: Option<u16>,
    /// `nodeNamesInMetrics`: whether metrics name top nodes although clients must log in.
    pub names_nodes_in_metrics: bool,
    /// The configuration file without the values of secrets, for the admin command that shows it.
    pub shown_file: Option<String>,
    /// A second address for metrics alone, as for ZooKeeper's Prometheus provider.
    pub metrics_http: Option<Listen>,
    pub ensemble: Ensemble,
    /// `zke.follow`: the ZooKeeper that a new ensemble follows until its take-over.
    pub follow: Option<Followed>,
}

impl Config {
    /// The socket of the admin API without an operator. Write permission on the file grants access.
    pub fn admin_socket(&self) -> PathBuf {
        self.data_dir.join(&self.socket_file)
    }
}

/// The access that the console allows: `zke.console`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ConsoleMode {
    Off,
    #[default]
    Read,
    Write,
}

/// The ensemble that this server belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ensemble {
    /// No other server: there is no `server.N` line, or only one without `standaloneEnabled=false`.
    Standalone,
    /// The servers of a `zoo.cfg`, sorted by id; `my_id` is one of them.
    ZooCfg {
        my_id: ServerId,
        servers: Vec<Server>,
        listening: PeerListenConfig,
        /// The TLS settings; `None` if connections between servers are not encrypted.
        tls: Option<Box<QuorumTls>>,
    },
    /// The members that our operator announces over the admin port.
    Managed(Managed),
}

/// The settings with which a server of a `zoo.cfg` listens for the other servers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerListenConfig {
    /// `quorumListenOnAllIPs`: listen on every address of the machine, not only on that of its own line.
    pub everywhere: bool,
    pub retry: BindRetry,
    pub callers: Callers,
}

/// The addresses from which other servers may connect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Callers {
    #[default]
    Any,
    /// Addresses that the internet does not route: with the variables of the official image and no `sslQuorum`.
    Private,
}

/// `electionPortBindRetry`: how often the server tries to open the port for other servers, once a second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BindRetry {
    /// Retries until the server's name and address exist. Any other failure ends the process.
    #[default]
    UntilThere,
    /// Retries without limit.
    Always,
    Times(NonZeroU32),
}

/// A configuration error that prevents the start. Each message names the location and the fix.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(
        "no configuration is given: use --config FILE, or --data-dir DIR for a single server. See --help"
    )]
    NotGiven,
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("cannot read {}: {advice}", path.display())]
    ReadMyId { path: PathBuf, advice: &'static str, source: std::io::Error },
    /// An invalid or unsupported line of a file or property of the command line.
    #[error("{origin}: {problem}")]
    Refused { origin: Origin, problem: String },
    #[error("{}: {key} is missing: {advice}", file.display())]
    Missing { file: PathBuf, key: &'static str, advice: &'static str },
    #[error(
        "{} is a configuration that the image of ZooKeeper would read, but zkd reads only {}. To use it, mount the same \
         file at both places. If zkd has already served here, check first that it names the same dataDir and servers. To go on without it, \
         remove it",
        file.display(),
        used.display()
    )]
    Unread { file: PathBuf, used: PathBuf },
    /// Options in a script such as `java.env` that are not set in another way.
    #[error("{} sets {keys}, but zkd cannot run this script: set the same in {place}, or remove it from the script", script.display())]
    StartScript { script: PathBuf, keys: String, place: &'static str },
}
