//! Decodes the bytes of a document. An encoding is never guessed where the guess could change a path or data.

use std::borrow::Cow;

use anyhow::{Context as _, Result, bail, ensure};

use crate::output;

pub struct Text<'a> {
    /// The text, with U+FFFD for the bytes that are not UTF-8.
    pub content: Cow<'a, str>,
    /// The first line with such bytes, counted from 1.
    pub invalid_line: Option<usize>,
}

/// Decodes UTF-8 or UTF-16. Without a byte order mark, the first character decides: in a document, it is ASCII.
pub fn decode(bytes: &[u8]) -> Result<Text<'_>> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => bail!("it is in UTF-32: save it as UTF-8"),
        [0x1f, 0x8b, ..] => bail!("it is compressed with gzip: unpack it first"),
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes)?,
        _ => Text {
            content: String::from_utf8_lossy(bytes),
            invalid_line: str::from_utf8(bytes).err().map(|error| last_line(&bytes[..error.valid_up_to()])),
        },
    };
    ensure!(
        !text.content.trim_end_matches('\0').contains('\0'),
        "it is not a text file, or its parts have different encodings: use one file that zke export has written"
    );
    Ok(text)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Text<'static>> {
    let (pairs, rest) = bytes.as_chunks();
    let content = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    let content = content.ok().filter(|_| rest.is_empty());
    let content = content.context("it begins as UTF-16, but is cut off or continues in another encoding")?;
    if !content.trim_start_matches('\u{feff}').is_ascii() {
        output::note(
            "warning: the file is in UTF-16. If PowerShell's > wrote it, check the characters that are not ASCII: \
             PowerShell may have replaced them",
        );
    }
    Ok(Text { content: content.into(), invalid_line: None })
}

/// Returns the number of the last line, whether lines end with LF, CRLF or CR.
fn last_line(bytes: &[u8]) -> usize {
    let count = |end| bytes.iter().filter(|byte| **byte == end).count();
    count(b'\n').max(count(b'\r')) + 1
}
