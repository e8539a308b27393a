//! The sizes and the results of the reads that a multiRead can contain.

use bytes::Bytes;
use zke_tree::{Children, Reads, WIDE_FROM};
use zke_wire::keeper::ListFilter;
use zke_wire::{MultiResult, OpCode, Response};

use super::{MULTI_READ_MAX_BYTES, ReadContext, extent_of};
use crate::requests::ReadOp;
use crate::requests::keeper::KeeperRead;

/// Returns the number of bytes of data and names in the answer, before anything is copied. Stops early if there are too
/// many.
pub(super) fn multi_read_bytes(reads: &Reads<'_>, ops: &[ReadOp]) -> usize {
    let mut bytes = 0;
    for op in ops {
        let path = op.path();
        bytes += match op.op() {
            OpCode::Exists => 0,
            OpCode::GetData => reads.data(path).map_or(0, |(data, _)| data.map_or(0, <[u8]>::len)),
            _ if has_filter(op) => filtered_bytes(reads, path),
            _ => reads.child_names(path).map_or(0, |names| counted_bytes(&names)),
        };
        if bytes > MULTI_READ_MAX_BYTES {
            break;
        }
    }
    bytes
}

/// Returns the length of a list in the answer to a multiRead. Short names count more than their length, because writes
/// wait while each name is copied. The names of a node that is not wide must also be looked up.
fn counted_bytes(children: &Children<&[u8]>) -> usize {
    let (count, name_bytes) = extent_of(children);
    let name_min_bytes = if count < WIDE_FROM as usize { 96 } else { 32 };
    (name_bytes + count * size_of::<i32>()).max(count * name_min_bytes)
}

pub(super) fn has_filter(op: &ReadOp) -> bool {
    matches!(op, ReadOp::Keeper(read) if read.filter != ListFilter::All)
}

/// Like [`counted_bytes`], for a list with a filter. The 65,536 children that fit need as many checks of ACLs as the
/// longest multiRead at the default of `jute.maxbuffer`.
pub(super) fn filtered_bytes(reads: &Reads<'_>, path: &str) -> usize {
    const CHILD_MIN_BYTES: usize = 256;
    reads
        .child_names(path)
        .map_or(0, |names| counted_bytes(&names).max(extent_of(&names).0 * CHILD_MIN_BYTES))
}

pub(super) fn keeper_read(reads: &Reads<'_>, read: &KeeperRead, context: &ReadContext<'_>) -> Response {
    let response = read.answer(reads);
    let bytes = match &response {
        Response::Error(_) => return response,
        Response::Data { data: Some(data), .. } => data.len(),
        Response::Children { children } | Response::Children2 { children, .. } => {
            children.iter().map(String::len).sum()
        }
        _ => 0,
    };
    context.count(&read.path, bytes);
    response
}

/// Executes one read of a multiRead. If it fails, its result is the error.
pub(super) fn read_one(reads: &Reads<'_>, op: &ReadOp, context: &ReadContext<'_>) -> MultiResult {
    let result = match op {
        ReadOp::GetData { path } => reads.get_data(path).map(|(data, stat)| {
            context.count(path, data.as_ref().map_or(0, Bytes::len));
            MultiResult::Data { data, stat }
        }),
        ReadOp::GetChildren { path } => reads.get_children(path).map(|(children, _)| {
            context.count(path, children.iter().map(String::len).sum());
            MultiResult::Children { children }
        }),
        ReadOp::Keeper(read) => Ok(MultiResult::keeper(read.op, keeper_read(reads, read, context))),
    };
    result.unwrap_or_else(MultiResult::Error)
}
