//! `set` and `rm`.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use clap::Args;
use serde_json::json;
use zke_wire::{Acl, ErrorCode, Request, Response, perms};

use super::document::parse_acl;
use super::walk::walk;
use super::{in_session, input, path_to_change, wrong_answer};
use crate::exit::Exit;
use crate::output::{self, Format, counted};
use crate::reach::Target;
use crate::reach::session::{BATCH, Session, refused};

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
    #[arg(long, value_name = "SCHEME:ID:RIGHTS", value_parser = parse_acl)]
    acl: Vec<Acl>,
}

#[derive(Args)]
pub struct Rm {
    /// The znode
    #[arg(value_parser = path_to_change)]
    path: String,
    /// Also delete all descendants of the znode
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// Succeed if the znode does not exist
    #[arg(short, long)]
    force: bool,
    /// Delete only if the znode has this version
    #[arg(long, value_name = "N", conflicts_with = "recursive")]
    if_version: Option<i32>,
    /// Only count the znodes
    #[arg(long, requires = "recursive")]
    dry_run: bool,
}

impl Set {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let data = self
            .file
            .as_deref()
            .map(input)
            .transpose()?
            .map(Bytes::from)
            .or(self.data.clone().map(Bytes::from));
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
        let set = Request::SetData {
            path: path.clone(),
            data: data.clone(),
            version: self.if_version.unwrap_or(ANY_VERSION),
        };
        let old_acl = restrict_readers(session, path, &self.acl).await?;
        let answer =
            session.call(set).await.with_context(|| format!("cannot tell whether {path} was written"))?;
        if let Some(old) = old_acl.filter(|_| answer.is_err()) {
            session
                .expect(&format!("restore the ACL of {path} after a refused write"), set_acl(path, &old))
                .await?;
        }
        match answer {
            Ok(Response::Stat(stat)) => {
                if !self.acl.is_empty() {
                    session
                        .expect(&format!("set the ACL of {path} after its data"), set_acl(path, &self.acl))
                        .await?;
                }
                return Ok(stat.version);
            }
            Ok(_) => return wrong_answer(),
            Err(ErrorCode::NoNode) if self.if_version.is_none() => {}
            Err(code) => return Err(refused(&what, code)),
        }
        if self.parents {
            create_parents(session, path).await?;
        }
        match session.call(create(path, data, self.acl.clone())).await? {
            Ok(_) => Ok(0),
            Err(ErrorCode::NoNode) => {
                Err(Exit::NotFound
                    .because(format!("cannot {what}: its parent does not exist: use --parents")))
            }
            Err(code) => Err(refused(&what, code)),
        }
    }
}

impl Rm {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        if ["/", "/zookeeper"].contains(&self.path.as_str()) {
            return Err(
                Exit::Usage.because(format!("{} cannot be deleted: name a znode below it", self.path))
            );
        }
        // Ignore `NotFound` only inside the session, because a missing login Secret has the same exit code.
        let delete = async |session: &mut Session| match self.delete(session).await {
            Err(error) if self.force && Exit::of(&error) == Exit::NotFound => Ok(0),
            deleted => deleted,
        };
        let deleted = in_session(target, delete).await?;
        let verb = if self.dry_run { "would delete" } else { "deleted" };
        format.print(&json!({"deleted": deleted, "dryRun": self.dry_run}), || {
            format!("{verb} {}\n", counted(deleted, "znode"))
        })
    }

    async fn delete(&self, session: &mut Session) -> Result<usize> {
        let delete = |path: &str| Request::Delete {
            path: path.to_owned(),
            version: self.if_version.unwrap_or(ANY_VERSION),
        };
        if !self.recursive {
            return session.expect(&format!("delete {}", self.path), delete(&self.path)).await.map(|_| 1);
        }
        let mut found = walk(session, &self.path, usize::MAX).await?;
        if let Some(hidden) = found.iter().find(|node| node.stat.is_none()) {
            return Err(
                refused(&format!("read {}", hidden.path), ErrorCode::NoAuth).context("nothing was deleted")
            );
        }
        if !self.dry_run {
            found.reverse();
            let requests = found.iter().map(|node| (node.path.as_str(), delete(&node.path))).collect();
            write_all(session, "delete", requests, Some(ErrorCode::NoNode)).await?;
        }
        Ok(found.len())
    }
}

/// Restricts the read permission of a node to the identities in `new`, before their data is written. Keeps all other
/// permissions, because `new` may not let us write. Returns the old ACL if it was changed.
pub async fn restrict_readers(session: &mut Session, path: &str, new: &[Acl]) -> Result<Option<Vec<Acl>>> {
    if new.is_empty() || new.contains(&Acl::open()) {
        return Ok(None);
    }
    let what = format!("set the ACL of {path}");
    let old = match session.call(Request::GetAcl { path: path.to_owned() }).await? {
        Ok(Response::Acl { acl, .. }) => acl,
        Ok(_) => return wrong_answer(),
        Err(ErrorCode::NoNode) => return Ok(None),
        Err(code) => return Err(refused(&what, code)),
    };
    if old.iter().all(|entry| entry.perms & perms::READ == 0 || new.contains(entry)) {
        return Ok(None);
    }
    let kept = old.iter().map(|entry| Acl { perms: entry.perms & !perms::READ, id: entry.id.clone() });
    let both: Vec<_> = kept.chain(new.iter().cloned()).collect();
    session.expect(&what, set_acl(path, &both)).await?;
    Ok(Some(old))
}

/// Sends writes in order. Stops after the first batch that has an error other than `harmless`.
pub async fn write_all(
    session: &mut Session,
    verb: &str,
    writes: Vec<(&str, Request)>,
    harmless: Option<ErrorCode>,
) -> Result<()> {
    const PARTLY: &str = "the change may be incomplete";
    let bar = output::progress(verb, Some(writes.len()));
    for batch in writes.chunks(BATCH) {
        let answers =
            session.batch(batch.iter().map(|(_, request)| request.clone())).await.context(PARTLY)?;
        for (answer, (path, _)) in answers.into_iter().zip(batch) {
            if let Some(code) = answer.err().filter(|code| Some(*code) != harmless) {
                return Err(refused(&format!("{verb} {path}"), code).context(PARTLY));
            }
        }
        bar.inc(batch.len() as u64);
    }
    Ok(())
}

pub async fn create_parents(session: &mut Session, path: &str) -> Result<()> {
    for (end, _) in path.match_indices('/').skip(1) {
        let parent = &path[..end];
        // Check with `exists` first: `create` needs the CREATE permission even if the node exists.
        if session.call(Request::Exists { path: parent.to_owned(), watch: false }).await?
            == Err(ErrorCode::NoNode)
            && let Err(code) = session.call(create(parent, Some(Bytes::new()), Vec::new())).await?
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
