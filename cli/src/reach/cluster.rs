//! Access to the API server of Kubernetes, with the rights of the kubeconfig.
//!
//! Objects are plain JSON here, so that fields of a newer operator survive a copy.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Context as _, Error, Result};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use kube::api::{
    ApiResource, AttachParams, DeleteParams, DynamicObject, GroupVersionKind, ListParams, LogParams, Patch,
    PatchParams, PostParams,
};
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Api, Client, Config, Resource};
use serde_json::{Value, from_value, json, to_value};
use tokio::io::{AsyncReadExt as _, DuplexStream};
use zke_api::client_error::without_secrets;
use zke_api::{ExtraMetadata, NAME_LABEL, ZkEnsemble, ZkEnsembleStatus};
use zke_net::file_name::shown;

use super::{ConnectOptions, credential_plugin, proxy, within};
use crate::exit::{Exit, sentence};

pub const FIELD_MANAGER: &str = "zke";
/// The number of lines from the end of a log that a report contains.
const LOG_LINES: i64 = 5_000;

pub trait Kind: Resource<DynamicType = ()> {}
impl<K: Resource<DynamicType = ()>> Kind for K {}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Real,
    /// The API server checks the rights and the request, and changes nothing.
    DryRun,
}

/// One namespace of a cluster.
#[derive(Clone)]
pub struct Cluster {
    client: Client,
    pub namespace: String,
    request_timeout: Duration,
}

/// A ZkEnsemble at the time when it was read.
pub struct Managed {
    pub cluster: Cluster,
    pub name: String,
    pub object: Value,
    pub status: ZkEnsembleStatus,
}

impl Cluster {
    pub async fn connect(place: &ConnectOptions) -> Result<Self> {
        let config = read_config(place).await.map_err(|error| Exit::Usage.wrap(redacted(error)));
        let config = config
            .context("cannot find a Kubernetes cluster (for servers outside Kubernetes, use --hosts)")?;
        let namespace = place.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let client =
            credential_plugin::client(config).await.map_err(redacted).context("cannot use the kubeconfig")?;
        Ok(Self { client, namespace, request_timeout: place.request_timeout })
    }

    /// Reads the ZkEnsemble with this name, or the only one.
    pub async fn find(&self, name: Option<&str>) -> Result<Managed> {
        let object = match name {
            Some(name) => self.get_or_suggest::<ZkEnsemble>(name).await?,
            None => self.only_ensemble().await?,
        };
        let status: Option<_> =
            from_value(object["status"].clone()).context("cannot read the status: update zke")?;
        Ok(Managed {
            cluster: self.clone(),
            name: name_of(&object).to_owned(),
            status: status.unwrap_or_default(),
            object,
        })
    }

    async fn only_ensemble(&self) -> Result<Value> {
        let (mut all, namespace) = (self.list::<ZkEnsemble>("").await?, &self.namespace);
        if all.len() > 1 {
            return Err(self.several(&all));
        }
        all.pop().ok_or_else(|| {
            Exit::NotFound.because(format!("namespace {namespace} has no ZkEnsemble: use -n NAMESPACE, or --hosts for servers outside Kubernetes"))
        })
    }

    /// Returns the error for a command that has not named one of these ensembles.
    pub fn several(&self, ensembles: &[Value]) -> Error {
        let (namespace, names) =
            (&self.namespace, ensembles.iter().map(name_of).collect::<Vec<_>>().join(", "));
        Exit::Usage
            .because(format!("namespace {namespace} has the ensembles {names}: choose one with -e NAME"))
    }

    pub async fn get<K: Kind>(&self, name: &str) -> Result<Value> {
        let what = format!("read {} {name}", K::kind(&()));
        Ok(to_value(self.call(&what, self.api::<K>().get(name)).await?)?)
    }

