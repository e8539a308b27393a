//! The checks of a move from the chart that need no Job. They run before its members stop, and change nothing.
//!
//! Unlike in an update, an answer that is missing refuses the move: after the stop, no member would be left to serve.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{LimitRange, PersistentVolumeClaim, Pod, ResourceQuota};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{ListParams, PostParams};
use kube::{Api, Client, ResourceExt};
use zke_api::{MAY_MOVE_ANNOTATION, NAME_LABEL, STOPPED_FOR_ANNOTATION, WITHOUT_OPERATOR_LABEL};
use zke_plan::{ChartClaims, JobState, Reason};

use super::admission::{CHECK_TIME_MAX, dry_run};
use crate::ensemble::build::member_pod::member_pod;
use crate::ensemble::build::stateful_set::stateful_set;
use crate::ensemble::claims::{claim_of, is_provisioned, request, volume_name};
use crate::ensemble::initial_data::Restoration;
use crate::ensemble::initial_data::chart::{Move, names_of};
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::quota::{self, Exchange};
use crate::ensemble::plan::template::WantedTemplate;
use crate::error::Error;
use crate::kubernetes::apply::{Object, post_params};
use crate::kubernetes::{FIELD_MANAGER, MANAGED_BY_LABEL, pages, pods::is_ready};
use crate::model::ensemble::{Ensemble, MEMBERS_MAX};
use crate::model::names::ADMIN_PORT;

/// The cause of a refusal, with its remedy.
type Checked = Result<(), String>;

/// The pods for which a quota has no room.
enum Shortage {
    /// The move works without them, but attaches the old volumes again.
    OfHolders,
    OfNeededPods(String),
}

/// Adds the first obstacle to the observation. `failure` is any other failure of this round.
pub async fn examine(
    client: &Client,
    ensemble: &Ensemble,
    observation: &mut Observation,
    template: &WantedTemplate,
    failure: Option<String>,
) {
    let Some(from) = &observation.restoration.chart else { return };
    let checked = async {
        let Some(set) = to_stop(ensemble, from)? else { return Ok(None) };
        keeps_claims(ensemble, from, set)?;
        failure.map_or(Ok(()), Err)?;
        admits_operator(ensemble, observation, template)?;
        let quotas = list(client, ensemble).await?;
        let class = class_of_new_claims(client, ensemble, observation).await;
        let known = class.as_ref().ok();
        known.map_or(Ok(()), |class| keeps_storage(ensemble, (from, set), class.as_deref()))?;
        has_volumes(client, ensemble, observation, (from, known.and_then(Option::as_ref)), &quotas).await?;
        // A full quota also hides the class, and the message above has its remedy.
        class?;
        admits_pods(client, ensemble, template, (from, set), &quotas).await
    };
    let checked = tokio::time::timeout(CHECK_TIME_MAX, Box::pin(checked)).await;
    let checked = checked
        .unwrap_or_else(|_| Err("the API server has not answered the operator's checks in time".to_owned()));
    let was_refused =
        ensemble.status.conditions.iter().any(|known| known.reason == Reason::MoveRefused.name());
    let Restoration { chart: Some(from), check, .. } = &mut observation.restoration else { return };
    match checked {
        // Helm and Flux give up at a refusal, so the operator's own pods must not cause one.
        Ok(Some(_)) if from.has_recent_checks && !was_refused => {
            if *check == JobState::Succeeded {
                *check = JobState::Running;
            }
        }
        Ok(None) => {}
        Ok(Some(Shortage::OfHolders)) => from.skip_holders(),
        Ok(Some(Shortage::OfNeededPods(obstacle))) | Err(obstacle) => from.obstacle = Some(obstacle),
    }
}

