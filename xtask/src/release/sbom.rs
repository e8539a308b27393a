//! The software bill of materials (SBOM) of a program, in the format CycloneDX 1.5: the crates that are linked into it.
//!
//! The source is `cargo tree`, which selects features as the build does. `cargo metadata` would also list crates that
//! only the features of tests need.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use zke_kit::build::cargo;
use zke_kit::checkout::Checkout;

use super::{PROGRAMS, VERSION};

/// Time limit for `cargo tree`, which may have to download the crates, or wait for another Cargo that does.
const LIMIT: Duration = Duration::from_secs(900);

/// The crates of all programs, by `NAME@VERSION`.
pub struct Libraries(BTreeMap<String, Crate>);

struct Crate {
    component: Value,
    needs: BTreeSet<String>,
}

impl Libraries {
    pub fn list(checkout: &Checkout, target: &str, features: &[&str]) -> Result<Self> {
        let tree = cargo(checkout)
            .args([
                "tree",
                "--locked",
                "--edges=normal,no-proc-macro",
                "--prefix=depth",
                "--format=|{p}|{l}|",
            ])
            .args(["--target", target])
            .args(features)
            .args(PROGRAMS.iter().flat_map(|program| ["--package", program]));
        Self::parse(&tree.within(LIMIT).output()?).context("parse the output of `cargo tree`")
    }

    /// Reads lines such as `1|bytes v1.2.3|MIT|`. A crate of this repository has its path after the version.
    fn parse(tree: &str) -> Option<Self> {
        let (mut crates, mut parents) = (BTreeMap::<String, Crate>::new(), Vec::new());
        for line in tree.lines().filter(|line| !line.is_empty()) {
            let mut fields = line.split('|');
            parents.truncate(fields.next()?.parse().ok()?);
            let mut words = fields.next()?.split(' ');
            let (name, version) = (words.next()?, words.next()?.strip_prefix('v')?);
            let id = format!("{name}@{version}");
            let mut component = json!({"type": "library", "bom-ref": id, "name": name, "version": version});
            // The names of our own crates may belong to unrelated crates on crates.io.
            let registry = if words.next().is_none() { "cargo" } else { "generic" };
            component["purl"] = json!(format!("pkg:{registry}/{}", id.replace('+', "%2B")));
            if let Some(licence) = fields.next().filter(|licence| !licence.is_empty()) {
                let choices: Vec<_> = licence.split('/').map(str::trim).collect();
                component["licenses"] = json!([{"expression": choices.join(" OR ")}]);
            }
            if let Some(parent) = parents.last() {
                crates.get_mut(parent)?.needs.insert(id.clone());
            }
            crates.entry(id.clone()).or_insert(Crate { component, needs: BTreeSet::new() });
            parents.push(id);
        }
        Some(Self(crates))
    }

    /// Returns the SBOM of one of [`PROGRAMS`]. It has no timestamp, so that the same program gives the same image.
    pub fn sbom(&self, program: &str) -> String {
        let root = format!("{program}@{VERSION}");
        let (mut linked, mut next) = (BTreeSet::new(), vec![&root]);
        while let Some(id) = next.pop() {
            if linked.insert(id) {
                next.extend(&self.0[id].needs);
            }
        }
        let mut subject = self.0[&root].component.clone();
        subject["type"] = json!("application");
        let components = linked.iter().filter(|id| ***id != root).map(|id| &self.0[*id].component);
        let dependencies = linked.iter().map(|id| json!({"ref": id, "dependsOn": self.0[*id].needs}));
        let document = json!({
            "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
            "metadata": {"component": subject},
            "components": components.collect::<Vec<_>>(),
            "dependencies": dependencies.collect::<Vec<_>>(),
        });
        format!("{document:#}\n")
    }
}
