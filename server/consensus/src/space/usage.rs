//! Compares the tree with its limits on the volume and in memory, and decides whether a member is short of space. Pure.

use std::fmt;

/// What limits the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    Volume,
    Memory,
}

/// The size of the tree in one medium, and its limit there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Usage {
    pub medium: Medium,
    pub bytes: u64,
    pub bytes_max: u64,
}

/// A tree that is near one of its limits, or above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    pub medium: Medium,
    /// Whether the tree is too large. Otherwise this is only a warning.
    pub is_full: bool,
    /// Whether it would have more room without the clients' watches, so that this shortage would end.
    pub by_watches: bool,
    /// Whether the process is about to be killed for its memory. The tree then counts as too large.
    pub is_critical: bool,
}

impl Usage {
    /// Returns the usage that is closer to its limit.
    pub(crate) fn or_fuller(self, other: Usage) -> Usage {
        let product = |a: Usage, b: Usage| u128::from(a.bytes) * u128::from(b.bytes_max);
        if product(other, self) > product(self, other) { other } else { self }
    }

    /// Converts the limit to another measure, in which the same tree has `bytes`.
    pub(crate) fn scaled_max(self, bytes: u64) -> u64 {
        let scaled = u128::from(self.bytes_max) * u128::from(bytes) / u128::from(self.bytes.max(1));
        u64::try_from(scaled).unwrap_or(u64::MAX)
    }

    /// The shortage after the one `before`. The warning begins at four fifths of the limit. Each state ends a sixteenth
    /// below its beginning, so that the answer does not change all the time.
    pub(crate) fn shortage(self, before: Option<Shortage>) -> Option<Shortage> {
        let exceeds = |limit: u64, did| self.bytes > if did { limit - limit / 16 } else { limit };
        let is_full = exceeds(self.bytes_max, before.is_some_and(|before| before.is_full));
        exceeds(self.bytes_max / 5 * 4, before.is_some()).then_some(Shortage {
            medium: self.medium,
            is_full,
            by_watches: false,
            is_critical: false,
        })
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_critical {
            return out.write_str(
                "this member has nearly no memory left: it closes the connections that hold the most, and writes that \
                 grow the tree are refused. If this lasts for a minute, restart this member, or raise its memory limit",
            );
        }
        let (medium, remedy) = match self.medium {
            Medium::Volume => ("volume", "enlarge the volume, remove other files from it"),
            Medium::Memory if self.by_watches => (
                "memory that the clients' watches leave",
                "raise the memory limit, reduce the watches (zke top --sort watches shows who has them)",
            ),
            Medium::Memory => ("memory", "raise the memory limit"),
        };
        if self.is_full {
            write!(
                out,
                "the tree is too large for the {medium}: writes that grow the tree are refused while the leader or a \
                 majority is short of space; {remedy}, or delete znodes"
            )
        } else {
            write!(
                out,
                "the tree has nearly filled its share of the {medium}, and writes that grow it may soon be \
                 refused: {remedy}, or delete znodes"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(bytes: u64, bytes_max: u64) -> Usage {
        Usage { medium: Medium::Volume, bytes, bytes_max }
    }

    #[test]
    fn a_warning_comes_first_and_each_state_ends_a_margin_below_its_beginning() {
        let (warns, full, mut shortage) = (Some(false), Some(true), None);
        let states = [1280, 1281, 1600, 1601, 1501, 1500, 1201, 1200].map(|bytes| {
            shortage = volume(bytes, 1600).shortage(shortage);
            shortage.map(|shortage| shortage.is_full)
        });
        assert_eq!(states, [None, warns, warns, full, full, warns, warns, None]);
        assert!(volume(1, 0).shortage(None).unwrap().is_full, "others filled the volume");
    }

    #[test]
    fn the_fuller_medium_sets_the_limit() {
        let memory = Usage { medium: Medium::Memory, bytes: 600, bytes_max: 1_200 };
        let limits = [0, 150, 300, u64::MAX].map(|max| volume(100, max).or_fuller(memory).scaled_max(100));
        assert_eq!(limits, [0, 150, 200, 200]);
    }
}
