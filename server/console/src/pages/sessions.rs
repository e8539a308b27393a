//! The sessions of the ensemble. Addresses and watches are known only for the clients of this member.

use std::collections::HashMap;
use std::sync::Arc;

use maud::{Markup, html};
use serde::Deserialize;
use zke_front::connection::Connection;
use zke_front::hub::Hub;
use zke_tree::WatchKind;
use zke_wire::SessionId;

use crate::context::{Reader, RequestContext};
use crate::layout::{Page, session_link, table};
use crate::paging::Paged;
use crate::problem::Problem;
use crate::text::{self, url};

/// The sort orders, each with its name in the URL and its label. The first one is the default.
const ORDERS: [(&str, &str); 4] = [
    ("watches", "Most watches"),
    ("ephemerals", "Most ephemeral nodes"),
    ("requests", "Most requests"),
    ("id", "Session id"),
];
const COLUMNS: [&str; 7] =
    ["Session", "Client", "Users", "Timeout", "Ephemeral nodes", "Watches", "Requests"];

#[derive(Default, Deserialize)]
#[serde(default)]
struct Query {
    filter: String,
    /// The checkbox "Only watchers": any value that is not empty enables it.
    watchers: String,
    order: String,
    page: usize,
}

struct Row {
    id: SessionId,
    timeout_ms: i32,
    ephemerals: usize,
    local: Option<Local>,
}

/// A connection to this member. The figures are copies, because they must not change while rows are sorted.
struct Local {
    connection: Arc<Connection>,
    watches: usize,
    requests: u64,
}

pub fn show(context: &RequestContext) -> Result<Page, Problem> {
    let query: Query = context.query()?;
    let (hub, filter) = (&context.console.clients.hub, query.filter.trim_start());
    let filter = if filter.starts_with('/') { text::node_path(filter)? } else { filter.trim_end() };
    let reader = context.super_reader()?;
    let owner = reader.state.read().owner(filter, reader.identities).ok().and_then(|owner| owner.session());
    let mut rows = rows(reader, hub);
    let (all, here) = (rows.len(), rows.iter().filter(|row| row.local.is_some()).count());
    rows.retain(|row| {
        filter.is_empty() || row.matches(filter, hub) || Some(row.id) == owner && query.watchers.is_empty()
    });
    let weight: fn(&Row) -> Option<u64> = match query.order.as_str() {
        "id" => |_| None,
        "ephemerals" => |row| Some(row.ephemerals as u64),
        "requests" => |row| Some(row.local.as_ref()?.requests),
        _ => |row| Some(row.local.as_ref()?.watches as u64),
    };
    let paged = Paged::select(rows, query.page, |a, b| (weight(b), a.id).cmp(&(weight(a), b.id)));
    let page_url = |page: &str| {
        url(
            "sessions",
            &[("filter", filter), ("watchers", &query.watchers), ("order", &query.order), ("page", page)],
        )
    };
    let body = html! {
        div.heading {
            h1 { "Sessions" }
            p.grow { (text::number(all)) " in the ensemble, " (text::number(here)) " connected to this member." }
        }
        form.card.row.fields action="/console/sessions" autocomplete="off" {
            label.grow { "Session id, address, user, or an ephemeral or watched path" input type="search" name="filter" value=(filter); }
            label.choice { input type="checkbox" name="watchers" checked[!query.watchers.is_empty()]; "Only watchers of the path" }
            label {
                "Order"
                select name="order" {
                    @for (value, label) in ORDERS { option value=(value) selected[value == query.order] { (label) } }
                }
            }
            button.primary { "Show" }
        }
        section.card {
            (paged.links("Pages of sessions", page_url))
            @if paged.total == 0 { p { "No session was found." } }
            @else { (table("Sessions", &COLUMNS, 3, html! { @for row in &paged.rows { (row.render(owner)) } })) }
            p.muted { "A member has the addresses, users and watches only of its own clients." }
        }
    };
    Ok(Page::new("Sessions", body))
}

fn rows(reader: Reader<'_>, hub: &Hub) -> Vec<Row> {
    let state = reader.state.read();
    let sessions: Vec<_> =
        state.sessions().map(|one| (one.id, one.timeout_ms, one.num_ephemerals())).collect();
    drop(state);
    let locals = hub.connections().into_iter().map(|connection| {
        let watches = hub.watches.lock().count_of(connection.id());
        (connection.session(), Local { watches, requests: connection.received.get(), connection })
    });
    let mut locals: HashMap<SessionId, Local> = locals.collect();
    let row = |(id, timeout_ms, ephemerals)| Row { id, timeout_ms, ephemerals, local: locals.remove(&id) };
    sessions.into_iter().map(row).collect()
}

impl Row {
    fn matches(&self, filter: &str, hub: &Hub) -> bool {
        let connection = self.local.as_ref().map(|local| &local.connection);
        if filter.starts_with('/') {
            return connection
                .is_some_and(|one| hub.watches.lock().is_armed(filter, WatchKind::Any, one.id()));
        }
        // Clients such as kazoo print the id as a signed decimal number.
        self.id.to_string().contains(filter)
            || filter.parse() == Ok(self.id.0)
            || connection.is_some_and(|one| {
                one.peer().to_string().contains(filter) || users(&one.users()).contains(filter)
            })
    }

    /// `owner` is the session that owns the node in the filter.
    fn render(&self, owner: Option<SessionId>) -> Markup {
        html! {
            tr {
                th scope="row" { (session_link(self.id)) @if owner == Some(self.id) { " " span.badge { "owner" } } }
                @match &self.local {
                    Some(local) => { td.mono { (local.connection.peer()) } td.wrap { (users(&local.connection.users())) } }
                    None => td.muted colspan="2" { "not connected here" },
                }
                td.number { (text::duration(self.timeout_ms.into())) }
                td.number { (text::number(self.ephemerals)) }
                @match &self.local {
                    Some(local) => {
                        td.number { (text::number(local.watches)) }
                        td.number { (text::number(local.requests)) }
                    }
                    None => { td.number.muted { "–" } td.number.muted { "–" } }
                }
            }
        }
    }
}

pub fn users(names: &[String]) -> String {
    text::short(&names.join(", "))
}
