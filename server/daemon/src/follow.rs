//! Follows a live Apache ZooKeeper until the take-over.
//!
//! The leader joins ZooKeeper as an observer, and commits what it receives. All progress is in the replicated state, so any
//! member can report it, and the next leader continues from it.
//!
//! `old_servers` joins ZooKeeper, `inbox` receives from it, `relay` commits that, and `comparison` checks the result.
//! `probes` asks its client ports, and `members` the new members. `report` has the warnings, with the findings of `traffic`
//! and `local_sessions`. `requests` serves `zke`.

mod comparison;
mod inbox;
mod local_sessions;
pub(crate) mod members;
mod old_servers;
mod probes;
mod relay;
pub(crate) mod report;
pub(crate) mod requests;
mod traffic;

use std::future::pending;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Error, Result, anyhow};
use tokio::runtime::{Builder, Handle};
use zke_consensus::{AdminError, Serving};
use zke_tree::TakeOver;

use self::old_servers::OldServers;
use self::probes::Probes;
use self::relay::Relay;
use crate::config::Ensemble;
use crate::daemon::Daemon;

/// The pause before the next connection. ZooKeeper keeps only 500 transactions in memory for an observer that returns.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest pause after repeated failures, each of which may cost ZooKeeper a copy. Also the interval of the search for
/// old servers that run again.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Reads the certificates and the password for ZooKeeper, if the server follows one.
pub fn check_files(config: &crate::config::Config) -> Result<()> {
    if config.follow.is_some() { OldServers::load(config).map(drop) } else { Ok(()) }
}

/// Does this member's part of the following. Returns only if the server must stop.
pub(crate) async fn run(daemon: &Arc<Daemon>) -> Error {
    let member = &daemon.clients.member;
    let until =
        |holds: fn(Serving) -> bool| member.serving().until(move |serving| holds(serving).then_some(()));
    if daemon.config.follow.is_none() {
        // As the leader, such a member has to report its missing setting, or to withdraw a report about old servers.
        until(Serving::is_ready).await;
        if member.follow().is_none() {
            return pending().await;
        }
    }
    members::publish(daemon);
    if let Err(error) = start(Arc::clone(daemon)) {
        return error.context("cannot follow ZooKeeper");
    }
    until(|serving| serving == Serving::Yes).await;
    // The spec of a ZkEnsemble keeps `bootstrap` after a restore of other data.
    if member.follow().is_none() && !matches!(daemon.config.ensemble, Ensemble::Managed(_)) {
        return anyhow!(
            "cannot follow ZooKeeper, because a server has begun this ensemble without zke.follow or --follow: give the \
             setting to each server and use new data directories, or remove it"
        );
    }
    pending().await
}

/// Starts the thread. It has its own runtime, because it blocks while it waits for ZooKeeper.
fn start(daemon: Arc<Daemon>) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_time().build()?;
    let front = Handle::current();
    thread::Builder::new().name("follow".to_owned()).spawn(move || {
        let (mut relay, mut pause) = (Relay::new(&daemon, &runtime), PAUSE);
        while !daemon.clients.stop.is_cancelled() {
            pause = match lead(&daemon, &mut relay, &front) {
                Ok(pause) => pause,
                // The leadership or the state of the move has changed.
                Err(error)
                    if error.downcast_ref().is_some_and(|error| !matches!(error, AdminError::TreeFull)) =>
                {
                    PAUSE
                }
                Err(error) if relay.report(format!("{error:#}")) => PAUSE,
                Err(_) => PAUSE_MAX.min(pause + pause / 2),
            };
            thread::sleep(pause);
        }
    })?;
    Ok(())
}

/// Does the leader's work for as long as one connection lasts. Returns the pause before the next call.
fn lead(daemon: &Arc<Daemon>, relay: &mut Relay<'_>, front: &Handle) -> Result<Duration> {
    let Some(follow) = relay.begin()? else { return Ok(PAUSE) };
    match follow.take_over {
        TakeOver::Appending => Ok(PAUSE),
        TakeOver::Done => {
            relay.report(problems_afterwards(daemon, front).join("; "));
            Ok(PAUSE_MAX)
        }
        TakeOver::NotBegun | TakeOver::Prepared | TakeOver::Aborted => {
            relay.run(&OldServers::load(&daemon.config)?, &follow).map(|()| PAUSE)
        }
    }
}

/// Finds the old servers that run again after the take-over, and the members that have not got their ports.
fn problems_afterwards(daemon: &Arc<Daemon>, front: &Handle) -> Vec<String> {
    let mut problems = Vec::new();
    if daemon.config.follow.is_none() {
        return problems;
    }
    let names = Probes::of(&daemon.config).answering().join(", ");
    if !names.is_empty() {
        problems
            .push(format!("ZooKeeper runs again at {names}: stop it, because its clients get outdated data"));
    }
    let daemon = Arc::clone(daemon);
    let asking = front.spawn(async move { members::port_problems(&daemon).await });
    problems.extend(front.block_on(asking).unwrap_or_default());
    problems
}
