//! Answers to requests that do not need the log. A request is evaluated against this member's state, the reply is
//! encoded and the watch is armed in one step, so that the apply thread cannot change the state in between.

mod lists;
mod parts;
mod set_watches;

use bytes::BytesMut;
use zke_tree::{NewWatches, State};
use zke_wire::{ClientInfo, ErrorCode, Id, OpCode, Response, SessionId, Zxid, xid};

use self::lists::List;
pub use self::lists::{exceeds_names_limit, extent_of};
use self::parts::{Batch, filtered_bytes, has_filter, is_whole_list, keeper_read};
use crate::connection::fifo::CHEAP_COST_MAX;
use crate::connection::{ConnectionId, DataText, LongText, Watches};
use crate::requests::{Read, ReadOp, keeper};
use crate::telemetry::limit_log::Limit;
use crate::telemetry::stats::{Amounts, Namespaces};

/// Maximum size of the data and names in the answer to a multiRead, since a small request can ask for one large node
/// thousands of times. ZooKeeper's clients accept 1 MiB unless configured otherwise, and Pulsar accepts 10 MiB. A
/// multiRead of one node has only the limits of that read.
const MULTI_READ_MAX_BYTES: usize = 16 << 20;
/// The minimum cost of an answer. All costs are in bytes that could be copied in the same time.
const COST_MIN: usize = 256;
/// The cost of a name in a list of children, which has to be found and copied.
const COST_OF_CHILD: usize = 128;
/// The cost of looking up or building one path, in a request with many paths.
const COST_OF_PATH: usize = 1 << 10;
/// The cost of one byte of a path. Each name is hashed or looked up separately, and a name can be empty. The 16 KiB of
/// paths that are cheap take at most about a millisecond.
const COST_OF_PATH_BYTE: usize = 16;
/// The minimum cost of a list of children or an ACL that is read after a pending write. At most 16 such lists are then
/// encoded under the write lock, which takes about as long as the write that can make them long.
const COST_OF_GROWING_LIST: usize = CHEAP_COST_MAX / 16;
/// The minimum cost of a read that checks an ACL after a pending write. At most 64 ACLs are then checked under the write
/// lock, which takes about a millisecond if each has 1,000 entries.
const COST_OF_ACL_CHECK: usize = CHEAP_COST_MAX / 64;

/// An upper bound on the length of the stat and the headers of one answer. A buffer that is even one byte too short
/// would double in size.
const AROUND_BYTES: usize = 128;
/// The cost of all identities of a connection, which may have 32 KiB.
const COST_OF_IDENTITIES: usize = 32 << 10;
/// A multiRead with more operations is expensive, whatever it reads.
const FEW_READS: usize = 64;

/// The client that sent a request: its rights, and the connection to which its watches belong.
pub struct ReadContext<'a> {
    pub connection: ConnectionId,
    pub session: SessionId,
    pub identities: &'a [Id],
    pub watches: &'a Watches,
    /// The read statistics of each namespace.
    pub reads: &'a Namespaces<Amounts>,
}

impl ReadContext<'_> {
    /// Counts a read of one node, with this many bytes of data or of its children's names.
    fn count(&self, path: &str, bytes: usize) {
        /// Size of a Stat: ZooKeeper adds it even if the reply has none (`DataTree.STAT_OVERHEAD_BYTES`).
        const STAT_BYTES: usize = 68;
        self.reads.count(path, |reads| reads.record((path.len() + bytes + STAT_BYTES) as u64));
    }
}

/// The limits for one reply.
#[derive(Debug, Clone, Copy)]
pub struct ReplyLimits {
    pub max_bytes: usize,
    /// Longer data is shared with the tree, and is copied while the reply is sent.
    pub copied_max_bytes: usize,
}

impl ReplyLimits {
    /// Allows a reply of `max_bytes`, whose data is copied at once.
    pub fn of(max_bytes: usize) -> Self {
        Self { max_bytes, copied_max_bytes: max_bytes }
    }
}

