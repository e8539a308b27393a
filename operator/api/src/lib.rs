//! The custom resources of zkensemble, as Rust types.
//!
//! `crds/*.yaml` is generated from this crate ([`render`]) and never edited by hand. Rules that the API server can
//! check by itself are in the schema, as CEL rules whose messages say what to do. The operator checks the rest
//! (Secrets, live state) and reports it in a condition. Defaults that will never change are in the schema; the operator
//! resolves the others in memory. This crate makes no calls. Its only decisions are those in [`safety`]
//! and [`version`].

mod backups;
pub mod client_error;
pub mod condition;
mod ensemble;
mod recovery;
mod schema;
mod user;
pub mod version;

pub use backups::archive::{StoredArchive, Unresolved};
pub use backups::backup::{
    Artifact, BackupPhase, BackupSource, DeletionPolicy, EnsembleRef, JobUser, ZkBackup, ZkBackupSpec,
    ZkBackupStatus,
};
pub use backups::destination::{
    AzureDestination, ClaimDestination, Destination, ENCRYPTION_KEY, Encryption, GcsDestination,
    S3Destination, pod_access,
};
pub use backups::latest::{BackedUpEnsemble, ChosenBackup, IfNone, Latest, Origin, OriginSource};
pub use backups::log_archive::{Chain, Gap, LogArchive, LogStatus, Period, Replayed};
pub use backups::recorded::RecordedSpec;
pub use backups::recovery_point::{
    RebuildCheck, RebuildFinding, RecoveryPoint, RecoverySource, RecoveryState,
};
pub use backups::restore::{
    CheckedArchive, RestorePhase, RestoreRecord, RestoredSubtree, Restoring, SafetyBackup, ZkRestore,
    ZkRestoreSpec, ZkRestoreStatus,
};
pub use backups::schedule::{
    ActiveBackup, BackupRetention, BackupTemplate, FoundBackups, RetentionRule, Survey, Verification, Verify,
    ZkBackupSchedule, ZkBackupScheduleSpec, ZkBackupScheduleStatus,
};
pub use backups::selinux::share_selinux_level;
pub use backups::store::{AzureStore, GcsStore, S3Store, STORE_CA_KEY, StoreAccess, virtual_host};
pub use backups::{copy, safety};
pub use ensemble::auth::{AccessStatus, Auth, Kerberos, ServiceAccounts, UsersInKey};
pub use ensemble::bootstrap::{
    ArchiveInAzure, ArchiveInGcs, ArchiveInS3, ArchiveOnClaim, Bootstrap, BootstrapRestore, FromChart,
    Import, Restore, RestoredImage, ServerClaim, StoppedChart,
};
pub use ensemble::client_tls::{CertManager, ClientTls, IssuerRef, TlsMode, secure_client_port};
pub use ensemble::extra_config::is_reserved_key;
pub use ensemble::follow::{Follow, FollowLogin, FollowStatus, FollowTls};
pub use ensemble::image::{DefaultImage, Image, PullPolicy};
pub use ensemble::monitoring::{Monitoring, PodMonitor};
pub use ensemble::network_policy::NetworkPolicy;
pub use ensemble::policy::{
    MaintenanceWindow, OperatorTemplate, PolicyType, ReplacePolicy, SnapshotBefore, UpdatePolicy,
};
pub use ensemble::request;
pub use ensemble::resources::Resources;
pub use ensemble::server::{Console, FourLetterWord, Limits, LogFormat, LogLevel, Logging, Server, Session};
pub use ensemble::services::{
    ClientService, ClientServiceType, ExternalEndpoint, Services, TrafficDistribution, TrafficPolicy,
};
pub use ensemble::status::{
    Endpoints, Expectation, LastBackup, MemberRole, MemberState, MemberStatus, OperationStatus,
    RejectedTemplate, RemovalStatus, TemplateStatus, UpgradeStatus, ZkEnsembleStatus,
};
pub use ensemble::storage::{Retention, RetentionPolicy, Storage};
pub use ensemble::tls::{CaPhase, InternalTls, InternalTlsStatus, SecretRef, Tls, TlsStatus};
pub use ensemble::{
    AntiAffinity, ExtraMetadata, PodDisruptionBudget, Scheduling, Spread, ZkEnsemble, ZkEnsembleSpec,
};
pub use recovery::{
    Candidate, LogEnd, Recovered, RecoveryPhase, ZkRecovery, ZkRecoverySpec, ZkRecoveryStatus,
};
pub use schema::crd::{crds, render};
pub use schema::duration::Duration;
pub use schema::quantity::Quantity;
pub use schema::reference::reference;
pub use user::{Authentication, PasswordRef, ZkUser, ZkUserSpec, ZkUserStatus};

/// The API group of every kind.
pub const GROUP: &str = "zkensemble.dev";

/// On every object of an ensemble: the name of the ensemble.
pub const NAME_LABEL: &str = "zkensemble.dev/name";
/// Instead of [`NAME_LABEL`], on the objects of an ensemble that the chart runs without the operator.
pub const WITHOUT_OPERATOR_LABEL: &str = "zkensemble.dev/without-operator";
/// On Jobs, and on all pods that work for an ensemble but are not its members: the name of the ensemble.
pub const ENSEMBLE_LABEL: &str = "zkensemble.dev/ensemble";

