//! The first page: the members as a picture and as a table, and charts.
//!
//! It needs no login and no quorum. Like `/metrics`, it names no node and no client.

use std::f64::consts::TAU;

use axum::response::Response;
use maud::{Markup, html};
use zke_consensus::{MemberStatus, Serving};
use zke_tree::Follow;

use crate::context::RequestContext;
use crate::layout::{Page, respond, table};
use crate::members::{self, Member, Role};
use crate::{chart, text};

pub async fn show(context: RequestContext) -> Response {
    let survey = context.console.clients.member.survey().await;
    let page = context.run_queued(move |context| {
        let status = context.console.clients.member.status();
        Ok(render(context, &status, &members::of(&status, &survey)))
    });
    respond(&context, page.await)
}

fn render(context: &RequestContext, status: &MemberStatus, members: &[Member]) -> Page {
    let (class, word, sentence) = members::verdict(members);
    let history = context.console.history.lock().clone();
    let uptime_ms = context.console.clients.stats.uptime().as_millis() as i64;
    let rows = html! { @for member in members { (row(member)) } };
    let body = html! {
        div.heading {
            h1 { "Ensemble" }
            p #verdict .grow role="status" data-live { span.badge.(class) { (word) } " " (sentence) }
            button #pause .scripted type="button" { "Pause updates" }
        }
        p #lost .notice.bad role="alert" hidden {
            "This member does not answer, so the page is out of date. If its pod has restarted, open the tunnel again."
        }
        p #old .notice.warn role="status" hidden { "These figures are not current. They are from " span #updated { "–" } "." }
        div #notices data-live {
            @if let Some(follow) = context.console.clients.member.follow() { (following(&follow)) }
            @if let (Serving::No(reason), false) = (status.serving, status.serving.is_ready()) {
                p.notice.bad { "Clients are not served here: " (reason) "." }
            } @else if let Some(reason) = &status.stalled {
                p.notice.warn { "Writes are slow: " (reason) "." }
            }
        }
        section #members .card.members data-live {
            (diagram(members))
            div {
                (table("Members", &["Member", "Role", "State", "Entries behind", "Last zxid"], 3, rows))
                dl.figures {
                    div { dt { "Term" } dd { (text::number(status.term.0)) } }
                    div { dt { "Committed entries" } dd { (text::number(status.commit_index.0)) } }
                    div { dt { "Pending writes here" } dd { (text::number(status.outstanding_proposals)) } }
                    div { dt { "Uptime here" } dd { (text::duration(uptime_ms)) } }
                }
            }
        }
        div #charts data-live { (chart::all(&history, members)) }
    };
    Page::new("Ensemble", body)
}

/// Describes a move from ZooKeeper. After the take-over, only a problem is shown.
fn following(follow: &Follow) -> Markup {
    html! {
        @if follow.is_active() {
            p.notice.bad[follow.proof.difference.is_some()] {
                "This ensemble follows ZooKeeper, and accepts clients after " code { "zke take-over" } ". "
                "State: " strong { (follow.phase()) } ". "
                @if let Some(lag_ms) = follow.lag_ms() { "Lag: " (text::number(lag_ms)) " ms. " }
                "Proof: " (follow.proof) "."
            }
        }
        @if let Some(problem) = follow.problem() { p.notice.bad { (problem) "." } }
        @for warning in &follow.notes.warnings { p.notice.warn { "Before the take-over: " (warning.text) "." } }
    }
}

fn row(member: &Member) -> Markup {
    let (class, state) = member.health.class_and_label();
    let report = member.report.as_ref();
    html! {
        tr {
            th scope="row" title=(member.address) {
                strong { (member.name) }
                @if member.is_own { " " span.muted { "this member" } }
            }
            td { (member.role.name()) }
            td {
                span.badge.(class) { (state) }
                @if report.is_some_and(|known| known.low_on_space) { " " span.badge.warn { "disk or memory full" } }
            }
            td.number { (member.health.lag()) }
            td.number.mono { @if let Some(known) = report { (known.last_zxid) } @else { "–" } }
        }
    }
}

/// Draws the members at fixed positions on an ellipse, with lines from the leader.
fn diagram(members: &[Member]) -> Markup {
    let count = members.len() as f64;
    let radius = if members.len() == 1 { 0.0 } else { (count * 18.0).max(76.0) };
    let place = |at: usize| {
        let (sin, cos) = (TAU * at as f64 / count).sin_cos();
        ((-1.6 * radius * sin).round(), (-radius * cos).round())
    };
    let (half_width, top) = ((1.6 * radius + 70.0).max(190.0), -radius - 58.0);
    let height = place(members.len() / 2).1 + 58.0 - top;
    let leader = members.iter().position(|member| member.role == Role::Leader).map(place);
    let words = |member: &Member| format!("{}, {}", member.role.name(), member.health.class_and_label().1);
    let label: String =
        members.iter().map(|member| format!("{}: {}. ", member.name, words(member))).collect();
    html! {
        svg.picture role="img" aria-label={ "Members. " (label) }
            viewBox=(format!("{} {top} {} {height}", -half_width, 2.0 * half_width)) {
            @for (at, member) in members.iter().enumerate() {
                @if let (Some((x1, y1)), (x2, y2)) = (leader, place(at)) {
                    line class=(member.health.class_and_label().0) x1=(x1) y1=(y1) x2=(x2) y2=(y2) {}
                }
            }
            @for (at, member) in members.iter().enumerate() {
                @let (x, y) = place(at);
                g.(member.health.class_and_label().0).(member.role.name()) transform=(format!("translate({x} {y})")) {
                    circle r="29" {}
                    @if member.role == Role::Leader { path d="M-8-11l-2-10 6 4 4-6 4 6 6-4-2 10z" {} }
                    text.ordinal y=(if member.role == Role::Leader { 13 } else { 7 }) {
                        (member.name.rsplit_once(['.', '-']).map_or("1", |(_, ordinal)| ordinal))
                    }
                    text y=(if y < 0.0 { -40 } else { 49 }) { (words(member)) }
                }
            }
        }
    }
}
