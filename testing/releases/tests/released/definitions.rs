//! The interface that files define: the custom resources, the values of the charts, and the admin API.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use zke_kit::checkout::Checkout;
use zke_releases::Interface;

#[test]
fn released_resources_chart_values_and_admin_calls_still_exist() -> Result<()> {
    describe(Checkout::find()?.root())?.iter().try_for_each(Interface::expect_compatible)
}

/// Describes the sources in `root`.
pub fn describe(root: &Path) -> Result<[Interface; 3]> {
    Ok([crds(root)?, charts(root)?, admin_api(root)?])
}

fn crds(root: &Path) -> Result<Interface> {
    let mut interface = Interface::new("crds");
    for file in fs::read_dir(root.join("crds"))? {
        let crd = read(&file?.path())?;
        let (spec, kind) = (&crd["spec"], text(&crd["spec"]["names"]["kind"]));
        interface.add(format!("{kind}: scope {}", text(&spec["scope"])));
        for name in items(&spec["names"]["shortNames"]).chain([&crd["metadata"]["name"]]) {
            interface.add(format!("{kind}: name {}", text(name)));
        }
        for version in items(&spec["versions"]).filter(|version| version["served"] == true) {
            let path = format!("{kind}/{}", text(&version["name"]));
            for (name, _) in fields(&version["subresources"]) {
                interface.add(format!("{path}: subresource {name}"));
            }
            let schema = &version["schema"]["openAPIV3Schema"];
            add_schema(&mut interface, &path, schema, schema);
        }
    }
    Ok(interface)
}

fn charts(root: &Path) -> Result<Interface> {
    let mut interface = Interface::new("chart-values");
    for chart in fs::read_dir(root.join("charts"))? {
        let chart = chart?.path();
        let name = text(&read(&chart.join("Chart.yaml"))?["name"]);
        let (schema, bitnami) = (chart.join("values.schema.json"), chart.join("files/bitnami.yaml"));
        if schema.exists() {
            let schema = read(&schema)?;
            add_schema(&mut interface, &name, &schema, &schema);
        } else {
            interface.add_json(&name, &read(&chart.join("values.yaml"))?);
        }
        // These values have an effect even if they have no default.
        if bitnami.exists() {
            for (parent, values) in fields(&read(&bitnami)?["used"]) {
                items(values).for_each(|value| interface.add(format!("{name}.{parent}{}", text(value))));
            }
        }
        // The switches of protections have no default, so the values that end them show their types.
        let protections = chart.join("files/protections.yaml");
        if protections.exists() {
            for (_, protection) in fields(&read(&protections)?) {
                for wish in items(&protection["endedBy"]).map(text) {
                    let (path, value) = wish.split_once('=').context("a value has no =")?;
                    interface.add_json(&format!("{name}.{path}"), &serde_saphyr::from_str(value)?);
                }
            }
        }
    }
    Ok(interface)
}

/// Adds the fields of a JSON schema. References point into `document`.
fn add_schema(interface: &mut Interface, path: &str, schema: &Value, document: &Value) {
    let referred = schema["$ref"].as_str().and_then(|to| document.pointer(to.trim_start_matches('#')));
    let schema = referred.unwrap_or(schema);
    match &schema["type"] {
        _ if schema["x-kubernetes-int-or-string"] == true => {
            interface.add(format!("{path}: integer or string"))
        }
        Value::Null => interface.add(path.to_owned()),
        Value::Array(kinds) => kinds.iter().for_each(|kind| interface.add(format!("{path}: {}", text(kind)))),
        kind => interface.add(format!("{path}: {}", text(kind))),
    }
    if schema["properties"].is_object() && schema["x-kubernetes-preserve-unknown-fields"] == true {
        interface.add(format!("{path}.*: integer or string"));
    }
    for value in items(&schema["enum"]).filter(|value| !value.is_null()) {
        interface.add(format!("{path}: accepts {}", text(value)));
    }
    for (name, field) in fields(&schema["properties"]) {
        add_schema(interface, &format!("{path}.{name}"), field, document);
    }
    for (keyword, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[keyword].is_object() {
            add_schema(interface, &format!("{path}{suffix}"), &schema[keyword], document);
        }
    }
}

/// Lists each statement of the Protobuf file with the blocks around it. A field's statement has its type and number.
fn admin_api(root: &Path) -> Result<Interface> {
    let source = fs::read_to_string(root.join("server/admin/proto/admin.proto"))?;
    let code = source.lines().filter_map(|line| line.split("//").next());
    let code = code.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
    let (mut interface, mut blocks) = (Interface::new("admin-api"), Vec::new());
    for piece in code.split_inclusive(['{', '}', ';']) {
        if !piece.ends_with('}') {
            blocks.push(piece.trim_matches([' ', '{', ';']));
            interface.add(blocks.join(": "));
        }
        if !piece.ends_with('{') {
            blocks.pop();
        }
    }
    Ok(interface)
}

fn read(file: &Path) -> Result<Value> {
    let parse = || anyhow::Ok(serde_saphyr::from_str(&fs::read_to_string(file)?)?);
    parse().with_context(|| format!("read {}", file.display()))
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}
