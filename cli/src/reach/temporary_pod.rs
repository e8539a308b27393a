//! Runs a pod with one command of `zkd` until it ends, and deletes it.

use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::core::v1::Pod;
use kube::api::DynamicObject;
use serde_json::{Value, from_value, json};
use tokio::time::{Instant, sleep};
use zke_report::{Reason, Report};

use super::cluster::Cluster;
use crate::exit::{Exit, interruptible, sentence};
use crate::output;

/// Time limit for the start of the pod. It is enough to wait for a backup, attach a volume and pull an image.
const START_LIMIT: Duration = Duration::from_secs(300);
/// The time after which the next pod is tried, if one cannot be scheduled.
const SCHEDULING_LIMIT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);

/// The path of a claim with archives in the pod.
pub const MOUNT: &str = "/backup";
/// The time limit of the pod, as for the Job of a backup.
const DEADLINE_S: u32 = 3_600;

/// The output of a pod that has succeeded.
pub struct Ended {
    pub log: String,
    /// The termination message.
    pub message: String,
}

/// The reason why the command has not succeeded.
pub enum Fault<'a> {
    Image,
    /// The command has failed with this message.
    Command(&'a str),
}

/// Returns the text that follows the cause in an error.
type Advice = fn(Fault<'_>) -> &'static str;

/// Completes the `spec` of a pod with one container. The pod is deleted with `owner`, which has the kind `owner_kind`.
/// `asked` overrides the default amounts of CPU and memory. The name gets a random suffix.
pub fn manifest(
    name: &str,
    (owner_kind, owner): (&str, &Value),
    mut spec: Value,
    asked: &Value,
) -> Result<DynamicObject> {
    let amounts = |cpu: &str, memory: &str| {
        let defaults = [("cpu".to_owned(), json!(cpu)), ("memory".to_owned(), json!(memory))];
        Value::from_iter(defaults.into_iter().chain(asked.as_object().cloned().unwrap_or_default()))
    };
    let container = &mut spec["containers"][0];
    container["resources"] = json!({"requests": amounts("50m", "64Mi"), "limits": amounts("1", "256Mi")});
    container["terminationMessagePolicy"] = json!("FallbackToLogsOnError");
    spec["restartPolicy"] = json!("Never");
    spec["activeDeadlineSeconds"] = json!(DEADLINE_S);
    spec["terminationGracePeriodSeconds"] = json!(1);
    spec["automountServiceAccountToken"] = json!(false);
    spec["enableServiceLinks"] = json!(false);
    let owner = &owner["metadata"];
    Ok(from_value(json!({
        "apiVersion": "v1", "kind": "Pod", "spec": spec,
        "metadata": {
            "name": format!("{name}-{:08x}", rand::random::<u32>()),
            "labels": {"app.kubernetes.io/name": name, "sidecar.istio.io/inject": "false"},
            "annotations": {"linkerd.io/inject": "disabled"},
            // No ReplicaSet adopts a pod that has a controller.
            "ownerReferences": [{"apiVersion": "v1", "kind": owner_kind, "name": owner["name"], "uid": owner["uid"], "controller": true}],
        },
    }))?)
}

/// `doing` describes the work to the user.
pub async fn run(cluster: &Cluster, pod: &DynamicObject, doing: &str, advice: Advice) -> Result<Ended> {
    Ok(run_any(cluster, std::slice::from_ref(pod), doing, advice).await?.1)
}

/// Runs the first of the pods that can be scheduled, and returns its position. They are tried in turn until the time limit.
pub async fn run_any(
    cluster: &Cluster,
    pods: &[DynamicObject],
    doing: &str,
    advice: Advice,
) -> Result<(usize, Ended)> {
    let begun = Instant::now();
    for (position, pod) in pods.iter().enumerate().cycle() {
        let name = pod.metadata.name.as_deref().unwrap_or_default();
        let ended = interruptible(follow(cluster, pod, (begun, pods.len() > 1), doing, advice)).await;
        if let Err(error) = cluster.delete::<Pod>(name).await
            && !matches!(Exit::of(&error), Exit::NotFound | Exit::Denied if ended.is_err())
        {
            output::warn(&sentence(&error));
        }
        if let Some(ended) = ended? {
            return Ok((position, ended));
        }
    }
    Err(Exit::NotFound.because("no member has a claim: see kubectl get pods,pvc"))
}

/// Creates the pod, and waits until it has succeeded. Returns `None` if it cannot be scheduled, and there are others.
async fn follow(
    cluster: &Cluster,
    pod: &DynamicObject,
    (begun, has_others): (Instant, bool),
    doing: &str,
    advice: Advice,
) -> Result<Option<Ended>> {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let (tried, _bar) = (Instant::now(), output::progress(doing, None));
    while let Err(error) = cluster.create::<Pod>(pod).await {
        // A Job may hold the last room in a quota.
        if !sentence(&error).contains("exceeded quota") || begun.elapsed() > START_LIMIT {
            return Err(error);
        }
        output::warn(&format!("the pod for {doing} waits for room in the quota"));
        sleep(POLL).await;
    }
    loop {
        let pod = cluster.get::<Pod>(name).await?;
        let (status, state) = (&pod["status"], &pod["status"]["containerStatuses"][0]["state"]);
        let causes = [&state["terminated"], &state["waiting"], status, &status["conditions"][0]];
        let cause =
            causes.iter().find_map(|it| it["message"].as_str().or(it["reason"].as_str())).unwrap_or_default();
        match (status["phase"].as_str(), state["waiting"]["reason"].as_str()) {
            (Some("Succeeded"), _) => {
                return Ok(Some(Ended { log: cluster.job_log(&pod).await?, message: cause.to_owned() }));
            }
            (Some("Failed"), _) => return Err(failure(cause, advice)),
            (_, Some("ImagePullBackOff" | "ErrImageNeverPull" | "InvalidImageName")) => {
                return Err(Exit::Failed.because(format!("{cause}{}", advice(Fault::Image))));
            }
            (Some("Pending"), _) if begun.elapsed() > START_LIMIT => {
                return Err(Exit::TimedOut
                    .because(format!("pod {name} did not start within {START_LIMIT:?}: {cause}")));
            }
            _ if has_others
                && status["conditions"][0]["reason"] == "Unschedulable"
                && tried.elapsed() > SCHEDULING_LIMIT =>
            {
                output::warn(&format!(
                    "trying another member, because the pod for {doing} cannot be scheduled: {cause}"
                ));
                return Ok(None);
            }
            _ => sleep(POLL).await,
        }
    }
}

/// Explains the termination message of the pod.
fn failure(message: &str, advice: Advice) -> anyhow::Error {
    let report = Report::parse(message).unwrap_or_else(|| Report::new(Reason::Unknown, message.to_owned()));
    let message = report.message.trim();
    let advice = advice(Fault::Command(message));
    Exit::of_reason(Reason::parse(&report.reason)).because(format!("{message}{advice}"))
}
