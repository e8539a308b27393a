//! Maintains the NetworkPolicy of the members.
//!
//! Policies only add permissions. Ours therefore has no rules for clients and metrics while another policy selects a
//! member for ingress, and it is never written while the others are unknown.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::runtime::events::{Event, EventType};
use kube::{Client, ResourceExt};
use zke_api::NAME_LABEL;

use crate::ensemble::build::network_policy::{
    OPERATOR_ANNOTATION, OTHERS_ANNOTATION, OperatorPods, network_policy,
};
use crate::ensemble::observe::Observation;
use crate::ensemble::observe::policies::{Labels, Policies};
use crate::error::Error;
use crate::kubernetes::apply::delete;
use crate::kubernetes::events::event;
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::model::ensemble::Ensemble;
use crate::model::ownership::apply;

/// Adds the policies to the observation, and applies or deletes ours. Returns an event if other policies have taken over
/// the ports for clients and metrics.
pub async fn ensure(
    client: &Client,
    ensemble: &Ensemble,
    operator: &OperatorPods,
    template: &PodTemplateSpec,
    observation: &mut Observation,
) -> Result<Option<Event>, Error> {
    observation.policies = Policies::list(client, ensemble).await?;
    if ensemble.spec.suspend {
        return Ok(None);
    }
    let own = observation.policies.own(ensemble);
    if !ensemble.spec.network_policy.enabled {
        if let Some(own) = own {
            delete(client, own, "deleting the NetworkPolicy of the members").await?;
        }
        return Ok(None);
    }
    let others = observation.policies.others(ensemble, &member_labels(ensemble, template, observation));
    let applied = apply(client, ensemble, &network_policy(ensemble, operator, &others)).await?;
    let before = own.and_then(|own| own.annotations().get(OTHERS_ANNOTATION));
    let news = applied.annotations().get(OTHERS_ANNOTATION).filter(|others| Some(*others) != before);
    Ok(news.map(|others| {
        let note = format!(
            "networkPolicy.clientFrom and metricsFrom have no effect, because other NetworkPolicies select the members. Clients and metrics scrapers can connect only if one of them allows it: {others}"
        );
        event(EventType::Normal, "OtherNetworkPolicies", note)
    }))
}

/// Whether a change of this policy must trigger a reconciliation of the ensemble.
pub fn concerns(policy: &impl ResourceExt, ensemble: &impl ResourceExt, operator: &OperatorPods) -> bool {
    let labels = policy.labels();
    let is_foreign = !labels.contains_key(NAME_LABEL)
        || labels.get(MANAGED_BY_LABEL).is_none_or(|manager| manager != FIELD_MANAGER);
    // Two operators that are installed by mistake would otherwise overwrite each other's policy endlessly.
    let admits_us = || policy.annotations().get(OPERATOR_ANNOTATION).is_none_or(|id| *id == operator.id());
    policy.meta().namespace == ensemble.meta().namespace
        && (is_foreign || labels.get(NAME_LABEL) == ensemble.meta().name.as_ref() && admits_us())
}

