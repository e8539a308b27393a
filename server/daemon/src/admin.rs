//! The admin API, for the operator and for commands on this machine.
//!
//! Translates between the API's types and the ensemble's. Callers over the network are checked by their certificate
//! (see [`zke_admin::roles`]); the unix socket is open to every user who may write to its file.

mod archives;
mod front;
mod hand_back;
mod log_archive;
mod reset;
mod subtree;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use axum::extract::{self, State};
use axum::middleware::{Next, from_fn_with_state};
use futures::TryStreamExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};
use zke_admin::follow::REQUEST_BYTES_MAX;
use zke_admin::roles::Method;
use zke_admin::v1::admin_server::{Admin, AdminServer};
use zke_admin::v1::{self as api};
use zke_consensus::transport::grpc::Credentials;
use zke_consensus::{AdminError, Medium, MemberHandle, MemberStatus, NotServing, PeerNode, Role, Serving};
use zke_net::causes::chain;
use zke_net::dial::HTTP2_FRAME_BYTES;
use zke_net::incoming::{IdentityLimit, tls_incoming};
use zke_net::tls::PeerInfo;
use zke_storage::DiskState;
use zke_tree::{EnsembleId, LogIndex, MemberId, Term};

pub use archives::CHUNK_BYTES;
pub(crate) use front::Front;
pub(crate) use reset::Reset;

use crate::config::Listen;
use crate::follow::report::{self, Paths};
use crate::follow::requests;
use crate::membership::{self, Membership};
use crate::sockets;

/// Maximum number of simultaneous calls on one connection. The operator makes one call at a time.
const STREAMS_MAX: u32 = 4;
/// Maximum size of a message from the network. The longest is a chunk of a restore, with a few bytes of encoding.
const MESSAGE_BYTES_MAX: usize = CHUNK_BYTES + 64;

/// The disk that the API manages.
#[derive(Clone)]
pub(crate) enum Disk {
    Open(Front),
    /// A corrupt disk, with the error message that names the file and the offset.
    Corrupt(String),
}

