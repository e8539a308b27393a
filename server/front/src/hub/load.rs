//! Measures the load of all connections, including those that end during the measurement.

use std::sync::Arc;

use zke_admin::usage::Usage;
use zke_net::turn::end_turn;

use super::Hub;
use crate::connection::Connection;
use crate::telemetry::load::Sums;

/// The number of watches whose paths are examined, besides one of each connection. Of more, a sample is taken, because
/// writes wait during the copy.
const SAMPLED_WATCHES: usize = 20_000;
/// The number of connections that are summed before other tasks get the thread.
const CONNECTIONS_PER_TURN: usize = 256;

impl Hub {
    /// Sums the load until `period` completes. Only one call may run at a time.
    pub async fn measure_load<T>(&self, period: impl Future<Output = T>) -> (T, Sums) {
        for connection in self.connections() {
            connection.take_usage();
        }
        let (result, mut sums) = self.stats.load.measure(period).await;
        let open: Vec<_> = self.connections().into_iter().map(|one| (one.take_usage(), one)).collect();
        let step = self.watches.lock().watches().div_ceil(SAMPLED_WATCHES).max(1);
        for some in open.chunks(CONNECTIONS_PER_TURN) {
            for (usage, connection) in some {
                let usage = Usage { watches: self.add_watches(connection, step, &mut sums), ..*usage };
                sums.add_client(connection.peer(), connection.session(), &connection.user(), usage);
            }
            end_turn().await;
        }
        (result, sums)
    }

    pub(super) fn add_load_of_ended(&self, connection: &Connection) {
        if self.stats.load.is_measuring() {
            let (session, user, usage) = (connection.session(), connection.user(), connection.take_usage());
            self.stats.load.record(|sums| sums.add_client(connection.peer(), session, &user, usage));
        }
    }

    /// Adds the watches of a connection to their subtrees, and returns their number. One path stands for `step` watches.
    fn add_watches(&self, connection: &Connection, step: usize, sums: &mut Sums) -> u64 {
        let (id, table) = (connection.id(), self.watches.lock());
        let count = table.count_of(id);
        let sample: Vec<_> = table.of_watcher(id).step_by(step).map(|(path, _)| Arc::clone(path)).collect();
        drop(table);
        for (place, path) in sample.iter().enumerate() {
            let watches = step.min(count - place * step) as u64;
            sums.add_path(path, id.0, Usage { watches, ..Usage::default() });
        }
        count as u64
    }
}
