//! Makes a [`Config`] from the settings of a `zoo.cfg`.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zke_wire::keeper::Dialect;
use zke_wire::{FrameDecoder, Host, Listen, Role, Server, ServerId};

use crate::follow::Followed;
use crate::limits::Limits;
use crate::managed::Managed;
use crate::options::ConnectionThrottle;
use crate::options::{Options, SessionTimeoutBounds};
use crate::security::{QuorumTls, Security};
use crate::settings::{Setting, Settings};
use crate::{BindRetry, Callers, Config, ConfigError, ConsoleMode, Ensemble, Live, PeerListenConfig};

/// The networks in which servers may use plain text if there is no `sslQuorum` line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trusted {
    Loopback,
    /// For the variables of the official image, because a compose file must work unchanged.
    PrivateNetworks,
}

/// Returns the configuration for `--data-dir` alone. It is meant for a laptop, so it listens only on loopback.
pub fn standalone(settings: &mut Settings, data_dir: &Path) -> Result<Config, ConfigError> {
    let here = Host::parse("127.0.0.1");
    let port = settings.take_port("clientPort").and_then(|setting| {
        let warn = |_: &_| settings.warn(&setting, "this is not a port, so the server uses 2181");
        setting.port().inspect_err(warn).ok()
    });
    let clients = Some(Listen { host: here.clone(), port: port.unwrap_or(2181) });
    let directories = Directories { data: data_dir.to_owned(), log: data_dir.to_owned() };
    let mut security = Security::take(settings, None)?;
    if let Some(secure) = &mut security.secure_clients {
        secure.host = secure.host.take().or_else(|| here.clone());
    }
    finish(settings, directories, Ports { clients, http_host: here }, security, Ensemble::Standalone)
}

/// Reads the settings of `file`. `read_myid` gets the data directory; `pod` is this pod's name, if there is one.
pub fn config(
    settings: &mut Settings,
    file: &Path,
    pod: Option<&str>,
    trusted: Trusted,
    read_myid: impl FnOnce(&Path) -> Result<String, ConfigError>,
) -> Result<Config, ConfigError> {
    let directories = Directories::take(settings, file)?;
    let is_managed = settings.take_as("zke.mode", |mode| match mode.value.as_str() {
        "managed" => Ok(()),
        _ => Err(mode.refused("managed is the only mode: remove the line to use the server.N lines")),
    })?;
    let servers = settings.take_prefixed("server.");
    let (ensemble, own_clients) = match (is_managed, servers.first()) {
        (Some(()), Some(server)) => {
            return Err(server.refused("the operator manages the servers: remove the line"));
        }
        (Some(()), None) => (Ensemble::Managed(Managed::take(settings, file, pod)?), None),
        (None, _) => described_ensemble(settings, &servers, trusted, || read_myid(&directories.data))?,
    };
    let security = Security::take(settings, Some(file))?;
    let clients = take_clients(settings, file, own_clients, security.secure_clients.is_some())?;
    finish(settings, directories, Ports { clients, http_host: None }, security, ensemble)
}

pub(crate) struct Directories {
    pub data: PathBuf,
    pub log: PathBuf,
}

impl Directories {
    pub(crate) fn take(settings: &mut Settings, file: &Path) -> Result<Self, ConfigError> {
        let advice = "name the directory for snapshots and identity";
        let data = settings.take_as("dataDir", Setting::path)?;
        let data = data.ok_or_else(|| settings.missing(file, "dataDir", advice))?;
        let log = settings.take_as("dataLogDir", Setting::path)?.unwrap_or_else(|| data.clone());
        Ok(Self { data, log })
    }
}

pub(crate) fn take_socket_file(settings: &mut Settings) -> Result<PathBuf, ConfigError> {
    Ok(settings.take_as("zke.adminSocket", Setting::path)?.unwrap_or_else(|| super::ADMIN_SOCKET.into()))
}

