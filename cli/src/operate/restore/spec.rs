//! Chooses the spec of a restored ensemble. TLS and authentication are kept, unless the user accepts each loss that the
//! error names. This module is pure.

use anyhow::Result;
use serde_json::{Map, Value, json};
use zke_api::version;

use super::NewEnsemble;
use super::needs::{IfMissing, Need, SUPER_USER};
use crate::exit::Exit;
use crate::operate::protection;
use crate::reach::cluster::name_of;

/// The fields of a spec that a restored ensemble does not inherit. Annotations of a Service may take over a host name.
const NOT_INHERITED: [&str; 3] = ["/suspend", "/hibernate", "/services"];
/// The fields from which a backup omits values.
const INCOMPLETE: [&str; 4] =
    ["/podTemplate", "/server/extraConfig", "/storage/claimMetadata", "/inheritedMetadata"];
/// The labels that the operator gives to the members of every ensemble.
const COMMON_LABELS: [(&str, &str); 2] =
    [("app.kubernetes.io/name", "zkd"), ("app.kubernetes.io/managed-by", "zke-operator")];
pub const CERTIFICATE: &str = "/tls/client/secretRef";
/// The fields that protect an ensemble, with the value that does so.
const PROTECTIONS: [(&str, &str); 4] = [
    ("/tls/client/mode", "\"Required\""),
    ("/auth/requireAuthentication", "true"),
    ("/auth/requireClientCert", "true"),
    ("/auth/enforceAcl", "true"),
];

/// The sources of a spec. Each is null if it does not exist.
#[derive(Default)]
pub struct Sources {
    /// The record in the backup: see [`zke_api::RecordedSpec`].
    pub recorded: Value,
    /// The ZkEnsemble that was backed up.
    pub original: Value,
    /// The ZkBackup.
    pub backup: Value,
}

/// A spec, and the ways in which it differs from that of the old ensemble.
pub struct Draft<'a> {
    asked: &'a NewEnsemble,
    sources: &'a Sources,
    pub spec: Value,
    /// The problems that always stop the restore.
    obstacles: Vec<String>,
    /// The problems that --accept-insecure accepts.
    losses: Vec<String>,
    warnings: Vec<String>,
}

impl<'a> Draft<'a> {
    pub fn new(asked: &'a NewEnsemble, sources: &'a Sources) -> Self {
        let (spec, [obstacles, losses, warnings]) = (sources.original["spec"].clone(), Default::default());
        let mut draft = Self { asked, sources, spec, obstacles, losses, warnings };
        if !sources.recorded.is_null() {
            draft.use_record();
        } else if draft.spec.is_null() {
            draft.spec = default_spec(&sources.backup);
            draft.losses.push(
                "the backup has no spec, and its ZkEnsemble was not found: the default spec has no TLS, users and image.pullSecrets. \
                 If you need them, write the ZkEnsemble yourself, as in docs/tasks/restore-new.md#restore-into-a-new-ensemble".to_owned(),
            );
            draft
                .obstacles
                .extend(asked.size.is_none().then(|| "give the size of the volumes with --size".to_owned()));
        }
        if draft.spec.get("services").is_some_and(|services| *services != json!(zke_api::Services::default()))
        {
            draft.warnings.push(
                "spec.services is not copied: set it again when clients should use this ensemble".to_owned(),
            );
        }
        NOT_INHERITED.iter().for_each(|field| draft.set(field, None));
        draft.drop_old_version();
        draft.apply_arguments();
        draft
    }

