//! `move-leader`: transfers leadership to another voter.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use serde_json::json;
use zke_admin::v1::{StatusRequest, TransferLeadershipRequest};
use zke_api::request::MoveLeader;
use zke_api::{MemberRole, MemberState};

use super::{data_dir, done, until, withdrawing};
use crate::common_args::{EnsembleName, duration};
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::cluster::Managed;
use crate::reach::member::needs_socket;
use crate::reach::{Deployment, Target, leads};

#[derive(Args)]
pub struct Move {
    #[command(flatten)]
    pub named: EnsembleName,
    /// The new leader, as zke status names it [default: a follower that is in sync]
    #[arg(long, value_name = "MEMBER")]
    to: Option<String>,
    /// How long to wait. The request is withdrawn after a timeout
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration)]
    timeout: Duration,
}

pub async fn run(target: &Target<'_>, asked: &Move, format: Format) -> Result<()> {
    let (from, to) = match &target.deployment {
        Deployment::Operator(managed) => {
            withdrawing(Some(managed), MoveLeader::ANNOTATION, asked.by_operator(managed)).await?
        }
        Deployment::Chart(ensemble) => {
            let advice = "delete the pod of the leader, which first hands its role to another member";
            return Err(ensemble.needs_operator(advice));
        }
        Deployment::Machines => asked.by_socket(target).await?,
    };
    let message = if from == to {
        format!("{to} is already the leader")
    } else {
        format!("moved the leader from {from} to {to}")
    };
    done(format, json!({"previous": from, "leader": to}), &message)
}

impl Move {
    /// Returns the old and the new leader.
    async fn by_operator(&self, managed: &Managed) -> Result<(String, String)> {
        let status = &managed.status;
        if let Some(operation) = &status.operation {
            return Err(Exit::Conflict.because(format!(
                "the operator is busy with {}: try again when it has finished",
                operation.type_
            )));
        }
        let from = status.leader.clone().ok_or_else(no_leader)?;
        let voters =
            status.members.iter().filter(|one| one.role == MemberRole::Voter && one.message.is_none());
        let to = self.choose(
            &from,
            voters.map(|one| (u64::from(one.state != MemberState::InSync), one.name.as_str())).collect(),
        )?;
        let poll = async || {
            let now = managed.read_again().await?.status;
            if now.leader.as_ref() == Some(&to) {
                return Ok(Break(()));
            }
            // Repeat the request in each round, because an election invalidates the request.
            let request = MoveLeader { to: to.clone(), term: now.term.ok_or_else(no_leader)? };
            managed.annotate(MoveLeader::ANNOTATION, Some(&request.to_string())).await?;
            Ok(Continue(format!("waiting for the operator to move the leader to {to}")))
        };
        until(&output::progress("moving", None), self.timeout, poll).await?;
        Ok((from, to))
    }

    async fn by_socket(&self, target: &Target<'_>) -> Result<(String, String)> {
        data_dir(target.place)?;
        target.reachable().await?;
        let mut chosen = None;
        // Find the leader again in each round, because an election may have changed it.
        let poll = async || {
            let answers = target.survey().await.into_iter();
            let members: Vec<_> =
                answers.filter_map(|(member, summary)| Some((member, summary.ok()?))).collect();
            let best = members
                .iter()
                .filter(|(member, _)| member.has_socket())
                .max_by_key(|(_, one)| (one.term, leads(one)));
            let (member, summary) = best.ok_or_else(|| needs_socket("the leader"))?;
            let now = member.admin(async |admin| admin.status(StatusRequest {}).await).await?;
            let leader = &now
                .members
                .iter()
                .find(|one| one.member_id == now.leader_member_id)
                .ok_or_else(no_leader)?
                .pod;
            let voters = summary.peers.iter().filter(|peer| peer.votes).map(|peer| {
                let progress = peer.progress.filter(|progress| !progress.silent);
                (progress.map_or(u64::MAX, |progress| progress.lag_entries), peer.name.as_str())
            });
            let (from, to) = chosen.get_or_insert((leader.clone(), self.choose(leader, voters.collect())?));
            if leader == to {
                return Ok(Break((from.clone(), to.clone())));
            }
            if !members.iter().any(|(member, one)| member.has_socket() && one.name == *leader) {
                return Err(needs_socket(leader));
            }
            let to_member_id = now.members.iter().find(|one| one.pod == *to).ok_or_else(no_leader)?.member_id;
            let request = TransferLeadershipRequest {
                control_epoch: now.control_epoch,
                expect_term: now.term,
                to_member_id,
            };
            let moved = member.admin(async |admin| admin.transfer_leadership(request).await).await;
            Ok(Continue(moved.map_or_else(
                |error| format!("{to} cannot lead yet: {error}"),
                |_| format!("waiting until {to} leads"),
            )))
        };
        until(&output::progress("moving", None), self.timeout, poll).await
    }

    /// Chooses the new leader. `voters` has the lag and the name of each healthy voter.
    fn choose(&self, leader: &str, mut voters: Vec<(u64, &str)>) -> Result<String> {
        voters.sort_unstable();
        let followers: Vec<_> =
            voters.into_iter().map(|(_, name)| name).filter(|name| *name != leader).collect();
        match self.to.as_deref().or(followers.first().copied()) {
            Some(to) if to == leader || followers.contains(&to) => Ok(to.to_owned()),
            Some(to) if !followers.is_empty() => Err(Exit::NotFound
                .because(format!("{to} is not a healthy voter: choose {}", followers.join(" or ")))),
            _ => Err(Exit::Conflict.because("no other member can lead: see zke status")),
        }
    }
}

fn no_leader() -> anyhow::Error {
    Exit::Unavailable.because("there is no leader: see zke status")
}
