//! `top`: the load of all members, measured for one second in each round.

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
use zke_admin::insight::{BusyClient, BusyPath, Load, Summary};
use zke_admin::usage::{Sum, Usage};

use self::sums::{Figure, Sums, remainder};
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
    clients: Vec<FromMember<BusyClient>>,
    users: Vec<Sum>,
    addresses: Vec<Address>,
    subtrees: Vec<Sum>,
    remainder: Remainder,
    notes: Vec<String>,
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
    clients: Usage,
    users: Usage,
    addresses: Usage,
    subtrees: Usage,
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
            let answer = async {
                let summary = summary?;
                anyhow::Ok((target.load(member, &summary).await?, summary))
            };
            answer.await.map_err(|error| format!("{}: {}", member.name, sentence(&error)))
        });
        let mut round = Self { time: format!("{:.0}", Timestamp::now()), ..Self::default() };
        let mut answered = Vec::new();
        for answer in join_all(answers).await {
            let Ok((load, summary)) = answer.map_err(|note| round.notes.push(note)) else { continue };
            round.notes.extend(notes(target, &summary, &load));
            answered.push(summary.clone());
            let role = if summary.serving { summary.role } else { "not serving".to_owned() };
            round.members.push(Row { name: summary.name, role, connections: summary.connections, load });
        }
        round.notes.extend(left_out(target, &answered));
        round.notes.sort();
        round.notes.dedup();
        round
    }

    /// Moves the lists of the members into those of the ensemble.
    fn sum_up(&mut self, figure: Figure, limit: usize) {
        let (mut total, mut paths) = (Usage::default(), BTreeMap::<_, (u64, u64)>::new());
        let [mut users, mut addresses, mut subtrees] = <[Sums; 3]>::default();
        for Row { name, connections, load, .. } in &mut self.members {
            total += load.total.unwrap_or(Usage {
                requests: load.requests,
                connections: *connections,
                ..Usage::default()
            });
            users.add(load.users.take());
            addresses.add(load.addresses.take());
            subtrees.add(load.subtrees.take());
            self.clients.extend(of(name, load.clients.take().unwrap_or_default()));
            for BusyPath { path, reads, writes } in load.paths.take().into_iter().flatten() {
                let sum = paths.entry(path).or_default();
                *sum = (sum.0 + reads, sum.1 + writes);
            }
        }
        self.paths =
            paths.into_iter().map(|(path, (reads, writes))| BusyPath { path, reads, writes }).collect();
        self.paths.sort_by_key(|one| Reverse(one.reads + one.writes));
        self.paths.truncate(limit);
        self.clients.retain(|one| figure.of(one.value.usage) > 0);
        self.clients.sort_by_key(|one| figure.rank(one.value.usage));
        self.clients.truncate(limit);
        self.users = users.largest(figure, limit);
        self.subtrees = subtrees.disjoint_subtrees(figure).largest(figure, limit);
        let addresses = addresses.largest(figure, limit);
        let rest = |rows: &[Sum]| remainder(total, rows.iter().map(|row| row.usage));
        self.remainder = Remainder {
            clients: remainder(total, self.clients.iter().map(|one| one.value.usage)),
            users: rest(&self.users),
            addresses: rest(&addresses),
            subtrees: rest(&self.subtrees),
        };
        self.addresses = addresses.into_iter().map(|sum| Address { sum, pod: None }).collect();
    }
}

/// Returns the problems of a member, and says what its answer lacks.
fn notes(target: &Target<'_>, summary: &Summary, load: &Load) -> Vec<String> {
    let (name, how) = (&summary.name, target.how_to_see_all());
    let mut notes: Vec<_> =
        summary.problem.iter().chain(&summary.warning).map(|text| format!("{name}: {text}")).collect();
    if load.clients.is_none() {
        notes.push(
            "To see clients, add cons to 4lw.commands.whitelist, which shows them to every client."
                .to_owned(),
        );
    }
    if !has_insight(summary) {
        notes.push(
            "These servers report no paths, and their latency is the mean since their start.".to_owned(),
        );
        return notes;
    }
    if load.paths.is_none() {
        notes.push(format!(
            "To see paths, {how}. Or add wchp to 4lw.commands.whitelist, which shows them to every client."
        ));
    }
    if !summary.has_session_details {
        notes.push(format!("{name} is too old to report users, addresses and subtrees."));
    } else if load.users.is_none() {
        notes.push(format!("To see users, {how}."));
    }
    notes
}
