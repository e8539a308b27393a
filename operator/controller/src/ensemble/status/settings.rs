//! Sets the condition `SettingInDoubt`. It never affects `Ready`.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use zke_api::ZkEnsembleStatus;
use zke_api::condition::{self, condition};

use crate::ensemble::observe::Observation;
use crate::model::ensemble::Ensemble;
use crate::pod::settings_check::Verdict;
use crate::text::shortened;

const PROXY: &str = "Linkerd has injected its proxy into the members, so their NetworkPolicy blocks clients in the mesh: add \
    linkerd.io/inject: disabled to spec.podTemplate.metadata.annotations, or see docs/tasks/pods.md";

pub fn report(
    status: &mut ZkEnsembleStatus,
    ensemble: &Ensemble,
    observation: &Observation,
    verdict: &Verdict,
    now: Timestamp,
) {
    let type_ = condition::SETTING_IN_DOUBT;
    let pods = observation.pods.values().flat_map(|pod| &pod.spec);
    let mut containers =
        pods.flat_map(|pod| pod.containers.iter().chain(pod.init_containers.iter().flatten()));
    let has_proxy = containers.any(|container| container.name == "linkerd-proxy");
    let (reason, message) = match verdict {
        // Reason `ValueMayBeRefused`: A server of the operator's version would refuse a setting. Ignore this if your
        // version of `zkd` accepts the value, or if an environment variable overrides it.
        Verdict::Doubtful(message) => ("ValueMayBeRefused", shortened(message)),
        // Reason `ProxyInjected`: Linkerd's proxy is in the members' pods, so their NetworkPolicy blocks clients in the
        // mesh. Keep the members [out of the mesh](docs/tasks/pods.md#in-a-service-mesh).
        _ if has_proxy && ensemble.spec.network_policy.enabled => ("ProxyInjected", PROXY.to_owned()),
        _ => return condition::clear(&mut status.conditions, type_),
    };
    let said = condition(type_, true, reason, message, Some(ensemble.generation), Time(now));
    condition::set(&mut status.conditions, said);
}
