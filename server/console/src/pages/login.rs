//! Login with a ZooKeeper identity, and logout.

use std::time::Instant;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use maud::html;
use serde::Deserialize;
use zke_front::known::Switch;
use zke_front::login::{Login, Scheme};
use zke_front::secret::Secret;

use crate::layout::{Page, respond};
use crate::problem::Problem;
use crate::visit::{Visit, decode};

/// The size limit for user and password together. They stay in memory, and are hashed for each page.
const CREDENTIALS_MAX_BYTES: usize = 2 << 10;
const COOKIE_RULES: &str = "Path=/console; HttpOnly; SameSite=Strict";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    scheme: String,
    user: String,
    password: String,
    /// The page to open afterwards.
    next: String,
}

pub fn show(visit: &Visit) -> Result<Page, Problem> {
    form(visit, &visit.query()?, None)
}

pub async fn log_in(visit: Visit, body: Bytes) -> Response {
    let response = visit.in_turn(move |visit| {
        let fields: Fields = decode(&body)?;
        Ok(match check(visit, &fields) {
            Ok(login) => begin(visit, login, &fields.next),
            Err(problem) => respond(visit, form(visit, &fields, Some(&problem))),
        })
    });
    response.await.unwrap_or_else(|problem| respond(&visit, Err(problem)))
}

pub async fn log_out(visit: Visit) -> Response {
    end(&visit);
    let cookie = format!("{}=; Max-Age=0; {COOKIE_RULES}", visit.cookie_name);
    ([("set-cookie", cookie)], Redirect::to("/console")).into_response()
}

fn check(visit: &Visit, fields: &Fields) -> Result<Login, Problem> {
    let failed = |reason: &str| Problem::LoginFailed(reason.to_owned());
    visit.expect_passwords()?;
    let scheme = Scheme::ALL.into_iter().find(|scheme| scheme.name() == fields.scheme);
    let scheme = scheme.ok_or_else(|| failed("the scheme must be digest or sasl"))?;
    if fields.user.is_empty() || fields.user.len() + fields.password.len() > CREDENTIALS_MAX_BYTES {
        return Err(failed("the user is empty, or user and password are too long"));
    }
    let login = Login { scheme, user: fields.user.clone(), password: Secret::new(&fields.password) };
    let clients = &visit.console.clients;
    let reason = match login.identities(visit.peer.ip(), clients) {
        Ok(identities) if visit.admits(&identities) => return Ok(login),
        Ok(_) => format!(
            "the user is unknown, or must authenticate by {}",
            clients.options.required_schemes.join(" or ")
        ),
        Err(error) => error.to_string(),
    };
    clients.stats.auth_failures.add(1);
    Err(failed(&reason))
}

fn begin(visit: &Visit, login: Login, next: &str) -> Response {
    end(visit);
    let token: u128 = rand::random();
    visit.console.logins.lock().add(token, login, Instant::now());
    let is_own = next.starts_with("/console") && next.bytes().all(|byte| byte.is_ascii_graphic());
    let cookie = format!("{}={token:032x}; {COOKIE_RULES}", visit.cookie_name);
    ([("set-cookie", cookie)], Redirect::to(if is_own { next } else { "/console" })).into_response()
}

fn end(visit: &Visit) {
    if let Some(token) = visit.token {
        visit.console.logins.lock().remove(token);
    }
}

fn form(visit: &Visit, fields: &Fields, problem: Option<&Problem>) -> Result<Page, Problem> {
    visit.expect_passwords()?;
    let (mut schemes, known) = (Scheme::ALL.to_vec(), visit.console.clients.known());
    schemes.retain(|scheme| match scheme {
        Scheme::Digest => known.digest == Switch::On,
        Scheme::Sasl => known.sasl_users.is_some(),
    });
    let chosen = schemes.iter().find(|scheme| scheme.name() == fields.scheme).or(schemes.first());
    let chosen =
        chosen.ok_or_else(|| Problem::LoginFailed("neither digest nor SASL is enabled".to_owned()))?;
    let body = html! {
        form.card.narrow.stack method="post" action="/console/login" {
            h1 { "Log in" }
            @if let Some(problem) = problem { (problem.alert()) }
            p.muted { "Use a ZooKeeper identity. You then see what its ACLs allow." }
            input type="hidden" name="next" value=(fields.next);
            label { "User" input name="user" value=(fields.user) autocomplete="username" required autofocus; }
            label { "Password" input type="password" name="password" autocomplete="current-password"; }
            fieldset.row {
                legend { "Scheme" }
                @for scheme in &schemes {
                    label.choice {
                        input type="radio" name="scheme" value=(scheme.name()) checked[scheme == chosen];
                        (scheme.name())
                    }
                }
            }
            button.primary { "Log in" }
            @if schemes.contains(&Scheme::Digest) {
                p.muted { "As in ZooKeeper, digest may accept a wrong password. Such a login matches no ACL." }
            }
        }
    };
    Ok(Page { status: problem.map_or(StatusCode::OK, Problem::status), ..Page::new("Log in", body) })
}
