//! Generates the paths of a program.

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::{Generator, Theme};

/// Node names. There are only a few, so that clients affect each other.
const NAMES: [&str; 5] = ["a", "a", "b", "b", "c"];

/// Suffixes after the root that are invalid paths, or only look invalid. There are no characters
/// beyond the basic plane, because they have two encodings.
const ODD: [&str; 25] = [
    "/",
    "/a/",
    "//",
    "//a",
    "/a//b",
    "/.",
    "/..",
    "/./a",
    "/a/../b",
    "/.a",
    "/...",
    "/a b",
    "/\0",
    "/\u{1}",
    "/\u{1f}",
    "/\u{7f}",
    "/\u{9f}",
    "/\u{a0}",
    "/\u{d7ff}",
    "/\u{e000}",
    "/\u{f8ff}",
    "/\u{f900}",
    "/\u{ffef}",
    "/\u{fff0}",
    "/ü/日本",
];

/// Paths outside of the program's root that do not exist.
const ELSEWHERE: [&str; 4] = ["x", "a/b", "/zookeeper/quota/x/y", "/no/such/node"];

/// Nodes that always exist. Programs only try to create and delete them, which fails, because all
/// programs share their content.
const UNDELETABLE: [&str; 5] = ["", "/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"];

impl Generator<'_> {
    /// The path of any node that may be read or changed.
    pub fn path(&mut self) -> String {
        let root = self.root;
        match self.random.random_range(0..40) {
            0..2 => root.to_owned(),
            2..4 => format!("{}/s{:010}", self.ordinary(), self.random.random_range(0..4)),
            4 => format!("{root}/s{:010}", self.random.random_range(0..4)),
            5 => format!("{root}{}", ODD.choose(&mut self.random).unwrap_or(&"")),
            6 if self.random.random_ratio(1, 3) => {
                (*ELSEWHERE.choose(&mut self.random).unwrap_or(&"x")).to_owned()
            }
            _ => self.ordinary(),
        }
    }

    /// The path of a node to create or delete.
    pub fn target(&mut self) -> String {
        match self.random.random_range(0..60) {
            0 => (*UNDELETABLE.choose(&mut self.random).unwrap_or(&"/")).to_owned(),
            1..7 => format!("{}/s", self.ordinary()),
            _ => self.path(),
        }
    }

    pub fn ordinary(&mut self) -> String {
        let mut path = self.root.to_owned();
        let depth = *[1, 1, 1, 1, 2, 2, 2, 3].choose(&mut self.random).unwrap_or(&1);
        for _ in 0..depth {
            path.push('/');
            path.push_str(NAMES.choose(&mut self.random).unwrap_or(&"a"));
        }
        path
    }

    /// A quota path for reads, or `path`. If an invalid quota is written there, ZooKeeper's process
    /// ends at the next change.
    pub fn quota_or(&mut self, path: String) -> String {
        if self.theme != Theme::Quota || self.random.random_ratio(1, 2) {
            return path;
        }
        let node = *["", "/zookeeper_stats", "/zookeeper_stats", "/zookeeper_limits"]
            .choose(&mut self.random)
            .unwrap_or(&"");
        format!("/zookeeper/quota{}{node}", self.root)
    }
}
