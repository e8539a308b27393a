//! The errors of a reconciliation: what was attempted, why it failed, and what the reader can do.

use std::borrow::Cow;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use kube::core::Status;
use zke_net::causes::chain;
use zke_net::pem::PemError;
use zke_net::tls::TlsError;

/// A claim may hold the only copy of the data, so its deletion is not advised.
fn advice_for_taken_name(object: &str, ensemble: &str) -> String {
    if object.starts_with("PersistentVolumeClaim ") {
        format!(
            "It may hold data. To import that data, set storage.claimPrefix, so that the ensemble's own PVCs \
             get other names. To use this PVC for the ensemble, remove its ownerReferences, and add the \
             labels zkensemble.dev/name={ensemble} and app.kubernetes.io/managed-by=zke-operator. Otherwise \
             give the ZkEnsemble another name"
        )
    } else {
        "Delete it, or give the ZkEnsemble another name".to_owned()
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}")]
    Kubernetes {
        what: Cow<'static, str>,
        #[source]
        source: Box<kube::Error>,
    },
    #[error(
        "this version of the operator cannot read the object: correct the field that is named here, or install the operator version that it was written for"
    )]
    Invalid(#[source] Box<kube::core::error_boundary::InvalidObject>),
    #[error(
        "{object} is being deleted, or belongs to a deleted ZkEnsemble of this name: waiting until Kubernetes has deleted it"
    )]
    Predecessor { object: String },
    #[error(
        "{owner} has just been deleted, so the operator no longer changes its objects. You need not do \
         anything"
    )]
    OwnerDeleted { owner: String },
    #[error(
        "{object} exists already and does not belong to ZkEnsemble {ensemble}, which needs that name: nothing was changed. {advice}",
        advice = advice_for_taken_name(.object, .ensemble)
    )]
    NameTaken { object: String, ensemble: String },
    #[error(
        "PersistentVolumeClaim {claim} is in use by a member, but does not belong to the ensemble, so the operator cannot change or replace it. Remove its ownerReferences, and add the labels zkensemble.dev/name={ensemble} and app.kubernetes.io/managed-by=zke-operator"
    )]
    ForeignClaim { claim: String, ensemble: String },
    #[error("Secret {secret} has no usable {key}: delete the Secret, and the operator creates a new one")]
    Secret { secret: String, key: &'static str },
    #[error(
        "Secret {secret}, which spec.tls.internal.caSecretRef names, is missing or has no usable {key}{cause}: it needs a CA in tls.crt and its key in tls.key, of the type RSA, ECDSA P-256, ECDSA P-384 or Ed25519. Members keep the certificates that they have",
        cause = .fault.map(|fault| format!(" ({fault})")).unwrap_or_default()
    )]
    CaSecret { secret: String, key: &'static str, fault: Option<PemError> },
    #[error("cannot use Secret {secret} of spec.{field}: {problem}")]
    Source { secret: String, field: &'static str, problem: String },
    #[error("members need a certificate before they can serve TLS: {0}")]
    NoCertificate(String),
    #[error(
        "Secret {secret} exists and does not belong to this ZkUser: nothing was changed. Delete it, or create the ZkUser with another spec.secretName. To use the password of the existing Secret, choose another spec.secretName, and name the existing Secret in spec.passwordSecretRef"
    )]
    SecretTaken { secret: String },
    #[error(
        "the operator put the last good pod template back into StatefulSet {set}, but something changed it \
         again, probably a mutating webhook. Correct that webhook, or change the spec"
    )]
    TemplateOverridden { set: String },
    /// The spec has a value that cannot work, although the API server has accepted it.
    #[error("{0}")]
    Spec(String),
    #[error("the upgrade waits for the backup that spec.updatePolicy.snapshotBefore requires: {0}")]
    UpgradeWaits(String),
    #[error("the upgrade needs a backup, unless you set updatePolicy.snapshotBefore to Never: {0}")]
    UpgradeHeld(String),
    #[error("creating a certificate")]
    Certificate(#[from] rcgen::Error),
    #[error("using the operator's own certificate")]
    Identity(#[from] TlsError),
    #[error("{pod} refused the call {call}")]
    Refused {
        call: &'static str,
        pod: String,
        #[source]
        source: Box<tonic::Status>,
    },
    #[error("{pod} did not answer the call {call}")]
    Silent {
        call: &'static str,
        pod: String,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error(
        "pod {pod} has to restart, and Kubernetes refuses to evict it: {message}. The operator retries until the budget allows it"
    )]
    Budget { pod: String, message: String },
    #[error(
        "the data that the operator was about to restore or import into {ensemble} has just been deleted. \
         The operator checks again"
    )]
    ArchiveGone { ensemble: String },
    #[error(
        "this operator pod lost its Lease (leader election), and makes no more changes. The pod that gets \
         the Lease continues. You need not do anything"
    )]
    LeaseLost,
    #[error(
        "the operator skipped a change, because checking the members took so long that the result may be \
         outdated. It checks them again. If this repeats, check whether the API server or the leader is slow"
    )]
    ObservationOutdated,
    #[error(
        "the reconciliation failed because of a bug in the operator: {0}. Report it with the operator's log"
    )]
    Panic(String),
}

