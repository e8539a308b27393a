//! Refuses to start with an empty tree on a pod's volume that holds the data of another kind of installation.
//!
//! Bitnami's chart, the operator and the chart without the operator give their claims the same names. Each keeps its
//! data in another place on the volume.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::old_data::{self, IDENTITY, OldData};

/// The folder on the volume in which a server of the chart has its data. The operator uses the root.
const CHART_FOLDER: &str = "zkd";
/// The `dataDir` of Bitnami's chart on the volume.
const BITNAMI_FOLDER: &str = "data";

/// Returns where the volume of a server of the chart can have the `dataDir` of ZooKeeper, the usual place first.
pub(super) fn zookeeper_dirs(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    data_dir.parent().into_iter().flat_map(|volume| [volume.join(BITNAMI_FOLDER), volume.to_owned()])
}

/// Checks the volume of a server that the chart runs without the operator.
pub(crate) fn refuse_in_chart(data_dir: &Path, replaces_zookeeper: bool) -> Result<()> {
    let Some(volume) = data_dir.parent().filter(|_| !data_dir.join(IDENTITY).exists()) else { return Ok(()) };
    if volume.join(IDENTITY).exists() {
        bail!(
            "{} has the data of a member under the operator: remove ensemble.dropIn, or set ensemble.useOperator back to true. To run without \
             the operator, restore a backup to new claims: see docs/tasks/chart-operations.md",
            volume.display()
        );
    }
    for source in zookeeper_dirs(data_dir).filter(|_| !replaces_zookeeper) {
        match old_data::refuse_zookeeper(&source, &source) {
            Err(OldData::Found { file, .. }) => bail!(
                "{} is data of Apache ZooKeeper. To continue with it, set ensemble.dropIn, which sets \
                 zke.replaceZooKeeper: see docs/tasks/swap.md. To begin with an empty tree, delete all claims",
                file.display()
            ),
            other => other?,
        }
    }
    Ok(())
}

/// Checks the volume of a member under the operator.
pub(crate) fn refuse_under_operator(volume: &Path) -> Result<()> {
    let folder = volume.join(CHART_FOLDER);
    if !volume.join(IDENTITY).exists() && folder.join(IDENTITY).exists() {
        bail!(
            "{} has the data of a server without the operator: set ensemble.dropIn back to true, or ensemble.useOperator back to false. To move to \
             the operator, restore a backup to new claims: see docs/tasks/chart-operations.md",
            folder.display()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_mode_accepts_only_an_empty_volume_or_one_with_its_own_data() {
        let (bitnami, operator, chart) = ("data/version-2/snapshot.0", "identity", "zkd/identity");
        for (files, in_chart, under_operator) in [
            (&["lost+found/x"][..], None, None),
            (&[bitnami], Some("ensemble.dropIn"), None),
            (&["version-2/log.1"], Some("zke.replaceZooKeeper"), None),
            (&[operator], Some("useOperator back to true"), None),
            (&[chart], None, Some("useOperator back to false")),
            (&[bitnami, chart], None, Some("useOperator back to false")),
        ] {
            let volume = tempfile::tempdir().unwrap();
            for file in files.iter().map(|file| volume.path().join(file)) {
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "x").unwrap();
            }
            let checks =
                [refuse_in_chart(&volume.path().join("zkd"), false), refuse_under_operator(volume.path())];
            for (check, expected) in checks.into_iter().zip([in_chart, under_operator]) {
                let error = check.err().map(|error| error.to_string());
                assert_eq!(error.is_some(), expected.is_some(), "{files:?}: {error:?}");
                assert!(error.zip(expected).is_none_or(|(error, text)| error.contains(text)), "{files:?}");
            }
        }
    }
}
