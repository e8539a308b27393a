//! `acl get` and `acl set`.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;
use zke_wire::{Acl, ErrorCode, Request, Response, perms};

use super::changes::trial::UNREACHED_VERSION;
use super::changes::{Action, Change, Run};
use super::document::{acl_text, parse_acl};
use super::walk::{Walk, expect_visible, walk, warn_of_hidden};
use super::write::{ANY_VERSION, exists};
use super::{SYSTEM, in_session, path, path_to_change, wrong_answer};
use crate::exit::Exit;
use crate::output::{self, Format, PLAIN, counted, table};
use crate::reach::Target;
use crate::reach::session::{BATCH, Session, refused};

#[derive(Subcommand)]
pub enum Command {
    /// Show the ACL of a znode, and the version of the ACL
    Get(Get),
    /// Replace the ACL of a znode. Its data stays
    Set(Set),
}

#[derive(Args)]
pub struct Get {
    /// The znode
    #[arg(value_parser = path)]
    path: String,
    /// Also show the ACLs of all descendants of the znode
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
}

#[derive(Args)]
pub struct Set {
    /// The znode
    #[arg(value_parser = path_to_change)]
    path: String,
    /// The entries, separated by spaces or commas, for example sasl:alice:cdrwa,world:anyone:r
    ///
    /// For your own login, write auth::cdrwa. The scheme digest needs the hash, not the password. Without the right a,
    /// you cannot change the ACL again.
    #[arg(required = true, value_name = "SCHEME:ID:RIGHTS", value_parser = Entries::parse)]
    acl: Vec<Entries>,
    /// Also replace the ACLs of all descendants of the znode. For /, this leaves out /zookeeper
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// Replace the ACL only if it has this version (aversion)
    #[arg(short = 'v', long, value_name = "N", conflicts_with_all = ["recursive", "dry_run"])]
    if_version: Option<i32>,
    /// Only check and count the znodes
    #[arg(long)]
    dry_run: bool,
}

/// The ACL entries of one argument.
#[derive(Clone)]
pub struct Entries(Vec<Acl>);

#[derive(Serialize)]
struct NodeAcl {
    path: String,
    aversion: i32,
    acl: Vec<String>,
}

impl Command {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        match self {
            Self::Get(asked) => {
                let nodes = in_session(target, async |session| asked.read(session).await).await?;
                let row = |node: &NodeAcl| {
                    (PLAIN, [node.path.clone(), node.aversion.to_string(), node.acl.join(",")])
                };
                format.print(&nodes, || table(["PATH", "VERSION", "ACL"], nodes.iter().map(row)))
            }
            Self::Set(asked) => {
                let write = async |session: &mut Session| {
                    let changed = asked.write(target, session).await?;
                    asked.warn_of_lock_out(session).await;
                    Ok(changed)
                };
                let changed = in_session(target, write).await?;
                let verb = if asked.dry_run { "would set" } else { "set" };
                format.print(&json!({"changed": changed, "dryRun": asked.dry_run}), || {
                    format!("{verb} the ACL of {}\n", counted(changed, "znode"))
                })
            }
        }
    }
}

impl Get {
    async fn read(&self, session: &mut Session) -> Result<Vec<NodeAcl>> {
        let mut paths = vec![self.path.clone()];
        if self.recursive {
            let found = walk(session, &self.path, usize::MAX).await?;
            warn_of_hidden(&found);
            paths = found.into_iter().map(|node| node.path).collect();
        }
        let mut nodes = Vec::new();
        for batch in paths.chunks(BATCH) {
            let answers =
                session.batch(batch.iter().map(|path| Request::GetAcl { path: path.clone() })).await?;
            for (path, answer) in batch.iter().cloned().zip(answers) {
                match answer {
                    Ok(Response::Acl { acl, stat }) => nodes.push(NodeAcl {
                        path,
                        aversion: stat.aversion,
                        acl: acl.iter().map(acl_text).collect(),
                    }),
                    Ok(_) => return wrong_answer(),
                    Err(ErrorCode::NoNode | ErrorCode::NoAuth) if path != self.path => {}
                    Err(code) => return Err(refused(&format!("read the ACL of {path}"), code)),
                }
            }
        }
        Ok(nodes)
    }
}

