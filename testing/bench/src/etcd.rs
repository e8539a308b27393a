//! Sends the workloads `set`, `get` and `mixed` to etcd, as `Put` and serializable `Range`.
//!
//! The messages have only the fields of etcd's `rpc.proto` and `kv.proto` that these workloads need.

use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;
use zke_bench_results::Measurement;
use zke_wire::Request;

use crate::arguments::Arguments;
use crate::load::Load;
use crate::sessions::PATIENCE;
use crate::target::Target;
use crate::workload::{Pending, Workload};

pub async fn run(arguments: &Arguments) -> Result<Measurement> {
    let workload = Workload::new(arguments);
    let clients =
        timeout(PATIENCE, prepare(arguments, &workload)).await.context("making the keys took too long")??;
    // Each pending request is a stream of its connection.
    let streams = clients.into_iter().flat_map(|client| vec![client; arguments.window.get()]).collect();
    Load::measure(arguments, workload, streams, drive).await
}

/// Opens the connections, and writes the keys unless an earlier run has done so.
async fn prepare(arguments: &Arguments, workload: &Workload) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    for target in arguments.targets().into_iter().cycle().take(arguments.connections.get()) {
        clients.push(Client::connect(target).await?);
    }
    let Some(Request::Exists { path: last, .. }) = workload.last_node() else {
        bail!("there are no keys to make")
    };
    if clients[0].range(&last, Consistency::Linearizable).await?.is_none() {
        for keys in workload.nodes().collect::<Vec<_>>().chunks(crate::nodes::WINDOW) {
            try_join_all(keys.iter().map(|key| clients[0].send(key))).await?;
        }
    }
    // After such a read, the member has applied all keys.
    try_join_all(clients.iter().map(|client| client.range(&last, Consistency::Linearizable))).await?;
    Ok(clients)
}

async fn drive(load: &Load, number: usize, client: Client) -> Result<()> {
    let mut requests = load.requests(number);
    while let Some(due) = load.next_due(Instant::now()).await? {
        let (asked, request) = requests.next();
        let value = client.send(request).await?;
        if let Pending::Get { key } = asked {
            ensure!(
                value.is_some_and(|value| load.workload.is_data_of(key, &value)),
                "a value is wrong or missing"
            );
        }
        load.answered(asked, due, Instant::now());
    }
    Ok(())
}

#[derive(Clone)]
struct Client(Channel);

#[derive(PartialEq)]
enum Consistency {
    Linearizable,
    /// The member answers alone, as in ZooKeeper.
    Serializable,
}

impl Client {
    async fn connect(target: Target) -> Result<Client> {
        let endpoint = Endpoint::from_shared(format!("http://{}", target.address))?;
        let connector = tower::service_fn(move |_| {
            let target = target.clone();
            async move { target.connect(vec![b"h2".to_vec()]).await.map(TokioIo::new) }
        });
        Ok(Client(endpoint.connect_with_connector(connector).await?))
    }

    /// Sends the equivalent of a request of ZooKeeper. Returns the value of a read.
    async fn send(&self, request: &Request) -> Result<Option<Bytes>> {
        match request {
            Request::GetData { path, .. } => self.range(path, Consistency::Serializable).await,
            Request::SetData { path, data, .. } | Request::Create { path, data, .. } => {
                let put = Put { key: path.clone(), value: data.clone().unwrap_or_default() };
                self.call("/etcdserverpb.KV/Put", put).await.map(|()| None)
            }
            other => bail!("etcd has no equivalent of {other:?}"),
        }
    }

    async fn range(&self, key: &str, consistency: Consistency) -> Result<Option<Bytes>> {
        let range = Range { key: key.to_owned(), serializable: consistency == Consistency::Serializable };
        let mut found: Found = self.call("/etcdserverpb.KV/Range", range).await?;
        Ok(found.pairs.pop().map(|pair| pair.value))
    }

    async fn call<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: impl Message + 'static,
    ) -> Result<A> {
        let mut grpc = Grpc::new(self.0.clone());
        grpc.ready().await?;
        let reply = grpc.unary(
            tonic::Request::new(request),
            PathAndQuery::from_static(method),
            ProstCodec::default(),
        );
        Ok(reply.await.with_context(|| format!("{method} failed"))?.into_inner())
    }
}

#[derive(Message)]
struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Message)]
struct Range {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Message)]
struct Found {
    #[prost(message, repeated, tag = "2")]
    pairs: Vec<Pair>,
}

#[derive(Message)]
struct Pair {
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}
