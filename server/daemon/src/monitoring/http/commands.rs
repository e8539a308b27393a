//! The admin commands: their names and their answers.
//!
//! As in ZooKeeper, the status is 200 even if a command fails, and the key `error` has the reason. Only the two
//! commands that would send or replace all data are answered with 403. HTTP callers have no identity, so commands that
//! list clients, sessions or nodes need their four-letter word in the whitelist.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{any, get};
use serde_json::{Map, Value};

use super::answers;
use crate::daemon::Daemon;
use crate::monitoring::four_letter::{self, NOT_SERVING};
use crate::monitoring::view::{self, lists};

/// Every command of ZooKeeper 3.9 with the short names it has there.
const COMMANDS: [(&str, &[&str]); 27] = [
    ("configuration", &["conf", "config"]),
    ("connection_stat_reset", &["crst"]),
    ("connections", &["cons"]),
    ("dirs", &[]),
    ("dump", &[]),
    ("environment", &["env", "envi"]),
    ("get_trace_mask", &["gtmk"]),
    ("hash", &[]),
    ("initial_configuration", &["icfg"]),
    ("is_read_only", &["isro"]),
    ("last_snapshot", &["lsnp"]),
    ("leader", &["lead"]),
    ("monitor", &["mntr"]),
    ("observer_connection_stat_reset", &["orst"]),
    ("observers", &["obsr"]),
    ("restore", &["rest"]),
    ("ruok", &[]),
    ("server_stats", &["srvr"]),
    ("set_trace_mask", &["stmk"]),
    ("snapshot", &["snap"]),
    ("stat_reset", &["srst"]),
    ("stats", &["stat"]),
    ("system_properties", &["sysp"]),
    ("voting_view", &[]),
    ("watch_summary", &["wchs"]),
    ("watches", &["wchc"]),
    ("watches_by_path", &["wchp"]),
];

/// The only command that is not in `COMMANDS`: it has no short name, and it comes last in ZooKeeper's index.
const ZABSTATE: &str = "zabstate";

const TOO_MANY: &str = "too many requests for long lists are in progress: try again";
const REFUSED: &str = "not served over HTTP, because it needs an admin identity: use zkd's admin API (see docs/tasks/back-up.md)";

/// Returns the index and the commands below `url`, which is ZooKeeper's `admin.commandURL`.
pub fn routes(url: &str) -> Router<Arc<Daemon>> {
    let [index_too, below, below_too] =
        ["", "{name}", "{name}/"].map(|name| format!("{}/{name}", url.trim_end_matches('/')));
    Router::new()
        .route(url, get(index))
        .route(&index_too, get(index))
        .route(&below, any(command))
        .route(&below_too, any(command))
}

async fn index(State(daemon): State<Arc<Daemon>>) -> Html<String> {
    let url = daemon.config.admin_url.trim_end_matches('/');
    let names = COMMANDS.iter().map(|(name, _)| *name).chain([ZABSTATE]);
    Html(names.map(|name| format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n")).collect())
}

async fn command(
    State(daemon): State<Arc<Daemon>>,
    Path(asked): Path<String>,
    method: Method,
    uri: Uri,
) -> Response {
    /// The limit of ZooKeeper's Jetty for all headers. Each parameter costs an allocation, and callers are anonymous.
    const URI_MAX_BYTES: usize = 8 << 10;
    if uri.path_and_query().is_some_and(|all| all.as_str().len() > URI_MAX_BYTES) {
        return StatusCode::URI_TOO_LONG.into_response();
    }
    // As in ZooKeeper (ZOOKEEPER-3772), because security scanners report this method.
    if method == Method::TRACE {
        return StatusCode::FORBIDDEN.into_response();
    }
    let Query(query) = Query::try_from_uri(&uri).unwrap_or_default();
    let Some(name) = full_name(&asked) else {
        return reply(StatusCode::OK, &asked, Err(format!("Unknown command: {asked}")));
    };
    if matches!(name, "snapshot" | "restore") {
        return reply(StatusCode::FORBIDDEN, name, Err(REFUSED.to_owned()));
    }
    if let Some(word) = word_that_lists(name).filter(|word| !daemon.allows_word(word)) {
        return reply(StatusCode::OK, name, Err(not_listed(name, word)));
    }
    if needs_serving(name) && !daemon.clients.hub.is_open() {
        return reply(StatusCode::OK, name, Err(NOT_SERVING.to_owned()));
    }
    let answer = answer(&daemon, name, &query).await;
    reply(StatusCode::OK, name, answer)
}

fn full_name(asked: &str) -> Option<&'static str> {
    if asked == ZABSTATE {
        return Some(ZABSTATE);
    }
    let found = COMMANDS.iter().find(|(name, short)| *name == asked || short.contains(&asked));
    found.map(|(name, _)| *name)
}

/// Returns the four-letter word with the same list as the command, if the list names nodes, sessions or addresses of
/// clients. Callers have no identity here, and an ACL may hide those nodes from them.
fn word_that_lists(name: &str) -> Option<&'static str> {
    Some(match name {
        "connections" => "cons",
        "dump" => "dump",
        "stats" => "stat",
        "watches" => "wchc",
        "watches_by_path" => "wchp",
        _ => return None,
    })
}

