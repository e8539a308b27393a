//! Reconciles ZkUsers: writes the Secret and the status of each. The reconciler of the ensemble collects these Secrets
//! and passes them to the members, so a deleted ZkUser is revoked without a finalizer.

mod credentials;
mod status;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ObjectMeta, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::controller::{Action, Controller};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{PredicateConfig, WatchStreamExt};
use kube::{Api, Client, Resource, ResourceExt};
use zke_api::{Authentication, ZkEnsemble, ZkUser, ZkUserStatus, condition};

use crate::access::files::Files;
use crate::access::users::{CALLS_AT_A_TIME, Credential, copy_password, metadata, owns, secret_name};
use crate::certificates::{secrets, users_ca};
use crate::error::{Error, Kind};
use crate::kubernetes::apply::apply_checked;
use crate::model::ensemble::Ensemble;
use crate::model::metadata::inherit;
use crate::runtime::driver::{self, Reconciler};
use crate::runtime::{Context, intervals, watches};
use crate::user::status::State;

type Guarded = DeserializeGuard<ZkUser>;
type GuardedEnsemble = DeserializeGuard<ZkEnsemble>;

/// Reconciles the users of these namespaces until the future is dropped. A single `None` means all namespaces.
pub async fn watch(namespaces: &[Option<&str>], context: &Arc<Context>) {
    let controllers = namespaces.iter().map(|namespace| controller(context, *namespace));
    driver::run(Users, controllers.collect(), context).await;
}

/// A new revision of an ensemble's access triggers the reconciliation of its users, because a CA may have changed.
fn controller(context: &Context, namespace: Option<&str>) -> Controller<Guarded> {
    let revised = watches::objects::<GuardedEnsemble>(&context.watches, namespace, "")
        .predicate_filter(access_revision, PredicateConfig::default());
    let controller = watches::controller::<Guarded>(&context.watches, namespace);
    let users = controller.store();
    controller.watches_stream(revised, move |ensemble: GuardedEnsemble| {
        let mut concerned = users.state();
        concerned.retain(|user| user.0.as_ref().is_ok_and(|user| is_user_of(user, ensemble.meta())));
        concerned.into_iter().map(|user| ObjectRef::from_obj(user.as_ref()))
    })
}

/// Returns a hash of the parts of `status.access` that a Secret follows.
/// Never `None`, for which the filter would pass every change.
fn access_revision(ensemble: &GuardedEnsemble) -> Option<u64> {
    let status = ensemble.0.as_ref().ok().and_then(|ensemble| ensemble.status.as_ref());
    let mut hasher = DefaultHasher::new();
    status
        .and_then(|status| status.access.as_ref())
        .map(|access| {
            (&access.revision, access.waiting_for.is_empty(), access.tls_mode.map(|mode| mode as u8))
        })
        .hash(&mut hasher);
    Some(hasher.finish())
}

fn is_user_of(user: &ZkUser, ensemble: &ObjectMeta) -> bool {
    user.metadata.namespace == ensemble.namespace
        && ensemble.name.as_ref() == Some(&user.spec.ensemble_ref.name)
}

struct Users;

impl Reconciler for Users {
    type Kind = ZkUser;

    const CONCURRENCY: u16 = CALLS_AT_A_TIME;
    const IS_MALFORMED_A_FAILURE: bool = false;

    async fn reconcile(&self, context: &Context, user: &ZkUser) -> Result<Action, Error> {
        if user.metadata.deletion_timestamp.is_some() {
            return Ok(Action::await_change());
        }
        let (mut next, now) = (status::of_spec(user), Timestamp::now());
        let state = match provide(&context.client, user, &mut next, now).await {
            Err(error) if error.kind() == Kind::Temporary => return Err(error),
            state => state.unwrap_or_else(State::Failed),
        };
        state.report(user, &mut next, now);
        let interval = intervals::until_true(&next.conditions, condition::READY, now);
        if user.status.as_ref() != Some(&next) {
            let api: Api<ZkUser> =
                Api::namespaced(context.client.clone(), &user.namespace().unwrap_or_default());
            let changed = ZkUser { status: Some(next), ..user.clone() };
            let written = api.replace_status(&user.name_any(), &PostParams::default(), &changed).await;
            written.map_err(Error::kubernetes("writing the status"))?;
        }
        Ok(interval.map_or_else(Action::await_change, Action::requeue))
    }

    fn log_failure(name: &str, error: &Error) {
        tracing::warn!(user = name, error = error.chain(), "the reconciliation failed; retrying later");
    }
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
    let mut wanted = known.clone();
    if let Some(source) = &user.spec.password_secret_ref {
        let Some(secret) = secrets::read(client, &namespace, &source.name).await? else {
            return Ok(State::NoPassword(source.name.clone()));
        };
        copy_password(secret, source, &mut wanted)?;
    }
    let (mut data, signer) = if needs_ca {
        let Some(ca) = secrets::read_own(client, &ensemble, &names.users_ca_secret()).await? else {
            return Ok(State::NotPassed);
        };
        let ca = users_ca::read(&ca)?;
        (credentials::with_certificate(user, &wanted, &ca, now)?, Some(ca))
    } else {
        (credentials::with_password(user, &wanted, rand::random())?, None)
    };
    credentials::add_address(&mut data, &known, &ensemble, &files);
    let waits = credentials::hold_back(&mut data, &known, signer.as_ref(), &ensemble, &files);
    // A password that a person has just written must not be overwritten.
    let metadata =
        ObjectMeta { resource_version: found.and_then(|it| it.resource_version()), ..metadata(user) };
    let metadata = inherit(Some(&ensemble), metadata);
    let secret = Secret { metadata, data: Some(data.clone()), ..Secret::default() };
    apply_checked::<ZkUser, Secret>(client, &secret, must_own).await?;
    status.not_after = credentials::expiry(&data);
    if waits {
        return Ok(State::NotRead);
    }
    Ok(State::of(user, Credential::read(user, &data), &files.users, &ensemble.status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_of_the_access_triggers_the_users_of_an_ensemble() {
        let ensemble = |access: &str| -> GuardedEnsemble {
            let spec = "{replicas: 3, storage: {size: 1Gi}}";
            let manifest = format!(
                "{{metadata: {{name: zk, namespace: a}}, spec: {spec}, status: {{access: {access}}}}}"
            );
            DeserializeGuard(Ok(crate::tests::from_yaml(&manifest).unwrap()))
        };
        let first = ensemble("{revision: a}");
        let waiting =
            |pods: &str| access_revision(&ensemble(&format!("{{revision: a, waitingFor: [{pods}]}}")));
        assert_eq!(waiting("zk-1"), waiting("zk-1, zk-2"));
        for other in
            ["{revision: b}", "{revision: a, waitingFor: [zk-1]}", "{revision: a, tlsMode: Required}"]
        {
            assert_ne!(access_revision(&first), access_revision(&ensemble(other)));
        }
        for (namespace, name, expected) in [("a", "zk", true), ("b", "zk", false), ("a", "other", false)] {
            let manifest =
                format!("{{metadata: {{namespace: {namespace}}}, spec: {{ensembleRef: {{name: {name}}}}}}}");
            let user: ZkUser = crate::tests::from_yaml(&manifest).unwrap();
            assert_eq!(is_user_of(&user, first.meta()), expected, "{manifest}");
        }
    }
}
