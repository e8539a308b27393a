//! The two streams of the admin API: one sends the state of this ensemble, one receives an archive for a blank disk.
//!
//! Each is a bounded queue between the connection and a thread that reads or writes. A caller that stops reading or
//! sending is disconnected after a while, so that it does not block other callers.

use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use zke_admin::v1 as api;
use zke_admin::v1::restore_chunk::Part as RestorePart;
use zke_admin::v1::snapshot_chunk::Part as SnapshotPart;
use zke_backups::VerifyingReader;
use zke_consensus::{AdminError, Capture, MemberHandle, OldSessions, Restoration};
use zke_net::causes::chain;
use zke_tree::MemberId;

use super::{ensemble_id, refused};

/// The bytes of data in one gRPC message. Members refuse a restore with longer messages.
pub const CHUNK_BYTES: usize = 256 << 10;
/// Queued messages between the thread and the connection: enough to keep both busy.
const CHUNKS_WAITING_MAX: usize = 4;
/// Time limit for one message of a caller, in either direction. A caller whose volume hangs for longer is disconnected.
pub(super) const CHUNK_DEADLINE: Duration = Duration::from_secs(60);
/// Free space that is reserved for the log while a backup is written to the disk. On a small volume, an eighth of the
/// volume is reserved instead: the largest possible log between two snapshots.
const SPARE_BYTES_MAX: u64 = 256 << 20;

pub(super) type Snapshot = ReceiverStream<Result<api::SnapshotChunk, Status>>;

/// Captures the current state and begins to send it.
pub(super) async fn snapshot(member: &MemberHandle, data_dir: &Path) -> Result<Snapshot, Status> {
    make_room(member, data_dir).await?;
    let capture = member.capture().await.map_err(refused)?;
    tracing::info!(index = %capture.index, zxid = %capture.zxid, bytes = capture.content_bytes, "sending the state for a backup");
    let (chunks, stream) = mpsc::channel(CHUNKS_WAITING_MAX);
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || {
        let send =
            |chunk| matches!(runtime.block_on(timeout(CHUNK_DEADLINE, chunks.send(chunk))), Ok(Ok(())));
        if let Err(error) = send_all(capture, &send) {
            tracing::error!(%error, "cannot send the state for a backup: reading it from the disk failed");
            // The caller may have disconnected.
            let _ = send(Err(Status::data_loss(format!("cannot read back the state: {error}"))));
        }
    });
    Ok(ReceiverStream::new(stream))
}

/// Sends the captured state to its end, or until the caller stops reading.
fn send_all(
    mut capture: Capture,
    send: &dyn Fn(Result<api::SnapshotChunk, Status>) -> bool,
) -> io::Result<()> {
    let header = api::SnapshotHeader {
        ensemble_id: capture.ensemble.to_string(),
        member_id: capture.member.0,
        index: capture.index.0,
        term: capture.term.0,
        zxid: u64::try_from(capture.zxid.0).unwrap_or(0),
        server_version: env!("CARGO_PKG_VERSION").to_owned(),
        content_bytes: capture.content_bytes,
        znodes: capture.znodes,
        memory_bytes: capture.memory_bytes,
    };
    let mut part = SnapshotPart::Header(header);
    loop {
        if !send(Ok(api::SnapshotChunk { part: Some(part) })) {
            tracing::warn!("stopped sending the state: the caller closed the connection or stopped reading");
            return Ok(());
        }
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        Read::by_ref(&mut capture).take(CHUNK_BYTES as u64).read_to_end(&mut data)?;
        if data.is_empty() {
            return Ok(());
        }
        part = SnapshotPart::Data(data);
    }
}

