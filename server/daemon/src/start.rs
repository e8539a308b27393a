//! Start and shutdown of the process: what runs on which runtime, and in which order it stops.
//!
//! Raft and the streams between members have a runtime of their own, so that no burst of clients delays a heartbeat.
//! After the start, its thread must not use a disk, which debug builds check.
//! The admin API has one too, because callers with few permissions, such as backups, can keep its thread busy.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use zke_consensus::runtime::clock::SystemClock;
use zke_consensus::transport::grpc::{GrpcTransport, Location, SharedTransport};
use zke_consensus::{Drivers, Key, MemberHandle, Options, Setup, StartError, TokioRuntime, serve_members};
use zke_front::clients::Clients;
use zke_front::hub::Hub;
use zke_front::telemetry::audit::Audit;
use zke_front::telemetry::stats::Stats;
use zke_net::causes::chain;
use zke_storage::disk::waits;
use zke_storage::{DiskState, Identity, RealDisk, StorageError};
use zke_tree::newest_apply_level;

use crate::access::Access;
use crate::admin::{self, Disk, Front};
use crate::chart;
use crate::config::{Config, Ensemble, Loaded};
use crate::daemon::{Daemon, briefing, history_note, keeper_node};
use crate::follow;
use crate::membership::{ALONE_NAME, Membership, random_ensemble_id};
use crate::monitoring::http::HttpPort;
use crate::monitoring::metrics;
use crate::ports::{client_ports, listener, peer_port, reconfig_ports};
use crate::process::shutdown::StopReason;
use crate::process::workers::{self, Workers};
use crate::process::{container, logging, readiness, shutdown};
use crate::volume::prepare::{self, Permit, Prepared, finish_recovery};
use crate::volume::{conversion, verdict};
use crate::zookeeper::neighbours::Neighbours;

/// The number of threads for Raft. On one thread, tasks wake each other without a system call. With two threads, a
/// single write on three members took a tenth more CPU, and was answered in 0.49 ms instead of 0.46. Long tasks run on
/// separate threads.
const RAFT_THREADS: usize = 1;
/// The number of threads for the admin API. Long work runs on other threads.
const ADMIN_THREADS: usize = 1;
/// The number of threads that accept clients and serve probes and administrators, which needs little CPU. A panic
/// ends only the task that panicked, as on the threads that serve clients.
const FRONT_THREADS: usize = 1;
/// The longest time for which a majority of empty servers waits for the others. In ZooKeeper, `initLimit` limits the
/// transfer of a snapshot, so many files allow hours.
const FIRST_START_WAIT_MAX: Duration = Duration::from_secs(60);
/// The time in which an update can be reverted without a setting: one hour, as under the operator.
const APPLY_LEVEL_DELAY_MS: u64 = 60 * 60 * 1_000;
/// Time limit for stopping Raft, whose last flush never ends on a disk that hangs. Unacknowledged writes may be lost.
const SHUTDOWN_DEADLINE: Duration = Duration::from_secs(1);
/// Time limit for writing the rest of the audit log at shutdown. Its queue holds at most one second of writes.
const AUDIT_DEADLINE: Duration = Duration::from_secs(1);

/// Runs a server until it is asked to stop, or cannot continue. Without an error, the log is written when this returns.
pub fn run(loaded: Loaded) -> anyhow::Result<StopReason> {
    run_with(loaded, |_| {})
}

