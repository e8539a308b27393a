//! Serves the requests of `zke take-over` and `zke compare`, on any member.
//!
//! `FailedPrecondition` means that a request was refused. After `Unavailable`, its outcome is unknown.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tonic::Status;
use zke_admin::follow::{FollowAnswer, FollowRequest, Phase};
use zke_consensus::swap_verdict::LOGIN_DROPPED;
use zke_consensus::{AdminError, Serving};
use zke_net::causes::chain;
use zke_tree::FollowStep;
use zke_wire::Zxid;

use super::members;
use super::probes::Probes;
use super::report::{self, Paths};
use crate::daemon::Daemon;

/// Answers a request in JSON.
pub(crate) async fn answer(daemon: &Daemon, json: &str) -> Result<String, Status> {
    let request = serde_json::from_str(json)
        .map_err(|_| Status::failed_precondition("unknown request: use the zke of zkd's version"))?;
    let member = &daemon.clients.member;
    if let serving @ Serving::No(reason) = member.serving().get()
        && !serving.is_ready()
    {
        return Err(Status::unavailable(reason.to_string()));
    }
    let before = current(daemon)?;
    let step = match request {
        FollowRequest::Status => return encode(&before),
        FollowRequest::Probe => return encode(&probe(daemon, Vec::new()).await?),
        FollowRequest::ProbeWith { switched_off } => return encode(&probe(daemon, switched_off).await?),
        FollowRequest::Compare => FollowStep::Compare,
        FollowRequest::Prepare => FollowStep::Prepare { attempt: before.attempt + 1 },
        FollowRequest::Append { attempt, transactions } => {
            let decoded: Result<_, _> =
                transactions.iter().map(|text| BASE64_STANDARD.decode(text).map(Into::into)).collect();
            FollowStep::Append {
                attempt,
                transactions: decoded
                    .map_err(|_| Status::failed_precondition("the tail of the log is damaged"))?,
            }
        }
        FollowRequest::TakeOver { attempt, zxid, epoch, switched_off } => {
            match probe(daemon, switched_off).await?.running.first() {
                Some(server) => {
                    return Err(Status::failed_precondition(format!("{server} accepts connections again")));
                }
                None => FollowStep::TakeOver { attempt, zxid: Zxid(zxid), epoch },
            }
        }
        FollowRequest::Abort => FollowStep::Abort,
    };
    // Another command may have begun a later attempt by the time of the answer.
    let attempt = if let FollowStep::Prepare { attempt } = step { attempt } else { before.attempt };
    let (outcome, after) = (member.follow_step(step).await, current(daemon)?);
    match outcome {
        Err(AdminError::Precondition { found }) if after.status.is_active() => {
            Err(Status::failed_precondition(after.obstacle.unwrap_or(found)))
        }
        // After the take-over, each step is refused, and the answer shows why.
        Ok(()) | Err(AdminError::Precondition { .. }) => encode(&FollowAnswer { attempt, ..after }),
        Err(error @ AdminError::TreeFull) => Err(Status::failed_precondition(error.to_string())),
        Err(error) => Err(Status::unavailable(chain(&error))),
    }
}

fn current(daemon: &Daemon) -> Result<FollowAnswer, Status> {
    let state = daemon.clients.member.state().read();
    let follow = state.follow().ok_or_else(|| {
        Status::failed_precondition(
            "this ensemble follows no ZooKeeper: create a new one with zkd --follow or spec.bootstrap.follow",
        )
    })?;
    let servers = daemon.config.follow.iter().flat_map(|followed| &followed.servers);
    Ok(FollowAnswer {
        status: report::status(follow, Paths::Shown),
        zxid: state.last_zxid().0,
        attempt: follow.attempt,
        obstacle: follow.obstacle(),
        servers: servers
            .map(|server| (server.clients.host.as_str().to_owned(), server.clients.port))
            .collect(),
        configuration: follow.configuration.clone(),
        ..FollowAnswer::default()
    })
}

async fn probe(daemon: &Daemon, switched_off: Vec<usize>) -> Result<FollowAnswer, Status> {
    let off = switched_off.clone();
    let running = with_probes(daemon, move |probes| probes.running(&off));
    Ok(match current(daemon)?.status.phase {
        Phase::TakenOver => {
            FollowAnswer { addresses: with_probes(daemon, Probes::addresses).await?, ..current(daemon)? }
        }
        // A member that does not answer must not lengthen the pause.
        Phase::TakingOver => FollowAnswer { running: running.await?, ..current(daemon)? },
        _ => {
            let admits_strangers = daemon.config.security.required_schemes.is_empty();
            let old_clients = with_probes(daemon, move |probes| {
                (probes.clients(&switched_off), admits_strangers && probes.refuse_strangers(&switched_off))
            });
            let (running, reports, old_clients) =
                tokio::join!(running, members::reports(daemon), old_clients);
            let (old_clients, drops_login) = old_clients?;
            let size_warnings = members::size_warnings(daemon, &reports, &old_clients);
            let members = members::survey(daemon, reports);
            let mut answer = FollowAnswer { running: running?, members, size_warnings, ..current(daemon)? };
            answer.status.warnings.extend(drops_login.then(|| LOGIN_DROPPED.to_owned()));
            answer
        }
    })
}

async fn with_probes<T: Send + 'static>(
    daemon: &Daemon,
    ask: impl FnOnce(&Probes) -> T + Send + 'static,
) -> Result<T, Status> {
    if daemon.config.follow.is_none() {
        return Err(Status::failed_precondition("this member was started without --follow"));
    }
    let config = daemon.config.clone();
    let probe = tokio::task::spawn_blocking(move || ask(&Probes::of(&config)));
    probe.await.map_err(|_| Status::unavailable("this process is stopping"))
}

fn encode(answer: &FollowAnswer) -> Result<String, Status> {
    serde_json::to_string(answer).map_err(|error| Status::internal(error.to_string()))
}
