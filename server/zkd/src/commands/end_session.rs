//! `zkd end-session`: passes a request of `zke end-session` from a temporary pod to the admin socket of a member.

use std::time::Duration;

use clap::Args;
use zke_admin::v1::EndSessionRequest;

use super::ReportTo;
use super::member::{MemberTarget, runtime, within};
use super::report::{Outcome, Reason, Report};

/// Time limit for the answer. The member gives up earlier.
const DEADLINE: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Args)]
pub struct EndSession {
    /// The handle that this member has given for the session
    handle: String,
    #[command(flatten)]
    member: MemberTarget,
    #[command(flatten)]
    pub report: ReportTo,
}

impl EndSession {
    pub fn run(self) -> Outcome<Report> {
        runtime()?.block_on(async {
            let mut member = self.member.open().await?;
            within(DEADLINE, "the result", member.end_session(EndSessionRequest { handle: self.handle }))
                .await?;
            Ok(Report::new(Reason::Succeeded, "the session has ended".to_owned()))
        })
    }
}
