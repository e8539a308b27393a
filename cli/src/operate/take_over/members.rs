//! Sends a request to any member of the following ensemble, and repeats it while none can answer.

use std::cell::Cell;
use std::time::Duration;

use anyhow::Result;
use indicatif::ProgressBar;
use zke_admin::follow::{FollowAnswer, FollowRequest};

use super::NewMembers;
use crate::exit::Exit;
use crate::operate::{PollResult, until};
use crate::reach::Target;
use crate::reach::member::{Member, Route, needs_socket};

pub struct Members<'a> {
    members: Vec<&'a Member>,
    /// The number of failed requests. It selects the member.
    failures: Cell<usize>,
    timeout: Duration,
}

impl<'a> Members<'a> {
    pub fn of(target: &'a Target<'_>, timeout: Duration) -> Result<Self> {
        let members: Vec<_> =
            target.members.iter().filter(|member| !matches!(member.route, Route::Host(_))).collect();
        match target.members.first() {
            None => Err(Exit::Unavailable.because("the ensemble has no member yet: see zke status")),
            Some(first) if members.is_empty() => Err(needs_socket(&first.name)),
            Some(_) => Ok(Self { members, failures: Cell::new(0), timeout }),
        }
    }
}

impl NewMembers for Members<'_> {
    async fn ask_until(
        &self,
        request: &FollowRequest,
        judge: impl Fn(&FollowAnswer) -> PollResult<()>,
    ) -> Result<FollowAnswer> {
        let poll = async || {
            let member = self.members[self.failures.get() % self.members.len()];
            let answer =
                member.follow(request).await.inspect_err(|_| self.failures.update(|count| count + 1))?;
            Ok(judge(&answer)?.map_break(|()| answer))
        };
        until(&ProgressBar::hidden(), self.timeout, poll).await
    }
}
