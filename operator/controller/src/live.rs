//! The settings that members apply without a restart.
//!
//! They are not part of a pod template. They are in one ConfigMap, which every template mounts. So a restarted member
//! has them too, even while the operator is down. A server of an earlier version reads them only at its start.

use futures::future::join_all;
use k8s_openapi::api::core::v1::{
    ConfigMap, ConfigMapKeySelector, ConfigMapVolumeSource, EnvVarSource, Pod, PodSpec, Volume,
};
use kube::{Api, Client, ResourceExt};
use serde_json::json;
use zke_api::Server;

use crate::build::pod_template::log_filter;
use crate::build::zoo_cfg::{self, ZooCfg};
use crate::ensemble::Ensemble;
use crate::error::Error;
use crate::names::Names;
use crate::observe::Observation;
use crate::template::digest;
use crate::{apply, job, resize};

const KEYS: [&str; 2] = ["maxClientCnxns", "4lw.commands.whitelist"];
const VOLUME: &str = "live-config";
const PATH: &str = "/etc/zkd-live";
const LOG_VARIABLE: &str = "RUST_LOG";
/// Annotation on a pod: a digest of the settings. When a pod changes, its node updates the mounted files at once
/// instead of minutes later.
const ANNOTATION: &str = "zkensemble.dev/live-config";

/// Whether members apply this key of `zoo.cfg` without a restart.
pub fn is_key(key: &str) -> bool {
    KEYS.contains(&key)
}

/// Returns the settings, with each one that needs no restart reset to its default.
pub fn reset(server: &Server) -> Server {
    let (mut server, default) = (server.clone(), Server::default());
    server.logging.level = default.logging.level;
    server.four_letter_words = default.four_letter_words;
    server.limits.max_client_connections = default.limits.max_client_connections;
    server.extra_config.retain(|key, _| !is_key(key));
    server
}

/// Renders the `zoo.cfg` of a template. It names the file with the other settings.
pub fn fixed_zoo_cfg(ensemble: &Ensemble) -> ZooCfg {
    let (_, fixed) = split(ensemble);
    ZooCfg::of(format!("{fixed}dynamicConfigFile={PATH}/zoo.cfg\n"))
}

pub fn config_map(ensemble: &Ensemble) -> ConfigMap {
    let ((live, _), filter) = (split(ensemble), log_filter(ensemble));
    let file = ("zoo.cfg".to_owned(), format!("{live}zke.logFilter={filter}\n"));
    ConfigMap {
        metadata: ensemble.metadata(ensemble.names.live_config_map()),
        data: Some([file, (LOG_VARIABLE.to_owned(), filter)].into()),
        ..ConfigMap::default()
    }
}

/// Returns the lines of `zoo.cfg` that need no restart, and the others.
fn split(ensemble: &Ensemble) -> (String, String) {
    let text = zoo_cfg::settings(ensemble);
    text.split_inclusive('\n').partition(|line| line.split('=').next().is_some_and(is_key))
}

/// Makes a pod take the settings from the ConfigMap.
pub fn mount(pod: &mut PodSpec, names: &Names) {
    let name = names.live_config_map();
    let mut variables = pod.containers.iter_mut().flat_map(|container| container.env.iter_mut().flatten());
    if let Some(variable) = variables.find(|variable| variable.name == LOG_VARIABLE) {
        let key = ConfigMapKeySelector { name: name.clone(), key: LOG_VARIABLE.to_owned(), optional: None };
        variable.value = None;
        variable.value_from = Some(EnvVarSource { config_map_key_ref: Some(key), ..EnvVarSource::default() });
    }
    let config_map = Some(ConfigMapVolumeSource { name, ..ConfigMapVolumeSource::default() });
    job::mount_read_only(pod, Volume { name: VOLUME.to_owned(), config_map, ..Volume::default() }, PATH);
}

/// Applies the ConfigMap, and makes the nodes update it in the pods.
pub async fn publish(client: &Client, ensemble: &Ensemble, observation: &Observation) -> Result<(), Error> {
    let wanted = config_map(ensemble);
    apply::apply(client, ensemble, &wanted).await?;
    let digest = digest(&wanted.data);
    let api: Api<Pod> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    let outdated = observation.pods.values().filter(|pod| {
        let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        volumes.any(|volume| volume.name == VOLUME) && pod.annotations().get(ANNOTATION) != Some(&digest)
    });
    let annotated =
        join_all(outdated.map(|pod| resize::annotate(&api, pod, json!({ANNOTATION: digest})))).await;
    for error in annotated.into_iter().filter_map(Result::err) {
        tracing::debug!(error = error.chain(), "cannot annotate a pod: new settings are delayed");
    }
    Ok(())
}
