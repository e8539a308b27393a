//! One ensemble in a [`Store`], with the real reconciler and just enough of Kubernetes' controllers and of the members.

use std::sync::{Arc, Mutex};
use std::thread;

use serde_json::{Value, from_value, json};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use zke_admin::v1::{DiskState, LeaderStatusResponse, Member, Progress, Role, StatusResponse, VoterSet};
use zke_api::{TEMPLATE_ANNOTATION, ZkEnsemble};

use super::store::{self, Store};
use crate::STACK_BYTES;
use crate::admin::fake_members::ANSWERS;
use crate::backup::Backups;
use crate::ensemble::reconcile::Ensembles;
use crate::model::ensemble::Ensemble;
use crate::restore::Restores;
use crate::runtime::driver::Reconciler;
use crate::runtime::fake_context;
use crate::schedule::Schedules;

const ENSEMBLE: &str = "zkensembles/zk";
const SET: &str = "statefulsets/zk";

#[derive(Clone)]
pub struct Cluster {
    pub store: Store,
    /// The number of members in the membership. All vote and are in sync, and the first one leads.
    pub members: u32,
    /// Changes the answer of each member.
    pub change: fn(&mut StatusResponse),
    /// The operator's default for new ensembles.
    pub repository: &'static str,
}

impl Cluster {
    pub fn new() -> Self {
        let mut store = Store::default();
        store.patch("namespaces/retail", json!({}));
        let spec = json!({
            "replicas": 3,
            "storage": {"size": "1Gi", "retention": {"whenDeleted": "Delete", "whenScaled": "Retain"}},
            "networkPolicy": {"enabled": true},
            "updatePolicy": {"minReadySeconds": 0},
        });
        store.patch(
            ENSEMBLE,
            json!({"apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkEnsemble", "spec": spec}),
        );
        Self { store, members: 3, change: |_| {}, repository: "ghcr.io/zkensemble/zkd" }
    }

    pub fn status(&self) -> &Value {
        &self.store.objects[ENSEMBLE]["status"]
    }

    pub fn with(&self, key: &str, patch: Value) -> Self {
        let mut next = self.clone();
        next.store.patch(key, patch);
        next
    }

    pub fn with_spec(&self, spec: Value) -> Self {
        let generation = self.object().metadata.generation.unwrap() + 1;
        self.with(ENSEMBLE, json!({"metadata": {"generation": generation}, "spec": spec}))
    }

    /// Changes the existing objects, so that each part of the next round has to write.
    pub fn drifted(&self) -> Self {
        let mut next = self.with(ENSEMBLE, json!({"metadata": {"finalizers": null}}));
        for key in self.store.objects.keys() {
            let patch = match key.as_str() {
                "secrets/zk-peer-tls" => json!({"data": {"zk-1.key": null}}),
                "secrets/zk-backup-tls" => json!({"data": {"tls.key": null}}),
                "persistentvolumeclaims/data-zk-0" => {
                    json!({"metadata": {"labels": {"app.kubernetes.io/instance": "zk"}}})
                }
                "secrets/zk-access"
                | "configmaps/zk-trust"
                | "networkpolicies/zk-members"
                | "configmaps/zk-live-config"
                | "services/zk-headless"
                | "services/zk-client"
                | SET => json!({"metadata": {"annotations": {"zkensemble.dev/applied": null}}}),
                _ => continue,
            };
            next.store.patch(key, patch);
        }
        next
    }

    /// Returns the cluster after this number of rounds.
    pub async fn after(&self, rounds: u32) -> Self {
        let mut next = self.clone();
        for _ in 0..rounds {
            next = next.round(&[], 0).await;
            next.run_controllers();
        }
        next
    }

    /// Returns the cluster after one round of a new operator, in which these writes fail with the HTTP status `code`.
    pub async fn round(&self, refused: &[&String], code: u16) -> Self {
        self.set_answers();
        let refused = refused.iter().map(|write| (write.to_string(), code)).collect();
        let store = Store { refused, writes: Vec::new(), objects: self.store.objects.clone() };
        let mut ensembles = Ensembles::for_test();
        ensembles.default_image.repository = self.repository.to_owned();
        Self { store, ..*self }.round_of(ensembles, ENSEMBLE).await
    }

