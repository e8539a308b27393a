//! A running member with a blank disk, which becomes the first member of a new ensemble. `zkd restore` and `zkd import`
//! send it an archive with the data.

use std::io::{self, Write};
use std::mem;
use std::time::{Duration, Instant};

use clap::Args;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::restore_chunk::Part;
use zke_admin::v1::{DiskState, RestoreChunk, RestoreRequest, StatusResponse};
use zke_consensus::OldSessions;
use zke_tree::{EnsembleId, MemberId};

use super::member::{MemberTarget, runtime, status, within};
use super::report::{Failure, Outcome, Reason};
use zkd::admin::CHUNK_BYTES;

/// Queued messages between the writer of the archive and the connection.
const CHUNKS_WAITING_MAX: usize = 4;
/// Time limit for the member to read the whole archive, build the state, and write it to its disk.
const RESTORE_DEADLINE: Duration = Duration::from_secs(3_600);
/// Time limit for the member to restart and read the state from its disk.
const RESTART_DEADLINE: Duration = Duration::from_secs(300);
const RESTART_POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Args)]
pub struct BlankMember {
    #[command(flatten)]
    pub(super) door: MemberTarget,
    /// The id of the new ensemble. For the restore of a subtree, the id that the running ensemble must have
    #[arg(long, value_name = "HEX32", requires = "member_id", requires = "pod", requires = "peer_address")]
    pub(super) ensemble_id: Option<EnsembleId>,
    /// The member id of the blank disk
    #[arg(long, value_name = "HEX16", requires = "ensemble_id")]
    member_id: Option<MemberId>,
    /// The name of the member's pod
    #[arg(long, requires = "ensemble_id")]
    pod: Option<String>,
    /// The address at which other members reach this one
    #[arg(long, value_name = "HOST:PORT", requires = "ensemble_id")]
    peer_address: Option<String>,
    /// The highest epoch or term that an earlier ensemble had. The new one begins above it
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) epoch_above: u64,
}

/// The part of the request that depends on the archive.
pub struct ArchiveParams {
    pub sessions: OldSessions,
    pub epoch_above: u64,
}

impl BlankMember {
    /// Sends the archive that `write` writes, unless the member has it already. Returns when the member has restarted
    /// with the data.
    pub fn fill(
        &self,
        sent: ArchiveParams,
        write: impl FnOnce(&mut Chunks) -> io::Result<()> + Send + 'static,
    ) -> Outcome<String> {
        let (Some(ensemble), Some(member), Some(pod), Some(peer_address)) =
            (self.ensemble_id, self.member_id, self.pod.clone(), self.peer_address.clone())
        else {
            return Err(Failure::new(
                Reason::InvalidRequest,
                "set --ensemble-id, --member-id, --pod and --peer-address",
            ));
        };
        let request = RestoreRequest {
            ensemble_id: ensemble.to_string(),
            expect_member_id: member.0,
            pod,
            peer_address,
            epoch_above: sent.epoch_above,
            sha256: String::new(),
            keep_sessions: sent.sessions == OldSessions::Keep,
        };
        runtime()?.block_on(self.send(request, write))
    }

    async fn send(
        &self,
        request: RestoreRequest,
        write: impl FnOnce(&mut Chunks) -> io::Result<()> + Send + 'static,
    ) -> Outcome<String> {
        let mut member = self.door.open().await?;
        let before = DiskStatus::judge(&status(&mut member).await?, &request)?;
        let ensemble = request.ensemble_id.clone();
        if before == DiskStatus::Restored {
            return Ok(format!("the member has this data already, and belongs to ensemble {ensemble}"));
        }
        let mut sent = Ok(());
        if before == DiskStatus::Blank {
            let (chunks, stream) = mpsc::channel(CHUNKS_WAITING_MAX);
            let asked = request.clone();
            let feeding = tokio::task::spawn_blocking(move || feed(asked, chunks, write));
            let answer = member.restore(ReceiverStream::new(stream));
            sent = within(RESTORE_DEADLINE, "the result of the restore", answer).await.map(drop);
            if let Ok(Err(error)) = feeding.await {
                return Err(Failure::io("read the data", &error));
            }
        }
        match sent {
            // The member may have restarted before it sent its answer.
            Err(failure) if failure.reason != Reason::MemberSilent => Err(failure),
            sent => wait_restored(&mut member, &request, sent).await,
        }
    }
}