/// The effect of a failure on the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A temporary failure: a connection broke, an API server or webhook is overloaded, or an object changed in
    /// between.
    Temporary,
    /// The spec is refused. The failure lasts until the spec, or the rule that refuses it, changes.
    Refused,
    /// The failure needs manual action, but the spec is not its cause.
    NeedsHelp,
}

impl Error {
    /// Creates the error, for use with `map_err`. `what` describes the attempted action.
    pub fn kubernetes(what: impl Into<Cow<'static, str>>) -> impl FnOnce(kube::Error) -> Self {
        let what = what.into();
        move |source| Self::Kubernetes { what, source: Box::new(source) }
    }

    /// The CamelCase reason for conditions, events and metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            // Reason `KubernetesUnavailable`: Calls to the API server have failed for more than a minute.
            Self::Kubernetes { .. } if self.kind() == Kind::Temporary => "KubernetesUnavailable",
            // Reason `KubernetesRefused`: The operator cannot write or read an object, for example because of a quota,
            // a policy or its role.
            Self::Kubernetes { .. } => "KubernetesRefused",
            // Reason `Invalid`: This version of the operator cannot read the ZkEnsemble. The members keep running.
            Self::Invalid(_) => "Invalid",
            // Reason `SpecUnusable`: A value of the spec cannot work, for example an unknown time zone.
            Self::Spec(_) => "SpecUnusable",
            // Reason `WaitingForUpgradeBackup`: An upgrade waits for
            // [its backup](docs/reference/backups.md#the-backup-before-an-upgrade).
            Self::UpgradeWaits(_) => "WaitingForUpgradeBackup",
            // Reason `UpgradeBackupFailed`: The
            // [backup before an upgrade](docs/reference/backups.md#the-backup-before-an-upgrade) has failed, or has no
            // destination. Correct the cause, and delete the failed ZkBackup.
            Self::UpgradeHeld(_) => "UpgradeBackupFailed",
            // Reason `WaitingForDeletion`: An object of a deleted ZkEnsemble of this name still exists. A finalizer may
            // block it.
            Self::Predecessor { .. } => "WaitingForDeletion",
            // Reason `OwnerDeleted`: The ZkEnsemble was deleted while the operator was working on it.
            Self::OwnerDeleted { .. } => "OwnerDeleted",
            // Reason `NameTaken`: Another object [has a name](docs/tasks/troubleshoot.md#a-name-is-taken) that the
            // ensemble needs.
            Self::NameTaken { .. } | Self::ForeignClaim { .. } | Self::SecretTaken { .. } => "NameTaken",
            // Reason `AccessSourceUnusable`: A Secret that `spec.auth` or `spec.tls.client` names is missing or wrong.
            // The members keep using its last valid content, except that the super user is revoked. To revoke the users
            // of a Secret, remove it from the spec.
            Self::Source { .. } => "AccessSourceUnusable",
            // Reason `WaitingForCertificate`: The operator creates no pod until the certificate of `spec.tls.client`
            // exists.
            Self::NoCertificate(_) => "WaitingForCertificate",
            // Reason `SecretUnusable`: One of the ensemble's own Secrets lacks its certificate or its key.
            Self::Secret { .. } => "SecretUnusable",
            // Reason `CASecretUnusable`: The Secret with [your own CA](docs/tasks/certificates.md#use-your-own-ca) is
            // missing or wrong. The members get no new certificates, and you cannot add members.
            Self::CaSecret { .. } => "CASecretUnusable",
            // Reason `TemplateOverridden`: Something, probably a webhook, has undone the operator's rollback of the
            // StatefulSet.
            Self::TemplateOverridden { .. } => "TemplateOverridden",
            // Reason `CertificateFailed`: The operator cannot create or use a certificate.
            Self::Certificate(_) | Self::Identity(_) => "CertificateFailed",
            // Reason `MemberRefused`, `MemberSilent`: A member has refused or not answered the operator's calls for
            // more than a minute. Read its log.
            Self::Refused { .. } => "MemberRefused",
            Self::Silent { .. } => "MemberSilent",
            // Reason `EvictionRefused`: A member has to restart, but a PodDisruptionBudget forbids its eviction.
            Self::Budget { .. } => "EvictionRefused",
            // Reason `ArchiveGone`: The backup to restore has been deleted. Name another one in `spec.bootstrap`.
            Self::ArchiveGone { .. } => "ArchiveGone",
            // Reason `LeaseLost`: Another replica of the operator takes over.
            Self::LeaseLost => "LeaseLost",
            // Reason `ObservationOutdated`: The operator has skipped a step, because the API server or the leader was
            // slow.
            Self::ObservationOutdated => "ObservationOutdated",
            // Reason `InternalError`: Because of a bug, the operator neither changes nor repairs this ensemble. Revert
            // your last change.
            Self::Panic(_) => "InternalError",
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Self::Kubernetes { source, .. } => kind_of(source),
            Self::Predecessor { .. }
            | Self::OwnerDeleted { .. }
            | Self::Refused { .. }
            | Self::Silent { .. }
            | Self::NoCertificate(_)
            | Self::UpgradeWaits(_)
            | Self::Budget { .. }
            | Self::ArchiveGone { .. }
            | Self::ObservationOutdated
            | Self::LeaseLost => Kind::Temporary,
            Self::Invalid(_) | Self::Spec(_) | Self::NameTaken { .. } => Kind::Refused,
            Self::Secret { .. }
            | Self::CaSecret { .. }
            | Self::Source { .. }
            | Self::ForeignClaim { .. }
            | Self::SecretTaken { .. }
            | Self::TemplateOverridden { .. }
            | Self::Certificate(_)
            | Self::Identity(_)
            | Self::UpgradeHeld(_)
            | Self::Panic(_) => Kind::NeedsHelp,
        }
    }

    /// Whether the failure is reported at once. Other failures may be temporary, so they are reported only if they
    /// persist.
    pub fn is_certain(&self) -> bool {
        matches!(
            self,
            Self::Predecessor { .. } | Self::Budget { .. } | Self::Secret { .. } | Self::NoCertificate(_)
        ) || self.holds_upgrade()
    }

    /// Whether the members keep another version than that of the spec.
    pub fn holds_upgrade(&self) -> bool {
        matches!(self, Self::UpgradeWaits(_) | Self::UpgradeHeld(_))
    }

    /// Whether the next attempt should succeed: an object changed after it was read, or is being deleted.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Kubernetes { source, .. } => {
                matches!(source.as_ref(), kube::Error::Api(status) if status.is_conflict() || status.is_already_exists())
            }
            Self::Predecessor { .. }
            | Self::OwnerDeleted { .. }
            | Self::Budget { .. }
            | Self::ArchiveGone { .. }
            | Self::ObservationOutdated
            | Self::LeaseLost => true,
            _ => false,
        }
    }

    /// Returns the cause, without what was attempted.
    pub fn cause(&self) -> String {
        match self {
            Self::Refused { source, .. } => source.message().to_owned(),
            other => std::error::Error::source(other).map_or_else(|| other.to_string(), chain),
        }
    }

    /// Returns this message and all causes, for a log line, a condition or an event.
    pub fn chain(&self) -> String {
        match self {
            Self::Kubernetes { what, source } => {
                let said = match source.as_ref() {
                    kube::Error::Api(status) => describe_status(status),
                    kube::Error::Service(source) => chain(source.as_ref()),
                    other => chain(other),
                };
                match kind_of(source) {
                    Kind::Refused if said.contains("must support resize") => format!(
                        "{what}: {said}. Revert spec.storage.size. Or, to get new volumes of this size, \
                         replace each member: annotate its PVC with zkensemble.dev/replace=true"
                    ),
                    Kind::Refused => format!(
                        "{what}: the API server refuses it: {said}. Correct the spec, or the rule that is named here"
                    ),
                    _ => format!("{what}: {said}"),
                }
            }
            Self::Refused { source, .. } => format!("{self}: {}", source.message()),
            other => chain(other),
        }
    }
}

