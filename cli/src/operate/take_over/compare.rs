//! `compare`: requests a full comparison with the followed ZooKeeper, and waits for its result.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use serde_json::to_value;
use zke_admin::follow::{FollowAnswer, FollowRequest, FollowStatus};

use super::NewMembers as _;
use super::members::Members;
use crate::common_args::EnsembleName;
use crate::exit::Exit;
use crate::operate::done;
use crate::output::Format;
use crate::reach::Target;

#[derive(Args)]
pub struct Compare {
    #[command(flatten)]
    pub named: EnsembleName,
    /// How long to wait. The comparison continues after a timeout
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = crate::common_args::duration)]
    timeout: Duration,
}

pub async fn run(target: &Target<'_>, asked: &Compare, format: Format) -> Result<()> {
    let members = Members::of(target, asked.timeout)?;
    members.ask(&FollowRequest::Compare).await?;
    let judge = |FollowAnswer { status, .. }: &FollowAnswer| match status {
        _ if !status.is_active() => {
            Err(Exit::Usage.because("zkd has taken over, so there is nothing to compare with"))
        }
        FollowStatus { first_difference: Some(_), .. } => Err(Exit::Conflict.because(advice(status))),
        FollowStatus { is_comparing: false, .. } => Ok(Break(())),
        _ => Ok(Continue(
            status.problem.as_ref().map_or("comparing".to_owned(), |problem| format!("waiting: {problem}")),
        )),
    };
    let status = members.ask_until(&FollowRequest::Status, judge).await?.status;
    done(format, to_value(&status)?, &status.proof)
}

/// Explains a confirmed difference.
pub(super) fn advice(status: &FollowStatus) -> String {
    format!(
        "{}. This ensemble cannot take over: report the difference, and follow again with empty disks",
        status.proof
    )
}
