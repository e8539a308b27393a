//! The answer to getChildren for a node with very many children. It is encoded while it is being sent, from names that
//! are shared with the tree.

use bytes::BytesMut;
use zke_tree::ChildNames;
use zke_wire::ChildrenReply;

pub struct ChildrenText {
    reply: ChildrenReply,
    names: ChildNames,
    begun: bool,
}

impl ChildrenText {
    /// Creates the answer. `reply` must contain the number of `names` and their total length.
    pub fn new(reply: ChildrenReply, names: ChildNames) -> Self {
        Self { reply, names, begun: false }
    }

    /// Size of the whole message.
    pub fn bytes(&self) -> usize {
        self.reply.bytes()
    }

    /// Appends about `bytes` bytes. Returns the number of messages and whether there is more. The number is always 0,
    /// because the answer was counted when it was queued.
    pub fn write_some(&mut self, bytes: usize, out: &mut BytesMut) -> (u64, bool) {
        let enough = out.len().saturating_add(bytes);
        if !std::mem::replace(&mut self.begun, true) {
            self.reply.begin(out);
        }
        while out.len() < enough {
            let Some(name) = self.names.take_name() else {
                self.reply.end(out);
                return (0, false);
            };
            ChildrenReply::name(name, out);
        }
        (0, true)
    }
}
