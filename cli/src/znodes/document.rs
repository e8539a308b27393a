//! The file format of `export` and `import`. People may write it by hand.

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zke_wire::{Acl, Id, perms};

/// The permission letters of ZooKeeper's own command line.
const PERMISSIONS: [(char, i32); 5] = [
    ('c', perms::CREATE),
    ('d', perms::DELETE),
    ('r', perms::READ),
    ('w', perms::WRITE),
    ('a', perms::ADMIN),
];

/// The text that YAML aliases may add to a document. Without a bound, a small file can exhaust the memory.
const ALIAS_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Document {
    /// The path that was exported. All nodes are at or below it.
    pub root: String,
    pub nodes: Vec<Node>,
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acl: Vec<String>,
}

impl Document {
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        if bytes.trim_ascii_start().starts_with(b"{") {
            return Ok(serde_json::from_slice(bytes)?);
        }
        // The parser's default limits would refuse a large tree. The file size bounds these counts, and the parser has
        // a separate limit for the events that aliases repeat.
        let budget = serde_saphyr::budget! {
            max_events: usize::MAX,
            max_nodes: usize::MAX,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            max_merge_keys: usize::MAX,
            enforce_alias_anchor_ratio: false,
            // An escape such as \L has fewer bytes than the character that it stands for.
            max_total_scalar_bytes: bytes.len().saturating_mul(2).saturating_add(ALIAS_BYTES_MAX),
        };
        Ok(serde_saphyr::from_slice_with_options(bytes, serde_saphyr::options! { budget: budget })?)
    }
}

impl Node {
    pub fn new(path: String, bytes: Option<Bytes>) -> Self {
        let is_text = |text: &&str| !text.chars().any(|one| one.is_control() && !"\n\t".contains(one));
        let data =
            bytes.as_ref().and_then(|bytes| str::from_utf8(bytes).ok()).filter(is_text).map(str::to_owned);
        let data_base64 = bytes.filter(|_| data.is_none()).map(|bytes| BASE64_STANDARD.encode(bytes));
        Self { path, data, data_base64, acl: Vec::new() }
    }

    pub fn bytes(&self) -> Result<Option<Bytes>> {
        match (&self.data, &self.data_base64) {
            (Some(_), Some(_)) => bail!("it has both data and dataBase64"),
            (None, Some(encoded)) => {
                Ok(Some(BASE64_STANDARD.decode(encoded).context("dataBase64 is not valid")?.into()))
            }
            (text, None) => Ok(text.clone().map(Bytes::from)),
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;

    #[test]
    fn aliases_cannot_exhaust_the_memory() {
        let data = "x".repeat(ALIAS_BYTES_MAX / 1000);
        let parse = |aliases: usize| {
            let copies = "- path: /b\n  data: *large\n".repeat(aliases);
            Document::parse(
                format!("root: /\nnodes:\n- path: /a\n  data: &large {data}\n{copies}").as_bytes(),
            )
        };
        assert_eq!(parse(200).unwrap().nodes.len(), 201);
        assert!(parse(1100).is_err());
    }

    #[test]
    fn any_data_survives_both_formats() {
        let long = "many words  ".repeat(20);
        let parts = [
            "",
            " ",
            "\n",
            "\t",
            "\r",
            "null",
            "0x1f",
            "~",
            "a: b",
            "#",
            "---",
            "é\u{2028}",
            "\u{feff}",
            "\0",
            &long,
        ];
        let texts =
            parts.iter().flat_map(|a| parts.iter().flat_map(move |b| parts.map(|c| format!("{a}{b}{c}"))));
        let all: Vec<_> =
            texts.map(|text| Some(Bytes::from(text))).chain([None, Some(vec![0xff].into())]).collect();
        let nodes = all.iter().map(|data| Node::new("/a".to_owned(), data.clone())).collect();
        let document = Document { root: "/".to_owned(), nodes };
        for format in [Format::Json, Format::Yaml] {
            let read = Document::parse(format.render(&document, String::new).unwrap().as_bytes()).unwrap();
            assert_eq!(read.nodes.len(), all.len());
            read.nodes.iter().zip(&all).for_each(|(node, data)| assert_eq!(node.bytes().unwrap(), *data));
        }
    }
}
