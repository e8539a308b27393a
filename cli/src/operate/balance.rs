//! `balance`: closes a few connections of the member that has the most, counts again, and repeats.
//!
//! Clients choose their next member themselves, and some choose the same one. So the number of closed connections has a
//! limit that is fixed at the start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::Break;
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use indicatif::ProgressBar;
use serde_json::json;
use zke_admin::insight::Summary;
use zke_admin::v1::CloseConnectionsRequest;
use zke_api::request::CloseConnections;

use super::{until, waiting_for_operator, withdrawing};
use crate::common_args::{EnsembleName, duration};
use crate::exit::Exit;
use crate::output::{self, Format, PLAIN, cell, counted, paragraphs, table};
use crate::reach::member::{Member, needs_socket};
use crate::reach::{Deployment, Target};

/// Time limit for the operator to forward a request. It needs a second, unless it is restarting.
const OPERATOR_LIMIT: Duration = Duration::from_secs(90);
/// Connections that may be closed for each one that must move. After scaling from three to five members, only two of
/// five clients reconnect to a new member.
const ATTEMPTS_PER_MOVE: u64 = 3;

#[derive(Args)]
pub struct Balance {
    #[command(flatten)]
    pub named: EnsembleName,
    /// Close at most this many connections at a time
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    batch: u32,
    /// The pause after each batch, in which its clients reconnect
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration)]
    interval: Duration,
    /// Only show how many connections would have to move
    #[arg(long)]
    dry_run: bool,
}

/// The number of connections of each member.
type Counts = BTreeMap<String, u64>;

pub async fn run(target: &Target<'_>, asked: &Balance, format: Format) -> Result<()> {
    let before = counts(&serving(target).await?);
    let share = share(&before);
    let (mut closed, mut after) = (0, Counts::new());
    if !asked.dry_run {
        closed = withdrawing(
            target.deployment.managed(),
            CloseConnections::ANNOTATION,
            asked.even(target, &before),
        )
        .await?;
        after = counts(&serving(target).await?);
    }
    let left = excess(if asked.dry_run { &before } else { &after }, share);
    let outcome = match left {
        0 => "the load is even".to_owned(),
        _ if asked.dry_run => format!("{left} would have to move (dry run)"),
        _ => format!(
            "{left} more would have to move, but their clients own ephemeral nodes, write all the time, \
             or reconnect to a busy member"
        ),
    };
    let row =
        |(name, count): (&String, &u64)| (PLAIN, [name.clone(), count.to_string(), cell(after.get(name))]);
    format.print(&json!({"closed": closed, "excess": left, "before": before, "after": after}), || {
        paragraphs([
            table(["MEMBER", "BEFORE", "AFTER"], before.iter().map(row)),
            format!("closed {}; {outcome}\n", counted(closed, "connection")),
        ])
    })
}

impl Balance {
    /// Returns the number of closed connections.
    async fn even(&self, target: &Target<'_>, before: &Counts) -> Result<u64> {
        // The share is computed from the first count, because later counts miss the clients that are reconnecting.
        let share = share(before);
        let moves = excess(before, share);
        let bar = output::progress("moving clients", Some(moves as usize));
        let (mut closed, mut exhausted) = (0, BTreeSet::new());
        while closed < moves * ATTEMPTS_PER_MOVE {
            let members = serving(target).await?;
            bar.set_position(moves.saturating_sub(excess(&counts(&members), share)));
            let full =
                members.iter().filter(|(_, one)| one.connections > share && !exhausted.contains(&one.name));
            let Some((member, summary)) =
                full.max_by_key(|(member, one)| (member.has_socket(), one.connections))
            else {
                break;
            };
            if closed > 0 && target.deployment.managed().is_none() && !member.has_socket() {
                bar.suspend(|| {
                    output::note(&format!("warning: to continue, {}", needs_socket(&summary.name)))
                });
                break;
            }
            let count =
                (summary.connections - share).min(moves * ATTEMPTS_PER_MOVE - closed).min(self.batch.into());
            match close(target, member, summary, count as u32, &bar).await? {
                0 => drop(exhausted.insert(summary.name.clone())),
                some => {
                    closed += some;
                    tokio::time::sleep(self.interval).await;
                }
            }
        }
        Ok(closed)
    }
}

async fn close(
    target: &Target<'_>,
    member: &Member,
    before: &Summary,
    count: u32,
    bar: &ProgressBar,
) -> Result<u64> {
    let ticket = before.close_ticket;
    let managed = match &target.deployment {
        Deployment::Operator(managed) => managed,
        Deployment::Chart(ensemble) => return Err(ensemble.needs_operator("restart some of the clients")),
        Deployment::Machines => {
            let request = CloseConnectionsRequest { expect_ticket: ticket, count };
            let answer = member.admin(async |admin| admin.close_connections(request).await).await?;
            return Ok(answer.closed.into());
        }
    };
    let request = CloseConnections { pod: before.name.clone(), count, ticket };
    managed.annotate(CloseConnections::ANNOTATION, Some(&request.to_string())).await?;
    let poll = async || match member.summary().await? {
        now if now.close_ticket == ticket => waiting_for_operator(),
        now => Ok(Break(now.closed_on_request.saturating_sub(before.closed_on_request))),
    };
    until(bar, OPERATOR_LIMIT, poll).await
}

/// Returns all members. Fails if one is missing, so that no client is disturbed during an outage.
async fn serving<'a>(target: &'a Target<'_>) -> Result<Vec<(&'a Member, Summary)>> {
    let members = target.reachable().await?;
    let serves = |name: &String| members.iter().any(|(_, one)| one.name == *name && one.serving);
    let peers = members.iter().flat_map(|(_, summary)| &summary.peers);
    if let Some(missing) = peers.map(|peer| &peer.name).find(|name| !serves(name)) {
        let advice = match target.deployment {
            Deployment::Operator(_) => "see zke status",
            Deployment::Chart(_) | Deployment::Machines => "start it, and name all servers with --hosts",
        };
        return Err(Exit::Degraded.because(format!("cannot balance without {missing}: {advice}")));
    }
    Ok(members)
}

fn counts(members: &[(&Member, Summary)]) -> Counts {
    members.iter().map(|(_, summary)| (summary.name.clone(), summary.connections)).collect()
}

/// Returns the most connections that a member may keep: a tenth more than the mean.
fn share(counts: &Counts) -> u64 {
    (counts.values().sum::<u64>() * 11).div_ceil(counts.len().max(1) as u64 * 10)
}

fn excess(counts: &Counts, share: u64) -> u64 {
    counts.values().map(|count| count.saturating_sub(share)).sum()
}
