//! Members for tests. They are reached in memory, because the admin port has a fixed number. They accept every change,
//! and ignore it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::ready;
use std::io;

use axum::http::{HeaderMap, HeaderValue, Uri};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use prost::Message;
use tonic::transport::{Channel, Server};
use zke_admin::v1::LeaderStatusResponse;
use zke_net::tls::ClientIdentity;

thread_local! {
    /// The answers of the members in this thread's test, by the URI in their certificates.
    pub static ANSWERS: RefCell<BTreeMap<String, LeaderStatusResponse>> = RefCell::default();
}

pub async fn connect(_address: &str, uri: &str, _identity: &ClientIdentity) -> io::Result<Channel> {
    let view = ANSWERS.with_borrow(|all| all.get(uri).cloned()).ok_or(io::ErrorKind::ConnectionRefused)?;
    let routes = axum::Router::new().fallback(move |call: Uri, _request: axum::body::Bytes| {
        let message = match call.path().rsplit('/').next() {
            Some("Status") => view.status.as_ref().unwrap().encode_to_vec(),
            Some("LeaderStatus") => view.encode_to_vec(),
            _ => Vec::new(),
        };
        let frame = [vec![0], (message.len() as u32).to_be_bytes().to_vec(), message].concat();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from(0));
        let body = axum::body::Body::from(frame).with_trailers(ready(Some(Ok(trailers))));
        ready(([("content-type", "application/grpc")], axum::body::Body::new(body)))
    });
    let dial = tower::service_fn(move |_: Uri| {
        let (near, far) = tokio::io::duplex(4096);
        let incoming = futures::stream::iter([io::Result::Ok(far)]);
        tokio::spawn(Server::builder().add_routes(routes.clone().into()).serve_with_incoming(incoming));
        ready(io::Result::Ok(TokioIo::new(near)))
    });
    Ok(Channel::from_static("http://member").connect_with_connector_lazy(dial))
}