/// Serves the admin API until an error occurs or the future is dropped.
pub(crate) async fn serve(
    disk: Disk,
    members: Membership,
    data_dir: PathBuf,
    socket: PathBuf,
    resets: mpsc::Sender<Reset>,
) -> anyhow::Result<()> {
    let Some(managed) = members.managed() else {
        let socket = sockets::admin::listen(&socket)?;
        let service = AdminServer::new(Service {
            disk,
            config_hash: String::new(),
            credentials: None,
            data_dir,
            resets,
        });
        let server = Server::builder().add_service(service.max_decoding_message_size(REQUEST_BYTES_MAX));
        return server
            .serve_with_incoming(UnixListenerStream::new(socket))
            .await
            .context("cannot serve the admin API");
    };
    let credentials = Arc::new(membership::credentials(managed));
    let service = AdminServer::new(Service {
        disk,
        config_hash: managed.config_hash.clone(),
        credentials: Some(credentials.clone()),
        data_dir,
        resets,
    });
    let routes = Routes::new(service.max_decoding_message_size(MESSAGE_BYTES_MAX)).into_axum_router();
    let routes = Routes::from(routes.layer(from_fn_with_state(credentials.clone(), guard)));
    let listen = Listen { host: None, port: managed.admin_port };
    let socket = sockets::bind(&listen)
        .await
        .with_context(|| format!("cannot listen for the operator on {listen}"))?;
    let incoming = tls_incoming(socket, move || credentials.server(), None, None, None);
    let mut limit = IdentityLimit::default();
    let incoming = ReceiverStream::new(incoming).map_ok(move |connection| limit.admit(connection));
    let server = Server::builder()
        .max_frame_size(HTTP2_FRAME_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .add_routes(routes);
    server.serve_with_incoming(incoming).await.context("cannot serve the admin API")
}

/// Refuses a call before its message is read, because tonic buffers a whole message before it calls a handler.
async fn guard(
    State(credentials): State<Arc<Credentials>>,
    request: extract::Request,
    next: Next,
) -> axum::response::Response {
    let allowed = match Method::of_path(request.uri().path()) {
        Some(method) => authorize(&credentials, request.extensions().get::<PeerInfo>(), method),
        None => Err(Status::unimplemented("unknown method: update zkd")),
    };
    match allowed {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_http(),
    }
}

fn authorize(credentials: &Credentials, info: Option<&PeerInfo>, method: Method) -> Result<(), Status> {
    let uri = info.and_then(|info| info.uri.as_deref());
    let caller = uri.unwrap_or("a caller without an identity");
    if info.is_some_and(|info| credentials.distrusts(info)) {
        let message = format!(
            "the CA that signed the certificate of {caller} was replaced: connect again with a certificate \
             of the new CA"
        );
        return Err(Status::unauthenticated(message));
    }
    if credentials.identities.role(uri).may_call(method) {
        return Ok(());
    }
    let asked = credentials.identities.uri("");
    Err(Status::permission_denied(format!("{caller} may not call {method:?} in ensemble {asked}")))
}

struct Service {
    disk: Disk,
    config_hash: String,
    /// The TLS credentials of this member; `None` on the unix socket.
    credentials: Option<Arc<Credentials>>,
    data_dir: PathBuf,
    resets: mpsc::Sender<Reset>,
}

impl Service {
    /// Repeats the check of [`guard`], because a caller can delay its message until its CA is no longer trusted.
    fn allow<T>(&self, request: &Request<T>, method: Method) -> Result<(), Status> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        authorize(credentials, request.extensions().get::<PeerInfo>(), method)
    }

    /// Returns the member, if the caller is allowed to use `method`.
    fn member<T>(&self, request: &Request<T>, method: Method) -> Result<&MemberHandle, Status> {
        Ok(&self.front(request, method)?.daemon.clients.member)
    }

    fn front<T>(&self, request: &Request<T>, method: Method) -> Result<&Front, Status> {
        self.allow(request, method)?;
        match &self.disk {
            Disk::Open(front) => Ok(front),
            Disk::Corrupt(detail) => {
                Err(Status::failed_precondition(format!("the disk is corrupt: {detail}")))
            }
        }
    }

    /// Returns the result of [`Credentials::in_use`]. Zero and empty on the unix socket.
    fn certificates(&self) -> (u64, String) {
        self.credentials.as_ref().map(|credentials| credentials.in_use()).unwrap_or_default()
    }

    fn status(&self, Front { daemon, .. }: &Front) -> api::StatusResponse {
        let status = daemon.clients.member.status();
        let disk_state = disk_state(&status);
        let (ready, not_ready_reason) = match status.serving {
            Serving::Yes | Serving::No(NotServing::Following) => (true, String::new()),
            Serving::No(reason) => (false, reason.to_string()),
        };
        let member = |(id, node): (&MemberId, &PeerNode)| api::Member {
            member_id: id.0,
            pod: node.name.clone(),
            peer_address: node.address.clone(),
        };
        let short_of = status.shortage.map_or(api::Medium::Unspecified, |shortage| match shortage.medium {
            Medium::Volume => api::Medium::Volume,
            Medium::Memory => api::Medium::Memory,
        });
        let (certificate_issue, trusted_cas_sha256) = self.certificates();
        let voter_set =
            |set: &Vec<MemberId>| api::VoterSet { member_ids: set.iter().map(|id| id.0).collect() };
        let follow = daemon.clients.member.follow().map(|follow| report::status(&follow, Paths::Hidden));
        let log_archive = daemon.log_archive.lock().get(Instant::now());
        api::StatusResponse {
            disk_state: disk_state.into(),
            disk_detail: String::new(),
            ensemble_id: status.identity.ensemble.map(|id| id.to_string()).unwrap_or_default(),
            member_id: status.identity.member.0,
            pod: status.name,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: role(status.role).into(),
            term: status.term.0,
            leader_member_id: status.leader.map_or(0, |id| id.0),
            last_log_index: status.last_log_index.0,
            commit_index: status.commit_index.0,
            applied_index: status.applied_index.0,
            config_index: status.config_index.0,
            members: status.members.iter().map(member).collect(),
            voter_sets: status.voter_sets.iter().map(voter_set).collect(),
            serving: status.lets_clients_in,
            ready,
            not_ready_reason,
            stalled_reason: status.stalled.map(|reason| reason.to_string()).unwrap_or_default(),
            low_on_space: status.low_on_space,
            short_of: short_of.into(),
            follow: follow.and_then(|follow| serde_json::to_string(&follow).ok()).unwrap_or_default(),
            log_archive,
            leader_changes: serde_json::to_string(&daemon.clients.member.leader_changes())
                .unwrap_or_default(),
            history_conflict: status.history_conflict,
            restored_copy: status.restored_copy,
            close_ticket: daemon.insight.close_ticket(),
            last_zxid: u64::try_from(status.last_zxid.0).unwrap_or(0),
            apply_level: status.apply_level,
            newest_apply_level: status.newest_apply_level,
            last_log_term: status.last_log_term.0,
            config_hash: self.config_hash.clone(),
            control_epoch: status.control_epoch,
            users_revision: daemon
                .clients
                .auth_config()
                .accounts
                .as_ref()
                .map(|it| it.revision.clone())
                .unwrap_or_default(),
            certificate_issue,
            trusted_cas_sha256,
        }
    }
}

