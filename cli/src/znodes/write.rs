//! `set`, and the requests that change znodes.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Error, Result};
use bytes::Bytes;
use clap::Args;
use serde_json::json;
use zke_net::bounded;
use zke_wire::{Acl, ErrorCode, Id, Request, Response, perms};

use super::acl::{Entries, expect_hashes};
use super::{DATA_MIB_MAX, in_session, input, path_to_change, wrong_answer};
use crate::exit::Exit;
use crate::output::Format;
use crate::reach::Target;
use crate::reach::session::{Answer, Session, refused};

pub const ANY_VERSION: i32 = -1;

#[derive(Args)]
pub struct Set {
    /// The znode
    #[arg(value_parser = path_to_change)]
    path: String,
    /// The new data of the znode
    #[arg(required_unless_present = "file", allow_negative_numbers = true)]
    data: Option<String>,
    /// Read the data from this file, or from standard input with -
    ///
    /// The limit is 64 MiB. The servers accept only as much as their jute.maxbuffer, about 1 MiB by default.
    #[arg(short, long, conflicts_with = "data")]
    file: Option<PathBuf>,
    /// Also create missing parents, which are open to everybody
    #[arg(short, long)]
    parents: bool,
    /// Write only if the znode exists and has this version
    #[arg(long, value_name = "N")]
    if_version: Option<i32>,
    /// Also set the ACL, for example sasl:alice:cdrwa. Can be repeated [default for a new znode: world:anyone:cdrwa]
    ///
    /// For your own login, write auth::cdrwa. The scheme digest needs the hash, not the password.
    #[arg(long, value_name = "SCHEME:ID:RIGHTS", value_parser = Entries::parse)]
    acl: Vec<Entries>,
}

impl Set {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let data = data_argument(self.data.as_deref(), self.file.as_deref())?;
        let version = in_session(target, async |session| self.write(session, data).await).await?;
        let path = &self.path;
        format.print(&json!({"path": path, "version": version}), || match version {
            0 => format!("created {path}\n"),
            _ => format!("changed {path} to version {version}\n"),
        })
    }

    /// Returns the new version.
    async fn write(&self, session: &mut Session, data: Option<Bytes>) -> Result<i32> {
        let (path, what) = (&self.path, format!("write {}", self.path));
        let version = self.if_version.unwrap_or(ANY_VERSION);
        let acl = Entries::joined(&self.acl);
        expect_hashes(&acl)?;
        session.expect_fits(&what, &set_data(path, data.clone(), version)).await?;
        match replace_data(session, path, data.clone(), version, &acl).await? {
            Ok(Response::Stat(stat)) => {
                if !acl.is_empty() {
                    session
                        .expect(&format!("set the ACL of {path} after its data"), set_acl(path, &acl))
                        .await?;
                }
                return Ok(stat.version);
            }
            Ok(_) => return wrong_answer(),
            Err(ErrorCode::NoNode) if self.if_version.is_none() => {}
            Err(code) => return Err(refused(&what, code)),
        }
        let request = create(path, data, acl);
        session.expect_fits(&what, &request).await?;
        if self.parents {
            create_parents(session, path).await?;
        }
        session.call(request).await?.map(|_| 0).map_err(|code| not_created(&what, code))
    }
}

/// Returns the data that a command has as an argument or in a file.
pub fn data_argument(text: Option<&str>, file: Option<&Path>) -> Result<Option<Bytes>> {
    let Some(file) = file else { return Ok(text.map(|text| Vec::from(text).into())) };
    let data = input(file).and_then(|input| bounded::read(input, DATA_MIB_MAX));
    Ok(Some(data.with_context(|| format!("cannot read {}", file.display()))?.into()))
}

/// Explains a refused create of `set` or `create`.
pub fn not_created(what: &str, code: ErrorCode) -> Error {
    match code {
        ErrorCode::NoNode => {
            Exit::NotFound.because(format!("cannot {what}: its parent does not exist: use --parents"))
        }
        _ => refused(what, code),
    }
}

/// Writes the data of a node whose ACL the caller then changes to `new`. Until then, only the identities that both ACLs
/// name as readers may read, so nobody sees data that is meant for others. A refused write restores the old ACL.
pub async fn replace_data(
    session: &mut Session,
    path: &str,
    data: Option<Bytes>,
    version: i32,
    new: &[Acl],
) -> Result<Answer> {
    let (old, restricted) = restriction(session, path, new).await?.unzip();
    if let Some(acl) = restricted {
        session.expect(&format!("set the ACL of {path}"), set_acl(path, &acl)).await?;
    }
    let advice =
        if old.is_some() { ", so its readers stay restricted until you repeat the command" } else { "" };
    let set = set_data(path, data, version);
    let answer =
        session.call(set).await.with_context(|| format!("cannot tell whether {path} was written{advice}"))?;
    if let Some(old) = old.filter(|_| answer.is_err()) {
        session
            .expect(&format!("restore the ACL of {path} after a refused write"), set_acl(path, &old))
            .await?;
    }
    Ok(answer)
}