/// Reads the ensemble from the `server.N` lines, and the address for clients from the line of this server.
fn described_ensemble(
    settings: &mut Settings,
    lines: &[Setting],
    trusted: Trusted,
    read_myid: impl FnOnce() -> Result<String, ConfigError>,
) -> Result<(Ensemble, Option<Listen>), ConfigError> {
    let is_standalone = is_standalone(settings, lines)?;
    let on_all_ips = settings.get("quorumListenOnAllIPs").cloned();
    let mut listening = take_listening(settings)?;
    let ssl_quorum = settings.take("sslQuorum");
    let asks_for_tls = ssl_quorum.as_ref().map(Setting::bool).transpose()?;
    let tls = QuorumTls::take(
        settings,
        ssl_quorum.as_ref().filter(|_| !is_standalone && asks_for_tls == Some(true)),
    )?;
    // The file disables TLS explicitly.
    let is_plain = asks_for_tls == Some(false);
    let mut servers: Vec<Server> = Vec::with_capacity(lines.len());
    for line in lines {
        let server = Server::parse_local(&line.key, &line.value).map_err(|error| line.refused(error))?;
        if let Some(other) = servers.iter().find(|other| other.id == server.id || other.peer == server.peer) {
            return Err(line.refused(format!(
                "server.{} has the same id or address: each server needs its own",
                other.id
            )));
        }
        servers.push(server);
    }
    let Some(last) = lines.last().filter(|_| !is_standalone) else {
        return Ok((Ensemble::Standalone, servers.pop().and_then(|server| server.clients)));
    };
    // A file from ZooKeeper may contain `sslQuorum=false` and rely on SASL, so that line does not show trust in the network.
    if tls.is_none()
        && let Some(sasl) = settings.get("quorum.auth.serverRequireSasl")
        && sasl.bool()?
    {
        return Err(sasl.refused(
            "zkd does not support SASL between servers: write sslQuorum=true and name certificates \
             (ssl.quorum.keyStore.location, ssl.quorum.trustStore.location), or remove this line if you \
             trust the network between them",
        ));
    }
    if tls.is_none() && !is_plain {
        if trusted == Trusted::PrivateNetworks {
            listening.callers = Callers::Private;
        } else {
            refuse_distant_peers(lines, &servers)?;
            if let Some(setting) = on_all_ips.filter(|_| listening.everywhere) {
                return Err(setting.refused(
                    "other machines could read and change all data without authentication: remove this line, write \
                     sslQuorum=true and name certificates, or write sslQuorum=false if you trust the network",
                ));
            }
        }
    }
    if servers.iter().all(|server| server.role == Role::Observer) {
        return Err(last.refused("no server has a vote: make at least one of them a participant"));
    }
    let myid = read_myid()?;
    let myid = myid.trim();
    if settings.get("zke.helmChart").map_or(Ok(false), Setting::bool)? {
        servers.extend(ServerId::parse(myid).and_then(|id| unlisted_pod(&servers, id)));
    }
    let own = ServerId::parse(myid).and_then(|id| servers.iter().find(|server| server.id == id));
    let own = own.ok_or_else(|| {
        last.refused(format!(
            "myid contains {myid:?}, but no server.N line has this number: correct myid, or add the line"
        ))
    })?;
    let (my_id, clients) = (own.id, own.clients.clone());
    servers.sort_by_key(|server| server.id);
    Ok((Ensemble::ZooCfg { my_id, servers, listening, tls: tls.map(Box::new) }, clients))
}

/// Returns the line of a pod that the chart does not list, because it has no vote. Its host is named like that of pod 0.
fn unlisted_pod(servers: &[Server], id: ServerId) -> Option<Server> {
    let first = servers.first().filter(|_| servers.iter().all(|server| server.id != id))?;
    let (set, domain) = first.peer.host.as_str().split_once("-0.")?;
    let mut own = Server { id, role: Role::Observer, ..first.clone() };
    own.peer.host = Host::parse(&format!("{set}-{id}.{domain}"))?;
    Some(own)
}

