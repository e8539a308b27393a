//! Formats the data of a node as JSON, text or hex, for display and for editing without side effects on other bytes.

use maud::{Markup, html};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::problem::Problem;

/// Maximum size of the text that is shown, so that a browser renders it quickly. The download has all data.
const TEXT_MAX_BYTES: usize = 64 << 10;
const HEX_MAX_BYTES: usize = 8 << 10;
const HEX_LINE_BYTES: usize = 16;
/// The deepest indentation. Without a limit, the indentation of `[[[[…` would grow quadratically.
const INDENT_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Json,
    Text,
    Hex,
}

impl Format {
    /// Returns the format's name in a URL query, and its label on the page.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Json => ("json", "JSON"),
            Self::Text => ("text", "Text"),
            Self::Hex => ("hex", "Hex"),
        }
    }

    /// The formats in which the data can be shown, the best one first.
    pub fn of(data: &[u8]) -> &'static [Format] {
        let Some(text) = as_text(data) else { return &[Self::Hex, Self::Text] };
        let is_json = text.len() <= TEXT_MAX_BYTES
            && text.trim_start().starts_with(['{', '['])
            && serde_json::from_str::<IgnoredAny>(text).is_ok();
        if is_json { &[Self::Json, Self::Text, Self::Hex] } else { &[Self::Text, Self::Hex] }
    }

    /// Returns the beginning of the data for a `pre` element, and the number of bytes shown.
    pub fn show(self, data: &[u8]) -> (Markup, usize) {
        let data = &data[..data.len().min(if self == Self::Hex { HEX_MAX_BYTES } else { TEXT_MAX_BYTES })];
        let shown = match self {
            Self::Json => indented(&String::from_utf8_lossy(data)),
            Self::Text => html! { (String::from_utf8_lossy(data)) },
            Self::Hex => dump(data),
        };
        (shown, data.len())
    }
}

/// How a text area holds bytes. A browser sends every line break as CRLF, so the notation says which one is meant.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Notation {
    #[default]
    Text,
    Crlf,
    Hex,
}

impl Notation {
    /// Returns the notation's name in a form, and its description on the page.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Text => ("text", "as text"),
            Self::Crlf => ("crlf", "as text with CRLF line ends"),
            Self::Hex => ("hex", "as hex"),
        }
    }
}

/// Returns the content of a text area: text if a browser keeps all of its bytes, and hex otherwise.
pub fn to_form(data: &[u8]) -> (Notation, String) {
    let has_only_crlf = |text: &str| text.split("\r\n").all(|line| !line.contains(['\r', '\n']));
    match as_text(data) {
        Some(text) if !text.contains('\r') => (Notation::Text, text.to_owned()),
        Some(text) if has_only_crlf(text) => (Notation::Crlf, text.to_owned()),
        _ => to_hex_form(data),
    }
}

fn to_hex_form(data: &[u8]) -> (Notation, String) {
    (Notation::Hex, data.chunks(HEX_LINE_BYTES).map(|line| hex(line) + "\n").collect())
}

/// Converts the content of a text area from text to hex, or from hex to text. The bytes stay the same.
pub fn convert(notation: Notation, text: &str) -> Result<(Notation, String), Problem> {
    let data = from_form(notation, text)?;
    if notation != Notation::Hex {
        return Ok(to_hex_form(&data));
    }
    Some(to_form(&data)).filter(|(notation, _)| *notation != Notation::Hex).ok_or_else(|| {
        Problem::Invalid("These bytes are binary or have mixed line ends, so edit them as hex.".to_owned())
    })
}

/// Converts the content of a text area to bytes.
pub fn from_form(notation: Notation, text: &str) -> Result<Vec<u8>, Problem> {
    match notation {
        Notation::Text => return Ok(text.replace("\r\n", "\n").into_bytes()),
        Notation::Crlf => return Ok(text.as_bytes().to_vec()),
        Notation::Hex => {}
    }
    let digits = text.chars().filter(|c| !c.is_whitespace()).map(|c| Some(c.to_digit(16)? as u8));
    match digits.collect::<Option<Vec<u8>>>().as_deref().map(<[u8]>::as_chunks) {
        Some((pairs, [])) => Ok(pairs.iter().map(|[high, low]| high << 4 | low).collect()),
        _ => Err(Problem::Invalid("Write each byte as two hex digits, such as 00 ff.".to_owned())),
    }
}