/// Whether a change to this ACL may exclude a reader. An empty ACL means no change.
pub fn limits_readers(new: &[Acl]) -> bool {
    !new.is_empty() && !may_read(new, &Id::anyone())
}

fn may_read(acl: &[Acl], id: &Id) -> bool {
    acl.iter().any(|entry| entry.perms & perms::READ != 0 && (entry.id == *id || entry.id == Id::anyone()))
}

/// Whether [`replace_data`] gives the session the permission to write, before it writes.
pub async fn grants_write_first(session: &mut Session, path: &str, new: &[Acl]) -> Result<bool> {
    let us = own_scheme(session);
    let grants = |entry: &Acl| entry.id.scheme == us && entry.perms & perms::WRITE != 0;
    Ok(restriction(session, path, new).await?.is_some_and(|(_, restricted)| restricted.iter().any(grants)))
}

fn own_scheme(session: &Session) -> &'static str {
    if session.is_logged_in { "auth" } else { "world" }
}

/// Returns the current ACL and a restricted one, if `new` excludes some readers. The restricted ACL lacks their read
/// permission. It keeps all other permissions, because `new` may not let us write. It adds only our own permission to
/// write, if `new` has it.
async fn restriction(session: &mut Session, path: &str, new: &[Acl]) -> Result<Option<(Vec<Acl>, Vec<Acl>)>> {
    if !limits_readers(new) {
        return Ok(None);
    }
    let what = format!("set the ACL of {path}");
    let old = match session.call(Request::GetAcl { path: path.to_owned() }).await? {
        Ok(Response::Acl { acl, .. }) => acl,
        Ok(_) => return wrong_answer(),
        Err(ErrorCode::NoNode) => return Ok(None),
        Err(code) => return Err(refused(&what, code)),
    };
    if old.iter().all(|entry| entry.perms & perms::READ == 0 || may_read(new, &entry.id)) {
        return Ok(None);
    }
    let us = own_scheme(session);
    let limited = |entry: &Acl, other: &[Acl], allowed: i32| {
        let read = if may_read(other, &entry.id) { perms::READ } else { 0 };
        Acl { perms: entry.perms & (allowed | read), id: entry.id.clone() }
    };
    let kept = old.iter().map(|entry| limited(entry, new, !perms::READ));
    // Entries without permissions are sent too, so that an invalid identity is refused before the data is written.
    let added =
        new.iter().map(|entry| limited(entry, &old, if entry.id.scheme == us { perms::WRITE } else { 0 }));
    let both: Vec<_> = kept.chain(added).collect();
    Ok(Some((old, both)))
}

/// Whether a node exists, even if its ACL hides it.
pub async fn exists(session: &mut Session, path: &str) -> Result<bool> {
    Ok(session.call(Request::Exists { path: path.to_owned(), watch: false }).await? != Err(ErrorCode::NoNode))
}

/// Returns the ancestors that do not exist, from the top. A create needs its permission even if the node exists.
pub async fn missing_parents<'a>(session: &mut Session, path: &'a str) -> Result<Vec<&'a str>> {
    let mut missing = Vec::new();
    for (end, _) in path.match_indices('/').skip(1) {
        if !exists(session, &path[..end]).await? {
            missing.push(&path[..end]);
        }
    }
    Ok(missing)
}

pub async fn create_parents(session: &mut Session, path: &str) -> Result<()> {
    for parent in missing_parents(session, path).await? {
        if let Err(code) = session.call(create(parent, Some(Bytes::new()), Vec::new())).await?
            && code != ErrorCode::NodeExists
        {
            return Err(refused(&format!("create {parent}"), code));
        }
    }
    Ok(())
}

/// Builds a create request. Without an ACL, the node is open to everybody.
pub fn create(path: &str, data: Option<Bytes>, acl: Vec<Acl>) -> Request {
    let acl = if acl.is_empty() { vec![Acl::open()] } else { acl };
    Request::Create { path: path.to_owned(), data, acl, flags: 0, with_stat: false }
}

pub fn set_acl(path: &str, acl: &[Acl]) -> Request {
    Request::SetAcl { path: path.to_owned(), acl: acl.to_vec(), version: ANY_VERSION }
}

pub fn set_data(path: &str, data: Option<Bytes>, version: i32) -> Request {
    Request::SetData { path: path.to_owned(), data, version }
}

pub fn delete(path: &str, version: i32) -> Request {
    Request::Delete { path: path.to_owned(), version }
}
