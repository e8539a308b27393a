//! The SELinux level of the pods that mount a claim with archives.
//!
//! By default, each pod gets a random level, and its volumes are labelled with it. A second pod would then lock the first
//! one out of a claim that both use. So the Jobs of the operator and the pods of `zke` have one level in each namespace.

use k8s_openapi::api::core::v1::PodSecurityContext;

/// The first user of OpenShift's ranges. OpenShift gives each namespace a level itself, and refuses any other.
const OPENSHIFT_USER_MIN: i64 = 1_000_000_000;
/// Half of the categories of SELinux. A level has two different ones, the lower one first.
const HALF: u32 = 512;

/// Sets the level of the namespace, unless the pod has one, or its user comes from the platform.
pub fn share_selinux_level(context: &mut PodSecurityContext, namespace: &str) {
    if context.run_as_user.is_some_and(|user| user < OPENSHIFT_USER_MIN) {
        let hash =
            namespace.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        let level = format!("s0:c{},c{}", hash % HALF, HALF + hash / HALF % HALF);
        context.se_linux_options.get_or_insert_default().level.get_or_insert(level);
    }
}
