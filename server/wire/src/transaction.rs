//! Decodes the transactions in ZooKeeper's log and between its servers.

use std::sync::Arc;

use bytes::Bytes;

use crate::{Acl, DecodeError, Reader};

/// The change that a ZooKeeper server made at one zxid.
#[derive(Debug)]
pub struct Transaction {
    pub session: i64,
    pub zxid: i64,
    pub time_ms: i64,
    pub change: Change,
    /// The digest of the whole tree after the transaction. ZooKeeper 3.6 and later write it.
    pub digest: Option<i64>,
}

#[derive(Debug)]
pub enum Change {
    /// No change, because the request was refused.
    Nothing,
    CreateSession {
        timeout_ms: i32,
    },
    CloseSession {
        paths: Vec<String>,
    },
    Create {
        path: String,
        data: Option<Bytes>,
        acl: Arc<[Acl]>,
        owner: i64,
        parent_cversion: i32,
    },
    Delete {
        path: String,
    },
    /// Replaces the data of a node. `version` is the new version of the node.
    SetData {
        path: String,
        data: Option<Bytes>,
        version: i32,
    },
    SetAcl {
        path: String,
        acl: Arc<[Acl]>,
        version: i32,
    },
    Multi(Vec<Change>),
}

/// The only version of the digest that releases of ZooKeeper write.
pub const DIGEST_VERSION: i32 = 2;
/// The size of a digest's version and value.
const DIGEST_BYTES: usize = 12;
/// The owner that marks a container.
const CONTAINER: i64 = i64::MIN;
/// The bits that mark the owner of a TTL node.
pub const TTL: i64 = 0xff << 56;

/// The types of transactions. Some of them are not requests of clients.
mod kind {
    pub const ERROR: i32 = -1;
    pub const CREATE_SESSION: i32 = -10;
    pub const CLOSE_SESSION: i32 = -11;
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const SET_DATA: i32 = 5;
    pub const SET_ACL: i32 = 7;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE_2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const DELETE_CONTAINER: i32 = 20;
    pub const CREATE_TTL: i32 = 21;
}

impl Transaction {
    pub fn read(payload: Bytes) -> Result<Transaction, DecodeError> {
        let mut from = Reader::new(payload);
        let session = from.long("session")?;
        from.int("cxid")?;
        let (zxid, time_ms) = (from.long("zxid")?, from.long("time")?);
        let kind = from.int("type")?;
        let change = if kind == kind::MULTI {
            Change::Multi(multi(&mut from, session)?)
        } else {
            Change::read(kind, &mut from, session)?
        };
        let digest = if from.remaining() >= DIGEST_BYTES {
            let version = from.int("version of the digest")?;
            let digest = from.long("digest")?;
            (version == DIGEST_VERSION).then_some(digest)
        } else {
            None
        };
        Ok(Transaction { session, zxid, time_ms, change, digest })
    }
}

/// Whether the transaction `zxid` can come directly after `last`. The numbers have no gaps, and begin at 1 in each epoch.
pub fn is_next(last: i64, zxid: i64) -> bool {
    Some(zxid) == last.checked_add(1) || (zxid >> 32 > last >> 32 && zxid as u32 == 1)
}

impl Change {
    fn read(kind: i32, from: &mut Reader, session: i64) -> Result<Change, DecodeError> {
        Ok(match kind {
            kind::ERROR => {
                from.int("error")?;
                Change::Nothing
            }
            kind::CHECK => Change::Nothing,
            kind::CREATE_SESSION => Change::CreateSession { timeout_ms: from.int("timeout")? },
            kind::CLOSE_SESSION => Change::CloseSession { paths: closed(from)? },
            kind::CREATE | kind::CREATE_2 | kind::CREATE_CONTAINER | kind::CREATE_TTL => {
                let (path, data, acl) = (path(from)?, from.buffer("data")?, from.vec("acl")?.into());
                let is_ephemeral = matches!(kind, kind::CREATE | kind::CREATE_2) && from.bool("ephemeral")?;
                // Records of the oldest versions end here.
                let parent_cversion = if from.remaining() == 0 { -1 } else { from.int("parent's cversion")? };
                let owner = match kind {
                    kind::CREATE_CONTAINER => CONTAINER,
                    kind::CREATE_TTL => TTL | from.long("ttl")?,
                    _ if is_ephemeral => session,
                    _ => 0,
                };
                Change::Create { path, data, acl, owner, parent_cversion }
            }
            kind::DELETE | kind::DELETE_CONTAINER => Change::Delete { path: path(from)? },
            kind::SET_DATA | kind::RECONFIG => Change::SetData {
                path: from.string("path")?,
                data: from.buffer("data")?,
                version: from.int("version")?,
            },
            kind::SET_ACL => Change::SetAcl {
                path: from.string("path")?,
                acl: from.vec("acl")?.into(),
                version: from.int("version")?,
            },
            value => return Err(DecodeError::UnknownValue { field: "type of a transaction", value }),
        })
    }
}

/// Reads the path of a created or deleted node. It is never the root.
fn path(from: &mut Reader) -> Result<String, DecodeError> {
    const PATH: &str = "path";
    let path = from.string(PATH)?;
    if is_path(&path) { Ok(path) } else { Err(DecodeError::Text { field: PATH }) }
}

fn is_path(path: &str) -> bool {
    path.rsplit_once('/').is_some_and(|(_, name)| !name.is_empty())
}

/// Reads the operations of a multi. If one of them is an error, none was executed.
fn multi(from: &mut Reader, session: i64) -> Result<Vec<Change>, DecodeError> {
    let mut changes = Vec::new();
    let mut failed = false;
    for _ in 0..from.int("number of operations")? {
        let kind = from.int("type")?;
        let mut body = Reader::new(from.buffer("operation")?.unwrap_or_default());
        failed |= kind == kind::ERROR;
        if !failed {
            changes.push(Change::read(kind, &mut body, session)?);
        }
    }
    if failed {
        changes.clear();
    }
    Ok(changes)
}

/// Reads the paths of the ephemeral nodes that were deleted with a session. Versions before 3.6 do not write them.
fn closed(from: &mut Reader) -> Result<Vec<String>, DecodeError> {
    // Later versions can be configured to omit the paths. Then the digest follows directly.
    if from.remaining() == 0 || from.remaining() == DIGEST_BYTES {
        return Ok(Vec::new());
    }
    let paths: Vec<String> = from.vec("paths")?;
    if paths.iter().all(|path| is_path(path)) { Ok(paths) } else { Err(DecodeError::Text { field: "paths" }) }
}