/// The outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadOutcome {
    /// The reply is written, preceded by its events. The value is the number of messages.
    Whole(u64),
    /// An error is written as the reply.
    Failed(ErrorCode),
    /// Only events are written, and the value is their number. The rest of the request still has to be answered.
    Part(u64),
    /// Nothing was done, since the reply would be longer than allowed.
    TooLong,
    /// There is no memory for a setWatches, and an error is written as the reply. Clients ignore that error, so the
    /// connection must be closed. A later reply would replace the zxid that they need for their next attempt.
    WatchesLost,
    /// The reply to a multiRead exceeds its limit, so the connection must be closed. With ZooKeeper, the client closes it
    /// when it sees the length. Pulsar then reads each node alone, but it treats every error code as final.
    BatchTooLong,
    /// An error is written as the reply, because of this limit.
    Refused(Limit, ErrorCode),
}

/// Estimates how long an answer takes, as the number of bytes that could be copied in that time.
pub fn cost(read: &Read, state: &State) -> usize {
    let more = match read {
        Read::Ping
        | Read::Refused(_)
        | Read::LongReconfig
        | Read::Close
        | Read::FeatureFlags
        | Read::Sync { .. }
        | Read::Exists { .. }
        | Read::AddWatch { .. }
        | Read::CheckWatches { .. }
        | Read::RemoveWatches { .. } => 0,
        Read::GetData { path, .. } => state.extent(path).data_bytes,
        Read::GetChildren { path, .. } => cost_of_children(path, state),
        // A filter checks the ACL of each child.
        Read::FilteredList { .. } => usize::MAX,
        Read::GetAllChildrenNumber { .. } => 0,
        // Pending writes may add thousands of ephemeral nodes, and each path has to be built.
        Read::GetEphemerals { .. } => usize::MAX,
        Read::SetWatches(watches) => watches.len().saturating_mul(COST_OF_PATH),
        Read::GetAcl { path } => state.extent(path).acl_entries.saturating_mul(COST_OF_PATH),
        Read::Prepared(_) => usize::MAX,
        Read::WhoAmI => COST_OF_IDENTITIES,
        Read::MultiRead { ops } if ops.len() > FEW_READS => usize::MAX,
        Read::MultiRead { ops } => ops.iter().fold(0, |sum: usize, op| {
            let more = match op.op() {
                OpCode::Exists => 0,
                OpCode::GetData => state.extent(op.path()).data_bytes,
                _ if has_filter(op) => usize::MAX,
                _ => cost_of_children(op.path(), state),
            };
            sum.saturating_add(more).saturating_add(COST_OF_PATH)
        }),
    };
    more.saturating_add(read.path_bytes().saturating_mul(COST_OF_PATH_BYTE).max(COST_MIN))
}

/// Like [`cost`], for a read that no other one precedes. Its answer is postponed if it turns out to be long, so the names
/// of a list need not be visited twice.
pub fn cost_at_once(read: &Read, state: &State) -> usize {
    match read {
        Read::GetChildren { path, .. } => {
            state.extent(path).children.saturating_mul(COST_OF_CHILD) + path.len() * COST_OF_PATH_BYTE
        }
        _ => cost(read, state),
    }
}

/// Like [`cost`], for a read after a pending write. Any client may make a list of children or an ACL long before the
/// read is answered, and the read cannot be postponed once a later write is proposed. Data may grow too, but need not
/// be copied.
pub fn cost_after_write(read: &Read, state: &State) -> usize {
    let of_op = |op: &ReadOp| match op.op() {
        OpCode::Exists | OpCode::GetData => COST_OF_ACL_CHECK,
        _ => COST_OF_GROWING_LIST,
    };
    let minimum = match read {
        Read::Exists { .. } | Read::GetData { .. } | Read::GetAllChildrenNumber { .. } => COST_OF_ACL_CHECK,
        Read::GetChildren { .. } | Read::GetAcl { .. } => COST_OF_GROWING_LIST,
        Read::MultiRead { ops } => ops.iter().map(of_op).fold(0, usize::saturating_add),
        Read::SetWatches(watches) => watches.len().saturating_mul(COST_OF_ACL_CHECK),
        _ => 0,
    };
    cost(read, state).max(minimum)
}

