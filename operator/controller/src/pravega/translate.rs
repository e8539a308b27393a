//! Translates the spec of a ZookeeperCluster, with the defaults of pravega's operator 0.2.15. Pure.
//!
//! Each translated field is removed from a copy of the spec. The rest is reported, so no field is dropped silently.

use std::collections::BTreeSet;

use kube::ResourceExt;
use serde_json::{Map, Value, json};
use zke_api::{Bootstrap, Import, ServerClaim, ZkEnsemble, is_reserved_key};
use zke_keys::Effect;

use super::deletion::DELETE_KEY;
use super::objects::{self, CLAIM_PREFIX, ZookeeperCluster};
use super::observe::Found;
use super::volumes;
use crate::error::Error;
use crate::model::ensemble::MEMBERS_MAX;

/// The fields that mean the same, as JSON pointers into both specs.
const SAME: [(&str, &str); 17] = [
    ("/kubernetesClusterDomain", "/clusterDomain"),
    ("/clientService/annotations", "/services/client/annotations"),
    ("/ephemeral/emptydirvolumesource/sizeLimit", "/storage/size"),
    ("/persistence/spec/resources/requests/storage", "/storage/size"),
    ("/persistence/spec/storageClassName", "/storage/storageClassName"),
    ("/persistence/spec/selector", "/storage/selector"),
    ("/persistence/annotations", "/storage/claimMetadata/annotations"),
    ("/pod/resources/requests", "/resources/requests"),
    ("/pod/resources/limits", "/resources/limits"),
    ("/pod/nodeSelector", "/scheduling/nodeSelector"),
    ("/pod/tolerations", "/scheduling/tolerations"),
    ("/pod/topologySpreadConstraints", "/scheduling/topologySpreadConstraints"),
    ("/pod/annotations", "/podTemplate/metadata/annotations"),
    ("/pod/affinity", "/podTemplate/spec/affinity"),
    ("/pod/imagePullSecrets", "/podTemplate/spec/imagePullSecrets"),
    ("/pod/terminationGracePeriodSeconds", "/podTemplate/spec/terminationGracePeriodSeconds"),
    ("/volumes", "/podTemplate/spec/volumes"),
];
const PORTS: [(&str, u64); 5] = [
    ("client", 2181),
    ("quorum", 2888),
    ("leader-election", 3888),
    ("metrics", 7000),
    ("admin-server", 8080),
];
const OWN_LABELS: [&str; 4] = [
    "app.kubernetes.io/name",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "zkensemble.dev/",
];
/// Keys that earlier releases did not translate. An upgrade of the operator must not restart members to apply them.
const FORMERLY_IGNORED: [&str; 1] = ["fsync.warningthresholdms"];
/// pravega's default of `config.syncLimit`. With it, a stall of four seconds disconnects clients.
const SYNC_LIMIT: &str = "2";

pub struct Translation {
    spec: Value,
    /// The part of the cluster's spec that is not translated yet.
    rest: Value,
    pub ignored: Vec<String>,
    /// The entries of `ignored` that ask for a change that the ensemble cannot make.
    pub refused: Vec<String>,
    /// Whether ignoring a setting would admit clients that were refused.
    requires_logins: bool,
}

/// Translates all but the deletions. `existing` is the ensemble that follows the cluster.
pub fn spec(cluster: &ZookeeperCluster, existing: Option<&ZkEnsemble>, found: &Found<'_>) -> Translation {
    // pravega's servers always have skipACL=yes, so clients may lack the credentials for existing znodes.
    let enforces_acl = match existing {
        Some(ensemble) => ensemble.spec.auth.as_ref().is_none_or(|auth| auth.enforce_acl),
        None => matches!(found, Found::Nothing),
    };
    let replicas = (cluster.replicas() | 1).min(MEMBERS_MAX.into());
    let spec = json!({
        "replicas": replicas,
        // The old claims have the prefix data.
        "storage": {"size": "20Gi", "claimPrefix": CLAIM_PREFIX},
        "auth": {"enforceAcl": enforces_acl},
        "server": {"extraConfig": {"4lw.commands.whitelist": "cons,envi,conf,crst,srvr,stat,mntr,ruok"}},
    });
    let mut it = Translation {
        spec,
        rest: cluster.spec.clone(),
        ignored: Vec::new(),
        refused: Vec::new(),
        requires_logins: false,
    };
    it.drop_defaults();
    it.take("/replicas");
    if replicas != cluster.replicas() {
        it.ignored.push(format!("replicas (the ensemble has {replicas})"));
    }
    it.storage_type(cluster);
    SAME.into_iter().for_each(|(from, to)| it.copy(from, to));
    it.labels(cluster);
    it.pod();
    it.settings(existing);
    it.keep_ignoring(cluster);
    if let Some(ensemble) = existing {
        it.refused = volumes::keep(&mut it.spec["storage"], cluster, ensemble);
        it.ignored.extend(it.refused.clone());
    }
    report(&it.rest, "", &mut it.ignored);
    it
}

