//! The user and the group of members and Jobs.
//!
//! OpenShift gives each namespace a range of ids, and refuses pods with others. Pods get the first id of that range, as
//! OpenShift would choose. Leaving the choice to OpenShift is not enough: under the constraint `anyuid` it sets no
//! `fsGroup`.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Namespace, PodSecurityContext, SeccompProfile};
use kube::{Api, Client, ResourceExt};
use serde::Serialize;

use crate::error::Error;

const USERS_ANNOTATION: &str = "openshift.io/sa.scc.uid-range";
const GROUPS_ANNOTATION: &str = "openshift.io/sa.scc.supplemental-groups";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct PodIds {
    user: i64,
    group: i64,
}

impl PodIds {
    pub const OF_IMAGE: Self = Self { user: 10_001, group: 10_001 };

    /// Reads the ids for the pods of a namespace.
    pub async fn read(client: &Client, namespace: &str) -> Result<Self, Error> {
        match Api::<Namespace>::all(client.clone()).get_metadata(namespace).await {
            // Only OpenShift needs this permission, so its absence must not stop repairs and backups.
            Err(kube::Error::Api(status)) if status.code == 403 => Ok(Self::OF_IMAGE),
            found => Ok(Self::of(found.map_err(Error::kubernetes("reading the namespace"))?.annotations())),
        }
    }

    fn of(annotations: &BTreeMap<String, String>) -> Self {
        // A range is FIRST/SIZE or FIRST-LAST.
        let first = |name: &str| {
            let id: i32 = annotations.get(name)?.split(['/', '-']).next()?.parse().ok()?;
            (id > 0).then_some(i64::from(id))
        };
        let Some(user) = first(USERS_ANNOTATION) else { return Self::OF_IMAGE };
        Self { user, group: first(GROUPS_ANNOTATION).unwrap_or(user) }
    }

    /// Returns the security context of a pod. It has no `fsGroupChangePolicy`: with `OnRootMismatch`, another user of
    /// the same group could not read the files. A volume has few files, so changing their group is cheap.
    pub fn security_context(self) -> PodSecurityContext {
        PodSecurityContext {
            run_as_non_root: Some(true),
            run_as_user: Some(self.user),
            run_as_group: Some(self.group),
            fs_group: Some(self.group),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
                localhost_profile: None,
            }),
            ..PodSecurityContext::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_id_of_a_range_is_used_unless_it_is_root() {
        for (users, groups, expected) in [
            ("1000680000/10000", "500-600,700/10", PodIds { user: 1_000_680_000, group: 500 }),
            ("7-9", "", PodIds { user: 7, group: 7 }),
            ("0/10", "", PodIds::OF_IMAGE),
            ("", "", PodIds::OF_IMAGE),
        ] {
            let ranges = [(USERS_ANNOTATION, users), (GROUPS_ANNOTATION, groups)];
            assert_eq!(PodIds::of(&ranges.map(|(name, range)| (name.into(), range.into())).into()), expected);
        }
    }
}
