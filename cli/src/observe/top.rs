//! `top`: the load of all members, measured for one second in each round.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};
use zke_admin::insight::{BusyClient, BusyPath, Load, Operations};

use super::{FromMember, left_out, of};
use crate::common_args::{EnsembleName, duration};
use crate::exit::{Exit, sentence};
use crate::output::{self, BOLD, DOUBTFUL, Format, PLAIN, cell, paint, paragraphs, table};
use crate::reach::Target;
use crate::reach::member::has_insight;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

#[derive(Args)]
pub struct Top {
    #[command(flatten)]
    pub named: EnsembleName,
    /// The time between two rounds
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration)]
    interval: Duration,
    /// Exit after this many rounds [default: at Ctrl-C on a terminal, otherwise 1]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Show this many paths and clients
    #[arg(long, value_name = "N", default_value_t = 6)]
    limit: usize,
}

#[derive(Default, Serialize)]
struct Round {
    time: String,
    members: Vec<Row>,
    paths: Vec<BusyPath>,
    clients: Vec<FromMember<BusyClient>>,
    notes: Vec<String>,
}

#[derive(Serialize)]
struct Row {
    name: String,
    role: String,
    connections: u64,
    #[serde(flatten)]
    load: Load,
}

pub async fn run(target: &Target<'_>, asked: &Top, format: Format) -> Result<()> {
    let (rounds, clear) = if output::is_terminal() { (u64::MAX, CLEAR_SCREEN) } else { (1, "") };
    let (mut next, mut has_answers) = (Instant::now(), true);
    for _ in 0..asked.count.unwrap_or(rounds) {
        sleep_until(next).await;
        next = Instant::now() + asked.interval;
        let round = Round::measure(target, asked.limit).await;
        has_answers = !round.members.is_empty();
        format.print_next(&round, || format!("{clear}{}", round.text()))?;
    }
    if has_answers { Ok(()) } else { Err(Exit::Unavailable.because("no member answers: see zke status")) }
}

impl Round {
    async fn measure(target: &Target<'_>, limit: usize) -> Self {
        let answers = target.survey().await.into_iter().map(async |(member, summary)| {
            let answer = async {
                let summary = summary?;
                anyhow::Ok((target.load(member, &summary).await?, summary))
            };
            answer.await.map_err(|error| format!("{}: {}", member.name, sentence(&error)))
        });
        let mut round = Self { time: format!("{:.0}", Timestamp::now()), ..Self::default() };
        let mut paths = BTreeMap::<_, (u64, u64)>::new();
        let mut answered = Vec::new();
        for answer in join_all(answers).await {
            let Ok((mut load, summary)) = answer.map_err(|note| round.notes.push(note)) else { continue };
            if !has_insight(&summary) {
                round.notes.push(
                    "These servers report no paths, and their latency is the mean since their start."
                        .to_owned(),
                );
            } else if load.paths.is_none() {
                round
                    .notes
                    .push("To see paths, use --data-dir. Or add wchp to 4lw.commands.whitelist, which shows them to every client.".to_owned());
            }
            if load.clients.is_none() {
                round.notes.push(
                    "To see clients, add cons to 4lw.commands.whitelist, which shows them to every client."
                        .to_owned(),
                );
            }
            for BusyPath { path, reads, writes } in load.paths.take().into_iter().flatten() {
                let sum = paths.entry(path).or_default();
                *sum = (sum.0 + reads, sum.1 + writes);
            }
            round.clients.extend(of(&summary.name, load.clients.take().unwrap_or_default()));
            answered.push(summary.clone());
            let role = if summary.serving { summary.role } else { "not serving".to_owned() };
            round.members.push(Row { name: summary.name, role, connections: summary.connections, load });
        }
        round.notes.extend(left_out(target, &answered));
        round.paths =
            paths.into_iter().map(|(path, (reads, writes))| BusyPath { path, reads, writes }).collect();
        round.paths.sort_by_key(|one| Reverse(one.reads + one.writes));
        round.paths.truncate(limit);
        round.clients.sort_by_key(|one| Reverse(one.value.requests));
        round.clients.truncate(limit);
        round.notes.sort();
        round.notes.dedup();
        round
    }

    fn text(&self) -> String {
        let ms = |ms: f64| format!("{ms:.2} ms");
        let operations = |all: Operations| match all.latency_ms {
            Some(latency) => format!("{} ({})", all.count, ms(latency)),
            None => all.count.to_string(),
        };
        let members = self.members.iter().map(|Row { name, role, connections, load }| {
            let [reads, writes] = [load.reads, load.writes].map(|kind| cell(kind.map(operations)));
            let [clients, requests, queued] =
                [*connections, load.requests, load.queued].map(|count| count.to_string());
            (
                PLAIN,
                [
                    name.clone(),
                    role.clone(),
                    clients,
                    queued,
                    requests,
                    load.latency_ms.map_or("-".to_owned(), ms),
                    reads,
                    writes,
                ],
            )
        });
        let paths = self
            .paths
            .iter()
            .map(|one| (PLAIN, [one.reads.to_string(), one.writes.to_string(), one.path.clone()]));
        let clients = self.clients.iter().map(|FromMember { member, value: one }| {
            (PLAIN, [one.requests.to_string(), one.client.clone(), one.session.clone(), member.clone()])
        });
        let requests: u64 = self.members.iter().map(|row| row.load.requests).sum();
        paragraphs([
            paint(BOLD, &format!("{}  {requests} requests/s", self.time)) + "\n",
            table(
                ["MEMBER", "ROLE", "CLIENTS", "QUEUED", "REQUESTS/S", "LATENCY", "READS/S", "WRITES/S"],
                members,
            ),
            table(["READS/S", "WRITES/S", "PATH"], paths),
            table(["REQUESTS/S", "CLIENT", "SESSION", "MEMBER"], clients),
            self.notes.iter().map(|note| paint(DOUBTFUL, note) + "\n").collect(),
        ])
    }
}
