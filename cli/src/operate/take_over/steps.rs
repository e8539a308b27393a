//! Chooses the next step of a take-over. Pure.
//!
//! The first step depends only on the phase that the members have committed, so another command can continue an
//! interrupted one. Each failure from [`Step::Begin`] to [`Step::Commit`] leads to [`Step::Abort`], and only the answer to
//! that step decides which ensemble serves.

use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use anyhow::{Error, Result, bail};
use zke_admin::follow::{FollowAnswer, Phase};
use zke_wire::Zxid;

use super::checks::{Checks, expect_reached};
use super::compare;
use super::tails::{Newest, Voters};
use crate::exit::{Exit, sentence};
use crate::operate::PollResult;
use crate::output::counted;

/// The transactions that have not arrived lengthen the pause, so a take-over waits for a lag below this.
const LAG_MS_MAX: u64 = 5_000;
/// A log can look damaged for a moment while its server appends to it.
const REHEARSALS_MAX: u32 = 3;
/// These polls take about ten seconds. A new member gets its vote after five.
pub const MEMBER_POLLS_MAX: u32 = 15;
/// The size of the transactions in one request and log entry, in Base64.
const APPEND_BYTES: usize = 512 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    TakeOver,
    Rehearse,
    Abort,
}

/// The steps, in their order. `failure` is the cause of an abort, or `None` if the user has requested it.
pub enum Step {
    /// Waits until the copy is current.
    Check,
    /// Checks that the old servers can be controlled.
    Prepare,
    /// Reads the logs of the running old servers. The first rehearsal has the number 1.
    Rehearse {
        number: u32,
    },
    /// Like `Prepare`, for an unfinished take-over, which needs no rehearsal.
    Resume,
    /// Commits a new attempt.
    Begin {
        plan: Option<String>,
    },
    Stop {
        attempt: u64,
    },
    /// Waits until no old server accepts connections, and then reads their logs.
    ReadLogs {
        attempt: u64,
    },
    Append {
        attempt: u64,
        log: Newest,
    },
    /// The point of no return.
    Commit {
        attempt: u64,
        zxid: i64,
        epoch: u32,
    },
    HandOver {
        message: String,
    },
    Abort {
        failure: Option<String>,
    },
    Start {
        failure: Option<String>,
    },
    AwaitFollowing {
        failure: Option<String>,
    },
}

/// The results of a step. Those that the step does not produce are empty.
#[derive(Default)]
pub struct Seen {
    pub state: FollowAnswer,
    /// The output of `zkd tail` for each old server that is not switched off.
    pub logs: Vec<Result<String>>,
    /// The advice of [`Step::HandOver`].
    pub advice: String,
    /// The time since [`Step::Stop`] began.
    pub pause: Duration,
}

/// The next step, or the message or the error with which the command ends.
pub type Next = Result<ControlFlow<String, Step>>;

impl Step {
    /// Returns the text that the user sees before the step.
    pub fn announcement(&self) -> Option<String> {
        match self {
            Self::Begin { plan } => plan.clone(),
            Self::Stop { .. } => {
                Some("stopping the old servers. If this command is interrupted, run it again".to_owned())
            }
            Self::Append { log, .. } => {
                let transactions = counted(log.transactions.len(), "transaction");
                Some(format!("adding {transactions} from the log of server {}", log.server))
            }
            _ => None,
        }
    }
}

pub fn first(goal: Goal, phase: &Phase) -> Next {
    let message = "zkd has taken over already".to_owned();
    Ok(Continue(match (goal, phase) {
        (Goal::Abort, _) => Step::Abort { failure: None },
        (Goal::Rehearse, Phase::TakenOver) => return Ok(Break(message)),
        (Goal::Rehearse, Phase::TakingOver | Phase::Aborted) => {
            return Err(Exit::Conflict.because(
                "an earlier take-over is unfinished: run this command without --dry-run, or with --abort",
            ));
        }
        (Goal::TakeOver, Phase::TakenOver) => Step::HandOver { message },
        (Goal::TakeOver, Phase::TakingOver) => Step::Resume,
        (Goal::TakeOver, Phase::Aborted) => Step::Abort {
            failure: Some("an earlier attempt has failed, and ZooKeeper was not reached since".to_owned()),
        },
        // In an unknown phase, the members still report their obstacle, and refuse each step that does not fit.
        (_, Phase::Copying | Phase::Following | Phase::Disconnected | Phase::Unknown(_)) => Step::Check,
    }))
}

