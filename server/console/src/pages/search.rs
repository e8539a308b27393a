//! Finds a text in the names or the data of a subtree. Each page does a limited amount of work, and links to the next.

use axum::response::Redirect;
use maud::{Markup, html};
use serde::Deserialize;
use zke_wire::path;

use crate::context::{Reader, RequestContext};
use crate::layout::{Page, node_link, node_url, table};
use crate::paging::ROWS;
use crate::problem::Problem;
use crate::text::{self, url};
use crate::walk::Walk;

/// The work limit for one page: this many nodes, or 12 MiB of data. [`Walk`] raises it in a very wide directory.
const WORK: usize = 50_000;
/// The longest search text. The work for each node grows with its length.
const TEXT_MAX_BYTES: usize = 256;
/// The data that is shown on each side of a match.
const CONTEXT_BYTES: usize = 40;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Query {
    q: String,
    path: String,
    /// The checkbox "Also in data": any value that is not empty enables it.
    data: String,
    /// The position at which the previous page ended.
    after: String,
    /// The totals of the previous pages: results, visited nodes, and nodes without permission.
    found: u32,
    visited: u32,
    hidden: u32,
    /// Whether a previous page has skipped a path that is too long.
    skipped: bool,
}

/// Handles the search field in the page header: opens a path, or searches for any other text.
pub async fn go(context: RequestContext) -> Redirect {
    let Query { q, .. } = context.query().unwrap_or_default();
    // A name can end with a space, but a path cannot begin with one.
    let path = q.trim_start();
    Redirect::to(&if path.starts_with('/') { node_url(path) } else { url("search", &[("q", &q)]) })
}

pub fn show(context: &RequestContext) -> Result<Page, Problem> {
    let (reader, query) = (context.reader()?, context.query::<Query>()?);
    let root = text::node_path(&query.path)?;
    let found = (!query.q.is_empty()).then(|| results(reader, root, &query));
    let body = html! {
        div.heading { h1 { "Search" } }
        form.card.row.fields action="/console/search" autocomplete="off" {
            label.grow { "Text" input type="search" name="q" value=(query.q) required autofocus[found.is_none()]; }
            label.grow { "Below" input.mono name="path" value=(root); }
            label.choice { input type="checkbox" name="data" checked[!query.data.is_empty()]; "Also in data" }
            button.primary { "Find" }
        }
        @if let Some(found) = found { (found.unwrap_or_else(|problem| problem.alert())) }
    };
    Ok(Page::new("Search", body))
}

fn results(reader: Reader<'_>, root: &str, query: &Query) -> Result<Markup, Problem> {
    reader.state.read().exists(root, reader.identities)?;
    if query.q.len() > TEXT_MAX_BYTES {
        return Err(Problem::Invalid(format!("Search for a text of at most {TEXT_MAX_BYTES} bytes.")));
    }
    let wanted = query.q.to_ascii_lowercase();
    text::node_path(&query.after)?;
    let mut walk = Walk::new(reader, root, &query.after, WORK);
    let (mut rows, mut visited, mut hidden) = (Vec::new(), query.visited as usize, query.hidden as usize);
    while rows.len() < ROWS
        && let Some((node, stat)) = walk.next()
    {
        let mut in_data = None;
        if !query.data.is_empty() && stat.is_some_and(|stat| stat.data_length > 0) {
            let data = reader.state.read().get_data(&node, reader.identities);
            let data = data.ok().and_then(|(data, _)| data).unwrap_or_default();
            walk.charge(data.len());
            in_data = excerpt(&String::from_utf8_lossy(&data), &wanted);
        }
        if in_data.is_some() || path::name(&node).to_ascii_lowercase().contains(&wanted) {
            rows.push(html! {
                th scope="row" { (node_link(&node, &node)) }
                td.mono.wrap {
                    @if let Some(excerpt) = in_data { (excerpt) }
                    @else if let Some(stat) = stat { span.muted { (text::size(stat.data_length)) } }
                }
            });
        }
        (visited, hidden) = (visited + 1, hidden + usize::from(stat.is_none()));
    }
    let (last, earlier) = (walk.position(), query.found as usize);
    let (found, skipped) = (earlier + rows.len(), query.skipped || walk.has_skipped);
    let next = url("search", &[("q", &query.q), ("path", root), ("data", &query.data), ("after", last)]);
    let next = format!("{next}&found={found}&visited={visited}&hidden={hidden}&skipped={skipped}");
    Ok(html! {
        section.card {
            div.heading {
                h2 { (text::counted(found, "result")) " in " (text::counted(visited, "node")) @if !walk.is_complete() { " so far" } }
                @if !walk.is_complete() { a.button.primary href=(next) { "Continue the search" } }
            }
            p.muted.wrap {
                @if walk.is_complete() { "The search is complete." }
                @else { "There are more nodes to search. This page ends at " (text::short(last)) "." }
                @if earlier > 0 { " Earlier pages show " (text::counted(earlier, "result")) "." }
                @if skipped { " Nodes with too long paths were skipped." }
                @if hidden > 0 { " No permission to look into " (text::counted(hidden, "node")) "." }
            }
            @if !rows.is_empty() { (table("Results", &["Path", "Data"], 2, html! { @for row in &rows { tr { (row) } } })) }
        }
    })
}

/// Returns the first match with its surroundings. `wanted` is in lower case.
fn excerpt(data: &str, wanted: &str) -> Option<Markup> {
    let (before, rest) = data.split_at(data.to_ascii_lowercase().find(wanted)?);
    let (found, after) = rest.split_at(wanted.len());
    let from = before.floor_char_boundary(before.len().saturating_sub(CONTEXT_BYTES));
    let to = after.floor_char_boundary(CONTEXT_BYTES);
    Some(html! {
        @if from > 0 { "…" } (&before[from..]) mark { (found) } (&after[..to]) @if to < after.len() { "…" }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_cut_between_characters() {
        let (long, cut) = ("日".repeat(50), "日".repeat(13));
        let shown = excerpt(&format!("{long}<Host>{long}"), "<host>").unwrap().0;
        assert_eq!(shown, format!("…日{cut}<mark>&lt;Host&gt;</mark>{cut}…"));
    }
}
