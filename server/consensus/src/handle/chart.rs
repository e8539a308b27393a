//! The messages of a server that the Helm chart runs: see [`crate::membership::chart_lists`].

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use openraft::AsyncRuntime;
use zke_tree::MemberId;

use crate::handle::{MemberHandle, Parts};
use crate::membership::configuration::file;
use crate::membership::founding::{Answer, FoundingRequest};
use crate::options::Configured;
use crate::transport::peer::{StreamKind, Transport as _};
use crate::types::PeerNode;

/// The time between two announcements, and the time limit for a refusal.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Announces this server's list to all servers that can lead, for as long as it is polled.
    pub async fn announce_list(&self) {
        let Parts { core, addresses, .. } = &*self.parts;
        let Configured::ByClients { first } = &core.options.configured else { return };
        let (me, lines) = (core.member.name(), file::lines(first));
        let request = FoundingRequest::Announce(lines.clone()).encode();
        loop {
            self.parts.promises.chart_lists.lock().record(me, &lines, core.clock.boot_ms());
            let members = self.status().members;
            let nodes = members.values().cloned().chain(first.iter().map(PeerNode::of));
            let mut others: BTreeMap<String, PeerNode> =
                nodes.map(|node| (node.name.clone(), node)).collect();
            others.remove(me);
            let mut calls = Vec::new();
            for node in others.values() {
                let hello = core.member.probe_hello();
                calls.push(
                    addresses.ask(node, hello, request.clone(), Answer::decode, |answer| &answer.disk.name),
                );
            }
            let removals = join_all(members.into_iter().map(|(id, node)| self.learn_of_removal(id, node)));
            futures::join!(join_all(calls), removals, R::sleep(ANNOUNCE_INTERVAL));
        }
    }

    /// A kept claim has an observer that was removed in its absence. It asks for no votes, so nothing else would tell it.
    async fn learn_of_removal(&self, id: MemberId, node: PeerNode) {
        let Parts { core, addresses, serving, .. } = &*self.parts;
        if id != core.member.id()
            && !serving.has_quorum()
            && let Ok(hello) = core.member.hello(StreamKind::PreVote, id)
            && let Ok(Err(error)) = R::timeout(ANNOUNCE_INTERVAL, addresses.open(node, hello)).await
        {
            core.member.on_refusal(&error).await;
        }
    }

    /// Returns whether another server has the data of an ensemble, or `None` if it does not answer.
    pub async fn has_ensemble(&self, node: &PeerNode) -> Option<bool> {
        let answer = self.parts.addresses.probe(node, self.parts.core.member.probe_hello()).await.ok()?;
        (answer.name == node.name).then_some(answer.ensemble.is_some())
    }

    /// Makes each later [survey](MemberHandle::survey) show that this process was asked to stop.
    pub fn announce_leaving(&self) {
        self.parts.acceptor.is_leaving.store(true, Ordering::Relaxed);
    }
}
