//! Tests with a real TLS server and client on loopback, and new certificates for each test.

use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::{Extension, Router};
use tokio::net::TcpListener;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tower::ServiceExt as _;
use zke_test_ca::{Certified, for_uris};

use super::*;
use crate::certificate::issue_name;
use crate::incoming::tls_incoming;

pub(crate) const POD_0: &str = "zkensemble://default/quickstart/quickstart-0";
const POD_1: &str = "zkensemble://default/quickstart/quickstart-1";
pub(crate) const OPERATOR: &str = "zkensemble://default/quickstart/operator";

pub(crate) struct Ca(Certified);

struct Leaf {
    cert: String,
    key: String,
}

impl Ca {
    pub(crate) fn new() -> Self {
        Self(Certified::ca())
    }

    fn pem(&self) -> Vec<u8> {
        self.0.pem().into_bytes()
    }

    fn leaf(&self, uris: &[&str]) -> Leaf {
        let leaf = self.0.issue(for_uris(uris));
        Leaf { cert: leaf.pem(), key: leaf.key_pem() }
    }

    pub(crate) fn identity(&self, uri: &str) -> ClientIdentity {
        let leaf = self.leaf(&[uri]);
        ClientIdentity::load(&self.pem(), leaf.cert.as_bytes(), leaf.key.as_bytes()).unwrap()
    }

    pub(crate) fn server(&self, uris: &[&str]) -> Arc<ServerConfig> {
        let leaf = self.leaf(uris);
        server_config(&self.pem(), leaf.cert.as_bytes(), leaf.key.as_bytes()).unwrap()
    }
}

/// Answers each call with its number and the caller's identity.
fn echo_identity() -> Routes {
    let calls = Arc::new(AtomicU64::new(1));
    let echo = async move |Extension(peer): Extension<PeerInfo>| {
        [("echo", format!("{} {}", calls.fetch_add(1, Ordering::Relaxed), peer.uri.unwrap()))]
    };
    Router::new().fallback(echo).into()
}

async fn serve(config: Arc<ServerConfig>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = tls_incoming(listener, move || Ok(config.clone()), None, None, None);
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_routes(echo_identity())
            .serve_with_incoming(ReceiverStream::new(incoming)),
    );
    address
}

pub(crate) async fn serve_as(ca: &Ca, uris: &[&str]) -> String {
    serve(ca.server(uris)).await
}

/// Sends one call, and returns the answer of [`echo_identity`].
pub(crate) async fn ask(channel: Channel) -> Result<String, tonic::transport::Error> {
    let response = channel.oneshot(http::Request::new(tonic::body::Body::empty())).await?;
    Ok(response.headers()["echo"].to_str().unwrap().to_owned())
}

fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        text += &format!(": {next}");
        cause = next.source();
    }
    text
}

#[tokio::test]
async fn both_sides_get_the_identity_of_the_other() {
    let ca = Ca::new();
    let address = serve_as(&ca, &[POD_0]).await;
    let channel = connect(&address, POD_0, &ca.identity(OPERATOR)).await.unwrap();
    for calls in 1..=2 {
        assert_eq!(ask(channel.clone()).await.unwrap(), format!("{calls} {OPERATOR}"));
    }
}

#[tokio::test]
async fn a_client_refuses_another_pod_of_the_same_ensemble() {
    let ca = Ca::new();
    let address = serve_as(&ca, &[POD_1]).await;
    let error = connect(&address, POD_0, &ca.identity(OPERATOR)).await.unwrap_err();
    let text = chain(&error);
    assert!(text.contains(POD_0) && text.contains(&format!("found {POD_1}")), "{text}");
}

#[tokio::test]
async fn a_certificate_with_two_identities_is_refused() {
    let ca = Ca::new();
    let address = serve_as(&ca, &[POD_0, POD_1]).await;
    let error = connect(&address, POD_0, &ca.identity(OPERATOR)).await.unwrap_err();
    assert!(chain(&error).contains("no single zkensemble:// identity"));
}

#[tokio::test]
async fn a_client_refuses_a_certificate_of_an_earlier_issue() {
    let ca = Ca::new();
    let address = serve_as(&ca, &[POD_0, &issue_name(3)]).await;
    connect(&address, POD_0, &ca.identity(OPERATOR).expecting_issue(3)).await.unwrap();
    let error = connect(&address, POD_0, &ca.identity(OPERATOR).expecting_issue(4)).await.unwrap_err();
    assert!(chain(&error).contains("issue number 3, but at least 4 is required"), "{}", chain(&error));
    let without = serve_as(&ca, &[POD_0]).await;
    connect(&without, POD_0, &ca.identity(OPERATOR).expecting_issue(1)).await.unwrap_err();
}

#[tokio::test]
async fn a_server_of_another_ca_is_refused() {
    let (ours, theirs) = (Ca::new(), Ca::new());
    let address = serve_as(&theirs, &[POD_0]).await;
    let error = connect(&address, POD_0, &ours.identity(OPERATOR)).await.unwrap_err();
    // Both CAs have the same name, so only the signature distinguishes them.
    assert!(chain(&error).contains("BadSignature"), "{}", chain(&error));
}

#[tokio::test]
async fn a_caller_of_another_ca_gets_no_answer() {
    let (ours, theirs) = (Ca::new(), Ca::new());
    let address = serve_as(&ours, &[POD_0]).await;
    // The caller trusts our CA but has a certificate of another one.
    let leaf = theirs.leaf(&[OPERATOR]);
    let identity = ClientIdentity::load(&ours.pem(), leaf.cert.as_bytes(), leaf.key.as_bytes()).unwrap();
    // In TLS 1.3, the caller sees the refusal only after its own handshake is complete.
    if let Ok(channel) = connect(&address, POD_0, &identity).await {
        ask(channel).await.unwrap_err();
    }
}

#[test]
fn a_key_of_another_certificate_is_refused_at_load() {
    let ca = Ca::new();
    let (one, other) = (ca.leaf(&[POD_0]), ca.leaf(&[POD_0]));
    assert!(ClientIdentity::load(&ca.pem(), one.cert.as_bytes(), other.key.as_bytes()).is_err());
    assert!(server_config(&ca.pem(), one.cert.as_bytes(), other.key.as_bytes()).is_err());
    assert!(matches!(
        ClientIdentity::load(b"", one.cert.as_bytes(), one.key.as_bytes()),
        Err(TlsError::Pem { what: "the CA", source: PemError::NoCertificate })
    ));
}
