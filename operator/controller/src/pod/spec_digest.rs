//! Computes a digest of all spec fields that affect the pods. Only the user can change the digest.
//!
//! A field with its default value counts as absent, so the digest stays the same when a later release adds a field.
//! Defaults in the schema never change, and a test makes sure of that.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zke_api::{DefaultImage, Image, Resources, Scheduling, Server, ZkEnsembleSpec};

use crate::model::ensemble::Ensemble;
use crate::pod::{access_settings, live};
use crate::text::digest;

/// Returns the digest, 16 hex digits. Settings that need no restart are not part of it.
pub fn spec_digest(ensemble: &Ensemble) -> String {
    let mut fixed = ensemble.clone();
    fixed.spec.server = live::reset(&ensemble.spec.server);
    digest(&(digest_with_live_settings(&fixed), ensemble.pod_ids))
}

/// Returns the digest of a template from an earlier release, whose members need a restart for every setting.
pub fn digest_with_live_settings(ensemble: &Ensemble) -> String {
    // All fields are listed, so that each new field must be assigned to one group: pods depend on it, or they do not.
    let ZkEnsembleSpec {
        image,
        server,
        scheduling,
        resources,
        pod_template,
        cluster_domain,
        chart_compatible,
        // If the spec has no version, it is the one that the ensemble already has.
        version: _,
        replicas: _,
        suspend: _,
        hibernate: _,
        // The prefix of the claims cannot change once there are pods.
        storage: _,
        // Pods depend on only some fields of `tls` and `auth`: see `switches`.
        tls: _,
        auth: _,
        services: _,
        inherited_metadata: _,
        job_resources: _,
        pod_disruption_budget: _,
        network_policy: _,
        update_policy: _,
        replace_policy: _,
        monitoring: _,
        bootstrap: _,
        progress_deadline_seconds: _,
    } = &ensemble.spec;
    let asked = json!({
        "version": ensemble.version,
        "restartedAt": ensemble.restarted_at,
        "clusterDomain": cluster_domain,
        // The overlay is kept as one value, because `null` and `{}` have a meaning in it.
        "podTemplate": pod_template.as_ref().filter(|overlay| **overlay != json!({})).map(digest),
        "access": switches(ensemble),
        "kerberos": ensemble.kerberos(),
        "follow": ensemble.follow(),
        "chart": chart_compatible.then(|| Vec::from_iter(access_settings::settings(ensemble))),
        "image": image,
        "server": server,
        "scheduling": scheduling,
        "resources": resources,
    });
    let defaults = json!({
        "restartedAt": null,
        "podTemplate": null,
        "access": null,
        "kerberos": null,
        "follow": null,
        "chart": null,
        "image": DefaultImage::default().complete(Image::default()),
        "server": live::reset(&Server::default()),
        "scheduling": Scheduling::default(),
        "resources": Resources::default(),
    });
    digest(&without_defaults(&asked, Some(&defaults)))
}

/// Returns the part of `tls` and `auth` that members read only at their start.
fn switches(ensemble: &Ensemble) -> Option<Value> {
    let (tls, auth) = (ensemble.client_tls().map(|tls| (tls.mode, tls.port_unification)), ensemble.auth());
    ensemble
        .has_access()
        .then(|| json!([tls, auth.require_authentication, auth.require_client_cert, auth.enforce_acl]))
}

/// Removes all default values. `None` if nothing is left. Keys are sorted, whatever order the JSON library keeps.
fn without_defaults(value: &Value, default: Option<&Value>) -> Option<Value> {
    match value {
        value if Some(value) == default => None,
        Value::Object(fields) => {
            let fields = fields.iter().filter_map(|(key, value)| {
                let default = default.and_then(|default| default.get(key));
                Some((key.clone(), without_defaults(value, default)?))
            });
            let fields: BTreeMap<_, _> = fields.collect();
            (!fields.is_empty()).then(|| Value::Object(fields.into_iter().collect()))
        }
        Value::Array(items) => {
            let items = items.iter().map(|item| without_defaults(item, None).unwrap_or_default());
            Some(Value::Array(items.collect()))
        }
        value => Some(value.clone()),
    }
}
