//! `take-over`: replaces a followed ZooKeeper.
//!
//! The two ensembles never both accept writes. The new one serves only after all old servers were seen stopped, and the
//! old servers are started only after an abort is committed. This command keeps no state, so it can be repeated after an
//! interruption at any point.

pub mod compare;
mod hazards;
mod members;
mod readers;
mod service;
mod shell;
mod stateful_set;
mod tails;

use std::ops::ControlFlow::{Break, Continue};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, anyhow};
use clap::Args;
use serde_json::json;
use zke_admin::follow::{FollowAnswer, FollowRequest, Phase};
use zke_wire::Zxid;

use self::members::Members;
use self::shell::{Commands, Shell};
use self::stateful_set::{OldSet, SetOptions};
use self::tails::{Newest, Voters};
use super::done;
use crate::common_args::EnsembleName;
use crate::exit::{Exit, sentence};
use crate::output::{self, Format, counted};
use crate::reach::Target;

/// The transactions that have not arrived lengthen the pause, so a take-over waits for a lag below this.
const LAG_MS_MAX: u64 = 5_000;
/// A log can look damaged for a moment while its server appends to it.
const REHEARSALS_MAX: u32 = 3;
/// The size of the transactions in one request and log entry, in Base64.
const APPEND_BYTES: usize = 512 << 10;

#[derive(Args)]
pub struct TakeOver {
    #[command(flatten)]
    pub named: EnsembleName,
    /// Check everything and read the old logs, but stop nothing
    #[arg(long)]
    dry_run: bool,
    /// End an interrupted take-over, and start the old servers again
    #[arg(long, conflicts_with = "dry_run")]
    abort: bool,
    /// Continue although zke status lists requests that zkd would refuse
    #[arg(long)]
    accept_warnings: bool,
    /// How long each step may take
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = crate::common_args::duration)]
    timeout: Duration,
    #[command(flatten)]
    commands: Commands,
    #[command(flatten)]
    set: SetOptions,
}

/// The user's way to control the old servers. Each step can be repeated.
trait OldServers {
    /// Refuses a take-over that would be unsafe, and prepares [`OldServers::tails`]. Stops nothing.
    async fn prepare(&self) -> Result<()>;
    /// Stops all servers, and keeps them down.
    async fn stop(&self) -> Result<()>;
    async fn start(&self) -> Result<()>;
    /// Returns the output of `zkd tail` for each server.
    async fn tails(&self, after: Zxid) -> Vec<Result<String>>;
    /// Leads the clients to the new members. Returns advice for the user.
    async fn hand_over(&self) -> Result<String>;
}

pub async fn run(target: &Target<'_>, asked: &TakeOver, format: Format) -> Result<()> {
    let members = Members::of(target, asked.timeout)?;
    let state = members.ask(&FollowRequest::Status).await?;
    if state.servers.is_empty() && state.status.is_active() {
        return Err(Exit::Conflict
            .because("this member does not know the old servers: give it the same settings as the others"));
    }
    let message = match OldSet::find(target, &asked.set, &state.servers, asked.timeout).await? {
        Some(set) => {
            let outcome = Move { asked, members, old: &set }.run(&state).await;
            set.clean_up().await;
            outcome?
        }
        None => {
            Move { asked, members, old: &Shell::of(&asked.commands, &state.servers, asked.timeout)? }
                .run(&state)
                .await?
        }
    };
    done(format, json!({"takenOver": !state.status.is_active() || !asked.dry_run && !asked.abort}), &message)
}

struct Move<'a, O> {
    asked: &'a TakeOver,
    members: Members<'a>,
    old: &'a O,
}

