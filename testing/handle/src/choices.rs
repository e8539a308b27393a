//! The random decisions of a client: what it sends, and when. The same seed gives the same decisions.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use zke_check::event::Op;

use crate::requests;

/// The session timeouts that clients request. The smallest one is the minimum that members grant.
pub const TIMEOUTS_MS: std::ops::Range<i32> = 2_000..5_000;

/// The behaviour of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Habit {
    Everything,
    /// Like `Everything`, with Keeper's writes.
    Keeper,
    /// Sends only reads, and `sync` on some connections.
    Looks,
}

pub struct Choices {
    pub random: StdRng,
    pub habit: Habit,
    /// Whether a client that only reads also sends `sync` on this connection.
    syncs: bool,
}

impl Choices {
    /// The decisions of one client in the run with this seed.
    pub fn new(seed: u64, client: usize, habit: Habit) -> Choices {
        let random = StdRng::seed_from_u64(seed.wrapping_mul(1_000) + client as u64);
        Choices { random, habit, syncs: false }
    }

    /// Call this at the start of each connection.
    pub fn begin_connection(&mut self) {
        self.syncs = self.random.random_bool(0.5);
    }

    /// The next request. `tag` makes its data unique.
    pub fn op(&mut self, tag: &str) -> Op {
        match self.habit {
            Habit::Keeper if self.random.random_bool(0.3) => {
                requests::random_keeper_op(&mut self.random, tag)
            }
            Habit::Everything | Habit::Keeper => requests::random_op(&mut self.random, tag),
            Habit::Looks => requests::random_read(&mut self.random, self.syncs),
        }
    }

    /// The time until the next request: usually very short, sometimes longer. If `may_expire`, it is, in rare cases,
    /// longer than the session timeout.
    pub fn pause(&mut self, may_expire: bool) -> Duration {
        let ms = match self.random.random_range(0..1_000) {
            0..4 if may_expire => self.random.random_range(1_000..9_000),
            4..300 => 0,
            _ => self.random.random_range(1..80),
        };
        Duration::from_millis(ms)
    }
}
