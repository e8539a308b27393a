//! A program: a list of client actions, each in one session.
//!
//! A program depends only on its seed and a root path, so a seed and the numbers of its steps
//! identify any part of it. This module generates and sends nothing.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zke_wire::{OpCode, Request};

/// Steps in order, with their numbers in the complete program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    pub seed: u64,
    /// All nodes are below this path, or below the same path under `/zookeeper/quota`.
    pub root: String,
    /// The number of members on each side.
    pub members: usize,
    pub steps: Vec<(usize, Step)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The client that executes the step, counted from 0.
    pub client: usize,
    /// Whether the step is sent together with the client's previous step, without waiting for its reply.
    pub joined: bool,
    pub action: Action,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Creates a session, unless the client has one.
    Connect { timeout_ms: i32, read_only: Option<bool> },
    /// Sends a request. A zxid in it is relative to the start of the program.
    Ask(Request),
    /// Sends a frame with a header and an arbitrary body.
    Malformed { op: i32, body: Bytes },
    /// Sends bytes that are not a valid frame.
    Bytes(Bytes),
    /// Closes the connection without closing the session.
    Disconnect,
    /// Reconnects the session. An existing connection stays open.
    Reconnect { timeout_ms: i32, as_who: Credentials },
    /// Stays disconnected until the session has expired.
    Expire,
}

/// The credentials of a client that reconnects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Credentials {
    Itself,
    /// The client sends a wrong password.
    Impostor,
    /// The client sends a zxid that no server has reached yet.
    FromTheFuture,
}

impl Program {
    /// The program with only these steps.
    pub fn only(&self, numbers: &BTreeSet<usize>) -> Program {
        let steps = self.steps.iter().filter(|(number, _)| numbers.contains(number)).cloned().collect();
        Program { seed: self.seed, root: self.root.clone(), members: self.members, steps }
    }

    pub fn clients(&self) -> usize {
        self.steps.iter().map(|(_, step)| step.client + 1).max().unwrap_or_default()
    }

    /// The member to which a client connects in the step with this number.
    pub fn member(&self, number: usize, client: usize) -> usize {
        // A session that will expire stays on one member. In ZooKeeper, a late report from the previous member would
        // restore the session's previous timeout.
        let expires =
            self.steps.iter().any(|(_, step)| step.client == client && step.action == Action::Expire);
        let number = if expires { 0 } else { number as u64 };
        StdRng::seed_from_u64(self.seed.rotate_left(32) ^ number).random_range(0..self.members)
    }

    /// Groups of steps that are sent together.
    pub fn batches(&self) -> impl Iterator<Item = &[(usize, Step)]> {
        self.steps.chunk_by(|(_, first), (_, second)| {
            second.joined && first.client == second.client && first.action.may_be_joined()
        })
    }
}

impl Action {
    /// Whether a server closes the connection after this action in every case.
    pub fn hangs_up(&self) -> bool {
        match self {
            Self::Ask(Request::Check { .. }) => true,
            Self::Malformed { op, .. } => OpCode::from_i32(*op).is_none_or(|op| op == OpCode::Check),
            _ => false,
        }
    }

    /// Whether a server may close the connection after this action, or answer it before earlier
    /// requests.
    pub fn may_hang_up(&self) -> bool {
        self.hangs_up()
            || matches!(self, Self::Ask(Request::Close | Request::Auth { .. } | Request::Sasl { .. }))
    }

    /// Whether another request may be sent right after this one.
    pub fn may_be_joined(&self) -> bool {
        matches!(self, Self::Ask(_)) && !self.may_hang_up()
    }

    /// Whether this action may delete ephemeral nodes, all at one zxid and in any order.
    pub fn ends_a_session(&self) -> bool {
        matches!(self, Self::Expire | Self::Ask(Request::Close))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = if self.joined { "+" } else { " " };
        write!(f, "{joined}client {}: ", self.client)?;
        match &self.action {
            Action::Ask(request) => write!(f, "{request:?}"),
            other => write!(f, "{other:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_move_between_all_members() {
        let mut moves = BTreeSet::new();
        for program in (1..30).map(|seed| crate::generate::program(seed, "/root", 3)) {
            for (number, step) in &program.steps {
                if step.client == 0 && matches!(step.action, Action::Reconnect { .. }) {
                    moves.insert((program.member(0, 0), program.member(*number, 0)));
                }
            }
        }
        assert_eq!(moves.len(), 9, "{moves:?}");
    }

    #[test]
    fn steps_are_joined_only_if_the_result_does_not_depend_on_timing() {
        let ask = |client, joined, request| Step { client, joined, action: Action::Ask(request) };
        let steps = [
            ask(0, true, Request::Ping),
            ask(0, true, Request::WhoAmI),
            ask(1, true, Request::Ping),
            ask(1, true, Request::Close),
            ask(1, true, Request::Ping),
            ask(1, false, Request::Ping),
        ];
        let program = Program {
            seed: 0,
            root: String::new(),
            members: 1,
            steps: steps.into_iter().enumerate().collect(),
        };
        let numbers = |program: &Program| -> Vec<Vec<usize>> {
            program.batches().map(|batch| batch.iter().map(|(number, _)| *number).collect()).collect()
        };
        assert_eq!(numbers(&program), [vec![0, 1], vec![2, 3], vec![4], vec![5]]);
        assert_eq!(numbers(&program.only(&BTreeSet::from([1, 4]))), [[1], [4]]);
    }
}
