//! The call that restores one batch of a subtree, or shows what it would change.

use tokio::time::timeout;
use tonic::{Status, Streaming};
use zke_admin::v1::{RestoreSubtreeChunk, RestoreSubtreeResponse};
use zke_consensus::{AdminError, MemberHandle};
use zke_tree::{NodeChange, RestoreBatch, RestoreProgress, RestoreResult, RestoreStop};

use super::archives::CHUNK_DEADLINE;
use super::{Front, ensemble_id, refused};

pub(super) async fn restore(
    front: &Front,
    stream: Streaming<RestoreSubtreeChunk>,
) -> Result<RestoreSubtreeResponse, Status> {
    let clients = &front.daemon.clients;
    // A nearly full batch, one node of the size that a client may write, and room for its access control list.
    let bytes_max = clients.options.max_message_len + 2 * RestoreBatch::FULL_BYTES;
    let asked = timeout(CHUNK_DEADLINE, receive(stream, bytes_max)).await;
    let asked = asked.map_err(|_| Status::deadline_exceeded("the nodes did not arrive in time"))??;
    if clients.member.status().identity.ensemble != Some(ensemble_id(&asked.ensemble_id)?) {
        return Err(Status::failed_precondition("this member belongs to another ensemble now"));
    }
    let batch = RestoreBatch::decode(asked.batch.into());
    let batch = batch.map_err(|error| Status::invalid_argument(format!("invalid {}", error.what)))?;
    let result = if asked.dry_run {
        front.run(preview(clients.member.clone(), batch)).await?
    } else {
        clients.member.restore_subtree(batch).await
    };
    response(result.map_err(refused)?)
}

/// Returns the first message, with the parts of the batch from all messages.
async fn receive(
    mut stream: Streaming<RestoreSubtreeChunk>,
    bytes_max: usize,
) -> Result<RestoreSubtreeChunk, Status> {
    let mut whole =
        stream.message().await?.ok_or_else(|| Status::invalid_argument("the request is empty"))?;
    while let Some(chunk) = stream.message().await? {
        whole.batch.extend(chunk.batch);
        if whole.batch.len() > bytes_max {
            return Err(Status::invalid_argument(
                "a node of the backup is larger than jute.maxbuffer: raise it, and run the restore again",
            ));
        }
    }
    Ok(whole)
}

async fn preview(member: MemberHandle, batch: RestoreBatch) -> Result<RestoreResult, AdminError> {
    let index = member.read_barrier().await;
    member
        .wait_applied(index.map_err(|reason| AdminError::Precondition { found: reason.to_string() })?)
        .await;
    let mut result = member.state().read().preview_restore(&batch);
    if !batch.nodes.is_empty() {
        result.progress = RestoreProgress::default();
        result.changes.iter().for_each(|change| result.progress.count(*change));
    }
    Ok(result)
}

fn response(
    RestoreResult { progress, changes, stop }: RestoreResult,
) -> Result<RestoreSubtreeResponse, Status> {
    if let Some(stop) = stop {
        return Err(match stop {
            RestoreStop::Quota(_) => Status::resource_exhausted(stop.to_string()),
            RestoreStop::TokenInUse => Status::invalid_argument(stop.to_string()),
            _ => Status::failed_precondition(stop.to_string()),
        });
    }
    let RestoreProgress { position, created, overwritten, skipped, is_done } = progress;
    let changed = changes.into_iter().map(NodeChange::is_write).collect();
    Ok(RestoreSubtreeResponse { position, created, overwritten, skipped, done: is_done, changed })
}
