//! The pools and their sizes, derived from the memory limit of the process.

/// What a pool counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// Long requests that have arrived only in part.
    PartialRequests,
    /// Requests without a reply.
    Requests,
    /// The work of writes that are proposed and not applied yet.
    Writes,
    /// Replies and events that are not sent yet.
    Replies,
    Watches,
}

impl Resource {
    pub const ALL: [Self; 5] =
        [Self::PartialRequests, Self::Requests, Self::Writes, Self::Replies, Self::Watches];
}

/// The size of one pool, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// What all connections together may hold beyond their allowances.
    pub capacity: usize,
    /// What each connection may always hold.
    pub allowance: usize,
    /// The limit for one connection.
    pub connection_max: usize,
}

/// The settings from which all sizes follow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Limits {
    /// The memory limit of the process: `memoryLimitInKb`, or else that of its container.
    pub memory_bytes: Option<usize>,
    /// `watchMemoryLimitInKb`.
    pub watches_bytes: Option<usize>,
}

/// The smallest memory for messages. Each pool then holds several nodes of the maximum size.
const MESSAGES_MIN_BYTES: usize = 20 << 20;
/// The largest memory for messages. A disk that writes half a gigabyte per second needs 60 ms for the fifth that
/// pending requests get, so more would only add latency.
const MESSAGES_MAX_BYTES: usize = 160 << 20;
/// Most messages are shorter, and a socket accepts this much at once.
const MESSAGE_ALLOWANCE_BYTES: usize = 16 << 10;
/// About two million watches.
const WATCHES_BYTES: usize = 512 << 20;

impl Limits {
    pub fn size(self, resource: Resource) -> Size {
        // Buffers can be twice as large as their content, so a quarter leaves half of the memory for all else.
        let quarter = self.memory_bytes.unwrap_or(usize::MAX) / 4;
        let fifth = quarter.clamp(MESSAGES_MIN_BYTES, MESSAGES_MAX_BYTES) / 5;
        let watches = self.watches_bytes.unwrap_or(WATCHES_BYTES);
        let (capacity, allowance, connection_max) = match resource {
            Resource::PartialRequests => (2 * fifth, MESSAGE_ALLOWANCE_BYTES, usize::MAX),
            // A connection may have four requests of the maximum size.
            Resource::Requests => (fifth, MESSAGE_ALLOWANCE_BYTES, 4 << 20),
            // One account can fill the four batches in flight and the next one. More would only delay other writes.
            Resource::Writes => (7 << 20, 256, usize::MAX),
            // 32 MiB hold the events of 300,000 watches.
            Resource::Replies => (2 * fifth, MESSAGE_ALLOWANCE_BYTES, fifth),
            // The allowance holds 4,000 watches, more than most clients ever have.
            Resource::Watches => (watches, 1 << 20, watches / 4),
        };
        Size { capacity, allowance, connection_max }
    }

    /// The memory use of the process at which connections get no watches beyond their allowance.
    ///
    /// A watch cannot wait, so a smaller pool would break applications whose watches fit into the memory. The pool
    /// therefore keeps its size, and closes only when the process is about to be killed.
    pub fn watches_refused_at_bytes(self) -> Option<usize> {
        self.memory_bytes.filter(|_| self.watches_bytes.is_none()).map(|bytes| bytes / 10 * 9)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_limit_shrinks_the_pools_for_messages_but_not_that_for_watches() {
        let capacities_mib = |mib: Option<usize>| {
            let limits = Limits { memory_bytes: mib.map(|mib| mib << 20), watches_bytes: None };
            Resource::ALL.map(|resource| limits.size(resource).capacity >> 20)
        };
        assert_eq!(capacities_mib(None), [64, 32, 7, 64, 512]);
        assert_eq!(capacities_mib(Some(64 << 10)), capacities_mib(None));
        assert_eq!(capacities_mib(Some(320)), [32, 16, 7, 32, 512]);
        assert_eq!(capacities_mib(Some(1)), [8, 4, 7, 8, 512]);
    }

    #[test]
    fn the_manual_has_these_sizes() {
        let shown = |bytes: usize| match bytes.trailing_zeros() {
            20.. => format!("{} MiB", bytes >> 20),
            10.. => format!("{} KiB", bytes >> 10),
            _ => format!("{bytes} B"),
        };
        let page = include_str!("../../../docs/reference/limits.md");
        let mut rows = page.lines().skip_while(|line| !line.starts_with("| pool |")).skip(2);
        for resource in Resource::ALL {
            let [size, smallest] = [None, Some(0)]
                .map(|memory_bytes| Limits { memory_bytes, watches_bytes: None }.size(resource));
            let cells = [size.capacity, smallest.capacity, size.allowance].map(shown).join(" | ");
            assert!(rows.next().unwrap().contains(&format!("| {cells} |")), "{resource:?}: {cells}");
        }
    }

    #[test]
    fn the_setting_for_watches_wins_over_the_memory_limit() {
        let limits = Limits { memory_bytes: Some(1_000), watches_bytes: None };
        assert_eq!(limits.watches_refused_at_bytes(), Some(900));
        let limits = Limits { watches_bytes: Some(2_000), ..limits };
        assert_eq!(
            (limits.size(Resource::Watches).capacity, limits.watches_refused_at_bytes()),
            (2_000, None)
        );
    }
}
