//! `status`: an overview that combines the answers of the members with the report of the operator.
//!
//! The members are queried directly, so the overview is also correct while the operator is down.

mod overview;
#[cfg(test)]
mod released;
mod rollout;
mod swap;
#[cfg(test)]
mod tests;
mod watches;

use anyhow::Result;
use jiff::Timestamp;
use zke_admin::insight::{Peer, Progress, Summary, SwapStage};
use zke_admin::leader_change::LeaderChange;
use zke_api::{MemberRole, MemberState, RecoveryPoint, RecoveryState, ZkEnsembleStatus, condition};

use crate::exit::{Exit, sentence};
use crate::output::{Format, age};
use crate::reach::cluster::is_observed;
use crate::reach::{Deployment, Target, leads};
use overview::{Health, Operator, Overview, Row, State};

const LAGS: &str = "it is behind the leader: if this lasts, check its disk and its network";

/// The state of an ensemble according to Kubernetes.
#[derive(Clone, Copy)]
struct KubernetesStatus<'a> {
    status: &'a ZkEnsembleStatus,
    is_current: bool,
}

pub async fn run(target: &Target<'_>, format: Format) -> Result<()> {
    let overview = collect(target).await;
    format.print(&overview, || overview.text())?;
    match overview.health {
        Health::Healthy => Ok(()),
        Health::Degraded => Err(Exit::Degraded.into()),
        Health::Unavailable | Health::Hibernated => Err(Exit::Unavailable.into()),
    }
}

pub async fn collect(target: &Target<'_>) -> Overview {
    let answers: Vec<_> =
        target.survey().await.into_iter().map(|(member, answer)| (member.name.clone(), answer)).collect();
    let (name, reported) = match &target.deployment {
        Deployment::Operator(managed) => {
            let reported =
                KubernetesStatus { status: &managed.status, is_current: is_observed(&managed.object) };
            (Some(managed.full_name()), Some(reported))
        }
        Deployment::Chart(ensemble) => (Some(ensemble.full_name()), None),
        Deployment::Machines => (None, None),
    };
    let mut overview = compose(name, &answers, reported, Timestamp::now());
    if let Deployment::Chart(ensemble) = &target.deployment {
        overview.warnings.extend(ensemble.planned_move.clone());
        overview.rolled_back = ensemble.is_rolled_back();
        overview.note = rollout::advice(&ensemble.set, ensemble.first_seen.as_deref().unwrap_or_default());
        match &ensemble.first_seen {
            Ok(_) => swap::describe(
                &mut overview,
                &Vec::from_iter(ensemble.pods()),
                &Vec::from_iter(ensemble.zookeepers()),
            ),
            Err(error) => swap::describe_unknown(&mut overview, &sentence(error)),
        }
    }
    overview
}

fn compose(
    ensemble: Option<String>,
    answers: &[(String, Result<Summary>)],
    reported: Option<KubernetesStatus<'_>>,
    now: Timestamp,
) -> Overview {
    let summaries = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let with_data = summaries.clone().filter(|one| one.nodes > 0 && one.swap != Some(SwapStage::Waiting));
    let best = with_data.max_by_key(|one| (leads(one), one.zxid));
    let own = summaries.filter(|one| best.is_some_and(|best| !in_different_ensembles(one, best)));
    let status = reported.map(|reported| reported.status);
    let row = |(asked, answer): &(String, Result<Summary>)| match answer {
        Ok(summary) => answering(asked, summary, best),
        Err(error) => silent(asked, error, status),
    };
    let mut members: Vec<_> = answers.iter().map(row).collect();
    // An address that does not answer may belong to any of the other members.
    if answers.iter().all(|(_, answer)| answer.is_ok()) {
        let peers = best.iter().flat_map(|best| &best.peers);
        let others: Vec<_> =
            peers.filter(|peer| members.iter().all(|row| row.name != peer.name)).map(not_asked).collect();
        members.extend(others);
        members.sort_by(|a, b| a.name.cmp(&b.name));
    }
    let operator = reported.map(|reported| operator(reported, now));
    let is_unwell = |row: &Row| {
        !matches!(row.state, State::Serving | State::Following | State::NotAsked) || row.problem.is_some()
    };
    let holds = |type_| status.is_some_and(|status| condition::is_true(&status.conditions, type_));
    let follow = best.and_then(|best| best.follow.clone());
    let is_move_unwell =
        follow.as_ref().is_some_and(|follow| follow.problem.is_some() || follow.first_difference.is_some());
    let is_hibernated = status.is_some_and(|status| status.phase.as_deref() == Some("Hibernated"));
    let health = if is_hibernated {
        members.clear();
        Health::Hibernated
    } else if !members.iter().any(Row::serves) {
        Health::Unavailable
    } else if members.iter().any(is_unwell) || holds(condition::STALLED) || is_move_unwell {
        Health::Degraded
    } else {
        Health::Healthy
    };
    let denied = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().err())
        .find(|error| Exit::of(error) == Exit::Denied);
    Overview {
        ensemble,
        health,
        leader: members.iter().find(|row| row.role.as_deref() == Some("leader")).map(|row| row.name.clone()),
        leader_changes: LeaderChange::merge(own.flat_map(|one| one.leader_changes.clone())),
        members,
        nodes: best.map(|best| best.nodes),
        data_bytes: best.and_then(|best| best.data_bytes),
        sessions: best.and_then(|best| best.sessions),
        zxid: best.map(|best| format!("{:#x}", best.zxid)),
        last_backup: status
            .and_then(|status| status.backup.as_ref())
            .map(|last| format!("{}, {} ago", last.last_backup, since(last.last_success_time.0, now))),
        rebuild: status.and_then(|status| Some(rebuild(status.recovery_point.as_ref()?, is_hibernated, now))),
        recovery_point: status.and_then(|status| status.recovery_point.clone()),
        note: denied.map(|error| {
            format!("this is the operator's last report, because a member is unreachable: {error}")
        }),
        operator,
        warnings: Vec::from_iter(watches::warning(answers)),
        follow,
        rolled_back: false,
        situation: best.filter(|best| best.paused).map(|_| "is paused for a restore".to_owned()),
    }
}

