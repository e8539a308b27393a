//! Compares the rendered objects with `golden.yaml`. If a name, selector or label changed, every cluster that upgrades
//! would get a second object, or a StatefulSet that the API server refuses.

use zke_api::ZkEnsemble;

use super::*;
use crate::ensemble::claims::has_outdated_claims;
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::model::ensemble::Ensemble;
use crate::pod::{pod_template, zoo_cfg};

/// Every name here is different, so that a test notices swapped names.
const MANIFEST: &str = r#"
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {name: shop, namespace: retail, uid: 11111111-2222-3333-4444-555555555555, generation: 4}
spec:
  replicas: 3
  version: 9.8.7
  storage: {size: 5Gi, storageClassName: fast, claimMetadata: {annotations: {team: orders}}}
  resources: {requests: {cpu: 250m, memory: 512Mi}, limits: {memory: 512Mi}}
  server: {session: {minTimeout: 3s}, limits: {maxRequestBytes: 2Mi}}
"#;

fn ensemble(manifest: &str) -> Ensemble {
    Ensemble::resolve(crate::tests::from_yaml::<ZkEnsemble>(manifest).unwrap())
}

fn render(ensemble: &Ensemble) -> String {
    let config = crate::pod::live::fixed_zoo_cfg(ensemble);
    let operator =
        network_policy::OperatorPods { pod_namespace: "platform".into(), app_name: "keeper".into() };
    let observation = Observation::default();
    let documents = [
        serde_saphyr::to_string(&service_account::service_account(ensemble)),
        serde_saphyr::to_string(&config_map::config_map(ensemble, &config)),
        serde_saphyr::to_string(&crate::pod::live::config_map(ensemble, &Default::default())),
        serde_saphyr::to_string(&discovery::discovery(ensemble, &observation)),
        serde_saphyr::to_string(&services::headless(ensemble, &observation)),
        serde_saphyr::to_string(&services::client(ensemble, &observation)),
        serde_saphyr::to_string(&budget::budget(ensemble, 2)),
        serde_saphyr::to_string(&network_policy::network_policy(ensemble, &operator, &[])),
        serde_saphyr::to_string(&stateful_set::stateful_set(
            ensemble,
            &WantedTemplate::of_spec(ensemble),
            3,
            None,
        )),
    ];
    documents.map(Result::unwrap).join("---\n")
}

#[test]
fn objects_match_the_golden_file() {
    let rendered = render(&ensemble(MANIFEST));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/ensemble/build/golden.yaml");
    if std::env::var_os("ZKE_BLESS").is_some() {
        std::fs::write(path, &rendered).unwrap();
    }
    let golden = std::fs::read_to_string(path).unwrap();
    assert!(rendered == golden, "ZKE_BLESS=1 writes golden.yaml again; check the difference:\n{rendered}");
}

#[test]
fn a_new_operator_keeps_the_version_of_an_existing_ensemble() {
    let manifest = MANIFEST.replace("  version: 9.8.7\n", "");
    let before = ensemble(&format!("{manifest}status: {{targetVersion: 0.0.1, replicas: 3}}\n"));
    assert_eq!(before.image(), "ghcr.io/zkensemble/zkd:0.0.1");
    // The ensemble keeps its settled version, not the version that failed.
    let failed = ensemble(&format!("{manifest}status: {{targetVersion: 0.0.2, settledVersion: 0.0.1}}\n"));
    assert_eq!(failed.image(), before.image());
    // A new ensemble gets the operator's own version.
    assert_eq!(ensemble(&manifest).version, env!("CARGO_PKG_VERSION"));
}

#[test]
fn the_port_for_tls_is_published_while_the_spec_or_a_pod_has_it() {
    let plain = ensemble(MANIFEST);
    let tls = ensemble(&format!("{MANIFEST}  tls: {{client: {{mode: Required}}}}\n"));
    for (asked, running, expected) in [(&plain, &tls, true), (&tls, &plain, true), (&plain, &plain, false)] {
        let mut observation = Observation::default();
        for (ordinal, ensemble) in [(0, &plain), (1, running)] {
            observation.pods.entry(ordinal).or_default().spec = WantedTemplate::of_spec(ensemble).pods.spec;
        }
        for service in [services::client(asked, &observation), services::headless(asked, &observation)] {
            let ports = service.spec.unwrap().ports.unwrap();
            assert_eq!(ports.iter().any(|port| port.port == 2281), expected);
        }
        let data = discovery::discovery(asked, &observation).data.unwrap();
        assert_eq!(data.contains_key("ZOOKEEPER_TLS_HOSTS"), expected);
    }
}

#[test]
fn a_digest_wins_over_the_version() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    let manifest = format!("{MANIFEST}  image: {{repository: r.example/zkd, digest: '{digest}'}}\n");
    assert_eq!(ensemble(&manifest).image(), format!("r.example/zkd@{digest}"));
}

#[test]
fn the_hash_depends_only_on_the_configuration() {
    let hash = |manifest: &str| zoo_cfg::render(&ensemble(manifest)).hash;
    let same = hash(MANIFEST);
    assert_eq!(hash(&MANIFEST.replace("replicas: 3", "replicas: 5").replace("9.8.7", "9.9.0")), same);
    assert_ne!(hash(&MANIFEST.replace("3s", "4s")), same);
}

