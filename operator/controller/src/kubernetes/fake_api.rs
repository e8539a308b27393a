//! An API server for tests. It has one object on each page of a list, and refuses a list without a limit. Writes are
//! answered like reads, and change nothing.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use axum::http::{Method, Request, Response, Uri};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

/// Returns a client that reads `answers`: an object or an array for the last segment of each path. Watches are silent.
pub fn client(answers: Value) -> Client {
    recording_client(answers).0
}

/// The method and the body of each write.
pub type Writes = Arc<Mutex<Vec<(Method, Value)>>>;

/// Returns a [`client`] and its writes.
pub fn recording_client(answers: Value) -> (Client, Writes) {
    let writes = Writes::default();
    let recorded = writes.clone();
    let server = tower::service_fn(move |request: Request<Body>| {
        let is_watch = parameter(request.uri(), "watch").is_some();
        let (code, body) = answer(&answers, request.uri());
        let (method, recorded) = (request.method().clone(), recorded.clone());
        async move {
            if is_watch {
                std::future::pending::<()>().await;
            }
            if method != Method::GET {
                let written = request.into_body().collect_bytes().await.unwrap();
                recorded.lock().unwrap().push((method, serde_json::from_slice(&written).unwrap_or_default()));
            }
            Ok::<_, Infallible>(Response::builder().status(code).body(body.to_string()).unwrap())
        }
    });
    (Client::new(server, "retail"), writes)
}

fn answer(answers: &Value, uri: &Uri) -> (u16, Value) {
    let refusal =
        |code: u16, reason: &str| (code, json!({"status": "Failure", "code": code, "reason": reason}));
    match &answers[uri.path().rsplit('/').next().unwrap()] {
        Value::Null => refusal(404, "NotFound"),
        Value::Array(_) if parameter(uri, "limit").is_none() => refusal(400, "ListWithoutLimit"),
        Value::Array(all) => {
            let place: usize = parameter(uri, "continue").map_or(0, |token| token.parse().unwrap());
            let next = if place + 1 < all.len() { (place + 1).to_string() } else { String::new() };
            let items: Vec<_> = all.get(place).into_iter().collect();
            let metadata = json!({"resourceVersion": "1", "continue": next});
            (200, json!({"apiVersion": "v1", "kind": "List", "metadata": metadata, "items": items}))
        }
        object => (200, object.clone()),
    }
}

fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    uri.query()?.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}
