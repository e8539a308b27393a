//! The two calls of the archiver of the log: it reads entries, and reports which it has stored.

use std::time::Instant;

use tonic::Status;
use zke_admin::v1 as api;
use zke_consensus::{MemberHandle, Serving};
use zke_net::causes::chain;
use zke_storage::StorageError;
use zke_storage::chunk::encode_entries;
use zke_tree::LogIndex;

use super::{ensemble_id, refused};
use crate::daemon::Daemon;

/// The size of the entries in one answer, unless one entry is larger. Each answer costs a read barrier.
const PAGE_BYTES: usize = 1 << 20;

pub(super) async fn read(
    member: &MemberHandle,
    is_stopping: bool,
    asked: api::ReadLogRequest,
) -> Result<api::ReadLogResponse, Status> {
    let ensemble = ensemble_id(&asked.ensemble_id)?;
    let log = match asked.archived_index.filter(|_| is_stopping) {
        Some(archived) => member.read_last_log(ensemble, LogIndex(archived)).await,
        None => member.read_log(ensemble).await,
    };
    let log = log.map_err(refused)?;
    let (seal, origin, from) = (log.seal, member.origin(), asked.from_index);
    let read = tokio::task::spawn_blocking(move || {
        let first = from.map_or_else(|| log.chain_start(), Ok)?;
        Ok::<_, StorageError>((first, log.entries(first, PAGE_BYTES)?.as_deref().map(encode_entries)))
    });
    let read = read.await.map_err(|error| Status::internal(chain(&error)))?;
    let (first_index, entries) = read.map_err(|error| Status::data_loss(chain(&error)))?;
    Ok(api::ReadLogResponse {
        member_id: origin.member.0,
        incarnation: origin.incarnation,
        first_index,
        purged: entries.is_none(),
        entries: entries.unwrap_or_default(),
        seal_index: seal.last.index,
        seal_term: seal.last.term,
        seal_zxid: seal.zxid.0 as u64,
        seal_digest: seal.digest,
        seal_time_ms: seal.time_ms,
    })
}

/// Records a report, and returns the entry for which this member waits before it stops.
pub(super) fn report(daemon: &Daemon, report: api::LogArchive) -> Option<u64> {
    let member = &daemon.clients.member;
    let ensemble = member.status().identity.ensemble?;
    let needed = daemon.log_archive.lock().record(report, ensemble.to_string(), Instant::now());
    member.keep_log_from(LogIndex(needed));
    if member.serving().get() == Serving::Yes {
        daemon.last_writes.on_report_while_serving();
    }
    daemon.last_writes.awaited_index()
}
