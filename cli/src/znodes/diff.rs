//! `diff`: compares a backup with the live tree. It fails if an ACL hides a live node, so that no such node is reported
//! as missing. Like the restore of a subtree, it leaves out ephemeral nodes and `/zookeeper`.

use std::collections::BTreeMap;

use anyhow::Result;
use bytes::Bytes;
use clap::{ArgGroup, Args};
use serde::Serialize;
use zke_wire::{Acl, Stat};

use super::document::{Node, acl_text, is_masked, is_shown_as};
use super::saved::{Part, SavedTree};
use super::source::Source;
use super::walk::{Walk, read_each, tree_order};
use super::{SYSTEM, below, in_session, path};
use crate::exit::Exit;
use crate::output::{self, BAD, DOUBTFUL, Format, GOOD, PLAIN, counted, paint};
use crate::reach::Target;
use crate::reach::session::Session;

/// The number of bytes of data that fit on one line of a terminal.
const SHOWN_BYTES: usize = 60;

#[derive(Args)]
#[command(group = ArgGroup::new("past").args(["backup", "at"]).required(true).multiple(true))]
pub struct Diff {
    /// The root of the subtree
    #[arg(default_value = "/", value_parser = path)]
    path: String,
    #[command(flatten)]
    source: Source,
}

struct Content {
    data: Option<Bytes>,
    acl: Vec<Acl>,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Change {
    Missing,
    Added,
    Changed,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Difference {
    path: String,
    change: Change,
    data_changed: bool,
    acl_changed: bool,
    backup: Option<Node>,
    live: Option<Node>,
    /// The lines of text after the path.
    #[serde(skip)]
    details: Vec<String>,
}

impl Diff {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let part = Part { root: &self.path, depth_max: usize::MAX, has_data: true };
        let tree = self.source.saved(target.place, &self.path, SavedTree::of(part)).await?;
        let tree = tree.expect("one of the two options is required");
        let nodes = tree.into_nodes().filter(|node| self.compares(&node.path, Some(node.stat)));
        let saved =
            nodes.map(|node| (node.path, Content { data: node.data, acl: node.acl.to_vec() })).collect();
        let mut differences = in_session(target, async |session| self.compare(session, saved).await).await?;
        differences.sort_unstable_by(|one, other| tree_order(&one.path, &other.path));
        format.print(&differences, || {
            let [missing, added, changed] = [Change::Missing, Change::Added, Change::Changed]
                .map(|change| differences.iter().filter(|one| one.change == change).count());
            let lines: String = differences.iter().map(Difference::text).collect();
            format!("{lines}{} missing, {added} added, {changed} changed\n", counted(missing, "znode"))
        })
    }

    async fn compare(
        &self,
        session: &mut Session,
        mut saved: BTreeMap<String, Content>,
    ) -> Result<Vec<Difference>> {
        let (mut walk, mut differences, mut masked) = (Walk::without_system(&self.path), Vec::new(), 0);
        while let Some(mut found) = match walk.next(session).await {
            Err(error) if Exit::of(&error) == Exit::NotFound && !saved.is_empty() => None,
            found => found?,
        } {
            found.retain(|node| self.compares(&node.path, node.stat));
            read_each(session, &found, |path, data, acl| {
                let backup = saved.remove(&path);
                masked += usize::from(backup.is_some() && acl.iter().any(is_masked));
                differences.extend(Difference::between(path, backup, Some(Content { data, acl })));
                Ok(())
            })
            .await?;
        }
        drop(walk);
        if masked > 0 {
            output::note(&format!(
                "warning: the password digests in {} were not compared: this needs the right a",
                counted(masked, "ACL")
            ));
        }
        differences
            .extend(saved.into_iter().filter_map(|(path, node)| Difference::between(path, Some(node), None)));
        Ok(differences)
    }

    fn compares(&self, path: &str, stat: Option<Stat>) -> bool {
        stat.is_none_or(|stat| stat.ephemeral_owner == 0)
            && (self.path != "/" || below(SYSTEM, path).is_none())
    }
}

impl Difference {
    fn between(path: String, backup: Option<Content>, live: Option<Content>) -> Option<Self> {
        let both = backup.as_ref().zip(live.as_ref());
        let data = both.filter(|(old, new)| old.data != new.data);
        let acl = both.filter(|(old, new)| !is_shown_as(&old.acl, &new.acl));
        let change = match (&backup, &live) {
            (_, None) => Change::Missing,
            (None, _) => Change::Added,
            _ => data.or(acl).map(|_| Change::Changed)?,
        };
        let entries = |content: &Content| content.acl.iter().map(acl_text).collect::<Vec<_>>();
        let mut details = Vec::new();
        if let Some((old, new)) = data {
            let [old, new] = excerpts([old.data.as_deref(), new.data.as_deref()]);
            details.extend([format!("- data: {old}"), format!("+ data: {new}")]);
        }
        if let Some((old, new)) = acl {
            let [old, new] = [old, new].map(|content| entries(content).join(","));
            details.extend([format!("- acl: {old}"), format!("+ acl: {new}")]);
        }
        let node = |content: &Content| {
            let mut node = Node::new(path.clone(), content.data.clone());
            node.set_acl(entries(content));
            node
        };
        let (backup, live) = (backup.as_ref().map(node), live.as_ref().map(node));
        Some(Self {
            path,
            change,
            data_changed: data.is_some(),
            acl_changed: acl.is_some(),
            backup,
            live,
            details,
        })
    }

    fn text(&self) -> String {
        let (style, word) = match self.change {
            Change::Missing => (BAD, "missing"),
            Change::Added => (GOOD, "added"),
            Change::Changed => (DOUBTFUL, "changed"),
        };
        let details: String = self.details.iter().map(|line| format!("  {}\n", paint(PLAIN, line))).collect();
        format!("{}\n{details}", paint(style, &format!("{word:8} {}", self.path)))
    }
}

/// Returns the parts of two values around their first difference.
fn excerpts(values: [Option<&[u8]>; 2]) -> [String; 2] {
    let [old, new] = values.map(Option::unwrap_or_default);
    let common = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let start =
        if old.len().max(new.len()) > SHOWN_BYTES { common.saturating_sub(SHOWN_BYTES / 2) } else { 0 };
    values.map(|value| {
        let Some(bytes) = value else { return "(none)".to_owned() };
        let end = bytes.len().min(start + SHOWN_BYTES);
        let shown = match str::from_utf8(bytes) {
            Ok(text) => text[text.floor_char_boundary(start)..text.floor_char_boundary(end)].to_owned(),
            Err(_) => bytes[start..end].escape_ascii().to_string(),
        };
        let [before, after] = [start > 0, end < bytes.len()].map(|is_cut| if is_cut { "…" } else { "" });
        format!("{before}{shown}{after}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_data_is_shown_around_its_first_difference() {
        let [old, new] = ["a1", "a2"].map(|middle| format!("{0}{middle}{0}", "é".repeat(100)));
        let expected = ["a1", "a2"].map(|middle| format!("…{}{middle}{}…", "é".repeat(15), "é".repeat(14)));
        assert_eq!(excerpts([Some(old.as_bytes()), Some(new.as_bytes())]), expected);
        assert_eq!(excerpts([None, Some(b"a\xff")]), ["(none)", "a\\xff"]);
    }
}
