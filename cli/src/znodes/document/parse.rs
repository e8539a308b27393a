//! Reads a document. Input that cannot be one is refused as soon as this shows, so a wrong file is not read to its end.

use std::io::Read;

use anyhow::{Context as _, Error, Result, anyhow, bail, ensure};
use serde_saphyr::UserMessageFormatter;

use super::Document;
use crate::znodes::DATA_MIB_MAX;

/// The text that YAML aliases may add to a document. Without a bound, a small file can exhaust the memory.
const ALIAS_BYTES_MAX: usize = 64 << 20;
/// The text of one node. Base64 and escapes make it longer than its data.
const NODE_MIB_MAX: usize = 2 * DATA_MIB_MAX;
const CHUNK_BYTES: usize = 1 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';
const JOINED: &str = "it contains several documents: import each of them from a file of its own";
const FOREIGN: &str = "it does not have the format of zke export, which is JSON or YAML with root and nodes";

impl Document {
    /// Reads UTF-8, or the UTF-16 that a byte order mark announces.
    pub fn read(input: impl Read) -> Result<Self> {
        let text = read_text(input)?;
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
            false => anyhow!("{FOREIGN}: {error}"),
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
        let options = serde_saphyr::options! { budget: budget, with_snippet: false };
        // The library's default message quotes data, and gives advice about its own options.
        serde_saphyr::from_str_with_options(text, options)
            .map_err(|error| explain(text, &error.render_with_formatter(&UserMessageFormatter)))
    }
}

fn read_text(mut input: impl Read) -> Result<String> {
    let mut decoder = encoding_rs::UTF_8.new_decoder();
    // The decoder touches all unused capacity of its target, so it does not write to `text` itself.
    let (mut text, mut chunk, mut decoded) = (String::new(), Vec::new(), String::new());
    let mut last_path = 0;
    loop {
        chunk.clear();
        decoded.clear();
        let is_last = input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? < CHUNK_BYTES;
        decoded.reserve(decoder.max_utf8_buffer_length(chunk.len()).expect("a chunk is small"));
        let (_, _, has_errors) = decoder.decode_to_string(&chunk, &mut decoded, is_last);
        ensure!(
            !decoded.contains('\0'),
            "it has zero bytes, like a binary file or UTF-16 without a byte order mark: use the output of zke export, \
             saved as UTF-8"
        );
        ensure!(
            !has_errors,
            "it is not valid {}: use the output of zke export, saved as UTF-8, and write other bytes as dataBase64",
            decoder.encoding().name()
        );
        if text.is_empty() && !is_last && !may_begin_document(&decoded) {
            return Err(explain(&decoded, "it begins with other text"));
        }
        text.push_str(&decoded);
        // Each node has this field.
        if decoded.contains("path") {
            last_path = text.len();
        }
        ensure!(
            text.len() - last_path <= NODE_MIB_MAX << 20,
            "a znode in it has more than {NODE_MIB_MAX} MiB of text"
        );
        if is_last {
            return Ok(text);
        }
    }
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\n', '\r', BYTE_ORDER_MARK])
}

/// Whether the first word is the name of a field. YAML's comments, directives, tags and anchors do not count.
fn may_begin_document(text: &str) -> bool {
    let tokens = lines(text)
        .flat_map(|line| line.split_ascii_whitespace().take_while(|token| !token.starts_with(['#', '%'])))
        .filter(|token| !token.starts_with(['!', '&']));
    let mut words = tokens.flat_map(|token| token.split(|one: char| !one.is_alphanumeric()));
    words.find(|word| !word.is_empty()).is_none_or(|word| ["root", "nodes"].contains(&word))
}

