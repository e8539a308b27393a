//! Collects what this member knows about one session, for the console and for `zke`. The result never contains a
//! password or its digest. The caller decides who may see it.

use std::sync::Arc;

pub use zke_admin::insight::{ConnectionDetails, SessionDetails, Watch};
use zke_tree::WatchKind;
use zke_wire::SessionId;

use crate::clients::Clients;
use crate::connection::Connection;
use crate::hub::Hub;

/// The maximum number of watches to copy. Writes wait during the copy, which takes less than a millisecond.
const WATCHES_MAX: usize = 20_000;
/// The maximum total length of their paths. One path can be a megabyte long.
const WATCHES_MAX_BYTES: usize = 4 << 20;

/// Returns `None` if the session does not exist.
pub fn of(Clients { member, hub, .. }: &Clients, id: SessionId) -> Option<SessionDetails> {
    let state = member.state().read();
    let timeout_ms = state.session(id)?.timeout_ms.unsigned_abs().into();
    // The state limits the number and total size of a session's ephemeral nodes.
    let mut ephemerals: Vec<String> = state.ephemerals_of(id).collect();
    drop(state);
    ephemerals.sort_unstable();
    let connection = hub.connections().into_iter().rfind(|connection| connection.session() == id);
    Some(SessionDetails {
        session: id.to_string(),
        timeout_ms,
        last_member: hub
            .endings
            .last_member(id)
            .and_then(|last| Some(member.status().members.remove(&last)?.name)),
        ephemerals: ephemerals.len() as u64,
        ephemeral_paths: Some(ephemerals),
        handle: None,
        connection: connection.map(|connection| of_connection(hub, &connection)),
    })
}

fn of_connection(hub: &Hub, connection: &Connection) -> ConnectionDetails {
    let (table, mut bytes) = (hub.watches.lock(), 0);
    let count = table.count_of(connection.id());
    let watches = table.of_watcher(connection.id()).take(WATCHES_MAX).take_while(|(path, _)| {
        bytes += path.len();
        bytes <= WATCHES_MAX_BYTES
    });
    let mut watches: Vec<_> = watches.map(|(path, kind)| (Arc::clone(path), kind_name(kind))).collect();
    drop(table);
    watches.sort_unstable();
    let watches =
        watches.into_iter().map(|(path, kind)| Watch { path: path.to_string(), kind: kind.to_owned() });
    let (activity, _) = connection.activity();
    ConnectionDetails {
        client: connection.peer().to_string(),
        tls: connection.is_encrypted(),
        users: Some(connection.users()),
        connected_ms: activity.established_ms,
        requests: connection.received.get(),
        queued: connection.outstanding() as u64,
        max_latency_ms: activity.max_latency_ms,
        watches: count as u64,
        watched: Some(watches.collect()),
    }
}

fn kind_name(kind: WatchKind) -> &'static str {
    match kind {
        WatchKind::Data | WatchKind::Any => "data",
        WatchKind::Children => "children",
        WatchKind::Persistent => "persistent",
        WatchKind::PersistentRecursive => "persistent, recursive",
    }
}