/// Like [`run`]. Calls `prepare` on the runtime of the listeners, before the first client is admitted.
pub fn run_with(loaded: Loaded, prepare: impl FnOnce(&Arc<Clients>)) -> anyhow::Result<StopReason> {
    abort_on_panic();
    let Loaded { config, warnings } = loaded;
    logging::set_filter(config.log_filter.as_deref());
    tracing::info!(version = %env!("CARGO_PKG_VERSION"), data_dir = %config.data_dir.display(), "starting zkd");
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if config.security.skips_acl {
        tracing::warn!("skipACL=yes: every client may read and change all nodes");
    }
    let raft = runtime("raft", RAFT_THREADS)?;
    let admin = runtime("admin", ADMIN_THREADS)?;
    let front = runtime(workers::NAME, FRONT_THREADS)?;
    let signalled = shutdown::listen(&front).context("cannot wait for signals")?;
    shutdown::ignore_hangup(&front).context("cannot wait for signals")?;
    let outcome =
        front.block_on(serve(config, &raft, &admin, &signalled, prepare)).inspect(|_| logging::finish(""));
    // A signal cancels a restart. Check this after all waits, because the next run does not get the signal.
    let outcome = outcome.map(|reason| if signalled.is_cancelled() { StopReason::Stopped } else { reason });
    // Remaining tasks, such as peer streams or a blocked read of a mounted file, end with the process.
    raft.shutdown_background();
    admin.shutdown_background();
    front.shutdown_background();
    outcome
}

/// Makes a panic end the process, except on client threads, where it ends one connection. Without its log, apply or
/// Raft thread, the process would look alive but answer nothing. After an exit, the other members take over at once.
fn abort_on_panic() {
    // The default hook would wait forever if standard error is blocked.
    std::panic::set_hook(Box::new(|panic| {
        let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
        let name = thread.name().unwrap_or("<unnamed>");
        let report = match backtrace.status() {
            BacktraceStatus::Captured => format!("thread '{name}' {panic}\n{backtrace:#}\n"),
            _ => format!("thread '{name}' {panic}\n"),
        };
        if name != workers::NAME {
            logging::finish(&report);
            std::process::abort();
        }
        logging::put(&report);
    }));
}

fn runtime(name: &str, threads: usize) -> anyhow::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name(name).enable_all();
    builder.build().with_context(|| format!("cannot start the {name} runtime"))
}

