//! Finds the first change that would exceed a hard quota.
//!
//! Servers refuse such a write only with `enforceQuota`, which they do not report. A real run is stopped only if a trial
//! shows that the quota is enforced. A dry run also fails if this is unknown.

use std::collections::BTreeMap;
use std::iter;

use anyhow::Result;
use bytes::Bytes;
use zke_wire::ErrorCode;
use zke_wire::path::parent;

use super::trial::{Trials, refusal, rolled_back};
use super::{Action, Change, Run};
use crate::exit::{Exit, sentence};
use crate::output;
use crate::reach::Target;
use crate::reach::member::has_insight;
use crate::reach::session::Session;
use crate::znodes::quota::stored::{self, Limits, Quota};
use crate::znodes::write::{ANY_VERSION, set_data};

pub(super) async fn check(
    target: &Target<'_>,
    session: &mut Session,
    trials: &Trials<'_>,
    run: Run,
) -> Result<()> {
    if trials.changes.iter().all(|change| growth(change) == (0, 0)) {
        return Ok(());
    }
    let quotas = match stored::read_all(session).await {
        Err(error) if matches!(Exit::of(&error), Exit::Denied | Exit::NotFound) => {
            if run == Run::Dry {
                output::note(&format!("warning: quotas were not checked: {}", sentence(&error)));
            }
            return Ok(());
        }
        quotas => quotas?,
    };
    let Some((change, root, limit)) = first_excess(trials.changes, quotas) else { return Ok(()) };
    let excess = format!("exceeds the hard quota of {root}, which allows {limit}");
    let condition = match (is_enforced(target, session, trials, change, root).await?, run) {
        (Some(true), _) => "",
        (None, Run::Dry) => " if the servers have enforceQuota=true",
        _ => {
            output::note(&format!("warning: {} {excess}", change.path));
            return Ok(());
        }
    };
    Err(Exit::Denied.because(format!(
        "cannot {}{condition}: it {excess}: see zke quota list (QuotaExceeded)",
        change.what()
    )))
}

/// Returns the change, the root of its quota, and the limit as text. Only the nearest quota applies to a node.
fn first_excess<'a>(
    changes: &'a [Change<'a>],
    mut quotas: BTreeMap<String, Quota>,
) -> Option<(&'a Change<'a>, &'a str, String)> {
    changes.iter().find_map(|change| {
        let root = iter::successors(Some(change.path), |path| parent(path))
            .find(|path| quotas.contains_key(*path))?;
        let Quota { limits, usage } = quotas.get_mut(root)?;
        let (usage, (count, bytes)) = (usage.as_mut()?, growth(change));
        let measures = [
            (&mut usage.count, count, limits.hard_count, "znode"),
            (&mut usage.bytes, bytes, limits.hard_bytes, "byte"),
        ];
        measures.into_iter().find_map(|(used, growth, limit, unit)| {
            *used = used.saturating_add(growth);
            limit
                .filter(|limit| growth != 0 && *used > *limit)
                .map(|limit| (change, root, output::counted(limit, unit)))
        })
    })
}

/// Returns the nodes and the bytes that a write adds.
fn growth(change: &Change<'_>) -> (i64, i64) {
    let len = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len) as i64;
    match &change.action {
        Action::CreateParent => (1, 0),
        Action::Create { data, .. } => (1, len(data)),
        Action::SetData { data, old_bytes, .. } => (0, old_bytes.map_or(0, |old| len(data) - i64::from(old))),
        Action::SetAcl(_) | Action::Delete | Action::RaiseCounter(_) => (0, 0),
    }
}

/// Tries a small write after limits of zero, in a multi that is rolled back. Returns `None` if the trial shows nothing.
async fn is_enforced(
    target: &Target<'_>,
    session: &mut Session,
    trials: &Trials<'_>,
    change: &Change<'_>,
    root: &str,
) -> Result<Option<bool>> {
    let zero = Limits { hard_count: Some(0), hard_bytes: Some(0), ..Limits::default() };
    let mut ops = vec![set_data(&stored::limits_path(root), Some(zero.text().into()), ANY_VERSION)];
    match change.action {
        // At least one of two lengths differs from the current one.
        Action::SetData { .. } => {
            ops.extend(["1", "22"].map(|data| set_data(change.path, Some(data.into()), ANY_VERSION)))
        }
        _ => ops.extend(trials.creates(change.path)),
    }
    Ok(match refusal(session.call(rolled_back(ops)).await?) {
        Some(ErrorCode::QuotaExceeded) => Some(true),
        Some(_) => None,
        // Unlike zkd, Apache ZooKeeper checks a multi against the limits from before it.
        None => {
            target.survey().await.iter().any(|(_, one)| one.as_ref().is_ok_and(has_insight)).then_some(false)
        }
    })
}