    /// Like [`Self::get`], for a name that a person has typed. If it does not exist, the error lists those that do.
    pub async fn get_or_suggest<K: Kind>(&self, name: &str) -> Result<Value> {
        let error = match self.get::<K>(name).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => error,
            found => return found,
        };
        let all = self.list::<K>("").await.unwrap_or_default();
        let names = all.iter().map(name_of).collect::<Vec<_>>().join(", ");
        Err(if all.is_empty() {
            error
        } else {
            Exit::NotFound.because(format!("{}. The namespace has {names}", sentence(&error)))
        })
    }

    pub async fn list<K: Kind>(&self, labels: &str) -> Result<Vec<Value>> {
        let what = format!("list {}", K::plural(&()));
        let listed = self.call(&what, self.api::<K>().list(&ListParams::default().labels(labels))).await?;
        Ok(listed.items.iter().map(to_value).collect::<Result<_, _>>()?)
    }

    pub async fn create<K: Kind>(&self, object: &DynamicObject) -> Result<()> {
        let what = format!("create {} {}", K::kind(&()), object.metadata.name.as_deref().unwrap_or_default());
        let params = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
        self.call(&what, self.api::<K>().create(&params, object)).await.map(drop)
    }

    /// Fails if the API server would silently drop a field of a new object, as it does with an older definition.
    pub async fn expect_known<K: Kind>(&self, object: &DynamicObject, pointer: &str) -> Result<()> {
        if object.data.pointer(pointer).is_none() {
            return Ok(());
        }
        let (kind, params) = (K::kind(&()), PostParams { dry_run: true, ..PostParams::default() });
        let stored = self.call(&format!("create a {kind}"), self.api::<K>().create(&params, object)).await?;
        stored.data.pointer(pointer).map(drop).ok_or_else(|| {
            Exit::Conflict.because(format!(
                "nothing was changed, because the cluster does not know the field {} of a {kind}: upgrade the operator and its CRDs",
                pointer.replace('/', ".")
            ))
        })
    }

    pub async fn patch<K: Kind>(&self, name: &str, patch: Value, effect: Effect) -> Result<()> {
        self.change::<K>(name, &Patch::Merge(&patch), effect).await
    }

    /// Creates or updates an object.
    pub async fn apply<K: Kind>(&self, object: &Value, effect: Effect) -> Result<()> {
        self.change::<K>(name_of(object), &Patch::Apply(object), effect).await
    }

    async fn change<K: Kind>(&self, name: &str, patch: &Patch<&Value>, effect: Effect) -> Result<()> {
        let (what, dry_run) = (format!("change {} {name}", K::kind(&())), effect == Effect::DryRun);
        let params =
            PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), dry_run, ..PatchParams::default() };
        self.call(&what, self.api::<K>().patch(name, &params, patch)).await.map(drop)
    }

    /// Runs a command in a pod, as `kubectl exec` does. Returns its standard output and its standard error.
    pub async fn exec(&self, pod: &str, container: &str, command: &[&str]) -> Result<(String, String)> {
        let (pods, params) = (self.pods(), AttachParams::default().container(container));
        let mut process =
            self.call(&format!("run a command in {pod}"), pods.exec(pod, command.to_vec(), &params)).await?;
        let (mut stdout, mut stderr) =
            process.stdout().zip(process.stderr()).context("the command has no output")?;
        let (mut output, mut complaint) = (String::new(), String::new());
        tokio::try_join!(stdout.read_to_string(&mut output), stderr.read_to_string(&mut complaint))?;
        Ok((output, complaint))
    }

    pub async fn delete<K: Kind>(&self, name: &str) -> Result<()> {
        self.delete_with::<K>(name, Effect::Real).await
    }

    /// Deletes an object if it exists, and returns whether it did.
    pub async fn delete_existing<K: Kind>(&self, name: &str, effect: Effect) -> Result<bool> {
        match self.delete_with::<K>(name, effect).await {
            Err(error) if Exit::of(&error) == Exit::NotFound => Ok(false),
            deleted => deleted.map(|()| true),
        }
    }

    async fn delete_with<K: Kind>(&self, name: &str, effect: Effect) -> Result<()> {
        let what = format!("delete {} {name}", K::kind(&()));
        let params = DeleteParams { dry_run: effect == Effect::DryRun, ..DeleteParams::background() };
        self.call(&what, self.api::<K>().delete(name, &params)).await.map(drop)
    }

    /// Reads only the metadata of an object of version v1. A `…Class` or `Cluster…` belongs to no namespace.
    pub async fn expect_exists(&self, group: &str, kind: &str, name: &str) -> Result<ObjectMeta> {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
        let api: Api<DynamicObject> = match kind.ends_with("Class") || kind.starts_with("Cluster") {
            true => Api::all_with(self.client.clone(), &resource),
            false => Api::namespaced_with(self.client.clone(), &self.namespace, &resource),
        };
        Ok(self.call(&format!("read {kind} {name}"), api.get_metadata(name)).await?.metadata)
    }

    pub fn manifest<K: Kind>(&self, name: &str, inherited: ExtraMetadata, spec: Value) -> DynamicObject {
        let mut object = DynamicObject::new(name, &ApiResource::erase::<K>(&()))
            .within(&self.namespace)
            .data(json!({"spec": spec}));
        inherited.untracked().add_to(&mut object.metadata);
        object
    }

    /// Connects to a port of a pod, as `kubectl port-forward` does.
    pub async fn forward(&self, pod: &str, port: u16) -> Result<DuplexStream> {
        let (pods, ports) = (self.pods(), [port]);
        let forwarded =
            within(self.request_timeout, async { pods.portforward(pod, &ports).await.map_err(refusal) });
        match forwarded.await {
            // A pod is missing during its replacement. Report it as unavailable, so that callers retry.
            Err(error) if Exit::of(&error) == Exit::NotFound => {
                Err(Exit::Unavailable.because("its pod does not run"))
            }
            forwarded => forwarded?.take_stream(port).context("the port was not forwarded"),
        }
    }

    /// Returns the end of a member's log. `params` select the current or the previous process.
    pub async fn log(&self, pod: &str, params: LogParams) -> Result<String> {
        let params = LogParams { container: Some("zkd".to_owned()), tail_lines: Some(LOG_LINES), ..params };
        self.call(&format!("read the log of {pod}"), self.pods().logs(pod, &params)).await
    }

    /// Returns the log of a Job's pod, as far as the kubelet has kept it.
    pub async fn job_log(&self, pod: &Value) -> Result<String> {
        let container = pod["spec"]["containers"][0]["name"].as_str().map(str::to_owned);
        let (name, params) = (name_of(pod), LogParams { container, ..LogParams::default() });
        self.call(&format!("read the log of {name}"), self.pods().logs(name, &params)).await
    }

    /// Lists the pods with these fields: in all namespaces if the user may do that, and else in this one.
    pub async fn search_pods(&self, fields: &str) -> Result<Vec<Pod>> {
        let params = ListParams::default().fields(fields).match_any();
        let listed = match self.call("list pods", Api::all(self.client.clone()).list(&params)).await {
            Err(error) if Exit::of(&error) == Exit::Denied => {
                self.call("list pods", self.pods().list(&params)).await
            }
            listed => listed,
        };
        Ok(listed?.items)
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    fn api<K: Kind>(&self) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.namespace, &ApiResource::erase::<K>(&()))
    }

    async fn call<T>(&self, what: &str, call: impl Future<Output = kube::Result<T>>) -> Result<T> {
        let answer = within(self.request_timeout, async { call.await.map_err(refusal) }).await;
        answer.with_context(|| format!("cannot {what} in namespace {}", self.namespace))
    }
}