    /// Drops the labels by which Services would send clients of the original to the new members. `services` is `None` if
    /// the user may not list them.
    pub fn leave_services(&mut self, services: Option<&[Value]>) {
        let labels = self.spec.pointer_mut("/podTemplate/metadata/labels").and_then(Value::as_object_mut);
        let Some(labels) = labels.filter(|labels| !labels.is_empty() && !self.sources.original.is_null())
        else {
            return;
        };
        // Dropping all labels is no way out, because a policy of the cluster may require one.
        let Some(services) = services else {
            return self.obstacles.push(
                "you may not list the Services, so the pods' labels could send clients of the original to the copy: \
                 ask for list on services, or write the ZkEnsemble yourself, as in docs/tasks/restore-new.md#restore-into-a-new-ensemble"
                    .to_owned(),
            );
        };
        let selecting: Vec<_> = services.iter().filter(|service| selects(service, labels)).collect();
        let mut dropped: Vec<_> = labels.keys().cloned().collect();
        dropped.retain(|key| selecting.iter().any(|it| !it["spec"]["selector"][key].is_null()));
        labels.retain(|key, _| !dropped.contains(key));
        if !dropped.is_empty() {
            self.warnings.push(format!(
                "the pods' labels {} are not copied, because Services select them ({}): add them to spec.podTemplate when clients should use this ensemble",
                dropped.join(", "),
                Vec::from_iter(selecting.into_iter().map(name_of)).join(", ")
            ));
        }
    }

    /// Handles a certificate of the spec that is not known to cover `host`. If the original is gone, its clients may reach
    /// the new ensemble under the old names, so they still need that certificate.
    pub fn lack_certificate_for(&mut self, host: &str) {
        let secret = self.spec["tls"]["client"]["secretRef"]["name"].as_str().unwrap_or_default();
        let advice = match self.sources.original.is_null() {
            true => "pass one of its names with --server-name, or remove spec.tls.client.secretRef",
            false => "the operator issues another one",
        };
        self.warnings.push(format!("found no certificate for {host} in Secret {secret}: {advice}"));
        if !self.sources.original.is_null() {
            self.set(CERTIFICATE, None);
        }
    }

    /// Returns the spec and the warnings, or an error that names all problems. `users` are the ZkUsers of the new ensemble.
    pub fn finish(mut self, missing: &[Need], users: &[Value]) -> Result<(Value, Vec<String>)> {
        // The operator creates the Secret of a ZkUser only after its ensemble.
        let creates = |user: &Value, need: &Need| {
            need.kind == "Secret" && user["spec"]["secretName"].as_str().unwrap_or(name_of(user)) == need.name
        };
        missing
            .iter()
            .filter(|need| !users.iter().any(|user| creates(user, need)))
            .for_each(|need| self.lack(need));
        self.warn_of_clients(users);
        let (had, name) =
            ([&self.sources.recorded, &self.sources.original], self.asked.to.as_deref().unwrap_or_default());
        self.warnings
            .extend(had.iter().filter_map(|had| protection::of_restore(&had["spec"], &self.spec, name)));
        if self.asked.accept_insecure {
            self.warnings.append(&mut self.losses);
        }
        let (exit, advice) = match (&self.obstacles[..], &self.losses[..]) {
            ([], []) => return Ok((self.spec, self.warnings)),
            (_, []) => (Exit::Usage, ""),
            (obstacles, _) => (
                if obstacles.is_empty() { Exit::Conflict } else { Exit::Usage },
                "\nTo keep all settings of TLS and authentication, provide what is missing. To drop only the settings that need it, add --accept-insecure; \
                 with --dry-run, that prints a manifest which you can complete.",
            ),
        };
        Err(exit.because(format!(
            "nothing was created:\n- {}{advice}",
            [self.losses, self.obstacles].concat().join("\n- ")
        )))
    }

