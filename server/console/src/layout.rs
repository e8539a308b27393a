//! The frame around every page, and parts that several pages use.

use std::iter;

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use maud::{DOCTYPE, Markup, html};
use zke_wire::{SessionId, path};

use crate::context::RequestContext;
use crate::problem::Problem;
use crate::text::{self, PATH_MAX_BYTES, url};

/// The maximum number of ancestors in a breadcrumb trail. Each link contains its whole path.
const TRAIL_MAX: usize = 16;

pub struct Page {
    pub status: StatusCode,
    pub title: String,
    pub body: Markup,
}

impl Page {
    pub fn new(title: &str, body: Markup) -> Self {
        Self { status: StatusCode::OK, title: text::short(title), body }
    }
}

pub fn respond(context: &RequestContext, page: Result<Page, Problem>) -> Response {
    let page = page.unwrap_or_else(|problem| problem.page(context));
    let clients = &context.console.clients;
    let member = clients.member.status().name;
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (page.title) " · " (member) " · zkensemble" }
                link rel="icon" href="/console/icon.svg";
                link rel="stylesheet" href="/console/style.css";
                script src="/console/script.js" {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                (header(context, &member))
                main #main tabindex="-1" {
                    div #quorum data-live {
                        @if clients.hub.is_read_only() {
                            p.notice.warn { "This member has no quorum. Its nodes and sessions may be out of date." }
                        }
                    }
                    (page.body)
                }
                footer {
                    span {
                        "zkd " (env!("CARGO_PKG_VERSION")) " · "
                        @if context.may_write() { "This console can change nodes" } @else { "This console is read-only" }
                    }
                    button #theme .scripted type="button" { "Light or dark" }
                }
            }
        }
    };
    (page.status, Html(document.into_string())).into_response()
}

fn header(context: &RequestContext, member: &str) -> Markup {
    let section = context.uri.path().split('/').nth(2).unwrap_or_default();
    html! {
        header {
            span.brand {
                img src="/console/icon.svg" alt="" width="26" height="26";
                strong { (context.console.settings.ensemble.as_deref().unwrap_or("zkensemble")) }
                span.muted { (member) }
            }
            nav aria-label="Main" {
                @for (name, to) in [("Ensemble", ""), ("Tree", "tree"), ("Search", "search"), ("Sessions", "sessions")] {
                    a href=(url(to, &[])) aria-current=[(to == section).then_some("page")] { (name) }
                }
            }
            form role="search" action="/console/go" autocomplete="off" {
                input #go type="search" name="q" aria-label="Go to a path, or search"
                    placeholder="Go to /a/path, or search" aria-keyshortcuts="/";
            }
            div #login .row data-live {
                @if let Some(login) = &context.login {
                    form.row method="post" action="/console/logout" {
                        span { (login.scheme.name()) ":" (text::short(&login.user)) }
                        @if context.is_super() { span.badge.warn { "super user" } }
                        button { "Log out" }
                    }
                } @else if section != "login" {
                    a.button href=(login_url(context)) { "Log in" }
                }
            }
        }
    }
}

/// Returns the URL of the login page, which redirects back to the current page.
pub fn login_url(context: &RequestContext) -> String {
    url("login", &[("next", &context.uri.to_string())])
}

pub fn node_url(path: &str) -> String {
    url("tree", &[("path", path)])
}

/// A link to a node, or only the label if the path is too long for an address.
pub fn node_link(path: &str, label: &str) -> Markup {
    let href = (path.len() <= PATH_MAX_BYTES).then(|| node_url(path));
    html! { a.mono href=[href] { (text::short(label)) } }
}

pub fn session_link(id: SessionId) -> Markup {
    html! { a.mono href=(url("sessions/one", &[("id", &id.to_string())])) { (id) } }
}

/// Links to a node and its ancestors.
pub fn breadcrumbs(node: &str) -> Markup {
    let steps: Vec<&str> = iter::successors(Some(node), |step| path::parent(step)).take(TRAIL_MAX).collect();
    html! {
        nav.trail aria-label="Path" {
            ol {
                @for step in steps.into_iter().rev() {
                    li { (node_link(step, if step == "/" { "root" } else { path::name(step) })) }
                }
            }
        }
    }
}

/// A table. Columns from `numbers_from` on are aligned to the right.
pub fn table(label: &str, columns: &[&str], numbers_from: usize, rows: Markup) -> Markup {
    html! {
        div.scroll tabindex="0" role="group" aria-label=(label) {
            table {
                thead { tr {
                    @for (at, name) in columns.iter().enumerate() { th.number[at >= numbers_from] scope="col" { (name) } }
                } }
                tbody { (rows) }
            }
        }
    }
}
