//! `take-over`: replaces a followed ZooKeeper.
//!
//! The two ensembles never both accept writes. The new one serves only after all old servers were seen stopped, and the
//! old servers are started only after an abort is committed. This command keeps no state, so it can be repeated after an
//! interruption at any point. [`steps`] chooses each step, and this module takes it.

pub mod compare;
mod hazards;
mod members;
mod readers;
mod service;
mod shell;
mod stateful_set;
mod steps;
mod tails;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow::{Break, Continue};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use serde_json::json;
use zke_admin::follow::{FollowAnswer, FollowRequest};
use zke_wire::Zxid;

use self::members::Members;
use self::shell::{Commands, Shell};
use self::stateful_set::{OldSet, SetOptions};
use self::steps::{Goal, Seen, Step};
use super::{PollResult, done};
use crate::common_args::EnsembleName;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::Target;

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

/// The ensemble that follows the old servers.
trait NewMembers {
    /// Repeats the request until `judge` accepts the answer.
    async fn ask_until(
        &self,
        request: &FollowRequest,
        judge: impl Fn(&FollowAnswer) -> PollResult<()>,
    ) -> Result<FollowAnswer>;

    async fn ask(&self, request: &FollowRequest) -> Result<FollowAnswer> {
        self.ask_until(request, |_| Ok(Break(()))).await
    }
}

pub async fn run(target: &Target<'_>, asked: &TakeOver, format: Format) -> Result<()> {
    let members = Members::of(target, asked.timeout)?;
    let state = members.ask(&FollowRequest::Status).await?;
    if state.servers.is_empty() && state.status.is_active() {
        return Err(Exit::Conflict
            .because("this member does not know the old servers: give it the same settings as the others"));
    }
    let goal = match asked {
        TakeOver { abort: true, .. } => Goal::Abort,
        TakeOver { dry_run: true, .. } => Goal::Rehearse,
        _ => Goal::TakeOver,
    };
    let command = Move { goal, accepts_warnings: asked.accept_warnings, note: output::note };
    let message = match OldSet::find(target, &asked.set, &state.servers, asked.timeout).await? {
        Some(set) => {
            let outcome = command.run(&members, &set, &state).await;
            set.clean_up().await;
            outcome?
        }
        None => {
            command.run(&members, &Shell::of(&asked.commands, &state.servers, asked.timeout)?, &state).await?
        }
    };
    done(format, json!({"takenOver": !state.status.is_active() || goal == Goal::TakeOver}), &message)
}

struct Move {
    goal: Goal,
    accepts_warnings: bool,
    /// Shows the progress to the user.
    note: fn(&str),
}

impl Move {
    /// Takes steps until the command has its final message.
    async fn run(
        &self,
        new: &impl NewMembers,
        old: &impl OldServers,
        state: &FollowAnswer,
    ) -> Result<String> {
        let mut next = steps::first(self.goal, self.accepts_warnings, &state.status.phase)?;
        let mut stop_began = Instant::now();
        loop {
            let step = match next {
                Continue(step) => step,
                Break(message) => return Ok(message),
            };
            if let Some(text) = step.announcement() {
                (self.note)(&text);
            }
            if matches!(step, Step::Stop { .. }) {
                stop_began = Instant::now();
            }
            let outcome =
                take(&step, new, old).await.map(|seen| Seen { pause: stop_began.elapsed(), ..seen });
            next = steps::next(self.goal, step, outcome)?;
        }
    }
}

async fn take(step: &Step, new: &impl NewMembers, old: &impl OldServers) -> Result<Seen> {
    let mut seen = Seen::default();
    match *step {
        Step::Check { .. } => seen.state = new.ask_until(&FollowRequest::Probe, steps::is_current).await?,
        Step::Prepare | Step::Resume => old.prepare().await?,
        Step::Rehearse { .. } => {
            seen.state = new.ask_until(&FollowRequest::Probe, steps::is_current).await?;
            seen.logs = old.tails(Zxid(seen.state.zxid)).await;
        }
        Step::Begin { .. } => seen.state = new.ask(&FollowRequest::Prepare).await?,
        Step::Stop { .. } => old.stop().await?,
        Step::ReadLogs { .. } => {
            seen.state = new.ask_until(&FollowRequest::Probe, steps::has_stopped).await?;
            seen.logs = old.tails(Zxid(seen.state.zxid)).await;
        }
        Step::Append { attempt, ref log } => {
            for batch in steps::batches(&log.transactions) {
                new.ask(&FollowRequest::Append { attempt, transactions: batch.to_vec() }).await?;
            }
        }
        Step::Commit { attempt, zxid, epoch } => {
            seen.state = new.ask(&FollowRequest::TakeOver { attempt, zxid, epoch }).await?
        }
        Step::HandOver { .. } => seen.advice = old.hand_over().await?,
        Step::Abort { .. } => seen.state = new.ask(&FollowRequest::Abort).await?,
        Step::Start { .. } => old.start().await?,
        Step::AwaitFollowing { .. } => {
            seen.state = new.ask_until(&FollowRequest::Status, steps::follows_again).await?
        }
    }
    Ok(seen)
}