/// Turns a panic of `work` into an error. The controller runtime would end the process for all namespaces.
///
/// Unwinding is safe: every step is decided from a new observation, and all mutexes ignore poisoning.
pub fn catch_panic<T>(
    work: impl Future<Output = Result<T, Error>>,
) -> impl Future<Output = Result<T, Error>> {
    // An `async fn` would hold two copies of the large future.
    let caught = AssertUnwindSafe(Box::pin(work)).catch_unwind();
    async move {
        caught.await.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            Err(Error::Panic(text.unwrap_or("a panic without a message").to_owned()))
        })
    }
}

fn kind_of(error: &kube::Error) -> Kind {
    let status = match error {
        kube::Error::Api(status) => status,
        // The API server answered, but this version of the operator cannot parse the answer.
        kube::Error::SerdeError(_) | kube::Error::FromUtf8(_) => return Kind::NeedsHelp,
        _ => return Kind::Temporary,
    };
    let causes = status.details.iter().flat_map(|details| &details.causes);
    let namespace_ends = causes.into_iter().any(|cause| cause.reason == "NamespaceTerminating");
    // This is RBAC's message, which applies to any object. Quotas, PodSecurity and webhooks refuse only this particular
    // object.
    let lacks_rights = status.message.contains("forbidden: User ") && status.message.contains(" cannot ");
    match status.code {
        403 if namespace_ends => Kind::Temporary,
        403 if lacks_rights => Kind::NeedsHelp,
        400 | 403 | 422 => Kind::Refused,
        // The object was deleted, changed or created in between, a token is being renewed, or a server or webhook is
        // overloaded.
        401 | 404 | 408 | 409 | 410 | 429 | 500.. => Kind::Temporary,
        _ => Kind::NeedsHelp,
    }
}

