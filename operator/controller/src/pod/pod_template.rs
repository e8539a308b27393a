//! Builds the pod template of this release. Members get it with the next update that the user asks for: see
//! [`crate::ensemble::plan::template`].

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, EnvVarSource,
    HTTPGetAction, ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSpec, PodTemplateSpec, Probe,
    ResourceRequirements, SecretVolumeSource, SecurityContext, TopologySpreadConstraint, Volume, VolumeMount,
    WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use zke_api::{AntiAffinity, RESTARTED_AT_ANNOTATION, Resources, Spread};

use crate::model::ensemble::Ensemble;
use crate::model::names::{ADMIN_PORT, APP_LABEL, CLIENT_PORT, HTTP_PORT, PEER_PORT};
use crate::pod::access_settings::ACCESS_PATH;
use crate::pod::zoo_cfg::ZooCfg;
use crate::pod::{follow, kerberos};

pub const CONTAINER: &str = "zkd";
pub const DATA_PATH: &str = "/var/lib/zkd";
/// The mount path of the certificates. It is outside the configuration's folder, because no mount point can be created
/// inside a read-only volume.
pub const TLS_PATH: &str = "/etc/zkd-tls";
const CONFIG_PATH: &str = "/etc/zkd";
pub const CONFIG_HASH_ANNOTATION: &str = "zkensemble.dev/config-hash";
/// The ports that Linkerd's proxy leaves alone. It would move their traffic to its own port, which the NetworkPolicy closes.
const UNMESHED_PORTS_ANNOTATIONS: [&str; 2] =
    ["config.linkerd.io/skip-inbound-ports", "config.linkerd.io/skip-outbound-ports"];
/// The grace period of a member's pod. Draining ends after 2 s; the rest of the time is for a slow last flush.
pub const TERMINATION_GRACE_PERIOD_S: i64 = 30;
/// The default resource requests. The servers of docs/reference/benchmarks.md use 110 MiB with a small tree. A higher
/// request would exceed the maximum of a small LimitRange.
const DEFAULT_REQUESTS: [(&str, &str); 2] = [("cpu", "50m"), ("memory", "128Mi")];

pub fn template(ensemble: &Ensemble, config: &ZooCfg) -> PodTemplateSpec {
    let scheduling = &ensemble.spec.scheduling;
    let pull_secrets = ensemble.spec.image.pull_secrets.clone();
    let mut annotations = BTreeMap::from([(CONFIG_HASH_ANNOTATION.to_owned(), config.hash.clone())]);
    annotations.extend(
        UNMESHED_PORTS_ANNOTATIONS.map(|key| (key.to_owned(), format!("{},{}", PEER_PORT.1, ADMIN_PORT.1))),
    );
    if let Some(at) = &ensemble.restarted_at {
        annotations.insert(RESTARTED_AT_ANNOTATION.to_owned(), at.clone());
    }
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels(ensemble)),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            containers: vec![container(ensemble)],
            volumes: Some(volumes(ensemble, config)),
            service_account_name: Some(ensemble.names.service_account()),
            automount_service_account_token: Some(false),
            // `zkd` could mistake variables named after Services for ZooKeeper settings.
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(TERMINATION_GRACE_PERIOD_S),
            image_pull_secrets: (!pull_secrets.is_empty()).then_some(pull_secrets),
            security_context: Some(ensemble.pod_ids.security_context()),
            affinity: Some(affinity(ensemble)),
            topology_spread_constraints: spread(ensemble),
            priority_class_name: scheduling.priority_class_name.clone(),
            tolerations: (!scheduling.tolerations.is_empty()).then(|| scheduling.tolerations.clone()),
            node_selector: (!scheduling.node_selector.is_empty()).then(|| scheduling.node_selector.clone()),
            ..PodSpec::default()
        }),
    }
}

/// Returns the labels of a member. After a move from the chart, they include those that its Services select.
fn labels(ensemble: &Ensemble) -> BTreeMap<String, String> {
    let mut labels = ensemble.names.labels();
    if ensemble.spec.chart_compatible {
        let app =
            ensemble.spec.pod_template.as_ref().and_then(|it| it["metadata"]["labels"][APP_LABEL].as_str());
        labels.extend(app.map(|app| (APP_LABEL.to_owned(), app.to_owned())));
        labels.insert(zke_api::WITHOUT_OPERATOR_LABEL.to_owned(), ensemble.names.name.clone());
    }
    labels
}