/// Returns the labels of the pods, including pods that do not exist yet: a port must not be open while they start.
fn member_labels(ensemble: &Ensemble, template: &PodTemplateSpec, observation: &Observation) -> Vec<Labels> {
    let common = template.metadata.as_ref().and_then(|metadata| metadata.labels.clone()).unwrap_or_default();
    let missing = (0..ensemble.spec.replicas).filter(|ordinal| !observation.pods.contains_key(ordinal));
    let coming = missing.map(|ordinal| {
        let mut labels = common.clone();
        labels.insert("statefulset.kubernetes.io/pod-name".to_owned(), ensemble.names.pod(ordinal));
        labels.insert("apps.kubernetes.io/pod-index".to_owned(), ordinal.to_string());
        labels
    });
    observation.pods.values().map(|pod| pod.labels().clone()).chain(coming).collect()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::networking::v1::NetworkPolicy;
    use zke_api::ZkEnsemble;

    use super::*;
    use crate::ensemble::plan::template::WantedTemplate;

    fn object(namespace: &str, name: &str) -> ZkEnsemble {
        let metadata = format!("{{name: {name}, namespace: {namespace}, uid: u}}");
        crate::tests::from_yaml(&format!(
            "{{metadata: {metadata}, spec: {{replicas: 3, storage: {{size: 5Gi}}}}}}"
        ))
        .unwrap()
    }

    fn foreign(name: &str, types: &str, selector: &str) -> NetworkPolicy {
        let spec = format!("{{policyTypes: [{types}], podSelector: {{{selector}}}}}");
        crate::tests::from_yaml(&format!("{{metadata: {{name: {name}, namespace: retail}}, spec: {spec}}}"))
            .unwrap()
    }

    #[test]
    fn only_a_policy_that_selects_a_member_for_ingress_removes_our_rules_for_clients() {
        let (shop, operator) = (Ensemble::resolve(object("retail", "shop")), OperatorPods::default());
        let mut observation = Observation::default();
        let pod = "{metadata: {labels: {zkensemble.dev/name: shop, set-by: webhook}}}";
        observation.pods.insert(0, crate::tests::from_yaml(pod).unwrap());
        let pods = member_labels(&shop, &WantedTemplate::of_spec(&shop).pods, &observation);
        for (types, selector, rules) in [
            ("Ingress", "", 2),
            ("Egress, Ingress", "matchLabels: {app.kubernetes.io/name: zkd}", 2),
            ("Ingress", "matchLabels: {set-by: webhook}", 2),
            ("Ingress", "matchLabels: {statefulset.kubernetes.io/pod-name: shop-2}", 2),
            ("Ingress", "matchExpressions: [{key: app, operator: NotIn, values: [web]}]", 2),
            ("Ingress", "matchExpressions: [{key: app, operator: OfALaterKubernetes}]", 2),
            ("Ingress", "matchExpressions: [{key: zkensemble.dev/name, operator: DoesNotExist}]", 4),
            ("Ingress", "matchLabels: {zkensemble.dev/name: other}", 4),
            ("Egress", "", 4),
        ] {
            let policies =
                Policies(vec![foreign("theirs", types, selector), network_policy(&shop, &operator, &[])]);
            let built = network_policy(&shop, &operator, &policies.others(&shop, &pods));
            assert_eq!(built.spec.unwrap().ingress.unwrap().len(), rules, "{types} {selector}");
        }
    }

    #[test]
    fn a_policy_of_others_with_our_name_is_not_ours() {
        let shop = Ensemble::resolve(object("retail", "shop"));
        assert!(Policies(vec![foreign("shop-members", "Ingress", "")]).own(&shop).is_none());
        assert!(Policies(vec![network_policy(&shop, &OperatorPods::default(), &[])]).own(&shop).is_some());
    }

    #[test]
    fn a_change_triggers_only_the_ensembles_that_it_concerns() {
        let ensembles = [object("retail", "shop"), object("retail", "stock"), object("bank", "shop")];
        let (shop, we) = (Ensemble::resolve(ensembles[0].clone()), OperatorPods::default());
        let triggered =
            |policy: NetworkPolicy| ensembles.each_ref().map(|ensemble| concerns(&policy, ensemble, &we));
        assert_eq!(triggered(foreign("deny", "Ingress", "")), [true, true, false]);
        let mut labelled = foreign("deny", "Ingress", "");
        labelled.labels_mut().insert(MANAGED_BY_LABEL.to_owned(), FIELD_MANAGER.to_owned());
        assert_eq!(triggered(labelled), [true, true, false]);
        assert_eq!(triggered(network_policy(&shop, &we, &[])), [true, false, false]);
        let second = OperatorPods { pod_namespace: "second".to_owned(), ..we.clone() };
        assert_eq!(triggered(network_policy(&shop, &second, &[])), [false; 3]);
    }
}
