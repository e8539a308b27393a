//! Accesses the cluster's API through kubectl, as users do.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::{Deserializer, Value, json};
use zke_kit::program::Program;

#[derive(Clone, Debug)]
pub struct Kubectl {
    program: PathBuf,
    kubeconfig: PathBuf,
}

impl Kubectl {
    pub fn new(program: PathBuf, kubeconfig: PathBuf) -> Self {
        Self { program, kubeconfig }
    }

    /// The path of kubectl.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Prepares a call with these arguments.
    pub fn call<'a>(&self, args: impl IntoIterator<Item = &'a str>) -> Program {
        Program::new(&self.program).env("KUBECONFIG", &self.kubeconfig).args(args)
    }

    /// Splits `line` at spaces, runs it, and returns its standard output.
    pub fn run(&self, line: &str) -> Result<String> {
        self.call(line.split(' ')).output()
    }

    /// Applies manifests server-side.
    pub fn apply(&self, manifests: &str) -> Result<String> {
        self.call(["apply", "--server-side", "--filename", "-"]).input(manifests).output()
    }

    /// Runs `line` with JSON output, such as `get pods --namespace default`.
    pub fn json(&self, line: &str) -> Result<Value> {
        let text = self.call(line.split(' ').chain(["--output", "json"])).output()?;
        serde_json::from_str(&text).with_context(|| format!("parse the output of `kubectl {line}`"))
    }

    /// Returns the manifests of a file as one `List`.
    pub fn parse(&self, manifests: &str) -> Result<Value> {
        let print = self.call("patch --local --type=merge --patch={} --output=json --filename=-".split(' '));
        let text = print.input(manifests).output()?;
        let items: Result<Vec<Value>, _> = Deserializer::from_str(&text).into_iter().collect();
        Ok(json!({"apiVersion": "v1", "kind": "List", "items": items.context("parse the manifests")?}))
    }

    /// The objects of a list.
    pub fn items(&self, line: &str) -> Result<Vec<Value>> {
        Ok(match self.json(line)?.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        })
    }
}

/// The status of an object's condition: `True`, `False`, `Unknown`, or `None` if it does not exist.
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a str> {
    find_condition(object, kind)?["status"].as_str()
}

/// A condition of an object, with its reason and message.
pub fn find_condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    let conditions = object.pointer("/status/conditions")?.as_array()?;
    conditions.iter().find(|condition| condition["type"] == kind)
}

/// The address of a client Service. It stays the same when pods change.
pub fn client_address(service: &Value) -> Result<String> {
    let address = service["spec"]["clusterIP"].as_str().context("the client Service has no address")?;
    Ok(format!("{address}:2181"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_found_by_its_type() {
        let node = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        assert_eq!(condition(&node, "Ready"), Some("True"));
        assert_eq!(condition(&node, "DiskPressure"), None);
        assert_eq!(condition(&json!({}), "Ready"), None);
    }
}
