//! The commands for znodes. With servers, they use only the client protocol, so ACLs apply, and they work with Apache
//! ZooKeeper.
//!
//! Input is read before the session begins, and long results are printed after it ends, so a slow pipe cannot make it
//! expire.

mod acl;
mod acl_mistakes;
mod changes;
mod count;
mod create;
mod diff;
mod document;
mod export;
mod history;
mod quota;
mod read;
mod rm;
mod saved;
mod sequence;
mod source;
mod transfer;
mod walk;
mod watch;
mod write;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Result, bail};
use clap::Subcommand;

use crate::output::Format;
use crate::reach::session::Session;
use crate::reach::{ConnectOptions, Target};

/// The subtree that the servers maintain.
const SYSTEM: &str = "/zookeeper";
/// The most data that is read for one znode. No zkd accepts more than 16 MiB, but ZooKeeper can be configured to.
const DATA_MIB_MAX: usize = 64;

#[derive(Subcommand)]
pub enum Command {
    /// List the children of a znode
    Ls(read::Ls),
    /// Print the data of a znode. A pipe or a file receives the bytes unchanged
    Get(read::Znode),
    /// Show the versions, times, owner and ACL of a znode
    Stat(read::Znode),
    /// Show a znode and everything below it
    Tree(read::Tree),
    /// Find the largest subtrees
    Du(read::Du),
    /// List the znodes that are missing, added or changed since a backup or a past moment
    ///
    /// This compares data and ACLs, and leaves out ephemeral nodes and /zookeeper. It fails if you may not read one of the
    /// live znodes. Differences do not change the exit code.
    ///
    /// In JSON, each difference has path, change, dataChanged and aclChanged. Its fields backup and live hold the znode of
    /// each side, in the format of an export.
    Diff(diff::Diff),
    /// List who changed a znode and when, from the archived log
    History(history::History),
    /// Print the changes of a znode as they happen
    ///
    /// In JSON, each change is one line. Apache ZooKeeper must have version 3.6 or later.
    Watch(watch::Watch),
    /// Create a znode, also a sequential, ephemeral, container or TTL node
    Create(create::Create),
    /// Write the data of a znode, and create it if it is missing
    Set(write::Set),
    /// Delete a znode, a subtree, or its old children
    #[command(alias = "delete")]
    Rm(rm::Rm),
    /// Copy a znode, or a subtree with -r, with its ACLs and without ephemeral nodes
    ///
    /// This works like an export and an import. See zke export --help and zke import --help for their limits.
    #[command(alias = "copy")]
    Cp(transfer::Cp),
    /// Print a subtree as JSON, or as YAML with -o yaml, without ephemeral nodes
    ///
    /// The znodes are read one after the other. For a consistent copy of an ensemble that is in use, run zke backup.
    ///
    /// An export has only data and ACLs. It has no versions, no times and no counters for sequential names. Containers and
    /// TTL nodes become ordinary znodes. An export of / leaves out /zookeeper.
    ///
    /// The whole subtree is held in memory. Plan for 2.5 times the size of the file.
    Export(export::Export),
    /// Create the znodes of a file that zke export has written
    ///
    /// A znode without acl in the file is created open to everybody. The root znode / itself is never changed.
    ///
    /// The file must have one JSON or YAML document, in UTF-8, or in UTF-16 with a byte order mark. YAML turns each line
    /// break in a text into LF. For CRLF, write \r\n in a quoted string.
    ///
    /// The whole subtree is held in memory. Plan for 2.5 times the size of the file.
    Import(transfer::Import),
    /// Show or replace the ACLs of znodes
    #[command(subcommand)]
    Acl(acl::Command),
    /// Limit the number of znodes and bytes in a subtree
    #[command(subcommand)]
    Quota(quota::Command),
}

pub async fn run(place: &ConnectOptions, command: Command, format: Format) -> Result<()> {
    let target = place.find(None);
    match command {
        Command::Ls(asked) => asked.run(place, format).await,
        Command::Get(asked) => read::get(place, &asked, format).await,
        Command::Stat(asked) => read::stat(place, &asked, format).await,
        Command::Tree(asked) => asked.run(place, format).await,
        Command::Du(asked) => asked.run(place, format).await,
        Command::Diff(asked) => asked.run(&target.await?, format).await,
        Command::History(asked) => asked.run(place, format).await,
        Command::Watch(asked) => asked.run(&target.await?, format).await,
        Command::Create(asked) => asked.run(&target.await?, format).await,
        Command::Set(asked) => asked.run(&target.await?, format).await,
        Command::Rm(asked) => asked.run(&target.await?, format).await,
        Command::Cp(asked) => asked.run(&target.await?, format).await,
        Command::Export(asked) => asked.run(place, format).await,
        Command::Import(asked) => asked.run(&target.await?, format).await,
        Command::Acl(asked) => asked.run(&target.await?, format).await,
        Command::Quota(asked) => asked.run(&target.await?, format).await,
    }
}

/// Runs `work` in a session. Always closes the session, so that it does not count as expired.
async fn in_session<T>(target: &Target<'_>, work: impl AsyncFnOnce(&mut Session) -> Result<T>) -> Result<T> {
    let mut session = Session::open(target).await?;
    let result = crate::exit::interruptible(work(&mut session)).await;
    session.close().await;
    result
}

fn path(text: &str) -> Result<String, &'static str> {
    let path = text.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(text);
    zke_wire::path::validate(path).map_err(|_| match path.starts_with('/') {
        true => "a name in a path cannot be empty, . or .., or contain control characters or emoji",
        false => "a path looks like /app/config. To choose the ensemble, use -e NAME or --hosts",
    })?;
    Ok(path.to_owned())
}

/// Parses a path strictly: `/app/$NAME` with an empty variable must not overwrite or delete `/app`.
pub fn path_to_change(text: &str) -> Result<String, &'static str> {
    if text != "/" && text.ends_with('/') {
        return Err("a name may be missing after the last slash: add the name, or remove the slash");
    }
    path(text)
}

/// Returns the rest of `path` after `root`: empty for `root` itself, and `None` for a path outside it.
fn below<'a>(root: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.trim_end_matches('/').strip_prefix(root.trim_end_matches('/'))?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// Opens a file, or standard input for `-`.
fn input(file: &Path) -> io::Result<Box<dyn Read>> {
    Ok(if file == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(file)?) })
}

/// Returns the error for an answer of the wrong kind. This cannot happen: the request determines how it is decoded.
fn wrong_answer<T>() -> Result<T> {
    bail!("the server sent an answer of the wrong type")
}
