//! Keeps the sources of users and certificates that were removed from the spec, while members still use them. Pure.
//!
//! Until such a member restarts, it must accept the present users and refuse the revoked ones.

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use zke_api::{Auth, ClientTls};

use crate::ensemble::observe::Observation;
use crate::ensemble::observe::pod_state::serves_tls;
use crate::model::ensemble::Ensemble;

/// Annotation on the members' Secret: [`Recorded`], in JSON.
const ANNOTATION: &str = "zkensemble.dev/access-sources";

/// The fields of the spec from which the Secret was last written.
#[derive(Default, Serialize, Deserialize)]
pub struct Recorded {
    auth: Option<Auth>,
    tls: Option<ClientTls>,
}

impl Recorded {
    /// Reads the annotation. If it is missing or damaged, nothing is recorded.
    pub fn read(secret: Option<&Secret>) -> Self {
        let json = secret.and_then(|secret| secret.annotations().get(ANNOTATION));
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Returns the ensemble with the removed fields that members still use.
    pub fn restore(&self, ensemble: &Ensemble, observation: &Observation) -> Ensemble {
        let mut used = ensemble.clone();
        if !ensemble.has_access() {
            used.spec.auth.clone_from(&self.auth);
        }
        if ensemble.client_tls().is_none() && observation.pods.values().any(serves_tls) {
            used.spec.tls.client.clone_from(&self.tls);
        }
        used
    }

    pub fn forget_tls(&mut self) {
        self.tls = None;
    }

    /// Records the fields of `used`. Those for TLS stay, because a pod that needs them may be restarting.
    pub fn write(self, used: &Ensemble, secret: &mut Secret) {
        let next = Self { auth: Some(used.auth()), tls: used.client_tls().cloned().or(self.tls) };
        let json = serde_json::to_string(&next).expect("the spec is plain data");
        secret.annotations_mut().insert(ANNOTATION.to_owned(), json);
    }
}

/// Whether the spec or a pod needs the members' Secret.
pub fn is_needed(ensemble: &Ensemble, observation: &Observation) -> bool {
    let name = Some(ensemble.names.access_secret());
    let mounts = |pod: &Pod| {
        let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        volumes.filter_map(|volume| volume.secret.as_ref()).any(|secret| secret.secret_name == name)
    };
    ensemble.has_access() || observation.pods.values().any(mounts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::Template;

    fn ensemble(access: &str) -> Ensemble {
        let manifest = "{metadata: {name: shop, uid: u}, spec: {ACCESS replicas: 3, storage: {size: 5Gi}}}";
        Ensemble::resolve(crate::tests::from_yaml(&manifest.replace("ACCESS", access)).unwrap())
    }

    fn running(ensemble: &Ensemble) -> Observation {
        let pod = Pod { spec: Template::render(ensemble).pods.spec, ..Pod::default() };
        Observation { pods: [(0, pod)].into(), ..Observation::default() }
    }

    #[test]
    fn removed_sources_are_read_until_the_last_member_has_restarted() {
        let secure = ensemble("auth: {usersSecretRef: {name: users}}, tls: {client: {mode: Required}},");
        let (open, plain) = (ensemble(""), ensemble("auth: {},"));
        let mut secret = Secret::default();
        Recorded::default().write(&secure, &mut secret);

        assert!(is_needed(&open, &running(&secure)) && !is_needed(&open, &running(&open)));
        for _ in 0..2 {
            let recorded = Recorded::read(Some(&secret));
            let used = recorded.restore(&open, &running(&secure));
            assert_eq!((used.auth(), used.client_tls()), (secure.auth(), secure.client_tls()));
            recorded.write(&used, &mut secret);
        }

        let used = Recorded::read(Some(&secret)).restore(&plain, &running(&plain));
        assert_eq!((used.auth(), used.client_tls()), (plain.auth(), None));
    }
}