fn answering(asked: &str, summary: &Summary, best: Option<&Summary>) -> Row {
    let stranger = best.filter(|best| in_different_ensembles(summary, best));
    let best = best.filter(|_| stranger.is_none());
    let peer = best.and_then(|best| best.peers.iter().find(|peer| peer.name == summary.name));
    let progress = peer.and_then(|peer| peer.progress);
    // Apache ZooKeeper reports only its zxid, whose lower half counts the writes of one leader.
    let same_epoch =
        best.filter(|best| peer.is_none() && leads(best) && best.zxid >> 32 == summary.zxid >> 32);
    let by_zxid = same_epoch.map(|best| (best.zxid - summary.zxid).max(0).unsigned_abs());
    let state = match progress {
        _ if summary.following => State::Following,
        _ if !summary.serving => State::NotServing,
        Some(progress) if lags(progress) => State::Lagging,
        _ => State::Serving,
    };
    let advice = match stranger {
        Some(other) => {
            Some(format!("it is not in the same ensemble as {}, so their data differs", other.name))
        }
        None => (state == State::Lagging).then(|| LAGS.to_owned()),
    };
    Row {
        name: summary.name.clone(),
        address: (asked != summary.name).then(|| asked.to_owned()),
        role: (summary.serving || summary.following).then(|| summary.role.clone()),
        state,
        lag: progress.and_then(known_lag).or(by_zxid),
        clients: Some(summary.connections),
        version: Some(summary.version.clone()),
        uptime_ms: summary.uptime_ms,
        problem: summary.problem.clone().or(advice),
        warning: summary.warning.clone(),
        swap: summary.swap,
        zookeeper: false,
    }
}

/// Whether two servers are in different ensembles. Apache ZooKeeper has no ensemble id, so check for two leaders.
fn in_different_ensembles(one: &Summary, other: &Summary) -> bool {
    match one.ensemble_id.as_ref().zip(other.ensemble_id.as_ref()) {
        Some((one, other)) => one != other,
        None => leads(one) && leads(other) && one.name != other.name,
    }
}

/// A leader counts its whole log as the lag of a member that has never answered it.
fn known_lag(progress: Progress) -> Option<u64> {
    (!progress.silent).then_some(progress.lag_entries)
}

fn lags(progress: Progress) -> bool {
    !progress.in_sync && progress.lag_entries > 0
}