/// Returns whether this server runs without an ensemble. As in ZooKeeper, with `standaloneEnabled=false` a single
/// `server.N` line is an ensemble that can grow, and a file that has lost these lines does not start a standalone
/// server.
pub(crate) fn is_standalone(settings: &Settings, lines: &[Setting]) -> Result<bool, ConfigError> {
    match settings.get("standaloneEnabled") {
        Some(setting) if !setting.bool()? && lines.is_empty() => {
            Err(setting
                .refused("there is no server.N line: add the servers, or remove this line to run alone"))
        }
        Some(setting) if !setting.bool()? => Ok(false),
        _ => Ok(lines.len() < 2),
    }
}

fn take_listening(settings: &mut Settings) -> Result<PeerListenConfig, ConfigError> {
    let everywhere = settings.take_as("quorumListenOnAllIPs", Setting::bool)?.unwrap_or(false);
    let retry = settings.take_as("electionPortBindRetry", |setting| {
        let times: i32 =
            setting.value.parse().map_err(|_| setting.refused("write a number, or 0 for no limit"))?;
        Ok(match u32::try_from(times) {
            Ok(times) => NonZeroU32::new(times).map_or(BindRetry::Always, BindRetry::Times),
            // As in ZooKeeper, a negative number means the default.
            Err(_) => BindRetry::default(),
        })
    })?;
    Ok(PeerListenConfig { everywhere, retry: retry.unwrap_or_default(), callers: Callers::Any })
}

fn refuse_distant_peers(lines: &[Setting], servers: &[Server]) -> Result<(), ConfigError> {
    match lines.iter().zip(servers).find(|(_, server)| !server.peer.host.is_loopback()) {
        None => Ok(()),
        Some((line, _)) => Err(line.refused(
            "the connections to servers on other machines would have no encryption and no authentication: write \
             sslQuorum=true and name certificates, or write sslQuorum=false if you trust the network between them",
        )),
    }
}

/// Takes the address for clients in plain text. A server with TLS may omit it.
fn take_clients(
    settings: &mut Settings,
    file: &Path,
    own: Option<Listen>,
    is_secure: bool,
) -> Result<Option<Listen>, ConfigError> {
    let host = settings.take_host("clientPortAddress")?;
    let (host, port) = match (settings.take_port("clientPort"), own) {
        (Some(setting), Some(own)) if setting.port()? != own.port => {
            return Err(setting.refused(format!(
                "this server's own server.N line has the port {}: remove one of them",
                own.port
            )));
        }
        (_, Some(own)) => (host.or(own.host), own.port),
        (Some(setting), None) => (host, setting.port()?),
        (None, None) if is_secure => return Ok(None),
        (None, None) => return Err(settings.missing(file, "clientPort", "write clientPort=2181")),
    };
    Ok(Some(Listen { host, port }))
}

/// The addresses that this server opens, except those for TLS.
struct Ports {
    clients: Option<Listen>,
    http_host: Option<Host>,
}

