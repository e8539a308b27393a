//! An API server that stores what is written, unlike `fake_api`, and refuses chosen writes. It ignores selectors and
//! preconditions, and treats every patch as a merge patch, unless it has the object [`APPLY`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use axum::http::{Method, Request, Response, Uri};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};

/// The key of an object that refuses new pods that contain its `text`, with its `code` and `message`.
pub const POLICY: &str = "policies/pods";
/// The key of an object with which an apply removes the fields that it leaves out.
pub const APPLY: &str = "policies/apply";

#[derive(Clone, Default)]
pub struct Store {
    /// The objects, by keys such as `pods/zk-0`.
    pub objects: BTreeMap<String, Value>,
    /// The attempted writes, such as `PATCH pods/zk-0`.
    pub writes: Vec<String>,
    /// The HTTP status for each write that fails. The message is the write in `«»`.
    pub refused: BTreeMap<String, u16>,
}

pub fn client(store: Arc<Mutex<Store>>) -> Client {
    let server = tower::service_fn(move |request: Request<Body>| {
        let store = store.clone();
        async move {
            let (head, body) = request.into_parts();
            let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap_or_default();
            let (code, body) = store.lock().unwrap().answer(&head.method, &head.uri, body);
            Ok::<_, Infallible>(Response::builder().status(code).body(body.to_string()).unwrap())
        }
    });
    Client::new(server, "retail")
}

impl Store {
    /// Changes or creates an object.
    pub fn patch(&mut self, key: &str, patch: Value) {
        let name = key.rsplit('/').next();
        let new = || json!({"metadata": {"name": name, "namespace": "retail", "uid": name, "generation": 1}});
        merge(self.objects.entry(key.to_owned()).or_insert_with(new), patch);
    }

    fn answer(&mut self, method: &Method, uri: &Uri, body: Value) -> (u16, Value) {
        let (_, path) =
            uri.path().split_once("/namespaces/retail/").or(uri.path().split_once("/v1/")).unwrap();
        if method == Method::GET {
            let (code, mut found) = self.read(path);
            // Members are no pods of a Job.
            if let Some(Value::Array(pods)) =
                found.get_mut("items").filter(|_| uri.to_string().contains("controller-uid"))
            {
                pods.retain(|pod| pod["metadata"]["labels"]["controller-revision-hash"].is_null());
            }
            return (code, found);
        }
        if path.starts_with("events") {
            self.writes.push(format!("event {}", body["reason"].as_str().unwrap()));
            return (200, body);
        }
        // The dry runs of `admission` change nothing, and are not recorded.
        if path == "pods" {
            let policy = self
                .objects
                .get(POLICY)
                .filter(|policy| body.to_string().contains(policy["text"].as_str().unwrap()));
            return policy.map_or(failure(409, "AlreadyExists", ""), |policy| {
                failure(
                    policy["code"].as_u64().unwrap().try_into().unwrap(),
                    "",
                    policy["message"].as_str().unwrap(),
                )
            });
        }
        let is_tried = path.starts_with("statefulsets/") || path == "persistentvolumeclaims";
        if is_tried && uri.query().is_some_and(|query| query.contains("dryRun")) {
            return (200, body);
        }
        let key = match path.contains('/') {
            true => path.to_owned(),
            false => format!("{path}/{}", body["metadata"]["name"].as_str().unwrap()),
        };
        let mut write = format!("{method} {}", without_digest(&key));
        while self.writes.contains(&write) {
            write += " again";
        }
        self.writes.push(write.clone());
        if let Some(&code) = self.refused.get(&write) {
            return failure(code, if code == 409 { "Conflict" } else { "Forbidden" }, &format!("«{write}»"));
        }
        if method == Method::DELETE || key.ends_with("/eviction") {
            self.objects.remove(key.trim_end_matches("/eviction"));
            return (200, json!({"apiVersion": "v1", "kind": "Status", "status": "Success"}));
        }
        if method == Method::POST && self.objects.contains_key(&key) {
            return failure(409, "AlreadyExists", "");
        }
        if let Some(key) = key.strip_suffix("/status") {
            self.objects.get_mut(key).unwrap()["status"] = body["status"].clone();
            return self.read(key);
        }
        if self.objects.contains_key(APPLY) && uri.query().is_some_and(|query| query.contains("force=true")) {
            self.patch(
                &key,
                json!({"spec": null, "data": null, "metadata": {"labels": null, "annotations": null}}),
            );
        }
        self.patch(&key, body);
        self.read(&key)
    }

    fn read(&self, path: &str) -> (u16, Value) {
        if path.contains('/') {
            return self.objects.get(path).map_or(failure(404, "NotFound", ""), |found| (200, found.clone()));
        }
        let listed = self.objects.iter().filter(|(key, _)| key.split('/').next() == Some(path));
        let items: Vec<_> = listed.map(|(_, object)| object).collect();
        (200, json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": items}))
    }
}

fn failure(code: u16, reason: &str, message: &str) -> (u16, Value) {
    (code, json!({"status": "Failure", "code": code, "reason": reason, "message": message}))
}

/// Removes the digest from a name, so that a change of the pod template does not change the record.
fn without_digest(key: &str) -> &str {
    let is_digest = |text: &str| text.len() >= 8 && text.chars().all(|letter| letter.is_ascii_hexdigit());
    key.rsplit_once('-').filter(|(_, end)| is_digest(end)).map_or(key, |(start, _)| start)
}

fn merge(object: &mut Value, patch: Value) {
    let Value::Object(fields) = patch else { return *object = patch };
    if !object.is_object() {
        *object = json!({});
    }
    for (name, value) in fields {
        match value {
            Value::Null => drop(object.as_object_mut().unwrap().remove(&name)),
            value => merge(&mut object[&name], value),
        }
    }
}
