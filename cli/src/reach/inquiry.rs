//! Asks a member about its clients. The super user sees the most, so a login on the command line is tried first.

use anyhow::Result;
use serde::de::DeserializeOwned;
use zke_admin::insight::{InsightQuery, Load, SessionDetails, Sessions, Summary, ZNODE_PREFIX};
use zke_wire::{Request, Response};

use super::member::{Member, has_insight};
use super::session::Session;
use super::{Deployment, Target, words};
use crate::exit::sentence;
use crate::output;

impl Target<'_> {
    pub async fn sessions(&self, member: &Member, summary: &Summary) -> Result<Sessions> {
        if has_insight(summary) {
            return self.ask(member, summary, InsightQuery::Sessions).await;
        }
        Ok(Sessions { connected: words::sessions(&member.send_word("cons").await?), ended: Vec::new() })
    }

    /// Returns `None` for a server that reports no figures, such as a ZooKeeper without a quorum.
    pub async fn load(&self, member: &Member, summary: &Summary) -> Result<Option<Load>> {
        if has_insight(summary) {
            self.ask(member, summary, InsightQuery::Load).await.map(Some)
        } else {
            words::load(member).await
        }
    }

    /// Returns `None` if the session does not exist. Call this only for a member with [`Summary::has_session_details`].
    pub async fn session(
        &self,
        member: &Member,
        summary: &Summary,
        id: u64,
    ) -> Result<Option<SessionDetails>> {
        self.ask(member, summary, InsightQuery::Session(id)).await
    }

    /// Completes the sentence "To see users, …". `members` names those that hide them.
    pub fn how_to_see_all(&self, members: &str) -> String {
        match self.deployment {
            Deployment::Operator(_) => "add --super".to_owned(),
            Deployment::Chart(_) => "log in as the super user".to_owned(),
            Deployment::Machines => format!(
                "log in as the super user, or repeat this command on {members}, with the --data-dir there"
            ),
        }
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        member: &Member,
        summary: &Summary,
        question: InsightQuery,
    ) -> Result<T> {
        if summary.has_session_details && summary.serving && !member.has_socket() {
            match self.ask_as_super_user(member, question).await {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) if self.place.login.is_given() => output::warn(&format!(
                    "{} does not accept this login as the super user: check the name and the password, and that the server has a super user",
                    summary.name
                )),
                Ok(None) => {}
                Err(error) => output::warn(&format!("continuing without a login: {}", sentence(&error))),
            }
        }
        member.ask(question).await
    }

    /// Returns `None` unless the command line has the login of a super user.
    pub async fn ask_as_super_user<T: DeserializeOwned>(
        &self,
        member: &Member,
        question: InsightQuery,
    ) -> Result<Option<T>> {
        if !self.place.login.is_given() {
            return Ok(None);
        }
        let mut session = Session::open_at(self, [member]).await?;
        let answer =
            session.call(Request::GetData { path: format!("{ZNODE_PREFIX}{question}"), watch: false }).await;
        session.close().await;
        let Ok(Response::Data { data: Some(json), .. }) = answer? else { return Ok(None) };
        Ok(Some(serde_json::from_slice(&json)?))
    }
}
