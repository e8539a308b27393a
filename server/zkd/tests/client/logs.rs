//! The log of a healthy member.

use std::fs::{self, File};
use std::sync::Arc;

use futures::FutureExt;
use tempfile::TempDir;
use tracing::Level;
use zkd::config::Arguments;
use zke_front::hub::Hub;

use crate::client::ensemble;

/// The runtime has one thread, so Raft logs to the subscriber of this test.
#[tokio::test]
async fn a_cancelled_query_of_raft_logs_no_error() {
    let [data, logs] = [(); 2].map(|()| TempDir::new().unwrap());
    let log = logs.path().join("errors");
    let errors =
        tracing_subscriber::fmt().with_max_level(Level::ERROR).with_writer(File::create(&log).unwrap());
    let _logging = tracing::subscriber::set_default(errors.finish());
    let arguments = Arguments {
        config: None,
        data_dir: Some(data.path().into()),
        properties: Vec::new(),
        pod_name: None,
    };
    let config = zkd::config::load(&arguments).unwrap().config;
    let hub = Hub::new(Arc::default(), zkd::process::memory::accounts(config.client_options.limits));
    let member = ensemble::standalone(&config, Arc::new(hub)).await;

    // The first poll sends the query.
    assert!(member.members().now_or_never().is_none());
    // Raft answers in order.
    assert_eq!(member.members().await.len(), 1);
    assert_eq!(fs::read_to_string(log).unwrap(), "");
}
