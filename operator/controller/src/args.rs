//! The command line.

use std::net::SocketAddr;

use clap::{Parser, ValueEnum};
use tracing::{Dispatch, Level};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use zke_api::DefaultImage;

use crate::ensemble::build::network_policy::OperatorPods;
use crate::runtime::lease::LeaseTimes;

/// Runs ZkEnsembles on Kubernetes.
#[derive(Debug, Parser)]
#[command(version)]
pub struct Args {
    /// Watch this namespace only; repeat for more. All namespaces when absent.
    #[arg(long = "watch-namespace", env = "WATCH_NAMESPACES", value_delimiter = ',')]
    pub watch_namespaces: Vec<String>,

    /// Serve /metrics, /livez and /readyz at this address. 0.0.0.0 includes IPv6.
    #[arg(long, default_value = "0.0.0.0:8080")]
    pub http_address: SocketAddr,

    /// Name of this process among its replicas, and in events.
    #[arg(long, env = "POD_NAME", default_value = "zke-operator")]
    pub identity: String,

    #[command(flatten)]
    pub pods: OperatorPods,

    /// Image repository for new ensembles whose spec names none.
    #[arg(long, env = "SERVER_REPOSITORY", default_value_t = DefaultImage::default().repository)]
    server_repository: String,

    /// Pull secret for that repository, in the namespace of each ensemble; repeat for more.
    #[arg(long = "server-pull-secret", env = "SERVER_PULL_SECRETS", value_delimiter = ',')]
    server_pull_secrets: Vec<String>,

    /// Namespace of the Lease that decides which replica is active.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub lease_namespace: String,

    #[arg(long, default_value = "zke-operator")]
    pub lease_name: String,

    /// Time without a renewal of the Lease after which another replica may take over.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(3..=300))]
    pub lease_duration_seconds: u32,

    /// Time without a renewal of the Lease after which this process stops reconciling. Must be shorter than the lease
    /// duration.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(2..=299))]
    pub renew_deadline_seconds: u32,

    /// Time between attempts to renew the lease, or to take it over.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=60))]
    pub retry_period_seconds: u32,

    /// How many ensembles may restart healthy members at the same time. 0 for no limit.
    #[arg(long, default_value_t = 0)]
    pub max_concurrent_updates: usize,

    /// Also serve the ZookeeperCluster objects of pravega's operator.
    #[arg(long)]
    pub pravega: bool,

    #[arg(long, value_enum, default_value_t = LogFormat::Json)]
    pub log_format: LogFormat,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum LogFormat {
    Json,
    Text,
}

impl Args {
    pub fn default_image(&self) -> DefaultImage {
        DefaultImage {
            repository: self.server_repository.clone(),
            pull_secrets: self.server_pull_secrets.clone(),
        }
    }

    pub fn lease_times(&self) -> LeaseTimes {
        LeaseTimes::from_seconds(
            self.lease_duration_seconds,
            self.renew_deadline_seconds,
            self.retry_period_seconds,
        )
    }

    /// Logs to standard error. `RUST_LOG` is the filter, `info` by default.
    pub fn start_logging(&self) {
        let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
        self.logger(filter, std::io::stderr).init();
    }

    fn logger<W>(&self, filter: EnvFilter, writer: W) -> Dispatch
    where
        W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
    {
        let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer);
        // By default, a line that cannot be written causes a panic.
        let builder = builder.log_internal_errors(false);
        // These warnings contain the whole answer that cannot be parsed: megabytes, with the objects of other users.
        // The caller gets the error and logs it. The only other warnings there report the end of a watch.
        // The details about the configuration can quote a kubeconfig.
        let without_answers = filter_fn(|line| match line.target() {
            "kube_client::client" => *line.level() != Level::WARN,
            "kube_client::config" => *line.level() != Level::TRACE,
            _ => true,
        });
        match self.log_format {
            LogFormat::Json => Dispatch::new(builder.json().finish().with(without_answers)),
            LogFormat::Text => Dispatch::new(builder.finish().with(without_answers)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::io::Read;
    use std::sync::Arc;

    use axum::http::{Request, Response};
    use clap::CommandFactory;
    use k8s_openapi::api::core::v1::Pod;
    use kube::client::Body;
    use kube::{Api, Client};

    use super::*;
    use crate::error::Error;

    #[tokio::test]
    async fn an_answer_that_cannot_be_parsed_is_not_logged() {
        let (mut reader, writer) = std::io::pipe().unwrap();
        let logger = Args::parse_from(["zke-operator"]).logger(EnvFilter::new("info"), Arc::new(writer));
        let _default = tracing::dispatcher::set_default(&logger);
        let server = tower::service_fn(|_: Request<Body>| {
            let pod = r#"{"metadata":{"name":"sesame"},"spec":7}"#;
            std::future::ready(Ok::<_, Infallible>(Response::new(pod.to_owned())))
        });
        let pods: Api<Pod> = Api::default_namespaced(Client::new(server, "retail"));
        let error = Error::kubernetes("reading a pod")(pods.get("zk-0").await.unwrap_err());
        tracing::warn!(error = error.chain());

        let mut log = [0; 4096];
        let length = reader.read(&mut log).unwrap();
        let log = String::from_utf8_lossy(&log[..length]);
        assert!(log.contains("invalid type") && !log.contains("sesame"), "{log}");
    }

    #[test]
    fn the_command_line_is_consistent() {
        Args::command().debug_assert();
    }
}