fn container(ensemble: &Ensemble) -> Container {
    let ports = [CLIENT_PORT, PEER_PORT, ADMIN_PORT, HTTP_PORT];
    let mut mounts = vec![
        mount(&ensemble.names.claim_prefix, DATA_PATH, false),
        mount("config", CONFIG_PATH, true),
        mount("tls", TLS_PATH, true),
    ];
    mounts.extend(ensemble.has_access().then(|| mount("access", ACCESS_PATH, true)));
    mounts.extend(
        feature_volumes(ensemble).map(|(volume, path)| mount(&volume.name, path, volume.secret.is_some())),
    );
    Container {
        name: CONTAINER.to_owned(),
        image: Some(ensemble.image()),
        image_pull_policy: ensemble.spec.image.pull_policy.map(|policy| format!("{policy:?}")),
        command: Some(["zkd", "--config", "/etc/zkd/zoo.cfg"].map(str::to_owned).to_vec()),
        env: Some(vec![
            from_field("POD_NAME", "metadata.name"),
            from_field("POD_NAMESPACE", "metadata.namespace"),
            variable("RUST_LOG", &log_filter(ensemble)),
            variable("ZKD_LOG", &log_format(ensemble)),
        ]),
        ports: Some(
            ports
                .into_iter()
                .chain(ensemble.secure_port())
                .map(|(name, port)| ContainerPort {
                    name: Some(name.to_owned()),
                    container_port: port,
                    protocol: Some("TCP".to_owned()),
                    ..ContainerPort::default()
                })
                .collect(),
        ),
        // Reading a large log at the start takes time. The other probes begin after this one has succeeded.
        startup_probe: Some(Probe { failure_threshold: Some(300), ..probe("/livez", 2) }),
        liveness_probe: Some(liveness_probe(ensemble)),
        readiness_probe: Some(Probe { failure_threshold: Some(2), ..probe("/readyz", 2) }),
        resources: Some(resources(&ensemble.spec.resources)),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities {
                drop: Some(vec!["ALL".to_owned()]),
                ..Capabilities::default()
            }),
            ..SecurityContext::default()
        }),
        volume_mounts: Some(mounts),
        ..Container::default()
    }
}

/// Returns the user's requests and limits, with a default request for each resource that has neither. No request
/// therefore exceeds a limit. Where there is only a limit, Kubernetes requests the same amount.
pub fn resources(asked: &Resources) -> ResourceRequirements {
    let mut resources = requested_resources(asked);
    for (name, amount) in DEFAULT_REQUESTS {
        if !asked.requests.contains_key(name) && !asked.limits.contains_key(name) {
            let requests = resources.requests.get_or_insert_default();
            requests.insert(name.to_owned(), Quantity(amount.to_owned()));
        }
    }
    resources
}

/// Returns what the user asks for, without defaults.
fn requested_resources(asked: &Resources) -> ResourceRequirements {
    let quantities = |amounts: &BTreeMap<String, zke_api::Quantity>| {
        let amounts = amounts.iter().map(|(name, amount)| (name.clone(), amount.into()));
        Some(amounts.collect()).filter(|amounts: &BTreeMap<_, _>| !amounts.is_empty())
    };
    ResourceRequirements {
        requests: quantities(&asked.requests),
        limits: quantities(&asked.limits),
        ..ResourceRequirements::default()
    }
}

fn volumes(ensemble: &Ensemble, config: &ZooCfg) -> Vec<Volume> {
    let mut volumes = vec![
        Volume {
            name: "config".to_owned(),
            config_map: Some(ConfigMapVolumeSource {
                name: ensemble.names.config_map(&config.hash),
                ..ConfigMapVolumeSource::default()
            }),
            ..Volume::default()
        },
        secret_volume("tls", ensemble.names.peer_tls_secret()),
    ];
    volumes.extend(ensemble.has_access().then(|| secret_volume("access", ensemble.names.access_secret())));
    volumes.extend(feature_volumes(ensemble).map(|(volume, _)| volume));
    volumes
}

