//! The sizes and the results of the reads that a multiRead can contain.

use std::collections::BTreeMap;

use bytes::Bytes;
use zke_tree::{Children, Reads};
use zke_wire::keeper::ListFilter;
use zke_wire::{MultiResult, OpCode, Response, encode_names};

use super::{MULTI_READ_MAX_BYTES, ReadContext, extent_of};
use crate::requests::ReadOp;
use crate::requests::keeper::KeeperRead;

/// The reads of one multiRead. Writes wait while names are looked up and copied, so each list is read only once, however
/// often the request names it.
pub(super) struct Batch<'a> {
    reads: &'a Reads<'a>,
    lists: BTreeMap<&'a str, EncodedNames>,
    /// The length of the data and the lists in the reply. Counting stops above [`MULTI_READ_MAX_BYTES`].
    pub bytes: usize,
}

struct EncodedNames {
    count: usize,
    name_bytes: usize,
    /// Empty if the reply is too long.
    encoded: Bytes,
}

impl<'a> Batch<'a> {
    /// Measures the reply. Copies no data, and encodes lists only while the reply stays within `max_bytes`.
    pub fn measure(reads: &'a Reads<'a>, ops: &'a [ReadOp], max_bytes: usize) -> Self {
        let mut batch = Self { reads, lists: BTreeMap::new(), bytes: 0 };
        for op in ops {
            let path = op.path();
            batch.bytes += match op.op() {
                OpCode::Exists => 0,
                OpCode::GetData => reads.data(path).map_or(0, |(data, _)| data.map_or(0, <[u8]>::len)),
                _ if has_filter(op) => filtered_bytes(reads, path),
                _ => batch.add_list(path, max_bytes.min(MULTI_READ_MAX_BYTES)),
            };
            if batch.bytes > MULTI_READ_MAX_BYTES {
                break;
            }
        }
        batch
    }

    /// Returns the length of a list in the reply, or 0 if it cannot be read.
    fn add_list(&mut self, path: &'a str, max_bytes: usize) -> usize {
        if let Some(list) = self.lists.get(path) {
            return list_bytes((list.count, list.name_bytes));
        }
        let Ok(children) = self.reads.child_names(path) else { return 0 };
        let extent @ (count, name_bytes) = extent_of(&children);
        let encoded = match children {
            _ if self.bytes + list_bytes(extent) > max_bytes => Bytes::new(),
            Children::Few(names) => encode_names(count, name_bytes, names.into_iter()),
            Children::Many(names) => encode_names(count, name_bytes, names.iter().map(str::as_bytes)),
        };
        self.lists.insert(path, EncodedNames { count, name_bytes, encoded });
        list_bytes(extent)
    }

    /// Executes one read of a batch whose reply fits. If the read fails, its result is the error.
    pub fn read(&self, op: &ReadOp, context: &ReadContext<'_>) -> MultiResult {
        let (reads, path) = (self.reads, op.path());
        if let Some(list) = self.lists.get(path).filter(|_| is_whole_list(op)) {
            context.count(path, list.name_bytes);
            let stat = reads.data(path).ok().filter(|_| op.op() != OpCode::GetChildren).map(|(_, stat)| stat);
            return MultiResult::EncodedList { op: op.op(), names: list.encoded.clone(), stat };
        }
        let result = match op {
            ReadOp::GetData { .. } => reads.get_data(path).map(|(data, stat)| {
                context.count(path, data.as_ref().map_or(0, Bytes::len));
                MultiResult::Data { data, stat }
            }),
            // Only a list that cannot be read is missing above.
            ReadOp::GetChildren { .. } => {
                reads.get_children(path).map(|(children, _)| MultiResult::Children { children })
            }
            ReadOp::Keeper(read) => Ok(MultiResult::keeper(read.op, keeper_read(reads, read, context))),
        };
        result.unwrap_or_else(MultiResult::Error)
    }
}

fn list_bytes((count, name_bytes): (usize, usize)) -> usize {
    name_bytes + count * size_of::<i32>()
}

pub(super) fn is_whole_list(op: &ReadOp) -> bool {
    !matches!(op.op(), OpCode::Exists | OpCode::GetData) && !has_filter(op)
}

pub(super) fn has_filter(op: &ReadOp) -> bool {
    matches!(op, ReadOp::Keeper(read) if read.filter != ListFilter::All)
}

/// Returns what a list with a filter counts against the limit. The 65,536 children that fit need as many checks of ACLs
/// as the longest multiRead at the default of `jute.maxbuffer`.
pub(super) fn filtered_bytes(reads: &Reads<'_>, path: &str) -> usize {
    const CHILD_MIN_BYTES: usize = 256;
    let extent = reads.child_names(path).map_or((0, 0), |names| extent_of(&names));
    list_bytes(extent).max(extent.0 * CHILD_MIN_BYTES)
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