/// Returns the state of the disk. If a member crashed before it completed the call that creates an ensemble, its disk
/// counts as blank, so that the call is repeated.
fn disk_state(status: &MemberStatus) -> api::DiskState {
    let named = status.members.contains_key(&status.identity.member);
    match status.identity.state {
        DiskState::Retired | DiskState::Renewing => api::DiskState::Retired,
        DiskState::Diverged => api::DiskState::Corrupt,
        _ if status.identity.ensemble.is_none() => api::DiskState::Blank,
        _ if named => api::DiskState::Member,
        DiskState::Member if status.members.is_empty() => api::DiskState::Blank,
        DiskState::Blank
        | DiskState::Joining
        | DiskState::Member
        | DiskState::Restoring
        | DiskState::Recovering
        | DiskState::Converting => api::DiskState::Joining,
    }
}

fn role(role: Role) -> api::Role {
    match role {
        Role::Leader => api::Role::Leader,
        Role::Follower => api::Role::Follower,
        Role::Candidate => api::Role::Candidate,
        Role::Learner => api::Role::Learner,
    }
}

fn refused(error: AdminError) -> Status {
    let message = chain(&error);
    match error {
        AdminError::NotLeader { .. } => Status::unavailable(message),
        AdminError::Precondition { .. } | AdminError::Adopt(_) | AdminError::Refused(_) => {
            Status::failed_precondition(message)
        }
        AdminError::Archive(_) => Status::data_loss(message),
        AdminError::VolumeTooSmall { .. } | AdminError::TreeFull => Status::resource_exhausted(message),
        AdminError::Timeout | AdminError::NotCurrent => Status::deadline_exceeded(message),
        AdminError::Failed(_) => Status::internal(message),
    }
}

fn ensemble_id(text: &str) -> Result<EnsembleId, Status> {
    text.parse().map_err(|error: zke_tree::ParseIdError| Status::invalid_argument(error.to_string()))
}

#[tonic::async_trait]
impl Admin for Service {
    async fn status(
        &self,
        request: Request<api::StatusRequest>,
    ) -> Result<Response<api::StatusResponse>, Status> {
        self.allow(&request, Method::Status)?;
        let status = match &self.disk {
            Disk::Open(front) => self.status(front),
            Disk::Corrupt(detail) => {
                let (certificate_issue, trusted_cas_sha256) = self.certificates();
                api::StatusResponse {
                    disk_state: api::DiskState::Corrupt.into(),
                    disk_detail: detail.clone(),
                    not_ready_reason: "the disk is corrupt".to_owned(),
                    version: env!("CARGO_PKG_VERSION").to_owned(),
                    config_hash: self.config_hash.clone(),
                    certificate_issue,
                    trusted_cas_sha256,
                    ..Default::default()
                }
            }
        };
        Ok(Response::new(status))
    }

    async fn leader_status(
        &self,
        request: Request<api::LeaderStatusRequest>,
    ) -> Result<Response<api::LeaderStatusResponse>, Status> {
        let front = self.front(&request, Method::LeaderStatus)?;
        let member = &front.daemon.clients.member;
        let progress = member.progress().await.map_err(refused)?;
        let progress = progress.into_iter().map(|(id, progress)| api::Progress {
            member_id: id.0,
            matched_index: progress.matched_index.0,
            in_sync: progress.in_sync,
            silent: progress.is_silent,
        });
        let progress = progress.collect();
        let asked = request.get_ref().member_ids.iter().copied();
        let retired_member_ids = asked.filter(|id| member.has_retired(MemberId(*id))).collect();
        Ok(Response::new(api::LeaderStatusResponse {
            status: Some(self.status(front)),
            progress,
            retired_member_ids,
        }))
    }

    async fn bootstrap(
        &self,
        request: Request<api::BootstrapRequest>,
    ) -> Result<Response<api::BootstrapResponse>, Status> {
        let member = self.member(&request, Method::Bootstrap)?;
        let asked = request.get_ref();
        let own_pod = member.status().name;
        if asked.pod != own_pod {
            return Err(Status::failed_precondition(format!("wrong pod: this is member {own_pod}")));
        }
        let id = ensemble_id(&asked.ensemble_id)?;
        let expect = MemberId(asked.expect_member_id);
        member.bootstrap(id, expect, asked.peer_address.clone()).await.map_err(refused)?;
        Ok(Response::new(api::BootstrapResponse {}))
    }

