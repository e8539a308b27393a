//! Sends the queued bytes of one connection to its client, in their order. This module never reads from the socket.

use bytes::BytesMut;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use zke_consensus::AsyncRuntime;
use zke_net::turn::end_turn;

use crate::clients::Clients;
use crate::connection::{Connection, Outbox};

/// Writes the queued bytes. Returns true when the connection ends and everything is written, or false if the peer
/// has closed the connection.
pub(super) async fn write<R: AsyncRuntime>(
    clients: &Clients<R>,
    connection: &Connection,
    mut to: impl AsyncWrite + Unpin + Send,
) -> bool {
    let mut out = BytesMut::new();
    loop {
        // Any byte would restart the client's timer. The last answers of a connection do no harm.
        while !clients.may_serve(connection) && !connection.is_ending() {
            connection.hold_output();
            Box::pin(wait_during_hold(clients, connection)).await;
        }
        match connection.take_outbox(&mut out, || clients.uptime()) {
            Outbox::Wait => connection.output().await,
            Outbox::Yield => end_turn().await,
            Outbox::End => return true,
            Outbox::Write => {
                if let Some(xids) = connection.long_xids.get() {
                    out = xids.lock().lengthen(&out);
                }
                let mut rest = &out[..];
                while !rest.is_empty() {
                    match to.write(rest).await {
                        Ok(0) | Err(_) => return false,
                        Ok(len) => rest = &rest[len..],
                    }
                    if !rest.is_empty() {
                        connection.record_partial_write(clients.uptime());
                    }
                }
                // TLS buffers the last bytes until it is flushed. TCP has nothing to flush.
                if to.flush().await.is_err() {
                    return false;
                }
                clients.stats.bytes_sent.add(out.len() as u64);
                out.clear();
            }
        }
    }
}

/// Waits until the lease is renewed, or the connection may have begun to end.
async fn wait_during_hold<R: AsyncRuntime>(clients: &Clients<R>, connection: &Connection) {
    tokio::select! {
        biased;
        () = clients.member.leased() => {}
        () = connection.output() => {}
    }
}