fn describe_status(status: &Status) -> String {
    let words = if status.message.is_empty() { &status.reason } else { &status.message };
    words.trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(code: u16, reason: &str, message: &str) -> Error {
        let status = Status::failure(message, reason).with_code(code);
        Error::kubernetes("applying the StatefulSet")(kube::Error::Api(status.boxed()))
    }

    #[test]
    fn temporary_errors_are_distinguished_from_refusals_of_the_spec() {
        for (code, reason, message, kind) in [
            (500, "InternalError", "failed calling webhook \"away\": no endpoints", Kind::Temporary),
            (503, "ServiceUnavailable", "apiserver is shutting down", Kind::Temporary),
            (429, "TooManyRequests", "too many requests", Kind::Temporary),
            (409, "Conflict", "the object has been modified", Kind::Temporary),
            (422, "Invalid", "StatefulSet.apps \"zk\" is invalid: spec.template", Kind::Refused),
            (403, "Forbidden", "services \"zk\" is forbidden: exceeded quota: few", Kind::Refused),
            (400, "", "admission webhook \"rules\" denied the request: no", Kind::Refused),
            (
                403,
                "Forbidden",
                "services \"zk\" is forbidden: User \"operator\" cannot patch resource",
                Kind::NeedsHelp,
            ),
        ] {
            assert_eq!(answer(code, reason, message).kind(), kind, "{message}");
        }
        let broken = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        let broken = Error::kubernetes("reading")(kube::Error::Service(Box::new(broken)));
        assert_eq!((broken.kind(), broken.reason()), (Kind::Temporary, "KubernetesUnavailable"));
    }

    #[test]
    fn a_refusal_quotes_the_message_of_the_api_server() {
        let message = "StatefulSet.apps \"zk\" is invalid: must be less than or equal to memory limit of 1Gi";
        assert_eq!(
            answer(422, "Invalid", message).chain(),
            format!(
                "applying the StatefulSet: the API server refuses it: {message}. Correct the spec, or the rule that is named here"
            )
        );
    }

    #[tokio::test]
    async fn a_panic_becomes_an_error_of_its_reconciliation() {
        async fn reconcile(members: u32) -> Result<u32, Error> {
            tokio::task::yield_now().await;
            assert!(members < 8, "{members} members");
            Ok(members)
        }
        let error = catch_panic(reconcile(9)).await.unwrap_err();
        assert_eq!(error.kind(), Kind::NeedsHelp);
        assert!(error.chain().contains("9 members"), "{error}");
        assert_eq!(catch_panic(reconcile(3)).await.unwrap(), 3);
    }
}
