//! The status of a ZkUser. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use zke_admin::users::UsersFile;
use zke_api::condition::{self, AVAILABLE, READY, STALLED, condition};
use zke_api::{Authentication, ZkEnsembleStatus, ZkUser, ZkUserStatus};
use zke_config::java_options::has_placeholder;

use crate::access::users::{Credential, USERS_MAX, secret_name};
use crate::error::Error;

#[derive(Debug)]
pub enum State {
    NoEnsemble,
    /// The Secret with the password does not exist. Another controller may still create it.
    NoPassword(String),
    /// The ensemble does not accept this kind of credentials.
    NotOffered,
    /// The credentials are not in the members' Secret.
    NotPassed,
    /// The ensemble's spec has a user of the same name.
    Shadowed,
    /// The members have not read the credentials yet.
    NotRead,
    Accepted,
    /// The members accept the password, but Java would read another one from a JAAS file.
    AcceptedWithoutJaas,
    Failed(Error),
}

/// Returns the last status, with the fields that follow from the spec.
pub fn of_spec(user: &ZkUser) -> ZkUserStatus {
    let identity = match user.spec.authentication {
        Authentication::Certificate => format!("x509:CN={}", user.name_any()),
        Authentication::Password => format!("sasl:{}", user.name_any()),
    };
    ZkUserStatus {
        observed_generation: user.metadata.generation,
        identity: Some(identity),
        secret_name: Some(secret_name(user)),
        ..user.status.clone().unwrap_or_default()
    }
}

impl State {
    /// Determines the state of a credential.
    pub fn of(
        user: &ZkUser,
        credential: Option<Credential>,
        file: &UsersFile,
        ensemble: &ZkEnsembleStatus,
    ) -> Self {
        match &credential {
            Some(Credential::Password { user, password }) if file.requested.get(user) == Some(password) => {
                if file.passwords().get(user) != Some(password) {
                    return Self::Shadowed;
                }
            }
            Some(Credential::Certificate { holder })
                if file.certificates.iter().any(|it| it.holders.contains(holder)) => {}
            _ => return Self::NotPassed,
        }
        let is_read = condition::is_true(&ensemble.conditions, AVAILABLE)
            && ensemble.access.iter().any(|it| it.revision == file.revision && it.waiting_for.is_empty());
        // The revision also changes when other users change.
        let was_read = user.status.iter().any(|status| condition::is_true(&status.conditions, READY));
        match credential {
            _ if !is_read && !was_read => Self::NotRead,
            Some(Credential::Password { password, .. }) if has_placeholder(&password) => {
                Self::AcceptedWithoutJaas
            }
            _ => Self::Accepted,
        }
    }

    pub fn report(&self, user: &ZkUser, status: &mut ZkUserStatus, now: Timestamp) {
        let (reason, message) = self.reason_and_message(user);
        let said =
            |type_, holds| condition(type_, holds, reason, &message, user.metadata.generation, Time(now));
        condition::set(
            &mut status.conditions,
            said(READY, matches!(self, Self::Accepted | Self::AcceptedWithoutJaas)),
        );
        if matches!(self, Self::NotOffered | Self::Shadowed | Self::Failed(_)) {
            condition::set(&mut status.conditions, said(STALLED, true));
        } else {
            condition::clear(&mut status.conditions, STALLED);
        }
    }

    fn reason_and_message(&self, user: &ZkUser) -> (&'static str, String) {
        let ensemble = format!("ZkEnsemble {}", user.spec.ensemble_ref.name);
        match self {
            Self::NoEnsemble => ("EnsembleNotFound", format!("there is no {ensemble} in this namespace")),
            Self::NoPassword(secret) => (
                "PasswordNotFound",
                format!("there is no Secret {secret}: create it, or correct spec.passwordSecretRef"),
            ),
            Self::NotOffered if user.spec.authentication == Authentication::Certificate => (
                "TLSDisabled",
                format!(
                    "this user logs in with a certificate, which needs TLS for clients: set \
                     spec.tls.client.mode in {ensemble}"
                ),
            ),
            Self::NotOffered => (
                "AuthDisabled",
                format!("authentication is not enabled in {ensemble}: add `auth: {{}}` to its spec"),
            ),
            Self::NotPassed => (
                "WaitingForEnsemble",
                format!(
                    "the operator has not added the user to {ensemble} yet. If this lasts, see the \
                     conditions of the ZkEnsemble. Check that its spec.suspend is not set, and that it has \
                     at most {USERS_MAX} ZkUsers"
                ),
            ),
            Self::Shadowed => (
                "UserExists",
                format!("a Secret in spec.auth of {ensemble} has a user of this name: choose another name"),
            ),
            Self::NotRead => {
                ("WaitingForMembers", format!("waiting until the members of {ensemble} accept the user"))
            }
            Self::Accepted => {
                ("Accepted", format!("{ensemble} accepts the credentials in Secret {}", secret_name(user)))
            }
            Self::AcceptedWithoutJaas => (
                "AcceptedWithoutJaas",
                format!(
                    "{ensemble} accepts the password in Secret {}. The Secret has no jaas.conf, because Java would \
                     replace ${{...}} in the password. For clients that need that file, choose another password",
                    secret_name(user)
                ),
            ),
            Self::Failed(error) => (error.reason(), error.chain()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_ready_only_after_all_members_have_read_its_password() {
        let manifest = "{metadata: {name: app}, spec: {ensembleRef: {name: zk}, authentication: Password}}";
        let user: ZkUser = crate::tests::from_yaml(manifest).unwrap();
        let reason_for = |password: &str, file: &str, access: &str| {
            let available =
                serde_json::json!(condition(AVAILABLE, true, "", "", None, Time(Timestamp::UNIX_EPOCH)));
            let status = format!("{{conditions: [{available}], access: {access}}}");
            let (file, status) =
                (crate::tests::from_yaml(file).unwrap(), crate::tests::from_yaml(&status).unwrap());
            let credential = Credential::Password { user: "app".into(), password: password.into() };
            State::of(&user, Some(credential), &file, &status).reason_and_message(&user).0
        };
        let reason = |file, access| reason_for("new", file, access);
        let expanded = "{revision: b, requested: {app: '${a}'}}";
        assert_eq!(reason_for("${a}", expanded, "{revision: b}"), "AcceptedWithoutJaas");
        let passed = "{revision: b, requested: {app: new}}";
        assert_eq!(reason("{revision: a, requested: {app: old}}", "{revision: a}"), "WaitingForEnsemble");
        assert_eq!(reason(passed, "{revision: a}"), "WaitingForMembers");
        assert_eq!(reason(passed, "{revision: b, waitingFor: [zk-1]}"), "WaitingForMembers");
        assert_eq!(reason(passed, "{revision: b}"), "Accepted");
        assert_eq!(reason("{requested: {app: new}, listed: {app: other}}", "{revision: b}"), "UserExists");
    }
}
