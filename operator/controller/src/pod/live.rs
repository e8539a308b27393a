//! The settings that members apply without a restart, and the operator's [`Briefing`].
//!
//! They are not part of a pod template. They are in one ConfigMap, which every template mounts. So a restarted member
//! has them too, even while the operator is down. A server of an earlier version reads them only at its start.

use k8s_openapi::api::core::v1::{
    ConfigMap, ConfigMapKeySelector, ConfigMapVolumeSource, EnvVarSource, PodSpec, Volume,
};
use serde_json::json;
use zke_admin::briefing::{self, Briefing};
use zke_api::FourLetterWord::{Mntr, Ruok, Srvr, Stat};
use zke_api::Server;
use zke_api::pod_access::mount_read_only;

use crate::model::ensemble::Ensemble;
use crate::model::names::Names;
use crate::pod::pod_template::log_filter;
use crate::pod::zoo_cfg::{self, ZooCfg};

const KEYS: [&str; 2] = ["maxClientCnxns", "4lw.commands.whitelist"];
pub const VOLUME: &str = "live-config";
const PATH: &str = "/etc/zkd-live";
const LOG_VARIABLE: &str = "RUST_LOG";

/// Whether members apply this key of `zoo.cfg` without a restart.
pub fn is_key(key: &str) -> bool {
    KEYS.contains(&key)
}

/// Returns the settings, with each one that needs no restart reset to a fixed value.
pub fn reset(server: &Server) -> Server {
    let (mut server, default) = (server.clone(), Server::default());
    server.logging.level = default.logging.level;
    // Stored digests contain this list, so another one would restart all members.
    server.four_letter_words = vec![Ruok, Srvr, Mntr, Stat];
    server.limits.max_client_connections = default.limits.max_client_connections;
    server.extra_config.retain(|key, _| !is_key(key));
    server
}

/// Renders the `zoo.cfg` of a template. It names the file with the other settings.
pub fn fixed_zoo_cfg(ensemble: &Ensemble) -> ZooCfg {
    let (_, fixed) = split(ensemble);
    ZooCfg::of(format!("{fixed}dynamicConfigFile={PATH}/zoo.cfg\n"))
}

pub fn config_map(ensemble: &Ensemble, briefing: &Briefing) -> ConfigMap {
    let ((live, _), filter) = (split(ensemble), log_filter(ensemble));
    let file = ("zoo.cfg".to_owned(), format!("{live}zke.logFilter={filter}\n"));
    let briefing = (briefing::FILE.to_owned(), json!(briefing).to_string());
    ConfigMap {
        metadata: ensemble.metadata(ensemble.names.live_config_map()),
        data: Some([file, briefing, (LOG_VARIABLE.to_owned(), filter)].into()),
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
    mount_read_only(pod, Volume { name: VOLUME.to_owned(), config_map, ..Volume::default() }, PATH);
}