/// Returns the volumes of optional features, each with its mount path.
fn feature_volumes(ensemble: &Ensemble) -> impl Iterator<Item = (Volume, &'static str)> {
    let kerberos = ensemble.kerberos().into_iter().flat_map(kerberos::volumes);
    kerberos.chain(ensemble.follow().into_iter().flat_map(follow::volumes))
}

/// Builds a volume for a Secret. The whole volume is mounted, not a subPath, because a subPath would not receive
/// renewed certificates.
pub fn secret_volume(name: &str, secret: String) -> Volume {
    Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret),
            default_mode: Some(0o440),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

fn affinity(ensemble: &Ensemble) -> Affinity {
    let term = PodAffinityTerm {
        label_selector: Some(selector(ensemble)),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let rule = match ensemble.spec.scheduling.anti_affinity {
        AntiAffinity::Required => PodAntiAffinity {
            required_during_scheduling_ignored_during_execution: Some(vec![term]),
            ..PodAntiAffinity::default()
        },
        AntiAffinity::Preferred => PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![WeightedPodAffinityTerm {
                weight: 100,
                pod_affinity_term: term,
            }]),
            ..PodAntiAffinity::default()
        },
    };
    Affinity { pod_anti_affinity: Some(rule), ..Affinity::default() }
}

fn spread(ensemble: &Ensemble) -> Option<Vec<TopologySpreadConstraint>> {
    let scheduling = &ensemble.spec.scheduling;
    if !scheduling.topology_spread_constraints.is_empty() {
        let mut constraints = scheduling.topology_spread_constraints.clone();
        for constraint in &mut constraints {
            // A constraint without a selector counts no pod and has no effect.
            constraint.label_selector.get_or_insert_with(|| selector(ensemble));
        }
        return Some(constraints);
    }
    let topology_key = match scheduling.spread {
        Spread::Zone => "topology.kubernetes.io/zone",
        Spread::Node => "kubernetes.io/hostname",
        Spread::Anywhere => return None,
    };
    Some(vec![TopologySpreadConstraint {
        max_skew: 1,
        topology_key: topology_key.to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(selector(ensemble)),
        ..TopologySpreadConstraint::default()
    }])
}

pub fn selector(ensemble: &Ensemble) -> LabelSelector {
    LabelSelector { match_labels: Some(ensemble.names.selector()), ..LabelSelector::default() }
}

/// Returns a probe whose first and last failure are at least `syncLimit` × `tickTime` apart, so that a shorter pause
/// restarts no member.
fn liveness_probe(ensemble: &Ensemble) -> Probe {
    const PERIOD_S: u16 = 10;
    let server = &ensemble.spec.server;
    let number = |key: &str| server.extra_config.get(key)?.trim().parse::<u64>().ok();
    let ticks = number("syncLimit").unwrap_or(zke_config::SYNC_LIMIT_TICKS.unsigned_abs().into());
    let limit_ms = ticks.saturating_mul(number("tickTime").unwrap_or(server.tick_time.as_ms()));
    let failures = i32::try_from(limit_ms.div_ceil(u64::from(PERIOD_S) * 1_000) + 1).unwrap_or(i32::MAX);
    Probe {
        timeout_seconds: Some(5),
        failure_threshold: Some(failures.max(3)),
        ..probe("/livez", PERIOD_S.into())
    }
}

fn probe(path: &str, period_s: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String(HTTP_PORT.0.to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_s),
        timeout_seconds: Some(2),
        failure_threshold: Some(3),
        ..Probe::default()
    }
}

fn mount(name: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
}

/// Returns the log filter: the chosen level for our own crates, and errors only for dependencies.
pub fn log_filter(ensemble: &Ensemble) -> String {
    let level = format!("{:?}", ensemble.spec.server.logging.level).to_lowercase();
    format!("{level},openraft=error,h2=error,hyper=error,tonic=error,rustls=error")
}

fn log_format(ensemble: &Ensemble) -> String {
    format!("{:?}", ensemble.spec.server.logging.format).to_lowercase()
}

pub fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value.to_owned()), ..EnvVar::default() }
}

fn from_field(name: &str, path: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                field_path: path.to_owned(),
                ..ObjectFieldSelector::default()
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}
