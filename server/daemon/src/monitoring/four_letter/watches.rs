//! `wchs`, `wchc` and `wchp`: the watches on this server.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use crate::monitoring::view::lists::{Listing, WatchSummary};

const WRITTEN: &str = "writing to a string cannot fail";

pub fn wchs(sum: WatchSummary) -> String {
    let WatchSummary { connections, paths, watches } = sum;
    format!("{connections} connections watching {paths} paths\nTotal watches:{watches}\n")
}

pub fn wchc(listed: &Listing<BTreeMap<i64, Vec<Arc<str>>>>) -> String {
    let mut text = String::new();
    for (session, paths) in &listed.entries {
        writeln!(text, "0x{session:x}").expect(WRITTEN);
        paths.iter().for_each(|path| writeln!(text, "\t{path}").expect(WRITTEN));
    }
    end(text, listed.cut())
}

pub fn wchp(listed: &Listing<BTreeMap<Arc<str>, Vec<i64>>>) -> String {
    let mut text = String::new();
    for (path, sessions) in &listed.entries {
        writeln!(text, "{path}").expect(WRITTEN);
        sessions.iter().for_each(|session| writeln!(text, "\t0x{session:x}").expect(WRITTEN));
    }
    end(text, listed.cut())
}

/// Ends a list with the truncation note, if any, and with an empty line as ZooKeeper does.
fn end(mut text: String, cut: Option<String>) -> String {
    if let Some(cut) = cut {
        text.push_str(&cut);
        text.push('\n');
    }
    text.push('\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_as_in_java() {
        let paths: Vec<Arc<str>> = vec!["/a".into(), "/nope".into()];
        let by_session = Listing {
            entries: BTreeMap::from([(0x3_0000, paths.clone()), (0x4_0000, paths[..1].to_vec())]),
            taken: 3,
            total: 3,
        };
        assert_eq!(wchc(&by_session), "0x30000\n\t/a\n\t/nope\n0x40000\n\t/a\n\n");
        let entries = BTreeMap::from([(paths[0].clone(), vec![0x3_0000, 0x4_0000])]);
        let by_path = Listing { entries, taken: 2, total: 2 };
        assert_eq!(wchp(&by_path), "/a\n\t0x30000\n\t0x40000\n\n");
        let none: Listing<BTreeMap<i64, Vec<Arc<str>>>> =
            Listing { entries: BTreeMap::new(), taken: 0, total: 0 };
        assert_eq!(wchc(&none), "\n");
        let sum = WatchSummary { connections: 1, paths: 2, watches: 2 };
        assert_eq!(wchs(sum), "1 connections watching 2 paths\nTotal watches:2\n");
    }

    #[test]
    fn a_truncated_list_is_marked_as_truncated() {
        let cut: Listing<BTreeMap<i64, Vec<Arc<str>>>> =
            Listing { entries: BTreeMap::new(), taken: 7, total: 8 };
        assert_eq!(wchc(&cut), "cut: the first 7 of 8\n\n");
    }
}
