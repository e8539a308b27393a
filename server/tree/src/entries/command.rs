//! The commands that log entries contain.

use bytes::Bytes;
use zke_wire::{Acl, ErrorCode, Id, SessionId, Zxid};

use crate::entries::configuration::Reconfig;
use crate::entries::follow_step::FollowStep;
use crate::entries::ids::MemberId;
use crate::entries::subtree_batch::RestoreBatch;

/// One step of the state machine. It contains everything that its result depends on, besides the
/// replicated state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// A client's write. It uses a zxid even if it fails.
    Client {
        session: SessionId,
        /// Attach epoch of the connection that sent it. The write is refused if the session was
        /// attached to another connection since.
        attach_epoch: u32,
        /// Identities of that connection, including the scheme `super`.
        identities: Vec<Id>,
        op: WriteOp,
    },
    /// Sets the identities of the connection that currently owns a session. Each [`Command::Write`] of the session is
    /// checked against them, until the session is attached again. `SessionMoved` if the session was attached to another
    /// connection since `attach_epoch`. Uses no zxid.
    Identify { session: SessionId, attach_epoch: u32, identities: Vec<Id> },
    /// Like `Client`, with the identities of the last `Identify`.
    Write { session: SessionId, attach_epoch: u32, op: WriteOp },
    /// Creates a session and uses a zxid. The id must be new, and neither 0 nor `i64::MIN`;
    /// otherwise `BadArguments`.
    CreateSession { session: SessionId, password: [u8; 16], timeout_ms: i32 },
    /// Attaches a session to a new connection, with a new timeout. The previous connection cannot
    /// write any more. `SessionExpired` if the session does not exist or the password is wrong.
    /// Uses no zxid.
    AttachSession { session: SessionId, password: [u8; 16], timeout_ms: i32 },
    /// Closes a session and deletes its ephemeral nodes, all at one zxid. Does nothing
    /// (`SessionMoved`) if the session was attached to another connection since `attach_epoch`.
    CloseSession { session: SessionId, attach_epoch: u32 },
    /// Deletes a container or a TTL node that has expired, and uses a zxid. The condition is
    /// checked again when the command is applied: `NotEmpty` or `BadVersion` if the node is in use
    /// again. This is ZooKeeper's deleteContainer; clients may not send it.
    DeleteContainer { path: String },
    /// Replaces a write that the leader refused, and takes its sequence number. Uses a zxid, like any write that fails.
    Refused { code: ErrorCode },
    /// Sets whether members accept clients. `BadVersion` unless `control_epoch` is the current one.
    SetServing { control_epoch: u64, serving: bool },
    /// Gives a new operator the next control epoch. Commands with earlier control epochs are
    /// refused from then on.
    TakeControl {},
    /// Marks a member id as retired, so that it is never used again. `BadVersion` unless
    /// `control_epoch` is the current one.
    RetireMember { control_epoch: u64, member: MemberId },
    /// Writes the ensemble's servers to the node where clients read them. Uses a zxid, which
    /// becomes their version. `BadVersion` unless `expect` is the current version, or 0 if there is
    /// none. `BadArguments` if the lines do not describe an ensemble.
    Configure { expect: Zxid, servers: String },
    /// Removes the marks of a member's earlier incarnations. Commands of these incarnations are
    /// skipped from then on.
    ///
    /// No member proposes this command, because a member that starts from an older copy of its disk may get a lower
    /// incarnation.
    ForgetMarks { member: MemberId, below_incarnation: u64 },
    /// Raises the epoch of the zxid to at least `to`. `BadArguments` above [`RAISE_EPOCH_MAX`].
    RaiseEpoch { to: u32 },
    /// Raises the apply level for the commands after this one. `BadVersion` unless `to` is the next
    /// level. It may be proposed only when every member supports that level, and may be applied
    /// only by a program that supports it.
    RaiseApplyLevel { to: u32 },
    /// Advances the replicated clocks while no client writes: its log entry carries the leader's clocks. It has no
    /// other effect.
    KeepTime {},
    /// Restores nodes from a backup, all at one zxid. It may be proposed only from apply level 6 on, because earlier
    /// versions cannot decode it.
    Restore(Box<RestoreBatch>),
    /// A step of an ensemble that follows ZooKeeper. It may be proposed only from apply level 8 on.
    Follow(Box<FollowStep>),
}

impl Command {
    /// The write that a client requested, with its session. `None` for commands of the ensemble
    /// itself.
    pub fn client_write(&self) -> Option<(SessionId, &WriteOp)> {
        match self {
            Command::Client { session, op, .. } | Command::Write { session, op, .. } => Some((*session, op)),
            _ => None,
        }
    }

    /// Whether the command can change the nodes of clients, the sessions or the epoch.
    pub(crate) fn changes_data(&self) -> bool {
        use Command::{
            AttachSession, Client, CloseSession, CreateSession, DeleteContainer, Identify, RaiseEpoch,
            Restore, Write,
        };
        matches!(self, Client { .. } | Write { .. } | DeleteContainer { .. } | Restore(_) | RaiseEpoch { .. })
            || matches!(
                self,
                CreateSession { .. } | AttachSession { .. } | Identify { .. } | CloseSession { .. }
            )
    }

