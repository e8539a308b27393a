//! Four-letter words: short commands to the client port, which answers with text.
//!
//! The words and the texts are exactly those of ZooKeeper 3.9: clients, probes and dashboards parse them. The whitelist
//! alone decides which words are answered, in any state of the server. Long lists are built one at a time and truncated
//! (see [`zke_net::work_limiter`] and [`super::view::lists`]), so that a flood of words cannot slow down writes.
//!
//! Four additional words serve the queries of `zke`: see [`super::insight`].

mod configuration;
mod environment;
mod monitor;
mod sessions;
mod summary;
mod watches;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use zke_admin::insight::InsightQuery;
use zke_front::clients::Clients;
use zke_front::connection::client_origin::ClientOrigin;

use crate::daemon::Daemon;
use crate::monitoring::figures::shown_by_namespace;
use crate::monitoring::insight::{self, Caller};
use crate::monitoring::view::{self, ClientView, ServerView, lists};

pub use environment::{environment, version};

/// The answer to most words while clients are not served, here and from the admin commands.
pub const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// All words that ZooKeeper answers. Its code also names others, such as `lead` and `orst`, but does not answer them.
const WORDS: [&str; 18] = [
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro", "mntr", "ruok", "srst", "srvr",
    "stat", "stmk", "wchc", "wchp", "wchs",
];

/// Length of the argument of `stmk`: the mask, as Java writes a long.
const TRACE_MASK_LEN: usize = 8;

/// Returns the answer to `word`, after which the connection is closed; `None` if the word is unknown.
/// `argument` is the text after the word. `asker` is listed among the clients, as in ZooKeeper.
pub async fn answer(
    word: [u8; 4],
    argument: &[u8],
    daemon: &Arc<Daemon>,
    asker: &ClientOrigin,
) -> Option<String> {
    let clients = &*daemon.clients;
    let question = [&word, argument.get(..InsightQuery::argument_bytes(&word))?].concat();
    if let Some(question) = InsightQuery::parse(&question) {
        return Some(insight::answer(daemon, question, Caller::Anonymous).await);
    }
    let word = known(&word)?;
    if !daemon.allows_word(word) {
        return Some(format!("{word} is not executed because it is not in the whitelist.\n"));
    }
    match word {
        "ruok" => return Some("imok".to_owned()),
        "envi" => return Some(environment::text()),
        "gtmk" => return Some(daemon.trace_mask.load(Relaxed).to_string()),
        "stmk" => return Some(set_trace_mask(argument, daemon)),
        "isro" => return Some(isro(clients).to_owned()),
        _ => {}
    }
    if !clients.hub.is_open() {
        return Some(format!("{NOT_SERVING}\n"));
    }
    let all_clients = || {
        let mut listed = lists::clients(clients);
        listed.push(ClientView {
            address: asker.peer,
            encrypted: asker.encrypted,
            queued: 0,
            received: 1,
            sent: 0,
            session: None,
        });
        listed
    };
    Some(match word {
        "srvr" => summary::srvr(&view::server(daemon).await),
        "stat" => {
            let view = view::server(daemon).await;
            run_limited(word, daemon, || summary::stat(&view, &all_clients())).await
        }
        "mntr" => {
            let view = view::server(daemon).await;
            run_queued(word, daemon, move |daemon| {
                monitor::mntr(&view, &daemon.clients.stats, shown_by_namespace(daemon))
            })
            .await
        }
        "conf" => {
            let configuration = clients.member.state().read().configuration();
            configuration::conf(&daemon.current_config(), &view::server(daemon).await, configuration.as_ref())
        }
        "dirs" => dirs(&view::server(daemon).await),
        "cons" => run_limited(word, daemon, || sessions::cons(&all_clients())).await,
        "dump" => {
            let made = || sessions::dump(&lists::sessions(clients), &all_clients());
            run_limited(word, daemon, made).await
        }
        "wchs" => run_limited(word, daemon, || watches::wchs(lists::watch_summary(clients))).await,
        "wchc" => run_limited(word, daemon, || watches::wchc(&lists::watches_by_session(clients))).await,
        "wchp" => run_limited(word, daemon, || watches::wchp(&lists::watches_by_path(clients))).await,
        "hash" => run_queued(word, daemon, |daemon| hash(&daemon.clients)).await,
        "crst" => {
            run_queued(word, daemon, |daemon| {
                reset_connections(&daemon.clients);
                "Connection stats reset.\n".to_owned()
            })
            .await
        }
        "srst" => {
            clients.stats.reset();
            "Server stats reset.\n".to_owned()
        }
        _ => return None,
    })
}

fn known(word: &[u8; 4]) -> Option<&'static str> {
    WORDS.into_iter().find(|known| known.as_bytes() == word)
}

/// Returns the length of the argument of `word`.
pub fn argument_bytes(word: [u8; 4]) -> usize {
    if word == *b"stmk" { TRACE_MASK_LEN } else { InsightQuery::argument_bytes(&word) }
}

/// Resets the counters of each connection.
pub fn reset_connections(clients: &Clients) {
    clients.hub.connections().iter().for_each(|connection| connection.reset_stats());
}

async fn run_limited(word: &str, daemon: &Daemon, make: impl FnOnce() -> String) -> String {
    let made = daemon.list_limiter.run_here(make).await;
    made.unwrap_or_else(|_| {
        format!(
            "{word} is not executed because too many requests for long lists are in progress: try again.\n"
        )
    })
}

async fn run_queued(
    word: &str,
    daemon: &Arc<Daemon>,
    make: impl FnOnce(&Daemon) -> String + Send + 'static,
) -> String {
    daemon.render(make).await.unwrap_or_else(|busy| format!("{word} is not executed because {busy}.\n"))
}

fn isro(clients: &Clients) -> &'static str {
    match (clients.hub.is_serving(), clients.hub.is_read_only()) {
        (true, _) => "rw",
        (false, true) => "ro",
        (false, false) => "null",
    }
}

fn set_trace_mask(argument: &[u8], daemon: &Daemon) -> String {
    if let Some(mask) = argument.first_chunk::<TRACE_MASK_LEN>() {
        daemon.trace_mask.store(i64::from_be_bytes(*mask), Relaxed);
    }
    daemon.trace_mask.load(Relaxed).to_string()
}

fn dirs(view: &ServerView) -> String {
    format!("datadir_size: {}\nlogdir_size: {}\n", view.data_dir_bytes, view.log_dir_bytes)
}

fn hash(clients: &Clients) -> String {
    let digests = clients.hub.digests.lock();
    digests.iter().map(|(zxid, digest)| format!("{:x}: {digest}\n", zxid.0)).collect()
}