impl Set {
    /// Returns the number of znodes.
    async fn write(&self, target: &Target<'_>, session: &mut Session) -> Result<usize> {
        let (path, acl) = (self.path.clone(), Entries::joined(&self.acl));
        expect_hashes(&acl)?;
        let what = format!("set the ACL of {path}");
        if !self.recursive && !self.dry_run {
            let version = self.if_version.unwrap_or(ANY_VERSION);
            return session.expect(&what, Request::SetAcl { path, acl, version }).await.map(|_| 1);
        }
        if !exists(session, &path).await? {
            return Err(refused(&what, ErrorCode::NoNode));
        }
        let paths = if self.recursive { self.subtree(session).await? } else { vec![path] };
        // Children come first, so that an interrupted command can still list those that remain.
        let changes =
            paths.iter().rev().map(|path| Change { path: path.clone(), action: Action::SetAcl(acl.clone()) });
        Run::dry_if(self.dry_run).make(target, session, changes, &|_| None).await?;
        Ok(paths.len())
    }

    /// Warns if the new ACL does not let the caller change it again. Only the server can match a login with an entry, so a
    /// dry run warns only if no entry can match.
    async fn warn_of_lock_out(&self, session: &mut Session) {
        let (path, acl) = (&self.path, Entries::joined(&self.acl));
        let admins = || {
            acl.iter().filter(|entry| entry.perms & perms::ADMIN != 0).map(|entry| entry.id.scheme.as_str())
        };
        let is_locked_out = if admins().any(|scheme| ["world", "auth"].contains(&scheme)) {
            false
        } else if self.dry_run {
            !admins().any(|scheme| session.is_logged_in || scheme == "ip")
        } else {
            let trial = Request::SetAcl { path: path.clone(), acl: acl.clone(), version: UNREACHED_VERSION };
            matches!(session.call(trial).await, Ok(Err(ErrorCode::NoAuth)))
        };
        if is_locked_out {
            let others = if admins().next().is_some() { "the users with that right and " } else { "" };
            output::warn(&format!(
                "this ACL does not give you the right a on {path}: only {others}the super user can change it again"
            ));
        }
    }

    async fn subtree(&self, session: &mut Session) -> Result<Vec<String>> {
        let found = Walk::without_system(&self.path).all(session).await?;
        if self.path == "/" {
            output::note(&format!("left out {SYSTEM}"));
        }
        expect_visible(&found).context("nothing was changed")?;
        Ok(found.into_iter().map(|node| node.path).collect())
    }
}

impl Entries {
    /// Splits a list only at the commas after a complete entry, because the name in a certificate has commas too.
    pub fn parse(text: &str) -> Result<Self> {
        let (mut entries, mut start) = (Vec::new(), 0);
        for (comma, _) in text.match_indices(',') {
            if let Ok(entry) = parse_acl(text[start..comma].trim_start()) {
                entries.push(entry);
                start = comma + 1;
            }
        }
        entries.push(parse_acl(text[start..].trim_start())?);
        Ok(Self(entries))
    }

    pub fn joined(arguments: &[Self]) -> Vec<Acl> {
        arguments.iter().flat_map(|entries| entries.0.iter().cloned()).collect()
    }
}

/// Refuses a `digest` entry with a password in place of its hash. The servers accept it, but no login ever matches it.
pub fn expect_hashes(acl: &[Acl]) -> Result<()> {
    /// The length of MD5, the shortest hash that a server can use.
    const HASH_BYTES_MIN: usize = 16;
    let is_hash = |text: &str| BASE64_STANDARD.decode(text).is_ok_and(|hash| hash.len() >= HASH_BYTES_MIN);
    let digests = acl.iter().filter(|entry| entry.id.scheme == "digest");
    match digests.filter_map(|entry| entry.id.id.split_once(':')).find(|(_, hash)| !is_hash(hash)) {
        None => Ok(()),
        Some((user, _)) => Err(Exit::Usage.because(format!(
            "no login matches the digest entry of {user}, because it needs the hash and not the password: log in as \
             that user, and write auth::RIGHTS"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_within_a_name_does_not_end_an_entry() {
        let entries = ["x509:CN=a,O=b:rw", "digest:bob:aGFzaA==:cdrwa", "ip:fd00::a:r", "auth::a"];
        let parsed = Entries::parse(&entries.join(",")).unwrap();
        assert_eq!(parsed.0.iter().map(acl_text).collect::<Vec<_>>(), entries);
        assert!(Entries::parse("world:anyone:r,bob").is_err());
    }
}
