//! The initial data of a new ensemble.

use k8s_openapi::api::core::v1::LocalObjectReference;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::backups::{log_archive, store};
use crate::schema::name;
use crate::{AzureStore, Encryption, Follow, GcsStore, Image, Latest, S3Store};

/// Initial data of a new ensemble. It never overwrites volumes that were retained from an earlier ensemble.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
// In CEL, `import` is a reserved word.
#[x_kube(validation = Rule::new("[has(self.restore), has(self.__import__), has(self.follow), has(self.chart)].exists_one(given, given)")
    .message("an ensemble begins with the data of one source: set one of restore, import and follow, or set chart"))]
pub struct Bootstrap {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<BootstrapRestore>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<Import>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow: Option<Follow>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chart: Option<FromChart>,
}

/// Take over the ensemble of this name that the chart zke runs with Helm only, with its sessions. The operator stops
/// its members, copies the newest data to new claims, and seals the old ones. The value ensemble.moveToOperator of the
/// chart sets this field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct FromChart {
    /// Only check whether the move is possible, and stop no member. It is ignored once the members were stopped.
    pub check_only: bool,

    /// The claim with the data of the only member. When absent, the members have the claims data-NAME-N.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_claim")]
    pub existing_claim: Option<String>,

    /// The members have their logs on claims of their own, by default data-log-NAME-N.
    pub separate_log: bool,

    /// With separateLog: the claim with the log of the only member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_claim")]
    pub existing_log_claim: Option<String>,
}

/// Present from the stop of the chart's members until the ensemble serves.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StoppedChart {
    /// ID of the chart's ensemble. It tells the claims of the members from those of an earlier ensemble.
    #[serde(default, rename = "ensembleID", skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
}

/// Archive to restore: a ZkBackup, a file on a volume claim or in a bucket, or the latest backup at a destination. Its
/// sessions and their ephemeral nodes are dropped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(
    validation = Rule::new("[has(self.backupRef), has(self.persistentVolumeClaim), has(self.s3), has(self.azure), has(self.gcs), has(self.latest)].exists_one(given, given)")
        .message("restore from one source: set one of backupRef, persistentVolumeClaim, s3, azure, gcs and latest"),
    validation = backup_name_rule(),
    validation = log_archive::bucket_rule("has(self.persistentVolumeClaim) || has(self.latest) && has(self.latest.destination.persistentVolumeClaim)"),
    validation = log_archive::checksum_rule(),
    validation = Rule::new("!has(self.latest) || !has(self.encryption)")
        .message("the key of the latest backup is part of its destination: move encryption to latest.destination"),
)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapRestore {
    #[serde(flatten)]
    pub named: Restore,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<Latest>,

    /// Start even if spec.tls and spec.auth protect the data less than those of the ensemble that was backed up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_insecure: bool,
}

/// One archive: a ZkBackup, or a file on a volume claim or in a bucket.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// A ZkBackup in the same namespace that has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_ref: Option<LocalObjectReference>,

    /// An archive on a volume, for which no ZkBackup exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ArchiveOnClaim>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<ArchiveInS3>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<ArchiveInAzure>,

    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<ArchiveInGcs>,

    /// The key of an encrypted archive. With backupRef, it defaults to the key of that backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,

    /// Restores this moment from the archived log: a time with its zone, a zxid in quotes, or latest. A named backup then
    /// only selects the destination and the ensembleID. A ZkRestore needs none: it uses the schedule with spec.log.
    /// With the field latest, the default is the end of the log, and the value backup restores the backup alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "log_archive::until_schema")]
    pub until: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveOnClaim {
    /// Name of a PersistentVolumeClaim in the same namespace.
    #[schemars(schema_with = "name::of_claim")]
    pub claim_name: String,

    /// Path of the archive file, relative to the root of the volume.
    #[schemars(length(min = 1, max = 1_024))]
    #[x_kube(validation = Rule::new("!self.startsWith('/') && !self.split('/').exists(part, part == '..')")
        .message("path must be a file inside of the claim: relative, and without '..'"))]
    pub path: String,

    /// Expected SHA-256 checksum of the file, as 64 hex digits. When absent, only the archive's own checksums are
    /// verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sha256")]
    pub sha256: Option<String>,
}

/// An archive in an S3 bucket, for which no ZkBackup exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveInS3 {
    #[serde(flatten)]
    pub store: S3Store,

    /// The whole key of the archive, including the prefix.
    #[schemars(schema_with = "store::path")]
    pub path: String,

    /// Expected SHA-256 checksum of the stored bytes, as 64 hex digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sha256")]
    pub sha256: Option<String>,
}