    fn use_record(&mut self) {
        let (recorded, live) = (&self.sources.recorded, &self.sources.original["spec"]);
        self.spec = recorded["spec"].clone();
        for path in recorded["omitted"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let field = INCOMPLETE.into_iter().find(|field| path.starts_with(&dotted(field)));
            match field.and_then(|field| Some((field, live.pointer(field)?))) {
                Some((field, value)) => self.set(field, Some(value.clone())),
                None if may_affect_security(path) => {
                    self.losses.push(format!(
                        "the backup does not record the field {path}, which may configure TLS or authentication"
                    ));
                }
                None => self
                    .warnings
                    .push(format!("the backup does not record the field {path}: copy it from your old manifest to the new ZkEnsemble")),
            }
        }
        let has = |spec: &Value, (field, value): (&str, &str)| {
            spec.pointer(field).map(Value::to_string).as_deref() == Some(value)
        };
        if PROTECTIONS.into_iter().any(|one| has(live, one) && !has(&self.spec, one))
            && PROTECTIONS.into_iter().all(|one| has(live, one) || !has(&self.spec, one))
        {
            ["/tls", "/auth"].iter().for_each(|field| self.set(field, live.pointer(field).cloned()));
            self.warnings.push(
                "the original was secured after this backup, so its present spec.tls and spec.auth are used"
                    .to_owned(),
            );
        }
    }

    /// Leaves the version to the operator, if it would refuse that of the backup.
    fn drop_old_version(&mut self) {
        let Sources { recorded, original, backup } = self.sources;
        // Without a record, the spec is that of the original, which may have been updated since the backup.
        let of_backup = backup["status"]["artifact"]["serverVersion"].as_str();
        let of_backup = of_backup.filter(|_| !recorded.is_null() || original.is_null());
        let Some(old) = of_backup.or(self.spec["version"].as_str()).filter(|it| version::is_too_old(it))
        else {
            return;
        };
        self.warnings.push(format!(
            "zkd {old} is too old for the operator, so the new ensemble gets the operator's version, without spec.image.tag and spec.image.digest"
        ));
        ["/version", "/image/tag", "/image/digest"].iter().for_each(|field| self.set(field, None));
    }

    fn apply_arguments(&mut self) {
        if let Some(replicas) = self.asked.replicas {
            self.set("/replicas", Some(replicas.into()));
        }
        if let Some(size) = &self.asked.size {
            self.set("/storage/size", Some(json!(size)));
        }
        if let Some(class) = &self.asked.storage_class
            && self.spec["storage"]["storageClassName"] != *class
        {
            self.set("/storage/storageClassName", (!class.is_empty()).then(|| json!(class)));
            // It belongs to the driver of the old class.
            self.set("/storage/volumeAttributesClassName", None);
        }
    }

    fn lack(&mut self, Need { kind, name, field, if_missing, .. }: &Need) {
        let problem = format!("{kind} {name} is missing ({})", dotted(field));
        match if_missing {
            IfMissing::Removable(consequence) => {
                self.set(field, None);
                let advice = if *field == SUPER_USER {
                    ". If a ZkUser has generated this Secret, first apply that ZkUser for the new ensemble"
                } else {
                    ""
                };
                self.losses.push(format!("{problem}: without it, {consequence}{advice}"));
            }
            IfMissing::PodsWait => {
                self.losses.push(format!("{problem}: the members do not start until it exists"))
            }
            IfMissing::ImageMayFail => {
                self.warnings.push(format!("{problem}: the nodes may be unable to pull the image"))
            }
            // Volumes that were made by hand can have a class without an object.
            IfMissing::VolumesWait
                if self.asked.storage_class.is_some()
                    || self.sources.original["spec"].pointer(field) == Some(&json!(name)) =>
            {
                self.warnings.push(format!("{problem}: the members wait for existing volumes of this class"));
            }
            IfMissing::VolumesWait => {
                self.obstacles
                    .push(format!("{problem}: choose one with --storage-class NAME, or '' for the default"));
            }
        }
    }

    fn warn_of_clients(&mut self, users: &[Value]) {
        let (tls, name) = (&self.spec["tls"]["client"], self.asked.to.as_deref().unwrap_or_default());
        let has_tls = !tls.is_null() && tls["mode"] != "Disabled";
        if users.is_empty() && (has_tls || !self.spec["auth"].is_null()) {
            self.warnings.push(format!("a backup has no ZkUsers: create them for {name}, with their old names, because ACLs contain these"));
        }
        if has_tls && tls["secretRef"].is_null() && tls["certManager"].is_null() {
            self.warnings.push(format!(
                "clients need the CA in ConfigMap {name}-trust, which may differ from the old one"
            ));
        }
    }