/// Returns what follows `step`. A step that has failed may still have had its effect.
pub fn next(goal: Goal, checks: &Checks, step: Step, outcome: Result<Seen>) -> Next {
    let Seen { state, logs, advice, pause } = match outcome {
        Ok(seen) => seen,
        Err(error) => return after_failure(step, error),
    };
    let voters = Voters::of(&state.configuration);
    Ok(Continue(match step {
        Step::Check => match checks.ensembles(&state) {
            Ok(()) => Step::Prepare,
            Err(error) => return after_failure(step, error),
        },
        Step::Prepare => Step::Rehearse { number: 1 },
        Step::Rehearse { number } => {
            // The preparation can take minutes.
            let checked = checks.ensembles(&state).and_then(|()| expect_reached(&logs));
            let checked =
                checked.and_then(|()| voters.expect_distinct(&logs, state.zxid, state.servers.len()));
            let stopped = logs.len();
            match checked.map(|()| voters.newest(logs, state.zxid)) {
                Ok(Ok(_)) => return Ok(after_rehearsal(goal, &state, stopped)),
                Ok(Err(_)) if number < REHEARSALS_MAX => Step::Rehearse { number: number + 1 },
                Ok(Err(error)) | Err(error) => return after_failure(step, error),
            }
        }
        Step::Resume => Step::Begin { plan: None },
        Step::Begin { .. } => Step::Stop { attempt: state.attempt },
        Step::Stop { attempt } => Step::ReadLogs { attempt },
        Step::ReadLogs { attempt } => match voters.newest(logs, state.zxid) {
            Ok(log) => Step::Append { attempt, log },
            Err(error) => return after_failure(step, error),
        },
        Step::Append { attempt, log } => Step::Commit { attempt, zxid: log.zxid, epoch: log.epoch },
        Step::Commit { zxid, .. } => {
            let (zxid, seconds) = (Zxid(zxid), pause.as_secs_f64());
            Step::HandOver {
                message: format!("zkd has taken over at zxid {zxid}, {seconds:.1} s after the stop began"),
            }
        }
        Step::HandOver { message } => return Ok(Break(format!("{message}. {advice}"))),
        Step::Abort { failure } if state.status.is_active() => Step::Start { failure },
        Step::Abort { failure: Some(_) } => Step::HandOver { message: "zkd has taken over".to_owned() },
        Step::Abort { failure: None } => {
            return Err(Exit::Conflict
                .because("zkd has taken over already, so nothing was started: to go back, use zkd export"));
        }
        Step::Start { failure } => Step::AwaitFollowing { failure },
        Step::AwaitFollowing { failure: Some(failure) } => {
            bail!("the take-over was aborted, and the old servers were started again: {failure}")
        }
        Step::AwaitFollowing { failure: None } => {
            return Ok(Break("the take-over is aborted, and the old servers were started again".to_owned()));
        }
    }))
}

fn after_failure(step: Step, error: Error) -> Next {
    let abort = |error| Ok(Continue(Step::Abort { failure: Some(sentence(&error)) }));
    let (failure, consequence) = match step {
        Step::Check | Step::Prepare | Step::Rehearse { .. } => (None, "nothing was stopped"),
        Step::Resume => return Err(error),
        Step::Stop { .. } => return abort(error.context("cannot stop the old servers")),
        Step::Begin { .. } | Step::ReadLogs { .. } | Step::Append { .. } | Step::Commit { .. } => {
            return abort(error);
        }
        Step::HandOver { .. } => {
            (None, "zkd has taken over, but clients may not find it: run this command again")
        }
        Step::Abort { failure } => (
            failure,
            "the outcome is unknown. Do not start the old servers; run this command again when zkd has a leader",
        ),
        Step::Start { failure } => {
            (failure, "the abort is committed, but not all old servers were started: start them yourself")
        }
        Step::AwaitFollowing { failure } => (failure, "the old servers were started again"),
    };
    let error = error.context(consequence);
    Err(match failure {
        Some(failure) => error.context(format!("the take-over has failed ({failure})")),
        None => error,
    })
}

fn after_rehearsal(goal: Goal, state: &FollowAnswer, stopped: usize) -> ControlFlow<String, Step> {
    let servers = counted(stopped, "old server");
    let plan = format!(
        "{servers} will be stopped, and enough of their logs are readable. Proof: {}",
        state.status.proof
    );
    match goal {
        Goal::TakeOver => Continue(Step::Begin { plan: Some(plan) }),
        _ => Break(format!("{plan}. A take-over is possible; nothing was stopped")),
    }
}

/// Waits until the copy is current, and briefly for new members that have just started. `polls` counts the earlier answers.
pub fn is_current(state: &FollowAnswer, polls: u32) -> PollResult<()> {
    if let Some(member) = state.members.iter().find(|member| !member.is_ready && polls < MEMBER_POLLS_MAX) {
        return Ok(Continue(format!("waiting for the new member {}", member.name)));
    }
    match (&state.obstacle, &state.status) {
        (_, status) if status.first_difference.is_some() => {
            Err(Exit::Conflict.because(compare::advice(status)))
        }
        // A copy can also replace a ZooKeeper that is down.
        (None, _) if state.running.is_empty() => Ok(Break(())),
        (None, status) if status.lag_ms.is_some_and(|lag_ms| lag_ms <= LAG_MS_MAX) => Ok(Break(())),
        (obstacle, status) => {
            let lag =
                || format!("the lag is above {LAG_MS_MAX} ms: wait for fewer writes, and check the clocks");
            Ok(Continue(format!(
                "waiting: {}",
                status.problem.clone().or(obstacle.clone()).unwrap_or_else(lag)
            )))
        }
    }
}

pub fn has_stopped(state: &FollowAnswer) -> PollResult<()> {
    let running = state.running.first();
    Ok(running.map_or(Break(()), |server| Continue(format!("{server} still accepts connections"))))
}

pub fn follows_again(state: &FollowAnswer) -> PollResult<()> {
    Ok(match state.status.phase {
        Phase::Aborted => Continue("aborted: waiting until ZooKeeper is followed again".to_owned()),
        _ => Break(()),
    })
}

/// Splits the transactions into requests of at most [`APPEND_BYTES`]. A larger transaction gets its own request.
pub fn batches(transactions: &[String]) -> impl Iterator<Item = &[String]> {
    let mut bytes = 0;
    let fits = move |before: &String, next: &String| {
        bytes = Some(bytes + before.len()).filter(|bytes| bytes + next.len() <= APPEND_BYTES).unwrap_or(0);
        bytes > 0
    };
    transactions.chunk_by(fits)
}