impl<O: OldServers> Move<'_, O> {
    async fn run(&self, state: &FollowAnswer) -> Result<String> {
        let outcome = match state.status.phase {
            _ if self.asked.abort => return self.abort_on_request().await,
            Phase::TakenOver if self.asked.dry_run => return Ok("zkd has taken over already".to_owned()),
            Phase::TakenOver => Ok("zkd has taken over already".to_owned()),
            Phase::Aborted | Phase::TakingOver if self.asked.dry_run => {
                return Err(Exit::Conflict.because(
                    "an earlier take-over is unfinished: run this command without --dry-run, or with --abort",
                ));
            }
            Phase::Aborted => {
                Err(anyhow!("an earlier attempt has failed, and ZooKeeper was not reached since"))
            }
            Phase::TakingOver => {
                self.old.prepare().await?;
                self.attempt().await
            }
            _ => {
                let plan = self.check().await.context("nothing was stopped")?;
                if self.asked.dry_run {
                    return Ok(format!("{plan}. A take-over is possible; nothing was stopped"));
                }
                output::note(&plan);
                self.attempt().await
            }
        };
        let message = match outcome {
            Ok(message) => message,
            Err(error) => self.settle(error).await?,
        };
        let advice = self
            .old
            .hand_over()
            .await
            .context("zkd has taken over, but clients may not find it: run this command again")?;
        Ok(format!("{message}. {advice}"))
    }

    /// Checks all that can be checked while ZooKeeper serves, and describes the result.
    async fn check(&self) -> Result<String> {
        let state = self.wait_until_current().await?;
        Voters::of(&state.configuration).expect_listed(state.servers.len())?;
        if !state.status.warnings.is_empty() && !self.asked.accept_warnings {
            return Err(Exit::Conflict.because(format!(
                "{}. Correct this, or add --accept-warnings",
                state.status.warnings.join("; ")
            )));
        }
        self.old.prepare().await?;
        let mut rehearsals = 1;
        while let Err(error) = self.newest_tail(&self.wait_until_current().await?).await {
            if rehearsals == REHEARSALS_MAX {
                return Err(error);
            }
            rehearsals += 1;
        }
        let servers = counted(state.servers.len(), "old server");
        Ok(format!("{servers} will be stopped, and their logs are readable. Proof: {}", state.status.proof))
    }

    async fn wait_until_current(&self) -> Result<FollowAnswer> {
        let judge = |state: &FollowAnswer| match (&state.obstacle, &state.status) {
            (_, status) if status.first_difference.is_some() => {
                Err(Exit::Conflict.because(compare::advice(status)))
            }
            // A copy can also replace a ZooKeeper that is down.
            (None, _) if state.running.is_empty() => Ok(Break(())),
            (None, status) if status.lag_ms.is_some_and(|lag_ms| lag_ms <= LAG_MS_MAX) => Ok(Break(())),
            (obstacle, status) => {
                let lag = || {
                    format!("the lag is above {LAG_MS_MAX} ms: wait for fewer writes, and check the clocks")
                };
                Ok(Continue(format!(
                    "waiting: {}",
                    status.problem.clone().or(obstacle.clone()).unwrap_or_else(lag)
                )))
            }
        };
        self.members.ask_until(&FollowRequest::Probe, judge).await
    }

    async fn attempt(&self) -> Result<String> {
        let attempt = self.members.ask(&FollowRequest::Prepare).await?.attempt;
        output::note("stopping the old servers. If this command is interrupted, run it again");
        let begun = Instant::now();
        self.old.stop().await.context("cannot stop the old servers")?;
        let has_stopped = |state: &FollowAnswer| {
            Ok(state
                .running
                .first()
                .map_or(Break(()), |server| Continue(format!("{server} still accepts connections"))))
        };
        let stopped = self.members.ask_until(&FollowRequest::Probe, has_stopped).await?;
        let Newest { server, transactions, zxid, epoch } = self.newest_tail(&stopped).await?;
        output::note(&format!(
            "adding {} from the log of server {server}",
            counted(transactions.len(), "transaction")
        ));
        let mut bytes = 0;
        let fits = |before: &String, next: &String| {
            bytes =
                Some(bytes + before.len()).filter(|bytes| bytes + next.len() <= APPEND_BYTES).unwrap_or(0);
            bytes > 0
        };
        for batch in transactions.chunk_by(fits) {
            self.members.ask(&FollowRequest::Append { attempt, transactions: batch.to_vec() }).await?;
        }
        self.members.ask(&FollowRequest::TakeOver { attempt, zxid, epoch }).await?;
        Ok(format!(
            "zkd has taken over at zxid {}, {:.1} s after the stop began",
            Zxid(zxid),
            begun.elapsed().as_secs_f64()
        ))
    }

    async fn newest_tail(&self, state: &FollowAnswer) -> Result<Newest> {
        Voters::of(&state.configuration).newest(self.old.tails(Zxid(state.zxid)).await, state.zxid)
    }

    /// Ends a failed attempt with an ensemble that serves. Succeeds if the take-over was committed after all.
    async fn settle(&self, failure: Error) -> Result<String> {
        let failure = sentence(&failure);
        match self.abort().await.with_context(|| format!("the take-over has failed ({failure})"))? {
            Owner::Zkd => Ok("zkd has taken over".to_owned()),
            Owner::ZooKeeper => {
                Err(anyhow!("the take-over was aborted, and the old servers were started again: {failure}"))
            }
        }
    }

    async fn abort_on_request(&self) -> Result<String> {
        match self.abort().await? {
            Owner::Zkd => Err(Exit::Conflict
                .because("zkd has taken over already, so nothing was started: to go back, use zkd export")),
            Owner::ZooKeeper => {
                Ok("the take-over is aborted, and the old servers were started again".to_owned())
            }
        }
    }

    async fn abort(&self) -> Result<Owner> {
        let state = self.members.ask(&FollowRequest::Abort).await;
        let state = state.context("the outcome is unknown. Do not start the old servers; run this command again when zkd has a leader")?;
        if !state.status.is_active() {
            return Ok(Owner::Zkd);
        }
        self.old
            .start()
            .await
            .context("the abort is committed, but not all old servers were started: start them yourself")?;
        let follows = |state: &FollowAnswer| {
            let is_aborted = state.status.phase == Phase::Aborted;
            Ok(if is_aborted {
                Continue("aborted: waiting until ZooKeeper is followed again".to_owned())
            } else {
                Break(())
            })
        };
        self.members
            .ask_until(&FollowRequest::Status, follows)
            .await
            .context("the old servers were started again")?;
        Ok(Owner::ZooKeeper)
    }
}

/// The ensemble that may accept writes.
enum Owner {
    ZooKeeper,
    Zkd,
}