async fn serve(
    config: Config,
    raft: &Runtime,
    admin: &Runtime,
    signalled: &CancellationToken,
    prepare: impl FnOnce(&Arc<Clients>),
) -> anyhow::Result<StopReason> {
    let stats = Arc::new(Stats::default());
    let hub = Arc::new(Hub::new(
        Arc::clone(&stats),
        crate::process::memory::accounts(config.client_options.limits),
    ));
    // Load these files before the disk is changed, because an error in them needs a manual fix.
    let access =
        Access::load(&config.security).context("cannot read the certificates and users of clients")?;
    prepare::judge_unused(&config).context("cannot start this server")?;
    let members = Membership::of(&config);
    let security = members.security().context("cannot use TLS between the servers")?;
    // A socket belongs to the runtime that binds it. Heartbeats must not wait for the runtime of the clients, nor stop
    // with it.
    let own = members.clone();
    let binding = raft.spawn(async move { bind_peer_port(&own).await });
    let Some(bound) = signalled.run_until_cancelled(binding).await else { return Ok(StopReason::Stopped) };
    let peers = bound.context("cannot open the port for other servers")??;
    let (disk, log_disk) = prepare::lock(&config).context("cannot start this server")?;
    stats.flushes.get_or_init(|| log_disk.flushes());
    // Probes need an answer from the first read of the disk on.
    let http = HttpPort::loading(config.admin_http.as_ref(), [disk.clone(), log_disk.clone()]).await;
    let mut http = http.context("cannot render the metrics")?;
    let Some(prepared) = signalled.run_until_cancelled(prepare::open(&config, &disk)).await else {
        return Ok(StopReason::Stopped);
    };
    let Prepared { swap, permit } = prepared.context("cannot start this server")?;
    let listening = peers.as_ref().and_then(|peers| peers.local_addr().ok());
    let location = listening.map(|socket| Location { node: members.own_node(), listens_at: socket.ip() });
    let transport = GrpcTransport::at(location, security.clone());
    let started = match finish_recovery(&disk, &log_disk, members.own_node()) {
        Ok(()) => {
            let setup =
                setup(&config, &members, disk.clone(), log_disk, Arc::clone(&hub), Arc::clone(&transport));
            let options = Options { may_found: permit.is_given, ..setup.options };
            let starting = raft
                .spawn(MemberHandle::start(Setup { swap, options, ..setup }).inspect(|_| waits::forbid()));
            // The disk is safe at every point of a start, as after a crash.
            let Some(started) = signalled.run_until_cancelled(starting).await else {
                return Ok(StopReason::Stopped);
            };
            started.context("cannot start the member")?
        }
        Err(error) => Err(error),
    };
    let member = match started {
        Ok(member) => member,
        Err(StartError::Storage(error)) if error.damage().is_some() && members.managed().is_some() => {
            return serve_corrupt(&config, &members, &disk, error, &http, signalled).await;
        }
        Err(StartError::Storage(error)) => {
            return Err(verdict::of_flaw(error, &config)).context("cannot start this server");
        }
        Err(error) => return Err(error).context("cannot start this server"),
    };
    let briefed = briefing::follow(&config, member.clone(), transport.resolver());
    let Some(()) = signalled.run_until_cancelled(briefed).await else { return Ok(StopReason::Stopped) };
    let (disk_member, known) = (member.status().identity.member, member.members().await);
    let answer_peers = || {
        if let Some(peers) = peers {
            raft.spawn(serve_members(peers, security.clone(), member.clone()));
        }
    };
    match (&members, known.get(&disk_member).map(|node| node.name.as_str())) {
        (Membership::Servers { .. }, Some(ALONE_NAME)) => {
            readiness::announce();
            return conversion::to_ensemble(&member, &disk, &members.listed(), answer_peers, signalled).await;
        }
        (Membership::Alone, Some(name)) if known.len() == 1 && name.starts_with("server.") => {
            return conversion::to_standalone(&member, &disk).await;
        }
        _ => members.expect_own_disk(disk_member, &known)?,
    }
    answer_peers();
    let noting = tokio::spawn(history_note::keep_current(member.clone()));
    if config.audit {
        let audit = Audit::start(Arc::clone(&stats)).context("cannot start the thread of the audit log")?;
        audit.server("serverStart");
        hub.audit.get_or_init(|| audit);
    }
    let daemon = Daemon::new(member.clone(), hub, stats, config, access);
    let (resets, mut requested_resets) = mpsc::channel(1);
    let open = Disk::Open(Front {
        daemon: Arc::clone(&daemon),
        runtime: Handle::current(),
        raft: raft.handle().clone(),
    });
    let administration = admin::serve(
        open,
        members.clone(),
        daemon.config.data_dir.clone(),
        daemon.config.admin_socket(),
        resets,
    );
    let administration = admin.spawn(async {
        if let Err(error) = administration.await {
            tracing::error!("the admin API has failed, so backups are not possible: {error:#}");
        }
    });
    if let Membership::Servers { my_id, .. } = &members
        && let Some((peers, _)) = members.peer_address()
        && daemon.config.reconfig_enabled
    {
        raft.spawn(reconfig_ports::follow(Arc::clone(&daemon), *my_id, peers, security));
    }
    let clients = &daemon.clients;
    prepare(clients);
    let client_ports = client_ports::open(&daemon).await?;
    // The ports come first, because holding them shows that ZooKeeper has stopped here.
    let mut founding = raft.spawn(take_part(Arc::clone(&daemon), permit));
    let workers = Workers::start(|relay| Arc::clone(&daemon.clients).run_thread(relay));
    let workers = Arc::new(workers.context("cannot start the threads that serve clients")?);
    http.running(&daemon).await;
    let mut accepting = JoinSet::new();
    for (socket, protocol) in client_ports {
        accepting.spawn(listener::run(socket, protocol, Arc::clone(&daemon), Arc::clone(&workers)));
    }
    tokio::spawn(Arc::clone(&daemon).follow_settings());
    raft.spawn(Arc::clone(&daemon).run_in_chart());
    let running = Arc::clone(&daemon);
    tokio::spawn(async move {
        // This thread closes the connections when the lease ends, so it must not wait for a disk.
        waits::forbid();
        running.run().await;
    });
    readiness::announce();

    let mut reset = None;
    let outcome = tokio::select! {
        () = signalled.cancelled() => {
            if daemon.config.is_in_chart {
                chart::stop::wait_until_spare(&member, daemon.config.stop_delay_max).await;
            }
            daemon.announce_stop();
            leave(&member, clients).await;
            Ok(StopReason::Stopped)
        }
        () = daemon.restart.notified() => {
            tracing::info!("restarting, as requested through the admin API");
            leave(&member, clients).await;
            Ok(StopReason::Restart)
        }
        () = member.restart_wanted() => Ok(StopReason::Restart),
        Some(requested) = requested_resets.recv() => {
            reset = Some(requested);
            Ok(StopReason::Restart)
        }
        refusal = keeper_node::refusal(clients) => {
            leave(&member, clients).await;
            Err(refusal)
        }
        Ok(Err(refusal)) = &mut founding => Err(refusal),
        refusal = follow::run(&daemon) => Err(refusal),
        reason = member.failed() => Err(anyhow::anyhow!("this server must stop: {reason}")),
    };
    clients.stop.cancel();
    while let Some(ended) = accepting.join_next().await {
        ended.context("serving clients failed")?;
    }
    daemon.wait_until_archived().await;
    noting.abort();
    founding.abort();
    logging::mute_raft();
    let stopping = async {
        member.shutdown().await;
        history_note::write(member.clone()).await;
    };
    if tokio::time::timeout(SHUTDOWN_DEADLINE, stopping).await.is_err() {
        tracing::warn!("Raft did not stop in time, probably because the disk hangs: stopping anyway");
    }
    if let Some(audit) = clients.hub.audit.get() {
        audit.server("serverStop");
        if tokio::time::timeout(AUDIT_DEADLINE, audit.written::<TokioRuntime>()).await.is_err() {
            tracing::warn!("the last lines of the audit log are lost: they were not written in time");
        }
    }
    http.close().await.context("serving HTTP failed")?;
    administration.abort();
    reset.map_or(Ok(()), |reset| reset.record(&disk))?;
    outcome
}

