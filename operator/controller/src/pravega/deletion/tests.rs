use jiff::Timestamp;
use serde_json::from_value;

use super::*;
use crate::pravega::objects::SERVES_LABEL;
use crate::pravega::status;
use crate::pravega::tests::of_solr;

/// Returns an ensemble that is deleted with its cluster, with its claims. It has a second owner.
fn doomed() -> ZkEnsemble {
    let cluster = of_solr();
    let other = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "app", "uid": "2"});
    from_value(json!({
        "metadata": {
            "name": cluster.name_any(), "uid": "3", "resourceVersion": "4", "labels": {SERVES_LABEL: "true"},
            "ownerReferences": [cluster.owner_ref(&()), other],
        },
        "spec": {"replicas": 3, "storage": {"size": "1Gi", "retention": {"whenDeleted": "Delete", "whenScaled": "Delete"}}},
    }))
    .unwrap()
}

/// Writes the owners and the policies that the patch has.
fn write(ensemble: &mut ZkEnsemble, patch: &Value) {
    let mut object = json!(ensemble);
    if let Some(owners) = patch["metadata"].get("ownerReferences") {
        object["metadata"]["ownerReferences"] = owners.clone();
    }
    for (field, policy) in patch["spec"]["storage"]["retention"].as_object().into_iter().flatten() {
        object["spec"]["storage"]["retention"][field] = policy.clone();
    }
    *ensemble = from_value(object).unwrap();
}

