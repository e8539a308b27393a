//! The file format of `export` and `import`. People may write it by hand.

mod nodes;
mod parse;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use zke_wire::{Acl, Id, perms};

pub use self::nodes::{Nodes, NodesBuilder};

/// The permission letters of ZooKeeper's own command line.
const PERMISSIONS: [(char, i32); 5] = [
    ('c', perms::CREATE),
    ('d', perms::DELETE),
    ('r', perms::READ),
    ('w', perms::WRITE),
    ('a', perms::ADMIN),
];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Document {
    /// The path that was exported. All nodes are at or below it.
    pub root: String,
    pub nodes: Nodes,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Node {
    pub path: String,
    /// The data as text. If both data fields are absent, the node has no data, which differs from empty data.
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
    /// The ACL. If it is absent, a new node is open to everybody, and an existing one keeps its ACL.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "stated")]
    acl: Option<Vec<String>>,
}

/// Reads a field that is present. A field without a value is an empty list.
fn stated<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Vec<String>>, D::Error> {
    Ok(Some(Option::deserialize(field)?.unwrap_or_default()))
}

impl Node {
    pub fn new(path: String, bytes: Option<Bytes>) -> Self {
        let is_text = |text: &&str| !text.chars().any(|one| one.is_control() && !"\n\t".contains(one));
        let data =
            bytes.as_ref().and_then(|bytes| str::from_utf8(bytes).ok()).filter(is_text).map(str::to_owned);
        let data_base64 = bytes.filter(|_| data.is_none()).map(|bytes| BASE64_STANDARD.encode(bytes));
        Self { path, data, data_base64, acl: None }
    }

    pub fn set_acl(&mut self, entries: Vec<String>) {
        self.acl = Some(entries).filter(|entries| !entries.is_empty());
    }

    fn take_data(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(match (self.data.take(), self.data_base64.take()) {
            (Some(_), Some(_)) => bail!("it has both data and dataBase64"),
            (None, Some(encoded)) => {
                // The program base64 wraps its lines.
                let encoded: String = encoded.split_ascii_whitespace().collect();
                Some(BASE64_STANDARD.decode(encoded).context("dataBase64 is not valid")?)
            }
            (text, None) => text.map(String::into_bytes),
        })
    }
}

pub fn acl_text(entry: &Acl) -> String {
    let letters: String =
        PERMISSIONS.iter().filter(|(_, bit)| entry.perms & bit != 0).map(|(letter, _)| letter).collect();
    format!("{}:{}:{letters}", entry.id.scheme, entry.id.id)
}

pub fn parse_acl(text: &str) -> Result<Acl> {
    let parse = || {
        let (scheme, rest) = text.split_once(':')?;
        let (id, letters) = rest.rsplit_once(':')?;
        let add = |all, letter| Some(all | PERMISSIONS.iter().find(|(known, _)| *known == letter)?.1);
        Some(Acl { perms: letters.chars().try_fold(0, add)?, id: Id::new(scheme, id) })
    };
    parse().context("an ACL entry looks like world:anyone:r or sasl:alice:cdrwa")
}

/// Whether a server that stores the ACL `desired` may return it as `shown`.
pub fn is_shown_as(desired: &[Acl], shown: &[Acl]) -> bool {
    let is_same = |(desired, shown): (&Acl, &Acl)| {
        desired == shown
            || is_masked(shown)
                && (desired.perms, &desired.id.scheme) == (shown.perms, &shown.id.scheme)
                && desired.id.id.starts_with(shown.id.id.trim_end_matches('x'))
    };
    desired.len() == shown.len() && desired.iter().zip(shown).all(is_same)
}

/// Whether the server has replaced the digest with x, as it does for clients without ADMIN permission.
pub fn is_masked(entry: &Acl) -> bool {
    entry.id.scheme == "digest" && entry.id.id.ends_with(":x")
}
