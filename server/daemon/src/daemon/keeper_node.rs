//! Refuses `keeperExtensions=true` for a tree that uses the node which the extensions reserve.

use std::future::pending;

use zke_consensus::Serving;
use zke_front::clients::Clients;
use zke_front::requests::keeper::ROOT;
use zke_wire::ErrorCode;
use zke_wire::keeper::Dialect;

/// Returns only if the setting is refused. It checks once, when the member has caught up: the disk alone may still have
/// a node that was deleted since.
pub async fn refusal(clients: &Clients) -> anyhow::Error {
    if clients.options.dialect == Dialect::Keeper {
        clients.member.serving().until(|serving| (serving == Serving::Yes).then_some(())).await;
        if clients.member.state().read().exists(ROOT, &[]) != Err(ErrorCode::NoNode) {
            return anyhow::anyhow!(
                "cannot use keeperExtensions=true, because the znode {ROOT} exists: start without the setting, move or \
                 delete that znode, and set it again"
            );
        }
    }
    pending().await
}
