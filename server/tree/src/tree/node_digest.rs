//! The parts that one node adds to the digest of the state.

use crate::digest::Digest;
use crate::entries::age::Age;
use crate::tree::node::{Extra, Stamps};

/// The hash of the root's path.
pub(crate) const OF_ROOT_PATH: u64 = 0;

/// The hash of a node's path, from that of its parent's path.
pub(crate) fn of_path(parent_hash: u64, name: &[u8]) -> u64 {
    Digest::new(parent_hash).bytes(name).value()
}

/// The digest of a node's path and data. It is separate from the digest of the other fields, so that a new child
/// does not require hashing its parent's data.
pub(crate) fn of_content(path_hash: u64, data: Option<&[u8]>) -> u64 {
    let digest = Digest::new(1).word(path_hash).word(data.is_some().into());
    digest.bytes(data.unwrap_or_default()).value()
}

/// The digest of a node's path and of all its fields except the data.
pub(crate) fn of_stat(path_hash: u64, stamps: &Stamps, extra: &Extra, acl_digest: u64) -> u64 {
    let Stamps { czxid, mzxid, ctime_ms, mtime_ms, version } = *stamps;
    let versions = (u64::from(version as u32) << 32) | u64::from(extra.aversion as u32);
    let times = [czxid, mzxid, extra.pzxid, ctime_ms, mtime_ms];
    let digest = Digest::new(2).word(path_hash).word(versions).word(acl_digest);
    let digest = digest.signed(extra.cversion).signed(extra.owner);
    // Apply level 1 has no ages, and its digests must stay the same.
    let digest = if extra.written == Age::ZERO { digest } else { digest.word(extra.written.ms()) };
    times.into_iter().fold(digest, Digest::signed).value()
}
