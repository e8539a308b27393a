//! The children of a node, sorted by name or by sequence number, one page at a time.

use std::cmp::Ordering;

use maud::{Markup, html};
use zke_wire::{ErrorCode, Stat, path};

use crate::context::Reader;
use crate::layout::{node_link, table};
use crate::paging::{Paged, ROWS};
use crate::problem::Problem;
use crate::text::{self, url};

/// The number of children from which a list has a filter field.
const FILTER_FROM: usize = 10;
/// The length of the number that ZooKeeper appends to the name of a sequential node.
const SEQUENCE_DIGITS: usize = 10;

pub fn list(reader: Reader<'_>, parent: &str, filter: &str, page: usize) -> Result<Markup, Problem> {
    let children = reader.children(parent)?;
    let mut names = children.names();
    if !filter.is_empty() {
        let wanted = filter.to_ascii_lowercase();
        names.retain(|name| name.to_ascii_lowercase().contains(&wanted));
    }
    Ok(card(reader, parent, &Paged::select(names, page, order), filter, None))
}

/// Renders the page of the parent's list that contains `node`, so that the next node is one click away. Returns `None`
/// for a node that has children.
pub fn siblings(reader: Reader<'_>, node: &str, stat: &Stat) -> Option<Markup> {
    let (parent, own) = (path::parent(node).filter(|_| stat.num_children == 0)?, path::name(node));
    let children = reader.children(parent).ok()?;
    let names = children.names();
    let page = names.iter().filter(|name| order(name, &own).is_lt()).count() / ROWS + 1;
    Some(card(reader, parent, &Paged::select(names, page, order), "", Some(own)))
}

/// Puts sequential nodes last, in the order of their numbers, as a lock serves them. Their prefixes are often random.
fn order(one: &&str, other: &&str) -> Ordering {
    (sequence(one), one).cmp(&(sequence(other), other))
}

fn sequence(name: &str) -> Option<&str> {
    let digits = name.bytes().rev().take(SEQUENCE_DIGITS + 1).take_while(u8::is_ascii_digit).count();
    (digits == SEQUENCE_DIGITS).then(|| &name[name.len() - digits..])
}

fn card(reader: Reader<'_>, parent: &str, names: &Paged<&str>, filter: &str, own: Option<&str>) -> Markup {
    let rows = html! {
        @for name in &names.rows {
            tr aria-current=[(own == Some(name)).then_some("true")] { (cells(reader, &text::child_path(parent, name))) }
        }
    };
    let page_url = |page: &str| url("tree", &[("path", parent), ("filter", filter), ("page", page)]);
    html! {
        section.card.children {
            div.heading {
                h2 {
                    @if own.is_some() { "In " (node_link(parent, parent)) } @else { "Children" }
                    " " span.muted { (text::number(names.total)) }
                }
                @if names.total >= FILTER_FROM || !filter.is_empty() {
                    form.row action="/console/tree" autocomplete="off" {
                        input type="hidden" name="path" value=(parent);
                        input type="search" name="filter" value=(filter) aria-label="Name contains"
                            placeholder="Name contains";
                        button { "Filter" }
                    }
                }
            }
            (names.links("Pages of children", page_url))
            @if names.total > 0 {
                (table("Children", &["Name", "Nodes below", "Data"], 1, rows))
            } @else {
                p.muted { @if filter.is_empty() { "This node has no children." } @else { "No name contains this text." } }
            }
        }
    }
}

fn cells(reader: Reader<'_>, node: &str) -> Markup {
    let state = reader.state.read();
    let stat = state.exists(node, reader.identities);
    let below = state.all_children_number(node, reader.identities).unwrap_or(0);
    drop(state);
    html! {
        th.node.parent[below > 0] scope="row" {
            (node_link(node, path::name(node)))
            @if stat.is_ok_and(|stat| stat.ephemeral_owner != 0) { " " span.badge { "ephemeral" } }
        }
        @match stat {
            Ok(stat) => {
                td.number.muted[below == 0] { (text::number(below)) }
                td.number.muted[stat.data_length == 0] { (text::size(stat.data_length)) }
            }
            Err(ErrorCode::NoAuth) => td.number colspan="2" { span.badge.warn { "no permission" } },
            Err(_) => td.number.muted colspan="2" { "deleted" },
        }
    }
}
