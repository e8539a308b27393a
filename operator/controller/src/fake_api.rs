//! An API server for tests of reads. It has one object on each page of a list, and refuses a list without a limit.

use std::convert::Infallible;

use axum::http::{Request, Response, Uri};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

/// Returns a client that reads `answers`: an object or an array for the last segment of each path. Watches are silent.
pub fn client(answers: Value) -> Client {
    let server = tower::service_fn(move |request: Request<Body>| {
        let is_watch = parameter(request.uri(), "watch").is_some();
        let (code, body) = answer(&answers, request.uri());
        async move {
            if is_watch {
                std::future::pending::<()>().await;
            }
            Ok::<_, Infallible>(Response::builder().status(code).body(body.to_string()).unwrap())
        }
    });
    Client::new(server, "retail")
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
