//! Reads `table.txt`: the API server's answer to a value, or to the change from one value to another.

use std::collections::BTreeMap;

use serde_json::Value;

pub struct Row {
    pub line: &'static str,
    /// The object before the change, if the row is about a change.
    pub before: Option<Value>,
    pub object: Value,
    /// A part of the API server's message, or `accepted`.
    pub expected: &'static str,
}

pub fn rows() -> Vec<Row> {
    let lines = include_str!("table.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let (rows, objects): (Vec<_>, Vec<_>) = lines.partition(|line| line.contains(" => "));
    let objects: BTreeMap<_, _> = objects
        .into_iter()
        .map(|line| line.split_once(" = ").expect("KIND = OBJECT"))
        .map(|(kind, object)| (kind, json(object)))
        .collect();
    rows.into_iter().map(|line| row(line, &objects)).collect()
}

fn row(line: &'static str, objects: &BTreeMap<&str, Value>) -> Row {
    let (change, expected) = line.split_once(" => ").expect("a row ends with what is expected");
    let (kind, change) = change.split_once(' ').expect("a row begins with a kind");
    let (path, values) = change.split_once(' ').expect("a row has a path and a value");
    let state = |value| with(&objects[kind], path, json(value));
    let (before, value) = match values.split_once(" -> ") {
        Some((before, value)) => (Some(state(before)), value),
        None => (None, values),
    };
    Row { line, before, object: state(value), expected }
}

fn with(object: &Value, path: &str, value: Value) -> Value {
    let mut changed = object.clone();
    let (parents, field) = path.rsplit_once('.').unwrap_or(("", path));
    let parent = parents.split_terminator('.').fold(&mut changed, |parent, name| &mut parent[name]);
    parent[field] = value;
    if let Some(fields) = parent.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    changed
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{text} is no JSON: {error}"))
}
