//! Statistics for each top node, which ZooKeeper calls a namespace: `app` for `/app` and all nodes below it.

use std::collections::BTreeMap;

use parking_lot::RwLock;

/// Maximum number of top nodes with their own statistics. All are kept until the process ends, even if the node is
/// deleted. Further ones are not counted.
const NAMESPACES_MAX: usize = 1_000;
/// Maximum length of the name of a counted top node. A name can be a megabyte long.
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub struct Namespaces<T>(RwLock<BTreeMap<Box<str>, T>>);

impl<T: Default> Namespaces<T> {
    /// Calls `count` with the statistics of the top node at or above `path`. The root belongs to none.
    pub fn count(&self, path: &str, count: impl FnOnce(&T)) {
        let Some(name) = path.split('/').nth(1).filter(|name| !name.is_empty()) else { return };
        {
            let all = self.0.read();
            if let Some(figures) = all.get(name) {
                return count(figures);
            }
            if all.len() >= NAMESPACES_MAX || name.len() > NAME_BYTES_MAX {
                return;
            }
        }
        count(self.0.write().entry(name.into()).or_default());
    }

    /// Reads the statistics of every top node, in the order of their names.
    pub fn read<R>(&self, read: impl Fn(&T) -> R) -> Vec<(Box<str>, R)> {
        self.0.read().iter().map(|(name, figures)| (name.clone(), read(figures))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::stats::Counter;

    #[test]
    fn paths_are_counted_per_top_level_node_up_to_a_limit() {
        let counts: Namespaces<Counter> = Namespaces::default();
        let count = |path: &str| counts.count(path, |counter| counter.add(1));
        let long = format!("/{}", "a".repeat(NAME_BYTES_MAX + 1));
        for path in ["/a", "/a/b/c", "/b", "/", &long] {
            count(path);
        }
        let counted = counts.read(Counter::get).into_iter().map(|(name, count)| (name.into_string(), count));
        assert_eq!(counted.collect::<Vec<_>>(), [("a".to_owned(), 2), ("b".to_owned(), 1)]);
        (0..2_000).for_each(|n| count(&format!("/{n}")));
        assert_eq!(counts.read(Counter::get).len(), NAMESPACES_MAX);
    }
}
