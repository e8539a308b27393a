//! Moves the ports of this server when `reconfig` changes its line in `/zookeeper/config`.
//!
//! Only changes after the server has begun to serve have an effect. At the start, the file has priority, because it may
//! have been edited after the last `reconfig`. No connection is closed, and a server without a plain-text port never
//! opens one.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use zke_consensus::transport::grpc::Security;
use zke_consensus::{MemberHandle, Serving};
use zke_tree::{Configuration, LogIndex};

use crate::config::{BindRetry, Listen, ServerId};
use crate::daemon::Daemon;
use crate::ports::peer_port;

/// Minimum interval between two reads of the configuration, however many entries are applied.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Applies changes of the `server.N` line of `my_id`, as long as it is polled. `peers` is the peer address from the
/// file. That port stays open, because the files of the other servers name it.
pub(crate) async fn follow(daemon: Arc<Daemon>, my_id: ServerId, peers: Listen, security: Security) {
    let member = &daemon.clients.member;
    member.serving().until(|serving| (serving == Serving::Yes).then_some(())).await;
    let mut seen = LogIndex(0);
    let mut known = None;
    let mut second_port = JoinSet::new();
    loop {
        let configuration = next_configuration(member, &mut seen).await;
        if let Some(line) = configuration.servers().find(|server| server.id == my_id)
            && let Some(before) = known.replace(line.clone())
        {
            let open = daemon.client_address.borrow().clone();
            if let Some(address) = moved(open.as_ref(), before.clients.as_ref(), line.clients.as_ref()) {
                tracing::warn!(%address, "reconfig has moved the port for clients: update this server's zoo.cfg too");
                daemon.client_address.send_replace(Some(address));
            }
            if line.peer.port != before.peer.port {
                second_port.shutdown().await;
                if line.peer.port != peers.port {
                    let address = Listen { port: line.peer.port, ..peers.clone() };
                    second_port.spawn(serve_members(address, security.clone(), member.clone()));
                }
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the configuration at an entry after `seen`, and advances `seen` to that entry.
async fn next_configuration(member: &MemberHandle, seen: &mut LogIndex) -> Configuration {
    loop {
        member.wait_applied(LogIndex(seen.0 + 1)).await;
        let (applied, configuration) = member.configuration().await;
        *seen = applied;
        if let Some(configuration) = configuration {
            return configuration;
        }
    }
}

/// Returns the new address for clients, if the line's change from `before` to `now` requires moving the `open` port.
fn moved(open: Option<&Listen>, before: Option<&Listen>, now: Option<&Listen>) -> Option<Listen> {
    let (open, now) = (open?, now.filter(|_| now != before)?);
    // `clientPortAddress` still applies if only the port changes.
    let named = |listen: &Listen| listen.host.clone().filter(|host| !host.is_unspecified());
    let host = if before.and_then(named) == named(now) { open.host.clone() } else { named(now) };
    Some(Listen { host, port: now.port }).filter(|address| address != open)
}

async fn serve_members(address: Listen, security: Security, member: MemberHandle) {
    tracing::warn!(%address, "reconfig has moved the port for members: update zoo.cfg on all servers too");
    let serving = async {
        let socket = peer_port::bind(&address, BindRetry::Always).await?;
        anyhow::Ok(zke_consensus::serve_members(socket, security, member).await?)
    };
    if let Err(error) = serving.await {
        tracing::error!("cannot serve members on {address}: {error:#}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Host;

    fn listen(text: &str) -> Option<Listen> {
        let (host, port) = text.split_once(':')?;
        Some(Listen { host: Host::parse(host), port: port.parse().unwrap() })
    }

    #[test]
    fn only_the_changed_part_of_an_address_moves() {
        for row in [
            // Columns: open address, old line, new line, expected result.
            ["a:1", "a:1", "b:2", "b:2"],
            ["a:1", "a:1", "0.0.0.0:1", ":1"],
            ["a:1", "0.0.0.0:1", "0.0.0.0:2", "a:2"],
            ["a:1", "", "0.0.0.0:1", ""],
            ["a:1", "b:2", "b:2", ""],
            ["a:1", "a:1", "", ""],
            ["", "a:1", "a:2", ""],
        ] {
            let [open, before, now, expected] = row.map(listen);
            assert_eq!(moved(open.as_ref(), before.as_ref(), now.as_ref()), expected, "{row:?}");
        }
    }
}