/// Deletes older snapshots if the volume is too full for a capture, and fails if that is not enough. The state is written
/// to this member's disk before it is sent, and must leave space for the log.
async fn make_room(member: &MemberHandle, data_dir: &Path) -> Result<(), Status> {
    let state_bytes = member.status().snapshot_bytes;
    let volume = rustix::fs::statvfs(data_dir);
    let volume = volume
        .map_err(|error| Status::internal(format!("cannot read the free space of the volume: {error}")))?;
    let free_bytes = volume.f_bavail.saturating_mul(volume.f_frsize);
    let spare_bytes = (volume.f_blocks.saturating_mul(volume.f_frsize) / 8).min(SPARE_BYTES_MAX);
    // The limit of the tree already leaves the log its share. Counting that twice would refuse a full tree.
    let needed_bytes =
        state_bytes.saturating_add(if member.volume_holds(state_bytes) { 0 } else { spare_bytes });
    if free_bytes >= needed_bytes {
        return Ok(());
    }
    member.make_room(needed_bytes).await.map_err(|error| match error {
        AdminError::Precondition { .. } => refused(error),
        _ => Status::resource_exhausted(format!(
            "this member's volume has {free_bytes} bytes left, but a snapshot needs {needed_bytes}: make the volume larger"
        )),
    })
}

/// Receives an archive and restores it to this blank disk.
pub(super) async fn restore(
    member: &MemberHandle,
    mut stream: Streaming<api::RestoreChunk>,
) -> Result<(), Status> {
    let first = timeout(CHUNK_DEADLINE, stream.message()).await;
    let first =
        first.map_err(|_| Status::deadline_exceeded("the restore request did not arrive in time"))??;
    let Some(RestorePart::Request(asked)) = first.and_then(|chunk| chunk.part) else {
        return Err(Status::invalid_argument("the first message must be the request"));
    };
    let own_pod = member.status().name;
    if asked.pod != own_pod {
        return Err(Status::failed_precondition(format!("wrong pod: this is member {own_pod}")));
    }
    let restoration = Restoration {
        ensemble: ensemble_id(&asked.ensemble_id)?,
        address: asked.peer_address,
        epoch_above: asked.epoch_above,
        sessions: if asked.keep_sessions { OldSessions::Keep } else { OldSessions::End },
    };
    let (chunks, incoming) = mpsc::channel(CHUNKS_WAITING_MAX);
    let archive = Incoming { chunks: incoming, rest: Bytes::new() };
    let archive: Box<dyn Read + Send> = match asked.sha256.as_str() {
        "" => Box::new(archive),
        sha256 => Box::new(VerifyingReader::new(archive, sha256)),
    };
    let restoring = member.restore(MemberId(asked.expect_member_id), restoration, archive);
    tokio::pin!(restoring);
    let restored = tokio::select! {
        restored = &mut restoring => restored,
        () = feed(stream, chunks) => restoring.await,
    };
    if let Err(error @ AdminError::Archive(_)) = &restored {
        tracing::warn!(error = chain(error), "refused an archive");
    }
    restored.map_err(refused)
}

/// Forwards the data of a stream until the stream ends or the receiver is dropped.
async fn feed(mut stream: Streaming<api::RestoreChunk>, chunks: mpsc::Sender<io::Result<Bytes>>) {
    loop {
        let chunk = match timeout(CHUNK_DEADLINE, stream.message()).await {
            Ok(Ok(None)) => return,
            Ok(Ok(Some(api::RestoreChunk { part: Some(RestorePart::Data(data)) }))) => Ok(Bytes::from(data)),
            Ok(Ok(Some(_))) => Err(io::Error::other("received a message without data")),
            Ok(Err(status)) => Err(io::Error::other(format!(
                "the transfer of the archive was interrupted: {}",
                status.message()
            ))),
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the caller stopped sending")),
        };
        let last = chunk.is_err();
        if chunks.send(chunk).await.is_err() || last {
            return;
        }
    }
}

/// A blocking reader of the data of a stream.
struct Incoming {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    rest: Bytes,
}

impl Read for Incoming {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.rest = chunk?,
                None => return Ok(0),
            }
        }
        let taken = self.rest.split_to(buf.len().min(self.rest.len()));
        buf[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }
}
