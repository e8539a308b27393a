//! `zkd pause`: ends the service of an ensemble of the Helm chart, so that a backup has every acknowledged write.
//!
//! No session expires meanwhile. The pause ends with `--end`, or when all members restart.

use std::time::Duration;

use clap::Args;
use zke_admin::v1::{SetServingRequest, TakeControlRequest};

use crate::commands::ReportTo;
use crate::commands::member::{MemberTarget, runtime, within};
use crate::commands::report::{Outcome, Report};

/// Time limit for each answer, which needs one commit.
const DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Args)]
pub struct Pause {
    #[command(flatten)]
    leader: MemberTarget,
    /// Serve clients again
    #[arg(long)]
    end: bool,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Pause {
    pub(crate) fn run(&self) -> Outcome<Report> {
        runtime()?.block_on(async {
            let mut leader = self.leader.open().await?;
            let request = TakeControlRequest { holder: "zkd pause".to_owned() };
            let taken = within(DEADLINE, "the control epoch", leader.take_control(request)).await?;
            let request =
                SetServingRequest { control_epoch: taken.into_inner().control_epoch, serving: self.end };
            within(DEADLINE, "the result", leader.set_serving(request)).await?;
            Ok(Report::succeeded(if self.end { "clients are served" } else { "clients wait" }.to_owned()))
        })
    }
}