    async fn join(&self, request: Request<api::JoinRequest>) -> Result<Response<api::JoinResponse>, Status> {
        let member = self.member(&request, Method::Join)?;
        let asked = request.get_ref();
        let id = ensemble_id(&asked.ensemble_id)?;
        member.join(id, MemberId(asked.expect_member_id)).await.map_err(refused)?;
        Ok(Response::new(api::JoinResponse {}))
    }

    async fn take_control(
        &self,
        request: Request<api::TakeControlRequest>,
    ) -> Result<Response<api::TakeControlResponse>, Status> {
        let member = self.member(&request, Method::TakeControl)?;
        let control_epoch = member.take_control().await.map_err(refused)?;
        tracing::info!(holder = ?request.get_ref().holder, control_epoch, "an operator took control");
        Ok(Response::new(api::TakeControlResponse { control_epoch }))
    }

    async fn add_learner(
        &self,
        request: Request<api::AddLearnerRequest>,
    ) -> Result<Response<api::MembershipResponse>, Status> {
        let member = self.member(&request, Method::AddLearner)?;
        let asked = request.get_ref();
        let learner =
            asked.member.as_ref().ok_or_else(|| Status::invalid_argument("the request names no member"))?;
        let node = PeerNode { name: learner.pod.clone(), address: learner.peer_address.clone() };
        let expect = LogIndex(asked.expect_config_index);
        let added = member.add_learner(asked.control_epoch, expect, MemberId(learner.member_id), node).await;
        let config_index = added.map_err(refused)?.0;
        Ok(Response::new(api::MembershipResponse { config_index }))
    }

    async fn change_voters(
        &self,
        request: Request<api::ChangeVotersRequest>,
    ) -> Result<Response<api::MembershipResponse>, Status> {
        let member = self.member(&request, Method::ChangeVoters)?;
        let asked = request.get_ref();
        let ids = |ids: &[u64]| ids.iter().copied().map(MemberId).collect();
        let (voters, retire) = (ids(&asked.voter_member_ids), ids(&asked.retire_member_ids));
        let expect = LogIndex(asked.expect_config_index);
        let changed = member.change_voters(asked.control_epoch, expect, voters, retire).await;
        let config_index = changed.map_err(refused)?.0;
        Ok(Response::new(api::MembershipResponse { config_index }))
    }

    async fn transfer_leadership(
        &self,
        request: Request<api::TransferLeadershipRequest>,
    ) -> Result<Response<api::TransferLeadershipResponse>, Status> {
        let member = self.member(&request, Method::TransferLeadership)?;
        let asked = request.get_ref();
        let to = (asked.to_member_id != 0).then_some(MemberId(asked.to_member_id));
        let moved = member.transfer_leadership(asked.control_epoch, Term(asked.expect_term), to).await;
        moved.map_err(refused)?;
        Ok(Response::new(api::TransferLeadershipResponse {}))
    }

    async fn set_serving(
        &self,
        request: Request<api::SetServingRequest>,
    ) -> Result<Response<api::SetServingResponse>, Status> {
        let member = self.member(&request, Method::SetServing)?;
        let asked = request.get_ref();
        member.set_serving(asked.control_epoch, asked.serving).await.map_err(refused)?;
        Ok(Response::new(api::SetServingResponse {}))
    }

    async fn raise_apply_level(
        &self,
        request: Request<api::RaiseApplyLevelRequest>,
    ) -> Result<Response<api::RaiseApplyLevelResponse>, Status> {
        let member = self.member(&request, Method::RaiseApplyLevel)?;
        let asked = request.get_ref();
        member.raise_apply_level(asked.control_epoch, asked.to).await.map_err(refused)?;
        Ok(Response::new(api::RaiseApplyLevelResponse {}))
    }

    async fn set_aside(
        &self,
        request: Request<api::SetAsideRequest>,
    ) -> Result<Response<api::SetAsideResponse>, Status> {
        self.allow(&request, Method::SetAside)?;
        Reset::SetAside.request(&self.disk, request.get_ref().expect_member_id, &self.resets)?;
        Ok(Response::new(api::SetAsideResponse {}))
    }

