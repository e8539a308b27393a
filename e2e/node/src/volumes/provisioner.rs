//! Creates a volume for each new claim, and deletes released volumes. Each step can be repeated.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::{Method, Request};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use zke_api::Quantity;

use crate::DRIVER;
use crate::store::Store;

/// The annotations through which Kubernetes works with an external provisioner.
const WANTED_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

const VOLUMES: &str = "/api/v1/persistentvolumes";
/// Shorter than the second after which the scheduler tries a pod again.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Lets the provisioner continue after the API server was silent.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The smallest size that mkfs.xfs accepts.
const MIB_MIN: u64 = 300;

/// Returns only if the kubeconfig cannot be used.
pub async fn run(kubeconfig: &str, store: &Store) -> Result<()> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    // The cluster's network has no route to a proxy of the machine.
    config.proxy_url = None;
    let provisioner = Provisioner { client: Client::try_from(config)?, store };
    loop {
        report(provisioner.reconcile().await);
        sleep(POLL_INTERVAL).await;
    }
}

struct Provisioner<'a> {
    client: Client,
    store: &'a Store,
}

impl Provisioner<'_> {
    /// Does all work that is due. The failure of one volume does not stop the others.
    async fn reconcile(&self) -> Result<()> {
        let (claims, volumes) =
            (self.list("/api/v1/persistentvolumeclaims").await?, self.list(VOLUMES).await?);
        for claim in &claims {
            let name = format!("pvc-{}", text(&claim["metadata"]["uid"]));
            if claim["metadata"]["annotations"][WANTED_PROVISIONER] == DRIVER
                && claim["spec"]["volumeName"].is_null()
                && volumes.iter().all(|volume| volume["metadata"]["name"] != name)
            {
                report(self.create(&name, claim).await);
            }
        }
        for volume in &volumes {
            if volume["metadata"]["annotations"][PROVISIONED_BY] == DRIVER
                && volume["metadata"]["deletionTimestamp"].is_null()
                && volume["status"]["phase"] == "Released"
                && volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
            {
                report(self.delete(volume).await);
            }
        }
        Ok(())
    }

    async fn create(&self, name: &str, claim: &Value) -> Result<()> {
        let (metadata, spec) = (&claim["metadata"], &claim["spec"]);
        ensure!(spec["volumeMode"] != "Block", "claim {} needs a block device", metadata["name"]);
        let class = format!("/apis/storage.k8s.io/v1/storageclasses/{}", text(&spec["storageClassName"]));
        let (class, node) =
            (self.call(Method::GET, &class, None).await?, &metadata["annotations"][SELECTED_NODE]);
        if class["volumeBindingMode"] == "WaitForFirstConsumer" && node.is_null() {
            return Ok(());
        }
        let asked = text(&spec["resources"]["requests"]["storage"]).to_owned();
        let (bytes, size) = match Quantity(asked.clone()).as_u64().context("read the size of a claim")? {
            bytes if bytes < MIB_MIN << 20 => (MIB_MIN << 20, format!("{MIB_MIN}Mi")),
            bytes => (bytes, asked),
        };
        self.store.create(name, bytes)?;
        let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
        let affinity = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}});
        let volume = json!({
            "metadata": {"name": name, "annotations": {PROVISIONED_BY: DRIVER}},
            "spec": {
                "claimRef": {
                    "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                    "namespace": metadata["namespace"], "name": metadata["name"], "uid": metadata["uid"],
                },
                "storageClassName": spec["storageClassName"],
                "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
                "accessModes": spec["accessModes"],
                "capacity": {"storage": size},
                "csi": {"driver": DRIVER, "volumeHandle": name, "fsType": "xfs", "volumeAttributes": class["parameters"]},
                "nodeAffinity": (class["parameters"]["reach"] == "node").then_some(affinity),
            },
        });
        self.call(Method::POST, VOLUMES, Some(volume)).await.map(drop)
    }

    async fn delete(&self, volume: &Value) -> Result<()> {
        self.store.remove(text(&volume["spec"]["csi"]["volumeHandle"]))?;
        let path = format!("{VOLUMES}/{}", text(&volume["metadata"]["name"]));
        self.call(Method::DELETE, &path, None).await.map(drop)
    }

    /// Lists objects from the cache of the API server.
    async fn list(&self, path: &str) -> Result<Vec<Value>> {
        match self.call(Method::GET, &format!("{path}?resourceVersion=0"), None).await?["items"].take() {
            Value::Array(items) => Ok(items),
            _ => Ok(Vec::new()),
        }
    }

    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Result<Value> {
        let request = Request::builder().method(&method).uri(path).header("content-type", "application/json");
        let request = request.body(body.map(|body| body.to_string().into_bytes()).unwrap_or_default())?;
        let answer = timeout(REQUEST_TIMEOUT, self.client.request_text(request)).await?;
        Ok(answer.with_context(|| format!("{method} {path}"))?.parse()?)
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn report(outcome: Result<()>) {
    if let Err(error) = outcome {
        eprintln!("{error:#}");
    }
}
