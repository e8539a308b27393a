//! `restore --path`: through a ZkRestore under the operator, and through the admin socket elsewhere.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use zke_api::{RESTORE_LABEL, RestoredSubtree};

use super::request::{Request, fresh_name};
use super::{Restore, by_pod};
use crate::exit::{interruptible, sentence};
use crate::operate::{data_dir, differing_paths, is_listed_path, stored};
use crate::output::{self, Format, PLAIN, counted, paint};
use crate::reach::cluster::{Cluster, Managed};
use crate::reach::{Deployment, Target};

pub async fn run(target: &Target<'_>, asked: &Restore, path: &str, format: Format) -> Result<()> {
    let token = fresh_name("restore");
    let switches = [asked.subtree.overwrite.then_some("--overwrite"), asked.dry_run.then_some("--dry-run")];
    let options: Vec<_> = ["--path", path].into_iter().chain(switches.into_iter().flatten()).collect();
    let report = match &target.deployment {
        Deployment::Operator(managed) => return by_operator(target, managed, asked, path, format).await,
        Deployment::Chart(ensemble) => {
            json!(by_pod::subtree(target, ensemble, asked, &token, &options).await?)
        }
        Deployment::Machines => {
            let socket = target.place.socket(data_dir(target.place)?);
            asked
                .by_zkd(target.place, |zkd| {
                    zkd.args(options).args(["--token", &token, "--socket"]).arg(socket)
                })
                .await?
                .0
        }
    };
    print(&token, &subtree_of(report)?, asked, format)
}

async fn by_operator(
    target: &Target<'_>,
    managed: &Managed,
    asked: &Restore,
    path: &str,
    format: Format,
) -> Result<()> {
    let origin = asked.origin(target.place, &managed.cluster).await?;
    let mut spec = asked.source(&origin)?;
    asked.compare_protection(target.place, &origin, managed).await?;
    spec["path"] = path.into();
    spec["overwrite"] = asked.subtree.overwrite.into();
    spec["dryRun"] = asked.dry_run.into();
    let request = Request::new(managed, spec)?;
    request.create().await?;
    if asked.wait.no_wait {
        return stored(&request.name, format);
    }
    let subtree = interruptible(async {
        let mut subtree = subtree_of(request.finished(&asked.wait).await?)?;
        if is_list_cut(&subtree) || unnamed_differences(&subtree) > 0 {
            match job_log(&managed.cluster, &request.name).await {
                Ok(log) => {
                    subtree.differing_paths = differing_paths(&log);
                    if subtree.dry_run {
                        subtree.paths = log.lines().filter(is_listed_path).map(str::to_owned).collect();
                    }
                }
                Err(error) => output::note(&format!("warning: {}", sentence(&error))),
            }
        }
        Ok(subtree)
    })
    .await;
    if asked.dry_run {
        request.withdraw().await;
    }
    print(&request.name, &subtree?, asked, format)
}

fn subtree_of(mut result: Value) -> Result<RestoredSubtree> {
    serde_json::from_value(result["subtree"].take()).context("cannot read the result of the restore")
}

fn is_list_cut(subtree: &RestoredSubtree) -> bool {
    subtree.dry_run && (subtree.paths.len() as u64) < subtree.created + subtree.overwritten
}

fn unnamed_differences(subtree: &RestoredSubtree) -> u64 {
    subtree.differing.unwrap_or(0).saturating_sub(subtree.differing_paths.len() as u64)
}

async fn job_log(cluster: &Cluster, restore: &str) -> Result<String> {
    let pods = cluster.list::<Pod>(&format!("{RESTORE_LABEL}={restore}")).await?;
    let pod = pods.iter().find(|pod| pod["status"]["phase"] == "Succeeded");
    cluster.job_log(pod.context("the pod of the Job was deleted, with its log")?).await
}

fn print(name: &str, subtree: &RestoredSubtree, asked: &Restore, format: Format) -> Result<()> {
    let RestoredSubtree { created, overwritten, skipped, dry_run, paths, .. } = subtree;
    if is_list_cut(subtree) {
        output::note("warning: not all paths are listed: zke diff lists them");
    }
    let note = if *dry_run { " (dry run: nothing was changed)" } else { "" };
    let message =
        format!("{} created, {overwritten} overwritten, {skipped} skipped{note}", counted(created, "znode"));
    format.print(&json!({"name": name, "finished": true, "subtree": subtree, "message": message}), || {
        paths.iter().filter(|_| *dry_run).chain([&message]).map(|line| paint(PLAIN, line) + "\n").collect()
    })?;
    match subtree.differing {
        Some(differing @ 1..) => {
            let mut lines = subtree.differing_paths.clone();
            lines.extend(
                Some(unnamed_differences(subtree))
                    .filter(|more| *more > 0)
                    .map(|more| format!("and {more} more")),
            );
            // After this restore, a schedule makes a newer backup.
            let same = if asked.until().is_some() {
                ", and with the replayed zxid in --until".to_owned()
            } else if asked.latest {
                format!(", and with {} instead of --latest", asked.backup())
            } else {
                String::new()
            };
            output::warn(&format!(
                "the data or the ACL of {} differ from the backup:\n  {}\nTo replace them, repeat the command with --overwrite{same}",
                counted(differing, "skipped znode"),
                lines.join("\n  ")
            ));
        }
        None if *skipped > 0 && !asked.subtree.overwrite => {
            output::warn(
                "skipped znodes may differ from the backup: --overwrite replaces them, and lists them with --dry-run",
            );
        }
        _ => {}
    }
    Ok(())
}