/// An archive in Azure Blob Storage, for which no ZkBackup exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveInAzure {
    #[serde(flatten)]
    pub store: AzureStore,

    /// The whole key of the archive, including the prefix.
    #[schemars(schema_with = "store::path")]
    pub path: String,

    /// Expected SHA-256 checksum of the stored bytes, as 64 hex digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sha256")]
    pub sha256: Option<String>,
}

/// An archive in Google Cloud Storage, for which no ZkBackup exists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveInGcs {
    #[serde(flatten)]
    pub store: GcsStore,

    /// The whole key of the archive, including the prefix.
    #[schemars(schema_with = "store::path")]
    pub path: String,

    /// Expected SHA-256 checksum of the stored bytes, as 64 hex digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "sha256")]
    pub sha256: Option<String>,
}

/// The image of the ensemble from whose ZkBackup this one was restored. It applies while no field of spec.image is set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredImage {
    #[serde(flatten)]
    pub image: Image,

    /// Version of the image. The tag and the digest apply only to this version.
    pub version: String,
}

/// Data to import from the volume claims of Apache ZooKeeper. The claims are only read, never changed. Clients that
/// reconnect in time keep their sessions and ephemeral nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("size(self.persistentVolumeClaims) <= self.servers && size(self.persistentVolumeClaims) * 2 > self.servers")
    .message("persistentVolumeClaims must be those of all servers or of a majority: a minority may lack acknowledged writes"))]
pub struct Import {
    /// Number of servers in the ZooKeeper ensemble, not counting observers.
    #[schemars(range(min = 1, max = 15))]
    pub servers: u32,

    /// Claims of all ZooKeeper servers, or of a majority of them. The newest data is imported.
    #[schemars(length(min = 1, max = 15))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["claimName".into()]))]
    pub persistent_volume_claims: Vec<ServerClaim>,
}

/// The claims that hold the files of one ZooKeeper server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServerClaim {
    /// Name of the claim that holds the server's `dataDir`, for example data-my-release-zookeeper-0.
    #[schemars(schema_with = "name::of_claim")]
    pub claim_name: String,

    /// Name of the claim that holds the server's `dataLogDir`, if that is a separate claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "name::of_claim")]
    pub log_claim_name: Option<String>,

    /// Accept that the files of this server are damaged, and that everything after this zxid is lost. The condition Stalled names the
    /// zxid. If the claims of the other servers are a majority, leave this claim out instead: then nothing is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 18))]
    #[x_kube(validation = Rule::new("self.matches('^0x[0-9a-f]{1,16}$')")
        .message("acceptLossAfter must be the zxid that the condition Stalled names, for example 0x500000010"))]
    pub accept_loss_after: Option<String>,
}

/// The rule for each object that contains the fields of a [`Restore`].
pub(crate) fn backup_name_rule() -> kube::core::Rule {
    kube::core::Rule::new(format!(
        "!has(self.backupRef) || (size(self.backupRef.name) <= 55 && self.backupRef.name.matches('{}'))",
        name::PATTERN
    ))
    .message("backupRef.name must be the name of a ZkBackup: at most 55 lower-case letters, digits and '-'")
}

/// The condition that `object`, which is `self` or `oldSelf`, names the latest backup.
fn names_latest(object: &str) -> String {
    let field = format!("{object}.spec.bootstrap");
    format!("has({field}) && has({field}.restore) && has({field}.restore.latest)")
}

/// The condition that the latest backup was asked for, and none is chosen yet. Members with blank disks may already run.
pub(crate) fn choice_is_open() -> String {
    format!("({} && !has(self.status.origin) && !has(self.status.replicas))", names_latest("oldSelf"))
}

/// The condition that the latest backup is named, and replaces no source that is still being copied or followed.
pub(crate) fn may_name_latest() -> String {
    let is_copied = "has(oldSelf.spec.bootstrap.follow) ? has(self.status.follow) && self.status.follow.phase == 'TakenOver' : has(self.status.replicas)";
    format!(
        "({} && (!has(oldSelf.spec.bootstrap) || {} || ({is_copied})))",
        names_latest("self"),
        names_latest("oldSelf")
    )
}

fn sha256(_: &mut SchemaGenerator) -> Schema {
    let mut schema =
        name::schema(64, "^[0-9a-fA-F]{64}$", "sha256 must be 64 hex digits, as sha256sum prints them");
    schema.insert("nullable".to_owned(), true.into());
    schema
}
