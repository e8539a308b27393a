//! The requests of a server with `keeperExtensions=true`.
//!
//! ClickHouse reads the feature flags once per session, and then relies on them. So there are none until every member
//! can apply the new writes. The flags are not in the tree: no ACL hides them, and no backup or export contains them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use zke_tree::{KEEPER_LEVEL, Reads, WriteOp};
use zke_wire::keeper::ListFilter;
use zke_wire::{ErrorCode, OpCode, Response, Stat};

use super::{Action, Read, ReadOp};

/// The node that Keeper reserves.
pub const ROOT: &str = "/keeper";
const FLAGS_PATH: &str = "/keeper/feature_flags";
/// From the highest bit: filtered_list, multi_read, check_not_exists, create_if_not_exists and remove_recursive.
const FLAGS: &[u8] = &[0b1111_1000];

/// A read that is answered in Keeper's form.
#[derive(Debug, PartialEq, Eq)]
pub struct KeeperRead {
    /// exists, getData, or one of the lists.
    pub op: OpCode,
    pub path: String,
    pub filter: ListFilter,
}

impl KeeperRead {
    pub(crate) fn answer(&self, reads: &Reads<'_>) -> Response {
        let Self { op, path, filter } = self;
        let response = match op {
            OpCode::Exists => reads.data(path).map(|(_, stat)| Response::Stat(stat)),
            OpCode::GetData => reads.get_data(path).map(|(data, stat)| Response::Data { data, stat }),
            OpCode::GetChildren => {
                reads.get_children(path).map(|(children, _)| Response::Children { children })
            }
            _ => reads
                .filtered_children(path, *filter)
                .map(|(children, stat)| Response::Children2 { children, stat }),
        };
        response.unwrap_or_else(Response::Error)
    }
}

pub(crate) fn feature_flags() -> Response {
    Response::Data {
        data: Some(Bytes::from_static(FLAGS)),
        stat: Stat { data_length: FLAGS.len() as i32, ..Stat::default() },
    }
}

/// Adapts a request to the extensions. Only a connection that has read the flags gets Keeper's errors for ZooKeeper's
/// reads in a multiRead, because other clients cannot decode them.
pub(crate) fn adapt(action: Action, has_read_flags: &AtomicBool, apply_level: &dyn Fn() -> u32) -> Action {
    Action::Read(match action {
        Action::Read(Read::GetData { path, .. }) if path == FLAGS_PATH && apply_level() >= KEEPER_LEVEL => {
            has_read_flags.store(true, Relaxed);
            Read::FeatureFlags
        }
        Action::Read(Read::MultiRead { ops }) if has_read_flags.load(Relaxed) => {
            Read::MultiRead { ops: ops.into_iter().map(in_keepers_form).collect() }
        }
        Action::Write(op) if parts(&op).iter().any(creates_root) => Read::Refused(ErrorCode::BadArguments),
        Action::Write(op) if parts(&op).iter().any(is_extension) && apply_level() < KEEPER_LEVEL => {
            Read::Refused(ErrorCode::Unimplemented)
        }
        other => return other,
    })
}

fn in_keepers_form(read: ReadOp) -> ReadOp {
    let op = read.op();
    match read {
        ReadOp::GetData { path } | ReadOp::GetChildren { path } => {
            ReadOp::Keeper(KeeperRead { op, path, filter: ListFilter::All })
        }
        ReadOp::Keeper(_) => read,
    }
}

fn parts(op: &WriteOp) -> &[WriteOp] {
    if let WriteOp::Multi { ops } = op { ops } else { std::slice::from_ref(op) }
}

fn creates_root(op: &WriteOp) -> bool {
    match op {
        WriteOp::Create { path, .. }
        | WriteOp::CreateContainer { path, .. }
        | WriteOp::CreateTtl { path, .. }
        | WriteOp::CreateIfNotExists { path, .. } => path == ROOT,
        _ => false,
    }
}

fn is_extension(op: &WriteOp) -> bool {
    matches!(
        op,
        WriteOp::CheckNotExists { .. } | WriteOp::CreateIfNotExists { .. } | WriteOp::RemoveRecursive { .. }
    )
}
