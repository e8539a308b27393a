//! The part of a report that describes the restore of a subtree.

use serde::{Deserialize, Serialize};

/// Maximum number of paths in a report. More would rarely fit into it.
const PATHS_MAX: usize = 100;
/// Maximum size of these paths. It leaves room for the rest of the report.
const PATHS_BYTES_MAX: usize = 3_000;

/// The numbers include earlier attempts with the same token.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Subtree {
    pub created: u64,
    pub overwritten: u64,
    pub skipped: u64,
    pub already_done: bool,
    pub dry_run: bool,
    /// The first paths that this attempt has created or overwritten.
    pub paths: Vec<String>,
    /// The number of existing nodes that were skipped although their data or ACL differ, and the first of them. Servers of
    /// 0.2.0 do not compare them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub differing: Option<u64>,
    pub differing_paths: Vec<String>,
}

impl Subtree {
    /// The beginning of the line in the log for each of the differing paths. The report has room only for the first ones.
    pub const DIFFERS: &str = "differs: ";

    pub fn add_path(&mut self, path: String) {
        push_if_room(&mut self.paths, path);
    }

    pub fn add_differing(&mut self, path: String) {
        *self.differing.get_or_insert(0) += 1;
        push_if_room(&mut self.differing_paths, path);
    }

    /// Removes a path from the longer list, to shorten a report.
    pub(crate) fn pop_path(&mut self) -> Option<String> {
        if self.differing_paths.len() > self.paths.len() {
            self.differing_paths.pop()
        } else {
            self.paths.pop()
        }
    }

    pub fn message(&self, path: &str) -> String {
        match self.differing {
            None | Some(0) => self.counts(path),
            Some(differing) => format!(
                "{}. The data or the ACL of {differing} skipped nodes differ from the backup: to replace them, use --overwrite with a new token",
                self.counts(path)
            ),
        }
    }

    fn counts(&self, path: &str) -> String {
        let Self { created, overwritten, skipped, .. } = self;
        if self.dry_run && !self.already_done {
            return format!(
                "restoring {path} would create {created} nodes, overwrite {overwritten} and skip {skipped}"
            );
        }
        let before = if self.already_done { "already done: " } else { "" };
        format!(
            "{before}restored {path}: created {created} nodes, overwrote {overwritten} and skipped {skipped}"
        )
    }
}

fn push_if_room(paths: &mut Vec<String>, path: String) {
    if paths.len() < PATHS_MAX && paths.iter().map(String::len).sum::<usize>() < PATHS_BYTES_MAX {
        paths.push(path);
    }
}
