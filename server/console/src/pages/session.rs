//! One session with its connection, its ephemeral nodes and its watches. Its password is never shown.

use std::sync::Arc;

use maud::{Markup, html};
use serde::Deserialize;
use zke_front::connection::Connection;
use zke_front::hub::Hub;
use zke_tree::WatchKind;
use zke_wire::SessionId;

use super::sessions::users;
use crate::context::RequestContext;
use crate::layout::{Page, node_link, table};
use crate::paging::Paged;
use crate::problem::Problem;
use crate::text::{self, url};

/// The maximum number of watches to copy. Writes wait during the copy, which takes less than a millisecond.
const WATCHES_MAX: usize = 20_000;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Query {
    id: String,
    /// The page number in the list of ephemeral nodes.
    ephemerals: usize,
    watches: usize,
}

pub fn show(context: &RequestContext) -> Result<Page, Problem> {
    let (reader, query) = (context.super_reader()?, context.query::<Query>()?);
    let id = u64::from_str_radix(query.id.trim_start_matches("0x"), 16).map_err(|_| Problem::NoSession)?;
    let id = SessionId(id.cast_signed());
    let state = reader.state.read();
    let timeout_ms = state.session(id).ok_or(Problem::NoSession)?.timeout_ms;
    // The state limits the number and total size of a session's ephemeral nodes.
    let ephemerals: Vec<String> = state.ephemerals_of(id).collect();
    drop(state);
    let hub = &context.console.clients.hub;
    let connection = hub.connections().into_iter().rfind(|connection| connection.session() == id);
    let body = html! {
        div.heading { h1 { "Session " span.mono { (id) } } }
        section.card {
            dl.figures {
                div { dt { "Timeout" } dd { (text::duration(timeout_ms.into())) } }
                @if let Some(connection) = &connection { (connection_figures(connection)) }
            }
        }
        div.columns {
            section.card { (ephemeral_list(ephemerals, &query)) }
            section.card {
                @if let Some(connection) = &connection {
                    (watch_list(hub, connection, &query))
                } @else {
                    h2 { "Watches" }
                    p { "The client is not connected here. The console of its member shows its address and watches." }
                }
            }
        }
    };
    Ok(Page::new(&format!("Session {id}"), body))
}

fn connection_figures(connection: &Connection) -> Markup {
    let (activity, _) = connection.activity();
    html! {
        div { dt { "Client" } dd { (connection.peer()) @if connection.is_encrypted() { " with TLS" } } }
        div { dt { "Users" } dd { (users(connection)) } }
        div { dt { "Connected" } dd { (text::moment(activity.established_ms.cast_signed())) } }
        div { dt { "Requests" } dd { (text::number(connection.received.get())) } }
        div { dt { "Pending" } dd { (text::number(connection.outstanding())) } }
        div { dt { "Highest latency" } dd { (text::number(activity.max_latency_ms)) " ms" } }
    }
}

fn ephemeral_list(paths: Vec<String>, query: &Query) -> Markup {
    let paged = Paged::select(paths, query.ephemerals, Ord::cmp);
    let rows = html! { @for path in &paged.rows { tr { td.wrap { (node_link(path, path)) } } } };
    html! {
        h2 { "Ephemeral nodes " span.muted { (text::number(paged.total)) } }
        (paged.links("Pages of ephemeral nodes", |page| url("sessions/one", &[("id", &query.id), ("ephemerals", page)])))
        @if paged.total > 0 { (table("Ephemeral nodes", &["Path"], 1, rows)) }
    }
}

fn watch_list(hub: &Hub, connection: &Connection, query: &Query) -> Markup {
    let all = hub.watches.lock();
    let count = all.count_of(connection.id());
    let watches = all.of_watcher(connection.id()).take(WATCHES_MAX);
    let watches: Vec<_> = watches.map(|(path, kind)| (Arc::clone(path), kind_name(kind))).collect();
    drop(all);
    let paged = Paged::select(watches, query.watches, Ord::cmp);
    let rows = html! { @for (path, kind) in &paged.rows { tr { td.wrap { (node_link(path, path)) } td { (kind) } } } };
    html! {
        h2 { "Watches " span.muted { (text::number(count)) } }
        @if count > paged.total { p.muted { "Only " (text::number(paged.total)) " of them are listed." } }
        (paged.links("Pages of watches", |page| url("sessions/one", &[("id", &query.id), ("watches", page)])))
        @if count > 0 { (table("Watches", &["Path", "Kind"], 2, rows)) }
    }
}

fn kind_name(kind: WatchKind) -> &'static str {
    match kind {
        WatchKind::Data | WatchKind::Any => "data",
        WatchKind::Children => "children",
        WatchKind::Persistent => "persistent",
        WatchKind::PersistentRecursive => "persistent, recursive",
    }
}
