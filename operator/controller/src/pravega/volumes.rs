//! Keeps the fields of `storage` whose change the API server would refuse, together with every other change. Pure.

use serde::Deserialize;
use serde_json::{Value, json};
use zke_api::{ExtraMetadata, Quantity, ZkEnsemble};
use zke_plan::OperationKind;

use super::objects::ZookeeperCluster;

/// Corrects the translated `storage` by the rules of the ZkEnsemble's CRD. Returns the changes that were left out.
pub fn keep(storage: &mut Value, cluster: &ZookeeperCluster, ensemble: &ZkEnsemble) -> Vec<String> {
    let (present, mut refused) = (&ensemble.spec.storage, Vec::new());
    let Some(status) = ensemble.status.as_ref().filter(|it| it.ensemble_id.is_some()) else { return refused };
    storage["claimPrefix"] = json!(present.claim_prefix);
    let operation = status.operation.as_ref();
    if operation.is_some_and(|it| it.type_ == OperationKind::Bootstrap.name() && it.seed_member_id.is_none())
    {
        return refused;
    }

    // An increase that the volumes have not reached can be reverted.
    let reached = status.storage_size.clone().map(Quantity);
    let least = reached.as_ref().filter(|it| is_below(it, &present.size)).unwrap_or(&present.size);
    if let Some(asked) = Quantity::deserialize(&storage["size"]).ok().filter(|it| is_below(it, least)) {
        let field = match cluster.is_ephemeral() {
            true => "ephemeral.emptydirvolumesource.sizeLimit",
            false => "persistence.spec.resources.requests.storage",
        };
        refused
            .push(format!("{field} (volumes cannot shrink to {}, and keep the size {})", asked.0, least.0));
        storage["size"] = json!(least);
    }

    // Labels are not reported: all other objects get them.
    let asked = ExtraMetadata::deserialize(&storage["claimMetadata"]).unwrap_or_default();
    if asked.annotations != present.claim_metadata.annotations {
        refused.push(
            "persistence.annotations (claims keep their first annotations: use kubectl annotate)".to_owned(),
        );
    }
    storage["claimMetadata"] = json!(present.claim_metadata);
    refused
}

/// A size that cannot be read is not below another, so it is never replaced: the API server refuses it.
fn is_below(size: &Quantity, other: &Quantity) -> bool {
    size.as_billionths().zip(other.as_billionths()).is_some_and(|(size, other)| size < other)
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    fn kept(mut storage: Value, status: &Value) -> (Value, String) {
        let present =
            json!({"size": "8Gi", "claimMetadata": {"labels": {"a": "1"}, "annotations": {"b": "1"}}});
        let ensemble = json!({"metadata": {}, "spec": {"replicas": 1, "storage": present}, "status": status});
        let refused = keep(&mut storage, &ZookeeperCluster::default(), &from_value(ensemble).unwrap());
        (storage, refused.join(", "))
    }

    #[test]
    fn the_size_is_never_below_that_of_the_volumes() {
        let reached = |size| json!({"ensembleID": "0a", "storageSize": size});
        for (asked, status, expected) in [
            (json!("2Gi"), json!({}), json!("2Gi")),
            (json!("2Gi"), json!({"ensembleID": "0a"}), json!("8Gi")),
            (json!("2Gi"), reached("8Gi"), json!("8Gi")),
            (json!(1_000_000_000), reached("8Gi"), json!("8Gi")),
            (json!("8G"), reached("8Gi"), json!("8Gi")),
            (json!("8192Mi"), reached("8Gi"), json!("8192Mi")),
            (json!("10Gi"), reached("8Gi"), json!("10Gi")),
            (json!("4Gi"), reached("4Gi"), json!("4Gi")),
            (json!("2Gi"), reached("4Gi"), json!("4Gi")),
            (json!("2 GB"), reached("8Gi"), json!("2 GB")),
        ] {
            let (storage, refused) = kept(json!({"size": asked}), &status);
            assert_eq!(storage["size"], expected, "{asked} {status}");
            assert_eq!(refused.contains("cannot shrink"), asked != expected, "{asked} {status}");
        }
    }

    #[test]
    fn claims_keep_their_first_prefix_and_metadata() {
        let first = json!({"labels": {"a": "1"}, "annotations": {"b": "1"}});
        for (asked, is_reported) in [
            (json!({"annotations": {"b": "1"}}), false),
            (json!({"annotations": {"b": "2"}}), true),
            (json!({"annotations": {"b": "1", "c": "1"}}), true),
            (json!(null), true),
        ] {
            let storage = json!({"size": "8Gi", "claimPrefix": "zke", "claimMetadata": asked});
            assert_eq!(kept(storage.clone(), &json!({})), (storage.clone(), String::new()));
            let (storage, refused) = kept(storage, &json!({"ensembleID": "0a"}));
            assert_eq!(storage, json!({"size": "8Gi", "claimPrefix": "data", "claimMetadata": first}));
            assert_eq!(refused.contains("persistence.annotations"), is_reported, "{asked}");
        }
    }
}
