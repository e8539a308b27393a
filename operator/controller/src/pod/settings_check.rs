//! Checks the settings of a member by the rules with which the server starts. Pure.

use std::path::Path;

use k8s_openapi::api::core::v1::{Container, EnvVar};
use zke_config::secrecy::is_secret;
use zke_config::settings::Settings;
use zke_config::zoo_cfg::{Trusted, config};
use zke_config::{ConfigError, Origin};

use crate::model::ensemble::Ensemble;
use crate::model::image;
use crate::pod::pod_template::CONTAINER;
use crate::pod::{Template, zoo_cfg};

/// The version of the server whose rules the operator has.
const VERSION: &str = env!("CARGO_PKG_VERSION");
const VARIABLE_PREFIX: &str = "ZKD_";

/// The result of the check. A message names the setting, and shows no secret.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Accepted,
    /// No member would start.
    Refused(String),
    /// The rules refuse a value, but the members may have other rules or other values.
    Doubtful(String),
}

pub fn check(ensemble: &Ensemble) -> Verdict {
    // A refused `spec.podTemplate` has its own report.
    let Ok(template) = Template::try_render(ensemble) else { return Verdict::Accepted };
    let mut containers = template.pods.spec.into_iter().flat_map(|spec| spec.containers);
    let server = containers.find(|container| container.name == CONTAINER).unwrap_or_default();
    let Some(problem) = problem(ensemble, &server) else { return Verdict::Accepted };
    let doubt = if !has_our_version(ensemble) {
        format!("the image {} may have other rules", ensemble.image())
    } else if has_unknown_settings(&server) {
        "variables from a ConfigMap or Secret may change it".to_owned()
    } else {
        return Verdict::Refused(format!(
            "no member would start with this setting, so pods are not changed: {problem}"
        ));
    };
    Verdict::Doubtful(format!("zkd {VERSION} refuses {problem}. The setting is used, because {doubt}"))
}

fn problem(ensemble: &Ensemble, server: &Container) -> Option<String> {
    let (mut settings, file) = (Settings::new(&[]), Path::new("zoo.cfg"));
    if ensemble.kerberos().is_some() {
        settings = settings.with_kerberos();
    }
    settings.add_file(file, &zoo_cfg::settings(ensemble));
    let variables = server.env.iter().flatten();
    settings
        .add_environment(variables.filter_map(|variable| Some((variable.name.clone(), value(variable)?))));
    let pod = ensemble.names.pod(0);
    Some(match config(&mut settings, file, Some(&pod), Trusted::Loopback, |_| Ok(String::new())).err()? {
        // The user never sees the file, so a line number does not help.
        ConfigError::Refused { origin: Origin::Line { .. }, problem } => problem,
        error => error.to_string(),
    })
}

/// Returns `None` for a value that only the kubelet resolves.
fn value(variable: &EnvVar) -> Option<String> {
    Some(variable.value.clone().unwrap_or_default())
        .filter(|value| variable.value_from.is_none() && !value.contains("$("))
}

/// Whether the environment may have settings that the spec does not show. No other setting depends on a secret one.
fn has_unknown_settings(server: &Container) -> bool {
    let mut prefixes =
        server.env_from.iter().flatten().map(|source| source.prefix.as_deref().unwrap_or_default());
    let mut unknown = server.env.iter().flatten().filter(|variable| value(variable).is_none());
    prefixes.any(|prefix| VARIABLE_PREFIX.starts_with(prefix) || prefix.starts_with(VARIABLE_PREFIX))
        || unknown.any(|variable| variable.name.starts_with(VARIABLE_PREFIX) && !is_secret(&variable.name))
}

/// Whether the image has [`VERSION`]. If its name shows no version, the members must have reported it.
fn has_our_version(ensemble: &Ensemble) -> bool {
    image::adopt(&mut zke_api::Image::default(), &ensemble.image()).map_or_else(
        || ensemble.version == VERSION && ensemble.status.current_version.as_deref() == Some(VERSION),
        |version| version == VERSION,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_refused_only_if_no_member_could_start() {
        let extra = |entries: &str| format!("server: {{extraConfig: {{{entries}}}}}");
        let with = |fields: &str| format!("podTemplate: {{spec: {{containers: [{{name: zkd, {fields}}}]}}}}");
        let mistyped = |more: &str| format!("{}, {more}", extra("snapCount: 50k"));
        let rules = |rule: &str| {
            format!("auth: {{kerberos: {{keytabSecretRef: {{name: k}}, authToLocal: ['{rule}']}}}}")
        };
        let secret = "env: [{name: ZKD_DIGESTAUTHENTICATIONPROVIDER_SUPERDIGEST, valueFrom: {}}]";
        for (spec, verdict, words) in [
            (extra("snapCount: '50000'"), "Accepted", ""),
            (
                "tls: {client: {mode: Required}}, auth: {requireAuthentication: true}".to_owned(),
                "Accepted",
                "",
            ),
            (rules("DEFAULT"), "Accepted", ""),
            (rules("RULE:[1:$2]"), "Refused", "auth_to_local"),
            (extra("snapCount: 50k"), "Refused", "changed: snapCount=50k: write a whole number"),
            (extra("minSessionTimeout: '90000'"), "Refused", "above the largest"),
            (extra("DigestAuthenticationProvider.superDigest: sesame"), "Refused", "superDigest=(hidden)"),
            (with("env: [{name: ZKD_SNAPCOUNT, value: x}]"), "Refused", "ZKD_SNAPCOUNT"),
            (with("env: [{name: ZKD_SNAPCOUNT, value: $(N)}]"), "Accepted", ""),
            (mistyped(&with("env: [{name: ZKD_SNAPCOUNT, value: '7'}]")), "Accepted", ""),
            (mistyped(&with(secret)), "Refused", "snapCount"),
            (mistyped(&with("envFrom: [{configMapRef: {name: a}}]")), "Doubtful", "variables"),
            (mistyped("version: 0.2.0"), "Doubtful", "snapCount=50k"),
            (mistyped("image: {tag: 0.2.0}"), "Doubtful", "zkd:0.2.0"),
            (mistyped("image: {tag: nightly}"), "Refused", "snapCount"),
        ] {
            let manifest = format!(
                "{{metadata: {{name: zk, namespace: a}}, status: {{currentVersion: {VERSION}}}, \
                 spec: {{replicas: 1, storage: {{size: 1Gi}}, {spec}}}}}"
            );
            let said =
                format!("{:?}", check(&Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap())));
            assert!(said.starts_with(verdict) && said.contains(words), "{spec}: {said}");
        }
    }
}
