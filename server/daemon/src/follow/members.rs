//! Finds out whether all new members would serve the clients of ZooKeeper.
//!
//! They are asked on the port for members, because their ports for clients may be closed.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zke_admin::follow::NewMember;
use zke_consensus::{MemberReport, PeerNode};

use crate::config::Ensemble;
use crate::daemon::Daemon;

/// Updates what the other members learn about this one.
pub(crate) fn publish(daemon: &Daemon) {
    let note = json!({"settings": BTreeMap::from(settings(daemon)), "portProblem": daemon.port_problem()});
    daemon.clients.member.set_note(note.to_string());
}

/// Returns the state of all members, and of the listed servers that have not joined.
pub(super) async fn survey(daemon: &Daemon) -> Vec<NewMember> {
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
    reports(daemon).await.into_iter().map(describe).collect()
}

/// Returns a sentence for each member that cannot open a port for clients.
pub(super) async fn port_problems(daemon: &Daemon) -> Vec<String> {
    let reports = reports(daemon).await.into_iter();
    reports
        .filter_map(|(name, report)| Some(format!("{name} {}", note_of(&report?)["portProblem"].as_str()?)))
        .collect()
}

async fn reports(daemon: &Daemon) -> BTreeMap<String, Option<MemberReport>> {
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
