//! Reports a second running server with the `myid` of a member.
//!
//! Such a server gets no entries, so it keeps probing the servers of its file. This module only logs.

use std::collections::BTreeMap;

use openraft::AsyncRuntime;
use zke_tree::Origin;

use super::Leadership;
use crate::transport::peer::Hello;

/// The time for which a process must probe while another one has the member's link, in milliseconds. The link of a
/// failed machine stays open for up to five seconds.
const OVERLAP_MS: u64 = 6_000;

/// The last process that has probed under each member's name, and since when. The time is `None` after the report.
#[derive(Debug, Default)]
pub(super) struct Namesakes(BTreeMap<String, (Origin, Option<u64>)>);

impl Namesakes {
    /// Records a probe. Returns true once for each process, when it has probed for long enough.
    fn is_due(&mut self, name: &str, caller: Origin, now_ms: u64) -> bool {
        if let Some((_, since_ms)) = self.0.get_mut(name).filter(|(seen, _)| *seen == caller) {
            return since_ms.take_if(|since_ms| now_ms >= *since_ms + OVERLAP_MS).is_some();
        }
        self.0.insert(name.to_owned(), (caller, Some(now_ms)));
        false
    }
}

impl<R: AsyncRuntime> Leadership<R> {
    /// Logs an error if this member leads, and the sender of a probe has the name of another running process.
    pub(crate) fn report_namesake(&self, probe: &Hello) {
        let membership = self.core.membership();
        let Some((id, node)) = membership.nodes().find(|(_, node)| node.name == probe.from_name) else {
            return;
        };
        let caller = Origin { member: probe.from, incarnation: probe.from_incarnation };
        let is_due = self.state.lock().as_mut().is_some_and(|state| {
            state.links.keys().any(|linked| linked.member.0 == *id && *linked != caller)
                && state.namesakes.is_due(&node.name, caller, self.core.clock.boot_ms())
        });
        if is_due {
            tracing::error!(
                "two running servers have the same myid: {node} is the member, and another one has the disk {}. Stop \
                 the other one, or give it its own myid and a new data directory",
                caller.member
            );
        }
    }
}
