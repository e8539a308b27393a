//! Finds the Secrets of ZkUsers, and reads the credentials that members get from them.

use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, ObjectMeta};
use kube::core::DeserializeGuard;
use kube::{Api, Client, Resource, ResourceExt};
use zke_admin::users::UsersFile;
use zke_api::{Authentication, PasswordRef, USER_LABEL, ZkUser};
use zke_net::certificate::holder;

use crate::access::sources::{self, Field};
use crate::certificates::secrets::{self, Data, bytes};
use crate::certificates::signing::der;
use crate::error::Error;
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::model::ensemble::Ensemble;

/// The maximum number of ZkUsers per ensemble. Each reconciliation of the ensemble reads all their Secrets.
pub const USERS_MAX: usize = 200;
/// The limit of concurrent calls. It leaves the API server capacity for the reconciliations of ensembles.
pub const CALLS_AT_A_TIME: u16 = 8;

/// The data with which members authenticate a user.
pub enum Credential {
    Password {
        user: String,
        password: String,
    },
    /// The password in the Secret is invalid. The previous password stays valid.
    Mistyped {
        user: String,
    },
    Certificate {
        holder: String,
    },
}

impl Credential {
    /// Reads the credential from a ZkUser's Secret. `None` if the Secret has none for this user.
    pub fn read(user: &ZkUser, data: &Data) -> Option<Self> {
        match user.spec.authentication {
            Authentication::Certificate => {
                let certificate = der(&data.get("tls.crt")?.0)?;
                let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).ok()?;
                let name = parsed.subject().iter_common_name().next()?.as_str().ok()?;
                // The right to write this Secret must not be enough to admit the revoked certificate of another user.
                if name != user.name_any() {
                    return None;
                }
                Some(Self::Certificate { holder: holder(&certificate)? })
            }
            Authentication::Password => match sources::password(data, "password") {
                Ok(password) => Some(Self::Password { user: user.name_any(), password }),
                Err(_) => data.contains_key("password").then(|| Self::Mistyped { user: user.name_any() }),
            },
        }
    }
}

/// Replaces the ZkUsers in the members' file.
pub fn admit(credentials: Vec<Credential>, file: &mut UsersFile) {
    let (mut holders, mut before) = (Vec::new(), std::mem::take(&mut file.requested));
    for credential in credentials {
        match credential {
            Credential::Password { user, password } => file.requested.extend([(user, password)]),
            Credential::Mistyped { user } => file.requested.extend(before.remove_entry(&user)),
            Credential::Certificate { holder } => holders.push(holder),
        }
    }
    if let Some(certificates) = &mut file.certificates {
        certificates.holders = holders.into_iter().collect();
    }
}

