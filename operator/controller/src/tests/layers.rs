//! Checks that imports point one way. Tests and comments may name any module.

use std::fs;
use std::path::Path;

/// The modules of the crate. Each may import only those of earlier entries, so the reconcilers cannot import each other.
const CRATE: &[&str] = &[
    "error text",
    "kubernetes",
    "runtime model",
    "certificates",
    "access",
    "pod",
    "job",
    "ensemble backup schedule recovery restore user pravega",
    "args",
    "run",
    "main",
];
/// The modules of `ensemble`, with the same rule.
const ENSEMBLE: &[&str] = &[
    "admin claims",
    "restore",
    "observe",
    "earlier_releases",
    "plan",
    "build",
    "act",
    "status",
    "reconcile",
];

#[test]
fn folders_import_only_earlier_layers() {
    let mut faults = Vec::new();
    check_folder(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "crate", &mut faults);
    assert!(faults.is_empty(), "move the shared code to an earlier layer: {faults:#?}");
}

fn check_folder(folder: &Path, parent: &str, faults: &mut Vec<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let module = format!("{parent}::{}", path.file_stem().unwrap().display());
        if module.ends_with("::tests") {
            continue;
        }
        if path.is_dir() {
            check_folder(&path, &module, faults);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let used = paths(&fs::read_to_string(path).unwrap(), &module);
            let refused = used.iter().filter(|used| !may_import(&module, used));
            faults.extend(refused.map(|used| format!("{module} imports {used}")));
        }
    }
}

fn may_import(module: &str, used: &str) -> bool {
    [("crate::", CRATE), ("crate::ensemble::", ENSEMBLE)].into_iter().all(|(parent, layers)| {
        let children = [module, used].map(|path| path.strip_prefix(parent)?.split("::").next());
        let [Some(from), Some(to)] = children else { return true };
        let layer = |name: &str| {
            let found = layers.iter().position(|layer| layer.split(' ').any(|known| known == name));
            found.unwrap_or_else(|| panic!("{module} imports {used}: add {name} to a layer"))
        };
        from == to || layer(to) < layer(from)
    })
}

/// Returns the paths in the code of a module, with `{…}` expanded and `super` resolved.
fn paths(source: &str, module: &str) -> Vec<String> {
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    let code = lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"_:".contains(letter);
    let (mut found, mut groups) = (Vec::new(), Vec::new());
    for piece in code.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        if piece.ends_with("::{") {
            groups.push(word);
        } else if !word.is_empty() && word != "self" {
            found.push(resolve(&(groups.concat() + word), module));
        }
        if piece.ends_with('}') {
            groups.pop();
        }
    }
    found
}

fn resolve(path: &str, module: &str) -> String {
    match path.matches("super::").count() {
        0 => path.to_owned(),
        levels => {
            let ancestor = module.rsplitn(levels + 1, "::").last().unwrap();
            format!("{ancestor}::{}", path.trim_start_matches("super::"))
        }
    }
}