fn cost_of_children(path: &str, state: &State) -> usize {
    match state.extent(path).children.saturating_mul(COST_OF_CHILD) {
        // The read is expensive anyway, so skip summing the lengths, which is slow.
        cost if cost > CHEAP_COST_MAX => cost,
        cost => cost + state.copied_names_bytes(path),
    }
}

/// Appends the reply to `out`, after the events that belong to it. A reply that shares names or data with the
/// tree is put into `long` instead, and has to be sent after `out`.
///
/// The caller holds a read or write lock on `state` until the reply is in the connection's queue.
pub fn answer(
    read: &mut Read,
    xid: i32,
    state: &State,
    context: &ReadContext<'_>,
    ReplyLimits { max_bytes, copied_max_bytes }: ReplyLimits,
    out: &mut BytesMut,
    long: &mut Option<LongText>,
) -> ReadOutcome {
    let before = out.len();
    let zxid = state.last_zxid();
    let shared = |response: Response| Some(LongText::Data(DataText::new(response.pieces(xid, zxid))));
    if let Some(path) = watched_path(read)
        && !context.watches.lock().has_room(context.connection, NewWatches::of([path]))
    {
        return refuse(Limit::Watches, ErrorCode::ThrottledOp, xid, zxid, out);
    }
    let response = match read {
        Read::Ping => {
            Response::Empty.encode(xid::PING, zxid, out);
            return ReadOutcome::Whole(1);
        }
        // As in ZooKeeper: nothing was processed, so the reply has no zxid.
        Read::Refused(code @ ErrorCode::Unimplemented) => {
            Response::Error(*code).encode(xid, Zxid::UNKNOWN, out);
            return ReadOutcome::Failed(*code);
        }
        Read::Refused(code) => Response::Error(*code),
        Read::LongReconfig => return refuse(Limit::Servers, ErrorCode::BadArguments, xid, zxid, out),
        Read::Sync { path } => Response::Sync { path: path.clone() },
        Read::Prepared(response) => Response::clone(response),
        Read::Close => Response::Empty,
        Read::WhoAmI => who_am_i(context.identities),
        Read::MultiRead { ops } => {
            if let [op] = &ops[..]
                && is_whole_list(op)
                && let Ok(list) = List::read(state, op.path(), context)
            {
                let list =
                    List { with_stat: op.op() != OpCode::GetChildren, in_multi: Some(op.op()), ..list };
                return list.answer(xid, zxid, context, max_bytes, out, long);
            }
            let reads = state.reads_of(context.identities);
            let around_bytes = (ops.len() + 1) * AROUND_BYTES;
            let batch = Batch::measure(&reads, ops, max_bytes);
            match &ops[..] {
                _ if batch.bytes <= MULTI_READ_MAX_BYTES => {}
                [op] if has_filter(op) => {
                    return refuse(Limit::ListReply, ErrorCode::MarshallingError, xid, zxid, out);
                }
                [_] => {}
                _ => return ReadOutcome::BatchTooLong,
            }
            if batch.bytes + around_bytes > max_bytes {
                return ReadOutcome::TooLong;
            }
            let results = ops.iter().map(|op| batch.read(op, context));
            if batch.bytes > copied_max_bytes {
                *long = shared(Response::Multi { results: results.collect() });
            } else {
                out.reserve(batch.bytes + around_bytes);
                Response::encode_results(results, xid, zxid, out);
            }
            return ReadOutcome::Whole(1);
        }
        Read::FeatureFlags => keeper::feature_flags(),
        Read::FilteredList { list, watch } => {
            let reads = state.reads_of(context.identities);
            let response = match filtered_bytes(&reads, &list.path) {
                bytes if bytes > MULTI_READ_MAX_BYTES => {
                    return refuse(Limit::ListReply, ErrorCode::MarshallingError, xid, zxid, out);
                }
                bytes if bytes + AROUND_BYTES > max_bytes => return ReadOutcome::TooLong,
                _ => keeper_read(&reads, list, context),
            };
            if *watch && !matches!(response, Response::Error(_)) {
                context.watches.lock().arm_child(&list.path, context.connection);
            }
            response
        }
        Read::Exists { path, watch } => exists(state, context, path, *watch),
        Read::GetData { path, watch } => match state.data(path, context.identities) {
            Ok((data, _)) if data.map_or(0, <[u8]>::len) > max_bytes => return ReadOutcome::TooLong,
            Ok((data, stat)) => {
                if *watch {
                    context.watches.lock().arm_data(path, context.connection);
                }
                let bytes = data.map_or(0, <[u8]>::len);
                context.count(path, bytes);
                if bytes > copied_max_bytes
                    && let Ok((data, stat)) = state.get_data(path, context.identities)
                {
                    *long = shared(Response::Data { data, stat });
                } else {
                    out.reserve(bytes + AROUND_BYTES);
                    Response::encode_data(data, &stat, xid, zxid, out);
                }
                return ReadOutcome::Whole(1);
            }
            Err(code) => Response::Error(code),
        },
        Read::GetAcl { path } => match state.get_acl(path, context.identities) {
            Ok((acl, stat)) => Response::Acl { acl, stat },
            Err(code @ ErrorCode::MarshallingError) => return refuse(Limit::AclSize, code, xid, zxid, out),
            Err(code) => Response::Error(code),
        },
        Read::GetChildren { path, watch, with_stat } => match List::read(state, path, context) {
            Ok(list) => {
                let list = List { with_stat: *with_stat, ..list };
                let outcome = list.answer(xid, zxid, context, max_bytes, out, long);
                if *watch && outcome == ReadOutcome::Whole(1) {
                    context.watches.lock().arm_child(path, context.connection);
                }
                return outcome;
            }
            Err(code) => Response::Error(code),
        },
        Read::GetAllChildrenNumber { path } => match state.all_children_number(path, context.identities) {
            Ok(number) => Response::ChildrenNumber(i32::try_from(number).unwrap_or(i32::MAX)),
            Err(code) => Response::Error(code),
        },
        Read::GetEphemerals { prefix } => {
            let paths = state.ephemerals(context.session, prefix.as_deref().unwrap_or_default());
            Response::Ephemerals { paths }
        }
        Read::AddWatch { path, recursive } => {
            let mut watches = context.watches.lock();
            if *recursive {
                watches.arm_recursive(path, context.connection);
            } else {
                watches.arm_persistent(path, context.connection);
            }
            Response::AddWatch
        }
        Read::CheckWatches { path, kind } => {
            watcher_found(context.watches.lock().is_armed(path, *kind, context.connection))
        }
        Read::RemoveWatches { path, kind } => {
            watcher_found(context.watches.lock().disarm(path, *kind, context.connection))
        }
        Read::SetWatches(watches) => return set_watches::answer(watches, xid, state, context, out),
    };
    response.encode(xid, zxid, out);
    if out.len() - before > max_bytes {
        out.truncate(before);
        return ReadOutcome::TooLong;
    }
    match response {
        // This is the normal answer for a missing node.
        Response::Error(ErrorCode::NoNode) if matches!(read, Read::Exists { .. }) => ReadOutcome::Whole(1),
        Response::Error(code) => ReadOutcome::Failed(code),
        _ => ReadOutcome::Whole(1),
    }
}

