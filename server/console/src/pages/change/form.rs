//! The forms of all changes.

use axum::http::StatusCode;
use maud::{Markup, html};
use zke_wire::ErrorCode;

use super::subtree::Subtree;
use super::{Change, Fields, NO_CZXID};
use crate::context::RequestContext;
use crate::data::{Format, Notation};
use crate::layout::{Page, breadcrumbs, node_url};
use crate::problem::Problem;
use crate::text::{self, url};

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
            @if let Some(problem) = problem { (problem.alert()) (remedy(context, change, fields, problem)) }
            input type="hidden" name="path" value=(path);
            input type="hidden" name="version" value=(fields.version);
            @if change != Change::Delete { input type="hidden" name="seen" value=(fields.seen); }
            (inputs)
            div.row {
                button.primary.danger[change == Change::Delete] { (action) }
                // The key Enter uses the first button, so this one must be the second.
                @if matches!(change, Change::Create | Change::Data) {
                    button name="convert" value="true" formnovalidate {
                        @if fields.format == Notation::Hex { "Edit as text" } @else { "Edit as hex" }
                    }
                }
                a.button href=(node_url(path)) { "Cancel" }
            }
        }
    };
    Ok(Page { status: problem.map_or(StatusCode::OK, Problem::status), ..Page::new(title, body) })
}

/// Renders the way on after a problem. Its links open a new tab, so that this one keeps the user's text.
fn remedy(context: &RequestContext, change: Change, fields: &Fields, problem: &Problem) -> Markup {
    let is_edit = matches!(change, Change::Data | Change::Acl);
    let is_old = matches!(problem, Problem::OldForm | Problem::Refused(ErrorCode::BadVersion));
    let needs_new_form = is_edit && (is_old || fields.seen == NO_CZXID);
    html! {
        @if problem.login_helps() {
            p {
                @if context.has_lost_login() { "Your login has ended. " }
                a href=(url("login", &[])) target="_blank" { "Log in with a new tab" }
                @if needs_new_form { "." } @else { ", and then send this form again." }
            }
        }
        @if needs_new_form {
            p { a href=(change.url(&fields.path)) target="_blank" { "Edit the node in a new tab" } ", and copy your text there." }
            @if let Ok(now) = change.current(context, &fields.path) {
                @let content = if change == Change::Acl { now.acl } else { now.data };
                @let (shown, shown_bytes) = Format::Text.show(content.as_bytes());
                h2 { "The node now has" @if content.is_empty() { " no data" } }
                @if !content.is_empty() {
                    pre tabindex="0" role="group" aria-label="Current content" {
                        code { (shown) @if shown_bytes < content.len() { "…" } }
                    }
                }
            }
        }
    }
}

fn data(fields: &Fields, rows: u8) -> Markup {
    let (notation, description) = fields.format.names();
    html! {
        input type="hidden" name="format" value=(notation);
        label {
            // The notation of text that the browser restores into an old form is unknown.
            "Data" @if fields.seen != NO_CZXID { ", " (description) }
            // HTML drops the first line break of a text area.
            textarea name="data" rows=(rows) spellcheck="false" { "\n" (fields.data) }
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
        @if subtree.0.iter().any(|(_, stat)| stat.is_none()) {
            p.muted { "A node that you may not read is deleted even if its data has changed, but only if it has no children." }
        }
        @if let Some(name) = subtree.name_to_confirm() {
            label { span { "To confirm, type " code { (name) } } input.mono name="name" required autocomplete="off"; }
        }
    }
}
