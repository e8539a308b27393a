//! Reads the four-letter words of Apache ZooKeeper. Values that they do not report stay empty.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use zke_admin::insight::{BusyClient, Load, Session, Summary};
use zke_admin::usage::Usage;

use super::member::Member;
use crate::exit::Exit;

pub fn summary(address: &str, srvr: &str) -> Result<Summary> {
    let role = field(srvr, "Mode:").unwrap_or_default();
    if role.is_empty() && !srvr.contains("not currently serving") {
        return Err(Exit::Unavailable
            .because("no answer to srvr: check the port, --tls, and the limit maxClientCnxns"));
    }
    let version = field(srvr, "Zookeeper version:").unwrap_or_default();
    // ZooKeeper appends a commit id to its version.
    let end: &[char] = if version.contains("zkd") { &[','] } else { &[',', '-'] };
    let serving = !["", "read-only"].contains(&role);
    Ok(Summary {
        name: address.to_owned(),
        version: version.split(end).next().unwrap_or_default().to_owned(),
        role: role.to_owned(),
        serving,
        problem: (!serving).then(|| "it is starting, or has no quorum".to_owned()),
        zxid: field(srvr, "Zxid: 0x").and_then(|hex| i64::from_str_radix(hex, 16).ok()).unwrap_or(0),
        nodes: number(srvr, "Node count:").unwrap_or(0),
        // The count includes our own connection.
        connections: number(srvr, "Connections:").unwrap_or(0).saturating_sub(1),
        ..Summary::default()
    })
}

pub fn with_mntr(summary: Summary, mntr: &str) -> Summary {
    Summary {
        uptime_ms: number(mntr, "zk_uptime\t"),
        data_bytes: number(mntr, "zk_approximate_data_size\t"),
        sessions: number(mntr, "zk_global_sessions\t"),
        ..summary
    }
}

/// Reads lines such as ` /10.0.0.1:4000[1](queued=0,recved=7,sid=0x1,to=30000)`.
pub fn sessions(cons: &str) -> Vec<Session> {
    let session = |line: &str| {
        let (client, fields) = line.trim().strip_suffix(')')?.split_once('(')?;
        let fields = fields.replace(',', "\n");
        Some(Session {
            session: field(&fields, "sid=")?.to_owned(),
            client: client.rsplit_once('[')?.0.trim_start_matches('/').to_owned(),
            timeout_ms: number(&fields, "to=")?,
            requests: number(&fields, "recved=")?,
            queued: number(&fields, "queued=")?,
            ..Session::default()
        })
    };
    cons.lines().filter_map(session).collect()
}

/// Compares the counters before and after one second. Returns `None` if the server has none, or has reset them.
pub async fn load(member: &Member) -> Result<Option<Load>> {
    let cons = async || member.send_word("cons").await.ok().map(|cons| sessions(&cons));
    let (earlier, before, begun) = (cons().await, member.send_word("srvr").await?, Instant::now());
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (after, seconds) = (member.send_word("srvr").await?, begun.elapsed().as_secs_f64());
    Ok(difference([&before, &after], earlier.zip(cons().await), seconds))
}

fn difference(
    [before, after]: [&str; 2],
    sessions: Option<(Vec<Session>, Vec<Session>)>,
    seconds: f64,
) -> Option<Load> {
    let rate = |count: u64| (count as f64 / seconds).ceil() as u64;
    let clients = sessions.map(|(earlier, later)| {
        let earlier: HashMap<_, _> = earlier.into_iter().map(|one| (one.client, one.requests)).collect();
        let busy = |Session { session, client, requests, .. }| {
            let requests = rate(requests.saturating_sub(earlier.get(&client).copied().unwrap_or(0)));
            (requests > 0).then_some(BusyClient {
                client,
                session,
                usage: Usage { requests, ..Usage::default() },
            })
        };
        later.into_iter().filter_map(busy).collect()
    });
    let received = number(after, "Received:")?.checked_sub(number(before, "Received:")?)?;
    Some(Load {
        // The server also counts our second `srvr` as a request.
        requests: rate(received.saturating_sub(1)),
        latency_ms: field(after, "Latency min/avg/max:").and_then(|all| all.split('/').nth(1)?.parse().ok()),
        queued: number(after, "Outstanding:")?,
        clients,
        ..Load::default()
    })
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim)
}

fn number(text: &str, name: &str) -> Option<u64> {
    field(text, name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_server_without_counters_has_no_load() {
        let (low, high) = ("Received: 10\nOutstanding: 0", "Received: 31\nOutstanding: 0");
        let none = "This ZooKeeper instance is not currently serving requests";
        let requests = |answers| Some(super::difference(answers, None, 1.0)?.requests);
        assert_eq!(
            [[low, high], [none, none], [none, high], [high, low]].map(requests),
            [Some(20), None, None, None]
        );
    }
}
