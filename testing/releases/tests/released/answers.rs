//! Everything that clients can learn about the data of a fixture, as lines of text.
//!
//! The released server and the present one receive the same requests. The lines contain nothing that depends on the
//! time of these requests.

use std::net::SocketAddr;

use anyhow::{Result, anyhow, bail};
use serde_json::Value;
use zke_client::new_session;
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ConnectRequest, ErrorCode, Request, Response, SessionId};

use crate::content::{ROOTS, SEQUENTIAL, TRANSIENT};

/// Longer than a start on a busy machine, so that no stored session expires during a test.
pub const SESSION_TIMEOUT_MS: i32 = 120_000;

/// The id and the password of a session.
pub type Session = (i64, [u8; 16]);

/// Sends a request that must succeed.
pub fn call(client: &mut Raw, request: Request) -> Result<Response> {
    client.call(request.clone()).map_err(|code| anyhow!("{request:?} failed with {code:?}"))
}

/// Opens a session of the user who owns the protected nodes.
pub fn log_in(server: SocketAddr) -> Result<(Raw, Session)> {
    let mut client = Raw::dial(server);
    let granted = client.ask_session(&new_session(SESSION_TIMEOUT_MS));
    call(&mut client, raw::auth("digest", "alice:fixture"))?;
    Ok((client, (granted.session_id.0, granted.password)))
}

/// Reads the data, ACL and Stat of every node.
pub fn tree(server: SocketAddr) -> Result<Vec<String>> {
    let (mut client, _) = log_in(server)?;
    let lines = paths(&mut client)?.iter().map(|path| node(&mut client, path)).collect();
    call(&mut client, Request::Close)?;
    lines
}

/// Removes the zxids and times from a line of [`tree`], for a node that may have changed during the test.
pub fn without_stamps(node: &str) -> String {
    let is_stamp = |field: &str| {
        ["czxid=", "mzxid=", "pzxid=", "ctime=", "mtime="].iter().any(|name| field.starts_with(name))
    };
    node.split(' ').filter(|field| !is_stamp(field)).collect::<Vec<_>>().join(" ")
}

/// Formats only the named fields of an object, because a later version may add others. Spaces separate the names.
pub fn fields(object: &Value, names: &str) -> String {
    names.split(' ').map(|name| format!("{name}={}", object[name])).collect::<Vec<_>>().join(" ")
}

/// Finds the state that reads do not show: sessions, sequence counters and the kinds of nodes. Changes the data.
pub fn behaviour(server: SocketAddr, sessions: &[Session]) -> Result<Vec<String>> {
    let (mut client, _) = log_in(server)?;
    let before = paths(&mut client)?;
    let mut lines =
        sessions.iter().map(|session| resume_and_close(server, *session)).collect::<Result<Vec<_>>>()?;
    for parent in ROOTS.iter().flat_map(|root| [format!("{root}/"), format!("{root}/queue/")]) {
        let answer = call(&mut client, raw::create(&parent, "", SEQUENTIAL))?;
        let Response::Create { path } = answer else { bail!("create below {parent}: {answer:?}") };
        lines.push(format!("next sequential node: {path}"));
    }
    let transient = ROOTS.map(|root| TRANSIENT.map(|name| format!("{root}/{name}"))).concat();
    for path in &transient {
        call(&mut client, raw::delete(&format!("{path}/child")))?;
    }
    for path in &transient {
        let is_deleted = || client.call(raw::exists(path)) == Err(ErrorCode::NoNode);
        wait_until(&format!("{path} is deleted after its last child"), SERVE_LIMIT, is_deleted)?;
    }
    let after = paths(&mut client)?;
    lines.extend(before.iter().filter(|path| !after.contains(path)).map(|path| format!("deleted: {path}")));
    Ok(lines)
}

fn resume_and_close(server: SocketAddr, (id, password): Session) -> Result<String> {
    let mut client = Raw::dial(server);
    let (session_id, password) = (SessionId(id), password.to_vec().into());
    let granted =
        client.ask_session(&ConnectRequest { session_id, password, ..new_session(SESSION_TIMEOUT_MS) });
    if granted.session_id != session_id {
        return Ok(format!("session {id:#x}: expired"));
    }
    let answer = call(&mut client, Request::GetEphemerals { prefix: None })?;
    let Response::Ephemerals { mut paths } = answer else { bail!("list ephemeral nodes: {answer:?}") };
    paths.sort();
    call(&mut client, Request::Close)?;
    Ok(format!("session {id:#x}: timeout {} ms, owns {}", granted.timeout_ms, paths.join(" ")))
}

fn paths(client: &mut Raw) -> Result<Vec<String>> {
    let (mut found, mut pending) = (Vec::new(), vec!["/".to_owned()]);
    while let Some(path) = pending.pop() {
        let answer = call(client, raw::children(&path))?;
        let Response::Children { children } = answer else { bail!("list {path}: {answer:?}") };
        pending.extend(children.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        found.push(path);
    }
    found.sort();
    Ok(found)
}

fn node(client: &mut Raw, path: &str) -> Result<String> {
    let answers = (call(client, raw::get(path))?, call(client, Request::GetAcl { path: path.to_owned() })?);
    let (Response::Data { data, stat }, Response::Acl { acl, .. }) = answers else {
        bail!("read {path}: {answers:?}")
    };
    let data = data.map_or("none".to_owned(), |data| format!("\"{}\"", data.escape_ascii()));
    let acl: Vec<_> =
        acl.iter().map(|one| format!("{}:{}:{}", one.id.scheme, one.id.id, one.perms)).collect();
    let fields = [
        format!("data={data} length={} acl={}", stat.data_length, acl.join(",")),
        format!("czxid={:#x} mzxid={:#x} pzxid={:#x}", stat.czxid.0, stat.mzxid.0, stat.pzxid.0),
        format!("ctime={} mtime={}", stat.ctime_ms, stat.mtime_ms),
        format!("version={} cversion={} aversion={}", stat.version, stat.cversion, stat.aversion),
        format!("owner={:#x} children={}", stat.ephemeral_owner, stat.num_children),
    ];
    Ok(format!("{path}: {}", fields.join(" ")))
}
