//! Finds local sessions that only read. They appear in no transaction, so the servers are asked for their numbers.

use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use zke_consensus::MemberHandle;

use super::probes::{Probes, value};

/// The pause between two counts, as short as that of a monitoring system.
const PAUSE: Duration = Duration::from_secs(5);
/// The pause while no server answers. A port for TLS logs an error for each attempt.
const UNANSWERED_PAUSE: Duration = Duration::from_secs(300);
/// The number of counts in a row that must show more connections than sessions. A health check has no session either.
const SURPLUS_COUNTS: u32 = 8;
const SURPLUS_PAUSE: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Evidence {
    #[default]
    None,
    /// There are more connections than global sessions.
    Surplus,
    /// A server reports local sessions in its answer to `mntr`.
    Reported,
}

/// The latest result. The thread that counts ends after a drop.
#[derive(Default)]
pub(super) struct LocalSessions(Arc<Mutex<Evidence>>);

impl LocalSessions {
    pub fn watch(probes: Probes, member: MemberHandle) -> Result<Self> {
        let found = Self::default();
        let result = Arc::downgrade(&found.0);
        thread::Builder::new()
            .name("follow-sessions".to_owned())
            .spawn(move || count(&probes, &member, &result))?;
        Ok(found)
    }

    pub fn evidence(&self) -> Evidence {
        *self.0.lock()
    }
}

fn count(probes: &Probes, member: &MemberHandle, result: &Weak<Mutex<Evidence>>) {
    let numbers = |word, name| {
        let all =
            probes.each(|server| value(&probes.ask(server, word).ok()?, name)?.trim().parse::<usize>().ok());
        all.into_iter().flatten()
    };
    let mut surplus_counts = 0;
    while let Some(result) = result.upgrade() {
        // Each number includes the connection that has requested it.
        let connections =
            numbers("srvr", "Connections: ").map(|all| all.saturating_sub(1)).reduce(usize::saturating_add);
        let has_surplus = connections > Some(member.state().read().session_count());
        surplus_counts = if has_surplus { SURPLUS_COUNTS.min(surplus_counts + 1) } else { 0 };
        let (evidence, pause) = match connections.and_then(|_| numbers("mntr", "zk_local_sessions\t").max()) {
            _ if connections.is_none() => (Evidence::None, UNANSWERED_PAUSE),
            Some(1..) => (Evidence::Reported, PAUSE),
            None if surplus_counts == SURPLUS_COUNTS => (Evidence::Surplus, PAUSE),
            None if has_surplus => (Evidence::None, SURPLUS_PAUSE),
            _ => (Evidence::None, PAUSE),
        };
        *result.lock() = evidence;
        drop(result);
        thread::sleep(pause);
    }
}
