//! The state that the queries of `zke` share.

use std::time::Duration;

use parking_lot::Mutex;
use zke_admin::insight::{Load, Peer};
use zke_front::clients::Clients;
use zke_front::clients::end_session::EndError;
use zke_wire::SessionId;

use crate::daemon::recent::Recent;

/// The time for which callers share one measurement. Sharing bounds the work that a flood of queries causes.
const SHARED_FOR: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Insight {
    pub(crate) peers: Recent<Vec<Peer>>,
    pub(crate) load: Recent<Load>,
    pub(crate) load_with_lists: Recent<Load>,
    /// The ticket for the next request to close connections, and how many were closed so far.
    pub(crate) closing: Mutex<(u32, u64)>,
    /// The random number that hides a session id in its handle.
    handle_mask: u64,
}

impl Default for Insight {
    fn default() -> Self {
        Self {
            peers: Recent::new(SHARED_FOR),
            load: Recent::new(SHARED_FOR),
            load_with_lists: Recent::new(SHARED_FOR),
            closing: Mutex::new((ticket(), 0)),
            handle_mask: rand::random(),
        }
    }
}

impl Insight {
    pub fn close_ticket(&self) -> u32 {
        self.closing.lock().0
    }

    pub fn handle_of(&self, session: u64) -> String {
        format!("{:x}", session ^ self.handle_mask)
    }

    /// Ends the session with this handle. The ticket changes, so that the operator does not repeat the request.
    pub async fn end_session(&self, clients: &Clients, handle: &str) -> Result<(), EndError> {
        let ended = match u64::from_str_radix(handle, 16) {
            Ok(handle) => {
                clients.end_session(SessionId((handle ^ self.handle_mask).cast_signed()), None).await
            }
            Err(_) => Err(EndError::NoSession),
        };
        self.closing.lock().0 = ticket();
        ended
    }

    /// Closes up to `count` connections, and returns their number. Returns `None` if the ticket is not the current one.
    pub fn close_connections(&self, clients: &Clients, expect_ticket: u32, count: usize) -> Option<usize> {
        let mut closing = self.closing.lock();
        let closed = (closing.0 == expect_ticket).then(|| clients.close_to_rebalance(count))?;
        *closing = (ticket(), closing.1 + closed as u64);
        tracing::info!(closed, "closed connections to balance the load, as requested through the admin API");
        Some(closed)
    }
}

/// Returns a random ticket, so that a request meant for an earlier process has no effect.
fn ticket() -> u32 {
    rand::random_range(1..=u32::MAX)
}