/// Adds the settings that every kind of server has.
fn finish(
    settings: &mut Settings,
    directories: Directories,
    ports: Ports,
    security: Security,
    ensemble: Ensemble,
) -> Result<Config, ConfigError> {
    let Ports { clients, http_host } = ports;
    // This reads a setting that the next call removes.
    let follow = Followed::take(settings)?;
    let client_options = take_client_options(settings, &security, &ensemble)?;
    let Live { log_filter, max_client_cnxns, four_letter_words } = Live::take(settings, &client_options)?;
    if let Some(swap) = settings.get("zke.replaceZooKeeper").filter(|_| follow.is_some())
        && swap.bool()?
    {
        return Err(
            swap.refused("zke.follow is another way to move from ZooKeeper: remove one of the two settings")
        );
    }
    let mut is_on = |key| match ensemble {
        Ensemble::Managed(_) => Ok(false),
        _ => settings.take_as(key, Setting::bool).map(Option::unwrap_or_default),
    };
    let (is_in_chart, replaces_zookeeper) = (is_on("zke.helmChart")?, is_on("zke.replaceZooKeeper")?);
    let has_moved = is_on("zke.hasMoved")?;
    let accepts_wrong_digest = is_on("zke.acceptWrongDigest")?;
    let accepts_majority = is_on("zke.acceptPlainMajority")?;
    let has_groups = ["group.", "weight."].iter().any(|key| settings.prefixed(key).next().is_some());
    let mut is_off = |key| match ensemble {
        Ensemble::Managed(_) => Ok(false),
        _ => settings.take_as(key, Setting::bool).map(|value| value == Some(false) && !is_in_chart),
    };
    let first_start_needs_all = !is_off("zke.firstStartNeedsAll")? || replaces_zookeeper;
    let (creates_directories, creates_tree) = (!is_off("datadir.autocreate")?, !is_off("db.autocreate")?);
    Ok(Config {
        data_dir: directories.data,
        log_dir: directories.log,
        log_segment_bytes: super::LOG_SEGMENT_BYTES,
        dirs_of_other_images: Vec::new(),
        clients,
        init_limit_ticks: settings.take_as("initLimit", read_from_zero)?.unwrap_or(10),
        sync_limit_ticks: settings.take_as("syncLimit", read_from_zero)?.unwrap_or(super::SYNC_LIMIT_TICKS),
        slow_flush: take_slow_flush(settings),
        container_check_interval_ms: settings
            .take_as("znode.container.checkIntervalMs", Setting::positive)?
            .unwrap_or(60_000),
        snap_count: settings.take_as("snapCount", read_snap_count)?,
        snap_size_limit: settings.take_as("snapSizeLimitInKb", read_kib)?,
        max_client_cnxns,
        max_cnxns: settings.take_as("maxCnxns", read_limit)?.flatten(),
        audit: settings.take_as("audit.enable", Setting::bool)?.unwrap_or(false),
        reconfig_enabled: settings.take_as("reconfigEnabled", Setting::bool)?.unwrap_or(false),
        standalone_enabled: settings.take_as("standaloneEnabled", Setting::bool)?.unwrap_or(true),
        replace_emptied_servers: !matches!(ensemble, Ensemble::Managed(_))
            && settings.take_as("zke.replaceEmptiedServers", Setting::bool)?.unwrap_or(true),
        is_in_chart,
        has_moved,
        replaces_zookeeper,
        accepts_wrong_digest,
        min_server_id: settings
            .take_as("zke.minServerId", read_from_zero)?
            .map(|id| id.unsigned_abs().into()),
        has_weights: has_groups || settings.prefixed("oraclePath").next().is_some(),
        drops_weights: has_groups && !accepts_majority && matches!(ensemble, Ensemble::ZooCfg { .. }),
        first_start_needs_all,
        creates_directories,
        creates_tree,
        // Kubernetes kills a pod after 30 seconds by default.
        stop_delay_max: Duration::from_millis(
            settings.take_as("zke.maxStopDelayMs", read_from_zero)?.unwrap_or(20_000).unsigned_abs().into(),
        ),
        socket_file: take_socket_file(settings)?,
        apply_level_max: match ensemble {
            Ensemble::Managed(_) => None,
            _ => settings.take_as("zke.maxApplyLevel", Setting::positive)?.map(i32::unsigned_abs),
        },
        enforce_quota: settings.take_as("enforceQuota", Setting::bool)?.unwrap_or(false),
        four_letter_words,
        log_filter,
        live_file: None,
        client_options,
        security,
        admin_http: take_admin_http(settings, http_host.clone())?,
        admin_url: settings.take_as("admin.commandURL", read_url)?.unwrap_or_else(|| "/commands".to_owned()),
        console: settings.take_as("zke.console", read_console)?.unwrap_or_default(),
        console_port: settings.take_as("zke.consolePort", Setting::port)?,
        names_nodes_in_metrics: settings.take_as("nodeNamesInMetrics", Setting::bool)?.unwrap_or(false),
        shown_file: settings.shown_file(),
        metrics_http: take_metrics_http(settings, http_host)?,
        follow,
        ensemble,
    })
}