fn not_listed(name: &str, word: &str) -> String {
    let instead = if name == "stats" { "; server_stats shows the same without clients" } else { "" };
    format!(
        "{name} shows nodes, sessions or addresses of clients to everybody who can reach this port: to allow it, add \
         {word} to 4lw.commands.whitelist{instead}"
    )
}

/// Returns whether a command needs a serving member. The other commands only describe the process.
fn needs_serving(name: &str) -> bool {
    !matches!(
        name,
        "configuration"
            | "environment"
            | "get_trace_mask"
            | "initial_configuration"
            | "set_trace_mask"
            | "system_properties"
            | "voting_view"
            | "zabstate"
    )
}

async fn answer(
    daemon: &Arc<Daemon>,
    name: &str,
    query: &HashMap<String, String>,
) -> Result<Map<String, Value>, String> {
    let too_many = |_| TOO_MANY.to_owned();
    let clients = &*daemon.clients;
    let list_limiter = &daemon.list_limiter;
    Ok(match name {
        "configuration" => answers::configuration(&daemon.current_config()),
        "connections" => list_limiter
            .run_here(|| answers::connections(&lists::clients(clients)))
            .await
            .map_err(too_many)?,
        "dirs" => answers::dirs(&view::server(daemon).await),
        "dump" => {
            list_limiter.run_here(|| answers::dump(&lists::sessions(clients))).await.map_err(too_many)?
        }
        "environment" => daemon.render(|_| answers::environment()).await?,
        "get_trace_mask" => answers::trace_mask(daemon.trace_mask.load(Relaxed)),
        "set_trace_mask" => {
            let mask = query.get("traceMask").and_then(|mask| mask.parse().ok());
            let mask = mask.ok_or("setTraceMask requires long traceMask argument")?;
            daemon.trace_mask.store(mask, Relaxed);
            answers::trace_mask(mask)
        }
        "hash" => daemon.render(|daemon| answers::digests(&daemon.clients.hub.digests.lock())).await?,
        "initial_configuration" => answers::initial_configuration(&daemon.config),
        "is_read_only" => answers::is_read_only(&view::server(daemon).await),
        "last_snapshot" => daemon
            .render(|daemon| answers::last_snapshot(&daemon.config.data_dir))
            .await?
            .ok_or("cannot read the snapshots in dataDir: check the disk")?,
        "leader" => answers::leader(&clients.member.status()).ok_or("server is not initialized")?,
        "monitor" => {
            let view = view::server(daemon).await;
            daemon
                .render(move |daemon| {
                    answers::monitor(&view, &daemon.clients.stats, super::by_namespace(daemon))
                })
                .await?
        }
        "observers" => answers::observers(&view::server(daemon).await, &clients.member.status()),
        "server_stats" => answers::server_stats(&view::server(daemon).await, &clients.stats),
        "stats" => {
            let mut answer = answers::server_stats(&view::server(daemon).await, &clients.stats);
            let listed = list_limiter.run_here(|| lists::clients(clients)).await.map_err(too_many)?;
            answer.extend(answers::brief_connections(&listed));
            answer
        }
        "system_properties" => daemon.render(|_| answers::system_properties()).await?,
        "voting_view" => {
            let configuration = clients.member.state().read().configuration();
            answers::voting_view(&daemon.config, &clients.member.status(), configuration.as_ref())
        }
        "watch_summary" => list_limiter
            .run_here(|| answers::watch_summary(lists::watch_summary(clients)))
            .await
            .map_err(too_many)?,
        "watches" => list_limiter
            .run_here(|| answers::watches(&lists::watches_by_session(clients)))
            .await
            .map_err(too_many)?,
        "watches_by_path" => {
            let made = list_limiter.run_here(|| answers::watches_by_path(&lists::watches_by_path(clients)));
            made.await.map_err(too_many)?
        }
        "zabstate" => answers::zabstate(&daemon.current_config(), &clients.member.status()),
        "connection_stat_reset" => {
            daemon.render(|daemon| four_letter::reset_connections(&daemon.clients)).await?;
            Map::new()
        }
        "stat_reset" => {
            clients.stats.reset();
            Map::new()
        }
        // Observers have no counters of their own. For ruok, the absence of an error is the answer.
        _ => Map::new(),
    })
}

fn reply(status: StatusCode, name: &str, answer: Result<Map<String, Value>, String>) -> Response {
    let (mut answer, error) = match answer {
        Ok(answer) => (answer, Value::Null),
        Err(error) => (Map::new(), error.into()),
    };
    answer.insert("command".to_owned(), name.into());
    answer.insert("error".to_owned(), error);
    let text =
        serde_json::to_string_pretty(&answer).unwrap_or_else(|error| format!("{{\"error\":\"{error}\"}}"));
    (status, [(header::CONTENT_TYPE, "application/json")], text).into_response()
}
