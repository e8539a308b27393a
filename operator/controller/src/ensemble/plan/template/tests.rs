//! Tests for the template during the life of an ensemble, with the real objects and a simulated StatefulSet controller.

use k8s_openapi::api::apps::v1::{ControllerRevision, StatefulSet, StatefulSetStatus};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};
use k8s_openapi::apimachinery::pkg::runtime::RawExtension;
use kube::ResourceExt;
use serde_json::json;
use zke_api::ZkEnsemble;

use super::*;
use crate::ensemble::build::config_map::config_map;
use crate::ensemble::build::controller_revision::controller_revision;
use crate::ensemble::build::stateful_set;
use crate::pod::pod_template;
use crate::pod::zoo_cfg::{self, ZooCfg};

/// The function with which an operator release renders a template.
type Release = fn(&Ensemble) -> Template;

fn this_release(ensemble: &Ensemble) -> Template {
    Template::render(ensemble)
}

/// Renders another probe and one more key in `zoo.cfg`.
fn next_release(ensemble: &Ensemble) -> Template {
    let mut template = Template::render(ensemble);
    let spec = template.pods.spec.as_mut().unwrap();
    spec.containers[0].liveness_probe.as_mut().unwrap().timeout_seconds = Some(7);
    template.zoo_cfg = ZooCfg { text: template.zoo_cfg.text + "zke.new=1\n", hash: "next".to_owned() };
    let annotations = template.pods.metadata.as_mut().unwrap().annotations.as_mut().unwrap();
    annotations.insert(pod_template::CONFIG_HASH_ANNOTATION.to_owned(), "next".to_owned());
    template
}

/// The objects in the API server.
#[derive(Clone, Default)]
struct Cluster {
    status: ZkEnsembleStatus,
    revisions: Vec<ControllerRevision>,
    config_maps: Vec<ConfigMap>,
    set: Option<StatefulSet>,
    /// The revision of each pod.
    pods: Vec<String>,
}

impl Cluster {
    fn ensemble(&self, spec: &str) -> Ensemble {
        let manifest = format!(
            "{{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, \
             metadata: {{name: shop, namespace: retail, uid: u, generation: 4}}, \
             spec: {{replicas: 3, version: 9.8.7, storage: {{size: 5Gi}}, {spec}}}}}"
        );
        let object: ZkEnsemble = crate::tests::from_yaml(&manifest).unwrap();
        Ensemble::resolve(ZkEnsemble { status: Some(self.status.clone()), ..object })
    }

    fn observation(&self) -> Observation {
        let pod = |revision: &String| {
            let label = ("controller-revision-hash".to_owned(), revision.clone());
            let metadata = ObjectMeta { labels: Some([label].into()), ..ObjectMeta::default() };
            Pod { metadata, ..Pod::default() }
        };
        Observation {
            stateful_set: self.set.clone(),
            pods: (0..).zip(self.pods.iter().map(pod)).collect(),
            ..Observation::default()
        }
    }

    fn revisions(&self, ensemble: &Ensemble) -> Revisions {
        Revisions::of(ensemble, self.set.as_ref(), self.revisions.clone(), self.config_maps.clone())
    }

    /// Runs one reconciliation, as far as templates are concerned. Returns the revision for new pods.
    fn reconcile(&mut self, spec: &str, release: Release) -> String {
        let ensemble = self.ensemble(spec);
        let observation = self.observation();
        let revisions = self.revisions(&ensemble);
        let wanted = WantedTemplate::choose(&ensemble, release(&ensemble), &revisions, &observation);
        let (unused, unused_config_maps) = revisions.unused(&ensemble.names, &wanted.in_use, &observation);
        self.revisions.retain(|revision| !unused.contains(&revision));
        self.config_maps.retain(|config_map| !unused_config_maps.contains(&config_map));
        for StoredTemplate { status, template } in &wanted.in_use {
            if !revisions.revisions.contains_key(&status.revision) {
                self.revisions.push(controller_revision(&ensemble, &status.revision, template));
            }
            if !revisions.config_maps.contains_key(&template.zoo_cfg.hash) {
                self.config_maps.push(config_map(&ensemble, &template.zoo_cfg));
            }
        }
        wanted.latch(&mut self.status, observation.update_revision(&wanted));
        self.apply(stateful_set::stateful_set(&ensemble, &wanted, 3, None))
    }

