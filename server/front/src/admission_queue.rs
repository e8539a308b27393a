//! Lets clients wait for a moment if they connect while this member does not serve.
//!
//! After an election all members serve again within some 200 ms. A client that is refused meanwhile tries the next
//! server, and some libraries (the one for Go) give up after one round. A client whose handshake has got no
//! answer when the serving lease ends waits here again.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use zke_consensus::AsyncRuntime;

use crate::connection::Connection;
use crate::connection::client_origin::ClientOrigin;
use crate::hub::Hub;

/// The longest time that a client may wait for admission. An election after a crash of the leader takes half as long.
/// The clients' own timeout for each server is longer.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// The number of clients that may wait: as many as connect at once when a member has failed. More would only fill the
/// memory.
const WAITING_MAX: usize = 4_096;

pub struct AdmissionQueue(Semaphore);

impl Default for AdmissionQueue {
    fn default() -> Self {
        Self(Semaphore::new(WAITING_MAX))
    }
}

impl AdmissionQueue {
    /// Returns the number of clients that wait now.
    pub fn waiting(&self) -> usize {
        WAITING_MAX - self.0.available_permits()
    }

    /// Admits a client, now or within [`WAIT_MAX`]. Returns `None` if it has to try another server, or if
    /// `disconnected` completes while it waits. See [`Hub::admit`].
    pub async fn admit<R: AsyncRuntime>(
        &self,
        hub: &Hub,
        stop: &CancellationToken,
        client_origin: &ClientOrigin,
        may_read_only: bool,
        disconnected: impl Future<Output = ()>,
    ) -> Option<Arc<Connection>> {
        let admit = || hub.admit(client_origin, may_read_only);
        if let Some(connection) = admit() {
            return Some(connection);
        }
        let _place = self.0.try_acquire().ok()?;
        let (mut deadline, mut disconnected) = (pin!(R::sleep(WAIT_MAX)), pin!(disconnected));
        loop {
            let mut opened = pin!(hub.opened());
            // Register for the notification before the check, so that no change is missed.
            opened.as_mut().enable();
            if let Some(connection) = admit() {
                return Some(connection);
            }
            tokio::select! {
                biased;
                // A late attach would take the session from the client's next connection.
                () = &mut disconnected => return None,
                () = opened => {}
                () = &mut deadline => return None,
                () = stop.cancelled() => return None,
            }
        }
    }
}