/// Returns the credentials of the ensemble's ZkUsers. If there are too many ZkUsers, only the oldest are included.
pub async fn credentials_of_all(client: &Client, ensemble: &Ensemble) -> Result<Vec<Credential>, Error> {
    let names = &ensemble.names;
    let api: Api<DeserializeGuard<ZkUser>> = Api::namespaced(client.clone(), &names.namespace);
    let listed = api.list(&ListParams::default()).await.map_err(Error::kubernetes("listing the ZkUsers"))?;
    let mut users: Vec<_> = listed.into_iter().filter_map(|user| user.0.ok()).collect();
    users.retain(|user| {
        user.spec.ensemble_ref.name == names.name && user.metadata.deletion_timestamp.is_none()
    });
    users.sort_by_key(ResourceExt::creation_timestamp);
    let read = |user: ZkUser| async move {
        let found = secrets::read(client, &names.namespace, &secret_name(&user)).await?;
        let own = found.filter(|secret| owns(&user, &secret.metadata));
        let mut data = secrets::data(own.as_ref());
        // The members get a new password before the user's Secret does.
        if let Some(source) = user.spec.password_secret_ref.as_ref().filter(|_| own.is_some())
            && let Some(secret) = secrets::read(client, &names.namespace, &source.name).await?
        {
            // An unusable source changes nothing, and the status of the ZkUser reports it.
            copy_password(secret, source, &mut data).ok();
        }
        Ok::<_, Error>(Credential::read(&user, &data))
    };
    let reads = stream::iter(users).take(USERS_MAX).map(read).buffered(CALLS_AT_A_TIME.into());
    Ok(reads.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
}

/// Replaces the known password by that of the Secret which `source` names.
pub fn copy_password(secret: Secret, source: &PasswordRef, known: &mut Data) -> Result<(), Error> {
    let password = sources::content(secret, Field::Password)
        .and_then(|data| sources::password(&data, &source.key))
        .map_err(|problem| Error::Source {
            secret: source.name.clone(),
            field: Field::Password.path(),
            problem,
        })?;
    known.insert("password".to_owned(), bytes(&password));
    Ok(())
}

/// Whether the Secret was written for a ZkUser that is deleted, cannot be parsed, or uses another Secret.
/// `--cascade=orphan` keeps the Secret of a deleted ZkUser.
pub async fn is_revoked(client: &Client, secret: &Secret) -> Result<bool, Error> {
    let Some(name) = secret.labels().get(USER_LABEL) else { return Ok(false) };
    let api: Api<DeserializeGuard<ZkUser>> =
        Api::namespaced(client.clone(), &secret.namespace().unwrap_or_default());
    let found = api.get_opt(name).await.map_err(Error::kubernetes("reading the ZkUser of a Secret"))?;
    Ok(!found.and_then(|user| user.0.ok()).is_some_and(|user| uses(&user, &secret.metadata)))
}

pub fn secret_name(user: &ZkUser) -> String {
    user.spec.secret_name.clone().unwrap_or_else(|| user.name_any())
}

pub fn metadata(user: &ZkUser) -> ObjectMeta {
    let labels = [(USER_LABEL.into(), user.name_any()), (MANAGED_BY_LABEL.into(), FIELD_MANAGER.into())];
    ObjectMeta {
        name: Some(secret_name(user)),
        namespace: user.namespace(),
        labels: Some(labels.into()),
        owner_references: user.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

/// Whether the Secret belongs to the ZkUser. A Secret that a backup tool has restored has no owner, and is recognised
/// by its label.
pub fn owns(user: &ZkUser, secret: &ObjectMeta) -> bool {
    match secret.owner_references.as_deref().unwrap_or_default() {
        [] => secret.labels.as_ref().and_then(|labels| labels.get(USER_LABEL)) == Some(&user.name_any()),
        owners => owners.iter().any(|owner| Some(&owner.uid) == user.metadata.uid.as_ref()),
    }
}

/// Whether the Secret has the current credentials of the ZkUser.
fn uses(user: &ZkUser, secret: &ObjectMeta) -> bool {
    user.metadata.deletion_timestamp.is_none() && secret.name == Some(secret_name(user)) && owns(user, secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_orphaned_secret_counts_only_while_a_user_of_its_name_uses_it() {
        let user = |metadata: &str, secret: &str| {
            let spec = format!("{{ensembleRef: {{name: zk}}, secretName: {secret}}}");
            crate::tests::from_yaml::<ZkUser>(&format!("{{metadata: {{{metadata}}}, spec: {spec}}}")).unwrap()
        };
        let admin = user("name: admin, uid: u", "root");
        let orphaned = ObjectMeta { owner_references: None, ..metadata(&admin) };
        assert!(uses(&admin, &metadata(&admin)) && uses(&admin, &orphaned));
        assert!(!uses(
            &user("name: admin, uid: u, deletionTimestamp: '2026-01-01T00:00:00Z'", "root"),
            &orphaned
        ));
        assert!(!uses(&user("name: admin, uid: v", "other"), &orphaned));
    }
}
