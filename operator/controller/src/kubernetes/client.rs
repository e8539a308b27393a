//! The connections to the API server. Each call has a deadline and is made once.
//!
//! The client library would repeat a refused call for minutes. Here, each new attempt begins with a new observation,
//! because a decision from before a slow call may be wrong after it.

use std::time::Duration;

use axum::body::Bytes;
use axum::http::Response;
use http_body_util::BodyExt;
use kube::client::{ClientBuilder, DynBody};
use kube::{Client, Config};
use tower::BoxError;
use tower::util::{MapErrLayer, MapResponseLayer};
use zke_api::client_error::without_secrets;
use zke_net::file_name::shown;

use crate::kubernetes::oversized::Filter;

/// The time limit for calls. A webhook has ten seconds by default; after that, the API server reports which one did not
/// answer. The limit is longer, so that this report arrives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for silent watches. The API server ends each watch after 290 seconds, so a connection that is silent
/// for longer is broken.
const WATCH_TIMEOUT: Duration = Duration::from_secs(330);

#[derive(Clone)]
pub struct Clients {
    /// The client for single reads and writes.
    pub calls: Client,
    /// The client for watches, which are silent while nothing changes.
    pub watches: Client,
}

impl Clients {
    /// Creates both clients.
    ///
    /// # Errors
    /// If the certificates or credentials in `config` cannot be used.
    pub fn new(config: Config) -> kube::Result<Self> {
        Ok(Self { calls: client(config.clone(), ANSWER_TIMEOUT)?, watches: client(config, WATCH_TIMEOUT)? })
    }
}

fn client(mut config: Config, answer_timeout: Duration) -> kube::Result<Client> {
    config.default_retry = false;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(answer_timeout);
    // The deadline counts from the request, not from the last use of the connection.
    config.reset_reader_on_write = true;
    let without_oversized = MapResponseLayer::new(|answer: Response<Box<DynBody>>| {
        let mut filter = Filter::default();
        answer.map(|body| body.map_frame(move |frame| frame.map_data(|part| Bytes::from(filter.pass(&part)))))
    });
    // A credential plugin runs again during a call if its token has expired.
    let redacting =
        MapErrLayer::new(|error: BoxError| without_secrets(&*error, shown).map_or(error, BoxError::from));
    Ok(ClientBuilder::try_from(config)?.with_layer(&without_oversized).with_layer(&redacting).build())
}

/// Removes the credentials from an error about the client's configuration.
pub fn redacted(error: impl std::error::Error + Send + Sync + 'static) -> anyhow::Error {
    without_secrets(&error, shown).map_or_else(|| error.into(), anyhow::Error::msg)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec};
    use kube::Api;
    use kube::api::ListParams;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use zke_api::ZkEnsemble;

    use super::*;
    use crate::error::{Error, Kind};
    use crate::pod::overlay;

    /// Calls a server that gives this answer to every request, or none. Returns the error and the number of requests.
    async fn call(answer: &'static str) -> (Error, usize) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let asked = Arc::new(AtomicUsize::new(0));
        let counter = asked.clone();
        let server = tokio::spawn(async move {
            let mut open = Vec::new();
            while let Ok((mut connection, _)) = listener.accept().await {
                let mut request = [0; 4096];
                let _ = connection.read(&mut request).await;
                counter.fetch_add(1, Ordering::SeqCst);
                let _ = connection.write_all(answer.as_bytes()).await;
                open.push(connection);
            }
        });
        let client = client(Config::new(url), Duration::from_millis(200)).unwrap();
        let pods: Api<Pod> = Api::namespaced(client, "retail");
        let error =
            tokio::time::timeout(Duration::from_secs(10), pods.get("zk-0")).await.unwrap().unwrap_err();
        // On a busy machine, the call can time out before the server has read it.
        let counted = async {
            while asked.load(Ordering::SeqCst) == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), counted).await.unwrap();
        server.abort();
        (Error::kubernetes("reading a pod")(error), asked.load(Ordering::SeqCst))
    }

    #[tokio::test]
    async fn a_call_is_not_retried_and_times_out_without_an_answer() {
        let (silent, asked) = call("").await;
        assert_eq!((silent.kind(), asked), (Kind::Temporary, 1), "{}", silent.chain());
        let busy = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n";
        let (refused, asked) = call(busy).await;
        assert_eq!((refused.kind(), asked), (Kind::Temporary, 1), "{}", refused.chain());
    }

    #[tokio::test]
    async fn deep_or_large_fields_of_one_object_do_not_fail_a_list() {
        let deep = format!("{}0{}", r#"{"a":"#.repeat(130), "}".repeat(130));
        let large = format!(r#"{{"a":"{}"}}"#, "a".repeat(70_000));
        let items = [deep, large, "{}".to_owned()].map(|value| {
            let metadata = format!(r#"{{"name":"shop","managedFields":[{{"fieldsV1":{value}}}]}}"#);
            let spec = format!(r#"{{"replicas":3,"storage":{{"size":"5Gi"}},"podTemplate":{value}}}"#);
            format!(r#"{{"metadata":{metadata},"spec":{spec}}}"#)
        });
        let list = format!(r#"{{"apiVersion":"v1","kind":"List","items":[{}]}}"#, items.join(","));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let router = axum::Router::new().fallback(move || std::future::ready(list.clone()));
        let server = tokio::spawn(zke_net::http::serve(listener, router, std::future::pending()));
        let ensembles: Api<ZkEnsemble> = Api::all(client(Config::new(url), ANSWER_TIMEOUT).unwrap());
        let listed = ensembles.list(&ListParams::default()).await.unwrap().items;
        server.abort();

        let has_managers: Vec<_> = listed.iter().map(|it| it.metadata.managed_fields.is_some()).collect();
        assert_eq!(has_managers, [false, false, true]);
        for ensemble in &listed[..2] {
            let template = ensemble.spec.pod_template.as_ref().unwrap();
            let said = overlay::apply(&PodTemplateSpec::default(), template).unwrap_err().to_string();
            assert!(said.contains("more than 64 KiB or 64 levels"), "{said}");
        }
    }
}
