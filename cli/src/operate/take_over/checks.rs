//! The checks before anything stops. A rehearsal and a take-over pass through the same ones. Pure.

use anyhow::{Result, bail};
use zke_admin::follow::{FollowAnswer, FollowRequest, NewMember, TAIL_FAILURE};

use super::tails::Voters;
use crate::exit::{Exit, sentence};

/// The exceptions that the user has made.
#[derive(Default)]
pub struct Checks {
    pub accepts_warnings: bool,
    /// The positions of the old servers that are switched off. No command runs for them.
    pub switched_off: Vec<usize>,
}

impl Checks {
    /// Returns the request whose answer [`Checks::ensembles`] needs.
    pub fn probe(&self) -> FollowRequest {
        match &self.switched_off[..] {
            [] => FollowRequest::Probe,
            off => FollowRequest::ProbeWith { switched_off: off.to_vec() },
        }
    }

    /// Checks what the new members report about themselves, the copy and the old servers.
    pub fn ensembles(&self, state: &FollowAnswer) -> Result<()> {
        Voters::of(&state.configuration).expect_listed(state.servers.len())?;
        let mut off = self.switched_off.iter().filter_map(|at| state.servers.get(*at)).map(address);
        if let Some(server) = off.find(|server| state.running.contains(server)) {
            return Err(Exit::Conflict
                .because(format!("{server} accepts connections: remove it from --switched-off")));
        }
        if let Some(NewMember { name, .. }) = state.members.iter().find(|member| member.is_full) {
            return Err(Exit::Conflict.because(format!(
                "the tree has filled the volume or the memory of the new member {name}: see zke status, and enlarge it"
            )));
        }
        self.warnings(state.status.warnings.iter().cloned().chain(state.members.iter().filter_map(warning)))
    }

    /// Fails if there are warnings that the user has not accepted.
    pub fn warnings(&self, warnings: impl IntoIterator<Item = String>) -> Result<()> {
        let warnings = Vec::from_iter(warnings).join("; ");
        if warnings.is_empty() || self.accepts_warnings {
            return Ok(());
        }
        Err(Exit::Conflict.because(format!("{warnings}. Correct this, or add --accept-warnings")))
    }
}

/// Checks that `zkd tail` has run for each server that must be stopped. It may have found no log.
pub fn expect_reached(logs: &[Result<String>]) -> Result<()> {
    let mut failures = logs.iter().filter_map(|log| log.as_ref().err()).map(sentence);
    match failures.find(|failure| !failure.contains(TAIL_FAILURE)) {
        Some(failure) => bail!(
            "{failure}. A take-over must reach each old server to stop it. If its machine is off and stays off, name it with --switched-off"
        ),
        None => Ok(()),
    }
}

/// Returns the position of the one server with this number, address, host, or first part of its host.
pub fn position(servers: &[(String, u16)], name: &str) -> Result<usize> {
    let is_named = |at: &usize| match (name.parse::<usize>(), &servers[*at]) {
        (Ok(number), _) => number == at + 1,
        (_, server @ (host, _)) => {
            name == address(server) || name == host || Some(name) == host.split('.').next()
        }
    };
    match Vec::from_iter((0..servers.len()).filter(is_named))[..] {
        [at] => Ok(at),
        _ => Err(Exit::Usage.because(format!(
            "--switched-off {name} does not name exactly one old server: use one of {}",
            Vec::from_iter(servers.iter().map(address)).join(", ")
        ))),
    }
}

fn warning(NewMember { name, is_ready, other_settings, .. }: &NewMember) -> Option<String> {
    match other_settings.join(" and ") {
        _ if !is_ready => {
            Some(format!("the new member {name} is down or has not caught up, so it would serve no clients"))
        }
        other if other.is_empty() => None,
        other => Some(format!(
            "the new member {name} differs from others in {other}, so it may refuse what they accept"
        )),
    }
}

fn address((host, port): &(String, u16)) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_named_only_without_ambiguity() {
        let servers = [("zk-0.all", 1), ("10.0.0.1", 1), ("10.0.0.1", 2), ("::1", 1)]
            .map(|(host, port)| (host.to_owned(), port));
        let at = |name| position(&servers, name).ok();
        assert_eq!(["zk-0", "zk-0.all", "2", "10.0.0.1:2", "[::1]:1"].map(at), [0, 0, 1, 2, 3].map(Some));
        assert_eq!(["10.0.0.1", "10", "0", "zk", ""].map(at), [None; 5]);
    }

    #[test]
    fn a_full_member_is_refused_even_if_warnings_are_accepted() {
        let passes = |is_full| {
            let state = FollowAnswer {
                members: vec![NewMember { is_full, ..NewMember::default() }],
                ..FollowAnswer::default()
            };
            Checks { accepts_warnings: true, ..Checks::default() }.ensembles(&state).is_ok()
        };
        assert_eq!([false, true].map(passes), [true, false]);
    }
}
