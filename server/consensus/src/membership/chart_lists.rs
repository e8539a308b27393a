//! The rules for an ensemble whose list of servers comes from the Helm chart. Pure.
//!
//! During an update, the servers have different lists. Each one announces its own, and the leader derives the
//! configuration from them:
//!
//! - A longer list of voters counts as soon as all added servers run, because Kubernetes starts those first.
//! - A shorter list counts when all of its servers have it, and no running server has another one.
//! - Any other running server is an observer, until its pod is gone.
//!
//! Added servers may be a majority of their list. So only all listed servers together create an ensemble.

use std::collections::{BTreeMap, BTreeSet};

use zke_wire::{Role, Server, ServerId};

use super::founding::Answer;
use crate::types::PeerNode;

/// The time for which an announcement counts, in milliseconds. It covers several of them, and a short stall.
pub(crate) const ANNOUNCED_MS: u64 = 8_000;
/// Maximum number of servers, and of lines in a list. The chart runs at most seven.
const SERVERS_MAX: usize = 16;

/// The lists that servers have announced, each with the time of its last announcement.
#[derive(Debug, Default)]
pub(crate) struct Lists(BTreeMap<ServerId, (Vec<Server>, u64)>);

impl Lists {
    /// Ignores a list that lacks its sender, which has the name `from`.
    pub(crate) fn record(&mut self, from: &str, lines: &str, now_ms: u64) {
        let list: Vec<Server> = parse(lines).collect();
        self.expire(now_ms);
        if let Some(id) = list.iter().find(|server| PeerNode::of(server).name == from).map(|own| own.id)
            && (self.0.len() < SERVERS_MAX || self.0.contains_key(&id))
        {
            self.0.insert(id, (list, now_ms));
        }
    }

    /// Returns the servers of the next configuration, or `None` if the `present` ones are right. The caller must have
    /// received announcements for [`ANNOUNCED_MS`].
    pub(crate) fn resized(&mut self, present: &[Server], now_ms: u64) -> Option<Vec<Server>> {
        self.expire(now_ms);
        let (current, running) = (voters(present), self.0.keys().copied().collect::<BTreeSet<_>>());
        let lists: BTreeSet<_> = self.0.values().map(|(list, _)| voters(list)).collect();
        let grows = |list: &BTreeSet<_>| list.is_superset(&current) && (list - &current).is_subset(&running);
        let shrinks = |list: &BTreeSet<_>| {
            lists.len() == 1 && !list.is_empty() && list.is_subset(&current) && list.is_subset(&running)
        };
        let wanted = lists.iter().filter(|list| grows(list) || shrinks(list)).max_by_key(|list| list.len());
        let wanted = wanted.unwrap_or(&current);
        let line = |id: &ServerId| {
            let announced = self.0.get(id).into_iter().flat_map(|(list, _)| list);
            let role = if wanted.contains(id) { Role::Participant } else { Role::Observer };
            Some(Server { role, ..present.iter().chain(announced).find(|server| server.id == *id)?.clone() })
        };
        let servers: Vec<Server> = wanted.union(&running).filter_map(line).collect();
        (servers != present).then_some(servers)
    }

    fn expire(&mut self, now_ms: u64) {
        self.0.retain(|_, (_, at_ms)| now_ms < *at_ms + ANNOUNCED_MS);
    }
}

fn parse(lines: &str) -> impl Iterator<Item = Server> {
    lines.lines().take(SERVERS_MAX).flat_map(Server::parse_line)
}

/// Returns the address that the server `from` has announced for itself, if it is the name of that pod under the headless
/// Service. The `own` list begins with pod 0.
pub(crate) fn sender(own: &[Server], from: &str, lines: &str) -> Option<PeerNode> {
    let sender = parse(lines).find(|server| PeerNode::of(server).name == from)?;
    let host = own.first()?.peer.host.as_str().replacen("-0.", &format!("-{}.", sender.id), 1);
    (sender.id.0 < SERVERS_MAX as u64 && sender.peer.host.as_str() == host).then(|| PeerNode::of(&sender))
}

fn voters(servers: &[Server]) -> BTreeSet<ServerId> {
    servers.iter().filter(|server| server.role == Role::Participant).map(|server| server.id).collect()
}

/// Returns why the blank server waits, where the reason differs from that of [`super::founding::decide`].
pub(crate) fn reason(answers: &[Result<Answer, String>]) -> Option<String> {
    match answers.iter().flatten().find(|answer| answer.disk.ensemble.is_some()) {
        Some(member) if member.in_your_place.is_some() => Some(format!(
            "the leader of {} adds this empty volume within seconds. If most volumes are lost, there is no leader: run \
             `zke recover --dry-run`",
            member.disk.name
        )),
        Some(member) => Some(format!(
            "the ensemble of {} has not added this server yet. That can take a minute",
            member.disk.name
        )),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(id: usize, votes: bool) -> String {
        format!("server.{id}=zk-{id}:2888:3888:{}\n", if votes { "participant" } else { "observer" })
    }

    #[test]
    fn an_announcement_is_checked_only_at_the_name_of_its_pod() {
        let own = [Server::parse_line("server.0=zk-0.zk-headless.ns:2888:3888").unwrap()];
        let is_asked = |(id, host): (u64, &str)| {
            sender(&own, &format!("server.{id}"), &format!("server.{id}={host}:2888:3888")).is_some()
        };
        assert!(is_asked((3, "zk-3.zk-headless.ns")));
        for other in [
            (3, "zk-3.zk-headless.other"),
            (3, "10.0.0.3"),
            (3, "zk-2.zk-headless.ns"),
            (99, "zk-99.zk-headless.ns"),
        ] {
            assert!(!is_asked(other), "{other:?}");
        }
    }

    /// Each character is a server. It is a voter or an observer, and announces a number of voters unless it is `-`.
    #[test]
    fn the_configuration_follows_the_lists_without_going_back_and_forth() {
        for (present, announced, expected) in [
            ("v", "133", "vvv"),
            ("v", "13-", "vo"),
            ("vvv", "3-355", "vvvvv"),
            ("vvv", "133", "vvv"),
            ("vvv", "311", "vvv"),
            ("vvv", "-11", "vvv"),
            ("vvv", "111", "voo"),
            ("voo", "113", "vvv"),
            ("voo", "1--", "v"),
            ("vvv", "33-", "vvv"),
            ("vvvvv", "333--", "vvv"),
            ("vvvvv", "333-5", "vvvvv"),
        ] {
            let mut lists = Lists::default();
            lists.record("server.9", &line(9, false), 0);
            for (id, count) in
                announced.char_indices().filter_map(|(id, it)| Some((id, it.to_digit(10)? as usize)))
            {
                let lines = (0..7)
                    .filter(|other| *other < count || *other == id)
                    .map(|other| line(other, other < count));
                lists.record(&format!("server.{id}"), &lines.collect::<String>(), 1);
            }
            let servers = |roles: &str| -> Vec<Server> {
                roles
                    .char_indices()
                    .map(|(id, role)| Server::parse_line(line(id, role == 'v').trim()).unwrap())
                    .collect()
            };
            let next = lists.resized(&servers(present), ANNOUNCED_MS);
            assert_eq!(next, (present != expected).then(|| servers(expected)), "{present} {announced}");
            assert_eq!(lists.resized(&servers(expected), ANNOUNCED_MS), None, "{present} {announced}");
        }
    }
}
