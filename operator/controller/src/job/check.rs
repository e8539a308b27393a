//! The check of an archive: a Job loads its tree, with the image of a member, and changes nothing.
//! New ensembles, restores in place and schedules use the same check.

use k8s_openapi::api::core::v1::PodSpec;
use kube::Client;
use zke_api::StoredArchive;

use crate::error::Error;
use crate::job::{archive, memory, objects};
use crate::model::ensemble::Ensemble;
use crate::pod::pod_template::variable;

/// Returns the image with which the members would load an archive now. While an update waits or has failed, this is not
/// the image of the spec. The pods of a new ensemble do not count, because they are replaced at once.
pub async fn image(client: &Client, ensemble: &Ensemble) -> Result<String, Error> {
    let wanted = ensemble.image();
    if !ensemble.is_initialized() {
        return Ok(wanted);
    }
    let pods = objects::running_members(client, &ensemble.names.namespace, &ensemble.names.name).await?;
    let mut images = pods.into_iter().filter_map(|pod| objects::server(&pod.spec?)?.image.clone());
    Ok(images.find(|image| *image != wanted).unwrap_or(wanted))
}

/// Builds the pod, with the result of [`image()`].
pub fn pod(ensemble: &Ensemble, archive: &StoredArchive, image: &str) -> PodSpec {
    let mut pod = archive::pod(ensemble, archive, "verify", Vec::new());
    let container = &mut pod.containers[0];
    container.image = Some(image.to_owned());
    container.resources = Some(memory::resources(ensemble, archive.memory_bytes));
    let variables = container.env.get_or_insert_default();
    variables.push(variable("ZKD_VERIFY_LOAD", "true"));
    variables.extend(
        memory::member_limit(ensemble).map(|bytes| variable("ZKD_VERIFY_MEMORY_LIMIT", &bytes.to_string())),
    );
    pod
}
