//! An ensemble with all defaults of its spec resolved. The rest of the operator uses it.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};
use zke_api::request::{CloseConnections, EndSession, MoveLeader};
use zke_api::{
    Auth, Bootstrap, CA_ROTATED_AT_ANNOTATION, ClientTls, ENSEMBLE_ID_ANNOTATION, Follow, FromChart, Image,
    Kerberos, Latest, PolicyType, RESTARTED_AT_ANNOTATION, RetentionPolicy, TlsMode, ZkEnsemble,
    ZkEnsembleSpec, ZkEnsembleStatus, condition,
};
use zke_plan::{ClaimRetention, Desired, IfNone, ORDINALS_MAX, OperationKind, ReplacePolicy};

use crate::model::image::KERBEROS_SUFFIX;
use crate::model::metadata::inherit;
use crate::model::names::Names;
use crate::model::pod_ids::PodIds;
use crate::model::update_policy;

/// The largest value of `spec.replicas`.
pub const MEMBERS_MAX: u32 = 7;

/// The longest time for which an update holds a slot. The deadline is no limit, because each change of the spec extends
/// it. This is enough for seven members that need 15 minutes each.
const SLOT_TIME_MAX: SignedDuration = SignedDuration::from_hours(2);
/// The maximum number of kept volumes, recoveries or restores in a status. Each kept volume costs one call in each
/// reconciliation.
pub const HISTORY_MAX: usize = 32;
/// The maximum number of templates in a status: one for each pod, four for future pods and rollbacks, and that of the
/// spec. Each is parsed in each reconciliation.
const TEMPLATES_MAX: usize = ORDINALS_MAX as usize + 5;

/// A ZkEnsemble as it was read, with its defaults resolved. The defaults are never written back to the spec.
#[derive(Clone, Debug)]
pub struct Ensemble {
    pub names: Names,
    pub uid: String,
    pub generation: i64,
    pub spec: ZkEnsembleSpec,
    /// The status as it was read, with limits on its counts and lists. The next status replaces it.
    pub status: ZkEnsembleStatus,
    /// The version of the servers: from the spec, otherwise the one that this ensemble has run, otherwise the
    /// operator's version.
    pub version: String,
    /// Every change of this value restarts all members.
    pub restarted_at: Option<String>,
    /// Every change of this value replaces the CA of the members' certificates.
    pub ca_rotated_at: Option<String>,
    /// Whether the user has allowed an empty start beside the ensemble's own backups.
    pub may_start_empty: bool,
    /// A schedule that is created together with the ensemble.
    pub expected_schedule: Option<String>,
    /// Whether the ensemble has moved from a chart with `dropIn`.
    pub is_drop_in: bool,
    /// See [`zke_api::UNNAMED_STORAGE_ANNOTATION`].
    pub unnamed_storage: Vec<String>,
    pub pod_ids: PodIds,
    pub move_leader: Option<MoveLeader>,
    pub close_connections: Option<CloseConnections>,
    pub end_session: Option<EndSession>,
    pub owner: OwnerReference,
}