fn take_client_options(
    settings: &mut Settings,
    security: &Security,
    ensemble: &Ensemble,
) -> Result<Options, ConfigError> {
    let tick_ms = take_tick(settings)?;
    let dialect = match settings.take_as("keeperExtensions", Setting::bool)? {
        Some(true) => Dialect::Keeper,
        _ => Dialect::ZooKeeper,
    };
    Ok(Options {
        tick_ms,
        session_timeout: take_session_timeout(settings, tick_ms)?,
        outstanding_max: take_outstanding_max(settings)?,
        connection_throttle: take_connection_throttle(settings)?,
        sessionless_timeout: settings
            .take_as("nio.sessionlessCnxnTimeout", read_ms)?
            .unwrap_or(SESSIONLESS_TIMEOUT),
        ttl_nodes: settings.take_as("extendedTypesEnabled", Setting::bool)?.unwrap_or(true),
        ephemeral_nodes: take_ephemeral_nodes(settings, ensemble)?,
        read_only_mode: settings.take_as("readonlymode.enabled", Setting::bool)?.unwrap_or(false),
        dialect,
        max_message_len: take_max_buffer(settings, dialect)?,
        limits: take_limits(settings)?,
        required_schemes: security.required_schemes.clone(),
        sasl: security.sasl_options.clone(),
    })
}

fn take_limits(settings: &mut Settings) -> Result<Limits, ConfigError> {
    let read = |setting: &Setting| Ok(usize::try_from(read_kib(setting)?).unwrap_or(usize::MAX));
    Ok(Limits {
        memory_bytes: settings.take_as("memoryLimitInKb", read)?,
        watches_bytes: settings.take_as("watchMemoryLimitInKb", read)?,
        machine_bytes: None,
    })
}

/// ZooKeeper's default for `maxSessionTimeout`. No larger multiple of a tick is computed here.
const MAX_SESSION_TIMEOUT_TICKS: i32 = 20;

fn take_tick(settings: &mut Settings) -> Result<i32, ConfigError> {
    let tick_ms = settings.take_as("tickTime", |setting| {
        let tick_ms = setting.positive()?;
        let fits = tick_ms.checked_mul(MAX_SESSION_TIMEOUT_TICKS).is_some();
        if fits {
            Ok(tick_ms)
        } else {
            Err(setting.refused("the unit is milliseconds: write 2000 for two seconds"))
        }
    })?;
    Ok(tick_ms.unwrap_or(3000))
}

fn take_session_timeout(settings: &mut Settings, tick_ms: i32) -> Result<SessionTimeoutBounds, ConfigError> {
    // In ZooKeeper, -1 stands for the default.
    let mut bound = |key| settings.take(key).filter(|setting| setting.value != "-1");
    let (min, max) = (bound("minSessionTimeout"), bound("maxSessionTimeout"));
    let read = |setting: &Option<Setting>| setting.as_ref().map(Setting::positive).transpose();
    let min_ms = read(&min)?.unwrap_or(2 * tick_ms);
    let max_ms = read(&max)?.unwrap_or(MAX_SESSION_TIMEOUT_TICKS * tick_ms);
    match max.or(min) {
        Some(setting) if min_ms > max_ms => Err(setting.refused(format!(
            "the smallest session timeout ({min_ms} ms) is above the largest ({max_ms} ms): \
             lower minSessionTimeout or raise maxSessionTimeout"
        ))),
        _ => Ok(SessionTimeoutBounds { min_ms, max_ms }),
    }
}

/// Reads a number of ticks. It may be 0, because a standalone server does not need it.
fn read_from_zero(setting: &Setting) -> Result<i32, ConfigError> {
    if setting.value == "0" { Ok(0) } else { setting.positive() }
}