    /// Returns the cluster after one reconciliation of this ZkRestore.
    pub async fn round_of_restore(&self, key: &str) -> Self {
        self.round_of(Restores, key).await
    }

    pub async fn round_of_backup(&self, key: &str) -> Self {
        self.round_of(Backups, key).await
    }

    pub async fn round_of_schedule(&self, key: &str) -> Self {
        self.set_answers();
        self.round_of(Schedules::default(), key).await
    }

    /// Reconciles on a thread with the stack size of the program. The thread of a test has less.
    async fn round_of(&self, reconciler: impl Reconciler, key: &str) -> Self {
        let store = Arc::new(Mutex::new(self.store.clone()));
        let object = from_value(self.store.objects[key].clone()).unwrap();
        let answers = ANSWERS.with_borrow(Clone::clone);
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let (shared, (done, result)) = (store.clone(), oneshot::channel());
        let work = move || {
            ANSWERS.set(answers);
            done.send(runtime.block_on(async {
                let context = fake_context(store::client(shared)).await;
                Box::pin(reconciler.reconcile(&context, &object)).await.map(drop)
            }))
        };
        thread::Builder::new().stack_size(STACK_BYTES).spawn(work).unwrap();
        result.await.expect("the reconciliation panicked").unwrap();
        Self { store: std::mem::take(&mut store.lock().unwrap()), ..*self }
    }

    fn object(&self) -> ZkEnsemble {
        from_value(self.store.objects[ENSEMBLE].clone()).unwrap()
    }

    pub fn run_controllers(&mut self) {
        let store = &mut self.store;
        let Some(set) = store.objects.get(SET).cloned() else { return };
        let revision =
            format!("pods-{}", set["metadata"]["annotations"][TEMPLATE_ANNOTATION].as_str().unwrap());
        store.patch(SET, json!({"status": {"observedGeneration": 1, "updateRevision": revision}}));
        for ordinal in 0..set["spec"]["replicas"].as_u64().unwrap() {
            let (pod, claim) =
                (format!("pods/zk-{ordinal}"), format!("persistentvolumeclaims/data-zk-{ordinal}"));
            if store.objects.contains_key(&pod) {
                continue;
            }
            store.patch(&pod, set["spec"]["template"].clone());
            let ready = json!({"type": "Ready", "status": "True"});
            store.patch(
                &pod,
                json!({
                    "metadata": {"labels": {"controller-revision-hash": revision}},
                    "status": {"phase": "Running", "podIP": "127.0.0.1", "conditions": [ready]},
                }),
            );
            store.patch(&claim, set["spec"]["volumeClaimTemplates"][0].clone());
            store.patch(
                &claim,
                json!({
                    "metadata": {"name": format!("data-zk-{ordinal}")},
                    "spec": {"volumeName": format!("volume-{ordinal}")},
                    "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}},
                }),
            );
        }
    }

    fn set_answers(&self) {
        let Ensemble { names, status, .. } = Ensemble::resolve(self.object());
        let member = |ordinal: u32| {
            let pod = names.pod(ordinal);
            Member { member_id: u64::from(ordinal) + 1, peer_address: names.peer_address(&pod), pod }
        };
        let members: Vec<_> = (0..self.members).map(member).collect();
        let ids = || members.iter().map(|member| member.member_id);
        let answer = |member: &Member| LeaderStatusResponse {
            status: Some(StatusResponse {
                disk_state: DiskState::Member.into(),
                ensemble_id: status.ensemble_id.clone().unwrap_or_default(),
                member_id: member.member_id,
                role: if member.member_id == 1 { Role::Leader } else { Role::Follower }.into(),
                leader_member_id: 1,
                members: members.clone(),
                voter_sets: vec![VoterSet { member_ids: ids().collect() }],
                serving: true,
                ready: true,
                users_revision: status
                    .access
                    .as_ref()
                    .map(|access| access.revision.clone())
                    .unwrap_or_default(),
                ..StatusResponse::default()
            }),
            progress: ids()
                .map(|member_id| Progress { member_id, in_sync: true, ..Progress::default() })
                .collect(),
            retired_member_ids: Vec::new(),
        };
        ANSWERS.set(members.iter().map(|member| (names.uri(&member.pod), answer(member))).collect());
        ANSWERS.with_borrow_mut(|all| {
            all.values_mut().filter_map(|view| view.status.as_mut()).for_each(self.change)
        });
    }
}
