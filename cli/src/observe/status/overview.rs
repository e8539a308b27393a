//! The result of `status`, for programs and as text.

use serde::Serialize;
use zke_admin::follow::FollowStatus;
use zke_admin::insight::SwapStage;
use zke_admin::leader_change::LeaderChange;
use zke_api::{RecoveryPoint, RecoveryState};

use crate::output::{BAD, DOUBTFUL, GOOD, PLAIN, age, bytes, cell, counted, paint, paragraphs, table, time};

/// The number of changes of the leader in the text: enough to see that they repeat.
const CHANGES_SHOWN: usize = 3;
const REBUILD_MEANING: &str =
    "(a rebuild creates the ensemble again from its backups, after all volumes are lost)";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    pub ensemble: Option<String>,
    pub health: Health,
    pub leader: Option<String>,
    /// The newest first.
    pub leader_changes: Vec<LeaderChange>,
    pub members: Vec<Row>,
    pub nodes: Option<u64>,
    pub data_bytes: Option<u64>,
    pub sessions: Option<u64>,
    pub zxid: Option<String>,
    pub last_backup: Option<String>,
    /// The recovery point as a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_point: Option<RecoveryPoint>,
    pub operator: Option<Operator>,
    /// Risks that make no request fail yet, and do not affect `health`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub note: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow: Option<FollowStatus>,
    /// Whether the StatefulSet is ZooKeeper's again, while some pods still have zkd.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rolled_back: bool,
    /// The headline after the name, if the health alone would mislead.
    #[serde(skip)]
    pub situation: Option<String>,
}

#[derive(Clone, Copy, Serialize)]
pub enum Health {
    Healthy,
    Degraded,
    Unavailable,
    Hibernated,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    pub name: String,
    pub address: Option<String>,
    pub role: Option<String>,
    pub state: State,
    /// The lag, in log entries.
    pub lag: Option<u64>,
    pub clients: Option<u64>,
    pub version: Option<String>,
    pub uptime_ms: Option<u64>,
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap: Option<SwapStage>,
    /// Whether this pod of the chart has ZooKeeper in place of zkd.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub zookeeper: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub enum State {
    Serving,
    Following,
    Lagging,
    Restarting,
    NotServing,
    Unreachable,
    #[default]
    NotAsked,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Operator {
    pub operation: Option<String>,
    pub doing: String,
    pub waiting_for: Option<String>,
    pub needs_help: Option<String>,
    pub warnings: Vec<String>,
}

impl Row {
    pub fn serves(&self) -> bool {
        matches!(self.state, State::Serving | State::Following | State::Lagging)
    }
}

impl Overview {
    pub fn text(&self) -> String {
        let notes = self.members.iter().flat_map(|row| {
            row.problem
                .iter()
                .chain(&row.warning)
                .map(|note| paint(PLAIN, &format!("{}: {note}", row.name)) + "\n")
        });
        paragraphs([self.headline(), self.table(), notes.collect(), self.facts()])
    }

    fn headline(&self) -> String {
        let count = |state| self.members.iter().filter(|row| row.state == state).count();
        let (all, asked) = (self.members.len(), self.members.len() - count(State::NotAsked));
        let task = if self.follow.as_ref().is_some_and(FollowStatus::is_active) {
            "follow ZooKeeper"
        } else {
            "serve clients"
        };
        let serving =
            format!("{} of {asked} members {task}", self.members.iter().filter(|row| row.serves()).count());
        let operation = self.operator.as_ref().and_then(|operator| operator.operation.as_deref());
        let [swapping, handing_back, handed_back] =
            [SwapStage::Waiting, SwapStage::HandingBack, SwapStage::HandedBack]
                .map(|stage| self.members.iter().filter(|row| row.swap == Some(stage)).count());
        let (style, mut text) = match self.health {
            _ if self.situation.is_some() => (DOUBTFUL, self.situation.clone().unwrap_or_default()),
            Health::Healthy => (GOOD, format!("is healthy: {serving}")),
            Health::Degraded => (DOUBTFUL, format!("is degraded: {serving}")),
            Health::Unavailable if matches!(operation, Some("PrepareRestore" | "Restore")) => {
                (DOUBTFUL, format!("is being restored: {serving}"))
            }
            Health::Unavailable if count(State::NotServing) == 0 => {
                (BAD, "is unavailable: no member answers".to_owned())
            }
            Health::Unavailable if handed_back == all => {
                (DOUBTFUL, "has handed its data back: start ZooKeeper".to_owned())
            }
            Health::Unavailable if handing_back + handed_back > 0 => {
                (DOUBTFUL, format!("is in a hand-back: {handed_back} of {asked} members have finished"))
            }
            Health::Unavailable if swapping > 0 => (
                DOUBTFUL,
                format!("is in a swap, and ZooKeeper may still serve: {swapping} of {asked} members wait"),
            ),
            Health::Unavailable if asked < all => (BAD, format!("may be unavailable: {serving}")),
            Health::Unavailable => (BAD, format!("has no quorum: {serving}")),
            Health::Hibernated => {
                let place = self.ensemble.as_deref().unwrap_or_default().replace('/', " -e ");
                (DOUBTFUL, format!("is hibernated: run zke resume -n {place} to start it"))
            }
        };
        for (state, what) in [
            (State::Lagging, "lagging"),
            (State::Restarting, "restarting"),
            (State::NotAsked, "more not asked"),
        ] {
            if count(state) > 0 {
                text += &format!(", {} {what}", count(state));
            }
        }
        paint(style.bold(), &format!("{} {text}", self.ensemble.as_deref().unwrap_or("The ensemble"))) + "\n"
    }