/// Describes a member that did not answer, using the operator's report.
fn silent(asked: &str, error: &anyhow::Error, status: Option<&ZkEnsembleStatus>) -> Row {
    let row = Row {
        name: asked.to_owned(),
        state: State::Unreachable,
        problem: Some(sentence(error)),
        ..Row::default()
    };
    let known = status.and_then(|status| status.members.iter().find(|member| member.name == asked));
    let Some((status, known)) = status.zip(known) else { return row };
    let removal = status.operation.as_ref().and_then(|operation| operation.removal.as_ref());
    if Exit::of(error) != Exit::Denied || known.state == MemberState::Unreachable {
        return match removal.is_some_and(|removal| removal.pod == asked) {
            true => Row { state: State::Restarting, problem: None, ..row },
            false => Row { problem: known.message.clone().or(row.problem), ..row },
        };
    }
    let role = match known.role {
        _ if status.leader.as_deref() == Some(asked) => Some("leader"),
        MemberRole::Voter => Some("follower"),
        MemberRole::Learner => Some("observer"),
        MemberRole::Outside | MemberRole::Unknown => None,
    };
    let state = match (known.state, &known.message) {
        (MemberState::InSync, None) => State::Serving,
        (MemberState::CatchingUp, None) => State::Lagging,
        _ => State::NotServing,
    };
    Row {
        role: role.map(str::to_owned),
        state,
        version: known.version.clone(),
        problem: known.message.clone(),
        ..row
    }
}

/// Describes a member that was not queried, because the command line does not list it.
fn not_asked(peer: &Peer) -> Row {
    let is_silent = peer.progress.is_some_and(|progress| progress.silent);
    let problem = match is_silent {
        true => Some("it does not answer the leader"),
        false => peer.progress.is_some_and(lags).then_some(LAGS),
    };
    Row {
        name: peer.name.clone(),
        state: if is_silent { State::Unreachable } else { State::NotAsked },
        lag: peer.progress.and_then(known_lag),
        problem: problem.map(str::to_owned),
        ..Row::default()
    }
}

fn operator(KubernetesStatus { status, is_current }: KubernetesStatus<'_>, now: Timestamp) -> Operator {
    let find = |type_, value| status.conditions.iter().find(|one| one.type_ == type_ && one.status == value);
    let message = |type_, value| find(type_, value).map(|one| one.message.clone());
    let at_rest = find(condition::READY, "True").filter(|ready| ready.reason != "AsSpecified");
    let stalled = message(condition::STALLED, "True");
    let point = status.recovery_point.as_ref();
    let mut of_backups: Vec<_> = point.iter().flat_map(|point| point.warnings.clone()).collect();
    of_backups.extend(
        [message(condition::BACKUP_HEALTHY, "False"), message(condition::REBUILD_AT_RISK, "True")]
            .into_iter()
            .flatten(),
    );
    let doing = match (&status.operation, at_rest) {
        _ if !is_current => {
            "has not processed the current spec yet. If this persists, check that it is running".to_owned()
        }
        (_, Some(ready)) => ready.message.clone(),
        (Some(operation), _) => format!("{}, for {}", operation.type_, since(operation.started_at.0, now)),
        _ if find(condition::READY, "True").is_some() && !of_backups.is_empty() => {
            "the members are as specified, but the backups need attention".to_owned()
        }
        _ if find(condition::READY, "True").is_some() => "nothing to do".to_owned(),
        _ => "no operation in progress".to_owned(),
    };
    let waiting = message(condition::READY, "False").or_else(|| message(condition::READY, "Unknown"));
    let access = message(condition::ACCESS_READY, "False").filter(|access| waiting.as_ref() != Some(access));
    let warnings = [
        access,
        message(condition::OPERATOR_CONFLICT, "True"),
        message(condition::MAJORITY_COLOCATED, "True"),
        message(condition::LOW_ON_SPACE, "True"),
        message(condition::SETTING_IN_DOUBT, "True"),
    ];
    Operator {
        operation: status.operation.as_ref().map(|operation| operation.type_.clone()),
        doing,
        waiting_for: waiting.filter(|_| stalled.is_none()),
        needs_help: stalled,
        warnings: warnings.into_iter().flatten().chain(of_backups).collect(),
    }
}

/// Says what a rebuild would bring back.
fn rebuild(point: &RecoveryPoint, is_hibernated: bool, now: Timestamp) -> String {
    let message = &point.message;
    match (&point.time, point.state) {
        _ if point.reason.as_deref() == Some(RecoveryPoint::COMPLETE) => {
            format!("a rebuild would bring back all writes up to the hibernation, from {message}")
        }
        (Some(time), _) if is_hibernated => {
            format!("a rebuild would bring back the state of {:.0}, from {message}", time.0)
        }
        (Some(time), _) => {
            format!("a rebuild would lose the last {}; it would use {message}", since(time.0, now))
        }
        (None, RecoveryState::Failing) => format!("a rebuild would fail: {message}"),
        (None, _) => format!("unknown: {message}"),
    }
}

fn since(then: Timestamp, now: Timestamp) -> String {
    age(u64::try_from(now.duration_since(then).as_millis()).unwrap_or(0))
}
