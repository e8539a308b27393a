//! Follows a live Apache ZooKeeper until the take-over.
//!
//! The leader joins ZooKeeper as an observer, and commits what it receives. All progress is in the replicated state, so any
//! member can report it, and the next leader continues from it.
//!
//! `old_servers` reaches ZooKeeper, `inbox` receives from it, `relay` commits that, and `comparison` checks the result.
//! `requests` serves `zke`.

mod comparison;
mod inbox;
mod old_servers;
mod relay;
pub(crate) mod report;
pub(crate) mod requests;

use std::future::pending;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, anyhow};
use tokio::runtime::Builder;
use zke_consensus::{AdminError, Serving};
use zke_tree::TakeOver;

use self::old_servers::OldServers;
use self::relay::Relay;
use crate::config::Ensemble;
use crate::daemon::Daemon;

/// The pause before the next connection. ZooKeeper keeps only 500 transactions in memory for an observer that returns.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest pause after repeated failures, each of which may cost ZooKeeper a copy. Also the interval of the search for
/// old servers that run again.
const PAUSE_MAX: Duration = Duration::from_secs(5);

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
    thread::Builder::new().name("follow".to_owned()).spawn(move || {
        let (mut relay, mut pause) = (Relay::new(&daemon, &runtime), PAUSE);
        while !daemon.clients.stop.is_cancelled() {
            pause = match lead(&daemon, &mut relay) {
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
fn lead(daemon: &Daemon, relay: &mut Relay<'_>) -> Result<Duration> {
    let Some(follow) = relay.begin()? else { return Ok(PAUSE) };
    let followed = daemon.config.follow.as_ref();
    match follow.take_over {
        TakeOver::Appending => Ok(PAUSE),
        TakeOver::Done => {
            let returned = followed
                .map(|followed| OldServers::for_probes(followed).answering().join(", "))
                .filter(|names| !names.is_empty());
            let problem = returned.map(|names| {
                format!("ZooKeeper runs again at {names}: stop it, because its clients get outdated data")
            });
            relay.report(problem.unwrap_or_default());
            Ok(PAUSE_MAX)
        }
        TakeOver::NotBegun | TakeOver::Prepared | TakeOver::Aborted => {
            let followed = followed.context(
                "the leader does not know ZooKeeper's addresses: restart it with zke.follow or --follow",
            )?;
            relay.run(&OldServers::load(followed)?, &follow).map(|()| PAUSE)
        }
    }
}
