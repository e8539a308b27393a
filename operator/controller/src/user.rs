//! Reconciles ZkUsers: writes the Secret and the status of each. The reconciler of the ensemble collects these Secrets
//! and passes them to the members, so a deleted ZkUser is revoked without a finalizer.

mod credentials;
mod status;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, ObjectMeta, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Config, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{PredicateConfig, WatchStreamExt};
use kube::{Api, Client, Resource, ResourceExt};
use zke_api::{Authentication, ZkEnsemble, ZkUser, ZkUserStatus, condition};

pub use credentials::{Credential, admit};
pub use zke_api::USER_LABEL;

use crate::access::files::Files;
use crate::access::users_ca;
use crate::apply::apply_checked;
use crate::ensemble::Ensemble;
use crate::error::{Error, Kind, catch_panic};
use crate::metadata::inherit;
use crate::names::{FIELD_MANAGER, MANAGED_BY_LABEL};
use crate::reconcile::Context;
use crate::{malformed, requeue, secrets, watches};
use status::State;

/// The maximum number of ZkUsers per ensemble. Each reconciliation of the ensemble reads all their Secrets.
const USERS_MAX: usize = 200;
/// The limit of concurrent calls. It leaves the API server capacity for the reconciliations of ensembles.
const CALLS_AT_A_TIME: u16 = 8;
const AFTER_ERROR: Duration = Duration::from_secs(5);

pub type Guarded = DeserializeGuard<ZkUser>;
type GuardedEnsemble = DeserializeGuard<ZkEnsemble>;

/// Reconciles the users of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let runs = namespaces.iter().map(|namespace| {
        controller(context, *namespace)
            .run(|object, context| catch_panic(reconcile(object, context)), after_error, context.clone())
            .for_each(async |_| {})
    });
    join_all(runs).await;
}

