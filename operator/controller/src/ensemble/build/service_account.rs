//! Builds the pods' ServiceAccount. Servers never call the Kubernetes API, so it has no token and no rights.

use k8s_openapi::api::core::v1::ServiceAccount;

use crate::model::ensemble::Ensemble;

pub fn service_account(ensemble: &Ensemble) -> ServiceAccount {
    ServiceAccount {
        metadata: ensemble.metadata(ensemble.names.service_account()),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}
