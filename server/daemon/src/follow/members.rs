//! Finds out whether all new members would serve the clients of ZooKeeper.
//!
//! They are asked on the port for members, because their ports for clients may be closed.

use std::collections::BTreeMap;

use serde_json::{Value, from_value, json};
use zke_admin::follow::NewMember;
use zke_consensus::{MemberReport, PeerNode};
use zke_front::admission::limits::Limits;

use crate::config::Ensemble;
use crate::daemon::Daemon;
use crate::zookeeper::old_clients::{OldClients, Room};

/// The fields of a member's [`Limits`], and its number of connections.
type Sizes = (Option<usize>, Option<usize>, Option<usize>, usize);

/// Updates what the other members learn about this one.
pub(crate) fn publish(daemon: &Daemon) {
    let Limits { memory_bytes, watches_bytes, machine_bytes } = daemon.clients.hub.accounts.limits();
    let limits: Sizes = (memory_bytes, watches_bytes, machine_bytes, daemon.slots.usage().total_max);
    let note = json!({"settings": BTreeMap::from(settings(daemon)), "portProblem": daemon.port_problem(), "limits": limits});
    daemon.clients.member.set_note(note.to_string());
}

/// Returns why the `old` clients may not fit. Each member is taken to have the limits of the smallest.
pub(super) fn size_warnings(daemon: &Daemon, reports: &Reports, old: &[OldClients]) -> Vec<String> {
    let (mut room, mut unknown) = (Room::of(daemon.clients.hub.accounts.limits(), usize::MAX), Vec::new());
    for (name, report) in reports {
        match report.as_ref().and_then(|report| from_value::<Sizes>(note_of(report)["limits"].take()).ok()) {
            Some((memory_bytes, watches_bytes, machine_bytes, connections)) => {
                room = room.min(Room::of(Limits { memory_bytes, watches_bytes, machine_bytes }, connections));
            }
            None => unknown.push(format!(
                "the room for clients on {name} is unknown, because it is down or older than 0.6.0"
            )),
        }
    }
    [room.warnings(reports.len(), old), unknown].concat()
}

/// Returns the state of all members, and of the listed servers that have not joined.
pub(super) fn survey(daemon: &Daemon, reports: Reports) -> Vec<NewMember> {
    let describe = |(name, report): (String, Option<MemberReport>)| {
        let Some(report) = report else { return NewMember { name, ..NewMember::default() } };
        let note = note_of(&report);
        let other = settings(daemon)
            .into_iter()
            .filter(|(key, own)| note["settings"].get(key).is_some_and(|value| value != own));
        NewMember {
            name,
            is_ready: report.is_ready,
            is_full: report.low_on_space,
            other_settings: other.map(|(key, _)| key.to_owned()).collect(),
        }
    };
    reports.into_iter().map(describe).collect()
}

/// Returns a sentence for each member that cannot open a port for clients.
pub(super) async fn port_problems(daemon: &Daemon) -> Vec<String> {
    let reports = reports(daemon).await.into_iter();
    reports
        .filter_map(|(name, report)| Some(format!("{name} {}", note_of(&report?)["portProblem"].as_str()?)))
        .collect()
}

/// The answers of the members, by name.
type Reports = BTreeMap<String, Option<MemberReport>>;

pub(super) async fn reports(daemon: &Daemon) -> Reports {
    let (member, mut reports) = (&daemon.clients.member, BTreeMap::new());
    if let Ensemble::ZooCfg { servers, .. } = &daemon.config.ensemble {
        reports.extend(servers.iter().map(|server| (PeerNode::of(server).name, None)));
    }
    let mut answers = member.survey().await;
    for (id, node) in member.status().members {
        // While a disk is replaced, two members have one name.
        let report = reports.entry(node.name).or_default();
        *report = answers.remove(&id).or(report.take());
    }
    reports
}

/// The settings on which the warnings depend. Only the leader compares them with ZooKeeper's data.
fn settings(daemon: &Daemon) -> [(&'static str, Value); 4] {
    let options = &daemon.clients.options;
    [
        ("jute.maxbuffer", options.max_message_len.into()),
        ("maxSessionTimeout", options.session_timeout.max_ms.into()),
        ("extendedTypesEnabled", options.ttl_nodes.into()),
        ("localSessionsUpgradingEnabled", options.ephemeral_nodes.into()),
    ]
}

fn note_of(report: &MemberReport) -> Value {
    serde_json::from_str(&report.note).unwrap_or_default()
}
