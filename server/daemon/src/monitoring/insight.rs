//! Answers the queries of `zke` (see [`zke_admin::insight`]).
//!
//! An anonymous caller sees clients and paths only if a four-letter word in the whitelist shows them anyway. It
//! never sees users.

mod load;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::to_string;
use tokio::time::timeout;
use zke_admin::insight::{
    Ending, InsightQuery, Peer, Progress, Session, SessionDetails, Sessions, Summary, SwapStage, WatchMemory,
};
use zke_consensus::{MemberHandle, NotServing, Serving, SwapError};
use zke_front::admission::limits::Resource;
use zke_front::clients::Clients;
use zke_front::endings::Reason;
use zke_front::session_details;
use zke_wire::SessionId;

use crate::daemon::Daemon;
use crate::follow::report::{self, Paths};
use crate::monitoring::view::{self, millis};

/// Time limit for confirming leadership, which never succeeds without a majority.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    Anonymous,
    /// A caller who may forward a port of the pod.
    Forwarder,
    /// The super user, or a caller who may use the admin socket.
    Administrator,
}

/// What a caller may see.
#[derive(Clone, Copy)]
struct Visible {
    /// Addresses and session ids.
    clients: bool,
    users: bool,
    /// The paths of requests and watches.
    paths: bool,
    ephemeral_paths: bool,
    handles: bool,
}

impl Visible {
    fn to(caller: Caller, daemon: &Daemon) -> Self {
        let by_word = |word| caller != Caller::Anonymous || daemon.allows_word(word);
        Self {
            clients: by_word("cons"),
            users: caller == Caller::Administrator,
            paths: by_word("wchp"),
            ephemeral_paths: by_word("dump"),
            handles: caller != Caller::Anonymous,
        }
    }
}

/// Lets the super user ask its questions on the client ports.
pub fn serve_super_user(daemon: &Arc<Daemon>) {
    let weak = Arc::downgrade(daemon);
    daemon.clients.insight.get_or_init(|| {
        Box::new(move |question| {
            let daemon = weak.upgrade()?;
            Some(Box::pin(async move { answer(&daemon, question, Caller::Administrator).await }))
        })
    });
}

/// Returns the answer as JSON, or a sentence that says why there is none.
pub async fn answer(daemon: &Daemon, question: InsightQuery, caller: Caller) -> String {
    let (visible, limiter) = (Visible::to(caller, daemon), &daemon.list_limiter);
    let json = match question {
        InsightQuery::Summary => Ok(to_string(&summary(daemon, caller).await)),
        InsightQuery::Sessions | InsightQuery::Session(_) if !visible.clients => {
            return "cons is not executed because it is not in the whitelist.\n".to_owned();
        }
        InsightQuery::Sessions => limiter.run_here(|| to_string(&sessions(&daemon.clients, visible))).await,
        InsightQuery::Session(id) => limiter.run_here(|| to_string(&session(daemon, id, visible))).await,
        InsightQuery::Load => Ok(to_string(&load::measure(daemon, visible).await)),
    };
    match json {
        Ok(json) => json.unwrap_or_else(|error| error.to_string()),
        Err(_) => "too many requests for long lists are in progress: try again\n".to_owned(),
    }
}

