//! `sessions`: the connected sessions of all members, and the reasons why sessions and connections ended.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use serde::Serialize;
use zke_admin::insight::{Ending, Session, SessionDetails, Summary};

use super::{FromMember, left_out, names, of, session_details};
use crate::common_args::{EnsembleName, duration, session_id};
use crate::exit::Exit;
use crate::output::{self, BOLD, Format, PLAIN, age, cell, paint, paragraphs, table};
use crate::reach::member::has_insight;
use crate::reach::{Target, answered, client_pods};

/// Without `--since`, member starts within this time are reported. People often investigate the next morning.
const RECENT: Duration = Duration::from_secs(24 * 3_600);

#[derive(Args)]
pub struct Filter {
    #[command(flatten)]
    pub named: EnsembleName,
    /// Show only expired sessions, lost connections and refused clients
    #[arg(long)]
    ended: bool,
    /// Also show sessions that their clients have closed
    #[arg(long)]
    all: bool,
    /// Show the user, ephemeral nodes, watches and past connections of this session, for example 0x1a2b
    ///
    /// In JSON, the user, the ephemeral nodes and the watches are in details.
    #[arg(long, value_name = "ID", value_parser = session_id)]
    session: Option<u64>,
    /// Show only this client: an address, or in Kubernetes the name of a pod
    #[arg(long, value_name = "IP[:PORT]|POD")]
    client: Option<String>,
    /// Show only sessions and connections that ended within this time, for example 10m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    since: Option<Duration>,
    /// Show this many rows of each list. JSON and YAML output is not limited
    #[arg(long, value_name = "N", default_value_t = 30)]
    limit: usize,
}

#[derive(Default, Serialize)]
struct Lists {
    connected: Vec<FromMember<Session>>,
    ended: Vec<FromMember<Ending>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<SessionDetails>,
}

pub async fn run(target: &Target<'_>, filter: &Filter, format: Format) -> Result<()> {
    let members = target.reachable().await?;
    let answers = members.iter().map(async |(member, summary)| {
        (*member, target.sessions(member, summary).await.map(|sessions| (summary, sessions)))
    });
    let (answers, mut lists) = (join_all(answers).await, Lists::default());
    let summaries = Vec::from_iter(members.iter().map(|(_, summary)| summary.clone()));
    let refusing = summaries.iter().zip(&answers).filter(|(summary, (_, answer))| {
        summary.has_session_details && answer.as_ref().is_err_and(|error| Exit::of(error) == Exit::Denied)
    });
    let refusing = names(refusing.map(|(summary, _)| summary));
    for (_, (summary, sessions)) in answered(answers)? {
        lists.connected.extend(of(&summary.name, sessions.connected));
        lists.ended.extend(of(&summary.name, sessions.ended));
    }
    if let Some(id) = filter.session.filter(|_| !filter.ended) {
        let found = session_details::collect(target, &members, id).await?;
        lists.details =
            found.into_iter().next().map(|(_, details)| SessionDetails { handle: None, ..details });
    }
    let now_ms = Timestamp::now().as_millisecond().unsigned_abs();
    filter.apply(&mut lists, &filter.addresses(target).await, now_ms);
    let has_verdicts = summaries.iter().any(has_insight);
    let notes = [
        (!has_verdicts).then(|| "These servers do not report why sessions ended.".to_owned()),
        left_out(target, &summaries),
        refusing.map(|names| {
            format!("The clients of {names} are not shown. To see them, {}.", target.how_to_see_all(&names))
        }),
        filter.starts(&summaries),
    ];
    notes.iter().flatten().for_each(|note| output::note(note));
    if let Some(session) = filter
        .session
        .filter(|_| lists.details.is_none() && lists.connected.is_empty() && lists.ended.is_empty())
    {
        return Err(Exit::NotFound
            .because(format!("no member has a record of session {session:#x}: search the members' logs")));
    }
    format.print(&lists, || {
        let details = lists.details.as_ref();
        let connection = details.and_then(|details| details.connection.as_ref());
        let parts = [
            (!filter.ended).then(|| filter.connected(&lists.connected)),
            details.map(|details| session_details::text(target, details, filter.limit)),
            connection.map(|connection| session_details::watches(target, connection, filter.limit)),
            has_verdicts.then(|| filter.ended(&lists.ended, now_ms)),
        ];
        paragraphs(parts.into_iter().flatten())
    })
}