fn refuse(limit: Limit, code: ErrorCode, xid: i32, zxid: Zxid, out: &mut BytesMut) -> ReadOutcome {
    Response::Error(code).encode(xid, zxid, out);
    ReadOutcome::Refused(limit, code)
}

/// The path of a request that sets one watch.
fn watched_path(read: &Read) -> Option<&str> {
    match read {
        Read::Exists { watch: true, .. }
        | Read::GetData { watch: true, .. }
        | Read::GetChildren { watch: true, .. }
        | Read::FilteredList { watch: true, .. }
        | Read::AddWatch { .. } => read.path(),
        _ => None,
    }
}

fn watcher_found(found: bool) -> Response {
    if found { Response::Empty } else { Response::Error(ErrorCode::NoWatcher) }
}

/// Answers an exists request. It arms the watch whether or not the node exists, since the client waits for either
/// change.
fn exists(state: &State, context: &ReadContext<'_>, path: &str, watch: bool) -> Response {
    let found = state.exists(path, context.identities);
    if watch && matches!(found, Ok(_) | Err(ErrorCode::NoNode)) {
        context.watches.lock().arm_data(path, context.connection);
    }
    if found.is_ok() {
        context.count(path, 0);
    }
    found.map_or_else(Response::Error, Response::Stat)
}

