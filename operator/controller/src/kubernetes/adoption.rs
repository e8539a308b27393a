//! The check before an owner reference is added to an existing object, as `RecheckDeletionTimestamp` in Kubernetes.
//!
//! `kubectl delete --cascade=orphan` removes the owner references. If a reconciliation that began earlier wrote them
//! again, the garbage collector would delete the objects.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Api, Client};

use crate::error::Error;
use crate::kubernetes::apply::Object;

/// Fails if `wanted` adds an owner to `found`, and that owner is deleted or being deleted. `O` is the kind of the
/// owner. Makes no call if `found` has its owner already.
///
/// The caller must write only to the version of `found`: the garbage collector may remove the owner after this check.
pub async fn recheck_owner<O: Object>(
    client: &Client,
    wanted: &ObjectMeta,
    found: &ObjectMeta,
) -> Result<(), Error> {
    let Some(owner) = added_owner(wanted, found) else { return Ok(()) };
    let api: Api<O> = Api::namespaced(client.clone(), found.namespace.as_deref().unwrap_or_default());
    let name = format!("{} {}", owner.kind, owner.name);
    let live =
        api.get_metadata_opt(&owner.name).await.map_err(Error::kubernetes(format!("reading {name}")))?;
    if live.is_some_and(|live| may_adopt(owner, &live.metadata)) {
        Ok(())
    } else {
        Err(Error::OwnerDeleted { owner: name })
    }
}

/// Returns the owner that `found` lacks. The operator gives each object only one owner.
fn added_owner<'a>(wanted: &'a ObjectMeta, found: &ObjectMeta) -> Option<&'a OwnerReference> {
    let owner = wanted.owner_references.as_ref()?.first()?;
    found.owner_references.iter().flatten().all(|known| known.uid != owner.uid).then_some(owner)
}

fn may_adopt(owner: &OwnerReference, live: &ObjectMeta) -> bool {
    live.uid.as_ref() == Some(&owner.uid) && live.deletion_timestamp.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(yaml: &str) -> ObjectMeta {
        crate::tests::from_yaml(yaml).unwrap()
    }

    #[test]
    fn an_owner_that_is_being_deleted_or_was_replaced_adopts_nothing() {
        let owned = metadata("{ownerReferences: [{apiVersion: v1, kind: ZkUser, name: shop, uid: u}]}");
        assert_eq!(added_owner(&owned, &owned), None, "an owned object needs no call");
        let owner = added_owner(&owned, &ObjectMeta::default()).unwrap();
        assert!(may_adopt(owner, &metadata("{uid: u}")));
        assert!(!may_adopt(owner, &metadata("{uid: later}")));
        assert!(!may_adopt(owner, &metadata("{uid: u, deletionTimestamp: '2026-06-01T03:00:00Z'}")));
    }
}
