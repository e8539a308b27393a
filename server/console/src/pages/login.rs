//! Login with a ZooKeeper identity, and logout.

use std::time::Instant;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use maud::html;
use serde::Deserialize;
use zke_front::auth::config::Switch;
use zke_front::auth::secret::Secret;
use zke_front::login::{Login, LoginError, Scheme};
use zke_front::telemetry::refusal_log::Reason;

use crate::context::{RequestContext, SMALL_FORM_BYTES, decode};
use crate::layout::{Page, respond};
use crate::problem::Problem;

/// The size limit for user and password together. They stay in memory, and are hashed for each page.
const CREDENTIALS_MAX_BYTES: usize = 2 << 10;
const COOKIE_RULES: &str = "Path=/console; HttpOnly; SameSite=Strict";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    scheme: String,
    user: String,
    password: String,
    /// The page to open after the login.
    next: String,
}

pub fn show(context: &RequestContext) -> Result<Page, Problem> {
    form(context, &context.query()?, None)
}

pub async fn log_in(mut context: RequestContext, body: Body) -> Response {
    let body = context.read_form(body, SMALL_FORM_BYTES).await;
    let response = context.run_queued(move |context| {
        let fields: Fields = decode(&body?)?;
        Ok(match check(context, &fields) {
            Ok((login, account)) => begin(context, login, account, &fields.next),
            Err(problem) => respond(context, form(context, &fields, Some(&problem))),
        })
    });
    response.await.unwrap_or_else(|problem| respond(&context, Err(problem)))
}

pub async fn log_out(context: RequestContext) -> Response {
    end(&context);
    // The cookie stays without a valid token, so that a form in another tab is known to have lost its login.
    let cookie = format!("{}=0; {COOKIE_RULES}", context.cookie_name);
    ([("set-cookie", cookie)], Redirect::to("/console")).into_response()
}

/// Returns the login, and its user if the server knows the password.
fn check(context: &RequestContext, fields: &Fields) -> Result<(Login, Option<String>), Problem> {
    let failed = |reason: &str| Problem::LoginFailed(reason.to_owned());
    context.expect_passwords()?;
    let scheme = Scheme::ALL.into_iter().find(|scheme| scheme.name() == fields.scheme);
    let scheme = scheme.ok_or_else(|| failed("the scheme must be digest or sasl"))?;
    if fields.user.is_empty() || fields.user.len() + fields.password.len() > CREDENTIALS_MAX_BYTES {
        return Err(failed("the user is empty, or user and password are too long"));
    }
    let login = Login { scheme, user: fields.user.clone(), password: Secret::new(&fields.password) };
    let clients = &context.console.clients;
    let (reason, logged) = match login.identities(context.peer.ip(), clients) {
        Ok(identities) if context.admits(&identities) => {
            return Ok((login, identities.is_verified().then(|| fields.user.clone())));
        }
        Ok(_) => {
            let schemes = clients.options.required_schemes.join(" or ");
            (format!("the user is unknown, or must authenticate by {schemes}"), Reason::Anonymous)
        }
        Err(LoginError::Auth(error)) => (error.to_string(), Reason::Credentials(error)),
        Err(LoginError::Sasl(error)) => (error.to_string(), Reason::Sasl(error)),
    };
    clients.refusal_log.log(Some(context.peer.ip()), &logged);
    clients.stats.auth_failures.add(1);
    Err(failed(&reason))
}

fn begin(context: &RequestContext, login: Login, account: Option<String>, next: &str) -> Response {
    end(context);
    let token: u128 = rand::random();
    context.console.logins.lock().add(token, login, account, Instant::now());
    let is_own = next.starts_with("/console") && next.bytes().all(|byte| byte.is_ascii_graphic());
    let cookie = format!("{}={token:032x}; {COOKIE_RULES}", context.cookie_name);
    ([("set-cookie", cookie)], Redirect::to(if is_own { next } else { "/console" })).into_response()
}

fn end(context: &RequestContext) {
    if let Some(token) = context.token {
        context.console.logins.lock().remove(token);
    }
}

fn form(context: &RequestContext, fields: &Fields, problem: Option<&Problem>) -> Result<Page, Problem> {
    context.expect_passwords()?;
    let (mut schemes, auth_config) = (Scheme::ALL.to_vec(), context.console.clients.auth_config());
    schemes.retain(|scheme| match scheme {
        Scheme::Digest => auth_config.digest == Switch::On,
        Scheme::Sasl => auth_config.sasl_users.is_some(),
    });
    // An account can use either scheme. For a user of a JAAS file, `digest` would succeed, and match no ACL.
    let has_jaas_users = auth_config.accounts.is_none()
        && auth_config.sasl_users.as_ref().is_some_and(|users| !users.is_empty());
    if has_jaas_users {
        schemes.reverse();
    }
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
            @if has_jaas_users && schemes.contains(&Scheme::Digest) {
                p.muted { "Choose sasl for a user of the JAAS file, and digest for a digest ACL or the superDigest." }
            }
            @if schemes.contains(&Scheme::Digest) {
                p.muted { "As in ZooKeeper, digest may accept a wrong password. Such a login matches no ACL." }
            }
        }
    };
    Ok(Page { status: problem.map_or(StatusCode::OK, Problem::status), ..Page::new("Log in", body) })
}