impl Ensemble {
    pub fn resolve(object: ZkEnsemble) -> Self {
        let owner = object.controller_owner_ref(&()).unwrap_or_default();
        let ZkEnsemble { metadata, mut spec, status } = object;
        let mut status = status.unwrap_or_default();
        status.replicas = status.replicas.map(|replicas| replicas.min(ORDINALS_MAX));
        if let Some(operation) = &mut status.operation {
            operation.replicas = operation.replicas.min(ORDINALS_MAX);
        }
        status.templates.truncate(TEMPLATES_MAX);
        status.kept_volumes.truncate(HISTORY_MAX);
        status.restored_image.take_if(|_| spec.image != Image::default());
        let has_run = status.replicas.is_some() || status.current_version.is_some();
        let version = spec
            .version
            .clone()
            .or_else(|| status.settled_version.clone())
            .or_else(|| Some(status.restored_image.as_ref()?.version.clone()))
            .or_else(|| status.target_version.clone().filter(|_| has_run))
            .unwrap_or_else(|| env!("CARGO_PKG_VERSION").to_owned());
        if let Some(restored) = &status.restored_image {
            spec.image = restored.image.clone();
            spec.image.digest.take_if(|_| version != restored.version);
            spec.image.tag.take_if(|_| version != restored.version);
        }
        spec.image = status.default_image.clone().unwrap_or_default().complete(spec.image);
        let annotation = |name| metadata.annotations.as_ref().and_then(|all| all.get(name)).cloned();
        Self {
            restarted_at: annotation(RESTARTED_AT_ANNOTATION),
            ca_rotated_at: annotation(CA_ROTATED_AT_ANNOTATION),
            may_start_empty: annotation(zke_api::START_EMPTY_ANNOTATION)
                .is_some_and(|value| value == "always" || Some(value) == metadata.uid),
            expected_schedule: annotation(zke_api::SCHEDULE_ANNOTATION),
            is_drop_in: annotation(zke_api::DROP_IN_ANNOTATION).is_some_and(|value| value == "true"),
            unnamed_storage: annotation(zke_api::UNNAMED_STORAGE_ANNOTATION)
                .map_or_else(Vec::new, |fields| fields.split(',').map(str::to_owned).collect()),
            move_leader: annotation(MoveLeader::ANNOTATION).as_deref().and_then(MoveLeader::parse),
            close_connections: annotation(CloseConnections::ANNOTATION)
                .as_deref()
                .and_then(CloseConnections::parse),
            end_session: annotation(EndSession::ANNOTATION).as_deref().and_then(EndSession::parse),
            names: Names {
                namespace: metadata.namespace.unwrap_or_default(),
                name: metadata.name.unwrap_or_default(),
                domain: spec.cluster_domain.clone(),
                claim_prefix: spec.storage.claim_prefix.clone(),
                is_chart_compatible: spec.chart_compatible,
            },
            uid: metadata.uid.unwrap_or_default(),
            generation: metadata.generation.unwrap_or_default(),
            spec,
            status,
            version,
            pod_ids: PodIds::OF_IMAGE,
            owner,
        }
    }

    /// The image that members run.
    pub fn image(&self) -> String {
        let repository = self.spec.image.repository.as_deref().unwrap_or_default();
        match &self.spec.image.digest {
            Some(digest) => format!("{repository}@{digest}"),
            None if self.spec.image.tag.is_none() && self.kerberos().is_some() => {
                format!("{repository}:{}{KERBEROS_SUFFIX}", self.version)
            }
            None => format!("{repository}:{}", self.spec.image.tag.as_ref().unwrap_or(&self.version)),
        }
    }

    /// The TLS settings for clients. `None` if clients cannot use TLS.
    pub fn client_tls(&self) -> Option<&ClientTls> {
        self.spec.tls.client.as_ref().filter(|tls| tls.mode != TlsMode::Disabled)
    }

    pub fn secure_port(&self) -> Option<(&'static str, i32)> {
        self.client_tls().map(|_| self.names.secure_port())
    }

    pub fn auth(&self) -> Auth {
        self.spec.auth.clone().unwrap_or_default()
    }

    pub fn kerberos(&self) -> Option<&Kerberos> {
        self.spec.auth.as_ref()?.kerberos.as_ref()
    }

    pub fn follow(&self) -> Option<&Follow> {
        self.spec.bootstrap.as_ref()?.follow.as_ref()
    }

    /// The chart from which the ensemble moves, until it has served clients.
    pub fn moves_from(&self) -> Option<&FromChart> {
        self.spec.bootstrap.as_ref()?.chart.as_ref().filter(|_| !self.is_initialized())
    }

    /// The data that the operator gives to the first member. A followed ZooKeeper is copied by the members themselves.
    pub fn initial_data(&self) -> Option<&Bootstrap> {
        self.spec.bootstrap.as_ref().filter(|bootstrap| bootstrap.follow.is_none())
    }

    pub fn restore(&self) -> Option<&zke_api::BootstrapRestore> {
        self.spec.bootstrap.as_ref()?.restore.as_ref()
    }

    pub fn latest(&self) -> Option<&Latest> {
        self.restore()?.latest.as_ref()
    }

    /// The moment that the spec names for the beginning of the ensemble.
    pub fn until(&self) -> Option<&str> {
        self.restore()?.named.until.as_deref().filter(|until| *until != zke_api::UNTIL_BACKUP)
    }

    /// Whether the spec asks for a backup without the archived log after it.
    pub fn skips_log(&self) -> bool {
        self.restore().is_some_and(|restore| restore.named.until.as_deref() == Some(zke_api::UNTIL_BACKUP))
    }

    /// Whether members mount the Secret with users and certificates for clients.
    pub fn has_access(&self) -> bool {
        self.spec.auth.is_some() || self.client_tls().is_some()
    }