fn who_am_i(identities: &[Id]) -> Response {
    let clients = identities.iter().map(|id| ClientInfo {
        auth_scheme: id.scheme.clone(),
        // Omit the hash of a digest: it is as secret as a password.
        user: match id.scheme.as_str() {
            "digest" => id.id.split(':').next().unwrap_or_default().to_owned(),
            _ => id.id.clone(),
        },
    });
    Response::WhoAmI { clients: clients.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::SetWatches;
    use crate::telemetry::stats::Stats;

    #[test]
    fn get_ephemerals_is_expensive_even_before_the_session_has_nodes() {
        assert!(cost(&Read::GetEphemerals { prefix: None }, &State::new()) > CHEAP_COST_MAX);
    }

    #[test]
    fn a_read_with_a_long_path_is_expensive() {
        let path = || "/a".repeat(10_000);
        let kind = zke_tree::WatchKind::Any;
        for read in [
            Read::Exists { path: path(), watch: true },
            Read::GetData { path: path(), watch: false },
            Read::GetAcl { path: path() },
            Read::GetChildren { path: path(), watch: false, with_stat: false },
            Read::GetAllChildrenNumber { path: path() },
            Read::AddWatch { path: path(), recursive: true },
            Read::CheckWatches { path: path(), kind },
            Read::RemoveWatches { path: path(), kind },
            Read::SetWatches(Box::new(SetWatches { recursive: vec![path()], ..SetWatches::default() })),
            Read::MultiRead { ops: vec![ReadOp::GetData { path: path() }] },
        ] {
            assert!(cost(&read, &State::new()) > CHEAP_COST_MAX, "{}", read.operation());
        }
    }

    #[test]
    fn only_a_few_lists_are_cheap_after_a_write_even_if_they_are_empty() {
        let cheap_reads = |read: Read| CHEAP_COST_MAX / cost_after_write(&read, &State::new());
        let path = || "/p".to_owned();
        assert_eq!(cheap_reads(Read::GetChildren { path: path(), watch: false, with_stat: false }), 16);
        assert_eq!(cheap_reads(Read::GetAcl { path: path() }), 16);
        let ops = (0..8).map(|_| ReadOp::GetChildren { path: path() }).collect();
        assert_eq!(cheap_reads(Read::MultiRead { ops }), 2);
    }

    #[test]
    fn only_a_few_acls_are_checked_while_writes_wait() {
        let cheap_reads = |read: Read| CHEAP_COST_MAX / cost_after_write(&read, &State::new());
        let path = || "/p".to_owned();
        assert_eq!(cheap_reads(Read::Exists { path: path(), watch: false }), 64);
        assert_eq!(cheap_reads(Read::GetData { path: path(), watch: false }), 64);
        let ops = (0..8).map(|_| ReadOp::GetData { path: path() }).collect();
        assert_eq!(cheap_reads(Read::MultiRead { ops }), 8);
        assert_eq!(cheap_reads(Read::Ping), 1_024);
    }

    #[test]
    fn the_answer_size_limit_also_applies_to_a_multi_read_of_empty_nodes() {
        let (watches, stats) = (Watches::new(zke_tree::WatchTable::new()), Stats::default());
        let (connection, reads) = (ConnectionId(1), &stats.reads_by_namespace);
        let context =
            ReadContext { connection, session: SessionId::NONE, identities: &[], watches: &watches, reads };
        let ops = (0..2_000).map(|_| ReadOp::GetData { path: "/".to_owned() }).collect();
        let (mut read, mut out) = (Read::MultiRead { ops }, BytesMut::new());
        let mut within = |max_bytes| {
            answer(&mut read, 1, &State::new(), &context, ReplyLimits::of(max_bytes), &mut out, &mut None)
        };
        assert_eq!((within(64 << 10), within(1 << 20)), (ReadOutcome::TooLong, ReadOutcome::Whole(1)));
    }
}
