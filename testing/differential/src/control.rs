//! The runner's own session on a server. It prepares a node for each program, reads the remaining
//! nodes, and deletes them.
//!
//! It belongs to the super user, so that access control lists of a program cannot block it.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::{Bytes, BytesMut};
use zke_client::new_session;
use zke_test_client::raw::{Next, Raw, try_dial};
use zke_wire::{Acl, ConnectResponse, ErrorCode, ReplyHeader, Request, Response, SessionId, Zxid};

/// The session timeout. It is much longer than the time between two programs, during which the session is idle.
const TIMEOUT_MS: i32 = 60_000;
/// Time limit for a session to expire on a busy machine: about ten times the usual time.
const EXPIRY: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The parent of all quotas.
const QUOTA: &str = "/zookeeper/quota";

/// The super user of both servers, which are started with its digest.
pub const SUPER: &str = "super:secret";

pub struct Control {
    connection: Raw,
    xid: i32,
}

impl Control {
    pub fn connect(server: SocketAddr) -> Result<Control> {
        let mut connection = dial(server)?;
        let mut out = BytesMut::new();
        new_session(TIMEOUT_MS).encode(&mut out);
        connection.try_write(&out);
        let Next::Frame(frame) = connection.receive() else {
            bail!("{server} did not reply to the request for a session")
        };
        let granted = ConnectResponse::decode(frame).context("decode the server's reply")?;
        if granted.session_id == SessionId::NONE {
            bail!("{server} granted no session");
        }
        let mut control = Control { connection, xid: 0 };
        let credentials =
            Request::Auth { scheme: "digest".to_owned(), auth: Bytes::from_static(SUPER.as_bytes()) };
        control.ask(&credentials)?.1.context("become the super user")?;
        Ok(control)
    }

    /// Creates the root node of a program and returns the zxid.
    pub fn begin(&mut self, root: &str) -> Result<Zxid> {
        let create = Request::Create {
            path: root.to_owned(),
            data: None,
            acl: vec![Acl::open()],
            flags: 0,
            with_stat: false,
        };
        let (header, created) = self.ask(&create)?;
        created.with_context(|| format!("create {root}"))?;
        Ok(header.zxid)
    }

    /// The last zxid that the server has applied.
    pub fn zxid(&mut self) -> Result<Zxid> {
        Ok(self.ask(&Request::Exists { path: "/".to_owned(), watch: false })?.0.zxid)
    }

    /// Waits for the end of the session that owns this ephemeral node.
    pub fn wait_gone(&mut self, ephemeral: &str) -> Result<()> {
        let begun = Instant::now();
        let exists = Request::Exists { path: ephemeral.to_owned(), watch: false };
        while self.ask(&exists)?.1 != Err(ErrorCode::NoNode) {
            if begun.elapsed() > EXPIRY {
                bail!(
                    "{ephemeral} was still there after {} s, so its session has not expired",
                    EXPIRY.as_secs()
                );
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Reads everything below `root` and its quotas: the replies to a getData and a getACL for each
    /// node.
    pub fn dump(&mut self, root: &str) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        for path in [self.tree(root)?, self.tree(&format!("{QUOTA}{root}"))?].concat() {
            replies.push(self.reply(&Request::GetData { path: path.clone(), watch: false })?);
            replies.push(self.reply(&Request::GetAcl { path })?);
        }
        Ok(replies)
    }

    pub fn clear(&mut self, root: &str) -> Result<()> {
        for path in [self.tree(&format!("{QUOTA}{root}"))?, self.tree(root)?].concat().into_iter().rev() {
            let delete = Request::Delete { path: path.clone(), version: -1 };
            self.ask(&delete)?.1.with_context(|| format!("delete {path}"))?;
        }
        Ok(())
    }

    /// The paths from `root` down, parents first, siblings in order. Empty if `root` does not
    /// exist.
    fn tree(&mut self, root: &str) -> Result<Vec<String>> {
        let mut paths = Vec::new();
        let mut waiting = vec![root.to_owned()];
        while let Some(path) = waiting.pop() {
            let ask = Request::GetChildren { path: path.clone(), watch: false, with_stat: false };
            let Ok(Response::Children { mut children }) = self.ask(&ask)?.1 else { continue };
            children.sort_unstable();
            waiting.extend(children.iter().rev().map(|name| format!("{path}/{name}")));
            paths.push(path);
        }
        Ok(paths)
    }

    fn ask(&mut self, request: &Request) -> Result<(ReplyHeader, Result<Response, ErrorCode>)> {
        let Reply { frame, .. } = self.reply(request)?;
        let (header, response) = Response::decode(request.op(), frame).context("read a reply")?;
        Ok((header, header.err.map_or(Ok(response), Err)))
    }

    fn reply(&mut self, request: &Request) -> Result<Reply> {
        self.xid += 1;
        let mut out = BytesMut::new();
        request.encode(self.xid, &mut out);
        self.connection.try_write(&out);
        match self.connection.receive() {
            Next::Frame(frame) => Ok(Reply { xid: self.xid, request: request.clone(), frame }),
            next => bail!("{request:?} was not answered: {next:?}"),
        }
    }
}

/// The reply of a server.
pub struct Reply {
    pub xid: i32,
    pub request: Request,
    pub frame: Bytes,
}

pub fn dial(server: SocketAddr) -> Result<Raw> {
    Ok(Raw::over(try_dial(server).with_context(|| format!("connect to {server}"))?))
}