async fn wait_restored(
    member: &mut AdminClient<Channel>,
    request: &RestoreRequest,
    sent: Outcome<()>,
) -> Outcome<String> {
    let begun = Instant::now();
    loop {
        match status(member).await.and_then(|status| DiskStatus::judge(&status, request)) {
            Ok(DiskStatus::Restored) => {
                return Ok(format!("the member is the only one of ensemble {}", request.ensemble_id));
            }
            // The stream broke before the member had the archive.
            Ok(DiskStatus::Blank) if sent.is_err() => return sent.map(|()| String::new()),
            Err(failure) if failure.reason != Reason::MemberSilent => return Err(failure),
            Ok(_) | Err(_) => {}
        }
        if begun.elapsed() > RESTART_DEADLINE {
            let message =
                "the member received the archive, but did not restart with its data in time: see its log";
            return Err(Failure::new(Reason::MemberSilent, message));
        }
        sleep(RESTART_POLL).await;
    }
}

/// The state of the member's disk.
#[derive(Debug, PartialEq, Eq)]
enum DiskStatus {
    Blank,
    /// The member has received the archive and restarts.
    Joining,
    Restored,
}

impl DiskStatus {
    fn judge(status: &StatusResponse, asked: &RestoreRequest) -> Outcome<DiskStatus> {
        if status.disk_state() == DiskState::Corrupt {
            return Err(Failure::new(
                Reason::MemberRefused,
                format!("the member's disk is corrupt: {}", status.disk_detail),
            ));
        }
        if status.member_id != asked.expect_member_id {
            let (found, asked) = (MemberId(status.member_id), MemberId(asked.expect_member_id));
            return Err(Failure::new(
                Reason::MemberRefused,
                format!("the member's disk has the id {found} instead of {asked}"),
            ));
        }
        let same = status.ensemble_id == asked.ensemble_id;
        match status.disk_state() {
            DiskState::Blank => Ok(DiskStatus::Blank),
            DiskState::Member if same => Ok(DiskStatus::Restored),
            DiskState::Joining if same => Ok(DiskStatus::Joining),
            _ => {
                let message = format!(
                    "the member's disk belongs to ensemble {} already: use a blank disk",
                    status.ensemble_id
                );
                Err(Failure::new(Reason::DiskNotBlank, message))
            }
        }
    }
}

/// Sends the archive until it ends or the connection is closed.
fn feed(
    request: RestoreRequest,
    chunks: mpsc::Sender<RestoreChunk>,
    write: impl FnOnce(&mut Chunks) -> io::Result<()>,
) -> io::Result<()> {
    let mut out = Chunks { unsent: Vec::new(), chunks };
    let written = out.send(Part::Request(request)).and_then(|()| write(&mut out)).and_then(|()| out.flush());
    match written {
        // The member has closed the stream; its answer gives the reason.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// A writer that sends an archive to the member, in messages.
pub struct Chunks {
    unsent: Vec<u8>,
    chunks: mpsc::Sender<RestoreChunk>,
}

impl Chunks {
    fn send(&self, part: Part) -> io::Result<()> {
        let chunk = RestoreChunk { part: Some(part) };
        self.chunks.blocking_send(chunk).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES - self.unsent.len());
        self.unsent.reserve_exact(CHUNK_BYTES - self.unsent.len());
        self.unsent.extend_from_slice(&bytes[..taken]);
        if self.unsent.len() == CHUNK_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        let data = mem::take(&mut self.unsent);
        if data.is_empty() { Ok(()) } else { self.send(Part::Data(data)) }
    }
}
