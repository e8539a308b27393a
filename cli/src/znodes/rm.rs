//! `rm`.

use anyhow::{Context as _, Result};
use clap::Args;
use serde_json::json;
use zke_wire::ErrorCode;

use super::changes::trial::{refusal, rolled_back};
use super::changes::{Action, Change, Run};
use super::walk::{expect_visible, walk};
use super::write::{ANY_VERSION, delete};
use super::{SYSTEM, in_session, path_to_change};
use crate::exit::Exit;
use crate::output::{Format, counted};
use crate::reach::Target;
use crate::reach::session::{Session, refused};

#[derive(Args)]
pub struct Rm {
    /// The znode
    #[arg(value_parser = path_to_change)]
    path: String,
    /// Also delete all descendants of the znode
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// Succeed if the znode does not exist
    #[arg(short, long)]
    force: bool,
    /// Delete only if the znode has this version
    #[arg(long, value_name = "N", conflicts_with = "recursive")]
    if_version: Option<i32>,
    /// Only check and count the znodes
    #[arg(long)]
    dry_run: bool,
}

impl Rm {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        if self.path == "/" {
            return Err(Exit::Usage.because("/ cannot be deleted: name a znode below it"));
        }
        if self.path == SYSTEM {
            return Err(Exit::Usage.because(format!("{SYSTEM} cannot be deleted: the servers need it")));
        }
        // Ignore `NotFound` only inside the session, because a missing login Secret has the same exit code.
        let delete = async |session: &mut Session| match self.delete(target, session).await {
            Err(error) if self.force && Exit::of(&error) == Exit::NotFound => Ok(0),
            deleted => deleted,
        };
        let deleted = in_session(target, delete).await?;
        let verb = if self.dry_run { "would delete" } else { "deleted" };
        format.print(&json!({"deleted": deleted, "dryRun": self.dry_run}), || {
            format!("{verb} {}\n", counted(deleted, "znode"))
        })
    }

    async fn delete(&self, target: &Target<'_>, session: &mut Session) -> Result<usize> {
        if !self.recursive {
            return self.delete_one(session).await.map(|()| 1);
        }
        let found = walk(session, &self.path, usize::MAX).await?;
        expect_visible(&found).context("nothing was deleted")?;
        let changes = found.iter().rev().map(|node| Change { path: &node.path, action: Action::Delete });
        Run::dry_if(self.dry_run).make(target, session, changes.collect()).await?;
        Ok(found.len())
    }

    async fn delete_one(&self, session: &mut Session) -> Result<()> {
        let what = format!("delete {}", self.path);
        let request = delete(&self.path, self.if_version.unwrap_or(ANY_VERSION));
        let error = match self.dry_run {
            true => refusal(session.call(rolled_back(vec![request])).await?),
            false => session.call(request).await?.err(),
        };
        match error {
            None => Ok(()),
            // With a version, the delete cannot be recursive.
            Some(ErrorCode::NotEmpty) if self.if_version.is_none() => Err(Exit::Conflict.because(format!(
                "cannot {what}: it has children: use --recursive to delete them too (NotEmpty)"
            ))),
            Some(code) => Err(refused(&what, code)),
        }
    }
}
