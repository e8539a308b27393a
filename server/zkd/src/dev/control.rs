//! The HTTP requests that cause faults. They run one at a time, and to their end even if the caller disconnects.
//!
//! No web page can send one: browsers do not let a script set a header that begins with `Sec-`, not even for its own
//! origin, which DNS rebinding could point here.

use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::ConnectInfo;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use zke_admin::insight::HTTP_HEADER;
use zke_wire::SessionId;

use super::ensemble::{Ensemble, FaultError, MemberFault, SessionFault};
use super::marks::DURATION_MAX;

const ROUTES: &str = "there is no such request: use GET /members, or POST with /sessions/ID/expire, \
    /sessions/ID/disconnect?ms=N, /sessions/ID/reconnect, /sessions/ID/lose-reply, /members/ID/kill or \
    /members/ID/restart";

enum Order {
    Members,
    Member(String, MemberFault),
    Session(SessionId, SessionFault),
}

type Refusal = (StatusCode, String);
type Orders = mpsc::Sender<(Order, oneshot::Sender<Result<Value, FaultError>>)>;

/// Serves as long as it is polled. `listen` is the address of the socket.
pub(super) async fn serve(socket: TcpListener, listen: IpAddr, ensemble: &mut Ensemble<'_>) {
    // Further requests wait in their connections, whose number is limited.
    let (orders, mut ordered): (Orders, _) = mpsc::channel(1);
    // The body is read, because closing a socket with unread bytes can discard the answer.
    let handler = move |ConnectInfo(peer): ConnectInfo<SocketAddr>, request: Parts, _: Bytes| async move {
        let (status, body) = match answer(&orders, listen, peer.ip(), request).await {
            Ok(body) => (StatusCode::OK, body),
            Err((status, error)) => (status, json!({ "error": error })),
        };
        (status, [(CONTENT_TYPE, "application/json")], format!("{body}\n"))
    };
    let work = async {
        while let Some((order, done)) = ordered.recv().await {
            // The caller may have disconnected.
            let _ = done.send(match order {
                Order::Members => Ok(ensemble.describe_members().await),
                Order::Member(name, fault) => ensemble.disturb_member(&name, fault).await,
                Order::Session(session, fault) => ensemble.disturb_session(session, fault).await,
            });
        }
    };
    tokio::join!(zke_net::http::serve(socket, Router::new().fallback(handler), pending()), work);
}

async fn answer(orders: &Orders, listen: IpAddr, peer: IpAddr, request: Parts) -> Result<Value, Refusal> {
    if !request.headers.contains_key(HTTP_HEADER) {
        let text = "add the header Sec-Zke: 1, which shows that no web page has sent this request";
        return Err((StatusCode::FORBIDDEN, text.to_owned()));
    }
    if listen.is_loopback() && !zke_console::is_local_request(peer, &request.headers) {
        let text =
            "the request names another host or origin, or came through a proxy: use the printed address";
        return Err((StatusCode::FORBIDDEN, text.to_owned()));
    }
    let (order, (done, result)) = (parse(&request)?, oneshot::channel());
    let stopping = || (StatusCode::SERVICE_UNAVAILABLE, "zkd dev is stopping".to_owned());
    orders.send((order, done)).await.map_err(|_| stopping())?;
    result.await.map_err(|_| stopping())?.map_err(|error| match error {
        FaultError::NoSession(_) | FaultError::NoMember(_) => (StatusCode::NOT_FOUND, error.to_string()),
        _ => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    })
}

fn parse(Parts { method, uri, .. }: &Parts) -> Result<Order, Refusal> {
    let mut query = uri.query().filter(|query| !query.is_empty());
    let order = match uri.path().trim_matches('/').split('/').collect::<Vec<_>>()[..] {
        ["members"] => Order::Members,
        ["members", name, "kill"] => Order::Member(name.to_owned(), MemberFault::Kill),
        ["members", name, "restart"] => Order::Member(name.to_owned(), MemberFault::Restart),
        ["sessions", id, "expire"] => Order::Session(session(id)?, SessionFault::Expire),
        ["sessions", id, "reconnect"] => Order::Session(session(id)?, SessionFault::Reconnect),
        ["sessions", id, "lose-reply"] => Order::Session(session(id)?, SessionFault::LoseReply),
        ["sessions", id, "disconnect"] => {
            Order::Session(session(id)?, SessionFault::Disconnect(duration(query.take())?))
        }
        _ => return Err((StatusCode::NOT_FOUND, ROUTES.to_owned())),
    };
    let expected = if matches!(order, Order::Members) { Method::GET } else { Method::POST };
    if *method != expected {
        return Err((StatusCode::METHOD_NOT_ALLOWED, format!("this request needs {expected}, not {method}")));
    }
    match query {
        Some(query) => {
            Err((StatusCode::BAD_REQUEST, format!("this request has no parameters: remove ?{query}")))
        }
        None => Ok(order),
    }
}

fn session(text: &str) -> Result<SessionId, Refusal> {
    let id = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).map(u64::cast_signed),
        None => text.parse(),
    };
    id.map(SessionId).map_err(|_| {
        (
            StatusCode::BAD_REQUEST,
            format!("{text} is not a session id: write it in decimal, or in hex after 0x"),
        )
    })
}

fn duration(query: Option<&str>) -> Result<Duration, Refusal> {
    let ms = query.and_then(|query| query.strip_prefix("ms=")?.parse().ok());
    ms.map(Duration::from_millis).filter(|duration| *duration <= DURATION_MAX).ok_or_else(|| {
        let max_ms = DURATION_MAX.as_millis();
        (StatusCode::BAD_REQUEST, format!("the time is missing or invalid: add ?ms=N, from 0 to {max_ms}"))
    })
}