/// Opens the port for other members; `None` for a standalone server.
async fn bind_peer_port(members: &Membership) -> anyhow::Result<Option<TcpListener>> {
    let Some((address, retry)) = members.peer_address() else { return Ok(None) };
    peer_port::bind(&address, retry).await.map(Some)
}

/// Hands over leadership before the sockets close, while this member still takes part in Raft.
async fn leave(member: &MemberHandle, clients: &Clients) {
    if let Err(error) = member.hand_over().await {
        tracing::warn!(%error, "stopping without a transfer of leadership");
    }
    clients.leave().await;
    clients.stop.cancel();
}

/// Reports that the disk is corrupt, and serves nothing else until the disk is replaced. Under an operator, a process
/// with a corrupt disk must not restart again and again.
async fn serve_corrupt(
    config: &Config,
    members: &Membership,
    disk: &RealDisk,
    error: StorageError,
    http: &HttpPort,
    signalled: &CancellationToken,
) -> anyhow::Result<StopReason> {
    tracing::error!(%error, "the disk is corrupt: only the admin API is available");
    let is_diverged = matches!(Identity::load(disk), Ok(Some(Identity { state: DiskState::Diverged, .. })));
    http.corrupt(&error.to_string(), metrics::health_text(is_diverged).context("cannot render the metrics")?);
    let (resets, mut requested_resets) = mpsc::channel(1);
    let administration = admin::serve(
        Disk::Corrupt(error.to_string()),
        members.clone(),
        config.data_dir.clone(),
        config.admin_socket(),
        resets,
    );
    tokio::select! {
        () = signalled.cancelled() => Ok(StopReason::Stopped),
        served = administration => served.map(|()| StopReason::Stopped),
        Some(reset) = requested_resets.recv() => Ok(reset.record(disk).map(|()| StopReason::Restart)?),
    }
}

