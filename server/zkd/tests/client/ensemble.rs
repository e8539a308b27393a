//! The one-member ensemble of the server under test: real consensus, on a real disk.

use std::sync::Arc;
use std::time::Duration;

use zkd::config::Config;
use zke_consensus::runtime::clock::SystemClock;
use zke_consensus::transport::grpc::{GrpcTransport, Security, SharedTransport};
use zke_consensus::{Drivers, InitialServer, MemberHandle, Options, PeerNode, Setup};
use zke_front::hub::Hub;
use zke_storage::RealDisk;
use zke_tree::EnsembleId;

/// The size of a log segment: small, because every test has its own log.
const SEGMENT_BYTES: u64 = 1 << 20;

/// Starts a member on a blank disk, as the only one of its ensemble.
pub async fn standalone(config: &Config, hub: Arc<Hub>) -> MemberHandle {
    let session_timeout_ms_min = u64::try_from(config.client_options.session_timeout.min_ms).unwrap();
    let disk = RealDisk::open(&config.data_dir).unwrap();
    let setup = Setup {
        log_disk: disk.clone(),
        disk,
        segment_bytes_max: SEGMENT_BYTES,
        name: "server.1".to_owned(),
        joins_by_itself: false,
        fresh_member_id: 1,
        fresh_key: None,
        options: Options {
            session_timeout_ms_min,
            container_check_interval_ms: u64::try_from(config.container_check_interval_ms).unwrap(),
            serve_at_once: true,
            settings: zkd::config::replicated(config),
            ..Options::default()
        },
        drivers: Drivers::Threads,
        swap: None,
        transport: Arc::new(SharedTransport(GrpcTransport::new(Security::Plain))),
        clock: Arc::new(SystemClock),
        memory: Arc::new(|| None),
        observer: hub,
    };
    let ensemble = MemberHandle::start(setup).await.unwrap();
    let node = PeerNode { name: "server.1".to_owned(), address: "127.0.0.1:2888".to_owned() };
    let alone = [InitialServer { node, votes: true }];
    ensemble.first_start(EnsembleId([7; 16]), &alone, Duration::ZERO, |_| async { None }).await.unwrap();
    ensemble
}
