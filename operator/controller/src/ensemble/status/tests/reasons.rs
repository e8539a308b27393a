//! Checks that docs/reference/conditions.md explains every reason that the operator writes to a ZkEnsemble, and no
//! other.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const PAGE: &str = "docs/reference/conditions.md";
const SECTION: &str = "## Reasons";
/// These files have functions that return reasons. All other reasons are in the code that creates a condition.
const NAMED_ELSEWHERE: [&str; 3] = [
    "operator/plan/src/reason.rs",
    "operator/controller/src/ensemble/status/follow.rs",
    "operator/controller/src/error.rs",
];
/// The reasons of ZkBackups and schedules are explained in docs/reference/backups.md, those of ZkRecoveries in
/// docs/tasks/recover.md, those of ZkRestores in docs/reference/restores.md, those of ZkUsers in docs/tasks/users.md,
/// those of ZookeeperClusters in docs/tasks/pravega.md.
const OTHER_KINDS: [&str; 6] = ["backup", "schedule", "recovery", "restore", "user", "pravega"];
/// Words in the same files that are not reasons: phases, and words of Kubernetes.
const OTHER_WORDS: [&str; 9] = [
    "Degraded",
    "NamespaceTerminating",
    "Pending",
    "Running",
    "Stalled",
    "True",
    "Unavailable",
    "Unknown",
    "Unreachable",
];

fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the code of a file without its tests.
fn code(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap();
    text.split("#[cfg(test)]").next().unwrap_or_default().to_owned()
}

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        if name == "tests" || OTHER_KINDS.contains(&name.as_str()) && folder.ends_with("src") {
            continue;
        }
        if path.is_dir() {
            sources(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// Returns the CamelCase words in the string literals of all files that create conditions.
fn written() -> BTreeSet<String> {
    let mut files = Vec::new();
    sources(&checkout().join("operator/controller/src"), &mut files);
    let makes_conditions = |code: &String| {
        code.contains("condition::{self, condition}") || code.contains("condition::condition(")
    };
    let found = files.iter().map(|path| code(path)).filter(makes_conditions);
    let named = NAMED_ELSEWHERE.iter().map(|path| code(&checkout().join(path)));
    let words = found.chain(named).flat_map(|code| code.split('"').map(str::to_owned).collect::<Vec<_>>());
    let is_reason = |word: &String| {
        word.starts_with(|first: char| first.is_ascii_uppercase())
            && word.chars().all(|letter| letter.is_ascii_alphabetic())
            && !OTHER_WORDS.contains(&word.as_str())
    };
    words.filter(is_reason).collect()
}

/// Returns the words in the first column of the section's tables.
fn explained() -> Vec<String> {
    let page = fs::read_to_string(checkout().join(PAGE)).unwrap();
    let section = page.split(SECTION).nth(1).expect("the page has this section");
    let section = section.split("\n## ").next().unwrap_or_default();
    let cells = section.lines().filter_map(|line| line.strip_prefix("| `")?.split(" |").next());
    cells
        .flat_map(|cell| cell.split(['`', ',', ' ']))
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

#[test]
fn each_reason_is_explained_once() {
    let (written, explained) = (written(), explained());
    let known: BTreeSet<String> = explained.iter().cloned().collect();
    assert!(written.len() > 50, "the reasons are not found in the code: {written:?}");
    let missing: Vec<_> = written.difference(&known).collect();
    assert!(missing.is_empty(), "{PAGE}, \"{SECTION}\": add a line for {missing:?}");
    let gone: Vec<_> = known.difference(&written).collect();
    assert!(gone.is_empty(), "{PAGE}, \"{SECTION}\": nothing in the code writes {gone:?}");
    assert_eq!(known.len(), explained.len(), "{PAGE}, \"{SECTION}\": a reason has two lines");
}
