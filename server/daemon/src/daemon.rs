//! The state of this process besides its clients' connections, for the listener and for monitoring.

pub(crate) mod briefing;
pub mod cached_stats;
pub(crate) mod dir_sizes;
pub(crate) mod history_note;
pub(crate) mod insight;
pub(crate) mod keeper_node;
mod last_writes;
mod log_archive;
pub(crate) mod recent;
mod slow_disk;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use zke_consensus::{MemberHandle, Stalled};
use zke_front::clients::Clients;
use zke_front::hub::Hub;
use zke_front::telemetry::stats::Stats;
use zke_net::http::Unsent;
use zke_net::slots::ConnectionSlots;
use zke_net::work_limiter::WorkLimiter;
use zke_tree::Term;

use self::cached_stats::CachedStats;
use self::insight::Insight;
use self::last_writes::LastWrites;
use self::log_archive::LastReport;
use self::slow_disk::{SAMPLE_INTERVAL, SlowDisk};
use crate::access::Access;
use crate::chart::readiness::Readiness;
use crate::config::{Config, Listen, Live};
use crate::files::followed_files::FollowedFiles;
use crate::process::{logging, open_files};

/// ZooKeeper's initial trace mask: client requests, server packets, sessions and warnings.
const TRACE_MASK: i64 = 306;
/// Interval between reads of the file with the live settings.
const LIVE_INTERVAL: Duration = Duration::from_secs(2);

pub struct Daemon {
    pub clients: Arc<Clients>,
    pub config: Config,
    /// The address for clients in plain text. It comes from `config` until `reconfig` changes it.
    pub(crate) client_address: watch::Sender<Option<Listen>>,
    /// The ports for clients that are not open, each with its problem. A port that is left to ZooKeeper has none.
    pub(crate) closed_ports: Mutex<BTreeMap<u16, Option<String>>>,
    /// The port of the console on loopback, after it has been opened.
    pub(crate) console_port: OnceLock<u16>,
    /// The current live settings, which override those in `config`.
    live: Mutex<Live>,
    pub access: Arc<Access>,
    pub slots: Arc<ConnectionSlots>,
    /// Limits requests for long lists.
    pub list_limiter: WorkLimiter,
    /// The large answers to four-letter words that clients have not read yet.
    pub(crate) unsent_answers: Mutex<Unsent>,
    render_queue: WorkLimiter,
    pub findings: CachedStats,
    pub(crate) insight: Insight,
    /// `None` outside the Helm chart.
    pub(crate) in_chart: Option<Readiness>,
    pub(crate) log_archive: Mutex<LastReport>,
    pub(crate) last_writes: LastWrites,
    slow_disk: Mutex<SlowDisk>,
    /// Notified when an administrator asks for a restart.
    pub(crate) restart: Notify,
    /// ZooKeeper's trace mask: kept and shown for tools that set it. `RUST_LOG` selects what is logged here.
    pub trace_mask: AtomicI64,
    leading: Mutex<Option<(Term, Instant)>>,
}

impl Daemon {
    pub fn new(
        member: MemberHandle,
        hub: Arc<Hub>,
        stats: Arc<Stats>,
        config: Config,
        access: Access,
    ) -> Arc<Self> {
        let files_max = open_files::raise();
        let reserved = open_files::reserved(&config, files_max);
        let slots =
            ConnectionSlots::new(files_max - reserved, reserved, config.max_cnxns, config.max_client_cnxns);
        let random = Box::new(rand::fill::<u8>);
        let options = config.client_options.clone();
        let clients = Clients::new(member, hub, stats, options, Arc::clone(&access.known), random);
        Arc::new(Self {
            clients,
            client_address: watch::Sender::new(config.clients.clone()),
            closed_ports: Mutex::default(),
            console_port: OnceLock::new(),
            live: Mutex::new(Live::at_start(&config)),
            slow_disk: Mutex::new(SlowDisk::new(config.slow_flush, Instant::now())),
            in_chart: Readiness::of(&config),
            config,
            access: Arc::new(access),
            slots: Arc::new(slots),
            list_limiter: WorkLimiter::for_lists(),
            unsent_answers: Mutex::default(),
            render_queue: WorkLimiter::for_pages(),
            findings: CachedStats::default(),
            insight: Insight::default(),
            log_archive: Mutex::default(),
            last_writes: LastWrites::default(),
            restart: Notify::new(),
            trace_mask: AtomicI64::new(TRACE_MASK),
            leading: Mutex::default(),
        })
    }

