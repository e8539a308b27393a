//! Numbers, times, paths and addresses as text.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use time::OffsetDateTime;
use zke_wire::path;

use crate::problem::Problem;

/// The longest path that the console opens. Two of them must fit into an address, which has at most 64 KiB.
pub const PATH_MAX_BYTES: usize = 4 << 10;
/// The length at which names are truncated. A name can be a megabyte long.
const SHOWN_MAX_BYTES: usize = 300;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// The address of a page of the console. Empty fields are left out.
pub fn url(page: &str, fields: &[(&str, &str)]) -> String {
    let mut url = if page.is_empty() { "/console".to_owned() } else { format!("/console/{page}") };
    for (at, (name, value)) in fields.iter().filter(|(_, value)| !value.is_empty()).enumerate() {
        url += &format!("{}{name}={}", if at == 0 { '?' } else { '&' }, utf8_percent_encode(value, ESCAPED));
    }
    url
}

/// Checks a path that a person has typed. It may end with a slash; an empty one is the root.
pub fn node_path(typed: &str) -> Result<&str, Problem> {
    let node = Some(typed.trim_end_matches('/')).filter(|node| !node.is_empty()).unwrap_or("/");
    if node.len() <= PATH_MAX_BYTES && path::validate(node).is_ok() {
        return Ok(node);
    }
    Err(Problem::Invalid(format!(
        "A path begins with a slash and has at most {PATH_MAX_BYTES} bytes. A name in it cannot be empty, \".\" or \
         \"..\", or contain control characters or emoji."
    )))
}

pub fn child_path(parent: &str, name: &str) -> String {
    [parent.trim_end_matches('/'), "/", name].concat()
}

/// A name or a path for display. One name must not look like another, so characters that reorder text are escaped, and
/// white space at either end of a name is made visible.
pub fn short(text: &str) -> String {
    let (shown, rest) = text.split_at(text.floor_char_boundary(SHOWN_MAX_BYTES));
    let escape = |(at, character): (usize, char)| {
        let (before, after) = (&text[..at], &text[at + character.len_utf8()..]);
        let is_at_end =
            before.is_empty() || before.ends_with('/') || after.is_empty() || after.starts_with('/');
        match character {
            ' ' if is_at_end => "␣".to_owned(),
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => character.escape_unicode().to_string(),
            _ if is_at_end && character.is_whitespace() => character.escape_unicode().to_string(),
            _ => character.to_string(),
        }
    };
    shown.char_indices().map(escape).chain((!rest.is_empty()).then(|| "…".to_owned())).collect()
}

/// A count with separators, such as 300,000.
pub fn number(count: impl TryInto<u64>) -> String {
    match count.try_into().unwrap_or_default() {
        count @ ..1_000 => count.to_string(),
        count => format!("{},{:03}", number(count / 1_000), count % 1_000),
    }
}

/// A count with a noun whose plural ends with s.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
}

pub fn size(bytes: impl TryInto<u64>) -> String {
    let bytes: u64 = bytes.try_into().unwrap_or_default();
    match [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

/// A length of time, rounded down, in the largest unit of which it has at least two.
pub fn duration(ms: i64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let (length, unit) = units.into_iter().find(|(length, _)| ms >= 2 * length).unwrap_or((1, "ms"));
    format!("{} {unit}", ms / length)
}

/// A time in ms since the Unix epoch. The nodes that exist from the beginning have the time 0.
pub fn moment(ms: i64) -> String {
    match OffsetDateTime::from_unix_timestamp(ms / 1_000) {
        Ok(at) if ms > 0 => {
            format!("{} {:02}:{:02}:{:02} UTC", at.date(), at.hour(), at.minute(), at.second())
        }
        _ => "–".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_easy_to_read() {
        assert_eq!([number(999), number(1_002_030)], ["999", "1,002,030"]);
        assert_eq!([size(1_023), size(1_536), size(1 << 20)], ["1023 B", "1.5 KiB", "1.0 MiB"]);
        assert_eq!([duration(1_500), duration(90_000), duration(600_000)], ["1500 ms", "90 s", "10 min"]);
        assert_eq!([moment(1_000_000_000_000), moment(i64::MAX)], ["2001-09-09 01:46:40 UTC", "–"]);
    }

    #[test]
    fn names_are_escaped_in_urls_and_long_names_are_shortened() {
        let fields = [("q", ""), ("path", "/a b&#+/ü"), ("page", "2")];
        assert_eq!(url("tree", &fields), "/console/tree?path=/a%20b%26%23%2B/%C3%BC&page=2");
        assert!(short(&format!("a{}", "ü".repeat(500))).ends_with("ü…"));
        assert_eq!(short("a\u{202e}b"), "a\\u{202e}b");
        assert_eq!(short("/ a b /c\u{a0}/d "), "/␣a b␣/c\\u{a0}/d␣");
    }
}