/// Label on the Secret of a ZkUser: the name of the ZkUser.
pub const USER_LABEL: &str = "zkensemble.dev/user";

/// On a claim: the ensemble its disk belongs to, 32 hex digits. A disk without this annotation has never been used.
pub const ENSEMBLE_ID_ANNOTATION: &str = "zkensemble.dev/ensemble-id";

/// On a ZkEnsemble: a new value restarts all members, one by one. By convention, it is the time of the request.
pub const RESTARTED_AT_ANNOTATION: &str = "zkensemble.dev/restartedAt";

/// On a ZkEnsemble: a new value replaces the CA of the members' certificates. By convention, it is the time of the
/// request. On the Secret with the CA: the value for which it was created.
pub const CA_ROTATED_AT_ANNOTATION: &str = "zkensemble.dev/caRotatedAt";

/// On a ZkEnsemble without `bootstrap`: its uid or `always` lets it start empty beside its own backups. A uid that was
/// copied into Git does not apply to the next ZkEnsemble of this name.
pub const START_EMPTY_ANNOTATION: &str = "zkensemble.dev/start-empty";

/// On a ZkEnsemble: the name of a ZkBackupSchedule that is created with it. It does not start empty before that exists.
pub const SCHEDULE_ANNOTATION: &str = "zkensemble.dev/expects-schedule";

/// On a ZkEnsemble: `true` if its headless Service names the ports for clients as Bitnami's chart does.
pub const DROP_IN_ANNOTATION: &str = "zkensemble.dev/drop-in";

/// The value of `until` that restores a backup without the archived log.
pub const UNTIL_BACKUP: &str = "backup";

/// On a StatefulSet: the ControllerRevision that keeps its pod template. Release 0.1 wrote a digest of the template
/// instead.
pub const TEMPLATE_ANNOTATION: &str = "zkensemble.dev/template";

/// On a claim: `true` after the ensemble has accepted clients. An empty disk on such a claim means lost data.
pub const INITIALIZED_ANNOTATION: &str = "zkensemble.dev/initialized";

/// On a claim: `true` asks the operator to give its member a new volume. It acts once, because the claim is deleted.
pub const REPLACE_ANNOTATION: &str = "zkensemble.dev/replace";

/// On a claim: the ids that it had before restores and recoveries, the newest first, separated by commas. A volume that
/// no pod has mounted since then still has the data of one of them.
pub const FORMER_IDS_ANNOTATION: &str = "zkensemble.dev/former-ensemble-ids";

/// On a claim: `true` while the history on its volume conflicts with the leader's. It protects the claim from an automatic
/// replacement while its member does not answer.
pub const HISTORY_CONFLICT_ANNOTATION: &str = "zkensemble.dev/history-conflict";

/// On a ZkBackup: the pod whose conflicting history is saved, instead of the data of the ensemble.
pub const LOST_WRITES_ANNOTATION: &str = "zkensemble.dev/lost-writes-of";

/// On a claim: the archive that its ensemble began with, if it was restored.
pub const RESTORED_FROM_ANNOTATION: &str = "zkensemble.dev/restored-from";

/// On the StatefulSet of the chart: the operator may delete it for a move, because Helm and Argo CD no longer do.
pub const MAY_MOVE_ANNOTATION: &str = "zkensemble.dev/may-move";
/// On the ZkEnsemble of a move: the fields of `spec.storage`, separated by commas, that the chart has filled in by itself. They
/// must not give a member a smaller volume or another class.
pub const UNNAMED_STORAGE_ANNOTATION: &str = "zkensemble.dev/unnamed-storage";
/// On a sealed claim of the chart: the id of the ensemble that has continued with its data.
pub const MOVED_TO_ANNOTATION: &str = "zkensemble.dev/moved-to";
/// On a StatefulSet of the chart that `zke` has stopped: `COMMAND/REPLICAS`. The chart refuses upgrades while it is set.
pub const STOPPED_FOR_ANNOTATION: &str = "zkensemble.dev/stopped-for";
/// On the Jobs and the safety backup of a ZkRestore: its name. Such a backup runs while the ensemble does not serve.
pub const RESTORE_LABEL: &str = "zkensemble.dev/restore";

/// On a ZkBackup of a schedule: the schedule's name.
pub const SCHEDULE_LABEL: &str = "zkensemble.dev/schedule";

/// On a ZkBackup of a schedule: the schedule's uid. It protects the backup from another schedule of the same name.
pub const SCHEDULE_UID_LABEL: &str = "zkensemble.dev/schedule-uid";

/// The finalizer on a ZkBackup whose archive file is deleted with it.
pub const ARTIFACT_FINALIZER: &str = "zkensemble.dev/artifact";

/// The finalizer on a ZkEnsemble or ZkBackupSchedule with `whenDeleted: Delete`.
pub const WHEN_DELETED_FINALIZER: &str = "zkensemble.dev/when-deleted";
