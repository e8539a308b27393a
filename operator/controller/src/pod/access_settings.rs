//! The lines of `zoo.cfg` for users and for TLS with clients. Members restart when these lines change, but not when
//! users or certificates change. Pure.

use zke_api::TlsMode;

use crate::access::files::{CLIENT_CAS, USERS};
use crate::model::ensemble::Ensemble;
use crate::pod::kerberos;
use crate::pod::zoo_cfg::ZooCfg;

/// The path at which members mount the Secret.
pub const ACCESS_PATH: &str = "/etc/zkd-access";

pub fn settings(ensemble: &Ensemble) -> impl Iterator<Item = (&'static str, String)> {
    let (auth, tls) = (ensemble.auth(), ensemble.client_tls());
    let file = |name| format!("{ACCESS_PATH}/{name}");
    let has_client_cas = tls.is_some_and(|tls| tls.client_ca_secret_ref.is_some());
    // The chart ignores certificates without a CA for them, and accepts none in place of a required password. zkd
    // accepts those of ZkUsers in any case.
    let client_auth = match auth.require_client_cert {
        true => "need",
        false if ensemble.spec.chart_compatible && !has_client_cas => "none",
        false => "want",
    };
    let needs_password = ensemble.spec.chart_compatible && auth.users_secret_ref.is_some();
    let schemes = if needs_password { "sasl,k8s" } else { "sasl,x509,k8s" };
    let settings = [
        (ensemble.has_access(), "zke.usersFile", file(USERS)),
        (!auth.enforce_acl, "skipACL", "yes".into()),
        (auth.require_authentication, "enforce.auth.enabled", "true".into()),
        // The digest scheme is left out, because it accepts any name. The password of a known user also proves its SASL
        // identity.
        (auth.require_authentication, "enforce.auth.schemes", schemes.into()),
        (tls.is_some(), "secureClientPort", ensemble.names.secure_port().1.to_string()),
        (tls.is_some(), "ssl.keyStore.location", file("tls.crt")),
        (tls.is_some(), "zke.ssl.keyFile", file("tls.key")),
        (tls.is_some(), "ssl.trustStore.location", file(CLIENT_CAS)),
        (tls.is_some(), "ssl.clientAuth", client_auth.into()),
        (tls.is_some_and(|tls| tls.port_unification), "client.portUnification", "true".into()),
        (tls.is_some_and(|tls| tls.mode == TlsMode::Required), "zke.requireTls", "true".into()),
    ];
    settings
        .into_iter()
        .filter_map(|(is_set, key, value)| is_set.then_some((key, value)))
        .chain(ensemble.kerberos().into_iter().flat_map(kerberos::settings))
}

/// Returns the mode of a member with this configuration. `None` if it has no users either.
pub fn tls_mode(zoo_cfg: &ZooCfg) -> Option<TlsMode> {
    let keys = [
        ("zke.requireTls=", TlsMode::Required),
        ("secureClientPort=", TlsMode::Optional),
        ("zke.usersFile=", TlsMode::Disabled),
    ];
    keys.into_iter()
        .find(|(key, _)| zoo_cfg.text.lines().any(|line| line.starts_with(key)))
        .map(|(_, mode)| mode)
}

/// Removes the requirements for clients that the `latched` configuration does not have yet, and returns their fields.
/// While a source is unusable, they could lock all clients out. A requirement that is latched is never removed.
pub fn hold_back(asked: &mut Ensemble, latched: &ZooCfg) -> Vec<&'static str> {
    let has = |setting: &str| latched.text.lines().any(|line| line == setting);
    // A new ensemble also has a template without TLS while it waits for its certificate, but no clients to lock out.
    let needs_no_cert = has("ssl.clientAuth=want") || asked.is_initialized() && !has("ssl.clientAuth=need");
    let Some(auth) = &mut asked.spec.auth else { return Vec::new() };
    let mut held = Vec::new();
    if auth.require_authentication && !has("enforce.auth.enabled=true") {
        auth.require_authentication = false;
        held.push("requireAuthentication");
    }
    if auth.require_client_cert && needs_no_cert {
        auth.require_client_cert = false;
        held.push("requireClientCert");
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::Template;

    #[test]
    fn only_new_requirements_for_clients_are_held_back() {
        let ensemble = |auth: &str| {
            let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {name: shop, uid: u}, \
                            spec: {replicas: 3, storage: {size: 5Gi}, tls: {client: {mode: Optional}}, auth: AUTH}}";
            Ensemble::resolve(crate::tests::from_yaml(&manifest.replace("AUTH", auth)).unwrap())
        };
        let both = "{requireAuthentication: true, requireClientCert: true}";
        for (before, held) in [
            ("{}", "requireAuthentication requireClientCert"),
            ("{requireAuthentication: true}", "requireClientCert"),
            (both, ""),
        ] {
            let (latched, mut asked) = (Template::render(&ensemble(before)), ensemble(both));
            assert_eq!(hold_back(&mut asked, &latched.zoo_cfg).join(" "), held);
            assert_eq!(Template::render(&asked), latched, "no member restarts");
        }
    }

    #[test]
    fn a_client_certificate_that_is_required_together_with_tls_is_held_back_if_clients_exist() {
        let ensemble = |access: &str, initialized: &str| {
            let manifest = format!(
                "{{metadata: {{name: shop, uid: u}}, spec: {{replicas: 3, storage: {{size: 5Gi}}, {access}}}, status: \
                 {{conditions: [{{type: Initialized, status: '{initialized}', lastTransitionTime: '2026-01-01T00:00:00Z'}}]}}}}"
            );
            Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap())
        };
        let access = "tls: {client: {mode: Required}}, auth: {requireClientCert: true}";
        for (initialized, held) in [("True", "requireClientCert"), ("False", "")] {
            let latched = Template::render(&ensemble("auth: {}", initialized));
            assert_eq!(hold_back(&mut ensemble(access, initialized), &latched.zoo_cfg).join(" "), held);
        }
    }
}
