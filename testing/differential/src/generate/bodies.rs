//! Generates malformed requests: truncated bodies, wrong lengths, unknown operations.

use bytes::{Buf as _, Bytes, BytesMut};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use zke_wire::OpCode;

use super::Generator;

/// Operations for which ZooKeeper accepts a null path: sync returns it, and the creates check their flags first.
const READ_LATE: [OpCode; 5] =
    [OpCode::Sync, OpCode::Create, OpCode::Create2, OpCode::CreateContainer, OpCode::CreateTtl];
/// Operations in which a changed byte may be a permission or a flag. That could produce a request that the generator
/// must avoid.
const HAVE_LISTS: [OpCode; 6] = [
    OpCode::Create,
    OpCode::Create2,
    OpCode::CreateContainer,
    OpCode::CreateTtl,
    OpCode::SetAcl,
    OpCode::Multi,
];

/// Operations that affect the membership, or whose results docs/reference/differences.md explains.
const NOT_HERE: [OpCode; 4] = [OpCode::Reconfig, OpCode::Sasl, OpCode::Auth, OpCode::CloseSession];

impl Generator<'_> {
    /// An operation, and the bytes after the header.
    pub fn malformed(&mut self) -> (i32, Bytes) {
        if self.random.random_ratio(1, 12) {
            let op = *[0, 2_000, 10, 99, 23, 108, -5].choose(&mut self.random).unwrap_or(&0);
            return (op, self.noise());
        }
        // An ensemble of ZooKeeper never answers a write that it cannot decode, see
        // docs/reference/differences.md.
        let is_write =
            |op: &OpCode| HAVE_LISTS.contains(op) || matches!(op, OpCode::Delete | OpCode::SetData);
        let is_compared = |op: &OpCode| {
            !op.is_extension() && !NOT_HERE.contains(op) && (self.members == 1 || !is_write(op))
        };
        let ops: Vec<OpCode> = OpCode::ALL.iter().copied().filter(is_compared).collect();
        let op = *ops.choose(&mut self.random).unwrap_or(&OpCode::Exists);
        let mut body = self.body(op);
        match self.random.random_range(0..10) {
            0..4 => body.truncate(self.random.random_range(0..body.len().max(1))),
            4..6 if !READ_LATE.contains(&op) => set_length(&mut body, -1),
            6 => set_length(
                &mut body,
                *[-2, i32::MIN, i32::MAX, 1 << 20].choose(&mut self.random).unwrap_or(&-2),
            ),
            7 => {
                let noise = self.noise();
                // For the empty path, ZooKeeper returns one child more. docs/reference/differences.md
                // explains this.
                let explained = op == OpCode::GetAllChildrenNumber && noise.starts_with(&[0; 4]);
                return (op.number(), if explained { Bytes::new() } else { noise });
            }
            8 if !HAVE_LISTS.contains(&op) => self.change_one_byte(&mut body),
            _ => body.extend_from_slice(b"and more"),
        }
        (op.number(), body.freeze())
    }

    /// The body of a valid request.
    fn body(&mut self, op: OpCode) -> BytesMut {
        let mut frame = BytesMut::new();
        self.of_op(op).encode(0, &mut frame);
        frame.advance(12);
        frame
    }

    fn noise(&mut self) -> Bytes {
        let len = self.random.random_range(0..40);
        (0..len)
            .map(|_| if self.random.random_ratio(1, 2) { 0 } else { self.random.random_range(0..0x80) })
            .collect()
    }

    fn change_one_byte(&mut self, body: &mut BytesMut) {
        if !body.is_empty() {
            let at = self.random.random_range(0..body.len());
            // Invalid UTF-8 is also explained in docs/reference/differences.md, so use only ASCII.
            body[at] = self.random.random_range(0..0x80);
        }
    }
}

/// Changes the length of the first field, which is usually a path.
fn set_length(body: &mut BytesMut, length: i32) {
    if let Some(first) = body.first_chunk_mut() {
        *first = length.to_be_bytes();
    }
}
