//! Finds the first change that would exceed a hard quota.
//!
//! Servers refuse such a write only with `enforceQuota`, which they do not report. A real run is stopped only if a trial
//! shows that the quota is enforced. A dry run also fails if this is unknown.

use anyhow::Result;
use bytes::Bytes;
use zke_wire::ErrorCode;

use super::trial::{Trials, refusal, rolled_back};
use super::{Action, Change, Run};
use crate::exit::{Exit, sentence};
use crate::output;
use crate::reach::Target;
use crate::reach::member::has_insight;
use crate::reach::session::{Session, batches};
use crate::znodes::quota::stored::{self, Limits, Quota, QuotasAbove};
use crate::znodes::write::{ANY_VERSION, set_data};

pub(super) async fn check(
    target: &Target<'_>,
    session: &mut Session,
    changes: impl Iterator<Item = Change>,
    trials: &Trials<'_>,
    run: Run,
) -> Result<()> {
    let found = match first_excess(session, changes).await {
        Err(error) if Exit::of(&error) == Exit::Denied => {
            if run == Run::Dry {
                output::note(&format!("warning: quotas were not checked: {}", sentence(&error)));
            }
            return Ok(());
        }
        found => found?,
    };
    let Some((change, root, limit)) = found else { return Ok(()) };
    let excess = format!("exceeds the hard quota of {root}, which allows {limit}");
    let condition = match (is_enforced(target, session, trials, &change, &root).await?, run) {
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
async fn first_excess(
    session: &mut Session,
    changes: impl Iterator<Item = Change>,
) -> Result<Option<(Change, String, String)>> {
    let mut quotas = QuotasAbove::default();
    for batch in batches(changes.filter(|change| growth(change) != (0, 0)), |_| 0) {
        quotas.read(session, batch.iter().map(|change| change.path.as_str()).collect()).await?;
        for change in batch {
            if let Some((root, quota)) = quotas.nearest(&change.path)
                && let Some(limit) = charge(quota, &change)
            {
                let root = root.to_owned();
                return Ok(Some((change, root, limit)));
            }
        }
    }
    Ok(None)
}

/// Adds a change to the usage. Returns the hard limit that it exceeds, as text.
fn charge(Quota { limits, usage }: &mut Quota, change: &Change) -> Option<String> {
    let (usage, (count, bytes)) = (usage.as_mut()?, growth(change));
    let measures = [
        (&mut usage.count, count, limits.hard_count, "znode"),
        (&mut usage.bytes, bytes, limits.hard_bytes, "byte"),
    ];
    measures.into_iter().find_map(|(used, growth, limit, unit)| {
        *used = used.saturating_add(growth);
        limit.filter(|limit| growth != 0 && *used > *limit).map(|limit| output::counted(limit, unit))
    })
}

/// Returns the nodes and the bytes that a write adds.
fn growth(change: &Change) -> (i64, i64) {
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
    change: &Change,
    root: &str,
) -> Result<Option<bool>> {
    let zero = Limits { hard_count: Some(0), hard_bytes: Some(0), ..Limits::default() };
    let mut ops = vec![set_data(&stored::limits_path(root), Some(zero.text().into()), ANY_VERSION)];
    match change.action {
        // At least one of two lengths differs from the current one.
        Action::SetData { .. } => {
            ops.extend(["1", "22"].map(|data| set_data(&change.path, Some(data.into()), ANY_VERSION)))
        }
        _ => ops.extend(trials.creates(&change.path)),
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
