//! Runs `zkd` on the volumes of the chart without the operator, and replaces their data.
//!
//! A replacement stops all members, gives one volume the new data, and only then marks the others as empty. So no start in
//! between serves an empty tree. An annotation records the interrupted command, and each step can be repeated.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::{Value, json};
use zke_api::{Destination, STOPPED_FOR_ANNOTATION};
use zke_report::Report;

use super::{failure, until, with_all_paths};
use crate::backups::claim::expect_no_member;
use crate::exit::{Exit, interruptible, sentence};
use crate::output;
use crate::reach::cluster::{Effect, FIELD_MANAGER, name_of};
use crate::reach::temporary_pod::{self, Fault};
use crate::reach::unmanaged::volumes::{SOCKET, Task, Use, Volume, mountable};
use crate::reach::unmanaged::{Unmanaged, items};
use crate::reach::{Target, leads, within};

pub const REPORT: &str = "--report=/dev/termination-log";
/// The name of the pods of a restore or a recovery.
pub const POD: &str = "zke-restore";
/// Time limit for a command in the container of a member. A hand-back gives up earlier.
const EXEC_LIMIT: Duration = Duration::from_secs(600);

/// Runs `zkd COMMAND OPTIONS` on the admin socket of one of these members. It uses the container of the first one, and else a
/// temporary pod, which needs other rights. So the command must be safe to repeat.
pub async fn at_the_socket(
    ensemble: &Unmanaged,
    running: Vec<Volume>,
    command: &[&str],
    options: &[&str],
    doing: &str,
) -> Result<Report> {
    let Some(Volume { member, .. }) = running.first().cloned() else {
        return Err(Exit::Unavailable.because("nothing was changed, because no member runs: see zke status"));
    };
    let (cluster, arguments) = (&ensemble.cluster, [command, &["--socket", SOCKET]].concat());
    let line = [&["zkd"], arguments.as_slice(), options, &["--report=/dev/stdout"]].concat();
    let bar = output::progress(doing, None);
    let cause = match within(EXEC_LIMIT, cluster.exec(&member, "zkd", &line)).await {
        Ok((printed, log)) => match Report::parse(&printed) {
            Some(report) if report.has_succeeded() => return Ok(report),
            Some(report) => return Err(failure(report)),
            None => Exit::Unavailable
                .because(format!("zkd has ended in {member} without a result: {}", log.trim())),
        },
        Err(error) => error,
    };
    drop(bar);
    let alternative = format!(
        "With the rights get and create on pods/exec, repeat this command, or run: \
         kubectl --namespace {} exec -it {member} --container zkd -- zkd {}",
        cluster.namespace,
        arguments.join(" ")
    );
    let task = Task {
        name: &format!("zke-{}", command[0]),
        arguments: [&arguments, options, &[REPORT]].concat().into_iter().map(str::to_owned).collect(),
        uses: Use::Socket,
        archives: None,
        alternative,
    };
    let error = match on_any(ensemble, running, &task, doing).await {
        Ok((_, report)) => return Ok(report),
        Err(error) => error,
    };
    let rest = match Exit::of(&error) {
        Exit::Conflict => sentence(&error),
        Exit::Denied | Exit::TimedOut => format!("{}. {}", sentence(&error), task.alternative),
        _ => return Err(error),
    };
    Err(Exit::of(&cause).because(format!("{}. Besides, {rest}", sentence(&cause))))
}

/// Runs a task beside a member that serves or is paused, preferably a follower.
pub async fn at_a_member(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    task: &Task<'_>,
    doing: &str,
) -> Result<Report> {
    let (mut volumes, answers) = (ensemble.volumes().await?, target.reachable().await?);
    let serving = |volume: &Volume| {
        answers
            .iter()
            .find(|(member, summary)| member.name == volume.member && (summary.serving || summary.paused))
    };
    volumes.retain(|volume| serving(volume).is_some());
    volumes.sort_by_key(|volume| serving(volume).map(|(_, summary)| leads(summary)));
    if volumes.is_empty() {
        return Err(Exit::Unavailable.because("no member serves clients: see zke status"));
    }
    Ok(on_any(ensemble, volumes, task, doing).await?.1)
}

