//! Serves simulated clients with the daemon's own code, over streams in memory.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use futures::{SinkExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng};
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};
use tokio_util::sync::PollSender;
use zke_consensus::AsyncRuntime;
use zke_consensus::transport::peer::FrameStream;
use zke_front::admission::limits::Limits;
use zke_front::auth::Random;
use zke_front::connection::client_origin::ClientOrigin;
use zke_front::options::{Options, SessionTimeoutBounds};
use zke_front::socket::{self, handshake};
use zke_sim_runtime::SimRuntime;
use zke_wire::keeper::Dialect;
use zke_wire::{ConnectRequest, FirstBytes, FrameDecoder};

use crate::world::Process;

/// Serves one connection until it is closed. Clients with even and odd numbers have different accounts.
pub async fn serve(process: Process, client: usize, stream: FrameStream) {
    let clients = &*process.clients;
    let FrameStream { outgoing, mut incoming } = stream;
    let chunks = stream::poll_fn(move |context| incoming.poll_recv(context));
    let mut from = StreamReader::new(chunks.map(Ok::<_, io::Error>));
    let closed = |_| io::Error::from(io::ErrorKind::BrokenPipe);
    let to = SinkWriter::new(CopyToBytes::new(PollSender::new(outgoing).sink_map_err(closed)));
    let mut buffer = BytesMut::new();
    let first = handshake::first_bytes(&mut from, &mut buffer);
    let first = SimRuntime::timeout(clients.options.sessionless_timeout, first).await;
    let Ok(Some(FirstBytes::Frame(frame))) = first else { return };
    let Ok(request) = ConnectRequest::decode(frame) else { return };
    let guest = ClientOrigin::plain(([127, 0, 0, 1 + (client % 2) as u8], 1).into(), clients.relay.clone());
    socket::serve(clients, guest, request, buffer, from, to).await;
}

/// The daemon's defaults, with ZooKeeper's ratio between the smallest and the largest session
/// timeout.
pub fn options(session_timeout_ms_min: u64) -> Options {
    let min_ms = i32::try_from(session_timeout_ms_min).expect("some seconds");
    Options {
        tick_ms: min_ms / 2,
        session_timeout: SessionTimeoutBounds { min_ms, max_ms: min_ms * 10 },
        outstanding_max: None,
        connection_throttle: None,
        sessionless_timeout: Duration::from_secs(10),
        ttl_nodes: true,
        ephemeral_nodes: true,
        read_only_mode: false,
        dialect: Dialect::ZooKeeper,
        max_message_len: FrameDecoder::DEFAULT_MAX_LEN,
        limits: Limits::default(),
        required_schemes: Vec::new(),
        sasl: None,
    }
}

/// The source of session ids and passwords for one process.
pub fn random(seed: u64) -> Random {
    let random = Mutex::new(StdRng::seed_from_u64(seed));
    Box::new(move |bytes| random.lock().fill_bytes(bytes))
}