/// Names the cause of an error in text that is not JSON.
fn explain(text: &str, detail: &str) -> Error {
    let is_json = |line: &str| line.starts_with("  \"root\":") || line.starts_with("{\"root\":");
    let mut roots = lines(text).filter(|line| line.starts_with("root:") || is_json(line));
    match (roots.next(), roots.next()) {
        (_, Some(_)) => anyhow!(JOINED),
        (Some(root), _) if is_json(root) => {
            anyhow!("other text comes before the opening bracket of the document")
        }
        _ => anyhow!("{FOREIGN}: {detail}"),
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use zke_wire::Acl;

    use super::*;
    use crate::output::Format;
    use crate::znodes::document::NodesBuilder;

    const YAML: &str = "root: /a\nnodes:\n- path: /a\n  data: \"\\uFEFFé\\r\\n\"\n- path: /a/b\n  data: |\n    1\n    2\n\
        - path: /a/c\n  dataBase64: |\n    AP8A\n    /w==\n";

    fn json() -> String {
        Format::Json.render(&Document::read(YAML.as_bytes()).unwrap(), String::new).unwrap()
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
            let nodes = Document::read(&file[..]).unwrap().nodes;
            let data: Vec<_> = (0..nodes.len()).map(|at| nodes.data(at).unwrap()).collect();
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
            ("root: /a\nnodes: [{path: /a, dataBase64: '!'}]".into(), "/a: dataBase64 is not valid"),
            ("[\n{\"path\": \"/a\"},\n{\"path\": \"/b\"}\n]".into(), FOREIGN),
            ("{\"path\": \"/a\"}\n{\"path\": \"/b\"}".into(), FOREIGN),
            ("/stock/database=password=secret\n".into(), FOREIGN),
            ("<root>\n<zknode name='a'/>\n</root>".into(), FOREIGN),
        ] {
            let message = Document::read(&file[..]).err().unwrap().to_string();
            assert!(message.contains(cause), "{}: {message}", file.escape_ascii());
            assert!(!message.contains("Options") && !message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn a_wrong_file_is_refused_after_its_first_chunk() {
        for (byte, cause) in [(0, "zero bytes"), (0xe9, "not valid UTF-8"), (b'y', FOREIGN)] {
            for size in [2 << 20, 20 << 20] {
                let mut input = io::repeat(byte).take(size);
                assert!(Document::read(&mut input).err().unwrap().to_string().contains(cause), "{cause}");
                assert_eq!(size - input.limit(), CHUNK_BYTES as u64);
            }
        }
        for start in ["# my copy\r\n%YAML 1.2\n--- !!map\nroot: /", "{\n  \"nodes\": [", "# only a comment"] {
            assert!(may_begin_document(start), "{start}");
        }
    }

    #[test]
    fn an_endless_node_is_refused() {
        let endless = b"root: /a\nnodes:\n- path: /a\n  data: ".chain(io::repeat(b'x'));
        assert!(Document::read(endless).err().unwrap().to_string().contains("more than 128 MiB"));
    }

    #[test]
    fn an_empty_acl_is_not_taken_for_a_missing_one() {
        let acl = |field: &str| {
            Document::read(format!("root: /a\nnodes:\n- path: /a\n{field}").as_bytes()).unwrap().nodes.acl(0)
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
            Document::read(format!("root: /\nnodes:\n- path: /a\n  data: &large {data}\n{copies}").as_bytes())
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
        let all: Vec<_> = texts
            .map(|text| Some(text.into_bytes()))
            .chain([None, Some(vec![0xff]), Some(vec![0xfe, 0xff])])
            .collect();
        let mut nodes = NodesBuilder::default();
        for (at, data) in all.iter().enumerate() {
            nodes.push(&format!("/{at:05}"), [].into_iter(), data.as_deref()).unwrap();
        }
        let document = Document { root: "/".to_owned(), nodes: nodes.finish() };
        for format in [Format::Json, Format::Yaml] {
            let read = Document::read(format.render(&document, String::new).unwrap().as_bytes()).unwrap();
            assert_eq!(read.nodes.len(), all.len());
            for (at, data) in all.iter().enumerate() {
                assert_eq!(read.nodes.data(at).as_deref(), data.as_deref());
            }
        }
    }
}