/// Runs a task on the first volume whose pod can be scheduled. A claim with archives may be usable in only one zone.
pub async fn on_any(
    ensemble: &Unmanaged,
    volumes: Vec<Volume>,
    task: &Task<'_>,
    doing: &str,
) -> Result<(Volume, Report)> {
    let mut volumes = mountable(&volumes, task.uses, &task.alternative)?;
    if let Some(name) = task.archives.and_then(Destination::claim) {
        let claim = ensemble.cluster.get::<PersistentVolumeClaim>(name).await?;
        expect_no_member(name, &claim)?;
        let node = &claim["metadata"]["annotations"]["volume.kubernetes.io/selected-node"];
        volumes.sort_by_key(|volume| volume.pod["spec"]["nodeName"] != *node);
    }
    let pods =
        volumes.iter().map(|volume| volume.pod_for(&ensemble.set, task)).collect::<Result<Vec<_>>>()?;
    let advice = |fault: Fault<'_>| match fault {
        Fault::Command(message) if message.contains("Usage:") => {
            "\nUpgrade the release first: its image is older than this program"
        }
        _ => "",
    };
    let ended = temporary_pod::run_any(&ensemble.cluster, &pods, doing, advice).await;
    let (chosen, ended) = ended.with_context(|| format!("the pod for {doing} has failed"))?;
    let report = Report::parse(&ended.message).context("zkd has reported no result")?;
    Ok((volumes.swap_remove(chosen), with_all_paths(report, &ended.log, &ended.log)))
}

/// Returns the task for `zkd COMMAND` on the directories of a volume. `rest` follows them.
pub fn task<'a>(volume: &Volume, command: &str, rest: &[&str], uses: Use) -> Task<'a> {
    let arguments = [command, REPORT].map(str::to_owned).into_iter().chain(volume.directories());
    Task {
        name: POD,
        arguments: arguments.chain(rest.iter().map(|text| (*text).to_owned())).collect(),
        uses,
        archives: None,
        alternative: String::new(),
    }
}

/// Runs a step of `zkd in-place` that changes nothing. `command` is the one of `zke`.
pub async fn read(ensemble: &Unmanaged, volume: &Volume, command: &str, step: &str) -> Result<Report> {
    let (claim, member, name) = (name_of(&volume.claim), &volume.member, &ensemble.name);
    let (namespace, replicas) = (&ensemble.cluster.namespace, ensemble.replicas());
    let alternative = format!(
        "Stop the members with `kubectl --namespace {namespace} annotate statefulset {name} {STOPPED_FOR_ANNOTATION}={command}/{replicas} \
         && kubectl --namespace {namespace} scale statefulset {name} --replicas=0`, and repeat this command when their \
         pods are gone"
    );
    let task = Task { alternative, ..task(volume, "in-place", &[step], Use::Read) };
    match on_any(ensemble, vec![volume.clone()], &task, &format!("reading {claim}")).await {
        Ok((_, report)) => Ok(report),
        Err(error) if Exit::of(&error) == Exit::Conflict => Err(error.context("nothing was changed")),
        Err(error) => Err(error.context(format!(
            "nothing was changed. If the volume of {member} is lost, run `kubectl delete pvc/{claim} pod/{member}` first"
        ))),
    }
}