    async fn recover(
        &self,
        request: Request<api::RecoverRequest>,
    ) -> Result<Response<api::RecoverResponse>, Status> {
        let status = self.member(&request, Method::Recover)?.status();
        let asked = request.get_ref();
        let ensemble = ensemble_id(&asked.ensemble_id)?;
        if disk_state(&status) != api::DiskState::Member || status.identity.ensemble == Some(ensemble) {
            return Err(Status::failed_precondition(
                "a recovery needs the disk of a member, and a new ensemble id",
            ));
        }
        Reset::Recover { old: status.identity, ensemble }.request(
            &self.disk,
            asked.expect_member_id,
            &self.resets,
        )?;
        Ok(Response::new(api::RecoverResponse {}))
    }

    async fn close_connections(
        &self,
        request: Request<api::CloseConnectionsRequest>,
    ) -> Result<Response<api::CloseConnectionsResponse>, Status> {
        let closed =
            self.front(&request, Method::CloseConnections)?.close_connections(*request.get_ref()).await?;
        Ok(Response::new(api::CloseConnectionsResponse { closed }))
    }

    async fn end_session(
        &self,
        request: Request<api::EndSessionRequest>,
    ) -> Result<Response<api::EndSessionResponse>, Status> {
        self.front(&request, Method::EndSession)?.end_session(request.into_inner().handle).await?;
        Ok(Response::new(api::EndSessionResponse {}))
    }

    async fn inspect(
        &self,
        request: Request<api::InspectRequest>,
    ) -> Result<Response<api::InspectResponse>, Status> {
        let answer = self.front(&request, Method::Inspect)?.inspect(&request.get_ref().question).await?;
        Ok(Response::new(api::InspectResponse { answer }))
    }

    async fn restart(
        &self,
        request: Request<api::RestartRequest>,
    ) -> Result<Response<api::RestartResponse>, Status> {
        let daemon = &self.front(&request, Method::Restart)?.daemon;
        if daemon.clients.member.origin().incarnation != request.get_ref().expect_incarnation {
            return Err(Status::failed_precondition("this member has restarted already"));
        }
        daemon.restart.notify_one();
        Ok(Response::new(api::RestartResponse {}))
    }

    async fn follow(
        &self,
        request: Request<api::FollowMessage>,
    ) -> Result<Response<api::FollowMessage>, Status> {
        let daemon = &self.front(&request, Method::Follow)?.daemon;
        Ok(Response::new(api::FollowMessage {
            json: requests::answer(daemon, &request.get_ref().json).await?,
        }))
    }

    async fn hand_back(
        &self,
        request: Request<api::HandBackRequest>,
    ) -> Result<Response<api::HandBackResponse>, Status> {
        hand_back::answer(self.front(&request, Method::HandBack)?, request.get_ref().begins)
            .await
            .map(Response::new)
    }

    type SnapshotStream = archives::Snapshot;

    async fn snapshot(
        &self,
        request: Request<api::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let member = self.member(&request, Method::Snapshot)?;
        archives::snapshot(member, &self.data_dir).await.map(Response::new)
    }

    async fn read_log(
        &self,
        request: Request<api::ReadLogRequest>,
    ) -> Result<Response<api::ReadLogResponse>, Status> {
        let member = self.member(&request, Method::ReadLog)?;
        let is_stopping = self.front(&request, Method::ReadLog)?.daemon.last_writes.awaited_index().is_some();
        log_archive::read(member, is_stopping, request.into_inner()).await.map(Response::new)
    }

    async fn report_log_archive(
        &self,
        request: Request<api::LogArchive>,
    ) -> Result<Response<api::ReportLogArchiveResponse>, Status> {
        let front = self.front(&request, Method::ReportLogArchive)?;
        let awaited_index = log_archive::report(&front.daemon, request.into_inner());
        Ok(Response::new(api::ReportLogArchiveResponse { awaited_index }))
    }

    async fn restore(
        &self,
        request: Request<Streaming<api::RestoreChunk>>,
    ) -> Result<Response<api::RestoreResponse>, Status> {
        let member = self.member(&request, Method::Restore)?;
        archives::restore(member, request.into_inner()).await?;
        Ok(Response::new(api::RestoreResponse {}))
    }

    async fn restore_subtree(
        &self,
        request: Request<Streaming<api::RestoreSubtreeChunk>>,
    ) -> Result<Response<api::RestoreSubtreeResponse>, Status> {
        let front = self.front(&request, Method::RestoreSubtree)?;
        subtree::restore(front, request.into_inner()).await.map(Response::new)
    }
}
