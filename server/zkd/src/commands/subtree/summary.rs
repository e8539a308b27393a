//! The part of a report that describes the restore of a subtree.

use serde_json::{Value, json};

/// Maximum number of paths in a report. More would rarely fit into it.
const PATHS_MAX: usize = 100;
/// Maximum size of these paths. It leaves room for the rest of the report.
const PATHS_BYTES_MAX: usize = 3_000;

/// The numbers include earlier attempts with the same token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubtreeSummary {
    pub created: u64,
    pub overwritten: u64,
    pub skipped: u64,
    pub already_done: bool,
    pub dry_run: bool,
    /// The first paths that this attempt has created or overwritten.
    pub paths: Vec<String>,
    /// The number of existing nodes that were skipped although their data or ACL differ, and the first of them.
    pub differing: u64,
    pub differing_paths: Vec<String>,
}

impl SubtreeSummary {
    pub(super) fn add_path(&mut self, path: String) {
        push_if_room(&mut self.paths, path);
    }

    pub(super) fn add_differing(&mut self, path: String) {
        self.differing += 1;
        push_if_room(&mut self.differing_paths, path);
    }

    /// Removes a path from the longer list, to shorten a report.
    pub fn pop_path(&mut self) -> Option<String> {
        if self.differing_paths.len() > self.paths.len() {
            self.differing_paths.pop()
        } else {
            self.paths.pop()
        }
    }

    pub(super) fn message(&self, path: &str) -> String {
        match self.differing {
            0 => self.counts(path),
            differing => format!(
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

    pub fn to_json(&self) -> Value {
        json!({
            "created": self.created,
            "overwritten": self.overwritten,
            "skipped": self.skipped,
            "alreadyDone": self.already_done,
            "dryRun": self.dry_run,
            "paths": self.paths,
            "differing": self.differing,
            "differingPaths": self.differing_paths,
        })
    }
}

fn push_if_room(paths: &mut Vec<String>, path: String) {
    if paths.len() < PATHS_MAX && paths.iter().map(String::len).sum::<usize>() < PATHS_BYTES_MAX {
        paths.push(path);
    }
}