impl Managed {
    /// Whether the ensemble has moved from the chart without the operator.
    pub fn is_chart_compatible(&self) -> bool {
        self.object["spec"]["chartCompatible"] == true
    }

    pub async fn read_again(&self) -> Result<Self> {
        self.cluster.find(Some(&self.name)).await
    }

    pub async fn patch(&self, patch: Value) -> Result<()> {
        self.cluster.patch::<ZkEnsemble>(&self.name, patch, Effect::Real).await
    }

    /// Returns the metadata of every object that is created for this ensemble. An admission policy may require it.
    pub fn inherited(&self) -> ExtraMetadata {
        ExtraMetadata::inherited_from(&self.object["spec"])
    }

    pub fn manifest<K: Kind>(&self, name: &str, spec: Value) -> DynamicObject {
        self.cluster.manifest::<K>(name, self.inherited(), spec)
    }

    pub async fn create<K: Kind>(&self, name: &str, spec: Value) -> Result<()> {
        self.cluster.create::<K>(&self.manifest::<K>(name, spec)).await
    }

    /// Returns `namespace/name`, as backups record it.
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.cluster.namespace, self.name)
    }

    /// Sets an annotation, or removes it.
    pub async fn annotate(&self, name: &str, value: Option<&str>) -> Result<()> {
        self.patch(json!({"metadata": {"annotations": {name: value}}})).await
    }

    /// Lists the objects of this ensemble.
    pub async fn list<K: Kind>(&self) -> Result<Vec<Value>> {
        self.cluster.list::<K>(&format!("{NAME_LABEL}={}", self.name)).await
    }

    /// Lists the custom resources that refer to this ensemble.
    pub async fn referring<K: Kind>(&self) -> Result<Vec<Value>> {
        let mut all = self.cluster.list::<K>("").await?;
        let refers = |spec: &Value| spec["ensembleRef"]["name"] == self.name;
        all.retain(|object| refers(&object["spec"]) || refers(&object["spec"]["template"]));
        Ok(all)
    }

    /// Refuses a request that the operator would not carry out.
    pub fn expect_running(&self) -> Result<()> {
        match ["suspend", "hibernate"].into_iter().find(|field| self.object["spec"][field] == true) {
            Some(field) => {
                let (name, namespace) = (&self.name, &self.cluster.namespace);
                Err(Exit::Conflict.because(format!(
                    "{name} has spec.{field} set: run zke resume first, with -n {namespace} -e {name}"
                )))
            }
            None => Ok(()),
        }
    }
}

