//! Admits, holds or closes the connections of clients, as the member's serving state changes.
//!
//! Without a lease, a member answers nothing. Most stalls end within seconds, so it *holds* each connection until its
//! client needs the time to reach another member. If waiting cannot help, it closes all connections at once.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use zke_consensus::runtime::clock::Instant as _;
use zke_consensus::{AsyncRuntime, NotServing, Serving};

use super::Clients;
use crate::connection::Connection;

/// The shortest time without a quorum after which a member serves reads without one. An election takes much less.
const READ_ONLY_DELAY_MIN: Duration = Duration::from_secs(2);

impl<R: AsyncRuntime> Clients<R> {
    pub(super) async fn follow_serving(&self) {
        let serving = self.member.serving();
        let mut lost: Option<R::Instant> = None;
        // The deadlines stay while a member alternates between the two reasons for a hold.
        let mut held = None;
        loop {
            let now = serving.get();
            if matches!(now, Serving::No(NotServing::NoLease | NotServing::Lagging)) {
                lost.get_or_insert_with(R::Instant::now);
                self.hub.hold();
                held.get_or_insert_with(|| self.begin_holds());
            } else {
                self.hub.serve(now == Serving::Yes && !self.stop.is_cancelled());
                held = None;
            }
            if let Some(lost) = lost.take_if(|_| now == Serving::Yes) {
                self.stats
                    .unavailable_ms
                    .record(u64::try_from(lost.elapsed().as_millis()).unwrap_or(u64::MAX));
            }
            let act = async {
                futures::join!(self.close_when_due(held.as_mut()), self.offer_reads(now));
                pending().await
            };
            tokio::select! {
                biased;
                () = serving.until(|new| (new != now).then_some(())) => {}
                () = act => {}
            }
        }
    }

    /// Returns all connections that have a session, with their deadlines. The earliest one is the last.
    fn begin_holds(&self) -> Vec<Hold<R>> {
        let (now, timeouts, late_ms) =
            (R::Instant::now(), self.member.timeouts(), self.member.without_lease_ms());
        let hold = |connection: Arc<Connection>| {
            let (_, timeout_ms) = connection.activity().1.filter(|_| !connection.is_ending())?;
            let until =
                now + Duration::from_millis(timeouts.hold_ms(timeout_ms.unsigned_abs().into(), late_ms));
            Some(Hold { connection, until })
        };
        let mut held: Vec<Hold<R>> = self.hub.connections().into_iter().filter_map(hold).collect();
        held.sort_by_key(|hold| std::cmp::Reverse(hold.until));
        self.stats.holds.add(held.len() as u64);
        if let Some(first) = held.last() {
            tracing::info!(
                connections = held.len(),
                first_closed_in = ?first.until.saturating_duration_since(now),
                "holding the connections of clients without answers until this member serves again"
            );
        }
        held
    }

    async fn close_when_due(&self, held: Option<&mut Vec<Hold<R>>>) {
        let Some(held) = held else { return };
        while let Some(hold) = held.last() {
            tokio::select! {
                biased;
                () = self.stop.cancelled() => {}
                () = self.member.refused() => {}
                () = R::sleep_until(hold.until) => {}
            }
            hold.connection.on_serving_stopped();
            held.pop();
        }
    }

    /// Begins read-only mode if there is no quorum for a while, as in ZooKeeper.
    async fn offer_reads(&self, now: Serving) {
        // A member that lags or catches up has a quorum, so its clients can use another member.
        let lacks_quorum = matches!(now, Serving::No(NotServing::NoLease | NotServing::NoLeader));
        if !(self.options.read_only_mode && lacks_quorum) || self.member.is_following() {
            return;
        }
        let tick = Duration::from_millis(u64::try_from(self.options.tick_ms).unwrap_or_default());
        R::sleep(READ_ONLY_DELAY_MIN.max(tick)).await;
        if !self.stop.is_cancelled() {
            self.hub.serve_read_only();
        }
    }
}

/// The hold of one connection. Its outcome is counted when it is dropped, because a client can also give up by itself.
struct Hold<R: AsyncRuntime> {
    connection: Arc<Connection>,
    until: R::Instant,
}

impl<R: AsyncRuntime> Drop for Hold<R> {
    fn drop(&mut self) {
        self.connection.on_hold_ended();
    }
}
