//! The text format of quota nodes: the limits, and the usage.
//!
//! Each text is parsed once, when it is written, and not for each write that is checked against it.

use std::fmt;

/// The name of the node with the limits.
pub(crate) const LIMITS: &str = "zookeeper_limits";
/// The name of the node with the usage.
pub(crate) const STATS: &str = "zookeeper_stats";
/// No pair with a known key is shorter.
const SHORTEST_PAIR: &str = "count=0";

/// The parsed text of a limits node or a stats node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct QuotaText {
    pub limits: Limits,
    /// The usage. `None` unless the text has both the node count and the bytes.
    pub usage: Option<Usage>,
}

impl QuotaText {
    /// Parses a node's data. Returns `None` if the name is not that of a limits node or a stats node.
    pub fn of(name: &[u8], data: Option<&[u8]>) -> Option<Self> {
        if name != LIMITS.as_bytes() && name != STATS.as_bytes() {
            return None;
        }
        Some(Self::parse(data.unwrap_or_default()))
    }

    /// If a key is repeated, its first number is the usage, and its last number is the limit.
    fn parse(data: &[u8]) -> Self {
        let (mut limits, mut count, mut bytes) = (Limits::default(), None, None);
        for (key, number) in pairs(data).filter_map(key_and_number) {
            let limit = Some(number).filter(|number| *number >= 0);
            match key {
                "count" => (limits.count, count) = (limit, count.or(Some(number))),
                "bytes" => (limits.bytes, bytes) = (limit, bytes.or(Some(number))),
                "countHardLimit" => limits.count_hard = limit,
                "byteHardLimit" => limits.bytes_hard = limit,
                _ => {}
            }
        }
        Self { limits, usage: count.zip(bytes).map(|(count, bytes)| Usage { count, bytes }) }
    }
}

/// The number of nodes and the size of the data in a subtree, including its root.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Usage {
    pub count: i64,
    pub bytes: i64,
}

impl Usage {
    /// The change when a node with this data is created.
    pub fn of_created(data: Option<&[u8]>) -> Self {
        Usage { count: 1, bytes: len(data) }
    }

    /// The change when a node is deleted.
    pub fn of_removed(data_len: usize) -> Self {
        Usage { count: -1, bytes: -(data_len as i64) }
    }

    /// The change when data is replaced.
    pub fn of_written(before_len: usize, data: Option<&[u8]>) -> Self {
        Usage { count: 0, bytes: len(data) - before_len as i64 }
    }

    pub fn plus(self, other: Self) -> Self {
        Usage { count: self.count.saturating_add(other.count), bytes: self.bytes.saturating_add(other.bytes) }
    }
}

fn len(data: Option<&[u8]>) -> i64 {
    data.map_or(0, <[u8]>::len) as i64
}

/// Writes the format of ZooKeeper's stats nodes.
impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.count, self.bytes)
    }
}

/// The limits of a quota. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Limits {
    pub count: Option<i64>,
    pub bytes: Option<i64>,
    pub count_hard: Option<i64>,
    pub bytes_hard: Option<i64>,
}

/// Splits a text such as `count=3,bytes=-1=;byteHardLimit=9;countHardLimit=-1` into its pairs.
///
/// Any client can write a megabyte of separators, which every member parses while all writes wait. So parts that are too
/// short for a known key are skipped without further work.
fn pairs(data: &[u8]) -> impl Iterator<Item = &str> {
    let text = str::from_utf8(data).unwrap_or_default();
    let mut start = 0;
    text.as_bytes().split(|byte| matches!(byte, b',' | b';')).filter_map(move |part| {
        let range = start..start + part.len();
        start = range.end + 1;
        if part.len() < SHORTEST_PAIR.len() { None } else { text.get(range) }
    })
}

/// Reads `key=number`. An additional `=` hides the following pairs from older versions of ZooKeeper.
fn key_and_number(pair: &str) -> Option<(&str, i64)> {
    let (key, number) = pair.split_at_checked(pair.bytes().position(|byte| byte == b'=')?)?;
    Some((key.trim(), number.strip_prefix('=')?.trim_end_matches('=').trim().parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_zookeeper_writes_them() {
        let limits = QuotaText::parse(b"count=5,bytes=-1").limits;
        assert_eq!(limits, Limits { count: Some(5), ..Limits::default() });
        let limits = QuotaText::parse(b"count=-1,bytes=7=;byteHardLimit=20;countHardLimit=4").limits;
        let expected = Limits { count: None, bytes: Some(7), count_hard: Some(4), bytes_hard: Some(20) };
        assert_eq!(limits, expected);
        for junk in
            [&b"hello"[..], b"", b"count=", b"count=x,=,;;", b"\xff\xfe=1", b"count=99999999999999999999"]
        {
            assert_eq!(QuotaText::parse(junk), QuotaText::default(), "{junk:?}");
        }
    }

    /// Members of different builds must read the same numbers from every text.
    #[test]
    fn unusual_texts_keep_their_meaning() {
        let text = QuotaText::parse("é,\u{a0}count = +1 ==;;bytes=2,count=3,bytes==4,bytes=-5".as_bytes());
        assert_eq!(text.usage, Some(Usage { count: 1, bytes: 2 }));
        assert_eq!(text.limits, Limits { count: Some(3), ..Limits::default() });
    }

    #[test]
    fn short_parts_of_a_quota_text_are_not_parsed() {
        let text = "=,;a=1,count=;".repeat(1000) + "bytes=7";
        assert_eq!(pairs(text.as_bytes()).collect::<Vec<_>>(), ["bytes=7"]);
    }
}
