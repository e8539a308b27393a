//! The reply that consists of one list of children. The names of a wide node are not copied before they are sent.

use bytes::BytesMut;
use zke_tree::{Children, State, WIDE_FROM};
use zke_wire::{ChildrenReply, ErrorCode, OpCode, Stat, Zxid};

use super::{ReadContext, ReadOutcome, refuse};
use crate::connection::{ChildrenText, LongText};
use crate::telemetry::limit_log::Limit;

/// Maximum length of the names in the answer to a getChildren, for a node with fewer than 10,000 children. Beyond it,
/// the answer is MarshallingError.
const COPIED_NAMES_MAX_BYTES: usize = 16 << 20;

pub(super) struct List<'a> {
    pub path: &'a str,
    pub children: Children<&'a [u8]>,
    pub stat: Stat,
    pub with_stat: bool,
    /// The operation, if the request is a multiRead.
    pub in_multi: Option<OpCode>,
}

impl<'a> List<'a> {
    pub fn read(state: &'a State, path: &'a str, context: &ReadContext<'_>) -> Result<Self, ErrorCode> {
        let (children, stat) = state.child_names(path, context.identities)?;
        Ok(Self { path, children, stat, with_stat: false, in_multi: None })
    }

    /// See [`answer`](super::answer).
    pub fn answer(
        self,
        xid: i32,
        zxid: Zxid,
        context: &ReadContext<'_>,
        max_bytes: usize,
        out: &mut BytesMut,
        long: &mut Option<LongText>,
    ) -> ReadOutcome {
        let Self { path, children, stat, with_stat, in_multi } = self;
        let (count, name_bytes) = extent_of(&children);
        let reply = ChildrenReply { xid, zxid, count, name_bytes, stat: with_stat.then_some(stat), in_multi };
        if !reply.fits() || exceeds_names_limit(count, name_bytes) {
            return refuse(Limit::ListReply, ErrorCode::MarshallingError, xid, zxid, out);
        }
        if reply.bytes() > max_bytes {
            return ReadOutcome::TooLong;
        }
        context.count(path, name_bytes);
        match children {
            Children::Few(names) => reply.encode(names, out),
            Children::Many(names) => *long = Some(LongText::Children(ChildrenText::new(reply, names))),
        }
        ReadOutcome::Whole(1)
    }
}

/// Whether a list of children is refused because some member would have to copy too much. The kind of [`Children`] must
/// not decide this: it differs between a member that applied the log and one that loaded a snapshot.
pub fn exceeds_names_limit(count: usize, name_bytes: usize) -> bool {
    count < WIDE_FROM as usize && name_bytes > COPIED_NAMES_MAX_BYTES
}

/// Returns the number of names, and their total length.
pub fn extent_of(children: &Children<&[u8]>) -> (usize, usize) {
    match children {
        Children::Few(names) => (names.len(), names.iter().map(|name| name.len()).sum()),
        Children::Many(names) => (names.num_children(), names.bytes()),
    }
}
