//! The status of each ensemble as metrics. Alerts need them for members that cannot be scraped, because they have no pod.

use jiff::Timestamp;
use kube::ResourceExt;
use zke_api::{RecoveryState, ZkEnsemble, condition};

use crate::runtime::metrics::watched::{Gauge, Sample};

pub const GAUGES: &[Gauge<ZkEnsemble>] = &[
    Gauge {
        name: "zke_operator_ensemble_condition",
        help: "1 for each condition in the status of an ensemble",
        labels: &["ensemble", "type", "status", "reason"],
        samples: conditions,
        unparsed: stalled,
    },
    Gauge {
        name: "zke_operator_member_state",
        help: "1 for each member in the status of an ensemble",
        labels: &["ensemble", "pod", "role", "state"],
        samples: members,
        unparsed: |_, _| Vec::new(),
    },
    Gauge {
        name: "zke_operator_recovery_point_timestamp_seconds",
        help: "The newest moment that a disaster recovery would bring back; 0 if it would fail, and \
               absent if the moment is unknown",
        labels: &["ensemble", "source"],
        samples: recovery_point,
        unparsed: |_, _| Vec::new(),
    },
];

fn recovery_point(ensemble: &ZkEnsemble, _: Timestamp) -> Vec<Sample> {
    let point = ensemble.status.as_ref().and_then(|status| status.recovery_point.as_ref());
    let samples = point.filter(|point| point.state != RecoveryState::Unknown).map(|point| {
        let source = point.source.map(|source| format!("{source:?}")).unwrap_or_default();
        (vec![ensemble.name_any(), source], point.time.as_ref().map_or(0, |time| time.0.as_second()))
    });
    samples.into_iter().collect()
}

fn conditions(ensemble: &ZkEnsemble, _: Timestamp) -> Vec<Sample> {
    let conditions = ensemble.status.iter().flat_map(|status| status.conditions.clone());
    conditions.map(|said| (vec![ensemble.name_any(), said.type_, said.status, said.reason], 1)).collect()
}

/// Returns the condition that `malformed` writes to the status.
fn stalled(name: &str, _: Timestamp) -> Vec<Sample> {
    vec![([name, condition::STALLED, "True", "Invalid"].map(str::to_owned).into(), 1)]
}

fn members(ensemble: &ZkEnsemble, _: Timestamp) -> Vec<Sample> {
    let members = ensemble.status.iter().flat_map(|status| &status.members);
    let samples = members.map(|member| {
        let (role, state) = (format!("{:?}", member.role), format!("{:?}", member.state));
        (vec![ensemble.name_any(), member.name.clone(), role, state], 1)
    });
    samples.collect()
}

#[cfg(test)]
mod tests {
    use kube::core::DeserializeGuard;
    use kube::runtime::{reflector, watcher};
    use serde_json::json;

    use super::*;
    use crate::runtime::metrics::Metrics;

    #[test]
    fn an_ensemble_that_cannot_be_parsed_is_stalled_in_the_metrics() {
        let (store, mut writer) = reflector::store();
        let metrics = Metrics::new().unwrap();
        let _registered = metrics.watch(GAUGES, vec![store]).unwrap();
        let object =
            json!({"metadata": {"name": "shop", "namespace": "retail"}, "spec": {"replicas": "three"}});
        let object: DeserializeGuard<ZkEnsemble> = serde_json::from_value(object).unwrap();
        writer.apply_watcher_event(&watcher::Event::Apply(object));
        let labels = r#"ensemble="shop",namespace="retail",reason="Invalid",status="True",type="Stalled""#;
        let text = metrics.render().unwrap();
        assert!(text.contains(&format!("zke_operator_ensemble_condition{{{labels}}} 1")), "{text}");
    }
}