/// Returns the values of a Secret as text, without line breaks at their ends.
pub fn secret_values(mut secret: Value) -> Result<BTreeMap<String, String>> {
    let data: Option<BTreeMap<String, ByteString>> = from_value(secret["data"].take())?;
    let text =
        |bytes: ByteString| String::from_utf8_lossy(&bytes.0).trim_end_matches(['\r', '\n']).to_owned();
    Ok(data.into_iter().flatten().map(|(key, bytes)| (key, text(bytes))).collect())
}

pub fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Whether the operator has reported on the current spec of a custom resource.
pub fn is_observed(object: &Value) -> bool {
    object["status"]["observedGeneration"] == object["metadata"]["generation"]
}

pub fn condition(object: &Value, type_: &str) -> Option<Condition> {
    let found = object["status"]["conditions"].as_array()?.iter().find(|one| one["type"] == type_)?;
    from_value(found.clone()).ok()
}

async fn read_config(place: &ConnectOptions) -> Result<Config> {
    let kubeconfig = match (&place.kubeconfig, &place.context) {
        (Some(file), _) => Kubeconfig::read_from(file)?,
        (None, Some(_)) => Kubeconfig::read()?,
        (None, None) => match Kubeconfig::read() {
            Err(error) if has_no_kubeconfig(&env::var_os("KUBECONFIG").unwrap_or_default(), &error) => {
                return Ok(Config::incluster().or(Err(error))?);
            }
            kubeconfig => kubeconfig?,
        },
    };
    let options = KubeConfigOptions { context: place.context.clone(), ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(kubeconfig.clone(), &options).await?;
    config.proxy_url = proxy::choose(&kubeconfig, place.context.as_deref(), &config.cluster_url)?;
    Ok(config)
}

/// Whether the variable `KUBECONFIG` is empty and the default file does not exist. Only then may the account of the pod
/// be used, because a kubeconfig with a fault may name another cluster.
fn has_no_kubeconfig(variable: &OsStr, error: &KubeconfigError) -> bool {
    match error {
        KubeconfigError::FindPath => true,
        KubeconfigError::ReadConfig(cause, _) => variable.is_empty() && cause.kind() == ErrorKind::NotFound,
        _ => false,
    }
}

fn redacted(error: impl Into<Error>) -> Error {
    let error: Error = error.into();
    without_secrets(error.as_ref(), shown).map_or(error, Error::msg)
}

fn refusal(error: kube::Error) -> Error {
    match error {
        kube::Error::Api(status) => {
            let exit = match status.code {
                401 | 403 => Exit::Denied,
                404 => Exit::NotFound,
                409 => Exit::Conflict,
                422 => Exit::Usage,
                _ => Exit::Unavailable,
            };
            exit.because(status.message.trim())
        }
        error => Exit::Unavailable.wrap(redacted(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_account_of_the_pod_is_used_only_without_a_kubeconfig() {
        let unread = |kind: ErrorKind| KubeconfigError::ReadConfig(kind.into(), "config".into());
        for (variable, error, expected) in [
            ("", unread(ErrorKind::NotFound), true),
            ("", KubeconfigError::FindPath, true),
            ("config", unread(ErrorKind::NotFound), false),
            ("", unread(ErrorKind::PermissionDenied), false),
            ("", KubeconfigError::CurrentContextNotSet, false),
        ] {
            assert_eq!(has_no_kubeconfig(OsStr::new(variable), &error), expected, "{variable}: {error}");
        }
    }
}
