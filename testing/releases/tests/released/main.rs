//! Compares the present server, charts and APIs with the records of each release, and makes those records.
//!
//! The parts that need private types are tested in the modules `released` of zkd, zke and the operator.

mod answers;
mod content;
mod definitions;
mod fixtures;
mod manual;
mod mixed;
mod server;
mod site;

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::json;
use zke_kit::checkout::Checkout;
use zke_kit::progress::Progress;
use zke_releases::{Interface, LATEST, RELEASES, history};

fn present_zkd() -> Result<PathBuf> {
    zke_kit::build::zkd(&Checkout::find()?, &Progress::default())
}

#[test]
#[ignore = "builds a release and writes its records: cargo xtask fixtures COMMIT"]
fn record() -> Result<()> {
    let commit = env::var("ZKE_RELEASE").context("no release is named: run `cargo xtask fixtures COMMIT`")?;
    let release = RELEASES.into_iter().find(|release| commit.starts_with(release.name()));
    let release =
        release.with_context(|| format!("{commit} is not listed in testing/releases/src/lib.rs"))?;
    let zkd = history::programs(release.commit, release.build)?.join("zkd");
    fixtures::record(&zkd, release)?;
    if release == LATEST {
        let definitions = definitions::describe(&history::sources(release.commit)?)?;
        for part in definitions.iter().chain(&server::describe(&zkd)?) {
            part.write(&release.folder()?)?;
        }
        fixtures::describe_following(&zkd)?.write(&release.folder()?)?;
    }
    Ok(())
}

#[test]
fn a_removed_field_and_a_changed_type_are_reported_but_an_addition_is_not() {
    let describe = |value| {
        let mut interface = Interface::new("example");
        interface.add_json("status", &value);
        interface
    };
    let record = describe(json!({"members": [{"lag": 1}], "note": null})).text();
    for (present, lost) in [
        (json!({"members": [{"lag": 2, "new": true}], "note": "text"}), vec![]),
        (json!({"members": [{"lag": "1"}], "note": null}), vec!["status.members[].lag: number"]),
        (json!({"members": [{"lag": 1}], "notes": ""}), vec!["status.note"]),
    ] {
        assert_eq!(describe(present).lost(&record), lost);
    }
}
