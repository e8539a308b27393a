//! The configuration of a server: the command line, and a ZooKeeper `zoo.cfg` or the file that our operator writes.
//!
//! Every [`Config`] is valid: ports are in range, minimums do not exceed maximums, and this server is in the list. An
//! unsupported setting is refused, with its line number. An unknown key causes only a warning, because ZooKeeper's
//! files contain many.
//!
//! Reads the named files, ZooKeeper's start scripts and `myid` once. Opens no port, resolves no name and creates no
//! file.

mod arguments;
mod check;
pub(crate) mod dev;
mod follow;
pub mod kerberos;
mod live;
mod managed;
mod official_image;
mod properties;
mod secrecy;
mod security;
mod settings;
mod start_scripts;
mod whitelist;
mod zoo_cfg;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::env;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

pub use arguments::Arguments;
pub(crate) use arguments::property;
pub use check::{Report, check};
pub(crate) use follow::KEY as FOLLOW_KEY;
pub use follow::{Followed, OldServer};
pub(crate) use live::Live;
pub use managed::{Managed, PeerTls};
pub(crate) use security::is_digest;
pub use security::{
    ClientAuth, HostNames, Password, QuorumTls, Sasl, Security, Store, StoreKind, Tls, Versions,
};
pub use settings::Origin;
pub use whitelist::Whitelist;
use zke_front::options::Options;
pub use zke_wire::{Address, Host, Listen, Role, Server, ServerId};

use crate::files::text_file::{self, NotUtf8};
use settings::Settings;
use zoo_cfg::Trusted;

/// The size of a log segment. ZooKeeper preallocates the same size.
pub(crate) const LOG_SEGMENT_BYTES: u64 = 64 << 20;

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
    /// ZooKeeper's `syncLimit`, in ticks, not below 0. It is only shown in the configuration.
    pub sync_limit_ticks: i32,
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
    /// `zke.console`: what the console at `admin_http` allows.
    pub console: zke_console::Mode,
    /// The configuration file without the values of secrets, for the admin command that shows it.
    pub shown_file: Option<String>,
    /// A second address for metrics alone, as for ZooKeeper's Prometheus provider.
    pub metrics_http: Option<Listen>,
    pub ensemble: Ensemble,
    /// `zke.follow`: the ZooKeeper that a new ensemble follows until its take-over.
    pub follow: Option<Followed>,
}

impl Config {
    /// Returns the settings that this server writes into log entries while it leads. Under the operator, clients
    /// cannot change the ensemble.
    pub fn replicated(&self) -> zke_tree::Settings {
        zke_tree::Settings {
            enforce_quota: self.enforce_quota,
            reconfig_enabled: self.reconfig_enabled && !matches!(self.ensemble, Ensemble::Managed(_)),
            single_voter_allowed: !self.standalone_enabled,
        }
    }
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

/// A configuration, and warnings about settings that have no effect.
#[derive(Debug, Clone, PartialEq)]
pub struct Loaded {
    pub config: Config,
    /// The warnings, each one sentence with file and line. They are logged after logging is set up.
    pub warnings: Vec<String>,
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
    #[error("cannot read {}: write the N of this server's own server.N line into it", path.display())]
    ReadMyId { path: PathBuf, source: std::io::Error },
    /// An invalid or unsupported line of a file or property of the command line.
    #[error("{origin}: {problem}")]
    Refused { origin: Origin, problem: String },
    #[error("{}: {key} is missing: {advice}", file.display())]
    Missing { file: PathBuf, key: &'static str, advice: &'static str },
    /// Options in a script such as `java.env` that are not set in another way.
    #[error("{} sets {keys}, but zkd cannot run this script: set the same in {place}, or remove it from the script", script.display())]
    StartScript { script: PathBuf, keys: String, place: &'static str },
}

impl Config {
    /// Reads the configuration that the command line names.
    ///
    /// # Errors
    /// [`ConfigError`] if a file cannot be read, or if a setting is invalid or unsupported.
    pub fn load(arguments: &Arguments) -> Result<Loaded, ConfigError> {
        let environment = env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        Self::load_with(arguments, &environment.collect())
    }

    fn load_with(arguments: &Arguments, variables: &BTreeMap<String, String>) -> Result<Loaded, ConfigError> {
        let mut settings = Settings::new(&arguments.properties);
        let environment = variables.clone().into_iter();
        let config = match (&arguments.config, &arguments.data_dir) {
            (Some(file), _) => {
                settings.add_file(file, &read_text(file)?);
                let second_file = settings.peek("dynamicConfigFile").map(PathBuf::from);
                read_dynamic_file(&mut settings)?;
                settings.add_environment(environment);
                let place = "the configuration file";
                start_scripts::refuse_lost_options(&settings, file, place)?;
                let unless_managed = settings.peek("zke.mode").is_none().then_some(place);
                start_scripts::check_variables(&mut settings, variables, unless_managed)?;
                let pod = arguments.pod_name.as_deref();
                let config = zoo_cfg::config(&mut settings, file, pod, Trusted::Loopback, read_myid)?;
                let live_file = second_file.filter(|_| matches!(config.ensemble, Ensemble::Managed(_)));
                Config { live_file, ..config }
            }
            (None, Some(data_dir)) => {
                settings.add_environment(environment);
                start_scripts::check_variables(&mut settings, variables, None)?;
                zoo_cfg::standalone(&mut settings, data_dir)?
            }
            (None, None) => official_image::Variables::of(environment)
                .ok_or(ConfigError::NotGiven)?
                .config(&mut settings)?,
        };
        Ok(Loaded { config, warnings: settings.into_warnings() })
    }
}

/// Parses `text` as the configuration file `file`, without reading any file.
#[cfg(any(test, fuzzing))]
pub(crate) fn of_text(file: &Path, text: &str) -> Result<Loaded, ConfigError> {
    let mut settings = Settings::new(&[]);
    settings.add_file(file, text);
    let config =
        zoo_cfg::config(&mut settings, file, Some("pod-0"), Trusted::Loopback, |_| Ok("1".to_owned()))?;
    Ok(Loaded { config, warnings: settings.into_warnings() })
}

/// Reads the dynamic configuration file, if the main file names one. As in ZooKeeper, the servers are then listed only
/// in the dynamic file.
fn read_dynamic_file(settings: &mut Settings) -> Result<(), ConfigError> {
    let Some(setting) = settings.take("dynamicConfigFile") else { return Ok(()) };
    if let Some(server) = settings.prefixed("server.").next() {
        return Err(server
            .refused("dynamicConfigFile names the file for the servers: write all server.N lines there"));
    }
    let path = setting.path()?;
    settings.add_file(&path, &read_text(&path)?);
    Ok(())
}

fn read_text(path: &Path) -> Result<String, ConfigError> {
    text_file::read(path, NotUtf8::Latin1)
        .map_err(|source| ConfigError::Read { path: path.to_owned(), source })
}

fn read_myid(data_dir: &Path) -> Result<String, ConfigError> {
    let path = data_dir.join("myid");
    text_file::read(&path, NotUtf8::Latin1).map_err(|source| ConfigError::ReadMyId { path, source })
}