impl Filter {
    /// Returns the addresses that `--client` stands for.
    async fn addresses(&self, target: &Target<'_>) -> Vec<String> {
        let is_name =
            |client: &&String| client.parse::<IpAddr>().is_err() && client.parse::<SocketAddr>().is_err();
        let Some(name) = self.client.as_ref().filter(is_name) else {
            return Vec::from_iter(self.client.clone());
        };
        let found = client_pods::addresses_of(target, name).await;
        if found.is_empty() {
            output::warn(&format!(
                "{name} is neither an IP address nor a running pod that you may list: zke top shows the addresses"
            ));
        }
        found
    }

    fn apply(&self, Lists { connected, ended, .. }: &mut Lists, addresses: &[String], now_ms: u64) {
        // Prefer the verdict of a member that was unavailable to the leader's: only that member has the measurements.
        let is_expiry = |one: &Ending| one.event == "Expired";
        let measured = ended
            .iter()
            .map(|one| &one.value)
            .filter(|one| is_expiry(one) && one.client.is_some() && one.reason != "Unknown");
        let measured: HashSet<_> = measured.map(|one| one.session.clone()).collect();
        let shows_all = self.all || self.session.is_some();
        ended.retain(|FromMember { value: one, .. }| {
            let is_replaced = is_expiry(one) && one.client.is_none() && measured.contains(&one.session);
            let ago = Duration::from_millis(now_ms.saturating_sub(one.time_ms));
            (shows_all || one.event != "Closed" && !is_replaced)
                && self.since.is_none_or(|since| ago <= since)
                && self.selects(addresses, one.session.as_deref(), one.client.as_deref())
        });
        ended.sort_by_key(|one| Reverse(one.value.time_ms));
        connected.retain(|FromMember { value: one, .. }| {
            !self.ended && self.selects(addresses, Some(&one.session), Some(&one.client))
        });
        connected.sort_by_key(|one| Reverse(one.value.requests));
    }

    /// Returns a note about recent starts. A restart is the most common cause of ConnectionLoss, and leaves no verdict.
    fn starts(&self, members: &[Summary]) -> Option<String> {
        let is_recent = |ms: &u64| Duration::from_millis(*ms) <= self.since.unwrap_or(RECENT);
        let start =
            |one: &Summary| Some(format!("{} {} ago", one.name, age(one.uptime_ms.filter(is_recent)?)));
        let starts = members.iter().filter_map(start).reduce(|all, next| format!("{all}, {next}"))?;
        Some(format!(
            "Started recently: {starts}. A restart disconnects the clients of a member, and is not listed below."
        ))
    }

    fn selects(&self, addresses: &[String], session: Option<&str>, client: Option<&str>) -> bool {
        let ip = client
            .and_then(|client| client.parse::<SocketAddr>().ok())
            .map(|one| one.ip().to_canonical().to_string());
        self.session.is_none_or(|wanted| session == Some(&format!("{wanted:#x}")))
            && (self.client.is_none()
                || addresses.iter().any(|wanted| [client, ip.as_deref()].contains(&Some(wanted))))
    }

    fn connected(&self, sessions: &[FromMember<Session>]) -> String {
        let row = |FromMember { member, value: one }: &FromMember<Session>| {
            let (timeout, idle, ephemerals) =
                (age(one.timeout_ms), cell(one.idle_ms.map(age)), cell(one.ephemerals));
            let (requests, queued) = (one.requests.to_string(), one.queued.to_string());
            (
                PLAIN,
                [
                    one.session.clone(),
                    one.client.clone(),
                    member.clone(),
                    timeout,
                    idle,
                    requests,
                    queued,
                    ephemerals,
                ],
            )
        };
        let head = ["SESSION", "CLIENT", "MEMBER", "TIMEOUT", "IDLE", "REQUESTS", "QUEUED", "EPHEMERALS"];
        self.title("Connected", sessions.len()) + &table(head, sessions.iter().take(self.limit).map(row))
    }

    fn ended(&self, endings: &[FromMember<Ending>], now_ms: u64) -> String {
        let row = |FromMember { member, value: one }: &FromMember<Ending>| {
            let ago = age(now_ms.saturating_sub(one.time_ms));
            (
                PLAIN,
                [
                    ago,
                    one.event.clone(),
                    cell(one.session.as_ref()),
                    cell(one.client.as_ref()),
                    member.clone(),
                    one.reason.clone(),
                    one.verdict.clone(),
                ],
            )
        };
        let head = ["AGO", "EVENT", "SESSION", "CLIENT", "MEMBER", "REASON", "VERDICT"];
        self.title("Ended recently", endings.len()) + &table(head, endings.iter().take(self.limit).map(row))
    }

    fn title(&self, name: &str, rows: usize) -> String {
        let cut =
            if rows > self.limit { format!(" (showing {}; see --limit)", self.limit) } else { String::new() };
        paint(BOLD, &format!("{name}: {rows}{cut}")) + "\n"
    }
}
