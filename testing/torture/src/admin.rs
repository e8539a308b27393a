//! Requests of the harness itself to members: their tree, their digests, changes of the membership.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use serde::Deserialize;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};
use zke_check::event::Stat;
use zke_client::{Message, new_session};
use zke_handle::requests;
use zke_test_client::Connection;
use zke_wire::{Acl, ErrorCode, Request, Response, Zxid};

use crate::ensemble::SUPER;

/// Time limit for one reply of a member that serves. A change of the membership may have to wait
/// for other members.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
const CONNECT_INTERVAL: Duration = Duration::from_millis(200);
const SESSION_TIMEOUT_MS: i32 = 10_000;
/// ZooKeeper's own nodes, which the load does not write.
const RESERVED: &str = "/zookeeper";
/// Maximum number of unanswered requests.
const WINDOW: usize = 64;
/// Maximum size of the data in unanswered writes, in bytes.
const OVERWRITE_BYTES_MAX: usize = 4 << 20;

/// The whole tree without ZooKeeper's own nodes, as one member returns it after a `sync`.
#[derive(Debug, PartialEq)]
pub struct Tree {
    pub nodes: BTreeMap<String, (String, Stat)>,
}

/// A session on one member.
pub struct Admin<'a> {
    runtime: &'a Runtime,
    connection: Connection,
    pub last_zxid: Zxid,
}

