//! The reply to getChildren, encoded from borrowed names. For a node with very many children, it is encoded in parts.

use bytes::{Bytes, BytesMut};

use crate::header::ReplyHeader;
use crate::ids::Zxid;
use crate::jute::{Record as _, Writer};
use crate::multi::Header;
use crate::opcode::OpCode;
use crate::stat::Stat;

/// Encodes the reply with [`begin`](Self::begin), then each name, then [`end`](Self::end). The
/// result is the same as [`Response::Children`](crate::Response::Children) or
/// [`Children2`](crate::Response::Children2).
#[derive(Debug, Clone, Copy)]
pub struct ChildrenReply {
    pub xid: i32,
    pub zxid: Zxid,
    pub count: usize,
    /// The total length of all names.
    pub name_bytes: usize,
    /// The stat of the node. Set only for getChildren2.
    pub stat: Option<Stat>,
    /// The operation, if the list is the only result of a multiRead.
    pub in_multi: Option<OpCode>,
}

/// Encodes `count` names with a total length of `name_bytes`, as a vector.
pub fn encode_names<'a>(count: usize, name_bytes: usize, names: impl Iterator<Item = &'a [u8]>) -> Bytes {
    let mut out = BytesMut::with_capacity((count + 1) * size_of::<i32>() + name_bytes);
    let mut to = Writer::new(&mut out);
    to.int(count as i32);
    names.for_each(|name| to.buffer(Some(name)));
    out.freeze()
}

impl ChildrenReply {
    const LENGTH_BYTES: usize = size_of::<i32>();

    /// The size of the message, including the length field.
    pub fn bytes(&self) -> usize {
        /// The size of the header and the number of names.
        const BEFORE: usize = 16 + size_of::<i32>();
        let stat_bytes = if self.stat.is_some() { Stat::MIN_LEN } else { 0 };
        let multi_bytes = if self.in_multi.is_some() { 2 * Header::MIN_LEN } else { 0 };
        let list_bytes = self.count * size_of::<i32>() + self.name_bytes;
        Self::LENGTH_BYTES + BEFORE + list_bytes + stat_bytes + multi_bytes
    }

    /// Whether the reply fits into one frame.
    pub fn fits(&self) -> bool {
        i32::try_from(self.bytes()).is_ok()
    }

    /// Appends the whole reply. The names must match `count` and `name_bytes`.
    pub fn encode<'a>(&self, names: impl IntoIterator<Item = &'a [u8]>, out: &mut BytesMut) {
        out.reserve(self.bytes());
        self.begin(out);
        let mut to = Writer::new(out);
        names.into_iter().for_each(|name| to.buffer(Some(name)));
        self.end(out);
    }

    pub fn begin(&self, out: &mut BytesMut) {
        let mut to = Writer::new(out);
        to.int((self.bytes() - Self::LENGTH_BYTES) as i32);
        ReplyHeader { xid: self.xid, zxid: self.zxid, err: None }.write(&mut to);
        if let Some(op) = self.in_multi {
            Header::of_success(op).write(&mut to);
        }
        to.int(self.count as i32);
    }

    pub fn name(name: &str, out: &mut BytesMut) {
        Writer::new(out).string(name);
    }

    pub fn end(&self, out: &mut BytesMut) {
        if let Some(stat) = &self.stat {
            stat.write(&mut Writer::new(out));
        }
        if self.in_multi.is_some() {
            Header::END.write(&mut Writer::new(out));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::response::Response;

    #[test]
    fn a_children_reply_encoded_in_parts_equals_the_reply_encoded_at_once() {
        let stat = Stat { num_children: 2, czxid: Zxid(7), ..Stat::default() };
        let children = vec!["a".to_owned(), "bcd".to_owned()];
        let responses = [
            (None, Response::Children { children: children.clone() }),
            (Some(stat), Response::Children2 { children: children.clone(), stat }),
        ];
        for (stat, response) in responses {
            let (mut whole, mut pieces) = (BytesMut::new(), BytesMut::new());
            response.encode(5, Zxid(9), &mut whole);
            let reply =
                ChildrenReply { xid: 5, zxid: Zxid(9), count: 2, name_bytes: 4, stat, in_multi: None };
            reply.begin(&mut pieces);
            children.iter().for_each(|name| ChildrenReply::name(name, &mut pieces));
            reply.end(&mut pieces);
            assert_eq!((&pieces, pieces.len()), (&whole, reply.bytes()));
            pieces.clear();
            reply.encode(children.iter().map(String::as_bytes), &mut pieces);
            assert_eq!(pieces, whole);
        }
    }
}
