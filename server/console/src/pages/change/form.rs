//! The forms of all changes.

use axum::http::StatusCode;
use maud::{Markup, html};

use super::subtree::Subtree;
use super::{Change, Fields};
use crate::context::RequestContext;
use crate::data::Format;
use crate::layout::{Page, breadcrumbs, node_url};
use crate::problem::Problem;
use crate::text;

pub(super) fn render(
    context: &RequestContext,
    change: Change,
    fields: &Fields,
    problem: Option<&Problem>,
) -> Result<Page, Problem> {
    let (path, title) = (text::node_path(&fields.path)?, change.names().1);
    let (inputs, action) = match change {
        Change::Create => {
            let name =
                html! { label { "Name" input.mono name="name" value=(fields.name) required autofocus; } };
            (html! { (name) (data(fields, 6)) (acl(fields)) }, "Create".to_owned())
        }
        Change::Data => (data(fields, 18), "Save".to_owned()),
        Change::Acl => (acl(fields), "Save".to_owned()),
        Change::Delete => {
            let subtree = context.writer().and_then(|reader| Subtree::read(reader, path));
            let subtree = subtree.map_err(|later| problem.cloned().unwrap_or(later))?;
            (deletion(&subtree), format!("Delete {}", text::counted(subtree.0.len(), "node")))
        }
    };
    let body = html! {
        (breadcrumbs(path))
        div.heading { h1 { (title) " " span.mono.muted { (text::short(path)) } } }
        form.card.stack method="post" action=(change.url(path)) {
            @if let Some(problem) = problem { (problem.alert()) }
            input type="hidden" name="path" value=(path);
            input type="hidden" name="version" value=(fields.version);
            @if change != Change::Delete { input type="hidden" name="seen" value=(fields.seen); }
            (inputs)
            div.row {
                button.primary.danger[change == Change::Delete] { (action) }
                a.button href=(node_url(path)) { "Cancel" }
            }
        }
    };
    Ok(Page { status: problem.map_or(StatusCode::OK, Problem::status), ..Page::new(title, body) })
}

fn data(fields: &Fields, rows: u8) -> Markup {
    html! {
        // HTML drops the first line break of a text area.
        label { "Data" textarea name="data" rows=(rows) spellcheck="false" { "\n" (fields.data) } }
        fieldset.row {
            legend { "The data above is written as" }
            @for format in [Format::Text, Format::Hex] {
                @let (value, label) = format.names();
                label.choice { input type="radio" name="format" value=(value) checked[format == fields.format]; (label) }
            }
        }
    }
}

fn acl(fields: &Fields) -> Markup {
    html! {
        label { "ACL" textarea name="acl" rows="4" spellcheck="false" required aria-describedby="notation" { (fields.acl) } }
        p #notation .muted {
            "One entry in each line, such as " code { "world:anyone:r" } " or " code { "sasl:kafka:cdrwa" } ". "
            code { "auth::cdrwa" } " stands for your login. The letters mean create, delete, read, write and admin."
        }
    }
}

fn deletion(subtree: &Subtree) -> Markup {
    html! {
        input type="hidden" name="seen" value=(subtree.fingerprint());
        p { "These nodes will be deleted. This cannot be undone." }
        pre tabindex="0" role="group" aria-label="Nodes to delete" {
            @for (path, _) in &subtree.0 { (text::short(path)) "\n" }
        }
        @if let Some(name) = subtree.name_to_confirm() {
            label { span { "To confirm, type " code { (name) } } input.mono name="name" required autocomplete="off"; }
        }
    }
}
