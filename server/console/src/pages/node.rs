//! One node: its children, data, stat and ACL.

use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use zke_tree::Owner;
use zke_wire::{Acl, ErrorCode, Stat, path};

use super::change::Change;
use super::children;
use crate::acl_text;
use crate::context::{Reader, RequestContext};
use crate::data::Format;
use crate::layout::{Page, breadcrumbs, respond, session_link, table};
use crate::problem::Problem;
use crate::text::{self, url};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Query {
    path: String,
    filter: String,
    page: usize,
    format: Option<Format>,
    /// The key of a [confirmation](crate::confirmations).
    done: String,
}

pub fn show(context: &RequestContext) -> Result<Page, Problem> {
    let (reader, query) = (context.reader()?, context.query::<Query>()?);
    let path = text::node_path(&query.path)?;
    let page =
        render(context, reader, path, &query).unwrap_or_else(|problem| refusal(context, path, &problem));
    let confirmation = context.console.confirmations.lock().take(&query.done);
    let body = html! {
        @if let Some(sentence) = confirmation { p.notice.good role="status" { (sentence) } }
        (breadcrumbs(path))
        (page.body)
    };
    Ok(Page { body, ..page })
}

/// Renders a node that cannot be shown. An ACL that forbids reading can still allow changes.
fn refusal(context: &RequestContext, path: &str, problem: &Problem) -> Page {
    let page = problem.page(context);
    let body = html! {
        @if *problem == Problem::Refused(ErrorCode::NoAuth) {
            div.heading {
                p.grow { "You may not read " span.mono { (text::short(path)) } "." }
                (Change::Create.button(context, path))
                (Change::Acl.button(context, path))
                @if path != "/" { (Change::Delete.button(context, path)) }
            }
        }
        (page.body)
    };
    Page { body, ..page }
}

pub async fn download(context: RequestContext) -> Response {
    let file = context.run_queued(|context| {
        let (reader, query) = (context.reader()?, context.query::<Query>()?);
        let path = text::node_path(&query.path)?;
        let (data, _) = reader.state.read().get_data(path, reader.identities)?;
        let name = path::name(path);
        // Browsers use the exact name (RFC 6266). Programs such as curl know only the plain one.
        let plain = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.' && c != '-', "_");
        let exact = utf8_percent_encode(name, NON_ALPHANUMERIC);
        // Bytes are sent as application/octet-stream, which no browser executes.
        let disposition =
            [("content-disposition", format!("attachment; filename=\"{plain}\"; filename*=UTF-8''{exact}"))];
        Ok((disposition, data.unwrap_or_default()).into_response())
    });
    file.await.unwrap_or_else(|problem| respond(&context, Err(problem)))
}

fn render(context: &RequestContext, reader: Reader<'_>, path: &str, query: &Query) -> Result<Page, Problem> {
    let state = reader.state.read();
    let (data, stat) = state.get_data(path, reader.identities)?;
    let owner = state.owner(path, reader.identities)?;
    let below = state.all_children_number(path, reader.identities)?;
    let acl = state.get_acl(path, reader.identities);
    drop(state);
    let list = match children::siblings(reader, path, &stat) {
        Some(siblings) => siblings,
        None => children::list(reader, path, &query.filter, query.page).unwrap_or_else(
            |problem| html! { section.card.children { h2 { "Children" } (problem.alert()) } },
        ),
    };
    let body = html! {
        div.heading {
            h1.mono.grow { (text::short(path)) }
            @if below > 0 { a.button href=(url("search", &[("path", path)])) { "Search below" } }
            @if context.is_super() { a.button href=(url("sessions", &[("filter", path), ("watchers", "on")])) { "Watchers" } }
            @if owner.session().is_none() { (Change::Create.button(context, path)) }
            @if path != "/" { (Change::Delete.button(context, path)) }
        }
        div.columns {
            (list)
            div {
                (data_card(context, path, &data.unwrap_or_default(), query.format))
                (stat_card(&stat, owner, below))
                section.card {
                    div.heading { h2 { "ACL" } (Change::Acl.button(context, path)) }
                    @match acl {
                        Ok((acl, _)) => (acl_table(&acl)),
                        Err(code) => (Problem::from(code).alert()),
                    }
                }
            }
        }
    };
    Ok(Page::new(path, body))
}

fn data_card(context: &RequestContext, path: &str, data: &[u8], wanted: Option<Format>) -> Markup {
    let formats = Format::of(data);
    let chosen = wanted.filter(|wanted| formats.contains(wanted)).unwrap_or(formats[0]);
    let (shown, shown_bytes) = chosen.show(data);
    html! {
        section.card {
            div.heading {
                h2.grow { "Data " span.muted { (text::size(data.len())) } }
                @if !data.is_empty() {
                    nav.tabs aria-label="Format of the data" {
                        @for format in formats {
                            @let (value, label) = format.names();
                            a href=(url("tree", &[("path", path), ("format", value)]))
                                aria-current=[(*format == chosen).then_some("true")] { (label) }
                        }
                    }
                    a.button href=(url("tree/download", &[("path", path)])) { "Download" }
                }
                (Change::Data.button(context, path))
            }
            @if data.is_empty() {
                p.muted { "This node has no data." }
            } @else {
                pre.(chosen.names().0) tabindex="0" role="group" aria-label="Data" { code { (shown) } }
            }
            @if shown_bytes < data.len() {
                p.muted { "These are the first " (text::size(shown_bytes)) ". The download has all data." }
            }
        }
    }
}

fn stat_card(stat: &Stat, owner: Owner, below: u32) -> Markup {
    html! {
        section.card {
            h2 { "Stat" }
            dl.facts {
                dt { "Kind" }
                dd {
                    @match owner {
                        Owner::Nobody => "persistent",
                        Owner::Container => "container",
                        Owner::Ttl { ttl_ms } => { "TTL of " (text::number(ttl_ms)) " ms" }
                        Owner::Session(id) => { "ephemeral, owned by session " (session_link(id)) }
                    }
                }
                dt { "Created" } dd { (text::moment(stat.ctime_ms)) span.aside { " czxid " (stat.czxid) } }
                dt { "Modified" } dd { (text::moment(stat.mtime_ms)) span.aside { " mzxid " (stat.mzxid) } }
                dt { "Data length" } dd { (text::counted(stat.data_length as usize, "byte")) }
                dt { "Children" } dd { (text::number(stat.num_children)) span.aside { " pzxid " (stat.pzxid) } }
                dt { "Nodes below" } dd { (text::number(below)) }
                dt { "Versions" } dd { "data " (stat.version) ", children " (stat.cversion) ", ACL " (stat.aversion) }
            }
        }
    }
}

fn acl_table(acl: &[Acl]) -> Markup {
    let rows = html! {
        @for entry in acl {
            tr {
                td.mono.wrap { (entry.id.scheme) ":" (text::short(&entry.id.id)) }
                td { @for name in acl_text::permissions(entry) { span.badge { (name) } " " } }
            }
        }
    };
    table("ACL", &["Identity", "Permissions"], 2, rows)
}