/// Returns the import of the old claims with these ordinals. Claims that remain from a larger cluster are outdated.
pub fn bootstrap(cluster: &ZookeeperCluster, ordinals: &BTreeSet<u64>) -> Result<Option<Bootstrap>, Error> {
    if ordinals.is_empty() {
        return Ok(None);
    }
    let (prefix, servers) = (
        cluster.old_claim_prefix(),
        cluster.replicas().max(cluster.status["replicas"].as_u64().unwrap_or(0)),
    );
    let claim = |ordinal| ServerClaim { claim_name: format!("{prefix}{ordinal}"), ..ServerClaim::default() };
    let persistent_volume_claims: Vec<_> = ordinals.range(..servers).map(claim).collect();
    let found = persistent_volume_claims.len() as u64;
    if found * 2 <= servers {
        return Err(Error::Spec(format!(
            "nothing is started, because only {found} of the {servers} servers have a claim {prefix}N, and writes may be missing there: \
             restore the other claims, or create a ZkEnsemble of this name with the import that you want"
        )));
    }
    Ok(Some(Bootstrap {
        chart: None,
        restore: None,
        follow: None,
        import: Some(Import { servers: servers as u32, persistent_volume_claims }),
    }))
}

impl Translation {
    /// Returns the spec of the ZkEnsemble.
    pub fn accepted(&self) -> Result<Value, Error> {
        if self.requires_logins {
            return Err(Error::Spec(
                "enforce.auth.enabled cannot be translated: create a ZkEnsemble of this name with spec.auth, or remove the setting".to_owned(),
            ));
        }
        Ok(self.spec.clone())
    }

    /// Removes the defaults that have no effect here. Solr's operator writes them into every cluster.
    fn drop_defaults(&mut self) {
        let probe = json!({
            "initialDelaySeconds": 10, "periodSeconds": 10, "failureThreshold": 3, "successThreshold": 1, "timeoutSeconds": 10,
        });
        let image =
            |policy| json!({"repository": "pravega/zookeeper", "tag": "0.2.15", "pullPolicy": policy});
        for (field, default) in [
            ("/image", image("Always")),
            // The default of Solr's operator.
            ("/image", image("IfNotPresent")),
            ("/probes", json!({"readinessProbe": probe, "livenessProbe": probe})),
            ("/config/preAllocSize", json!(65_536)),
            ("/config/commitLogCount", json!(500)),
            ("/config/autoPurgeSnapRetainCount", json!(3)),
            ("/config/autoPurgePurgeInterval", json!(1)),
            ("/pod/serviceAccountName", json!("default")),
            ("/maxUnavailableReplicas", json!(1)),
        ] {
            if self.rest.pointer(field).is_some_and(|value| is_default(value, &default)) {
                self.take(field);
            }
        }
    }

    fn storage_type(&mut self, cluster: &ZookeeperCluster) {
        if cluster.is_ephemeral() {
            self.set("/storage/size", json!("4Gi"));
        }
        self.take("/storageType");
        self.take("/persistence/reclaimPolicy");
        // pravega's operator does not use these either.
        self.take(if cluster.is_ephemeral() { "/persistence" } else { "/ephemeral" });
        self.take("/persistence/spec/accessModes");
    }

    fn labels(&mut self, cluster: &ZookeeperCluster) {
        let name = cluster.name_any();
        let mut labels = Map::from_iter([("release".to_owned(), json!(name))]);
        for (from, to) in
            [("/labels", "/inheritedMetadata/labels"), ("/pod/labels", "/podTemplate/metadata/labels")]
        {
            for (key, value) in self.take_fields(from) {
                // Solr's operator repeats the labels of the object here.
                if key == DELETE_KEY && cluster.labels().contains_key(DELETE_KEY) {
                    continue;
                }
                if OWN_LABELS.iter().any(|own| key.starts_with(own)) {
                    self.ignored.push(format!("the label {key}"));
                } else {
                    labels.insert(key, value);
                }
            }
            labels.insert("app".to_owned(), json!(name));
            self.set(to, json!(labels));
        }
        self.set("/podTemplate/metadata/labels/kind", json!("ZookeeperMember"));
        let of_claims = objects::inherited(&self.spec).labels;
        if !of_claims.is_empty() {
            self.set("/storage/claimMetadata/labels", json!(of_claims));
        }
    }

    fn pod(&mut self) {
        // Members never run as root.
        if self.rest["pod"]["securityContext"]["runAsUser"] != 0 {
            self.copy("/pod/securityContext", "/podTemplate/spec/securityContext");
        }
        if let Value::Array(mounts) = self.take("/volumeMounts") {
            self.set("/podTemplate/spec/containers", json!([{"name": "zkd", "volumeMounts": mounts}]));
        }
        for port in self.take("/ports").as_array().into_iter().flatten() {
            let (name, number) = (text(&port["name"]), &port["containerPort"]);
            if name == "client" {
                self.set("/services/client/port", number.clone());
            }
            if !PORTS.iter().any(|usual| name == usual.0 && *number == usual.1) {
                self.ignored.push(format!("the pods' port {name}"));
            }
        }
    }

