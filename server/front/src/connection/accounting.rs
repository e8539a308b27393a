//! Charges a connection to its account, and reports how it uses the pools that a slow client can hold.

use std::sync::Arc;
use std::time::Duration;

use super::{CloseStage, Connection, Watches};
use crate::admission::eviction::Usage;
use crate::admission::limits::Resource;
use crate::admission::pool::Share;

/// The direction of long messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Receiving,
    Sending,
}

impl Direction {
    pub fn resource(self) -> Resource {
        match self {
            Self::Receiving => Resource::PartialRequests,
            Self::Sending => Resource::Replies,
        }
    }
}

/// The progress of messages in one direction. All times are uptimes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Transfer {
    /// Since when the next message has waited for room.
    pub waiting_since: Option<Duration>,
    /// Since when bytes have been on their way without interruption.
    pub since: Option<Duration>,
    /// When the client last made progress with them.
    pub progress_at: Option<Duration>,
}

impl Connection {
    /// Moves the connection, with what it holds, to the account of its first verified user. Call this after each login.
    pub(crate) fn choose_account(&self, watches: &Watches) {
        let mut inner = self.inner.lock();
        if self.user_account.get().is_some() || inner.ending == CloseStage::Cut {
            return;
        }
        let Some(user) = inner.identities.verified_user().cloned() else { return };
        let account = self.user_account.get_or_init(|| inner.account.of_user(user));
        inner.requests.move_to(account.share(Resource::Requests));
        inner.replies.move_to(account.share(Resource::Replies));
        watches.lock().set_budget(self.id, Arc::clone(account) as _);
        inner.account = Arc::clone(account);
    }

    /// Returns what the connection's account has of a pool.
    pub fn share(&self, resource: Resource) -> Arc<Share> {
        Arc::clone(self.inner.lock().account.share(resource))
    }

    /// Returns the memory of its requests and replies.
    pub(crate) fn held_bytes(&self) -> usize {
        let inner = self.inner.lock();
        inner.requests.bytes()
            + inner.replies.bytes()
            + inner.receiving.as_ref().map_or(0, |request| request.0)
    }

    /// Records the reserved bytes and the progress of a long request, or that there is none.
    pub(crate) fn set_receiving(&self, request: Option<(usize, Transfer)>) {
        self.inner.lock().receiving = request.map(Box::new);
    }

    pub(crate) fn usage(&self, direction: Direction, now: Duration) -> Usage {
        let inner = self.inner.lock();
        let (bytes, transfer) = match (direction, inner.receiving.as_deref()) {
            (Direction::Sending, _) => (inner.replies.bytes(), inner.sending),
            (Direction::Receiving, None) => Default::default(),
            // The request is complete and waits. The client causes that only if it does not read its replies.
            (Direction::Receiving, Some((bytes, _))) if inner.trace.has_unanswered => {
                (*bytes, Transfer { waiting_since: None, ..inner.sending })
            }
            (Direction::Receiving, Some(request)) => *request,
        };
        let elapsed = |since: Option<Duration>| now.saturating_sub(since.unwrap_or(now));
        Usage {
            account: Arc::as_ptr(&inner.account).addr(),
            bytes,
            waiting: elapsed(transfer.waiting_since),
            transferring: elapsed(transfer.since),
            stalled: elapsed(transfer.progress_at),
        }
    }
}
