//! Finds the imports between the children of one module, the parent: in `use` items, and in paths within the code.
//!
//! A call of a method has no path, so it is not found.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::tokens::{self, after_item, is_of_word};

/// The beginnings of the attributes that keep an item out of the programs.
const TEST_ATTRIBUTES: [&str; 3] = ["#[cfg(test)]", "#[cfg(all(test,", "#[cfg(any(test,fuzzing))]"];

pub struct Imports {
    pub children: BTreeSet<String>,
    pub all: BTreeSet<Import>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Import {
    /// The path of the importing module, without the parent.
    pub module: String,
    /// The child that contains that module.
    pub from: String,
    /// Another child, or an item that the parent itself defines.
    pub to: String,
}

impl Imports {
    /// Reads a parent and the modules below it. `file` is the root of a crate, or a top-level module.
    pub fn read(file: &Path) -> Imports {
        let name = file.file_stem().and_then(|stem| stem.to_str()).expect("the rules name files");
        let parent =
            if matches!(name, "lib" | "main") { "crate".to_owned() } else { format!("crate::{name}") };
        let mut scan = Scan { src: &file.with_file_name(""), modules: BTreeSet::new(), paths: Vec::new() };
        scan.read_file(file, &parent);

        let prefix = format!("{parent}::");
        let child = |path: &str| Some(path.strip_prefix(&prefix)?.split("::").next()?.to_owned());
        let children: BTreeSet<_> = scan.modules.iter().filter_map(|module| child(module)).collect();
        let of_parent = scan.paths.iter().filter(|found| found.module == parent);
        let exports: BTreeMap<_, _> =
            of_parent.filter_map(|found| Some((found.name.as_ref()?, child(&scan.resolve(found))))).collect();
        let import = |found: &FoundPath| {
            let (from, name) = (child(&found.module)?, child(&scan.resolve(found))?);
            let export = exports.get(&name).filter(|_| !children.contains(&name));
            let to = export.map_or(Some(name), Clone::clone)?;
            (from != to).then(|| Import { module: found.module[prefix.len()..].to_owned(), from, to })
        };
        Imports { all: scan.paths.iter().filter_map(import).collect(), children }
    }
}

struct FoundPath {
    module: String,
    segments: Vec<String>,
    /// The name that a `use` item gives to the path.
    name: Option<String>,
}

struct Scan<'a> {
    src: &'a Path,
    modules: BTreeSet<String>,
    paths: Vec<FoundPath>,
}

impl Scan<'_> {
    fn read_file(&mut self, file: &Path, module: &str) {
        let source = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        self.read_code(&tokens::split(&source), module);
    }

    fn read_code<'a>(&mut self, mut code: &'a [&'a str], module: &str) {
        self.modules.insert(module.to_owned());
        loop {
            code = match code {
                [] => return,
                ["#", ..] if is_test_item(code) => after_item(code),
                ["mod", name, ";", rest @ ..] => {
                    let inner = format!("{module}::{name}");
                    let file = inner.trim_start_matches("crate::").replace("::", "/") + ".rs";
                    self.read_file(&self.src.join(file), &inner);
                    rest
                }
                ["mod", name, "{", ..] => {
                    let rest = after_item(code);
                    self.read_code(&code[3..code.len() - rest.len()], &format!("{module}::{name}"));
                    rest
                }
                ["use", rest @ ..] => self.read_use(rest, module, Vec::new()),
                ["crate" | "super", "::", ..] => {
                    let (segments, rest) = split_path(code);
                    self.paths.push(FoundPath { module: module.to_owned(), segments, name: None });
                    rest
                }
                [_, rest @ ..] => rest,
            };
        }
    }

    /// Reads one path or group of a `use` item, which continues `segments`. Returns the tokens after it.
    fn read_use<'a>(
        &mut self,
        code: &'a [&'a str],
        module: &str,
        mut segments: Vec<String>,
    ) -> &'a [&'a str] {
        let (more, mut rest) = split_path(code);
        if more != ["self"] || segments.is_empty() {
            segments.extend(more);
        }
        let name = match rest {
            ["{", ..] => {
                while !matches!(rest, ["}", ..] | [_, "}", ..]) {
                    rest = self.read_use(&rest[1..], module, segments.clone());
                }
                return &rest[if rest[0] == "}" { 1 } else { 2 }..];
            }
            ["as", name, after @ ..] => {
                rest = after;
                Some((*name).to_owned())
            }
            _ => segments.last().cloned(),
        };
        self.paths.push(FoundPath { module: module.to_owned(), segments, name });
        rest
    }

    /// Returns the absolute form of a path.
    fn resolve(&self, FoundPath { module, segments, .. }: &FoundPath) -> String {
        let is_relative = segments.first().is_some_and(|first| {
            first == "self" || first == "super" || self.modules.contains(&format!("{module}::{first}"))
        });
        let mut path = if is_relative { module.split("::").collect() } else { Vec::new() };
        for segment in segments {
            match segment.as_str() {
                "self" => {}
                "super" => drop(path.pop()),
                name => path.push(name),
            }
        }
        path.join("::")
    }
}

/// Returns the segments of the path at the start, and the tokens after it.
fn split_path<'a>(mut code: &'a [&'a str]) -> (Vec<String>, &'a [&'a str]) {
    let mut segments = Vec::new();
    while let [word, rest @ ..] = code
        && (word.starts_with(is_of_word) || *word == "*")
    {
        segments.push((*word).to_owned());
        let ["::", rest @ ..] = rest else { return (segments, rest) };
        code = rest;
    }
    (segments, code)
}

/// Whether an item for tests begins here. A field or a statement with such an attribute counts as ordinary code.
fn is_test_item(code: &[&str]) -> bool {
    let (attribute, rest) =
        code.split_at(code.iter().position(|token| *token == "]").map_or(0, |end| end + 1));
    let mut head = rest.iter().take_while(|token| !matches!(**token, "{" | "}" | ";" | ":" | ","));
    TEST_ATTRIBUTES.iter().any(|start| attribute.concat().starts_with(start))
        && head.any(|token| matches!(*token, "mod" | "use" | "fn" | "impl"))
}
