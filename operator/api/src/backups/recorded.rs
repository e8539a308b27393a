//! The spec of an ensemble as a backup records it. It names Secrets, but has no value that may be a secret.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{ZkBackup, ZkEnsembleSpec};

/// The longest record that an archive accepts.
const BYTES_MAX: usize = 64 * 1024;
/// Parts of the names of settings that hold a secret.
const SECRET_SETTINGS: &[&str] = &["password", "secret", "superdigest"];
/// Parts of the names of annotations that may hold a secret.
const SECRET_ANNOTATIONS: &[&str] = &["pass", "pwd", "secret", "token", "credential", "key", "auth"];

/// The ensemble from which a backup was made.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordedSpec {
    pub name: String,
    pub namespace: String,
    pub spec: ZkEnsembleSpec,
    /// The paths of the values that were removed from the spec.
    #[serde(default)]
    pub omitted: Vec<String>,
}

impl RecordedSpec {
    /// Records a spec. The result is a valid spec for a running ensemble.
    pub fn new(name: &str, namespace: &str, spec: &ZkEnsembleSpec) -> Self {
        let mut spec = ZkEnsembleSpec { bootstrap: None, suspend: false, hibernate: false, ..spec.clone() };
        let mut omitted = Omitted::default();
        spec.server.extra_config.retain(|key, _| {
            omitted.unless(!mentions(key, SECRET_SETTINGS), format!("server.extraConfig[{key}]"))
        });
        omitted.annotations(&mut spec.services.client.annotations, "services.client");
        omitted.annotations(&mut spec.storage.claim_metadata.annotations, "storage.claimMetadata");
        if let Some(metadata) = &mut spec.inherited_metadata {
            omitted.annotations(&mut metadata.annotations, "inheritedMetadata");
        }
        if let Some(template) = &mut spec.pod_template {
            omitted.pod_template(template);
        }
        let mut record =
            Self { name: name.to_owned(), namespace: namespace.to_owned(), spec, omitted: omitted.0 };
        if record.to_json().is_none() && record.spec.pod_template.take().is_some() {
            record.omitted.retain(|path| !path.starts_with("spec.podTemplate"));
            record.omitted.push("spec.podTemplate".to_owned());
        }
        record
    }

    /// Returns the value of `ZKD_BACKUP_SPEC`, unless it is too long. It has no `$`, because Kubernetes would replace
    /// `$(NAME)` by another variable of the Job.
    pub fn to_json(&self) -> Option<String> {
        Some(json!(self).to_string().replace('$', "\\u0024")).filter(|text| text.len() <= BYTES_MAX)
    }
}

impl ZkBackup {
    /// Returns the record in the status. Backups of earlier releases have none.
    pub fn recorded_spec(&self) -> Option<RecordedSpec> {
        serde_json::from_str(self.status.as_ref()?.ensemble_spec.as_ref()?).ok()
    }
}

/// The paths of the removed values.
#[derive(Default)]
struct Omitted(Vec<String>);

impl Omitted {
    /// Notes the path unless its value is kept. Returns `is_kept`.
    fn unless(&mut self, is_kept: bool, path: String) -> bool {
        self.0.extend((!is_kept).then(|| format!("spec.{path}")));
        is_kept
    }

    fn annotations(&mut self, all: &mut BTreeMap<String, String>, parent: &str) {
        all.retain(|key, value| self.annotation(key, value, parent));
    }

    /// Keeps plain words, because one of them may be all that makes a load balancer private.
    fn annotation(&mut self, key: &str, value: &str, parent: &str) -> bool {
        let is_plain =
            value.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.,/ ".contains(letter));
        let is_kept = is_plain && !mentions(key, SECRET_ANNOTATIONS) && !mentions(value, SECRET_ANNOTATIONS);
        self.unless(is_kept, format!("{parent}.annotations[{key}]"))
    }

    fn pod_template(&mut self, template: &mut Value) {
        if let Some(Value::Object(all)) = template.pointer_mut("/metadata/annotations") {
            all.retain(|key, value| {
                self.annotation(key, value.as_str().unwrap_or_default(), "podTemplate.metadata")
            });
        }
        for list in ["containers", "initContainers"] {
            let Some(Value::Array(all)) = template.pointer_mut(&format!("/spec/{list}")) else { continue };
            all.retain_mut(|container| {
                let path = format!("podTemplate.spec.{list}[{}]", name_of(container));
                if name_of(container) == "zkd" {
                    self.server_container(container, &path);
                }
                // Without its values, another container would probably fail, and its pod would never be ready.
                self.unless(!has_literal("", container), path)
            });
        }
    }

    fn server_container(&mut self, container: &mut Value, path: &str) {
        if let Some(Value::Array(all)) = container.get_mut("env") {
            all.retain(|variable| {
                self.unless(!has_literal("", variable), format!("{path}.env[{}]", name_of(variable)))
            });
        }
        if let Value::Object(fields) = container {
            fields.retain(|field, value| self.unless(!has_literal(field, value), format!("{path}.{field}")));
        }
    }
}

/// Whether a field of a container is or contains a command line, or the value of a variable or HTTP header.
fn has_literal(field: &str, value: &Value) -> bool {
    match value {
        _ if ["command", "args", "value"].contains(&field) => !value.is_null(),
        Value::Object(fields) => fields.iter().any(|(field, value)| has_literal(field, value)),
        Value::Array(items) => items.iter().any(|item| has_literal("", item)),
        _ => false,
    }
}

fn name_of(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

fn mentions(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| text.contains(word))
}
