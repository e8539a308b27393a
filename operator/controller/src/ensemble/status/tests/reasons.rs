//! Generates the tables of docs/reference/conditions.md from comments, and checks that they explain every reason that
//! the operator writes to a ZkEnsemble, and no other.
//!
//! A reason is explained by the doc comment of its variant of `zke_plan::Reason`. Any other reason has a comment beside
//! its name that begins with "Reason `Name`: ". Links in these comments begin with `docs/`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::tests::docs::expect_table;

const PAGE: &str = "conditions.md";
const PLAN: &str = "operator/plan/src/reason.rs";
/// These files have functions that return reasons. All other reasons are in the code that creates a condition.
const NAMED_ELSEWHERE: [&str; 3] =
    [PLAN, "operator/controller/src/ensemble/status/follow.rs", "operator/controller/src/error.rs"];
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

/// Returns the code of all files that create conditions or name their reasons.
fn code_with_reasons() -> String {
    let mut files = Vec::new();
    sources(&checkout().join("operator/controller/src"), &mut files);
    let makes_conditions = |code: &String| {
        code.contains("condition::{self, condition}") || code.contains("condition::condition(")
    };
    let found = files.iter().map(|path| code(path)).filter(makes_conditions);
    found.chain(NAMED_ELSEWHERE.iter().map(|path| code(&checkout().join(path)))).collect()
}

/// Returns the CamelCase words in string literals.
fn written(code: &str) -> BTreeSet<&str> {
    let is_reason = |word: &&str| {
        word.starts_with(|first: char| first.is_ascii_uppercase())
            && word.chars().all(|letter| letter.is_ascii_alphabetic())
            && !OTHER_WORDS.contains(word)
    };
    code.split('"').filter(is_reason).collect()
}

/// Returns each comment as one line with the links of the page, and the line of code after it.
fn comments(code: &str) -> Vec<(String, &str)> {
    let (mut found, mut comment) = (Vec::new(), Vec::new());
    for line in code.lines().map(str::trim) {
        if line.starts_with("//") {
            comment.push(line.trim_start_matches('/').trim());
        } else if !comment.is_empty() {
            found.push((comment.join(" ").replace("](docs/", "](../"), line));
            comment.clear();
        }
    }
    found
}

/// Returns the names of reasons, separated by "`, `", and their explanation.
fn explained(all: &str, written: &BTreeSet<&str>) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (comment, line) in comments(&code(&checkout().join(PLAN))) {
        let variant = line.split([' ', '(', ',']).next().filter(|name| written.contains(name));
        found.extend(variant.map(|name| (name.to_owned(), comment)));
    }
    for (comment, _) in comments(all) {
        let marked = comment.split("Reason `").skip(1).filter_map(|rest| rest.split_once("`: "));
        found.extend(marked.map(|(names, text)| (names.to_owned(), text.trim_end().to_owned())));
    }
    found.sort_by_key(|(names, _)| names.to_lowercase());
    found
}

#[test]
fn docs_have_the_conditions_and_explain_each_reason_once() {
    let types = code(&checkout().join("operator/api/src/condition.rs"));
    let rows = comments(&types).into_iter().filter_map(|(text, line)| {
        let name = line.strip_prefix("pub const ")?.split('"').nth(1)?;
        (!text.starts_with("On a ")).then(|| format!("| `{name}` | {text} |"))
    });
    expect_table(PAGE, "| condition | meaning when it is true |", &Vec::from_iter(rows));

    let all = code_with_reasons();
    let written = written(&all);
    let explained = explained(&all, &written);
    let names: Vec<_> = explained.iter().flat_map(|(names, _)| names.split("`, `")).collect();
    let known = BTreeSet::from_iter(names.iter().copied());
    let missing: Vec<_> = written.difference(&known).collect();
    assert!(missing.is_empty(), "add a comment \"Reason `Name`: …\" beside each of {missing:?}");
    let gone: Vec<_> = known.difference(&written).collect();
    assert!(gone.is_empty(), "comments explain {gone:?}, which nothing in the code writes");
    assert_eq!(known.len(), names.len(), "a reason has two explanations");
    let rows = explained.iter().map(|(names, text)| format!("| `{names}` | {text} |"));
    expect_table(PAGE, "| reason | meaning |", &Vec::from_iter(rows));
}
