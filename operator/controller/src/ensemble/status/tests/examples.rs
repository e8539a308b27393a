//! People copy the examples and the manifests of the manual, so a rebuild from them must get all that the backups have.

use std::fs;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde::de::DeserializeOwned;
use zke_api::{ZkBackupSchedule, ZkEnsemble, ZkEnsembleStatus};

use crate::ensemble::status::rebuild_risk;
use crate::model::ensemble::Ensemble;
use crate::tests::from_yaml;

/// Returns the texts that are applied together: each page, and the manifests of each folder.
fn sources(path: &Path, found: &mut Vec<(PathBuf, String)>) {
    let mut manifests = String::new();
    for entry in fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()) {
        match entry.extension().and_then(|extension| extension.to_str()) {
            Some("md") => found.push((entry.clone(), fs::read_to_string(&entry).unwrap())),
            Some("yaml") => manifests += &format!("{}\n---\n", fs::read_to_string(&entry).unwrap()),
            _ if entry.is_dir() && !entry.ends_with("target") && !entry.ends_with("templates") => {
                sources(&entry, found)
            }
            _ => {}
        }
    }
    found.push((path.to_owned(), manifests));
}

/// Finds the objects of one kind in YAML files, in blocks of YAML, and in the here-documents of commands.
fn objects<T: DeserializeOwned>(text: &str, kind: &str) -> Vec<T> {
    let head = format!("apiVersion: zkensemble.dev/v1alpha1\nkind: {kind}\n");
    let parse = |rest: &str| {
        let lines = rest.lines().take_while(|line| !["---", "EOF", "```"].contains(line));
        let manifest = format!("{head}{}", Vec::from_iter(lines).join("\n"));
        from_yaml(&manifest).unwrap_or_else(|error| panic!("{error}: {manifest}"))
    };
    text.split(&head).skip(1).map(parse).collect()
}

#[test]
fn no_example_and_no_manifest_of_the_manual_puts_a_rebuild_at_risk() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut found = vec![(root.join("README.md"), fs::read_to_string(root.join("README.md")).unwrap())];
    ["examples", "docs", "charts"].iter().for_each(|folder| sources(&root.join(folder), &mut found));
    let mut rebuilt = 0;
    for (path, text) in found {
        for ensemble in objects::<ZkEnsemble>(&text, "ZkEnsemble").into_iter().map(Ensemble::resolve) {
            let mut schedules = objects::<ZkBackupSchedule>(&text, "ZkBackupSchedule");
            schedules.retain(|schedule| schedule.spec.ensemble_ref.name == ensemble.names.name);
            let mut status = ZkEnsembleStatus::default();
            rebuild_risk::report(&mut status, &ensemble, &schedules, Timestamp::UNIX_EPOCH);
            assert!(status.conditions.is_empty(), "{}: {:?}", path.display(), status.conditions);
            rebuilt += usize::from(ensemble.latest().is_some() && !schedules.is_empty());
        }
        let starts_empty = text.lines().any(|line| line.trim_start().starts_with("ifNone: StartEmpty"));
        assert!(
            !starts_empty || text.contains("change it to Fail"),
            "{} always starts empty",
            path.display()
        );
    }
    assert!(rebuilt >= 3, "only {rebuilt} ensembles start from the backups of their schedule");
}
