//! The addresses of all pages.

mod change;
mod children;
mod ensemble;
mod login;
mod node;
mod search;
mod session;
mod sessions;

use std::sync::Arc;

use axum::Router;
use axum::routing::{MethodRouter, get, post};

use crate::Console;
use crate::context::RequestContext;
use crate::layout::{Page, respond};
use crate::problem::Problem;
use change::Change;

type Route = MethodRouter<Arc<Console>>;

pub fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/console", get(ensemble::show))
        .route("/console/", get(ensemble::show))
        .route("/console/tree", page(node::show))
        .route("/console/tree/download", get(node::download))
        .route("/console/tree/create", Change::Create.route())
        .route("/console/tree/edit", Change::Data.route())
        .route("/console/tree/acl", Change::Acl.route())
        .route("/console/tree/delete", Change::Delete.route())
        .route("/console/go", get(search::go))
        .route("/console/search", page(search::show))
        .route("/console/sessions", page(sessions::show))
        .route("/console/sessions/one", page(session::show))
        .route("/console/login", page(login::show).post(login::log_in))
        .route("/console/logout", post(login::log_out))
        .route("/console/style.css", asset("text/css", include_str!("../assets/style.css")))
        .route("/console/script.js", asset("text/javascript", include_str!("../assets/script.js")))
        .route("/console/icon.svg", asset("image/svg+xml", include_str!("../assets/icon.svg")))
        .route("/console/{*other}", page(|_| Err(Problem::NoPage)))
}

fn page(render: impl Fn(&RequestContext) -> Result<Page, Problem> + Copy + Send + Sync + 'static) -> Route {
    get(move |context: RequestContext| async move { respond(&context, context.run_queued(render).await) })
}

fn asset(media_type: &'static str, content: &'static str) -> Route {
    get(([("content-type", media_type)], content))
}
