//! The ControllerRevision that keeps a pod template, so that it outlives the StatefulSet.

use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::apimachinery::pkg::runtime::RawExtension;

use crate::model::ensemble::Ensemble;
use crate::pod::Template;

pub fn controller_revision(ensemble: &Ensemble, name: &str, template: &Template) -> ControllerRevision {
    let mut metadata = ensemble.metadata(name.to_owned());
    // The label is removed so that the StatefulSet's selector does not match. Otherwise its controller would adopt the
    // revision after `kubectl delete zke --cascade=orphan` has left it without an owner.
    if let Some(labels) = &mut metadata.labels {
        labels.remove("app.kubernetes.io/name");
    }
    let data = serde_json::to_value(template).expect("a template is plain data");
    ControllerRevision { metadata, data: Some(RawExtension(data)), revision: 1 }
}