    /// Later settings win, as in ZooKeeper: options of the JVM, `additionalConfig`, the other fields of `config`.
    fn settings(&mut self, existing: Option<&ZkEnsemble>) {
        for variable in self.take("/pod/env").as_array().into_iter().flatten() {
            let name = text(&variable["name"]);
            let Some(options) =
                variable["value"].as_str().filter(|_| ["JVMFLAGS", "SERVER_JVMFLAGS"].contains(&&*name))
            else {
                self.ignored.push(format!("the variable {name}"));
                continue;
            };
            for option in options.split_whitespace() {
                let (key, value) = option.split_once('=').unwrap_or((option, ""));
                self.setting(key.trim_start_matches("-Dzookeeper.").trim_start_matches("-D"), value);
            }
        }
        for (key, value) in self.take_fields("/config/additionalConfig") {
            self.setting(&key, &text(&value));
        }
        self.sync_limit(existing);
        for (key, value) in self.take_fields("/config").into_iter().filter(|(_, value)| !is_unset(value)) {
            self.setting(&key, &text(&value));
        }
    }

    /// Treats pravega's default as unset. An ensemble that has it keeps it, because a change restarts the members.
    fn sync_limit(&mut self, existing: Option<&ZkEnsemble>) {
        if text(&self.rest["config"]["syncLimit"]) != SYNC_LIMIT {
            return;
        }
        let present = existing.and_then(|it| it.spec.server.extra_config.get("syncLimit"));
        if present.is_none_or(|present| present != SYNC_LIMIT) {
            self.take("/config/syncLimit");
        } else if self.spec["server"]["extraConfig"].get("syncLimit").is_some_and(|other| other != SYNC_LIMIT)
        {
            self.ignored.push(format!(
                "the setting syncLimit (it stays {SYNC_LIMIT} until config.syncLimit changes)"
            ));
        }
    }

    fn setting(&mut self, key: &str, value: &str) {
        match zke_keys::effect(key) {
            _ if key == "skipACL" => self.set("/auth/enforceAcl", json!(value != "yes")),
            _ if key == "enforce.auth.enabled" => self.requires_logins = value.eq_ignore_ascii_case("true"),
            Some(Effect::Honoured | Effect::Differs(_)) if !is_reserved_key(key) => {
                self.spec["server"]["extraConfig"][key] = json!(value)
            }
            _ => self.ignored.push(format!("the setting {key}")),
        }
    }

    /// Removes the settings of [`FORMERLY_IGNORED`] that the status still lists as ignored.
    fn keep_ignoring(&mut self, cluster: &ZookeeperCluster) {
        let Some(settings) = self.spec["server"]["extraConfig"].as_object_mut() else { return };
        for key in FORMERLY_IGNORED {
            let entry = format!("the setting {key}");
            if cluster.lists_as_ignored(&entry) && settings.remove(key).is_some() {
                self.ignored
                    .push(format!("{entry} (to apply it with a restart: remove it and add it again)"));
            }
        }
    }

    fn copy(&mut self, from: &str, to: &str) {
        let value = self.take(from);
        // An empty storage class means no class.
        if !is_unset(&value) || value == "" && to.ends_with("ClassName") {
            self.set(to, value);
        }
    }

    fn take(&mut self, pointer: &str) -> Value {
        self.rest.pointer_mut(pointer).map(Value::take).unwrap_or_default()
    }

    fn take_fields(&mut self, pointer: &str) -> Map<String, Value> {
        if let Value::Object(fields) = self.take(pointer) { fields } else { Map::new() }
    }

    fn set(&mut self, pointer: &str, value: Value) {
        *pointer.split('/').skip(1).fold(&mut self.spec, |parent, field| &mut parent[field]) = value;
    }
}

/// Whether Go writes this for a field that is not set.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => value.is_null() || *value == false || *value == 0 || *value == "",
    }
}

/// Whether each field of the value is unset or has its default.
fn is_default(value: &Value, default: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.iter().all(|(name, value)| is_default(value, &default[name])),
        _ => is_unset(value) || value == default,
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Lists the fields that are left. Only objects that are translated in part are listed by their fields.
fn report(rest: &Value, path: &str, ignored: &mut Vec<String>) {
    for (field, value) in rest.as_object().into_iter().flatten() {
        let path = format!("{path}/{field}");
        if SAME.iter().any(|(from, _)| from.starts_with(&format!("{path}/"))) {
            report(value, &path, ignored);
        } else if !is_unset(value) {
            ignored.push(path[1..].replace('/', "."));
        }
    }
}