/// Returns the StatefulSet, if its members may serve and the move has not begun.
fn to_stop<'a>(ensemble: &Ensemble, from: &'a Move) -> Result<Option<&'a StatefulSet>, String> {
    let (name, claims) = (&ensemble.names.name, from.observed().claims);
    if from.set.as_ref().is_some_and(|set| set.labels().get(WITHOUT_OPERATOR_LABEL) != Some(name)) {
        return Err(format!(
            "StatefulSet {name} is not from the Helm chart zke: finish the swap first (the replacement of \
             ZooKeeper by zkd on its own volumes), as docs/tasks/swap.md describes"
        ));
    }
    // The first pod is ready only while it serves.
    let serves = from.member(ensemble, 0).is_some_and(is_ready);
    match (claims, &from.set) {
        (ChartClaims::PartlyMoved | ChartClaims::Moved, Some(_)) if serves => Err(format!(
            "the members of the Helm chart serve, but the PVCs {} are marked as already moved to the \
             operator. So the operator cannot tell who has the newest data. If the members serve the data \
             that your applications need, delete these PVCs, and those that the earlier move created. \
             Otherwise delete StatefulSet {name}",
            from.moved().join(", ")
        )),
        (ChartClaims::Current, Some(set)) if !ensemble.has_begun() => {
            Ok(Some(&**set).filter(|set| set.metadata.deletion_timestamp.is_none()))
        }
        _ => Ok(None),
    }
}

/// Checks that the claims outlive the StatefulSet, and that the Jobs can read exactly those that its members use.
fn keeps_claims(ensemble: &Ensemble, from: &Move, set: &StatefulSet) -> Checked {
    let (name, spec) = (set.name_any(), set.spec.clone().unwrap_or_default());
    let when_deleted = spec.persistent_volume_claim_retention_policy.and_then(|policy| policy.when_deleted);
    if !set.annotations().contains_key(MAY_MOVE_ANNOTATION) || when_deleted.is_some_and(|it| it != "Retain") {
        return Err(format!(
            "StatefulSet {name} is not prepared: first apply the chart with ensemble.moveToOperator set to check"
        ));
    }
    if set.annotations().contains_key(STOPPED_FOR_ANNOTATION) {
        return Err(
            "zke has stopped the members for a restore or a recovery: run that command again".to_owned()
        );
    }
    for ordinal in 0..spec.replicas.unwrap_or(1).unsigned_abs().min(MEMBERS_MAX) {
        let volumes = member_pod(set, ordinal).spec.and_then(|pod| pod.volumes).unwrap_or_default();
        let claim = |name| volumes.iter().find(|it| it.name == name)?.persistent_volume_claim.as_ref();
        let used: Vec<_> =
            ["data", "data-log"].into_iter().filter_map(claim).map(|it| it.claim_name.as_str()).collect();
        if !from.servers.get(&ordinal).is_some_and(|server| names_of(server).eq(used.iter().copied())) {
            return Err(format!(
                "member {ordinal} has the claims {used:?}, which are missing, are being deleted, or differ from bootstrap.chart: wait until all members run"
            ));
        }
    }
    from.claims.iter().try_for_each(is_readable)?;
    let is_member = |pod: &Pod| ensemble.names.pod_ordinal(&pod.name_any()).is_some();
    match from.writers.iter().find(|pod| !is_member(pod)) {
        Some(pod) => Err(format!(
            "pod {} can write to a PVC of the Helm chart, but is no member: delete this pod",
            pod.name_any()
        )),
        None => Ok(()),
    }
}

fn is_readable(claim: &PersistentVolumeClaim) -> Checked {
    let name = claim.name_any();
    if let Some(owner) =
        claim.owner_references().iter().find(|owner| ["StatefulSet", "Pod"].contains(&&*owner.kind))
    {
        return Err(format!(
            "claim {name} would be deleted with {} {}: remove its ownerReferences",
            owner.kind, owner.name
        ));
    }
    if claim
        .spec
        .iter()
        .flat_map(|spec| spec.access_modes.iter().flatten())
        .any(|mode| mode == "ReadWriteOncePod")
    {
        return Err(format!(
            "claim {name} is ReadWriteOncePod, so it cannot be checked beside its member: see \"Move with a backup\" in docs/reference/move-to-operator.md"
        ));
    }
    Ok(())
}

/// Without its own policy, the operator reaches the new members only if the others admit it.
fn admits_operator(ensemble: &Ensemble, observation: &Observation, template: &WantedTemplate) -> Checked {
    let labels =
        template.pods.metadata.as_ref().and_then(|metadata| metadata.labels.clone()).unwrap_or_default();
    let (port, others) = (ADMIN_PORT.1, observation.policies.others(ensemble, &[labels]));
    if ensemble.spec.network_policy.enabled
        || others.is_empty()
        || observation.policies.open_admin_port(&others)
    {
        return Ok(());
    }
    Err(format!(
        "the NetworkPolicies {} close port {port} of the members: allow it from the operator and its Jobs, or set networkPolicy.enabled to true",
        others.join(", ")
    ))
}

