//! The call that hands the data back to ZooKeeper.

use std::sync::Arc;

use tonic::Status;
use zke_admin::v1::HandBackResponse;
use zke_consensus::HandBack;

use super::Front;
use crate::daemon::Daemon;
use crate::membership::Membership;
use crate::zookeeper::export::{Losses, ended_sessions};
use crate::zookeeper::neighbours::Neighbours;
use crate::zookeeper::swap::directories_for_zookeeper;

/// The versions with which `cargo xtask migration --from VERSION` has passed.
const TESTED: &str = "3.4.14, 3.5.10, 3.6.4, 3.7.2, 3.8.4, 3.9.5 and 3.9.6";

pub(super) async fn answer(front: &Front, begins: bool) -> Result<HandBackResponse, Status> {
    // A connection to a member stays on the runtime that has opened it.
    let answering = front.raft.spawn(ask(Arc::clone(&front.daemon), begins));
    answering.await.map_err(|_| Status::unavailable("this process is stopping"))?
}

async fn ask(daemon: Arc<Daemon>, begins: bool) -> Result<HandBackResponse, Status> {
    let (member, listed) = (&daemon.clients.member, Membership::of(&daemon.config).listed());
    let refused = |why: String| Status::failed_precondition(format!("nothing was changed: {why}"));
    let neighbours = Neighbours::of(&daemon.config);
    let checked = member.check_hand_back(&listed, |node| neighbours.occupant(node)).await;
    match checked.map_err(|error| refused(error.to_string()))? {
        HandBack::Possible => {}
        HandBack::Waiting(message) => {
            return Ok(HandBackResponse { message, has_begun: true, is_done: false });
        }
        HandBack::Done => {
            return Ok(HandBackResponse { message: String::new(), has_begun: true, is_done: true });
        }
    }
    let (reader, owner) = (member.clone(), Arc::clone(&daemon));
    let counting = tokio::task::spawn_blocking(move || {
        let directories = directories_for_zookeeper(&owner.config);
        let state = reader.state().read();
        (Losses::of(&state), ended_sessions(&state), directories)
    });
    let (losses, sessions, directories) = counting.await.map_err(|error| refused(error.to_string()))?;
    if let Some(why) = losses.obstacle() {
        return Err(refused(why));
    }
    if begins {
        member.begin_hand_back().await.map_err(|error| Status::internal(error.to_string()))?;
    }
    let message = format!(
        "All members stop serving permanently, and clients wait until you start ZooKeeper. ZooKeeper must \
         have the same servers as zkd ({} in total).\n\
         {directories}Sessions that began in ZooKeeper continue. Those that began in zkd end.\n\
         {sessions}{losses}The export was tested with ZooKeeper {TESTED}.",
        listed.len()
    );
    Ok(HandBackResponse { message, has_begun: begins, is_done: false })
}