    /// Applies the StatefulSet. Its controller gives equal templates the same revision, which keeps the annotations of
    /// the first one.
    fn apply(&mut self, mut set: StatefulSet) -> String {
        let data = json!({"spec": {"template": set.spec.as_ref().unwrap().template, "$patch": "replace"}});
        let known = self.revisions.iter().find(|revision| revision.data.as_ref().unwrap().0 == data);
        let revision = known.map(ResourceExt::name_any).unwrap_or_else(|| {
            let name = format!("shop-{}", &digest(&data)[..8]);
            let owner = OwnerReference {
                kind: "StatefulSet".to_owned(),
                name: "shop".to_owned(),
                uid: "set".to_owned(),
                ..OwnerReference::default()
            };
            let metadata = ObjectMeta {
                name: Some(name.clone()),
                annotations: set.metadata.annotations.clone(),
                owner_references: Some(vec![owner]),
                ..ObjectMeta::default()
            };
            self.revisions.push(ControllerRevision { metadata, data: Some(RawExtension(data)), revision: 1 });
            name
        });
        let status =
            StatefulSetStatus { update_revision: Some(revision.clone()), ..StatefulSetStatus::default() };
        set.status = Some(status);
        set.metadata.uid = Some("set".to_owned());
        self.set = Some(set);
        revision
    }

    /// Replaces all pods by pods from the present template.
    fn renew(&mut self) -> &mut Self {
        let revision = self.set.as_ref().unwrap().status.as_ref().unwrap().update_revision.clone().unwrap();
        self.pods = vec![revision; 3];
        self
    }

    /// Deletes the StatefulSet, with its pods and its controller's revisions.
    fn delete_set(&mut self) {
        self.set = None;
        self.pods.clear();
        self.revisions.retain(|revision| revision.owner_references()[0].uid != "set");
    }

    /// Rejects the present template, because the first member did not become ready with it.
    fn roll_back(&mut self, good: &str) {
        let template = self.status.templates[0].revision.clone();
        let failed = self.set.as_ref().unwrap().status.as_ref().unwrap().update_revision.clone().unwrap();
        self.status.rejected = Some(RejectedTemplate {
            template,
            revision: failed,
            good_revision: good.to_owned(),
            message: String::new(),
            progress_deadline_seconds: Some(self.ensemble("").spec.progress_deadline_seconds),
            since: Time(jiff::Timestamp::UNIX_EPOCH),
        });
    }
}

/// Returns a cluster whose pods have the template of `release`, and their revision.
fn running(spec: &str, release: Release) -> (Cluster, String) {
    let mut cluster = Cluster::default();
    let revision = cluster.reconcile(spec, release);
    cluster.renew().reconcile(spec, release);
    (cluster, revision)
}

const CHANGED: &str = "server: {tickTime: 1s}";

#[test]
fn a_new_release_changes_no_pod_until_the_user_asks() {
    let (mut cluster, before) = running("", this_release);
    for same in ["", "suspend: false", "progressDeadlineSeconds: 20", "services: {client: {port: 2182}}"] {
        assert_eq!(cluster.reconcile(same, next_release), before, "{same}");
    }
    let changed = cluster.reconcile(CHANGED, next_release);
    assert_ne!(changed, before);
    let rendered = next_release(&cluster.ensemble(CHANGED));
    assert_eq!(cluster.set.as_ref().unwrap().spec.as_ref().unwrap().template, rendered.pods);

    let (mut cluster, before) = running("", this_release);
    let immediate = "updatePolicy: {operatorTemplate: Immediate}";
    assert_eq!(cluster.reconcile(immediate, this_release), before);
    let after = cluster.reconcile(immediate, next_release);
    assert_ne!(after, before);
    // A template that was applied at once stays.
    assert_eq!(cluster.renew().reconcile("", this_release), after);
}

