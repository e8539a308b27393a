//! `restart`: one member at a time, and only while the others are a majority.

use std::ops::ControlFlow::{Break, Continue};

use anyhow::Result;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use zke_admin::follow::{FollowRequest, NewMember};
use zke_admin::insight::Summary;
use zke_admin::v1::RestartRequest;
use zke_api::RESTARTED_AT_ANNOTATION;
use zke_api::condition::STALLED;

use super::{Wait, data_dir, done, readiness, until, waiting_for_operator};
use crate::exit::Exit;
use crate::output::{self, Format, counted};
use crate::reach::cluster::{Managed, condition};
use crate::reach::{Deployment, Target, leads};

pub async fn run(target: &Target<'_>, wait: &Wait, format: Format) -> Result<()> {
    match &target.deployment {
        Deployment::Operator(managed) => pods(managed, wait, format).await,
        Deployment::Chart(ensemble) => {
            Err(ensemble.needs_operator("use kubectl rollout restart on its StatefulSet"))
        }
        Deployment::Machines => processes(target, wait, format).await,
    }
}

async fn pods(managed: &Managed, wait: &Wait, format: Format) -> Result<()> {
    managed.expect_running()?;
    if !wait.no_wait {
        // Without the right to list pods, fail before the restart is requested.
        managed.list::<Pod>().await?;
    }
    managed.annotate(RESTARTED_AT_ANNOTATION, Some(&format!("{:.3}", Timestamp::now()))).await?;
    let bar = output::progress("restarting", Some(managed.status.members.len()));
    let poll = async || {
        let (pods, now) = (managed.list::<Pod>().await?, managed.read_again().await?);
        let wanted = &now.object["metadata"]["annotations"][RESTARTED_AT_ANNOTATION];
        let new = pods
            .iter()
            .filter(|pod| pod["metadata"]["annotations"][RESTARTED_AT_ANNOTATION] == *wanted)
            .count();
        bar.set_position(new as u64);
        // Keep waiting if the ensemble was already stalled: the restart may fix it.
        if let Some(old) = condition(&managed.object, STALLED)
            .filter(|old| condition(&now.object, STALLED).as_ref() == Some(old))
        {
            return Ok(Continue(old.message));
        }
        match readiness(&now.object)? {
            Break(()) if new < now.status.members.len() => waiting_for_operator(),
            state => {
                Ok(state.map_break(|()| format!("restarted {} of {}", counted(new, "member"), now.name)))
            }
        }
    };
    wait.follow(&managed.name, &bar, format, poll).await
}

async fn processes(target: &Target<'_>, wait: &Wait, format: Format) -> Result<()> {
    data_dir(target.place)?;
    let local = target.survey().await.into_iter().filter(|(member, _)| member.has_socket());
    let mut local = local.map(|(member, summary)| Ok((member, summary?))).collect::<Result<Vec<_>>>()?;
    local.sort_by_key(|(_, summary)| leads(summary));
    let bar = output::progress("restarting", Some(local.len()));
    for (member, before) in &local {
        let others: Vec<_> =
            target.survey().await.into_iter().filter_map(|(_, summary)| summary.ok()).collect();
        // The client ports of members that follow may be ZooKeeper's, so this member asks them.
        let following = match before.following {
            true => member.follow(&FollowRequest::Probe).await.map(|state| state.members).unwrap_or_default(),
            false => Vec::new(),
        };
        expect_majority_without(before, &others, &following)?;
        let request = RestartRequest { expect_incarnation: before.incarnation };
        match member.admin(async |admin| admin.restart(request).await).await {
            Err(error) if Exit::of(&error) != Exit::Unavailable => return Err(error),
            // The process may restart before it answers.
            _ => {}
        }
        let is_back = async || {
            let is_back = member
                .summary()
                .await
                .is_ok_and(|now| now.incarnation > before.incarnation && is_ready(&now));
            Ok(if is_back {
                Break(())
            } else {
                Continue(format!(
                    "waiting until {} {} again",
                    before.name,
                    if before.following { "follows" } else { "serves" }
                ))
            })
        };
        until(&bar, wait.timeout, is_back).await?;
        bar.inc(1);
    }
    drop(bar);
    let names: Vec<_> = local.iter().map(|(_, summary)| summary.name.as_str()).collect();
    done(format, json!({"restarted": names}), &format!("restarted {}", names.join(", ")))
}

/// Whether a member serves clients, or would do so after a take-over.
fn is_ready(member: &Summary) -> bool {
    member.serving || member.following
}

/// Fails unless the other serving voters are a majority. With one or two voters that is impossible, so it is enough
/// that all others serve.
fn expect_majority_without(member: &Summary, known: &[Summary], following: &[NewMember]) -> Result<()> {
    let voters = || member.peers.iter().filter(|peer| peer.votes);
    let others = || voters().filter(|peer| peer.name != member.name);
    let serves = |one: &Summary| is_ready(one) && one.ensemble_id == member.ensemble_id;
    let serving = others()
        .filter(|peer| {
            known.iter().any(|one| one.name == peer.name && serves(one))
                || following.iter().any(|one| one.name == peer.name && one.is_ready)
        })
        .count();
    let needed = (voters().count() / 2 + 1).min(others().count());
    if is_ready(member) && serving < needed {
        return Err(Exit::Conflict.because(format!(
            "{} was not restarted: {needed} other voters must serve, but only {serving} can be seen. Start them, and name all servers with --hosts",
            member.name
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use zke_admin::insight::Peer;

    use super::*;

    #[test]
    fn voters_of_another_ensemble_do_not_count() {
        let voter = |name: &str| Peer { name: name.to_owned(), votes: true, progress: None };
        let of = |id: &str| {
            ["a", "b", "c"].map(|name| Summary {
                name: name.to_owned(),
                ensemble_id: Some(id.to_owned()),
                serving: true,
                peers: vec![voter("a"), voter("b"), voter("c")],
                ..Summary::default()
            })
        };
        let own = of("own");
        assert!(expect_majority_without(&own[0], &own, &[]).is_ok());
        assert!(expect_majority_without(&own[0], &of("other"), &[]).is_err());
    }
}