    fn table(&self) -> String {
        let row = |row: &Row| {
            let (style, sign, state) = match row.state {
                State::Serving if row.problem.is_none() => (PLAIN, '●', "serving"),
                State::Serving => (DOUBTFUL, '◐', "serving"),
                State::Following => (PLAIN, '●', "following"),
                State::Lagging => (DOUBTFUL, '◐', "lagging"),
                State::Restarting => (DOUBTFUL, '○', "restarting"),
                State::NotServing => (BAD, '○', "not serving"),
                State::Unreachable => (BAD, '✗', "unreachable"),
                State::NotAsked => (PLAIN, '?', "not asked"),
            };
            let version = match row.zookeeper {
                true => Some(
                    format!("ZooKeeper {}", row.version.as_deref().unwrap_or_default()).trim().to_owned(),
                ),
                false => row.version.clone(),
            };
            let [address, role, version] =
                [&row.address, &row.role, &version].map(|text| cell(text.as_ref()));
            let (name, uptime) = (format!("{sign} {}", row.name), cell(row.uptime_ms.map(age)));
            (
                style,
                [name, role, state.to_owned(), cell(row.lag), cell(row.clients), version, uptime, address],
            )
        };
        table(
            ["  MEMBER", "ROLE", "STATE", "LAG", "CLIENTS", "VERSION", "UPTIME", "ADDRESS"],
            self.members.iter().map(row),
        )
    }

    fn facts(&self) -> String {
        let data = [
            self.nodes.map(|nodes| counted(nodes, "znode")),
            self.data_bytes.map(bytes),
            self.zxid.as_ref().map(|zxid| format!("zxid {zxid}")),
        ];
        let rebuild = match self.recovery_point.as_ref().map(|point| point.state) {
            Some(RecoveryState::Failing) => BAD,
            Some(RecoveryState::Unknown) => DOUBTFUL,
            _ => PLAIN,
        };
        let mut lines = vec![
            (PLAIN, "Data", data.into_iter().flatten().reduce(|all, next| format!("{all}, {next}"))),
            (PLAIN, "Sessions", self.sessions.map(|count| count.to_string())),
            (PLAIN, "Backup", self.last_backup.clone()),
            (rebuild, "Rebuild", self.rebuild.clone()),
            (PLAIN, "", self.rebuild.as_ref().map(|_| REBUILD_MEANING.to_owned())),
        ];
        for (place, change) in self.leader_changes.iter().take(CHANGES_SHOWN).enumerate() {
            let text = format!("{} {change}", time(change.time_ms.cast_signed()));
            lines.push((PLAIN, if place == 0 { "Elections" } else { "" }, Some(text)));
        }
        if let Some(follow) = &self.follow {
            let lag = follow.lag_ms.map(|ms| format!(", lag {ms} ms")).unwrap_or_default();
            let style = if follow.first_difference.is_some() { BAD } else { PLAIN };
            lines.push((PLAIN, "Move", Some(follow.phase.to_string() + &lag)));
            lines.push((BAD, "", follow.problem.clone()));
            lines.push((style, "Proof", follow.is_active().then(|| follow.proof.clone())));
            lines.extend(follow.warnings.iter().map(|warning| (DOUBTFUL, "Warning", Some(warning.clone()))));
        }
        if let Some(operator) = &self.operator {
            lines.push((PLAIN, "Operator", Some(operator.doing.clone())));
            lines.push((DOUBTFUL, "", operator.waiting_for.clone()));
            lines.push((BAD, "Stalled", operator.needs_help.clone()));
            lines
                .extend(operator.warnings.iter().map(|warning| (DOUBTFUL, "Warning", Some(warning.clone()))));
        }
        lines.extend(self.warnings.iter().map(|warning| (DOUBTFUL, "Warning", Some(warning.clone()))));
        lines.push((DOUBTFUL, "Note", self.note.clone()));
        lines
            .into_iter()
            .filter_map(|(style, label, text)| Some(paint(style, &format!("{label:<10}{}", text?)) + "\n"))
            .collect()
    }
}