fn as_text(data: &[u8]) -> Option<&str> {
    let is_binary = data.iter().any(|byte| matches!(byte, 0..=8 | 11 | 12 | 14..=31 | 127));
    std::str::from_utf8(data).ok().filter(|_| !is_binary)
}

fn hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15), ' ']).collect()
}

fn dump(data: &[u8]) -> Markup {
    let printable = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' };
    html! {
        @for (number, line) in data.chunks(HEX_LINE_BYTES).enumerate() {
            span.muted { (format!("{:04x}  ", number * HEX_LINE_BYTES)) }
            (format!("{:49}", hex(line)))
            span.string { (line.iter().map(printable).collect::<String>()) } "\n"
        }
    }
}

/// Indents valid JSON. Unlike a parser, this keeps the order of keys and all digits of numbers.
fn indented(json: &str) -> Markup {
    let (mut out, mut rest, mut depth, mut before) = (html! {}, json.trim_start(), 0_usize, "");
    while let Some((token, after)) = first_token(rest) {
        rest = after.trim_start();
        let (opened, closes) = (matches!(before, "{" | "["), matches!(token, "}" | "]"));
        depth = (depth + usize::from(opened)).saturating_sub(usize::from(closes));
        let piece = html! {
            @if opened != closes || before == "," { "\n" ("  ".repeat(depth.min(INDENT_MAX))) }
            @if before == ":" { " " }
            @if rest.starts_with(':') { span.key { (token) } }
            @else if token.starts_with('"') { span.string { (token) } }
            @else { (token) }
        };
        out.0.push_str(&piece.0);
        before = token;
    }
    out
}

/// Splits JSON after a string, or else after one character.
fn first_token(json: &str) -> Option<(&str, &str)> {
    let mut chars = json.chars();
    if chars.next()? == '"' {
        while let Some(c) = chars.next().filter(|c| *c != '"') {
            if c == '\\' {
                chars.next();
            }
        }
    }
    Some(json.split_at(json.len() - chars.as_str().len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_indented_and_otherwise_unchanged() {
        let json = br#" {"z":[1.10,{}], "a" : "\",:<"}"#;
        assert_eq!(Format::of(json)[0], Format::Json);
        let shown = Format::Json.show(json).0.0.replace("&quot;", "'");
        let text: String = shown.split(['<', '>']).step_by(2).collect();
        assert_eq!(text, "{\n  'z': [\n    1.10,\n    {}\n  ],\n  'a': '\\',:&lt;'\n}");
        assert_eq!([Format::of(b"{half")[0], Format::of(b"a\0")[0]], [Format::Text, Format::Hex]);
    }

    #[test]
    fn a_form_keeps_every_byte_however_often_it_is_converted() {
        let sent = |text: &str| text.replace("\r\n", "\n").replace(['\r', '\n'], "\r\n");
        let texts = [&b""[..], b"\na\tb\n", b"\r\na\r\nb", "größe".as_bytes()];
        for data in texts.into_iter().chain([&b"a\r\nb\n"[..], b"a\rb", b"\xff\0", &[7; 100]]) {
            let (mut notation, mut text) = to_form(data);
            for _ in 0..3 {
                assert_eq!(from_form(notation, &sent(&text)).as_deref(), Ok(data));
                let converted = convert(notation, &sent(&text));
                assert_eq!(converted.is_ok(), texts.contains(&data), "{data:?}");
                (notation, text) = converted.unwrap_or((notation, text));
            }
        }
        assert!(from_form(Notation::Hex, "abc").is_err() && from_form(Notation::Hex, "xy").is_err());
    }
}
