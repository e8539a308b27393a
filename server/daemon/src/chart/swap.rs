//! Decides when a pod that waits for a swap lets the update pass on to the next ZooKeeper.

use std::time::{Duration, Instant};

use futures::future::join_all;
use tokio::time::sleep;
use zke_consensus::{MemberHandle, PeerNode};

use crate::config::Server;
use crate::zookeeper::neighbours::{elects, is_down};

/// Clients may be waiting.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time until every cache has the address of a new pod: 30 s after its record has changed. A lookup would not show
/// that, because each node can have its own cache.
const DNS_CACHE: Duration = Duration::from_secs(33);

/// What runs in the place of another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    ZooKeeper,
    WaitingZkd,
    Down,
    Unknown,
}

/// Returns true as soon as the next ZooKeeper may be replaced, and false if this disk does not wait for that.
pub(super) async fn may_continue(member: &MemberHandle, own: &Server, listed: &[Server]) -> bool {
    let begun = Instant::now();
    while let Some(swap) = member.swap().filter(|swap| swap.is_undecided()) {
        let mut searches = Vec::new();
        for server in listed.iter().filter(|server| *server != own) {
            searches.push(find(member, own, server));
        }
        let found = join_all(searches).await;
        // The later pods find each other through the first one, so it waits for DNS while ZooKeeper serves.
        let can_be_found =
            found.contains(&Found::WaitingZkd) || own.peer.host.is_loopback() || begun.elapsed() >= DNS_CACHE;
        if is_safe(&found, swap.is_prepared() && can_be_found) {
            return true;
        }
        sleep(CHECK_INTERVAL).await;
    }
    false
}

/// Whether the swap can finish, or ZooKeeper has lost its quorum anyway.
fn is_safe(others: &[Found], is_prepared: bool) -> bool {
    let count = |kinds: &[Found]| others.iter().filter(|found| kinds.contains(found)).count();
    let may_serve = 2 * count(&[Found::ZooKeeper, Found::Unknown]) > others.len() + 1;
    others.contains(&Found::ZooKeeper)
        && (!may_serve || is_prepared && count(&[Found::Down, Found::Unknown]) == 0)
}

async fn find(member: &MemberHandle, own: &Server, server: &Server) -> Found {
    let node = PeerNode::of(server);
    tokio::select! {
        true = elects(server) => Found::ZooKeeper,
        Some(false) = member.has_ensemble(&node) => Found::WaitingZkd,
        else => if is_down(server, &own.peer.host).await { Found::Down } else { Found::Unknown },
    }
}

#[cfg(test)]
mod tests {
    use super::Found::*;
    use super::*;

    #[test]
    fn a_serving_zookeeper_loses_another_server_only_if_the_swap_can_finish() {
        for (others, with_files, without) in [
            (&[ZooKeeper, ZooKeeper][..], true, false),
            (&[ZooKeeper, WaitingZkd], true, true),
            (&[ZooKeeper, Down], true, true),
            (&[ZooKeeper, Unknown], false, false),
            (&[Unknown, Unknown], false, false),
            (&[ZooKeeper, ZooKeeper, ZooKeeper, Down], false, false),
        ] {
            assert_eq!(
                [true, false].map(|files| is_safe(others, files)),
                [with_files, without],
                "{others:?}"
            );
        }
    }
}
