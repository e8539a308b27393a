//! The storage of a member, and what happens to it when it is no longer needed.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::schema::quantity;
use crate::{ExtraMetadata, Quantity};

/// A rule that applies after the first voter of the ensemble was chosen. It belongs to the whole object, because it
/// depends on the status.
macro_rules! once_begun {
    ($rule:literal) => {
        concat!(
            "!has(self.status) || !has(self.status.ensembleID) || (has(self.status.operation) ",
            "&& self.status.operation.type == 'Bootstrap' && !has(self.status.operation.seedMemberID)) || ",
            $rule
        )
    };
}

/// The rule that the size only grows. An increase that the volumes have not reached yet can be reverted.
pub(crate) const SIZE_GROWS: &str = once_begun!(
    "!isQuantity(string(self.spec.storage.size)) || !isQuantity(string(oldSelf.spec.storage.size)) || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || (has(self.status.storageSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(self.status.storageSize)) >= 0)"
);
pub(crate) const METADATA_STAYS: &str =
    once_begun!("self.spec.storage.claimMetadata == oldSelf.spec.storage.claimMetadata");
pub(crate) const PREFIX_STAYS: &str = "!has(self.status) || !has(self.status.ensembleID) \
    || self.spec.storage.claimPrefix == oldSelf.spec.storage.claimPrefix";

/// The volume of each member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each member's volume, for example 20Gi. Volumes grow in place if their storage class allows it, and never shrink.
    #[schemars(schema_with = "size_schema")]
    pub size: Quantity,

    /// Storage class of the volumes. Defaults to the cluster's default class; "" means no class. A change
    /// replaces the members one at a time. Removing the field replaces no member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,

    /// Labels of the prepared PersistentVolumes that the claims may use. A change affects no claim that has a volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<LabelSelector>,

    /// VolumeAttributesClass of the volumes, for example for more IOPS. A change is applied in place. When absent,
    /// volumes keep their current class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub volume_attributes_class_name: Option<String>,

    /// Claims have the names PREFIX-NAME-N. Another prefix lets an import keep the name of the old StatefulSet. It is also
    /// the name of the volume in the pods. Cannot change after the ensemble has begun.
    #[serde(default = "claim_prefix")]
    #[schemars(length(max = 20), pattern(r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("!(self in ['config', 'live-config', 'tls', 'access', 'keytab', 'replays'])")
        .message("storage.claimPrefix is the name of another volume of the members: choose another one, for example zke"))]
    pub claim_prefix: String,

    /// Labels and annotations for the volume claims, for example for a backup tool. Cannot change after the ensemble has begun.
    #[serde(default)]
    pub claim_metadata: ExtraMetadata,

    /// Retention policy for volume claims that are no longer needed.
    #[serde(default)]
    pub retention: Retention,
}

fn claim_prefix() -> String {
    "data".to_owned()
}

/// The schema for the size, with the smallest volume on which a member works.
fn size_schema(_: &mut SchemaGenerator) -> Schema {
    quantity::schema(
        "amount.compareTo(quantity('64Mi')) >= 0",
        "storage.size must be at least 64Mi: a number and a unit, for example 20Gi",
    )
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Policy for the claims when the ensemble is deleted. With Retain, an ensemble that is created again reuses the
    /// data. With Delete, the ZkEnsemble has a finalizer, so its deletion needs the operator.
    #[serde(default)]
    pub when_deleted: RetentionPolicy,
    /// Policy for the claims of members that were removed by scaling down, and for the volumes of members that were
    /// replaced.
    #[serde(default)]
    pub when_scaled: RetentionPolicy,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RetentionPolicy {
    #[default]
    Retain,
    Delete,
}
