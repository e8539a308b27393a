//! The settings and volumes of members with `spec.auth.kerberos`. Pure.

use k8s_openapi::api::core::v1::{KeyToPath, SecretVolumeSource, Volume};
use zke_api::Kerberos;

const KEYTAB_PATH: &str = "/etc/zkd-kerberos";
const KEY: &str = "keytab";
/// The folder in which MIT's library keeps its replay cache.
const REPLAYS_PATH: &str = "/var/tmp";

pub fn settings(kerberos: &Kerberos) -> [(&'static str, String); 4] {
    let rules = kerberos.auth_to_local.join(" ").replace('\\', r"\\");
    [
        ("zke.keytab", format!("{KEYTAB_PATH}/{KEY}")),
        ("security.auth_to_local", if rules.is_empty() { "DEFAULT".to_owned() } else { rules }),
        ("kerberos.removeHostFromPrincipal", kerberos.remove_host_from_principal.to_string()),
        ("kerberos.removeRealmFromPrincipal", kerberos.remove_realm_from_principal.to_string()),
    ]
}

/// Returns the volumes, each with its mount path.
pub fn volumes(kerberos: &Kerberos) -> [(Volume, &'static str); 2] {
    let secret = SecretVolumeSource {
        secret_name: Some(kerberos.keytab_secret_ref.name.clone()),
        // If the key is missing, the kubelet says so, and a running member keeps its file.
        items: Some(vec![KeyToPath { key: KEY.to_owned(), path: KEY.to_owned(), mode: Some(0o440) }]),
        ..SecretVolumeSource::default()
    };
    let named = |name: &str| Volume { name: name.to_owned(), ..Volume::default() };
    [
        (Volume { secret: Some(secret), ..named("keytab") }, KEYTAB_PATH),
        (Volume { empty_dir: Some(Default::default()), ..named("replays") }, REPLAYS_PATH),
    ]
}