/// Returns whether the cluster owns the ensemble, and whether each policy is `Delete`.
fn deletions(ensemble: &ZkEnsemble) -> [bool; 3] {
    let retention = ensemble.spec.storage.retention;
    [
        ensemble.owner_references().iter().any(|owner| owner.kind == "ZookeeperCluster"),
        retention.when_deleted == RetentionPolicy::Delete,
        retention.when_scaled == RetentionPolicy::Delete,
    ]
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Label(Option<&'static str>),
    /// The `reclaimPolicy`, or `None` for ephemeral storage.
    Storage(Option<&'static str>),
    /// Adds or corrects a field for which the apply is refused.
    Mistake,
    TakeOver,
    /// Deletes the SolrCloud with `--cascade=orphan`.
    Orphan,
}

#[derive(Clone)]
struct World {
    cluster: ZookeeperCluster,
    ensemble: ZkEnsemble,
    /// What the SolrCloud asks for.
    has_label: bool,
    is_disposable: bool,
    is_refused: bool,
}

impl World {
    /// Makes the writes of Solr's operator: it replaces the spec, but never removes a label from the metadata.
    fn change(&mut self, change: Change) {
        let cluster = &mut self.cluster;
        match change {
            Change::Label(_) | Change::Storage(_) if cluster.owner_references().is_empty() => {}
            Change::Label(value) => {
                self.has_label = value == Some("true");
                cluster.spec["labels"] = value.map_or(json!({}), |value| json!({DELETE_KEY: value}));
                cluster.labels_mut().extend(value.map(|value| (DELETE_KEY.to_owned(), value.to_owned())));
            }
            Change::Storage(policy) => {
                self.is_disposable = policy != Some("Retain");
                cluster.spec["storageType"] = json!(policy.map_or("ephemeral", |_| "persistence"));
                cluster.spec["persistence"] = json!(policy.map(|policy| json!({"reclaimPolicy": policy})));
            }
            Change::Mistake => self.is_refused = !self.is_refused,
            Change::TakeOver => self.ensemble.labels_mut().clear(),
            Change::Orphan => cluster.owner_references_mut().clear(),
        }
    }

    fn reconcile(&mut self) {
        let deletion = decide(&self.cluster, Some(&self.ensemble));
        if let Some(patch) = deletion.withdrawal(&self.ensemble) {
            write(&mut self.ensemble, &patch);
        }
        if !self.is_refused {
            let mut manifest = json!({});
            deletion.add_to(&mut manifest);
            write(&mut self.ensemble, &manifest);
        }
        assert_eq!(deletion.withdrawal(&self.ensemble), None, "the withdrawal is repeated");
        self.cluster.status =
            status::next(&self.cluster, None, &deletion.ignored, None, None, Timestamp::UNIX_EPOCH);
    }

    /// Tries all sequences of up to four changes that begin with `done`.
    fn explore(&self, done: &[Change]) {
        let labels = [Some("true"), Some("false"), None].map(Change::Label);
        let storages = [Some("Delete"), Some("Retain"), None].map(Change::Storage);
        let others = [Change::Mistake, Change::TakeOver, Change::Orphan];
        for change in [labels, storages, others].concat() {
            let (mut next, done) = (self.clone(), [done, &[change]].concat());
            next.change(change);
            next.reconcile();
            let (before, claims) = (deletions(&self.ensemble), next.has_label && next.is_disposable);
            let wished = [next.has_label, claims, claims];
            let expected = if done.contains(&Change::TakeOver) {
                [false, before[1], before[2]]
            } else if next.is_refused {
                [0, 1, 2].map(|at| before[at] && wished[at])
            } else {
                wished
            };
            assert_eq!(deletions(&next.ensemble), expected, "{done:?}");
            if done.len() < 4 {
                next.explore(&done);
            }
        }
    }
}

#[test]
fn only_the_last_state_of_a_solrcloud_can_delete_anything() {
    let mut cluster = ZookeeperCluster { spec: json!({"storageType": "ephemeral"}), ..of_solr() };
    cluster
        .owner_references_mut()
        .push(OwnerReference { kind: "SolrCloud".to_owned(), ..OwnerReference::default() });
    let mut world =
        World { cluster, ensemble: doomed(), has_label: true, is_disposable: true, is_refused: false };
    world.change(Change::Label(Some("true")));
    world.explore(&[]);
}

#[test]
fn without_a_solrcloud_the_annotation_decides_and_then_the_label() {
    for (annotation, label, deletes) in [
        (None, None, false),
        (None, Some("yes"), false),
        (Some("false"), Some("true"), false),
        (Some("true"), None, true),
        (None, Some("true"), true),
    ] {
        let (mut cluster, entry) = (of_solr(), |value: &str| (DELETE_KEY.to_owned(), value.to_owned()));
        cluster.annotations_mut().extend(annotation.map(entry));
        cluster.labels_mut().extend(label.map(entry));
        let mut manifest = json!({"metadata": {}, "spec": {"replicas": 3, "storage": {"size": "1Gi"}}});
        let deletion = decide(&cluster, None);
        deletion.add_to(&mut manifest);
        assert_eq!(deletions(&from_value(manifest).unwrap()), [deletes; 3], "{annotation:?} {label:?}");
        assert_eq!(deletion.ignored.is_empty(), deletes);
    }
}

#[test]
fn a_withdrawal_changes_nothing_else() {
    let mut ensemble = doomed();
    let metadata =
        json!({"uid": "3", "resourceVersion": "4", "ownerReferences": [ensemble.owner_references()[1]]});
    let spec = json!({"storage": {"retention": {"whenDeleted": "Retain", "whenScaled": "Retain"}}});
    let withdrawal = |ensemble: &ZkEnsemble| decide(&of_solr(), Some(ensemble)).withdrawal(ensemble);
    assert_eq!(withdrawal(&ensemble), Some(json!({"metadata": metadata, "spec": spec})));
    ensemble.labels_mut().clear();
    assert_eq!(withdrawal(&ensemble), Some(json!({"metadata": metadata})), "it was taken over");
}

#[test]
fn a_policy_that_the_user_set_on_the_ensemble_stays_unless_the_cluster_decides() {
    for (managers, has_wish, stays) in [
        (&["kubectl"][..], false, true),
        (&["kubectl", FIELD_MANAGER], false, false),
        (&["kubectl"], true, false),
    ] {
        let (mut cluster, mut ensemble) = (of_solr(), doomed());
        cluster.spec["persistence"]["reclaimPolicy"] = json!("Retain");
        cluster.labels_mut().insert(DELETE_KEY.to_owned(), has_wish.to_string());
        let fields = json!({"f:spec": {"f:storage": {"f:retention": {"f:whenScaled": {}}}}});
        let entry = |manager| from_value(json!({"manager": manager, "fieldsV1": fields})).unwrap();
        ensemble.managed_fields_mut().extend(managers.iter().map(entry));
        let patch = decide(&cluster, Some(&ensemble)).withdrawal(&ensemble).unwrap();
        write(&mut ensemble, &patch);
        assert_eq!(deletions(&ensemble), [has_wish, false, stays], "{managers:?}");
    }
}
