//! The file format of `export` and `import`. People may write it by hand.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use serde_saphyr::UserMessageFormatter;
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
const BYTE_ORDER_MARK: char = '\u{feff}';
const JOINED: &str = "it contains several documents: import each of them from a file of its own";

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
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "stated")]
    acl: Option<Vec<String>>,
}

/// Reads a field that is present. A field without a value is an empty list.
fn stated<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Vec<String>>, D::Error> {
    Ok(Some(Option::deserialize(field)?.unwrap_or_default()))
}

impl Document {
    /// Reads UTF-8, or the UTF-16 that a byte order mark announces.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(bytes);
        ensure!(
            !text.contains('\0'),
            "it has zero bytes, like a binary file or UTF-16 without a byte order mark: save it as UTF-8"
        );
        ensure!(
            !has_errors,
            "it is not valid {}: save it as UTF-8, and write other bytes as dataBase64",
            encoding.name()
        );
        match text.trim_ascii_start().chars().next() {
            None => bail!("it is empty"),
            Some('{') => Self::from_json(&text),
            Some(_) => Self::from_yaml(&text),
        }
    }

    fn from_json(text: &str) -> Result<Self> {
        let mut documents = serde_json::Deserializer::from_str(text).into_iter();
        let first = documents.next().context("it is empty")?.map_err(|error| match error.is_eof() {
            true => anyhow!("it is cut off: {error}"),
            false => error.into(),
        })?;
        let rest = text[documents.byte_offset()..].trim_ascii();
        ensure!(!rest.contains("root"), JOINED);
        ensure!(rest.is_empty(), "other text follows the closing bracket of the document");
        Ok(first)
    }

    fn from_yaml(text: &str) -> Result<Self> {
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
            max_total_scalar_bytes: text.len().saturating_mul(2).saturating_add(ALIAS_BYTES_MAX),
        };
        serde_saphyr::from_str_with_options(text, serde_saphyr::options! { budget: budget })
            .map_err(|error| explain(text, &error))
    }
}

/// Names the cause of a YAML error. The library's default message quotes data, and gives advice about its own options.
fn explain(text: &str, error: &serde_saphyr::Error) -> anyhow::Error {
    let lines = text.split(['\n', '\r', BYTE_ORDER_MARK]);
    let starts: Vec<_> = lines.filter(|line| line.starts_with("root:") || line.starts_with('{')).collect();
    match starts[..] {
        [_, _, ..] => anyhow!(JOINED),
        ["{"] => anyhow!("other text comes before the opening bracket of the document"),
        _ => anyhow!(error.without_snippet().render_with_formatter(&UserMessageFormatter)),
    }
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

    /// Returns the ACL, which is empty if the document has none.
    pub fn acl(&self) -> Result<Vec<Acl>> {
        ensure!(
            self.acl.as_ref().is_none_or(|acl| !acl.is_empty()),
            "its acl is empty: list who may use the node, or remove the field to leave a new node open to everybody"
        );
        self.acl.iter().flatten().map(|entry| parse_acl(entry)).collect()
    }

    pub fn bytes(&self) -> Result<Option<Bytes>> {
        match (&self.data, &self.data_base64) {
            (Some(_), Some(_)) => bail!("it has both data and dataBase64"),
            (None, Some(encoded)) => {
                // The program base64 wraps its lines.
                let encoded: String = encoded.split_ascii_whitespace().collect();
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

    const YAML: &str = "root: /a\nnodes:\n- path: /a\n  data: \"\\uFEFFé\\r\\n\"\n- path: /a/b\n  data: |\n    1\n    2\n\
        - path: /a/c\n  dataBase64: |\n    AP8A\n    /w==\n";

    fn json() -> String {
        Format::Json.render(&Document::parse(YAML.as_bytes()).unwrap(), String::new).unwrap()
    }

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn the_way_a_file_is_saved_does_not_change_the_data() {
        let mut files = Vec::new();
        for text in [YAML, &json()] {
            for end in ["\n", "\r\n", "\r"] {
                let text = text.replace('\n', end);
                let marked = format!("\u{feff}{text}");
                files.extend([utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)]);
                files.extend([marked.into(), text.into()]);
            }
        }
        for file in files {
            let nodes = Document::parse(&file).unwrap().nodes;
            let data: Vec<_> = nodes.iter().map(|node| node.bytes().unwrap().unwrap()).collect();
            assert_eq!(
                data,
                ["\u{feff}é\r\n".as_bytes(), b"1\n2\n", b"\0\xff\0\xff"],
                "{}",
                file.escape_ascii()
            );
        }
    }

    #[test]
    fn a_file_that_cannot_be_read_is_refused_with_the_cause() {
        let json = json();
        let wide = utf16(&format!("\u{feff}{json}"), u16::to_le_bytes);
        for (file, cause) in [
            (format!("{YAML}{YAML}").into_bytes(), JOINED),
            (format!("{YAML}---\n{YAML}").into(), JOINED),
            (format!("{YAML}...\n{YAML}").into(), JOINED),
            (format!("\u{feff}{YAML}\u{feff}{YAML}").into(), JOINED),
            (format!("{YAML}{json}").into(), JOINED),
            (format!("{json}\u{feff}{json}").into(), JOINED),
            (format!("left out 1 ephemeral node\n{json}").into(), "text comes before"),
            (json[..20].into(), "cut off"),
            (wide[..21].into(), "not valid UTF-16"),
            (wide[2..].into(), "without a byte order mark"),
            ([json.as_bytes(), &wide].concat(), "zero bytes"),
            (b"root: /a\rnodes: [{path: /a, data: caf\xe9}]".into(), "not valid UTF-8"),
            ("\u{feff}\r\n".into(), "it is empty"),
            ("root: /a\nnodes: [{path: /a, data: secret, data: b}]".into(), "duplicate"),
        ] {
            let message = Document::parse(&file).unwrap_err().to_string();
            assert!(message.contains(cause), "{}: {message}", file.escape_ascii());
            assert!(!message.contains("Options") && !message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn an_empty_acl_is_not_taken_for_a_missing_one() {
        let acl = |field: &str| {
            Document::parse(format!("root: /a\nnodes:\n- path: /a\n{field}").as_bytes()).unwrap().nodes[0]
                .acl()
        };
        assert_eq!(
            (acl("").unwrap(), acl("  acl: [world:anyone:cdrwa]").unwrap()),
            (Vec::new(), vec![Acl::open()])
        );
        for field in ["  acl: []", "  acl:\n  # - sasl:ann:r"] {
            assert!(acl(field).unwrap_err().to_string().contains("its acl is empty"), "{field}");
        }
    }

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
