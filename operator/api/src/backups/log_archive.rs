//! The archive of the log, and restores to a moment.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::Rule;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::StoredArchive;

const TIME: &str =
    "^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]{1,9})?(Z|[-+][0-9]{2}:[0-9]{2})$";

/// With `log: {}`, one pod copies every write to the destination, so that any moment can be restored. The destination
/// must be a bucket with encryption. Only one schedule of an ensemble can do this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogArchive {}

/// The archived log. The condition LogArchived says whether it is up to date.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LogStatus {
    /// The newest periods that can be restored, the oldest first. `zke backups` lists all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub periods: Vec<Period>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain: Option<Chain>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_gap: Option<Gap>,
}

/// A backup, and the log that continues it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Period {
    /// The first moment that can be restored.
    pub from: Time,
    /// The last moment that is known to be stored.
    pub until: Time,
    /// ID of the ensemble in this period.
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    /// ID of the chain.
    pub chain: String,
}

/// The unbroken part of the log that the archiver extends. Each chain needs a backup of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Chain {
    /// ID of the chain.
    pub id: String,
    /// ID of the ensemble.
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    /// Time at which the operator first saw this chain.
    pub since: Time,
    /// All writes of the chain up to this time are stored.
    pub until: Time,
}

/// The last gap in the archived log. Moments between two periods cannot be restored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Gap {
    /// Time at which the gap was noticed.
    pub time: Time,
    /// The cause.
    pub message: String,
}

/// The tree at spec.until, which a Job has stored as an archive. It is chosen once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Replayed {
    pub archive: StoredArchive,
    /// The moment of the tree.
    pub time: Time,
    /// Zxid of the last write in the tree.
    pub zxid: String,
    /// ID of the ensemble at that moment.
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
}

pub(crate) fn until_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 64,
        "x-kubernetes-validations": [{
            "rule": format!("self.matches('{TIME}') ? timestamp(self) > timestamp('1970-01-01T00:00:00Z') : self.matches('^(latest|backup|0x[0-9a-fA-F]{{1,16}})$')"),
            "message": "until must be a time with its zone, such as 2027-01-15T08:30:00Z, a zxid such as \"0x100000042\", latest, or backup. Only zke accepts relative times such as \"10m ago\"",
        }],
    })
}

/// The rule for an object with the field `until`. `is_on_claim` is the condition that its source is a claim.
pub(crate) fn bucket_rule(is_on_claim: &str) -> Rule {
    Rule::new(format!("!has(self.until) || self.until == 'backup' || !({is_on_claim})"))
        .message("until needs the archived log, which is only stored in buckets: restore from a bucket, or remove until")
}

/// The rule for an object with the fields of a [`crate::Restore`].
pub(crate) fn checksum_rule() -> Rule {
    Rule::new("!has(self.until) || self.until == 'backup' || !(has(self.s3) && has(self.s3.sha256) || has(self.azure) && has(self.azure.sha256) || has(self.gcs) && has(self.gcs.sha256))")
        .message("with until, the archive only names the destination and the ensemble, and the replay may begin at another backup: remove sha256")
}