#[test]
fn claims_of_a_live_set_are_kept_as_they_are() {
    let small = ensemble(MANIFEST);
    let live = stateful_set::stateful_set(&small, &WantedTemplate::of_spec(&small), 3, None);
    let large = ensemble(&MANIFEST.replace("5Gi", "50Gi"));
    let next = stateful_set::stateful_set(&large, &WantedTemplate::of_spec(&large), 3, Some(&live));
    let claims = |set: &k8s_openapi::api::apps::v1::StatefulSet| {
        set.spec.as_ref().unwrap().volume_claim_templates.clone().unwrap()
    };
    assert_eq!(claims(&next), claims(&live));
}

#[test]
fn a_changed_first_ordinal_is_set_back_to_zero() {
    let shop = ensemble(MANIFEST);
    let template = WantedTemplate::of_spec(&shop);
    let mut live = stateful_set::stateful_set(&shop, &template, 3, None);
    let mut expected = live.spec.clone().unwrap();
    assert_eq!(expected.ordinals, None);
    live.spec.as_mut().unwrap().ordinals.get_or_insert_default().start = Some(1);
    expected.ordinals.get_or_insert_default().start = Some(0);
    let next = stateful_set::stateful_set(&shop, &template, 3, Some(&live)).spec.unwrap();
    assert_eq!(next.ordinals, expected.ordinals);
    assert_eq!(next.template, expected.template, "no member restarts");
}

#[test]
fn a_resource_without_request_and_limit_gets_a_request() {
    let requests = |resources: &str| {
        let manifest = "{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, metadata: {name: shop}, \
                        spec: {replicas: 3, storage: {size: 5Gi}, resources: RESOURCES}}";
        let ensemble = ensemble(&manifest.replace("RESOURCES", resources));
        let pods = pod_template::template(&ensemble, &zoo_cfg::render(&ensemble));
        let resources = pods.spec.unwrap().containers[0].resources.clone().unwrap();
        let requests = resources.requests.unwrap_or_default().into_iter();
        requests.map(|(name, amount)| format!("{name}={}", amount.0)).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(requests("{}"), "cpu=50m memory=128Mi");
    assert_eq!(requests("{requests: {cpu: 1}}"), "cpu=1 memory=128Mi");
    assert_eq!(requests("{limits: {memory: 64Mi}}"), "cpu=50m");
    assert_eq!(requests("{limits: {memory: 64Mi, cpu: 1}}"), "");
}

#[test]
fn claims_are_outdated_only_when_the_spec_changes() {
    let shop = ensemble(MANIFEST);
    let template = WantedTemplate::of_spec(&shop);
    let mut set = stateful_set::stateful_set(&shop, &template, 3, None);
    // A webhook may change the claim templates.
    set.spec.as_mut().unwrap().volume_claim_templates = None;
    assert!(!has_outdated_claims(&shop, &set));
    let changed = ensemble(&MANIFEST.replace("storageClassName: fast", "storageClassName: slow"));
    let set = stateful_set::stateful_set(&changed, &template, 3, Some(&set));
    assert!(has_outdated_claims(&changed, &set));
}

#[test]
fn the_services_of_a_restore_select_no_pod_until_all_disks_were_seen_blank() {
    let restore = "  bootstrap: {restore: {backupRef: {name: good}}}";
    let time = "'2026-01-01T00:00:00Z'";
    let operation = |fields: &str| {
        format!(
            "operation: {{{fields}, replicas: 1, specGeneration: 4, startedAt: {time}, deadline: {time}}}"
        )
    };
    let begun = operation("type: Bootstrap");
    let served =
        format!("{{type: Initialized, status: 'True', reason: a, message: a, lastTransitionTime: {time}}}");
    for (bootstrap, status, expected) in [
        (restore, begun.clone(), false),
        (restore, operation("type: Bootstrap, seedMemberID: '0000000000000005'"), true),
        // In these cases, the pods may be serving the right data.
        (restore, String::new(), true),
        (restore, operation("type: Adopt"), true),
        (restore, format!("{begun}, conditions: [{served}]"), true),
        ("", begun.clone(), true),
    ] {
        let shop = ensemble(&format!("{MANIFEST}{bootstrap}\nstatus: {{{status}}}"));
        let labels = shop.names.labels();
        for build in [services::client, services::headless] {
            let selector = build(&shop, &Observation::default()).spec.unwrap().selector.unwrap();
            let selects = selector.iter().all(|(key, value)| labels.get(key) == Some(value));
            assert_eq!(selects, expected, "{bootstrap} {status}");
        }
    }
}

#[test]
fn after_a_move_with_drop_in_the_headless_service_has_bitnamis_names_for_clients() {
    let manifest = MANIFEST.replace("generation: 4", "annotations: {zkensemble.dev/drop-in: 'true'}");
    let shop = ensemble(&format!("{manifest}  tls: {{client: {{mode: Optional}}}}"));
    let ports = services::headless(&shop, &Observation::default()).spec.unwrap().ports.unwrap();
    let names: Vec<_> = ports.into_iter().filter_map(|port| port.name).collect();
    assert_eq!(names, ["tcp-client", "peer", "admin", "http", "tcp-client-tls"]);
}