/// Stops the members, and replaces all data. `choose` gets their volumes, and returns the ordinal of one, with the task that
/// leaves the new data there. `command` is the one of `zke`. Returns the id of the new ensemble when all members serve.
pub async fn replace<'a>(
    target: &Target<'_>,
    ensemble: &Unmanaged,
    command: &str,
    choose: impl AsyncFnOnce(&[Volume]) -> Result<(u64, Task<'a>)>,
    limit: Duration,
) -> Result<Option<String>> {
    let unfinished = || format!("{} may be stopped: run this command again to finish", ensemble.name);
    let mut volumes = interruptible(stop(ensemble, command, limit)).await.with_context(unfinished)?;
    let mut is_filling = false;
    let filling = async {
        let (first, fill) = choose(&volumes).await?;
        let filled = volumes.extract_if(.., |volume| volume.ordinal == first).collect();
        is_filling = true;
        on_any(ensemble, filled, &fill, &format!("preparing {}-{first}", ensemble.name)).await
    };
    if let Err(error) = filling.await {
        // After a lost connection, the pod that fills the volume may still run.
        let is_open =
            Exit::of(&error) == Exit::Interrupted || is_filling && Exit::of(&error) == Exit::Unavailable;
        if is_open || ensemble.stopped_for().is_some() {
            return Err(error.context(unfinished()));
        }
        // No other volume was changed, so the members can continue with their data.
        start(ensemble).await.with_context(unfinished)?;
        return Err(error.context("the members start again, because their data could not be replaced"));
    }
    for volume in volumes.into_iter().filter(Volume::may_have_data) {
        let (empty, doing) =
            (task(&volume, "in-place", &["empty"], Use::Write), format!("preparing {}", volume.member));
        on_any(ensemble, vec![volume], &empty, &doing).await.with_context(unfinished)?;
    }
    start(ensemble).await.with_context(unfinished)?;
    let poll = async || {
        let answers = target.survey().await.into_iter().filter_map(|(_, answer)| answer.ok());
        let serving: Vec<_> = answers.filter(|summary| summary.serving).collect();
        Ok(match serving.len() == target.members.len() {
            true => Break(serving.into_iter().find_map(|summary| summary.ensemble_id)),
            false => Continue(format!(
                "the data is replaced; {} of {} members serve",
                serving.len(),
                target.members.len()
            )),
        })
    };
    interruptible(until(&output::progress("starting", None), limit, poll)).await
}

/// Returns the volumes when no pod uses them.
async fn stop(ensemble: &Unmanaged, command: &str, limit: Duration) -> Result<Vec<Volume>> {
    let Unmanaged { cluster, name, .. } = ensemble;
    let note = format!("{command}/{}", ensemble.replicas());
    let patch = json!({"metadata": {"annotations": {STOPPED_FOR_ANNOTATION: note}}, "spec": {"replicas": 0}});
    cluster.patch::<StatefulSet>(name, patch, Effect::Real).await?;
    let claims: Vec<Value> =
        ensemble.volumes().await?.iter().map(|volume| volume.claim["metadata"]["uid"].clone()).collect();
    let poll = async || {
        if cluster.get::<StatefulSet>(name).await?["spec"]["replicas"] != 0 {
            return Err(Exit::Conflict.because(
                "another program has started the members again: suspend the automatic sync of the release",
            ));
        }
        // A command that was killed has left its pod behind.
        let mut pods = cluster.list::<Pod>(&format!("app.kubernetes.io/name={POD}")).await?;
        pods.retain(|pod| claims.contains(&pod["metadata"]["ownerReferences"][0]["uid"]));
        for pod in &pods {
            cluster.delete_existing::<Pod>(name_of(pod), Effect::Real).await?;
        }
        pods.extend(ensemble.running_pods().await?);
        let names: Vec<_> = pods.iter().map(name_of).collect();
        Ok(if names.is_empty() {
            Break(ensemble.volumes().await?)
        } else {
            Continue(format!("waiting for the end of {}", names.join(", ")))
        })
    };
    until(&output::progress("stopping", None), limit, poll).await
}

async fn start(ensemble: &Unmanaged) -> Result<()> {
    let Unmanaged { cluster, name, .. } = ensemble;
    cluster
        .patch::<StatefulSet>(name, json!({"spec": {"replicas": ensemble.replicas()}}), Effect::Real)
        .await?;
    // If zke stayed the owner of that field, server-side apply would refuse the next change of replicaCount.
    let set = cluster.get::<StatefulSet>(name).await?;
    let owners: Vec<_> =
        items(&set["metadata"]["managedFields"]).filter(|owner| owner["manager"] != FIELD_MANAGER).collect();
    let patch = json!({"metadata": {"annotations": {STOPPED_FOR_ANNOTATION: null}, "managedFields": owners}});
    cluster.patch::<StatefulSet>(name, patch, Effect::Real).await
}
