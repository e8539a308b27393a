//! Converts the disk of a standalone server to the first disk of an ensemble, and back.
//!
//! As with `zkd recover`, the data stays and all ids are new, so a copy of the old directory cannot be confused with
//! the converted one. The sessions continue. No client is served before the process has restarted.
//!
//! A server that has only ever had the unchanged built-in nodes counts as empty, because a package may have started it.

use anyhow::{Context, bail};
use tokio_util::sync::CancellationToken;
use zke_consensus::{InitialServer, MemberHandle};
use zke_storage::{Identity, RealDisk};

use crate::membership::random_ensemble_id;
use crate::process::shutdown::StopReason;

/// Converts a standalone disk. A disk without data becomes blank. A disk with data begins the ensemble after all other
/// `listed` servers have answered that they are blank. `answer_peers` begins to answer their requests.
pub(crate) async fn to_ensemble(
    member: &MemberHandle,
    disk: &RealDisk,
    listed: &[InitialServer],
    answer_peers: impl FnOnce(),
    signalled: &CancellationToken,
) -> anyhow::Result<StopReason> {
    let waiting = async {
        // A disk without data does not answer, because the others would record that an ensemble exists.
        if !member.has_data().await {
            return anyhow::Ok(false);
        }
        answer_peers();
        tracing::warn!("this disk has the data of a standalone server: waiting for all other servers");
        member.wait_for_conversion(listed).await.context("cannot check the other servers")?;
        Ok(true)
    };
    let has_data = tokio::select! {
        () = signalled.cancelled() => return Ok(StopReason::Stopped),
        reason = member.failed() => bail!("this server must stop: {reason}"),
        has_data = waiting => has_data?,
    };
    if has_data {
        tracing::warn!("restarting to begin an ensemble with the data of this server");
        return convert(member, disk).await;
    }
    tracing::warn!("this disk is from a standalone server without data: restarting with a blank disk");
    member.shutdown().await;
    Identity::begin_renewal(disk).context("cannot set aside the files of the standalone server")?;
    Ok(StopReason::Restart)
}

/// Makes the only disk of an ensemble a standalone disk. Otherwise it would serve alone if the file gets `server.N`
/// lines again.
pub(crate) async fn to_standalone(member: &MemberHandle, disk: &RealDisk) -> anyhow::Result<StopReason> {
    tracing::warn!("this disk is from an ensemble of one: restarting as a standalone server with its data");
    convert(member, disk).await
}

async fn convert(member: &MemberHandle, disk: &RealDisk) -> anyhow::Result<StopReason> {
    let identity = member.status().identity;
    member.shutdown().await;
    let ensemble = random_ensemble_id();
    identity.begin_conversion(disk, ensemble).context("cannot convert the data directory")?;
    Ok(StopReason::Restart)
}
