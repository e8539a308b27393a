//! `restore --in-place`. The user confirms the ensemble whose id the ZkRestore names.

use std::io::{self, IsTerminal as _};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use zke_api::ZkRestore;
use zke_report::RESTART_ADVICE;

use super::request::Request;
use super::{Origin, Restore, by_pod, print_manifest};
use crate::exit::Exit;
use crate::operate::backup::{inherit_encryption, warn_of_less_protection};
use crate::operate::{done, stored};
use crate::output::{self, Format};
use crate::reach::cluster::Cluster;
use crate::reach::{Deployment, Target};

pub async fn run(target: &Target<'_>, asked: &Restore, format: Format) -> Result<()> {
    let managed = match &target.deployment {
        Deployment::Operator(managed) => managed,
        Deployment::Chart(ensemble) => return by_pod::in_place(target, ensemble, asked, format).await,
        Deployment::Machines => {
            return Err(Exit::Usage
                .because("--in-place needs Kubernetes: use --path, or see docs/tasks/back-up-machines.md"));
        }
    };
    let origin = asked.origin(target.place, &managed.cluster).await?;
    let mut request = Request::new(managed, spec(asked, &origin)?)?;
    let owner = owner(&origin, &asked.compare_protection(target.place, &origin, managed).await?);
    expect_own_destination(asked, owner.as_deref(), &managed.full_name())?;
    if let Some(destination) = request.spec.pointer_mut("/safetyBackup/destination") {
        if asked.whole.safety_backup_to.is_some() {
            inherit_encryption(managed, destination).await.context(
                "nothing was changed, because the encryption of the schedule is unknown: add --encryption-secret, or remove --safety-backup-to",
            )?;
        }
        warn_of_less_protection(managed, destination).await;
    }
    if asked.dry_run {
        return print_manifest(&managed.manifest::<ZkRestore>(&request.name, request.spec), format);
    }
    if !asked.whole.yes {
        confirm(&managed.cluster, &managed.name, asked)?;
    }
    request.create().await?;
    if asked.wait.no_wait {
        return stored(&request.name, format);
    }
    output::note(&format!("created ZkRestore {}; it continues if you stop this command", request.name));
    let status = request.finished(&asked.wait).await?;
    let way_back = status["safetyBackup"]
        .as_str()
        .map(|backup| format!("zke {} restore {backup} --in-place", target.place.naming(managed)));
    let advice = match &way_back {
        Some(command) => format!("To get the previous data back:\n  {command}"),
        None => "No safety backup was made.".to_owned(),
    };
    let result = json!({
        "name": request.name, "finished": true,
        "ensembleID": status["ensembleID"], "safetyBackup": status["safetyBackup"], "wayBack": way_back,
    });
    done(
        format,
        result,
        &format!("{} serves the data of {}\n{RESTART_ADVICE}.\n{advice}", managed.name, asked.data()),
    )
}

/// Returns `namespace/name` of the ensemble that was backed up, if it is known.
fn owner(origin: &Origin, record: &Value) -> Option<String> {
    let (namespace, name) = match origin {
        Origin::Object(backup) if record.is_null() => {
            (&backup["metadata"]["namespace"], &backup["spec"]["ensembleRef"]["name"])
        }
        _ => (&record["namespace"], &record["name"]),
    };
    Some(format!("{}/{}", namespace.as_str()?, name.as_str()?))
}

/// Refuses to put the safety backup among the backups of another ensemble, where it would look like the newest of them.
fn expect_own_destination(asked: &Restore, owner: Option<&str>, ensemble: &str) -> Result<()> {
    match owner {
        Some(owner) if owner != ensemble && asked.whole.skip_safety_backup => {
            output::warn(&format!("this is a backup of {owner}, not of {ensemble}"));
            Ok(())
        }
        Some(owner) if owner != ensemble && asked.whole.safety_backup_to.is_none() => Err(Exit::Usage
            .because(format!(
                "nothing was changed, because this is a backup of {owner}, not of {ensemble}. \
             To restore it anyway, name a place for the present data with --safety-backup-to"
            ))),
        _ => Ok(()),
    }
}

pub fn spec(asked: &Restore, origin: &Origin) -> Result<Value> {
    let mut spec = asked.source(origin)?;
    spec["acceptDataLoss"] = asked.whole.accept_data_loss.into();
    if asked.whole.skip_safety_backup {
        spec["skipSafetyBackup"] = true.into();
        return Ok(spec);
    }
    let mut destination = match (&asked.whole.safety_backup_to, origin) {
        (Some(to), _) => asked.bucket.destination(&to.parse()?)?,
        (None, Origin::Schedule(scheduled)) => scheduled.destination.clone(),
        (None, Origin::Archive(archive)) => asked.bucket.destination(&archive.destination())?,
        (None, Origin::Object(backup)) => match asked.with_other_access(origin) {
            Some((archive, bucket)) => bucket.destination(&archive.destination.address().parse()?)?,
            None => backup["spec"]["destination"].clone(),
        },
    };
    // The safety backup is encrypted if the backup is.
    let encryption = match origin {
        Origin::Object(backup) => backup.pointer("/spec/destination/encryption"),
        Origin::Schedule(scheduled) => scheduled.destination.get("encryption"),
        Origin::Archive(_) => None,
    };
    if let Some(encryption) = encryption {
        destination["encryption"] = encryption.clone();
    }
    spec["safetyBackup"] = json!({"destination": asked.bucket.encrypted(destination)});
    Ok(spec)
}

pub fn confirm(cluster: &Cluster, name: &str, asked: &Restore) -> Result<()> {
    let safety = match asked.whole.accept_data_loss {
        _ if asked.whole.skip_safety_backup => "The present data is not backed up, and is lost.",
        true => "If the ensemble has no majority, its present data is lost.",
        false => "The present data is backed up first.",
    };
    output::note(&format!(
        "This replaces all data of {}/{name} with {}, and ends all sessions. {safety}\n\
         You must restart all applications afterwards. To undo a mistake without that, restore a subtree with --path.",
        cluster.namespace,
        asked.data()
    ));
    if !io::stdin().is_terminal() {
        return Err(Exit::Usage
            .because("nothing was changed: confirm with --yes, or print the manifest with --dry-run"));
    }
    output::note(&format!("To continue, type {name}:"));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    anyhow::ensure!(answer.trim() == name, "nothing was changed, because the answer was not {name}");
    Ok(())
}
