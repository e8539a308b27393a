//! The parts of ClickHouse Keeper's protocol that are not requests: its handshake, its 64-bit xids, and the filter of a
//! list. The facts are from ClickHouse's `src/Common/ZooKeeper`.

use std::collections::VecDeque;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::error_code::numbered;
use crate::opcode::OpCode;

/// The protocol version of a client with `use_xid_64`. Its connect request has a flag for compression after the version.
pub const LONG_XIDS_VERSION: i32 = 11;

/// The requests that a server accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    ZooKeeper,
    /// ZooKeeper's requests, and Keeper's extensions.
    Keeper,
}

numbered! {
    /// The children that a list contains.
    pub enum ListFilter (number, from_i32) {
        All = 0,
        Persistent = 1,
        Ephemeral = 2,
    }
}

/// Corrects the length of a connect request with [`LONG_XIDS_VERSION`]: the client does not count its additional flag.
pub(crate) fn correct_handshake_length(buffer: &mut [u8]) {
    const VERSION: u8 = LONG_XIDS_VERSION as u8;
    if let [0, 0, 0, length @ 45, 0, 0, 0, VERSION, ..] = buffer {
        *length += 1;
    }
}

/// Translates between a connection with 64-bit xids and code that has 32-bit xids.
#[derive(Debug, Default)]
pub struct LongXids {
    /// The xids that [`PLACEHOLDER`] has replaced, oldest first. Each belongs to a reply that is not sent yet, so
    /// back-pressure limits their number.
    replaced: VecDeque<i64>,
    is_connected: bool,
    /// The start of the next outgoing message: its length, and its xid or protocol version.
    head: BytesMut,
    /// The number of bytes until the next outgoing message.
    body_bytes: usize,
}

/// Stands for every xid that is not smaller. Replies have the order of their requests.
const PLACEHOLDER: i32 = i32::MAX;
const INT_BYTES: usize = size_of::<i32>();

impl LongXids {
    /// Returns the request with a 32-bit xid, or no bytes if its header is incomplete.
    pub fn shorten(&mut self, frame: &Bytes) -> Bytes {
        let mut body = frame.as_ref();
        let (Ok(xid), Ok(op)) = (body.try_get_i64(), body.try_get_i32()) else { return Bytes::new() };
        // The reply to a ping does not repeat its xid.
        if op == OpCode::Ping.number() || i32::try_from(xid).is_ok_and(|xid| xid != PLACEHOLDER) {
            return frame.slice(INT_BYTES..);
        }
        self.replaced.push_back(xid);
        [&PLACEHOLDER.to_be_bytes(), &op.to_be_bytes(), body].concat().into()
    }

    /// Translates the next outgoing bytes, which may end anywhere. The first message must be the connect response.
    pub fn lengthen(&mut self, mut bytes: &[u8]) -> BytesMut {
        let mut out = BytesMut::with_capacity(bytes.len() + INT_BYTES);
        while !bytes.is_empty() {
            let copied = self.body_bytes.min(bytes.len());
            out.put((&mut bytes).take(copied));
            self.body_bytes -= copied;
            self.head.put((&mut bytes).take(2 * INT_BYTES - self.head.len()));
            if self.head.len() == 2 * INT_BYTES {
                self.write_head(&mut out);
            }
        }
        out
    }

    fn write_head(&mut self, out: &mut BytesMut) {
        let (length, xid) = (self.head.get_u32(), self.head.get_i32());
        self.body_bytes = length as usize - INT_BYTES;
        if std::mem::replace(&mut self.is_connected, true) {
            out.put_u32(length + INT_BYTES as u32);
            out.put_i64(self.replaced.pop_front_if(|_| xid == PLACEHOLDER).unwrap_or(xid.into()));
        } else {
            out.put_u32(length);
            out.put_i32(LONG_XIDS_VERSION);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_xid_returns_wherever_the_replies_are_split() {
        for piece_bytes in 1..100 {
            let mut xids = LongXids::default();
            let (mut sent, mut expected) =
                (vec![0, 0, 0, 5, 0, 0, 0, 0, 9], vec![0, 0, 0, 5, 0, 0, 0, 11, 9]);
            for xid in [1, i64::from(i32::MAX), -4, 0xffff_ffff, 7, i64::MAX, i64::MIN] {
                let request = [&xid.to_be_bytes()[..], &[0, 0, 0, 4, 9]].concat();
                sent.extend([&[0, 0, 0, 9], &xids.shorten(&request.clone().into())[..]].concat());
                expected.extend([vec![0, 0, 0, 13], request].concat());
            }
            let received: Vec<u8> = sent.chunks(piece_bytes).flat_map(|piece| xids.lengthen(piece)).collect();
            assert_eq!(received, expected, "{piece_bytes}");
        }
    }

    #[test]
    fn a_ping_or_an_incomplete_header_leaves_nothing_behind() {
        let (mut xids, ping) =
            (LongXids::default(), Bytes::from_static(&[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 11]));
        assert_eq!((xids.shorten(&ping).len(), xids.shorten(&ping.slice(1..)).len()), (8, 0));
        assert!(xids.replaced.is_empty());
    }
}