async fn summary(daemon: &Daemon, caller: Caller) -> Summary {
    let member = &daemon.clients.member;
    let (view, peers) = tokio::join!(view::server(daemon), daemon.insight.peers.get(peers(member)));
    let status = member.status();
    let shortage =
        |is_full| Some(status.shortage.filter(|shortage| shortage.is_full == is_full)?.to_string());
    let warning =
        shortage(false).into_iter().chain(daemon.slow_disk()).reduce(|all, next| format!("{all}; {next}"));
    let problem = match (status.serving, status.stalled) {
        (Serving::No(reason), _) if !status.serving.is_ready() => Some(reason.to_string()),
        (_, Some(stalled)) => Some(stalled.to_string()),
        _ => daemon.port_problem().or(shortage(true)),
    };
    let problem = daemon.in_chart.as_ref().and_then(|pod| pod.problem(&status)).or(problem);
    let overtaken =
        member.swap().filter(|swap| swap.is_overtaken()).map(|_| SwapError::Overtaken.to_string());
    let problem = member.swap().and_then(|swap| swap.problem()).or(problem).or(overtaken);
    let (close_ticket, closed_on_request) = *daemon.insight.closing.lock();
    let listen = daemon.client_address.borrow().clone().or(daemon.config.security.secure_clients.clone());
    // Another program may answer at a port that this process has not opened.
    let listen = listen.filter(|listen| !daemon.closed_ports.lock().contains_key(&listen.port));
    let paths = if caller == Caller::Anonymous { Paths::Hidden } else { Paths::Shown };
    let accounts = &daemon.clients.hub.accounts;
    let shortest_session_ms =
        daemon.in_chart.as_ref().filter(|_| caller != Caller::Anonymous).and_then(|_| {
            member.state().read().sessions().map(|session| u64::from(session.timeout_ms.unsigned_abs())).min()
        });
    Summary {
        name: status.name,
        ensemble_id: status.identity.ensemble.map(|id| id.to_string()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        role: view.mode.name().to_owned(),
        serving: status.serving == Serving::Yes,
        problem,
        warning,
        client_address: listen.map(|listen| match listen.host {
            Some(_) => listen.to_string(),
            None => format!("localhost:{}", listen.port),
        }),
        console_port: daemon.console_port.get().copied(),
        uptime_ms: Some(view.uptime_ms),
        incarnation: member.origin().incarnation,
        term: status.term.0,
        zxid: view.zxid.0,
        nodes: view.node_count,
        data_bytes: Some(view.approximate_data_size),
        tree_bytes: Some(status.snapshot_bytes),
        tree_memory_bytes: Some(status.memory_bytes),
        watch_memory: Some(WatchMemory {
            bytes: accounts.pool(Resource::Watches).used() as u64,
            reachable_bytes: accounts.watches_reachable_bytes().map(|bytes| bytes as u64),
        }),
        sessions: Some(view.global_sessions),
        shortest_session_ms,
        connections: view.connections,
        close_ticket,
        closed_on_request,
        has_session_details: true,
        peers,
        leader_changes: member.leader_changes(),
        follow: member.follow().map(|follow| report::status(&follow, paths)),
        following: status.serving == Serving::No(NotServing::Following),
        paused: status.serving == Serving::No(NotServing::Paused),
        swap: match status.serving {
            Serving::No(NotServing::Swapping) => Some(SwapStage::Waiting),
            Serving::No(NotServing::HandingBack) => Some(SwapStage::HandingBack),
            Serving::No(NotServing::HandedBack) => Some(SwapStage::HandedBack),
            _ => None,
        },
    }
}

async fn peers(member: &MemberHandle) -> Vec<Peer> {
    let status = member.status();
    let progress = timeout(PROGRESS_TIMEOUT, member.progress()).await;
    let progress = progress.ok().and_then(Result::ok).unwrap_or_default();
    let peers = status.members.iter().map(|(id, node)| Peer {
        name: node.name.clone(),
        votes: status.voter_sets.iter().flatten().any(|voter| voter == id),
        progress: progress.get(id).map(|progress| Progress {
            lag_entries: status.commit_index.0.saturating_sub(progress.matched_index.0),
            in_sync: progress.in_sync,
            silent: progress.is_silent,
        }),
    });
    peers.collect()
}

fn session(daemon: &Daemon, id: u64, visible: Visible) -> Option<SessionDetails> {
    let mut details = session_details::of(&daemon.clients, SessionId(id.cast_signed()))?;
    details.handle = visible.handles.then(|| daemon.insight.handle_of(id));
    details.ephemeral_paths.take_if(|_| !visible.ephemeral_paths);
    if let Some(connection) = &mut details.connection {
        connection.users.take_if(|_| !visible.users);
        connection.watched.take_if(|_| !visible.paths);
    }
    Some(details)
}

fn sessions(clients: &Clients, visible: Visible) -> Sessions {
    let now = clients.uptime();
    let connected = clients.hub.connections().into_iter().filter_map(|connection| {
        let (id, timeout_ms) = connection.activity().1?;
        Some(Session {
            session: id.to_string(),
            client: connection.peer().to_string(),
            timeout_ms: timeout_ms.unsigned_abs().into(),
            idle_ms: Some(millis(connection.silence(now))),
            requests: connection.received.get(),
            queued: connection.outstanding() as u64,
            ephemerals: clients.member.state().read().session(id).map(|one| one.num_ephemerals() as u64),
        })
    });
    let unix_ms = |time: SystemTime| millis(time.duration_since(UNIX_EPOCH).unwrap_or_default());
    let verdicts = clients.hub.endings.recent().into_iter().map(|verdict| Ending {
        time_ms: unix_ms(verdict.time),
        event: format!("{:?}", verdict.kind),
        session: Some(verdict.session.to_string()),
        client: verdict.peer.map(|peer| peer.to_string()),
        reason: verdict.reason.name(),
        verdict: match verdict.path.filter(|_| visible.paths) {
            Some(path) => format!("{}; the reply was for {path}", verdict.text),
            None => verdict.text,
        },
    });
    let refusals = clients.refusal_log.recent().into_iter().map(|refusal| Ending {
        time_ms: unix_ms(refusal.time),
        event: "Refused".to_owned(),
        session: None,
        client: refusal.address.map(|address| address.to_string()),
        reason: Reason::ClosedByMember.name(),
        verdict: refusal.text,
    });
    Sessions { connected: connected.collect(), ended: verdicts.chain(refusals).collect() }
}