fn setup(
    config: &Config,
    members: &Membership,
    disk: RealDisk,
    log_disk: RealDisk,
    hub: Arc<Hub>,
    transport: Arc<GrpcTransport>,
) -> Setup<RealDisk> {
    let managed = members.managed().is_some();
    let session_timeout_ms_min =
        u64::try_from(config.client_options.session_timeout.min_ms).expect("bounds are positive");
    let container_check_interval_ms =
        u64::try_from(config.container_check_interval_ms).expect("a positive setting");
    let snapshot_entries = config.snap_count.map(|count| u64::try_from(count).expect("a positive setting"));
    Setup {
        disk,
        log_disk,
        segment_bytes_max: config.log_segment_bytes,
        name: members.own_node().name,
        joins_by_itself: !managed,
        fresh_member_id: rand::random::<u64>().max(1),
        fresh_key: matches!(members, Membership::Servers { tls: None, .. }).then(|| Key(rand::random())),
        options: Options {
            session_timeout_ms_min,
            sync_limit_ms: u64::from(config.sync_limit_ticks.unsigned_abs())
                * u64::from(config.client_options.tick_ms.unsigned_abs()),
            log_queue_bytes: Options::LOG_QUEUE_BYTES,
            container_check_interval_ms,
            snapshot_entries,
            // Keep a fifth of the entries between two snapshots, as the default settings do.
            keep_entries: snapshot_entries
                .map_or(Options::default().keep_entries, |entries| (entries / 5).max(1)),
            has_archiver: crate::files::archiver_note::exists(&config.data_dir),
            snapshot_log_bytes: config.snap_size_limit,
            cpu_limit_cores: container::cpu_limit_cores(),
            serve_at_once: !managed,
            replays_at_start: config.client_options.read_only_mode,
            follows: config.follow.is_some(),
            settings: crate::config::replicated(config),
            configured: members.configured(),
            replace_blank_disks: config.replace_emptied_servers,
            is_in_chart: config.is_in_chart,
            first_start_needs_all: config.first_start_needs_all,
            may_found: false,
            newest_apply_level: newest_apply_level(),
            apply_level_max: config.apply_level_max,
            apply_level_delay_ms: if config.apply_level_max.is_some() { 0 } else { APPLY_LEVEL_DELAY_MS },
        },
        drivers: Drivers::Threads,
        transport: Arc::new(SharedTransport(transport)),
        clock: Arc::new(SystemClock),
        memory: crate::process::memory::measurement(config.client_options.limits, Arc::clone(&hub.accounts)),
        observer: hub,
        swap: None,
    }
}

fn first_start_wait(tick_ms: i32, init_limit_ticks: i32) -> Duration {
    let ms = i64::from(tick_ms) * i64::from(init_limit_ticks);
    Duration::from_millis(ms.unsigned_abs()).min(FIRST_START_WAIT_MAX)
}

/// Brings a blank disk into its ensemble when there is no operator, logs differences from the configuration file, and
/// takes part in a hand-back. Fails only if a swap is refused.
async fn take_part(daemon: Arc<Daemon>, permit: Permit) -> anyhow::Result<()> {
    let (member, config) = (&daemon.clients.member, &daemon.config);
    if matches!(config.ensemble, Ensemble::Managed(_)) {
        return Ok(());
    }
    let (listed, neighbours) = (Membership::of(config).listed(), Neighbours::of(config));
    let wait_max = first_start_wait(config.client_options.tick_ms, config.init_limit_ticks);
    let joining = async {
        match member
            .first_start(random_ensemble_id(), &listed, wait_max, |node| neighbours.occupant(node))
            .await
        {
            Err(error) if config.replaces_zookeeper => return Err(error).context("cannot replace ZooKeeper"),
            Err(error) => tracing::error!(error = chain(&error), "cannot add this disk to its ensemble"),
            Ok(()) => {
                tokio::task::spawn_blocking(move || permit.use_up());
                member.find_ensemble(&listed).await;
                // In the chart, the ensemble follows the lists.
                if !config.is_in_chart {
                    member.compare_with_file().await;
                }
            }
        }
        Ok(())
    };
    tokio::try_join!(joining, member.run_swap(&listed).map(Ok)).map(drop)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_huge_init_limit_delays_the_first_start_by_a_minute() {
        assert_eq!(
            [10, 30_000, i32::MAX].map(|ticks| super::first_start_wait(2_000, ticks).as_secs()),
            [20, 60, 60]
        );
    }
}
