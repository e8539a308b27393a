//! `end-session`: shows a session, asks, and ends it. The members or Kubernetes check the right to do so.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use serde_json::json;
use zke_admin::insight::{InsightQuery, SessionDetails, Summary, ZNODE_PREFIX};
use zke_admin::v1::EndSessionRequest;
use zke_api::request;
use zke_wire::{ErrorCode, Request};

use super::volumes::at_the_socket;
use super::{confirm, done, until, waiting_for_operator, withdrawing};
use crate::common_args::{duration, session_id};
use crate::exit::Exit;
use crate::observe::session_details;
use crate::output::{self, Format, counted};
use crate::reach::cluster::Managed;
use crate::reach::member::Member;
use crate::reach::session::{Session, refused};
use crate::reach::unmanaged::Unmanaged;
use crate::reach::{Deployment, Target};

const CAUTION: &str = "Ending the session deletes these nodes, so another client can take its locks at once.\n\
    The holder may learn of it late, and act as if it still had them. If that can do harm, stop the holder first.";
const ONLY_ADMINISTRATORS: &str = "only an administrator can end a session: log in as the super user, or use --data-dir on the machine of a zkd";

#[derive(Args)]
pub struct EndSession {
    /// The session, for example the OWNER in zke ls --long
    #[arg(value_name = "ID", value_parser = session_id)]
    session: u64,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Show this many ephemeral nodes. JSON and YAML output is not limited
    #[arg(long, value_name = "N", default_value_t = 30)]
    limit: usize,
    /// How long to wait for the operator. The request is withdrawn after a timeout
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = duration)]
    timeout: Duration,
}

pub async fn run(target: &Target<'_>, asked: &EndSession, format: Format) -> Result<()> {
    let (id, members) = (asked.session, able_members(target).await?);
    let found = session_details::collect(target, &members, id).await.map_err(|error| {
        // The whitelist could show the session, but grants no right to end it.
        let is_hidden = Exit::of(&error) == Exit::Denied && !target.place.is_kubernetes();
        if is_hidden { Exit::Denied.because(ONLY_ADMINISTRATORS) } else { error }
    })?;
    let (_, shown) = found.first().ok_or_else(|| {
        Exit::NotFound.because(format!("session {id:#x} does not exist: see zke sessions --session {id:#x}"))
    })?;
    let (member, handle) = found
        .iter()
        .find_map(|(member, one)| Some((*member, one.handle.clone()?)))
        .ok_or_else(|| Exit::Denied.because(ONLY_ADMINISTRATORS))?;
    output::note(&format!("{}\n{CAUTION}", session_details::text(target, shown, asked.limit)));
    if !asked.dry_run {
        if !asked.yes {
            confirm("End this session?")?;
        }
        asked.end(target, member, handle).await?;
    }
    let (verb, nodes) =
        (if asked.dry_run { "would end" } else { "ended" }, counted(shown.ephemerals, "ephemeral node"));
    let result =
        json!({"session": shown.session, "ephemeralPaths": shown.ephemeral_paths, "dryRun": asked.dry_run});
    done(format, result, &format!("{verb} session {id:#x} with {nodes}"))
}

async fn able_members<'a>(target: &'a Target<'_>) -> Result<Vec<(&'a Member, Summary)>> {
    let mut members = target.reachable().await?;
    members.retain(|(_, summary)| summary.serving);
    if members.is_empty() {
        return Err(Exit::Unavailable
            .because("cannot end a session, because no member serves clients: see zke status"));
    }
    ensure!(
        members.iter().any(|(_, summary)| summary.has_session_details),
        "only zkd 0.5.0 and later can end a session: stop its client, and wait for its timeout"
    );
    Ok(members)
}

impl EndSession {
    async fn end(&self, target: &Target<'_>, member: &Member, handle: String) -> Result<()> {
        if member.has_socket() {
            return member
                .admin(async |admin| admin.end_session(EndSessionRequest { handle }).await)
                .await
                .map(drop);
        }
        let answer = target
            .ask_as_super_user::<Option<SessionDetails>>(member, InsightQuery::Session(self.session))
            .await?;
        match (answer, &target.deployment) {
            (None, Deployment::Operator(managed)) => {
                let work = self.by_operator(target, managed, member);
                withdrawing(Some(managed), request::EndSession::ANNOTATION, work).await
            }
            (None, Deployment::Chart(ensemble)) => by_pod(ensemble, member, &handle).await,
            (None, Deployment::Machines) | (Some(_), _) => self.as_super_user(target, member).await,
        }
    }

    async fn as_super_user(&self, target: &Target<'_>, member: &Member) -> Result<()> {
        let path = format!("{ZNODE_PREFIX}{}", InsightQuery::Session(self.session));
        let mut session = Session::open_at(target, [member]).await?;
        let answer = session.call(Request::Delete { path, version: -1 }).await;
        session.close().await;
        answer?.map(drop).map_err(|code| match code {
            ErrorCode::OperationTimeout => Exit::Unavailable
                .because("the session has not ended yet, because writes are stalled: see zke status"),
            code => refused("end the session", code),
        })
    }

    async fn by_operator(&self, target: &Target<'_>, managed: &Managed, member: &Member) -> Result<()> {
        let mut ticket = 0;
        let poll = async || {
            let summary = member.summary().await?;
            if !summary.serving {
                return Ok(Continue(format!("waiting until {} serves clients", member.name)));
            }
            let Some(details) = target.session(member, &summary, self.session).await? else {
                return Ok(Break(()));
            };
            // A failed attempt uses up the ticket, and a restart of the member also the handle.
            if let Some(handle) = details.handle.filter(|_| ticket != summary.close_ticket) {
                let request =
                    request::EndSession { pod: member.name.clone(), handle, ticket: summary.close_ticket };
                managed.annotate(request::EndSession::ANNOTATION, Some(&request.to_string())).await?;
                ticket = request.ticket;
            }
            waiting_for_operator()
        };
        until(&output::progress("ending the session", None), self.timeout, poll).await
    }
}

/// Uses the admin socket in the pod of the member.
async fn by_pod(ensemble: &Unmanaged, member: &Member, handle: &str) -> Result<()> {
    let mut volumes = ensemble
        .volumes()
        .await
        .context("cannot reach the admin socket (log in as the super user instead)")?;
    volumes.retain(|volume| volume.member == member.name);
    ensure!(!volumes.is_empty(), "{} has no claim: log in as the super user", member.name);
    at_the_socket(ensemble, volumes, &["end-session", handle], &[], "ending the session").await.map(drop)
}