    /// Sets or removes the field at a JSON pointer.
    fn set(&mut self, field: &str, value: Option<Value>) {
        if let Some(value) = value {
            *field.split('/').skip(1).fold(&mut self.spec, |parent, name| &mut parent[name]) = value;
        } else if let Some((parent, name)) = field.rsplit_once('/')
            && let Some(Value::Object(fields)) = self.spec.pointer_mut(parent)
        {
            fields.remove(name);
        }
    }
}

/// Whether a Service selects the members of any ensemble whose spec has these labels.
fn selects(service: &Value, labels: &Map<String, Value>) -> bool {
    let has = |(key, value): (&String, &Value)| match labels.get(key) {
        Some(given) => given == value,
        None => COMMON_LABELS.iter().any(|common| key == common.0 && value == common.1),
    };
    service["spec"]["selector"].as_object().is_some_and(|all| !all.is_empty() && all.iter().all(has))
}

fn dotted(field: &str) -> String {
    format!("spec{}", field.replace('/', "."))
}

/// Whether an omitted value may be a setting of the server.
fn may_affect_security(path: &str) -> bool {
    match path.strip_prefix("spec.podTemplate.spec.containers[zkd].") {
        Some("env[ZKD_LOG]") => false,
        Some(field) => {
            ["env[ZKD_", "JVMFLAGS", "JAVA_", "args", "command"].iter().any(|part| field.contains(part))
        }
        None => path == "spec.podTemplate" || path.starts_with("spec.server."),
    }
}

/// Returns the spec for the backup of a deleted ensemble. The nodes may be unable to pull the default image, so it names
/// the repository that the backup used.
fn default_spec(backup: &Value) -> Value {
    let mut spec = json!({"replicas": 3});
    let Some(image) = backup["status"]["image"].as_str() else { return spec };
    spec["image"] = match image.split_once('@') {
        Some((repository, digest)) => json!({"repository": repository, "digest": digest}),
        // Without a digest, the operator always appends a tag.
        None => json!({"repository": image.rsplit_once(':').map_or(image, |(repository, _)| repository)}),
    };
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_that_is_too_old_is_left_to_the_operator() {
        let (asked, own) = (NewEnsemble::default(), json!({"repository": "own"}));
        let spec = |version| json!({"spec": {"version": version, "image": {"repository": "own", "digest": "sha256:ab"}}});
        let backup =
            |version| json!({"status": {"image": "own@sha256:ab", "artifact": {"serverVersion": version}}});
        for (recorded, original, backup, is_raised) in [
            (spec("0.5.0"), Value::Null, Value::Null, true),
            (spec("0.5.0"), spec("0.99.0"), backup("0.5.0"), true),
            (Value::Null, Value::Null, backup("0.1.0"), true),
            (Value::Null, spec("0.99.0"), backup("0.1.0"), false),
            (spec("0.5.0"), Value::Null, backup(version::OLDEST), false),
        ] {
            let sources = Sources { recorded, original, backup };
            let Draft { spec, warnings, .. } = Draft::new(&asked, &sources);
            assert_eq!(spec["version"].is_null() && spec["image"] == own, is_raised, "{spec}");
            assert_eq!(warnings.concat().contains("too old"), is_raised);
        }
    }

    #[test]
    fn a_deleted_ensemble_is_restored_from_the_repository_of_its_backup() {
        let image = |used: Option<&str>| default_spec(&json!({"status": {"image": used}}))["image"].clone();
        assert_eq!(image(Some("own:5000/zkd:0.1.0")), json!({"repository": "own:5000/zkd"}));
        assert_eq!(image(Some("own/zkd@sha256:ab")), json!({"repository": "own/zkd", "digest": "sha256:ab"}));
        assert_eq!(image(None), Value::Null);
    }
}
