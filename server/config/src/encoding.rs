//! Decodes the text files that people edit.
//!
//! A byte order mark at the beginning is dropped. Nothing else is changed, because the text may contain passwords.

use std::io;

/// The way to read a file that is not valid UTF-8. Java has one for each kind of file.
#[derive(Debug, Clone, Copy)]
pub enum NotUtf8 {
    /// The whole file is Latin-1, as for `java.util.Properties`.
    Latin1,
    /// Invalid bytes become U+FFFD, as for JAAS.
    Replace,
    /// The file is refused, because a guess could change a name or a password.
    Refuse,
}

/// Returns the text of a file.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] for UTF-16 and UTF-32, which ZooKeeper cannot read either, and for [`NotUtf8::Refuse`].
pub fn decode(mut bytes: &[u8], not_utf8: NotUtf8) -> io::Result<String> {
    let refuse =
        |problem| Err(io::Error::new(io::ErrorKind::InvalidData, format!("{problem}: save it as UTF-8")));
    // Only the start counts, because ZooKeeper accepts a zero byte in a comment.
    if bytes.iter().take(4).any(|byte| *byte == 0) {
        return refuse("it has zero bytes, like UTF-16 or UTF-32");
    }
    while let [0xef, 0xbb, 0xbf, rest @ ..] = bytes {
        bytes = rest;
    }
    Ok(match (str::from_utf8(bytes), not_utf8) {
        (Ok(text), _) => text.to_owned(),
        (Err(_), NotUtf8::Latin1) => bytes.iter().copied().map(char::from).collect(),
        (Err(_), NotUtf8::Replace) => String::from_utf8_lossy(bytes).into_owned(),
        (Err(_), NotUtf8::Refuse) => return refuse("its encoding is Latin-1 or a similar one"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_16_and_utf_32_are_named_with_and_without_a_byte_order_mark() {
        for text in ["a=1\n", "\u{feff}a=1\n"] {
            let files: [(&str, Vec<u8>); 4] = [
                ("UTF-16", text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
                ("UTF-16", text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
                ("UTF-32", text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect()),
                ("UTF-32", text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect()),
            ];
            for (encoding, file) in files {
                assert!(
                    decode(&file, NotUtf8::Latin1).unwrap_err().to_string().contains(encoding),
                    "{file:?}"
                );
            }
        }
    }

    #[test]
    fn a_comment_in_latin_1_does_not_change_a_password_of_a_jaas_file() {
        let text = decode(b"\xef\xbb\xbf// caf\xe9\r\n\"caf\xc3\xa9\"", NotUtf8::Replace).unwrap();
        assert_eq!(text, "// caf\u{fffd}\r\n\"café\"");
    }
}
