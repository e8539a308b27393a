//! The other objects that the spec of an ensemble names. This module is pure.

use std::collections::BTreeSet;

use kube::api::ObjectMeta;
use serde_json::Value;

const OWN_CERTIFICATE: &str = "the operator issues the TLS certificate, and clients need its new CA";
/// The fields that name a Secret, and the consequence if the field is removed.
const SECRETS: [(&str, &str); 5] = [
    ("/tls/internal/caSecretRef", "the operator creates its own CA for TLS between the members"),
    ("/tls/client/secretRef", OWN_CERTIFICATE),
    ("/tls/client/clientCASecretRef", "the TLS certificates of its CAs are refused"),
    (SUPER_USER, "there is no super user"),
    ("/auth/usersSecretRef", "its users cannot log in"),
];
pub const SUPER_USER: &str = "/auth/superDigestSecretRef";
/// The fields of a pod that refer to an object, and its kind.
const POD_REFERENCES: [(&str, &str); 6] = [
    ("secret", "Secret"),
    ("secretRef", "Secret"),
    ("secretKeyRef", "Secret"),
    ("configMap", "ConfigMap"),
    ("configMapRef", "ConfigMap"),
    ("configMapKeyRef", "ConfigMap"),
];

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need {
    /// The API group. All these kinds have the version v1.
    pub group: &'static str,
    pub kind: &'static str,
    pub name: String,
    /// The JSON pointer of the field in the spec.
    pub field: &'static str,
    pub if_missing: IfMissing,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IfMissing {
    /// The field can be removed, with this consequence.
    Removable(&'static str),
    PodsWait,
    ImageMayFail,
    VolumesWait,
}

impl Need {
    /// Returns a warning if the object, which has this metadata, may be deleted with a Helm release.
    pub fn shared_with_release(&self, found: &ObjectMeta) -> Option<String> {
        let (Self { kind, name, .. }, annotations) = (self, found.annotations.as_ref()?);
        // An object for the whole cluster is not part of the original's release.
        let release = annotations.get("meta.helm.sh/release-name").filter(|_| found.namespace.is_some())?;
        Some(format!(
            "the new ensemble also uses {kind} {name}, which helm uninstall {release} may delete: name a copy in its spec before that"
        ))
    }
}

pub fn needs(spec: &Value) -> BTreeSet<Need> {
    use IfMissing::{ImageMayFail, PodsWait, Removable, VolumesWait};
    let mut all = BTreeSet::new();
    let mut add = |group, kind, field, name: &Value, if_missing| {
        all.extend(name.as_str().map(|name| Need { group, kind, name: name.to_owned(), field, if_missing }));
    };
    let at = |field: &str| spec.pointer(field).unwrap_or(&Value::Null);
    for (field, consequence) in SECRETS {
        add("", "Secret", field, &at(field)["name"], Removable(consequence));
    }
    add(
        "",
        "Secret",
        "/auth/kerberos",
        at("/auth/kerberos/keytabSecretRef/name"),
        Removable("Kerberos users cannot log in"),
    );
    let issuer = at("/tls/client/certManager/issuerRef");
    // The version and the scope of an external issuer are unknown.
    if issuer["group"].is_null() || issuer["group"] == "cert-manager.io" {
        let kind = if issuer["kind"] == "ClusterIssuer" { "ClusterIssuer" } else { "Issuer" };
        add("cert-manager.io", kind, "/tls/client/certManager", &issuer["name"], Removable(OWN_CERTIFICATE));
    }
    for secret in at("/image/pullSecrets").as_array().into_iter().flatten() {
        add("", "Secret", "/image/pullSecrets", &secret["name"], ImageMayFail);
    }
    for (group, kind, field, if_missing) in [
        ("storage.k8s.io", "StorageClass", "/storage/storageClassName", VolumesWait),
        (
            "scheduling.k8s.io",
            "PriorityClass",
            "/scheduling/priorityClassName",
            Removable("the pods have the default priority"),
        ),
        (
            "",
            "ServiceAccount",
            "/podTemplate/spec/serviceAccountName",
            Removable("the pods use the default account"),
        ),
    ] {
        add(group, kind, field, at(field), if_missing);
    }
    pod_references(at("/podTemplate/spec"), &mut |kind, name| add("", kind, "/podTemplate", name, PodsWait));
    all
}

fn pod_references(value: &Value, found: &mut impl FnMut(&'static str, &Value)) {
    for (field, kind) in POD_REFERENCES {
        if let Some(reference) = value.get(field).filter(|reference| reference["optional"] != true) {
            found(kind, reference.get("secretName").unwrap_or(&reference["name"]));
        }
    }
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    fields.chain(value.as_array().into_iter().flatten()).for_each(|inner| pod_references(inner, found));
}
