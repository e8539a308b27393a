//! The file format of `java.util.Properties`, as far as configurations use it.

use std::str::Chars;

use crate::secrecy::{KeyFilter, is_secret};

/// One `key=value` of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Property {
    /// The number of the property's first line, counted from 1.
    pub line: usize,
    pub key: String,
    /// The value without surrounding spaces, as ZooKeeper reads it.
    pub value: String,
}

/// Reads all properties in order. Nothing is malformed: a line without a separator is a key with an empty value.
/// A key that may be a part of a secret is hidden.
pub fn parse(text: &str) -> Vec<Property> {
    let mut properties = Vec::new();
    let mut filter = KeyFilter::default();
    let mut lines = lines(text).enumerate();
    while let Some((index, line)) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let mut whole = line.to_owned();
        while is_continued(&whole) {
            whole.pop();
            // The end of the file also ends the property.
            let Some((_, next)) = lines.next() else { break };
            whole.push_str(next.trim_start());
        }
        let (key, value) = split(&whole);
        let (key, value) = (unescape(key), unescape(value));
        let (key, value) = filter.pass(&key, trimmed(&key, &value));
        properties.push(Property { line: index + 1, key, value });
    }
    properties
}

/// Splits a text at each LF, CRLF and CR, as Java does.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r'))
}

/// Whether `c` is white space in Unicode or in Java, which includes the control characters.
pub fn is_space(c: char) -> bool {
    c <= ' ' || c.is_whitespace()
}

/// Returns whether the next line belongs to this one. In an even number of backslashes, each pair is one escaped
/// backslash.
fn is_continued(line: &str) -> bool {
    line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1
}

/// A key ends at the first space, `=` or `:` that is not escaped; one separator is dropped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c: char| {
        let ends = !escaped && (c.is_whitespace() || c == '=' || c == ':');
        escaped = c == '\\' && !escaped;
        ends
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    (key, rest.trim_start().strip_prefix(['=', ':']).unwrap_or(rest))
}

/// Removes the space around a value. A secret loses only what Java removes, so it may end with a no-break space.
pub fn trimmed<'a>(key: &str, value: &'a str) -> &'a str {
    if is_secret(key) {
        value.trim_matches(|c| c <= ' ')
    } else {
        value.trim_start().trim_end_matches(is_space)
    }
}

fn unescape(text: &str) -> String {
    let mut chars = text.chars();
    let mut plain = String::with_capacity(text.len());
    while let Some(c) = chars.next() {
        match c {
            '\\' => plain.extend(chars.next().map(|escaped| match escaped {
                't' => '\t',
                'n' => '\n',
                'r' => '\r',
                'f' => '\u{c}',
                'u' => code_point(&mut chars).unwrap_or('u'),
                other => other,
            })),
            other => plain.push(other),
        }
    }
    plain
}

/// Reads the four hex digits after `\u`. Programs in Java write every character outside of ASCII in this way.
fn code_point(chars: &mut Chars<'_>) -> Option<char> {
    let (first, mut rest) = code_unit(chars.as_str())?;
    let found = char::from_u32(first.into()).or_else(|| {
        // A character above U+FFFF is written as two escapes.
        let (second, after) = code_unit(rest.strip_prefix("\\u")?)?;
        rest = after;
        char::decode_utf16([first, second]).next()?.ok()
    })?;
    *chars = rest.chars();
    Some(found)
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at_checked(4)?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Vec<(usize, String, String)> {
        parse(text).into_iter().map(|property| (property.line, property.key, property.value)).collect()
    }

    fn one(line: usize, key: &str, value: &str) -> (usize, String, String) {
        (line, key.to_owned(), value.to_owned())
    }

    #[test]
    fn comments_and_empty_lines_are_skipped_but_count_for_line_numbers() {
        let text =
            "# a comment\n! another\n\n  tickTime = 2000  \r\n#dataDir=/x\ndataDir=/y # not a comment\n";
        assert_eq!(parsed(text), [one(4, "tickTime", "2000"), one(6, "dataDir", "/y # not a comment")]);
    }

    #[test]
    fn a_backslash_at_the_end_continues_the_line() {
        let text = "4lw.commands.whitelist=srvr,\\\n    ruok\na=1\\\\\nb=2\\";
        let expected = [one(1, "4lw.commands.whitelist", "srvr,ruok"), one(3, "a", "1\\"), one(4, "b", "2")];
        assert_eq!(parsed(text), expected);
    }

    #[test]
    fn separators_and_escapes_are_parsed_as_in_java() {
        let text = "a:1\nb 2\nc = = 3\nd\ne\\:f=g\\=h\nserver.1=zk:2888:3888;2181\nh=\\u00E9s\\user\n";
        let expected = [
            one(1, "a", "1"),
            one(2, "b", "2"),
            one(3, "c", "= 3"),
            one(4, "d", ""),
            one(5, "e:f", "g=h"),
            one(6, "server.1", "zk:2888:3888;2181"),
            one(7, "h", "ésuser"),
        ];
        assert_eq!(parsed(text), expected);
    }
}