/// Returns the class of the new claims. Without one in the spec, only the API server knows it.
async fn class_of_new_claims(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
) -> Result<Option<String>, String> {
    let class_of = |claim: &PersistentVolumeClaim| claim.spec.as_ref()?.storage_class_name.clone();
    match (&ensemble.spec.storage.storage_class_name, observation.claims.values().next()) {
        (Some(class), _) => Ok(Some(class.clone())),
        (None, Some(claim)) => Ok(class_of(claim)),
        (None, None) => {
            let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.names.namespace);
            let tried =
                api.create(&PostParams { dry_run: true, ..post_params() }, &claim_of(ensemble, 0)).await;
            let tried = tried.map_err(|error| Error::kubernetes("trying to create a new PVC")(error).chain());
            Ok(class_of(&tried?))
        }
    }
}

/// Checks that no member gets a smaller volume or another class, unless the user has asked for it.
fn keeps_storage(ensemble: &Ensemble, (from, set): (&Move, &StatefulSet), class: Option<&str>) -> Checked {
    let is_unnamed = |field: &str| ensemble.unnamed_storage.iter().any(|it| it == field);
    let (size, replicas) = (&ensemble.spec.storage.size, set.spec.as_ref().and_then(|spec| spec.replicas));
    let members = from.servers.range(..replicas.unwrap_or(1).unsigned_abs());
    let names = Vec::from_iter(members.map(|(_, server)| &server.claim_name));
    let old = || from.claims.iter().filter(|claim| names.contains(&&claim.name_any()));
    let largest = old().filter_map(|claim| Some((claim, request(claim)?))).max_by_key(|(_, it)| it.as_u64());
    if let Some((claim, had)) = largest.filter(|(_, had)| is_unnamed("size") && had.as_u64() > size.as_u64())
    {
        return Err(format!(
            "PVC {} has {had}, but the new PVCs would have only {size}: set the Helm value \
             ensemble.spec.storage.size to {had}, or to {size} if you want smaller volumes",
            claim.name_any(),
            had = had.0,
            size = size.0,
        ));
    }
    let classes =
        old().filter_map(|claim| Some((claim, claim.spec.as_ref()?.storage_class_name.as_deref()?)));
    let mut changes = classes.filter_map(|(claim, had)| Some((claim, had, class.filter(|it| *it != had)?)));
    match changes.next().filter(|_| is_unnamed("storageClassName")) {
        None => Ok(()),
        Some((claim, had, class)) => Err(format!(
            "PVC {} has the class {had:?}, but the new PVCs would have {class:?}: set the Helm value \
             ensemble.spec.storage.storageClassName to the class that you want",
            claim.name_any()
        )),
    }
}

/// Checks that the new claims fit into the quotas, and will get volumes.
async fn has_volumes(
    client: &Client,
    ensemble: &Ensemble,
    observation: &Observation,
    (from, class): (&Move, Option<&String>),
    quotas: &[ResourceQuota],
) -> Checked {
    let (storage, members) = (&ensemble.spec.storage, 0..ensemble.spec.replicas);
    let old =
        from.claims.first().and_then(|claim| Some((claim, claim.spec.as_ref()?.storage_class_name.as_ref())));
    let class = class.or(old.and_then(|(_, class)| class));
    let missing = members.clone().filter(|ordinal| !observation.claims.contains_key(ordinal)).count();
    if let Some(shortage) =
        quota::shortage_of_claims(quotas, missing, &storage.size, class.map_or("", |it| it))
    {
        return Err(format!(
            "{shortage}. The move needs new PVCs beside the old ones, which stay until you delete them: \
             raise the quota"
        ));
    }
    let has_provisioner = match (old, class) {
        _ if storage.selector.is_some() => false,
        (Some((claim, of_claim)), _) if of_claim == class && is_provisioned(claim) => true,
        (_, Some(class)) if !class.is_empty() => {
            let found = Api::<StorageClass>::all(client.clone()).get_opt(class).await;
            found.ok().flatten().is_some_and(|class| class.provisioner != "kubernetes.io/no-provisioner")
        }
        _ => false,
    };
    let lacks_volume = |ordinal: &u32| observation.claims.get(ordinal).and_then(volume_name).is_none();
    match members.clone().find(lacks_volume).filter(|_| !has_provisioner) {
        None => Ok(()),
        Some(ordinal) => Err(format!(
            "no StorageClass is known to create a volume for PVC {}. Set the Helm value \
             ensemble.spec.storage.storageClassName to a class that creates volumes. Or create this PVC \
             yourself, bound to an empty volume, with the labels {NAME_LABEL}={} and \
             {MANAGED_BY_LABEL}={FIELD_MANAGER}",
            ensemble.names.claim(ordinal),
            ensemble.names.name
        )),
    }
}

