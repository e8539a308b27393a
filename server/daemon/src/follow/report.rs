//! Describes the state of a move for `zke` and the operator, and finds what zkd would refuse after it.

use zke_admin::follow::FollowStatus;
use zke_tree::{Finding, Follow};

use super::local_sessions::Evidence;
use super::traffic::{Habit, LOCAL_SESSIONS_END, Traffic};
use crate::daemon::Daemon;

/// Whether a report may name nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Paths {
    Shown,
    Hidden,
}

pub(crate) fn status(follow: &Follow, paths: Paths) -> FollowStatus {
    let place = |Finding { path, .. }: &Finding| match paths == Paths::Shown && !path.is_empty() {
        true => format!(" (see {path})"),
        false => String::new(),
    };
    let (proof, difference) = (&follow.proof, follow.proof.difference.as_ref());
    FollowStatus {
        phase: follow.phase().into(),
        lag_ms: follow.lag_ms(),
        equal_transactions: proof.equal,
        proof: proof.to_string() + &difference.map(|(_, finding)| place(finding)).unwrap_or_default(),
        first_difference: difference.map(|(zxid, _)| zxid.to_string()),
        is_comparing: proof.is_comparison_wanted || proof.suspect.is_some(),
        problem: follow.problem().map(str::to_owned),
        warnings: follow
            .notes
            .warnings
            .iter()
            .map(|warning| warning.text.clone() + &place(warning))
            .collect(),
    }
}

/// Compares the traffic with the limits and the settings of this member.
pub(super) fn traffic_warnings(daemon: &Daemon, traffic: &Traffic) -> Vec<Finding> {
    let options = &daemon.clients.options;
    traffic.warnings(|habit, amount| match habit {
        Habit::Request => amount <= options.max_message_len as u64,
        Habit::Session => amount <= options.session_timeout.max_ms.unsigned_abs().into(),
        Habit::TtlNode => options.ttl_nodes,
        Habit::EphemeralNode => options.ephemeral_nodes,
        Habit::Scheme(scheme) => can_log_in(daemon, scheme),
        Habit::HugeRequest
        | Habit::LocalSession
        | Habit::ManyEphemeralNodes
        | Habit::LongAcl
        | Habit::UnknownScheme => false,
    })
}

/// Returns all warnings: about the traffic, the copy, and local sessions.
pub(super) fn warnings(daemon: &Daemon, follow: &Follow, traffic: &Traffic, local: Evidence) -> Vec<Finding> {
    let (options, state) = (&daemon.clients.options, daemon.clients.member.state().read());
    let mut warnings = traffic_warnings(daemon, traffic);
    warnings.extend(state.beyond_limits(|scheme| can_log_in(daemon, scheme)));
    let (bytes, timeout_ms) =
        (follow.data_bytes_max, state.sessions().map(|session| session.timeout_ms).max().unwrap_or(0));
    let servers = follow.configuration.lines().filter(|line| line.starts_with("server.")).count();
    let settings = [
        (
            daemon.config.follow.as_ref().is_some_and(|followed| followed.servers.len() < servers),
            format!(
                "ZooKeeper has {servers} servers: list each in zke.follow or spec.bootstrap.follow.servers"
            ),
        ),
        (
            bytes > options.max_message_len as u64,
            format!("clients have written {bytes} bytes to one node: raise jute.maxbuffer"),
        ),
        (
            timeout_ms > options.session_timeout.max_ms,
            format!("a session has a timeout of {timeout_ms} ms: raise maxSessionTimeout"),
        ),
        (
            state.ttl_nodes() > 0 && !options.ttl_nodes,
            "clients use TTL nodes: set extendedTypesEnabled=true".to_owned(),
        ),
        (
            local == Evidence::Reported,
            format!("ZooKeeper has clients without a global session: {LOCAL_SESSIONS_END}"),
        ),
        (
            daemon.config.follow.as_ref().is_some_and(|followed| followed.has_local_sessions),
            format!("the settings allow clients without a global session: {LOCAL_SESSIONS_END}"),
        ),
        (
            local == Evidence::Surplus,
            format!("ZooKeeper has more connections than global sessions: {LOCAL_SESSIONS_END}"),
        ),
    ];
    for (_, text) in settings.into_iter().filter(|(holds, _)| *holds) {
        // One warning is enough for each advice.
        if warnings.iter().all(|known| known.text.rsplit(": ").next() != text.rsplit(": ").next()) {
            warnings.push(Finding { text, path: String::new() });
        }
    }
    warnings
}

fn can_log_in(daemon: &Daemon, scheme: &str) -> bool {
    let auth = daemon.clients.auth_config();
    match scheme {
        _ if auth.skips_acl => true,
        "sasl" => auth.sasl_users.is_some() || auth.kerberos.is_some(),
        "x509" => daemon.config.security.tls.is_some(),
        _ => !auth.lacks_scheme(scheme),
    }
}
