//! `top`: the load of all members, measured for one second in each round.

mod figures;
mod notes;
mod sums;
mod text;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};
use zke_admin::insight::{BusyClient, BusyPath, Load};
use zke_admin::usage::{Sum, Usage};

use self::figures::Figures;
use self::sums::{Figure, Sums};
use super::{FromMember, left_out, of};
use crate::common_args::{EnsembleName, duration};
use crate::exit::{Exit, interruptible, sentence};
use crate::output::{self, Format};
use crate::reach::Target;
use crate::reach::client_pods::PodNames;
use crate::reach::member::has_insight;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";
/// The number of rows of each list with which a round fits on a screen.
const ROWS_ON_SCREEN: usize = 3;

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
    /// Show this many rows of each list. The live view shows 3 by default
    #[arg(long, value_name = "N", default_value_t = 6)]
    limit: usize,
    /// The figure that chooses and orders the users, addresses, subtrees and clients
    #[arg(long, default_value = "requests")]
    sort: Figure,
}

#[derive(Default, Serialize)]
struct Round {
    time: String,
    members: Vec<Row>,
    paths: Vec<BusyPath>,
    clients: Vec<FromMember<Client>>,
    users: Vec<Sum>,
    addresses: Vec<Address>,
    subtrees: Vec<Sum>,
    remainder: Remainder,
    notes: Vec<String>,
    /// Whether the load of some members is unknown.
    #[serde(skip)]
    lacks_members: bool,
}

#[derive(Serialize)]
struct Client {
    client: String,
    session: String,
    #[serde(flatten)]
    figures: Figures,
}

#[derive(Serialize)]
struct Address {
    #[serde(flatten)]
    sum: Sum,
    pod: Option<String>,
}

/// The load that each list does not show.
#[derive(Default, Serialize)]
struct Remainder {
    clients: Figures,
    users: Figures,
    addresses: Figures,
    subtrees: Figures,
}

#[derive(Serialize)]
struct Row {
    name: String,
    role: String,
    connections: Option<u64>,
    /// `None` if the member reports no figures.
    #[serde(flatten)]
    load: Option<Load>,
}

pub async fn run(target: &Target<'_>, asked: &Top, format: Format) -> Result<()> {
    let (rounds, clear) = if output::is_terminal() { (u64::MAX, CLEAR_SCREEN) } else { (1, "") };
    let (mut next, mut has_answers, mut pods) = (Instant::now(), true, PodNames::default());
    let is_live = output::is_terminal() && format == Format::Text;
    let limit =
        if is_live && !target.place.typed.contains_key("limit") { ROWS_ON_SCREEN } else { asked.limit };
    for _ in 0..asked.count.unwrap_or(rounds) {
        sleep_until(next).await;
        next = Instant::now() + asked.interval;
        let mut round = Round::measure_to_the_end(target).await?;
        round.sum_up(asked.sort, limit);
        pods.update(target, round.addresses.iter().map(|one| &one.sum.name)).await;
        round.addresses.iter_mut().for_each(|one| one.pod = pods.get(&one.sum.name));
        has_answers = !round.members.is_empty();
        format.print_next(&round, || format!("{clear}{}", round.text()))?;
    }
    if has_answers { Ok(()) } else { Err(Exit::Unavailable.because("no member answers: see zke status")) }
}

impl Round {
    /// After Ctrl-C, lets the sessions of a login close. Otherwise they would count as expired.
    async fn measure_to_the_end(target: &Target<'_>) -> Result<Self> {
        let mut measuring = pin!(Self::measure(target));
        let round = interruptible(async { Ok(measuring.as_mut().await) }).await;
        if round.is_err() && target.place.login.is_given() {
            measuring.await;
        }
        round
    }

    async fn measure(target: &Target<'_>) -> Self {
        let answers = target.survey().await.into_iter().map(async |(member, summary)| {
            let failed = |error| format!("{}: {}", member.name, sentence(&error));
            let summary = summary.map_err(failed)?;
            Ok((target.load(member, &summary).await.map_err(failed), summary))
        });
        let mut round = Self { time: format!("{:.0}", Timestamp::now()), ..Self::default() };
        let (mut summaries, mut loads) = (Vec::new(), Vec::new());
        for answer in join_all(answers).await {
            let Ok((load, summary)) = answer.map_err(|note| round.notes.push(note)) else { continue };
            summaries.push(summary.clone());
            loads.extend(load.map_err(|note| round.notes.push(note)).map(|load| (summary, load)));
        }
        round.notes.extend(left_out(target, &summaries));
        // Each note so far is about a member without an answer.
        round.lacks_members = !round.notes.is_empty() || loads.iter().any(|(_, load)| load.is_none());
        round.notes.extend(notes::of(&loads, |members| target.how_to_see_all(members)));
        round.notes.sort();
        round.notes.dedup();
        for (summary, load) in loads {
            let connections = (has_insight(&summary) || load.is_some()).then_some(summary.connections);
            let role = if summary.serving { summary.role } else { "not serving".to_owned() };
            round.members.push(Row { name: summary.name, role, connections, load });
        }
        round
    }