/// Takes `fsync.warningthresholdms`. As in ZooKeeper, an invalid value does not stop the start.
fn take_slow_flush(settings: &mut Settings) -> Duration {
    const DEFAULT_MS: u64 = 1_000;
    let ms = settings.take("fsync.warningthresholdms").map_or(DEFAULT_MS, |setting| {
        setting.value.parse().unwrap_or_else(|_| {
            settings.warn(&setting, &format!("{DEFAULT_MS} is used instead: write a number of milliseconds"));
            DEFAULT_MS
        })
    });
    Duration::from_millis(ms)
}

/// Reads `snapCount`. As in ZooKeeper, the minimum is 2, whatever the file says.
fn read_snap_count(setting: &Setting) -> Result<i32, ConfigError> {
    let count: Result<i32, _> = setting.value.parse();
    count.map(|count| count.max(2)).map_err(|_| setting.refused("write a whole number"))
}

/// Reads a limit. 0 and negative numbers mean no limit.
pub fn read_limit(setting: &Setting) -> Result<Option<NonZeroU32>, ConfigError> {
    let limit: i32 =
        setting.value.parse().map_err(|_| setting.refused("write a number, or 0 for no limit"))?;
    Ok(u32::try_from(limit).ok().and_then(NonZeroU32::new))
}

/// Time limit for a connection to get a session, as in ZooKeeper.
const SESSIONLESS_TIMEOUT: Duration = Duration::from_secs(10);

fn read_ms(setting: &Setting) -> Result<Duration, ConfigError> {
    setting.positive().map(|ms| Duration::from_millis(ms.unsigned_abs().into()))
}

/// Returns whether ephemeral nodes are allowed. In ZooKeeper, a local session cannot own any: either the session is
/// upgraded to a global one, or the node is refused. A standalone server has no local sessions.
fn take_ephemeral_nodes(settings: &mut Settings, ensemble: &Ensemble) -> Result<bool, ConfigError> {
    let are_local = settings.take_as("localSessionsEnabled", Setting::bool)?.unwrap_or(false);
    let can_upgrade = settings.take_as("localSessionsUpgradingEnabled", Setting::bool)?.unwrap_or(false);
    Ok(!are_local || can_upgrade || matches!(ensemble, Ensemble::Standalone))
}

/// Takes the limit on pending requests. ZooKeeper has two such limits with almost the same effect; the lower one
/// applies.
fn take_outstanding_max(settings: &mut Settings) -> Result<Option<NonZeroU32>, ConfigError> {
    let outstanding = settings.take_as("globalOutstandingLimit", read_limit)?.flatten();
    let throttled = settings.take_as("request_throttle_max_requests", read_limit)?.flatten();
    Ok(outstanding.into_iter().chain(throttled).min())
}

fn take_connection_throttle(settings: &mut Settings) -> Result<Option<ConnectionThrottle>, ConfigError> {
    let tokens_max = settings.take_as("connection_throttle_tokens", read_limit)?.flatten();
    let fill_count = settings.take_as("connection_throttle_fill_count", Setting::positive)?;
    let fill_time_ms = settings.take_as("connection_throttle_fill_time", Setting::positive)?;
    let positive = |number: Option<i32>| number.map_or(1, i32::unsigned_abs);
    Ok(tokens_max.map(|tokens_max| ConnectionThrottle {
        tokens_max,
        fill_count: positive(fill_count),
        fill_time_ms: NonZeroU32::new(positive(fill_time_ms)).unwrap_or(NonZeroU32::MIN),
    }))
}

/// Reads a size. As in ZooKeeper, 0 and negative numbers mean no limit.
fn read_kib(setting: &Setting) -> Result<u64, ConfigError> {
    let kib: Option<i64> = setting.value.parse().ok();
    let kib = kib.ok_or_else(|| setting.refused("write a number of KiB, or 0 for no limit"))?;
    Ok(u64::try_from(kib).ok().filter(|kib| *kib > 0).map_or(u64::MAX, |kib| kib.saturating_mul(1 << 10)))
}