#[test]
fn live_settings_restart_only_members_of_a_release_that_cannot_apply_them() {
    let live =
        "server: {logging: {level: debug}, fourLetterWords: [ruok], limits: {maxClientConnections: 5}}";
    let (mut cluster, before) = running("", this_release);
    let immediate = format!("{live}, updatePolicy: {{operatorTemplate: Immediate}}");
    assert_eq!(cluster.reconcile(&immediate, this_release), before);
    for spec in [live, "server: {extraConfig: {maxClientCnxns: '7'}}"] {
        assert_eq!(cluster.reconcile(spec, next_release), before, "{spec}");
    }
    let earlier: Release = |ensemble| Template {
        spec_digest: spec_digest::digest_with_live_settings(ensemble),
        pods: pod_template::template(ensemble, &zoo_cfg::render(ensemble)),
        zoo_cfg: zoo_cfg::render(ensemble),
    };
    for (spec, changed) in [("", live), (live, "")] {
        let (mut cluster, before) = running(spec, earlier);
        assert_eq!(cluster.reconcile(spec, this_release), before);
        assert_ne!(cluster.reconcile(changed, this_release), before);
    }
}

#[test]
fn removing_the_restart_annotation_causes_no_second_restart() {
    let (cluster, _) = running("", this_release);
    let mut observation = cluster.observation();
    let restarted = |observation: &mut Observation, ordinal| {
        let annotations = observation.pods.get_mut(&ordinal).unwrap().annotations_mut();
        annotations.insert(RESTARTED_AT_ANNOTATION.to_owned(), "noon".to_owned());
    };
    restarted(&mut observation, 0);
    restarted(&mut observation, 1);
    let mut ensemble = cluster.ensemble("");
    let asked = |ensemble: &Ensemble, observation: &Observation| {
        effective_ensemble(ensemble, observation, &cluster.revisions(ensemble)).restarted_at
    };
    assert_eq!(asked(&ensemble, &observation), None, "one member has not restarted");
    restarted(&mut observation, 2);
    assert_eq!(asked(&ensemble, &observation).as_deref(), Some("noon"));
    ensemble.restarted_at = Some("midnight".to_owned());
    assert_eq!(asked(&ensemble, &observation).as_deref(), Some("midnight"));
}

#[test]
fn a_deleted_stateful_set_is_recreated_unchanged_after_the_restart_annotation_is_removed() {
    let mut ensemble = Cluster::default().ensemble("");
    ensemble.restarted_at = Some("noon".to_owned());
    let kept = StoredTemplate::new(&ensemble.names, this_release(&ensemble), None);
    let revision = controller_revision(&ensemble, &kept.status.revision, &kept.template);
    let revisions = Revisions::of(&ensemble, None, vec![revision], Vec::new());
    (ensemble.restarted_at, ensemble.status.templates) = (None, vec![kept.status]);
    let asked = effective_ensemble(&ensemble, &Cluster::default().observation(), &revisions);
    assert_eq!(asked.restarted_at.as_deref(), Some("noon"));
}

#[test]
fn a_reverted_change_restarts_no_member_even_under_a_new_release() {
    let (mut cluster, before) = running("", this_release);
    cluster.reconcile(CHANGED, next_release);
    assert_eq!(cluster.reconcile("", next_release), before);
    cluster.reconcile("", next_release);
    assert_eq!(cluster.status.templates.len(), 1, "{:?}", cluster.status.templates);
}

#[test]
fn a_deleted_stateful_set_is_recreated_from_the_same_template() {
    let (mut cluster, before) = running("", this_release);
    cluster.delete_set();
    assert_eq!(cluster.reconcile("", next_release), before);
}

#[test]
fn a_deleted_revision_is_recreated_from_the_revision_of_the_pods() {
    let (mut cluster, before) = running("", this_release);
    cluster.revisions.retain(|revision| revision.owner_references()[0].uid == "set");
    assert_eq!(cluster.reconcile("", next_release), before);
    cluster.delete_set();
    assert_eq!(cluster.reconcile("", next_release), before);
}

#[test]
fn a_lost_status_restarts_no_member() {
    let (mut cluster, before) = running("", this_release);
    cluster.status = ZkEnsembleStatus::default();
    assert_eq!(cluster.reconcile("", next_release), before);
}

