//! Keeps a waiting write from holding a read buffer that is much larger than its request.
//!
//! The data of a write is a slice of the buffer, but the limits of memory count only the length of the request.

use bytes::Bytes;
use zke_tree::WriteOp;

/// The size that a buffer may have in addition to four times the request. A full backlog of 16,384 writes then holds at
/// most 64 MiB more.
const SPARE_BYTES: usize = 4 << 10;

/// Copies the data of a write if its buffer is much larger than its request. A buffer grows by doubling, so a long
/// request that arrives alone is not copied.
pub(crate) fn release_buffer(op: &mut WriteOp, request_bytes: usize, buffer_bytes: usize) {
    if buffer_bytes <= 4 * request_bytes + SPARE_BYTES {
        return;
    }
    match op {
        WriteOp::Create { data, .. }
        | WriteOp::CreateContainer { data, .. }
        | WriteOp::CreateIfNotExists { data, .. }
        | WriteOp::CreateTtl { data, .. }
        | WriteOp::SetData { data, .. } => *data = data.as_deref().map(Bytes::copy_from_slice),
        WriteOp::Multi { ops } => {
            ops.iter_mut().for_each(|op| release_buffer(op, request_bytes, buffer_bytes))
        }
        WriteOp::Delete { .. }
        | WriteOp::SetAcl { .. }
        | WriteOp::Check { .. }
        | WriteOp::CheckNotExists { .. }
        | WriteOp::RemoveRecursive { .. }
        | WriteOp::Reconfig(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_write_does_not_keep_a_large_read_buffer() {
        let buffer = Bytes::from(vec![7; 1 << 20]);
        for (request_bytes, is_released) in [(30, true), (1 << 19, false)] {
            let data = Some(buffer.slice(..request_bytes));
            let mut op =
                WriteOp::Multi { ops: vec![WriteOp::SetData { path: "/a".to_owned(), data, version: -1 }] };
            release_buffer(&mut op, request_bytes, buffer.len());
            assert_eq!(buffer.is_unique(), is_released, "{request_bytes}");
        }
    }
}
