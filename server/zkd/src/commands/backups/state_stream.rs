//! Receives the state of a member for a backup. The stream ends without an error only after all announced bytes.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::time::sleep;
use tonic::Streaming;
use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::snapshot_chunk::Part;
use zke_admin::v1::{SnapshotChunk, SnapshotHeader, SnapshotRequest};
use zke_consensus::BUSY_WITH_ARCHIVE;
use zke_storage::{ArchiveHeader, LogId};
use zke_tree::MemberId;
use zke_wire::Zxid;

use crate::commands::member::within;
use crate::commands::report::{Failure, Outcome, Reason};

/// Time limit for the first message. The member writes its whole state to its disk before it sends anything.
const FIRST_CHUNK_DEADLINE: Duration = Duration::from_secs(600);
const CHUNK_DEADLINE: Duration = Duration::from_secs(60);
/// The longest wait for a member that sends another archive: the default time limit of a ZkBackup.
const BUSY_DEADLINE: Duration = Duration::from_secs(3_600);
const BUSY_INTERVAL: Duration = Duration::from_millis(500);

/// The stream in which a member sends its state.
pub(crate) struct Stream {
    pub header: ArchiveHeader,
    pub left_bytes: u64,
    /// Members of 0.2.0 send neither of these numbers.
    pub znodes: Option<u64>,
    pub memory_bytes: Option<u64>,
    chunks: Streaming<SnapshotChunk>,
}

impl Stream {
    pub async fn begin(member: &mut AdminClient<Channel>) -> Outcome<Stream> {
        let mut chunks = request_state(member).await?;
        let first = within(CHUNK_DEADLINE, "the first part", chunks.message()).await?;
        let Some(SnapshotChunk { part: Some(Part::Header(header)) }) = first else {
            return Err(Failure::new(
                Reason::MemberRefused,
                "the member sent no header: it runs an incompatible version of zkd",
            ));
        };
        let left_bytes = header.content_bytes;
        let [znodes, memory_bytes] = [header.znodes, header.memory_bytes].map(|it| (it > 0).then_some(it));
        Ok(Stream { header: to_archive(header)?, left_bytes, znodes, memory_bytes, chunks })
    }

    /// Returns the next part; `None` after everything that was announced has arrived.
    pub async fn next(&mut self) -> Outcome<Option<Vec<u8>>> {
        match within(CHUNK_DEADLINE, "the next part", self.chunks.message()).await? {
            Some(SnapshotChunk { part: Some(Part::Data(data)) }) => {
                self.left_bytes = self.left_bytes.checked_sub(data.len() as u64).ok_or_else(size_mismatch)?;
                Ok(Some(data))
            }
            None if self.left_bytes == 0 => Ok(None),
            _ => Err(size_mismatch()),
        }
    }
}

/// Requests the state of a member, and waits while the member sends another archive.
async fn request_state(member: &mut AdminClient<Channel>) -> Outcome<Streaming<SnapshotChunk>> {
    let mut busy_since: Option<Instant> = None;
    loop {
        match within(FIRST_CHUNK_DEADLINE, "its state", member.snapshot(SnapshotRequest {})).await {
            Err(failure) if failure.message.contains(BUSY_WITH_ARCHIVE) => {
                let since = busy_since.get_or_insert_with(|| {
                    eprintln!("waiting until the member has finished another backup");
                    Instant::now()
                });
                if since.elapsed() >= BUSY_DEADLINE {
                    return Err(failure);
                }
                sleep(BUSY_INTERVAL).await;
            }
            answer => return answer.map(tonic::Response::into_inner),
        }
    }
}

fn size_mismatch() -> Box<Failure> {
    Failure::new(Reason::MemberSilent, "the member sent more or fewer bytes than it announced")
}

pub(crate) fn to_archive(header: SnapshotHeader) -> Outcome<ArchiveHeader> {
    let ensemble = header.ensemble_id.parse();
    let ensemble = ensemble.map_err(|_| {
        Failure::new(
            Reason::MemberRefused,
            "the member sent no ensemble id: it runs an incompatible version of zkd",
        )
    })?;
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(ArchiveHeader {
        ensemble,
        member: MemberId(header.member_id),
        last: LogId { term: header.term, index: header.index },
        zxid: Zxid(header.zxid as i64),
        created_ms: i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX),
        server_version: header.server_version,
        spec: None,
    })
}