    /// Runs the background work for clients, and periodically reloads certificates and users. Runs as long as it is
    /// polled.
    pub async fn run(&self) {
        tokio::join!(
            self.clients.run(),
            self.access.follow_files(),
            self.watch_apply_level(),
            self.note_archiver(),
            self.watch_disk()
        );
    }

    /// Runs the background work of a server of the Helm chart. It calls other members, so it belongs on Raft's runtime.
    pub(crate) async fn run_in_chart(self: Arc<Self>) {
        let (Some(readiness), member) = (&self.in_chart, &self.clients.member) else { return };
        tokio::join!(readiness.watch(member), member.announce_list());
    }

    /// Samples the flushes of the log, and logs slow ones.
    async fn watch_disk(&self) {
        let member = &self.clients.member;
        let Some(flushes) = self.clients.stats.flushes.get() else { return };
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let mut pending = member.disk_stall();
            // A log that waits for space has its own report.
            if pending > self.config.slow_flush && member.status().stalled == Some(Stalled::Full) {
                pending = Duration::ZERO;
            }
            let line = self.slow_disk.lock().sample(flushes.take_longest().max(pending), Instant::now());
            if let Some(line) = line {
                tracing::warn!(directory = %self.config.log_dir.display(), "{line}");
            }
        }
    }

    /// Returns a warning if a recent flush was slow.
    pub(crate) fn slow_disk(&self) -> Option<String> {
        self.slow_disk.lock().warning(Instant::now())
    }

    /// Warns once if the apply level is above `zke.maxApplyLevel`. A leader without that setting can raise it at any time.
    async fn watch_apply_level(&self) {
        let Some(max) = self.config.apply_level_max else { return };
        let level = || self.clients.member.status().apply_level;
        while level() <= max {
            tokio::time::sleep(LIVE_INTERVAL).await;
        }
        let level = level();
        tracing::warn!(
            "zke.maxApplyLevel={max} keeps no way back: the apply level is already {level}, and never falls. A version \
             without that level cannot start with this data. Set the present level on all servers, or remove the setting"
        );
    }

    /// Applies the settings that need no restart whenever their file changes. Runs as long as it is polled.
    pub(crate) async fn follow_settings(self: Arc<Self>) {
        let Some(file) = &self.config.live_file else { return };
        let followed = FollowedFiles::new("settings", Live::at_start(&self.config));
        loop {
            tokio::time::sleep(LIVE_INTERVAL).await;
            let (daemon, file) = (Arc::clone(&self), file.clone());
            // A mounted file may be slow. If it hangs, only this loop stops.
            let reading =
                tokio::task::spawn_blocking(move || crate::config::read_live(&file, &daemon.config));
            let Ok(read) = reading.await else { continue };
            let apply = |live: &Live| {
                logging::set_filter(live.log_filter.as_deref());
                self.slots.limit_per_address(live.max_client_cnxns);
                self.live.lock().clone_from(live);
                tracing::debug!(settings = ?live, "applied the live settings");
                Ok(())
            };
            followed.reload(|| read, apply);
        }
    }

    /// Runs expensive `work` for an anonymous caller in the [`WorkLimiter`]. The error is the text for the caller.
    pub(crate) async fn render<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Daemon) -> T + Send + 'static,
    ) -> Result<T, String> {
        let daemon = Arc::clone(self);
        self.render_queue.run(move || work(&daemon)).await.map_err(|busy| busy.to_string())
    }

    /// Returns why a port for clients cannot be opened.
    pub(crate) fn port_problem(&self) -> Option<String> {
        self.closed_ports.lock().values().flatten().next().cloned()
    }

    /// Whether this four-letter word is answered now.
    pub(crate) fn allows_word(&self, word: &str) -> bool {
        self.live.lock().four_letter_words.allows(word)
    }

    /// The settings that are in use now.
    pub(crate) fn current_config(&self) -> Config {
        let Live { log_filter, max_client_cnxns, four_letter_words } = self.live.lock().clone();
        let clients = self.client_address.borrow().clone();
        Config { clients, log_filter, max_client_cnxns, four_letter_words, ..self.config.clone() }
    }

    /// Returns the time for which this process has led in `term`, counted from the first call for that term.
    pub fn leading_for(&self, term: Term, now: Instant) -> Duration {
        let mut leading = self.leading.lock();
        let (_, since) = *leading.filter(|(led, _)| *led == term).get_or_insert((term, now));
        *leading = Some((term, since));
        now.duration_since(since)
    }
}