impl<'a> Admin<'a> {
    /// Connects, and retries for some time, as every client does. On a busy machine, a member may briefly lose contact
    /// with its leader, and then closes connections until it has a new lease.
    pub fn connect(runtime: &'a Runtime, member: SocketAddr) -> Result<Admin<'a>> {
        let request = new_session(SESSION_TIMEOUT_MS);
        let begun = Instant::now();
        let open = async {
            loop {
                match Connection::open(member, &request, WINDOW).await {
                    Err(_) if begun.elapsed() < ANSWER_LIMIT / 2 => sleep(CONNECT_INTERVAL).await,
                    opened => return opened,
                }
            }
        };
        let opened = runtime.block_on(async { timeout(ANSWER_LIMIT, open).await });
        let connection = opened.context("no session was granted in time")?.context("ask for a session")?;
        Ok(Admin { runtime, connection, last_zxid: Zxid(0) })
    }

    /// Reads the tree, after the member has applied everything that was acknowledged.
    pub fn tree(&mut self) -> Result<Tree> {
        self.call(&Request::Sync { path: "/".to_owned() })?.ok().context("sync")?;
        let mut nodes = BTreeMap::new();
        let mut paths = vec!["/".to_owned()];
        while let Some(path) = paths.pop() {
            let (data, children) = self.node(&path)?;
            let above = path.trim_end_matches('/').to_owned();
            let below = children.into_iter().map(|name| format!("{above}/{name}"));
            paths.extend(below.filter(|path| path != RESERVED));
            nodes.insert(path, data);
        }
        Ok(Tree { nodes })
    }

    fn node(&mut self, path: &str) -> Result<((String, Stat), Vec<String>)> {
        let read = Request::GetData { path: path.to_owned(), watch: false };
        let Ok(Response::Data { data, stat }) = self.call(&read)? else {
            bail!("{path} was deleted while the tree was read")
        };
        let list = Request::GetChildren { path: path.to_owned(), watch: false, with_stat: true };
        let Ok(Response::Children2 { children, .. }) = self.call(&list)? else {
            bail!("{path} was deleted while the tree was read")
        };
        let text = String::from_utf8_lossy(&data.unwrap_or_default()).into_owned();
        Ok(((text, requests::fields(&stat)), children))
    }

    /// Uses this many zxids without changing anything. A refused write also uses a zxid, and one
    /// entry can contain many of them.
    pub fn use_zxids(&mut self, count: usize) -> Result<()> {
        self.delete_nothing(count, WINDOW)
    }

    /// Adds at least this many entries to the log without changing anything.
    pub fn use_entries(&mut self, count: usize) -> Result<()> {
        self.delete_nothing(count, 1)
    }

    /// Sends `count` deletes of a missing node, with at most `window` unanswered ones.
    fn delete_nothing(&mut self, count: usize, window: usize) -> Result<()> {
        let delete = Request::Delete { path: "/nobody-has-this".to_owned(), version: -1 };
        for first in (0..count).step_by(window) {
            let batch = window.min(count - first);
            for _ in 0..batch {
                self.connection.send(&delete)?;
            }
            for _ in 0..batch {
                let refused = self.answer("a delete")?;
                ensure!(
                    refused == Err(ErrorCode::NoNode),
                    "a delete of a missing node was answered {refused:?}"
                );
            }
        }
        Ok(())
    }

    /// Sets the data of an existing node `count` times, with `bytes` bytes each and several
    /// unanswered requests.
    pub fn overwrite(&mut self, path: &str, bytes: usize, count: usize) -> Result<()> {
        let window = (OVERWRITE_BYTES_MAX / bytes).clamp(1, WINDOW);
        for first in (0..count).step_by(window) {
            let batch = window.min(count - first);
            for write in first..first + batch {
                let data = Some(Bytes::from(vec![write as u8; bytes]));
                self.connection.send(&Request::SetData { path: path.to_owned(), data, version: -1 })?;
            }
            for _ in 0..batch {
                let answer = self.answer("a write of a node's data")?;
                ensure!(answer.is_ok(), "a write of {bytes} bytes was answered {answer:?}");
            }
        }
        Ok(())
    }

    /// Creates a node, deletes it again, and returns its creation time in ms since the Unix epoch.
    pub fn time_ms(&mut self) -> Result<i64> {
        let (path, acl) = ("/zookeeper/clock".to_owned(), vec![Acl::open()]);
        let create = Request::Create { path: path.clone(), data: None, acl, flags: 0, with_stat: true };
        let Ok(Response::Create2 { stat, .. }) = self.call(&create)? else { bail!("{path} is not created") };
        let left = self.delete(&path)?;
        ensure!(left.is_none(), "a delete was answered {left:?}");
        Ok(stat.ctime_ms)
    }

    /// Creates a node. Returns the error code if it fails.
    pub fn create(&mut self, path: &str) -> Result<Option<ErrorCode>> {
        let (data, acl) = (Some(Bytes::from_static(b"data")), vec![Acl::open()]);
        Ok(self
            .call(&Request::Create { path: path.to_owned(), data, acl, flags: 0, with_stat: false })?
            .err())
    }

    /// Deletes a node. Returns the error code if it fails.
    pub fn delete(&mut self, path: &str) -> Result<Option<ErrorCode>> {
        Ok(self.call(&Request::Delete { path: path.to_owned(), version: -1 })?.err())
    }

    /// Adds servers (by their lines) or removes them (by their numbers), as the super user.
    pub fn reconfig(&mut self, joining: Option<String>, leaving: Option<String>) -> Result<()> {
        let auth = Bytes::from_static(SUPER.as_bytes());
        let auth = Request::Auth { scheme: "digest".to_owned(), auth };
        ensure!(self.call(&auth)?.is_ok(), "the super user was refused");
        let what = format!("reconfig of joining {joining:?} and leaving {leaving:?}");
        let reconfig = Request::Reconfig { joining, leaving, new_members: None, config_id: -1 };
        match self.call(&reconfig)? {
            Ok(_) => Ok(()),
            Err(code) => bail!("{what} was refused: {code:?}"),
        }
    }

    pub fn close(self) -> Result<()> {
        let closing = self.connection.close();
        let closed = self.runtime.block_on(async { timeout(ANSWER_LIMIT, closing).await });
        closed.context("the session was not closed in time")?.context("close a session")
    }

    fn call(&mut self, request: &Request) -> Result<Result<Response, ErrorCode>> {
        self.connection.send(request)?;
        self.answer(&format!("{:?}", request.op()))
    }

    /// Receives the next reply. Replies arrive in the order of the requests.
    fn answer(&mut self, to: &str) -> Result<Result<Response, ErrorCode>> {
        let what = || format!("wait for the answer to {to}");
        let connection = &mut self.connection;
        let reply = async {
            loop {
                if let Message::Reply(reply) = connection.next().await? {
                    return Ok::<_, zke_client::ClientError>(reply);
                }
            }
        };
        let reply = self.runtime.block_on(async { timeout(ANSWER_LIMIT, reply).await });
        let reply = reply.with_context(what)?.with_context(what)?;
        self.last_zxid = self.last_zxid.max(reply.zxid);
        Ok(reply.result)
    }
}

#[derive(Deserialize)]
struct Hash {
    digests: Vec<Digest>,
}

/// The digest of the whole replicated state at a certain zxid.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct Digest {
    pub zxid: i64,
    pub digest: u64,
}

/// The digests that a member returns for the admin command `hash`.
pub fn digests(http: SocketAddr) -> Result<Vec<Digest>> {
    let hash: Hash = serde_json::from_str(&get(http, "/commands/hash")?).context("read digests")?;
    Ok(hash.digests)
}

/// One of a member's Prometheus metrics.
pub fn figure(http: SocketAddr, name: &str) -> Result<f64> {
    let figures = get(http, "/metrics")?;
    let value = figures.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.with_context(|| format!("a member shows no {name}"))?.parse().context("read a figure")
}

fn get(http: SocketAddr, path: &str) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&http, ANSWER_LIMIT).context("reach a member's HTTP")?;
    stream.set_read_timeout(Some(ANSWER_LIMIT)).context("bound the wait for an answer")?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).context("ask a member's HTTP")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).context("read a member's HTTP")?;
    let (_, body) = answer.split_once("\r\n\r\n").context("an answer of HTTP has a head")?;
    Ok(body.to_owned())
}
