//! Finds a port that a configuration uses twice. Binds nothing and resolves no name, because the server may be running,
//! or on another machine.

use zkd::config::{Config, Listen, Report};
use zkd::membership::Membership;

pub(super) fn check(config: &Config, report: &mut Report) {
    let peers = Membership::of(config).peer_address().map(|(listen, _)| listen);
    // A start opens the ports in this order, and continues without those for HTTP.
    let [needed, optional]: [fn(&mut Report, &str); 2] = [Report::refuse, Report::warn];
    let ports = [
        ("the port for other servers", &peers, needed),
        ("admin.serverPort", &config.admin_http, optional),
        ("clientPort", &config.clients, needed),
        ("secureClientPort", &config.security.secure_clients, needed),
        ("metricsProvider.httpPort", &config.metrics_http, optional),
    ];
    let mut open: Vec<(&str, &Listen)> = Vec::new();
    for (name, listen, note) in ports {
        let Some(listen) = listen else { continue };
        match open.iter().find(|(_, other)| overlap(listen, other)) {
            Some((first, _)) => {
                note(report, &format!("{first} and {name} are both {}: change one of them", listen.port))
            }
            None => open.push((name, listen)),
        }
    }
}

fn overlap(one: &Listen, other: &Listen) -> bool {
    let is_everywhere = |listen: &Listen| listen.host.as_ref().is_none_or(|host| host.is_unspecified());
    one.port == other.port && (one.host == other.host || is_everywhere(one) || is_everywhere(other))
}
