//! The values in the examples and in the manual cause no warning of the chart, except those that a page intends.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value};
use zke_kit::checkout::Checkout;
use zke_kit::document::{blocks, commands};
use zke_kit::program::Program;

use super::{render, warnings};

/// The intended warnings: a file, and the beginning of the text.
const INTENDED: &[(&str, &str)] = &[
    // These describe the logins, the certificates and the names that the reader has asked for.
    ("docs/tasks/subchart.md", "auth: clients without a password are refused"),
    ("charts/zke/README.md", "auth: as with Bitnami's chart, clients without a password can connect"),
    ("charts/zke/README.md", "tls.client: clients must trust ca.crt"),
    ("charts/zke/README.md", "tls.client: the Service has port 3181"),
    ("charts/zke/README.md", "The Service shop-zookeeper-headless works"),
    // The page's own command reads the cluster, so it does not cause this one.
    ("charts/zke/README.md", "auth: generated passwords change with each render"),
];
/// The pages about releases with `dropIn`.
const WITH_DROP_IN: [&str; 3] =
    ["docs/tasks/subchart.md", "docs/tasks/swap.md", "docs/tasks/chart-operations.md"];

/// Returns the flags for each command of a page that runs the chart, and for each block of its values.
fn flags(file: &str, text: &str, known: &Map<String, Value>) -> Vec<Vec<String>> {
    let mut found = Vec::new();
    for command in commands(text).iter().filter(|command| command.contains(" charts/zke ")) {
        let words = Vec::from_iter(command.split_whitespace().map(|word| word.trim_matches('\'').to_owned()));
        found.push(words.windows(2).filter(|pair| pair[0].starts_with("--set")).flatten().cloned().collect());
    }
    let documents = if file.ends_with(".md") { blocks(text, "yaml") } else { vec![text.to_owned()] };
    for document in documents.iter().filter_map(|text| serde_saphyr::from_str::<Value>(text).ok()) {
        // A parent chart has the values below the name of its dependency.
        let Some(values) = document.get("zookeeper").unwrap_or(&document).as_object() else { continue };
        if values.keys().any(|key| known.contains_key(key)) {
            let mut pairs = Vec::new();
            leaves("", values, &mut pairs);
            found.push(pairs);
        }
    }
    found
}

/// Adds a flag for each value. Only `--set` can replace the defaults of [`render`].
fn leaves(parent: &str, values: &Map<String, Value>, flags: &mut Vec<String>) {
    for (key, value) in values {
        let path = format!("{parent}{}", key.replace('.', "\\."));
        match value {
            Value::Object(inner) if !inner.is_empty() => leaves(&format!("{path}."), inner, flags),
            Value::Bool(_) | Value::Number(_) => {
                flags.extend(["--set".to_owned(), format!("{path}={value}")])
            }
            _ => flags.extend(["--set-json".to_owned(), format!("{path}={value}")]),
        }
    }
}

#[test]
#[ignore = "needs Helm: cargo xtask test --only clients"]
fn the_values_of_the_manual_cause_only_the_intended_warnings() -> Result<()> {
    let checkout = Checkout::find()?;
    let known: Map<String, Value> =
        serde_saphyr::from_str(&fs::read_to_string(checkout.path("charts/zke/values.yaml"))?)?;
    let files = Program::new("find")
        .args([
            "README.md",
            "docs",
            "examples",
            "charts/zke/README.md",
            "-name",
            "*.md",
            "-o",
            "-name",
            "*.yaml",
        ])
        .directory(checkout.root())
        .output()?;
    let (mut unused, mut unexpected, mut count) = (BTreeSet::from_iter(INTENDED), Vec::new(), 0);
    for file in files.lines() {
        // The pages' own commands read the cluster, so they cause no warning about limits and the account.
        let mode = format!(
            "resourcesPreset=none,serviceAccount.name=default,ensemble.dropIn={}",
            WITH_DROP_IN.contains(&file)
        );
        for own in flags(file, &fs::read_to_string(checkout.path(file))?, &known) {
            let all = Vec::from_iter(["--set", &mode].into_iter().chain(own.iter().map(String::as_str)));
            for warning in warnings(&render(&all).with_context(|| format!("{file}: {own:?}"))?)? {
                match INTENDED.iter().find(|(page, text)| *page == file && warning.starts_with(text)) {
                    Some(intended) => drop(unused.remove(intended)),
                    None => unexpected.push(format!("{file}: {warning}")),
                }
            }
            count += 1;
        }
    }
    ensure!(unexpected.is_empty() && unused.is_empty(), "{unexpected:#?}, and no longer: {unused:?}");
    ensure!(count >= 10, "only {count} sets of values were found");
    Ok(())
}
