//! `restore --path`: through a ZkRestore in Kubernetes, and through the admin socket elsewhere.

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};
use zke_api::{RESTORE_LABEL, RestoredSubtree};

use super::Restore;
use super::request::{Request, fresh_name};
use crate::exit::{interruptible, sentence};
use crate::operate::{data_dir, is_listed_path, stored};
use crate::output::{self, Format, PLAIN, counted, paint};
use crate::reach::Target;
use crate::reach::cluster::Cluster;

pub async fn run(target: &Target<'_>, asked: &Restore, path: &str, format: Format) -> Result<()> {
    let Some(managed) = &target.managed else {
        let (socket, token) = (data_dir(target.place)?.join("admin.sock"), fresh_name("restore"));
        let switches =
            [asked.subtree.overwrite.then_some("--overwrite"), asked.dry_run.then_some("--dry-run")];
        let (report, _) = asked
            .by_zkd(target.place, |zkd| {
                zkd.args(["--path", path, "--token", &token, "--socket"]).arg(socket);
                zkd.args(switches.into_iter().flatten())
            })
            .await?;
        return print(&token, &subtree_of(report)?, format);
    };
    let mut spec = asked.source(&asked.origin(&managed.cluster).await?)?;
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
        if is_list_cut(&subtree) {
            match logged_paths(&managed.cluster, &request.name).await {
                Ok(paths) => subtree.paths = paths,
                Err(error) => output::note(&format!("warning: {}", sentence(&error))),
            }
        }
        Ok(subtree)
    })
    .await;
    if asked.dry_run {
        request.withdraw().await;
    }
    print(&request.name, &subtree?, format)
}

fn subtree_of(mut result: Value) -> Result<RestoredSubtree> {
    serde_json::from_value(result["subtree"].take()).context("cannot read the result of the restore")
}

fn is_list_cut(subtree: &RestoredSubtree) -> bool {
    subtree.dry_run && (subtree.paths.len() as u64) < subtree.created + subtree.overwritten
}

async fn logged_paths(cluster: &Cluster, restore: &str) -> Result<Vec<String>> {
    let pods = cluster.list::<Pod>(&format!("{RESTORE_LABEL}={restore}")).await?;
    let pod = pods.iter().find(|pod| pod["status"]["phase"] == "Succeeded");
    let log = cluster.job_log(pod.context("the pod of the Job was deleted, with its log")?).await?;
    Ok(log.lines().filter(is_listed_path).map(str::to_owned).collect())
}

fn print(name: &str, subtree: &RestoredSubtree, format: Format) -> Result<()> {
    let RestoredSubtree { created, overwritten, skipped, dry_run, paths, .. } = subtree;
    if is_list_cut(subtree) {
        output::note("warning: not all paths are listed: zke diff lists them");
    }
    let note = if *dry_run { " (dry run: nothing was changed)" } else { "" };
    let message =
        format!("{} created, {overwritten} overwritten, {skipped} skipped{note}", counted(created, "znode"));
    format.print(&json!({"name": name, "finished": true, "subtree": subtree, "message": message}), || {
        paths.iter().filter(|_| *dry_run).chain([&message]).map(|line| paint(PLAIN, line) + "\n").collect()
    })
}