    /// The approximate size of the command in the log, used to split batches.
    pub fn size_hint(&self) -> usize {
        /// An upper bound on the bytes for the ids, numbers and lengths of one command.
        const FIXED_BYTES: usize = 64;
        match self {
            Command::DeleteContainer { path } => FIXED_BYTES + path.len(),
            Command::Configure { servers, .. } => FIXED_BYTES + servers.len(),
            Command::Client { identities, op, .. } => {
                FIXED_BYTES + identities.iter().map(id_bytes).sum::<usize>() + op.size_hint()
            }
            Command::Identify { identities, .. } => {
                FIXED_BYTES + identities.iter().map(id_bytes).sum::<usize>()
            }
            Command::Write { op, .. } => FIXED_BYTES + op.size_hint(),
            Command::Restore(batch) => batch.size_hint(),
            Command::Follow(step) => FIXED_BYTES + step.data_bytes(),
            _ => FIXED_BYTES,
        }
    }
}

/// The amount by which an import or a take-over raises the epoch above all known values. Unreachable members of the old
/// ensemble may still be running. They would need this many elections (18 hours at one per second) to reach the zxids
/// of the new ensemble.
pub const EPOCH_MARGIN: u32 = 65_536;

/// The highest epoch that [`Command::RaiseEpoch`] can set. It leaves a billion elections before a
/// zxid would become negative, which clients do not support.
pub const RAISE_EPOCH_MAX: u32 = 1 << 30;

/// A client's write as it was requested. Its result is determined when it is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteOp {
    Create {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        /// The flags of the request: see [`zke_wire::CreateMode`].
        flags: i32,
        /// Whether the client requested the new node's stat (create2). It affects only the reply.
        with_stat: bool,
    },
    /// Creates a container: a node that is deleted some time after its last child is deleted. The
    /// reply has a stat, like that of `CreateTtl`.
    CreateContainer {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        /// The flags of the request. They select a sequential name. Flags of modes with a TTL are
        /// `BadArguments`.
        flags: i32,
    },
    /// Creates a node that is deleted when it has no children and was not written to for `ttl_ms`.
    CreateTtl {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        /// The flags of the request: those of the two modes with a TTL, otherwise `BadArguments`.
        flags: i32,
        /// The time to live: from 1 to 2^40 - 1, otherwise `BadArguments`.
        ttl_ms: i64,
    },
    Delete {
        path: String,
        /// The version that the node must have, or -1 for any.
        version: i32,
    },
    SetData {
        path: String,
        data: Option<Bytes>,
        version: i32,
    },
    SetAcl {
        path: String,
        acl: Vec<Acl>,
        version: i32,
    },
    /// Checks that the node exists and has the version. Clients may use it only in a multi.
    Check {
        path: String,
        version: i32,
    },
    /// `NodeExists` if the node exists and has the version. This and the next two need apply level 7.
    CheckNotExists {
        path: String,
        version: i32,
    },
    /// Like `Create`, but an existing node stays as it is, with the reply `Done`. A sequential mode is `BadArguments`.
    CreateIfNotExists {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        flags: i32,
    },
    /// Deletes a subtree, if it exists. `NotEmpty` if it has more than `limit` nodes, or too many for one request.
    RemoveRecursive {
        path: String,
        limit: u32,
    },
    /// Changes the servers of the ensemble. Not allowed in a multi.
    Reconfig(Reconfig),
    /// Applies all operations or none, at one zxid. Each operation sees the effects of those before
    /// it. A `SetAcl` in a multi is refused with `BadArguments`, since no client can request it. A
    /// `Multi` must not contain another one, because that could not be decoded.
    Multi {
        ops: Vec<WriteOp>,
    },
}

impl WriteOp {
    fn size_hint(&self) -> usize {
        /// Space for tag, version or flags, and lengths.
        const FIXED_BYTES: usize = 16;
        let acl_bytes = |acl: &[Acl]| acl.iter().map(|acl| id_bytes(&acl.id) + 4).sum::<usize>();
        let data_bytes = |data: &Option<Bytes>| data.as_ref().map_or(0, Bytes::len);
        let fields = match self {
            Self::Create { path, data, acl, .. }
            | Self::CreateContainer { path, data, acl, .. }
            | Self::CreateIfNotExists { path, data, acl, .. }
            | Self::CreateTtl { path, data, acl, .. } => path.len() + data_bytes(data) + acl_bytes(acl),
            Self::Delete { path, .. }
            | Self::Check { path, .. }
            | Self::CheckNotExists { path, .. }
            | Self::RemoveRecursive { path, .. } => path.len(),
            Self::SetData { path, data, .. } => path.len() + data_bytes(data),
            Self::SetAcl { path, acl, .. } => path.len() + acl_bytes(acl),
            Self::Reconfig(Reconfig { joining, leaving, new_members, .. }) => {
                [joining, leaving, new_members].into_iter().flatten().map(String::len).sum()
            }
            Self::Multi { ops } => ops.iter().map(Self::size_hint).sum(),
        };
        FIXED_BYTES + fields
    }
}

fn id_bytes(id: &Id) -> usize {
    id.scheme.len() + id.id.len() + 8
}