/// Returns the credentials of the ensemble's ZkUsers. If there are too many ZkUsers, only the oldest are included.
pub async fn credentials_of_all(client: &Client, ensemble: &Ensemble) -> Result<Vec<Credential>, Error> {
    let names = &ensemble.names;
    let api: Api<Guarded> = Api::namespaced(client.clone(), &names.namespace);
    let listed = api.list(&ListParams::default()).await.map_err(Error::kubernetes("listing the ZkUsers"))?;
    let mut users: Vec<_> = listed.into_iter().filter_map(|user| user.0.ok()).collect();
    users.retain(|user| {
        user.spec.ensemble_ref.name == names.name && user.metadata.deletion_timestamp.is_none()
    });
    users.sort_by_key(ResourceExt::creation_timestamp);
    let read = |user: ZkUser| async move {
        let found = secrets::read(client, &names.namespace, &secret_name(&user)).await?;
        let own = found.filter(|secret| owns(&user, &secret.metadata));
        Ok::<_, Error>(Credential::read(&user, &secrets::data(own.as_ref())))
    };
    let reads = stream::iter(users).take(USERS_MAX).map(read).buffered(CALLS_AT_A_TIME.into());
    Ok(reads.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
}

/// Whether the Secret was written for a ZkUser that is deleted, cannot be parsed, or uses another Secret.
/// `--cascade=orphan` keeps the Secret of a deleted ZkUser.
pub async fn is_revoked(client: &Client, secret: &Secret) -> Result<bool, Error> {
    let Some(name) = secret.labels().get(USER_LABEL) else { return Ok(false) };
    let api: Api<Guarded> = Api::namespaced(client.clone(), &secret.namespace().unwrap_or_default());
    let found = api.get_opt(name).await.map_err(Error::kubernetes("reading the ZkUser of a Secret"))?;
    Ok(!found.and_then(|user| user.0.ok()).is_some_and(|user| uses(&user, &secret.metadata)))
}

/// A new revision of an ensemble's access triggers the reconciliation of its users, because a CA may have changed.
fn controller(context: &Context, namespace: Option<&str>) -> Controller<Guarded> {
    let revised = watches::objects::<GuardedEnsemble>(&context.watches, namespace, "")
        .predicate_filter(access_revision, PredicateConfig::default());
    let controller = watches::controller::<Guarded>(&context.watches, namespace);
    let users = controller.store();
    controller.with_config(Config::default().concurrency(CALLS_AT_A_TIME)).watches_stream(
        revised,
        move |ensemble: GuardedEnsemble| {
            let mut concerned = users.state();
            concerned.retain(|user| user.0.as_ref().is_ok_and(|user| is_user_of(user, ensemble.meta())));
            concerned.into_iter().map(|user| ObjectRef::from_obj(user.as_ref()))
        },
    )
}

/// Returns a hash of `status.access.revision`. Never `None`, for which the filter would pass every change.
fn access_revision(ensemble: &GuardedEnsemble) -> Option<u64> {
    let status = ensemble.0.as_ref().ok().and_then(|ensemble| ensemble.status.as_ref());
    let mut hasher = DefaultHasher::new();
    status.and_then(|status| status.access.as_ref()).map(|access| &access.revision).hash(&mut hasher);
    Some(hasher.finish())
}

fn is_user_of(user: &ZkUser, ensemble: &ObjectMeta) -> bool {
    user.metadata.namespace == ensemble.namespace
        && ensemble.name.as_ref() == Some(&user.spec.ensemble_ref.name)
}

async fn reconcile(object: Arc<Guarded>, context: Arc<Context>) -> Result<Action, Error> {
    let user = match &object.0 {
        Ok(user) if user.metadata.deletion_timestamp.is_some() => return Ok(Action::await_change()),
        Ok(user) => user,
        Err(invalid) => {
            malformed::report_error(&context, &object, &Error::Invalid(Box::new(invalid.clone()))).await;
            return Ok(Action::requeue(malformed::AGAIN));
        }
    };
    let (mut next, now) = (status::of_spec(user), Timestamp::now());
    let state = match provide(&context.client, user, &mut next, now).await {
        Err(error) if error.kind() == Kind::Temporary => return Err(error),
        state => state.unwrap_or_else(State::Failed),
    };
    state.report(user, &mut next, now);
    let interval = requeue::until_true(&next.conditions, condition::READY, now);
    if user.status.as_ref() != Some(&next) {
        let api: Api<ZkUser> = Api::namespaced(context.client.clone(), &user.namespace().unwrap_or_default());
        let changed = ZkUser { status: Some(next), ..user.clone() };
        let written = api.replace_status(&user.name_any(), &PostParams::default(), &changed).await;
        written.map_err(Error::kubernetes("writing the status"))?;
    }
    Ok(interval.map_or_else(Action::await_change, Action::requeue))
}

/// Writes the Secret. It is complete from the start, because pods may be waiting for it.
async fn provide(
    client: &Client,
    user: &ZkUser,
    status: &mut ZkUserStatus,
    now: Timestamp,
) -> Result<State, Error> {
    let namespace = user.namespace().unwrap_or_default();
    let ensembles: Api<ZkEnsemble> = Api::namespaced(client.clone(), &namespace);
    let found = ensembles.get_opt(&user.spec.ensemble_ref.name).await;
    let Some(ensemble) = found.map_err(Error::kubernetes("reading the ZkEnsemble"))?.map(Ensemble::resolve)
    else {
        return Ok(State::NoEnsemble);
    };
    let needs_ca = user.spec.authentication == Authentication::Certificate;
    if !ensemble.has_access() || needs_ca && ensemble.client_tls().is_none() {
        return Ok(State::NotOffered);
    }
    let (names, name) = (&ensemble.names, secret_name(user));
    let access = secrets::read_own(client, &ensemble, &names.access_secret()).await?;
    let files = Files::read(&secrets::data(access.as_ref()));
    let found = secrets::read(client, &namespace, &name).await?;
    let must_own = |found: &ObjectMeta| match owns(user, found) {
        true => Ok(()),
        false => Err(Error::SecretTaken { secret: name.clone() }),
    };
    found.iter().try_for_each(|found| must_own(&found.metadata))?;
    if access.is_none() || ensemble.client_tls().is_some() && files.server.is_none() {
        return Ok(State::NotPassed);
    }
    let known = secrets::data(found.as_ref());
    let mut data = if needs_ca {
        let Some(ca) = secrets::read_own(client, &ensemble, &names.users_ca_secret()).await? else {
            return Ok(State::NotPassed);
        };
        credentials::with_certificate(user, &known, &users_ca::read(&ca)?, now)?
    } else {
        credentials::with_password(user, &known, rand::random())?
    };
    credentials::add_address(&mut data, &ensemble, &files);
    // A password that a person has just written must not be overwritten.
    let metadata =
        ObjectMeta { resource_version: found.and_then(|it| it.resource_version()), ..metadata(user) };
    let metadata = inherit(Some(&ensemble), metadata);
    let secret = Secret { metadata, data: Some(data.clone()), ..Secret::default() };
    apply_checked::<ZkUser, Secret>(client, &secret, must_own).await?;
    status.not_after = credentials::expiry(&data);
    Ok(State::of(user, Credential::read(user, &data), &files.users, &ensemble.status))
}

fn secret_name(user: &ZkUser) -> String {
    user.spec.secret_name.clone().unwrap_or_else(|| user.name_any())
}

fn metadata(user: &ZkUser) -> ObjectMeta {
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
fn owns(user: &ZkUser, secret: &ObjectMeta) -> bool {
    match secret.owner_references.as_deref().unwrap_or_default() {
        [] => secret.labels.as_ref().and_then(|labels| labels.get(USER_LABEL)) == Some(&user.name_any()),
        owners => owners.iter().any(|owner| Some(&owner.uid) == user.metadata.uid.as_ref()),
    }
}

/// Whether the Secret has the current credentials of the ZkUser.
fn uses(user: &ZkUser, secret: &ObjectMeta) -> bool {
    user.metadata.deletion_timestamp.is_none() && secret.name == Some(secret_name(user)) && owns(user, secret)
}

fn after_error(object: Arc<Guarded>, error: &Error, context: Arc<Context>) -> Action {
    context.metrics.errors.with_label_values(&[error.reason()]).inc();
    tracing::warn!(
        user = object.name_any(),
        error = error.chain(),
        "the reconciliation failed; retrying later"
    );
    Action::requeue(AFTER_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_access_revision_triggers_the_users_of_an_ensemble() {
        let ensemble = |access: &str| -> GuardedEnsemble {
            let spec = "{replicas: 3, storage: {size: 1Gi}}";
            let manifest = format!(
                "{{metadata: {{name: zk, namespace: a}}, spec: {spec}, status: {{access: {access}}}}}"
            );
            DeserializeGuard(Ok(serde_saphyr::from_str(&manifest).unwrap()))
        };
        let first = ensemble("{revision: a}");
        assert_eq!(access_revision(&first), access_revision(&ensemble("{revision: a, waitingFor: [zk-1]}")));
        assert_ne!(access_revision(&first), access_revision(&ensemble("{revision: b}")));
        for (namespace, name, expected) in [("a", "zk", true), ("b", "zk", false), ("a", "other", false)] {
            let manifest =
                format!("{{metadata: {{namespace: {namespace}}}, spec: {{ensembleRef: {{name: {name}}}}}}}");
            let user: ZkUser = serde_saphyr::from_str(&manifest).unwrap();
            assert_eq!(is_user_of(&user, first.meta()), expected, "{manifest}");
        }
    }

    #[test]
    fn an_orphaned_secret_counts_only_while_a_user_of_its_name_uses_it() {
        let user = |metadata: &str, secret: &str| {
            let spec = format!("{{ensembleRef: {{name: zk}}, secretName: {secret}}}");
            serde_saphyr::from_str::<ZkUser>(&format!("{{metadata: {{{metadata}}}, spec: {spec}}}")).unwrap()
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
