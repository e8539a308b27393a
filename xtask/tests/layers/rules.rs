//! Compares imports with a list of layers.

use std::collections::BTreeSet;

use super::imports::{Import, Imports};

/// The most modules that exceptions may join in a cycle. A reader has to understand all of them together.
const CYCLE_MAX: usize = 3;

pub struct Rules {
    /// The layers, the lowest first. Each has the names of its modules, separated by spaces.
    pub layers: &'static [&'static str],
    /// The allowed imports against the layers, such as `("connection::intake", "hub")`.
    pub exceptions: &'static [(&'static str, &'static str)],
}

impl Rules {
    /// Returns a sentence for each fault.
    pub fn check(&self, imports: &Imports) -> Vec<String> {
        let mut faults = Vec::new();
        let listed: BTreeSet<_> =
            self.layers.iter().flat_map(|layer| layer.split(' ')).map(str::to_owned).collect();
        faults.extend(imports.children.difference(&listed).map(|name| format!("{name} has no layer")));
        faults.extend(listed.difference(&imports.children).map(|name| format!("{name} does not exist")));

        let against = imports.all.iter().filter(|import| !self.allows(import));
        let against: BTreeSet<_> = against.map(|import| (&*import.module, &*import.to)).collect();
        let excepted = self.exceptions.iter().copied().collect();
        faults.extend(against.difference(&excepted).map(|(module, to)| format!("{module} imports {to}")));
        faults.extend(
            excepted.difference(&against).map(|pair| format!("the exception {pair:?} is not needed")),
        );

        let long = cycles(imports).into_iter().filter(|cycle| cycle.len() > CYCLE_MAX);
        faults.extend(long.map(|cycle| format!("{} modules form a cycle: {}", cycle.len(), cycle.join(" "))));
        faults
    }

    /// The parent's own items, and modules without a layer, are above all layers.
    fn allows(&self, Import { from, to, .. }: &Import) -> bool {
        let layer =
            |name| self.layers.iter().take_while(|layer| layer.split(' ').all(|known| known != name)).count();
        layer(to) < layer(from)
    }
}

/// Returns the groups of modules in which each imports all others, directly or not.
fn cycles(imports: &Imports) -> BTreeSet<Vec<&str>> {
    let cycle =
        |name| reached(imports, name).into_iter().filter(move |other| reached(imports, other).contains(name));
    imports.children.iter().map(|name| cycle(name.as_str()).collect()).collect()
}

fn reached<'a>(imports: &'a Imports, start: &'a str) -> BTreeSet<&'a str> {
    let (mut reached, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(name) = pending.pop() {
        if reached.insert(name) {
            pending.extend(imports.all.iter().filter(|import| import.from == name).map(|import| &*import.to));
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const TWO_LAYERS: Rules = Rules { layers: &["low", "high"], exceptions: &[] };

    /// Checks a crate whose module `low` has this code.
    fn faults(rules: &Rules, low: &str) -> Vec<String> {
        let root =
            "mod low; mod high {} pub use high::{A, inner::{self, B as Renamed}}; use std::fs; fn run() {}";
        faults_of(rules, &[("lib.rs", root), ("low.rs", low)])
    }

    fn faults_of(rules: &Rules, files: &[(&str, &str)]) -> Vec<String> {
        let src = tempfile::tempdir().unwrap();
        files.iter().for_each(|(name, code)| fs::write(src.path().join(name), code).unwrap());
        rules.check(&Imports::read(&src.path().join(files[0].0)))
    }

    #[test]
    fn an_import_of_a_later_layer_is_found_in_every_form() {
        for code in [
            "use crate::high;",
            "use super::high::*;",
            "use crate::A;",
            "use crate::inner::B;",
            "use crate::{low::{C as _, D,}, Renamed};",
            "use {std::fs, crate::{high::{self as other}}};",
            "fn f<'a>(_: &'a str) { g('\"', '\\'', \"\\\"//\", r#\"\"\\\"#, crate::A::<u8>::new(), \"\") }",
            "fn f<'a>(_: crate::A, _: &'a str) {}",
            "macro_rules! m { () => { $crate::high::f() } }",
            "#[cfg(test)] mod tests { fn f() {} } type T = super::A;",
            "struct S { #[cfg(test)] a: u8, b: crate::A }",
            "#[cfg(any(test, feature = \"x\"))] use crate::A;",
        ] {
            assert_eq!(faults(&TWO_LAYERS, code), ["low imports high"], "{code}");
        }
        assert_eq!(faults(&TWO_LAYERS, "mod a { use super::super::A; }"), ["low::a imports high"]);
        assert_eq!(faults(&TWO_LAYERS, "use crate::{*, run};"), ["low imports *", "low imports run"]);
    }

    #[test]
    fn tests_comments_and_other_crates_are_not_imports() {
        for code in [
            "// crate::A\n/* crate::A */ const S: &str = \"crate::A\";",
            "#[cfg(test)] mod tests { use crate::A; }",
            "#[cfg(any(test, fuzzing))] pub mod hostile;",
            "use crate::fs; use other::high;",
            "mod a { use super::high; }",
        ] {
            assert_eq!(faults(&TWO_LAYERS, code), [""; 0], "{code}");
        }
    }

    #[test]
    fn modules_of_one_layer_cannot_import_each_other_in_a_folder_either() {
        let code = "mod a { use crate::folder::b; } mod b { use crate::a; }";
        assert_eq!(
            faults_of(&Rules { layers: &["a b"], exceptions: &[] }, &[("folder.rs", code)]),
            ["a imports b"]
        );
    }

    #[test]
    fn the_rules_name_exactly_the_modules_and_exceptions_that_exist() {
        let outdated = Rules { layers: &["low", "old"], exceptions: &[] };
        assert_eq!(faults(&outdated, ""), ["high has no layer", "old does not exist"]);
        let lenient = Rules { exceptions: &[("low", "high")], ..TWO_LAYERS };
        assert_eq!(faults(&lenient, "use crate::A;"), [""; 0]);
        assert_eq!(faults(&lenient, ""), [r#"the exception ("low", "high") is not needed"#]);
    }

    #[test]
    fn an_exception_may_join_three_modules_in_a_cycle_but_not_four() {
        let check = |exceptions: &'static [(&str, &str)]| {
            let uses = [exceptions[0], ("b", "a"), ("c", "b"), ("d", "c")];
            let code = uses.map(|(from, to)| format!("mod {from} {{ use crate::{to}; }}")).concat();
            faults_of(&Rules { layers: &["a", "b", "c", "d"], exceptions }, &[("lib.rs", &code)])
        };
        assert_eq!(check(&[("a", "c")]), [""; 0]);
        assert_eq!(check(&[("a", "d")]), ["4 modules form a cycle: a b c d"]);
    }
}