    /// Whether the ensemble id has been chosen. Members can exist only after that.
    pub fn has_begun(&self) -> bool {
        self.status.ensemble_id.is_some()
    }

    /// Whether the ensemble has ever accepted clients.
    pub fn is_initialized(&self) -> bool {
        condition::is_true(&self.status.conditions, condition::INITIALIZED)
    }

    /// Whether the ensemble was Ready for the present spec at the last observation.
    pub fn is_ready(&self) -> bool {
        self.status.observed_generation == Some(self.generation)
            && condition::is_true(&self.status.conditions, condition::READY)
    }

    /// Whether this operation is latched.
    pub fn is_in(&self, kind: OperationKind) -> bool {
        self.status.operation.as_ref().is_some_and(|operation| operation.type_ == kind.name())
    }

    /// Returns the ids that the ensemble had before its recoveries and restores.
    pub fn former_ids(&self) -> impl Iterator<Item = &String> {
        let restores = self.status.restores.iter().filter(|record| record.ensemble_id.is_some());
        let recovered = self.status.recoveries.iter().map(|done| &done.previous_ensemble_id);
        recovered.chain(restores.map(|record| &record.previous_ensemble_id))
    }

    /// Whether the claim is marked with the id of this ensemble, or with a former one.
    pub fn has_marked(&self, claim: &impl ResourceExt) -> bool {
        self.former_ids()
            .chain(&self.status.ensemble_id)
            .any(|id| claim.annotations().get(ENSEMBLE_ID_ANNOTATION) == Some(id))
    }

    /// Whether an update is in progress, and has passed neither its deadline nor [`SLOT_TIME_MAX`].
    pub fn is_updating(&self, now: Timestamp) -> bool {
        let operation = self.status.operation.as_ref().filter(|_| !self.spec.suspend);
        operation.is_some_and(|operation| {
            operation.type_ == OperationKind::Update.name()
                && now < operation.deadline.0
                && now.duration_since(operation.started_at.0) < SLOT_TIME_MAX
        })
    }

    /// Returns the desired state at this time, as if no other ensemble were updating.
    pub fn desired(&self, now: Timestamp) -> Desired {
        let node_lost_after = self.spec.replace_policy.node_lost_after.into();
        Desired {
            replace: match self.spec.replace_policy.type_ {
                PolicyType::Automatic => ReplacePolicy::Automatic { node_lost_after },
                PolicyType::Manual => ReplacePolicy::Manual,
            },
            hold: update_policy::hold(&self.spec.update_policy, now),
            has_update_slot: true,
            move_leader: self
                .move_leader
                .as_ref()
                .and_then(|asked| Some((self.names.pod_ordinal(&asked.to)?, asked.term))),
            replicas: self.spec.replicas,
            suspend: self.spec.suspend,
            hibernate: self.spec.hibernate,
            budget: self.spec.pod_disruption_budget.enabled,
            restore: self.initial_data().is_some() && self.latest().is_none(),
            latest: self.latest().map(|latest| match latest.if_none {
                zke_api::IfNone::Fail => IfNone::Fail,
                zke_api::IfNone::StartEmpty => IfNone::StartEmpty,
            }),
            when_scaled: match self.spec.storage.retention.when_scaled {
                RetentionPolicy::Retain => ClaimRetention::Retain,
                RetentionPolicy::Delete => ClaimRetention::Delete,
            },
        }
    }

    /// Returns the metadata for an object of this ensemble.
    pub fn metadata(&self, name: String) -> ObjectMeta {
        let own = ObjectMeta {
            name: Some(name),
            namespace: Some(self.names.namespace.clone()),
            labels: Some(self.names.labels()),
            // After a failed rollback, the release lists these objects again, and its next upgrade would delete them.
            annotations: self
                .spec
                .chart_compatible
                .then(|| [("helm.sh/resource-policy".into(), "keep".into())].into()),
            owner_references: Some(vec![self.owner.clone()]),
            ..ObjectMeta::default()
        };
        inherit(Some(self), own)
    }
}

/// Lists every member separately, as ZooKeeper's clients expect it: a client chooses one and switches to another when
/// necessary.
pub fn hosts(ensemble: &Ensemble, port: i32) -> String {
    let names = &ensemble.names;
    let replicas = ensemble.status.replicas.unwrap_or(ensemble.spec.replicas);
    let hosts: Vec<_> =
        (0..replicas).map(|ordinal| format!("{}:{port}", names.host(&names.pod(ordinal)))).collect();
    hosts.join(",")
}
