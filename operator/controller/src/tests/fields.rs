//! Tests that every field of a spec has an effect. `fields/table.txt` lists them all, each with the check that shows
//! its effect.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::ensemble::build::network_policy::{OperatorPods, network_policy};
use crate::ensemble::build::{pod_monitor, services, stateful_set};
use crate::ensemble::observe::Observation;
use crate::ensemble::plan::template::WantedTemplate;
use crate::job;
use crate::model::ensemble::Ensemble;
use crate::pod::zoo_cfg;

const TABLE: &str = include_str!("fields/table.txt");

fn lines() -> impl Iterator<Item = &'static str> {
    TABLE.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Splits a line into `KIND FIELD` and the rest.
fn split(line: &str) -> (&str, &str) {
    let end = line.match_indices(' ').nth(1).map_or(line.len(), |(end, _)| end);
    let (field, rest) = line.split_at(end);
    (field.trim_end_matches(':'), rest.trim_start())
}

fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{text} is no JSON: {error}"))
}

/// Returns the objects that the operator builds for this ensemble.
fn made_of(ensemble: &Value) -> Value {
    let ensemble = Ensemble::resolve(serde_json::from_value(ensemble.clone()).unwrap());
    let config = zoo_cfg::render(&ensemble);
    let settings: BTreeMap<_, _> = config.text.lines().filter_map(|line| line.split_once('=')).collect();
    let template = WantedTemplate::of_spec(&ensemble);
    let set = json!(stateful_set::stateful_set(&ensemble, &template, 3, None));
    let desired = ensemble.desired(jiff::Timestamp::UNIX_EPOCH);
    json!({
        "zoo.cfg": settings,
        "live": crate::pod::live::config_map(&ensemble, &Default::default()).data,
        "Service": services::client(&ensemble, &Observation::default()),
        "claim": set["spec"]["volumeClaimTemplates"][0],
        "pod": set["spec"]["template"]["spec"],
        "container": set["spec"]["template"]["spec"]["containers"][0],
        "StatefulSet": set,
        "Job": job::pod(Some(&ensemble), ensemble.image(), Vec::new(), &ensemble.spec.job_resources).containers[0],
        "PodMonitor": pod_monitor::pod_monitor(&ensemble),
        "NetworkPolicy": network_policy(&ensemble, &OperatorPods::default(), &[]),
        "plan": {
            "replicas": desired.replicas,
            "suspend": desired.suspend,
            "hibernate": desired.hibernate,
            "budget": desired.budget,
            "hold": format!("{:?}", desired.hold),
            "replace": format!("{:?}", desired.replace),
            "whenScaled": format!("{:?}", desired.when_scaled),
        },
    })
}

#[test]
fn setting_a_field_changes_the_rendered_objects() {
    let ensemble = json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkEnsemble",
        "metadata": {"name": "shop", "namespace": "retail"},
        "spec": {"replicas": 3, "version": "9.8.7", "storage": {"size": "5Gi"}},
    });
    let before = made_of(&ensemble);
    for line in lines() {
        let Some((change, result)) = line.split_once(" => ") else { continue };
        let (field, value) = split(change);
        let path = field.strip_prefix("ZkEnsemble ").expect("only ensembles are rendered here").split('.');
        let mut changed = ensemble.clone();
        *path.fold(&mut changed, |parent, name| &mut parent[name]) = json_of(value);
        let (place, expected) = split(result);
        let (object, pointer) = place.split_once(' ').expect("an object and a pointer");
        let expected = json_of(expected);
        assert_ne!(before[object].pointer(pointer), Some(&expected), "{line}: it is so without the field");
        assert_eq!(made_of(&changed)[object].pointer(pointer), Some(&expected), "{line}");
    }
}

#[test]
fn every_referenced_test_exists() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
    for line in lines().filter(|line| !line.contains(" => ")) {
        let (file, test) = split(line).1.split_once(' ').expect("a file and a test");
        let source = std::fs::read_to_string(format!("{root}/{file}")).unwrap_or_default();
        assert!(source.contains(&format!("fn {test}(")), "{line}: there is no such test");
    }
}

/// Collects the leaf fields of the schema below `field`. An object that has an entry counts as one field.
fn leaves(field: String, schema: &Value, found: &mut BTreeSet<String>) {
    match schema["properties"].as_object().filter(|_| !lines().any(|line| split(line).0 == field)) {
        Some(fields) => {
            for (name, schema) in fields {
                leaves(format!("{field}.{name}"), schema, found);
            }
        }
        None => drop(found.insert(field)),
    }
}

/// Returns the fields of a ZkEnsemble's spec from its schema, each with the value from the table if that has one.
pub fn of_ensemble() -> Vec<(String, Option<Value>)> {
    let sample = |field: &str| {
        let changes = lines().filter_map(|line| Some(split(line.split_once(" => ")?.0)));
        changes.filter(|(name, _)| *name == field).map(|(_, value)| json_of(value)).next()
    };
    let own = |field: String| Some((field.strip_prefix("ZkEnsemble spec.")?.to_owned(), sample(&field)));
    all().into_iter().filter_map(own).collect()
}

fn all() -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    for crd in zke_api::crds() {
        for version in crd.spec.versions {
            let schema = json!(version.schema);
            let spec = &schema["openAPIV3Schema"]["properties"]["spec"];
            leaves(format!("{} spec", crd.spec.names.kind), spec, &mut fields);
        }
    }
    fields
}

#[test]
fn every_field_has_an_entry() {
    let fields = all();
    let listed: BTreeSet<_> = lines().map(|line| split(line).0.to_owned()).collect();
    let new: Vec<_> = fields.difference(&listed).collect();
    assert!(new.is_empty(), "add these to fields/table.txt, with what shows their effect: {new:#?}");
    let gone: Vec<_> = listed.difference(&fields).collect();
    assert!(gone.is_empty(), "fields/table.txt has fields that are gone: {gone:#?}");
}