/// Checks that Kubernetes admits the new StatefulSet, its pods and those of the Jobs. Returns the quota that has no
/// room for them, if there is one.
async fn admits_pods(
    client: &Client,
    ensemble: &Ensemble,
    template: &WantedTemplate,
    (from, old_set): (&Move, &StatefulSet),
    quotas: &[ResourceQuota],
) -> Result<Option<Shortage>, String> {
    let set = stateful_set(ensemble, template, ensemble.spec.replicas, None);
    // The quota for StatefulSets has room after the old one is deleted.
    let refusal = dry_run(client, ensemble, &set).await.filter(|why| quota::requested(why).is_none());
    refusal.map_or(Ok(()), |why| Err(format!("Kubernetes would refuse the new StatefulSet: {why}")))?;
    let members: Vec<_> = (0..ensemble.spec.replicas).map(|ordinal| member_pod(&set, ordinal)).collect();
    let each = from.servers.len();
    let jobs = [
        (from.sample_import(ensemble), 1),
        (from.sample_seal(ensemble), each),
        (from.sample_hold(ensemble), each),
    ];
    let jobs = jobs.map(|(job, count)| {
        let template = job.and_then(|job| job.spec).unwrap_or_default().template;
        let mut pod =
            Pod { metadata: template.metadata.unwrap_or_default(), spec: template.spec, status: None };
        pod.metadata.generate_name = Some(ensemble.names.seal_job(""));
        (pod, count)
    });
    for pod in members.iter().take(1).chain(jobs.iter().map(|(pod, _)| pod)) {
        let refusal = dry_run(client, ensemble, pod).await.filter(|why| quota::requested(why).is_none());
        refusal.map_or(Ok(()), |why| Err(format!("Kubernetes would refuse a new pod: {why}")))?;
    }
    let ranges: Vec<LimitRange> = list(client, ensemble).await?;
    let old_template = old_set.spec.as_ref().map(|spec| &spec.template);
    let exchange =
        |old, old_template, new| Exchange { old, old_template, new, requested: Default::default() };
    let [import, seal, (holder, _)] = &jobs;
    let shortage = |holders: usize| {
        let [import, seals] = [import, seal].map(|(job, count)| {
            let of_members = members.iter().map(|new| {
                let old = from.writers.iter().find(|pod| pod.metadata.name == new.metadata.name);
                exchange(old, old_template, new)
            });
            let of_holders =
                (0..holders).map(|position| exchange(from.holders().nth(position), None, holder));
            Vec::from_iter(of_members.chain(of_holders).chain((0..*count).map(|_| exchange(None, None, job))))
        });
        quota::shortage_of_stages(quotas, &ranges, &[&import, &seals])
    };
    Ok(match shortage(from.holders().count()) {
        Some(why) => Some(Shortage::OfNeededPods(format!(
            "{why}. The new pods include the Jobs of the move: raise the quota"
        ))),
        None => shortage(each).map(|_| Shortage::OfHolders),
    })
}

async fn list<K: Object>(client: &Client, ensemble: &Ensemble) -> Result<Vec<K>, String> {
    let api = Api::namespaced(client.clone(), &ensemble.names.namespace);
    pages::list(&api, &ListParams::default(), |_| true).await.map_err(|error| {
        let error = Error::kubernetes(format!("listing the {}", K::plural(&())))(error).chain();
        format!(
            "the quotas are unknown: {error}. To let the operator read them, set rbac.checkPods to true in \
             the operator's Helm chart"
        )
    })
}