/// Limits a larger value instead of refusing it: many files have 100 MB or more only as a precaution.
fn take_max_buffer(settings: &mut Settings, dialect: Dialect) -> Result<usize, ConfigError> {
    let Some(setting) = settings.take("jute.maxbuffer") else {
        return Ok(match dialect {
            Dialect::ZooKeeper => FrameDecoder::DEFAULT_MAX_LEN,
            // Keeper has no limit, so ClickHouse puts some 65,000 reads into one request.
            Dialect::Keeper => FrameDecoder::REQUEST_LEN_MAX,
        });
    };
    let (len, limit) = (read_max_buffer(&setting)?, FrameDecoder::REQUEST_LEN_MAX);
    if len > limit {
        settings.warn(&setting, &format!("requests of more than {} MiB are still refused", limit >> 20));
    }
    Ok(len.min(limit))
}

/// Reads a number of bytes, in decimal, or in hex as in ZooKeeper's documentation.
fn read_max_buffer(setting: &Setting) -> Result<usize, ConfigError> {
    let digits = setting.value.to_ascii_lowercase();
    let len = match digits.strip_prefix("0x") {
        Some(hex) => i32::from_str_radix(hex, 16),
        None => digits.parse(),
    };
    let len = len.ok().and_then(|len| usize::try_from(len).ok()).filter(|len| *len > 0);
    len.ok_or_else(|| setting.refused("write a number of bytes above 0, such as 4194304 or 0x400000"))
}

fn take_admin_http(settings: &mut Settings, default: Option<Host>) -> Result<Option<Listen>, ConfigError> {
    let enabled = settings.take_as("admin.enableServer", Setting::bool)?.unwrap_or(true);
    let host = settings.take_host("admin.serverAddress")?.or(default);
    // With 0, the system chooses a free port. It is a common way to avoid a conflict at port 8080.
    let read_port = |setting: &Setting| if setting.value == "0" { Ok(0) } else { setting.port() };
    let port = settings.take_as("admin.serverPort", read_port)?.unwrap_or(8080);
    if let Some(https) = settings.get("admin.forceHttps").filter(|_| enabled)
        && https.bool()?
    {
        return Err(https.refused(
            "the admin server has no HTTPS: write admin.enableServer=false, or remove this line and protect the port in \
             another way, such as admin.serverAddress=127.0.0.1",
        ));
    }
    Ok(enabled.then_some(Listen { host, port }))
}

fn read_console(setting: &Setting) -> Result<ConsoleMode, ConfigError> {
    match setting.value.to_ascii_lowercase().as_str() {
        "off" => Ok(ConsoleMode::Off),
        "read" => Ok(ConsoleMode::Read),
        "write" => Ok(ConsoleMode::Write),
        _ => Err(setting.refused("use off, read or write")),
    }
}

fn read_url(setting: &Setting) -> Result<String, ConfigError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '-' | '_' | '.');
    let url = setting.value.trim_end_matches('/');
    // These paths belong to zkd itself.
    let free = !["/livez", "/readyz", "/metrics"].contains(&url) && url.split('/').nth(1) != Some("console");
    if url.len() > 1 && url.starts_with('/') && !url.contains("//") && url.chars().all(plain) && free {
        Ok(url.to_owned())
    } else {
        Err(setting
            .refused("write a path such as /commands, and none of /livez, /readyz, /metrics, /console"))
    }
}

/// Takes the address of the metrics port. It is opened for any configured metrics provider, and always serves the
/// Prometheus format. The exceptions are the two providers in ZooKeeper's package `impl`, which open no port.
fn take_metrics_http(settings: &mut Settings, default: Option<Host>) -> Result<Option<Listen>, ConfigError> {
    let opens_port = |class: &Setting| !class.value.starts_with("org.apache.zookeeper.metrics.impl.");
    let provider = settings.take("metricsProvider.className").filter(opens_port);
    let host = settings.take_host("metricsProvider.httpHost")?.or(default);
    let port = settings.take_as("metricsProvider.httpPort", Setting::port)?;
    let port = port.or_else(|| provider.map(|_| 7000));
    Ok(port.map(|port| Listen { host, port }))
}