#[test]
fn after_a_failed_update_even_a_recreated_stateful_set_gets_the_good_template() {
    let (mut cluster, good) = running("", this_release);
    let failed = cluster.reconcile(CHANGED, this_release);
    cluster.pods[2] = failed.clone();
    cluster.reconcile(CHANGED, this_release);
    cluster.roll_back(&good);
    assert_eq!(cluster.reconcile(CHANGED, this_release), good);
    cluster.renew().reconcile(CHANGED, next_release);
    cluster.delete_set();
    assert_eq!(cluster.reconcile(CHANGED, next_release), good);
    cluster.renew().reconcile(CHANGED, next_release);
    assert!(cluster.status.rejected.is_some());
    assert_eq!(cluster.status.templates.len(), 2, "{:?}", cluster.status.templates);
    // The change is reverted.
    assert_eq!(cluster.reconcile("", next_release), good);
    assert_eq!(cluster.status.rejected, None);
}

#[test]
fn a_template_that_failed_is_tried_again_when_the_user_asks() {
    let (mut cluster, good) = running("", this_release);
    let failed = cluster.reconcile(CHANGED, this_release);
    cluster.pods[2] = failed.clone();
    cluster.roll_back(&good);
    assert_eq!(cluster.reconcile(CHANGED, this_release), good);
    cluster.renew();
    // The spec does not allow more time than before.
    for same in ["progressDeadlineSeconds: 20", "suspend: false"] {
        assert_eq!(cluster.clone().reconcile(&format!("{CHANGED}, {same}"), this_release), good, "{same}");
    }
    let longer = format!("{CHANGED}, progressDeadlineSeconds: 1200");
    assert_eq!(cluster.clone().reconcile(&longer, this_release), failed);
    let mut upgraded = cluster.clone();
    upgraded.status.rejected.as_mut().unwrap().progress_deadline_seconds = None;
    assert_eq!(upgraded.reconcile(CHANGED, this_release), good);
    assert_eq!(upgraded.reconcile(&longer, this_release), failed);
    let restarted: Release = |ensemble| {
        let mut ensemble = ensemble.clone();
        ensemble.restarted_at = Some("now".to_owned());
        Template::render(&ensemble)
    };
    assert!(![&good, &failed].contains(&&cluster.clone().reconcile(CHANGED, restarted)));
    assert_eq!(cluster.reconcile("", this_release), good);
    assert_eq!(cluster.status.rejected, None);
}

#[test]
fn without_a_good_template_the_one_of_the_spec_is_used_again() {
    let (mut cluster, good) = running("", this_release);
    let failed = cluster.reconcile(CHANGED, this_release);
    cluster.roll_back(&good);
    cluster.status.templates.clear();
    cluster.revisions.clear();
    cluster.delete_set();
    assert_eq!(cluster.reconcile(CHANGED, this_release), failed);
    assert_eq!(cluster.status.rejected, None);
}

#[test]
fn switching_back_to_on_update_clears_the_failed_template_of_a_new_release() {
    let immediate = "updatePolicy: {operatorTemplate: Immediate}";
    let (mut cluster, good) = running(immediate, this_release);
    let failed = cluster.reconcile(immediate, next_release);
    cluster.pods[2] = failed;
    cluster.reconcile(immediate, next_release);
    cluster.roll_back(&good);
    assert_eq!(cluster.reconcile(immediate, next_release), good);
    assert!(cluster.status.rejected.is_some());
    assert_eq!(cluster.reconcile("", next_release), good);
    assert_eq!(cluster.status.rejected, None);
}

