//! The settings and volumes of members with `spec.bootstrap.follow`. Pure.

use k8s_openapi::api::core::v1::{SecretVolumeSource, Volume};
use zke_api::{Follow, SecretRef};

const TLS_PATH: &str = "/etc/zkd-follow-tls";
const LOGIN_PATH: &str = "/etc/zkd-follow-login";

pub fn settings(follow: &Follow) -> Vec<(&'static str, String)> {
    let mut settings = vec![("zke.follow", follow.servers.join(","))];
    if let Some(tls) = &follow.tls {
        settings.extend([
            ("zke.follow.ssl.keyStore.location", format!("{TLS_PATH}/tls.crt")),
            ("zke.follow.ssl.keyStore.type", "PEM".to_owned()),
            ("zke.follow.ssl.keyFile", format!("{TLS_PATH}/tls.key")),
            ("zke.follow.ssl.trustStore.location", format!("{TLS_PATH}/ca.crt")),
            ("zke.follow.ssl.trustStore.type", "PEM".to_owned()),
            ("zke.follow.ssl.hostnameVerification", (!tls.skip_hostname_verification).to_string()),
        ]);
    }
    if let Some(login) = &follow.login {
        settings.extend([
            ("zke.follow.user", login.user.clone()),
            ("zke.follow.passwordPath", format!("{LOGIN_PATH}/password")),
        ]);
    }
    settings
}

/// Returns the volumes, each with its mount path.
pub fn volumes(follow: &Follow) -> impl Iterator<Item = (Volume, &'static str)> {
    let volume = |name: &str, secret: &SecretRef| Volume {
        name: name.to_owned(),
        // The Secret may be deleted with the old servers, and members must still start then.
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret.name.clone()),
            optional: Some(true),
            default_mode: Some(0o440),
            items: None,
        }),
        ..Volume::default()
    };
    let tls = follow.tls.as_ref().map(|tls| (volume("follow-tls", &tls.secret_ref), TLS_PATH));
    tls.into_iter().chain(
        follow.login.as_ref().map(|login| (volume("follow-login", &login.password_secret_ref), LOGIN_PATH)),
    )
}
