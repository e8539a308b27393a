//! Keeps the members' required anti-affinity from repelling Jobs. Pure.
//!
//! The scheduler applies such a rule in both directions: no pod that it selects can start beside a member. Jobs share
//! labels with the members, and cannot omit them, because an admission policy may require the same ones.

use k8s_openapi::api::core::v1::{PodAffinityTerm, PodTemplateSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;
use zke_api::{ENSEMBLE_LABEL, NAME_LABEL};

/// Excludes the Jobs of all ensembles from each required rule that could select them.
pub fn spare_jobs(mut pods: PodTemplateSpec) -> PodTemplateSpec {
    let no_job = LabelSelectorRequirement {
        key: ENSEMBLE_LABEL.to_owned(),
        operator: "DoesNotExist".to_owned(),
        values: None,
    };
    // A rule without a selector selects no pod.
    for selector in required(&mut pods).into_iter().flatten().filter_map(|rule| rule.label_selector.as_mut())
    {
        let selects_only_members =
            selector.match_labels.as_ref().is_some_and(|labels| labels.contains_key(NAME_LABEL));
        if !selects_only_members {
            selector.match_expressions.get_or_insert_default().push(no_job.clone());
        }
    }
    pods
}

fn required(pods: &mut PodTemplateSpec) -> Option<&mut Vec<PodAffinityTerm>> {
    let rules = pods.spec.as_mut()?.affinity.as_mut()?.pod_anti_affinity.as_mut()?;
    rules.required_during_scheduling_ignored_during_execution.as_mut()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::PodSpec;
    use kube::core::{Selector, SelectorExt};
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::job::outline::Outline;
    use crate::model::ensemble::Ensemble;
    use crate::pod::Template;

    fn ensemble(pod: Value) -> Ensemble {
        let metadata = json!({"labels": {"team": "orders"}});
        let spec = json!({
            "replicas": 3, "storage": {"size": "1Gi"}, "scheduling": {"antiAffinity": "Required"},
            "inheritedMetadata": metadata, "podTemplate": {"metadata": metadata, "spec": pod},
        });
        Ensemble::resolve(from_value(json!({"metadata": {"name": "shop"}, "spec": spec})).unwrap())
    }

    #[test]
    fn a_required_rule_selects_the_members_and_no_job() {
        for selector in [
            json!({}),
            json!({"matchLabels": {"team": "orders"}}),
            json!({"matchLabels": {"app.kubernetes.io/managed-by": "zke-operator"}}),
            json!({"matchExpressions": [{"key": "team", "operator": "In", "values": ["orders"]}]}),
            json!({"matchExpressions": [{"key": "tier", "operator": "NotIn", "values": ["web"]}]}),
        ] {
            let rules = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "rack", "labelSelector": selector}]});
            let ensemble = ensemble(json!({"affinity": {"podAntiAffinity": rules}}));
            let mut members = Template::try_render(&ensemble).unwrap().pods;
            let rule = Selector::try_from(required(&mut members).unwrap()[0].label_selector.clone().unwrap())
                .unwrap();
            let job = Outline::new("job".to_owned(), "zkd-backup", "retail", "shop")
                .build(Some(&ensemble), PodSpec::default());
            let selected = [members, job.spec.unwrap().template]
                .map(|pod| rule.matches(&pod.metadata.unwrap().labels.unwrap()));
            assert_eq!(selected, [true, false], "{selector}");
        }
    }

    #[test]
    fn the_operators_own_rule_is_not_changed() {
        let ensemble = ensemble(json!({}));
        assert_eq!(Template::try_render(&ensemble).unwrap().pods.spec, Template::render(&ensemble).pods.spec);
    }
}