#[test]
fn unused_revisions_and_config_maps_are_deleted_after_many_spec_changes() {
    let (mut cluster, _) = running("", this_release);
    let of_another: ConfigMap = serde_json::from_value(json!({"metadata": {
        "name": "shop-config-0123", "labels": {"zkensemble.dev/name": "shop"}
    }}))
    .unwrap();
    cluster.config_maps.push(of_another.clone());
    for tick_time in 1..20 {
        cluster.reconcile(&format!("server: {{tickTime: {tick_time}s}}"), this_release);
    }
    let names = Cluster::default().ensemble("").names;
    let prefix = names.template_prefix();
    let templates = |cluster: &Cluster| {
        let ours = cluster.revisions.iter().filter(|revision| revision.name_any().starts_with(&prefix));
        ours.count()
    };
    // Three templates remain: the one that the pods have, and the last two.
    assert_eq!((templates(&cluster), cluster.config_maps.len()), (3, 4));
    cluster.renew().reconcile("server: {tickTime: 19s}", this_release);
    assert_eq!((templates(&cluster), cluster.config_maps.len()), (1, 2));
    assert!(cluster.config_maps.contains(&of_another));

    // The set's controller may still create a pod from the previous template of the StatefulSet.
    cluster.set.as_mut().unwrap().metadata.generation = Some(7);
    let ensemble = cluster.ensemble("");
    let revisions = cluster.revisions(&ensemble);
    assert_eq!(revisions.unused(&names, &[], &cluster.observation()), (vec![], vec![]));
}

#[test]
fn the_digest_depends_only_on_spec_fields_that_affect_pods() {
    let cluster = Cluster::default();
    let digest = |spec: &str| Template::render(&cluster.ensemble(spec)).spec_digest;
    // These digests must never change: a change would restart every ensemble when its operator is upgraded. A new
    // field does not change them while it has its default value; the default of an existing field must stay.
    let full = "image: {repository: r.example/zkd, pullSecrets: [{name: key}]}, clusterDomain: c.example, \
                resources: {limits: {memory: 1Gi}}, \
                server: {tickTime: 1s, session: {minTimeout: 3s}, fourLetterWords: [ruok], logging: {level: debug}}, \
                scheduling: {antiAffinity: Required, tolerations: [{operator: Exists, key: zk}]}";
    // The API server has stored the default of that time.
    let stored = "server: {fourLetterWords: [ruok, srvr, mntr, stat]}";
    let earlier = [stored, full].map(|spec| spec_digest::digest_with_live_settings(&cluster.ensemble(spec)));
    assert_eq!(earlier, ["8a2c2b599a0433ad", "cc2db6c7e36e67f6"]);
    assert_eq!([digest(""), digest(full)], ["ba7b8c092192dde7", "6f2fcd241f9ba366"]);

    for same in [
        stored,
        "suspend: true",
        "hibernate: true",
        "updatePolicy: {minReadySeconds: 1}",
        "progressDeadlineSeconds: 20",
        "server: {tickTime: 2s, limits: {maxClientConnections: 60}}",
        "scheduling: {spread: Zone}",
        "podTemplate: {}",
        "inheritedMetadata: {labels: {team: orders}}",
    ] {
        assert_eq!(digest(same), digest(""), "{same}");
    }
    for other in [
        "image: {pullPolicy: Always}",
        "resources: {requests: {cpu: 100m}}",
        "server: {tickTime: 1s}",
        "server: {extraConfig: {snapCount: '5'}}",
        "podTemplate: {spec: {securityContext: {runAsUser: null}}}",
        "scheduling: {priorityClassName: high}",
    ] {
        assert_ne!(digest(other), digest(""), "{other}");
    }
    let mut restarted = cluster.ensemble("");
    restarted.restarted_at = Some("now".to_owned());
    assert_ne!(Template::render(&restarted).spec_digest, digest(""));
}

#[test]
fn long_lists_in_the_status_do_not_multiply_templates_or_calls() {
    let mut cluster = Cluster::default();
    let empty = cluster.ensemble("");
    cluster.revisions.push(controller_revision(&empty, "stored", &this_release(&empty)));
    let entry = |number: u32| TemplateStatus {
        revision: if number.is_multiple_of(2) { "stored".to_owned() } else { format!("deleted-{number}") },
        spec_digest: String::new(),
        pod_revision: Some("stored".to_owned()),
    };
    cluster.status.templates = (0..1024).map(entry).collect();
    cluster.status.kept_volumes = vec!["volume".to_owned(); 1024];
    let ensemble = cluster.ensemble("");
    assert_eq!(stored_templates(&ensemble, &cluster.revisions(&ensemble), &BTreeSet::new()).len(), 1);
    assert_eq!((ensemble.status.templates.len(), ensemble.status.kept_volumes.len()), (37, 32));
}