    /// Moves the lists of the members into those of the ensemble.
    fn sum_up(&mut self, figure: Figure, limit: usize) {
        let (mut total, mut paths) = (Figures::from(Usage::default()), BTreeMap::<_, (u64, u64)>::new());
        let [mut users, mut addresses, mut subtrees] = <[Sums; 3]>::default();
        for Row { name, connections, load, .. } in &mut self.members {
            let Some(load) = load else {
                total = Figures::default();
                continue;
            };
            let basic = Figures { connections: *connections, ..Figures::of_requests(load.requests) };
            total = total.plus(load.total.map_or(basic, Figures::from));
            users.add(load.users.take());
            addresses.add(load.addresses.take());
            subtrees.add(load.subtrees.take());
            // ZooKeeper and earlier releases count only requests.
            let has_all = load.total.is_some();
            let clients =
                load.clients.take().into_iter().flatten().map(|BusyClient { client, session, usage }| {
                    let basic = Figures { connections: Some(1), ..Figures::of_requests(usage.requests) };
                    Client { client, session, figures: if has_all { usage.into() } else { basic } }
                });
            self.clients.extend(of(name, clients));
            for BusyPath { path, reads, writes } in load.paths.take().into_iter().flatten() {
                let sum = paths.entry(path).or_default();
                *sum = (sum.0 + reads, sum.1 + writes);
            }
        }
        self.paths =
            paths.into_iter().map(|(path, (reads, writes))| BusyPath { path, reads, writes }).collect();
        self.paths.sort_by_key(|one| Reverse(one.reads + one.writes));
        self.paths.truncate(limit);
        self.clients.retain(|one| one.value.figures.get(figure) != Some(0));
        self.clients.sort_by_key(|one| Reverse((one.value.figures.get(figure), one.value.figures)));
        self.clients.truncate(limit);
        self.users = users.largest(figure, limit);
        self.subtrees = subtrees.disjoint_subtrees(figure).largest(figure, limit);
        let addresses = addresses.largest(figure, limit);
        let rest = |rows: &[Sum]| rows.iter().map(|row| row.usage.into()).fold(total, Figures::minus);
        self.remainder = Remainder {
            clients: self.clients.iter().map(|one| one.value.figures).fold(total, Figures::minus),
            users: rest(&self.users),
            addresses: rest(&addresses),
            subtrees: rest(&self.subtrees),
        };
        self.addresses = addresses.into_iter().map(|sum| Address { sum, pod: None }).collect();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_figure_that_a_member_does_not_report_is_not_shown_as_zero() {
        let usage = Usage { requests: 4, bytes: 80, connections: 1, ..Usage::default() };
        let clients =
            |client: &str| Some(vec![BusyClient { client: client.into(), session: "0x1".into(), usage }]);
        let users = Some(vec![Sum { name: "app".into(), usage }]);
        let detailed =
            Load { requests: 4, total: Some(usage), users, clients: clients("new"), ..Load::default() };
        let basic = Load { requests: 9, clients: clients("old"), ..Load::default() };
        let round = |other: Option<Load>| {
            let row = |load: Option<Load>| Row {
                name: "m".into(),
                role: "follower".into(),
                connections: load.as_ref().map(|_| 2),
                load,
            };
            let mut round =
                Round { members: vec![row(Some(detailed.clone())), row(other)], ..Round::default() };
            round.sum_up(Figure::Bytes, 6);
            (round.text().split_whitespace().collect::<Vec<_>>().join(" "), json!(round))
        };
        let (text, json) = round(Some(basic));
        assert!(text.contains("9 - - 2 - - (all others)") && text.contains("4 - - 1 - - old"), "{text}");
        assert!(
            json["remainder"]["users"]["bytes"].is_null() && json["clients"][1]["errors"].is_null(),
            "{json}"
        );
        let (text, _) = round(None);
        assert!(text.contains("- - - - - - (all others)") && text.contains("m follower - - - -"), "{text}");
        let (text, json) = round(Some(detailed.clone()));
        assert!(!text.contains("(all others)") && json["remainder"]["users"]["bytes"] == 0, "{text}");
    }
}
