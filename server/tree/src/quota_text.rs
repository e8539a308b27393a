//! The text format of quota nodes: the limits, and the usage.
//!
//! Each text is parsed once, when it is written, and not for each write that is checked against it.

use std::fmt;

/// The name of the node with the limits.
pub(crate) const LIMITS: &str = "zookeeper_limits";
/// The name of the node with the usage.
pub(crate) const STATS: &str = "zookeeper_stats";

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
        let data = data.unwrap_or_default();
        let find = |wanted: &str| numbers(data).find_map(|(key, number)| (key == wanted).then_some(number));
        let usage = find("count").zip(find("bytes")).map(|(count, bytes)| Usage { count, bytes });
        Some(Self { limits: Limits::parse(data), usage })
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

impl Limits {
    fn parse(data: &[u8]) -> Self {
        let mut limits = Limits::default();
        for (key, number) in numbers(data) {
            let limit = Some(number).filter(|number| *number >= 0);
            match key {
                "count" => limits.count = limit,
                "bytes" => limits.bytes = limit,
                "countHardLimit" => limits.count_hard = limit,
                "byteHardLimit" => limits.bytes_hard = limit,
                _ => {}
            }
        }
        limits
    }
}

/// Reads the `key=number` pairs of a text such as
/// `count=3,bytes=-1=;byteHardLimit=9;countHardLimit=-1`. The additional `=` hides the rest from
/// older versions of ZooKeeper. Anything else is skipped.
fn numbers(data: &[u8]) -> impl Iterator<Item = (&str, i64)> {
    let text = str::from_utf8(data).unwrap_or_default();
    text.split([',', ';']).filter_map(|pair| {
        let (key, number) = pair.split_once('=')?;
        Some((key.trim(), number.trim_end_matches('=').trim().parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_zookeeper_writes_them() {
        let limits = Limits::parse(b"count=5,bytes=-1");
        assert_eq!(limits, Limits { count: Some(5), ..Limits::default() });
        let limits = Limits::parse(b"count=-1,bytes=7=;byteHardLimit=20;countHardLimit=4");
        let expected = Limits { count: None, bytes: Some(7), count_hard: Some(4), bytes_hard: Some(20) };
        assert_eq!(limits, expected);
        for junk in
            [&b"hello"[..], b"", b"count=", b"count=x,=,;;", b"\xff\xfe=1", b"count=99999999999999999999"]
        {
            assert_eq!(Limits::parse(junk), Limits::default(), "{junk:?}");
        }
    }
}
