//! Removes client data and possible secrets from a report. This module is pure.

use serde_json::{Map, Value};

const REMOVED: &str = "[removed]";
/// The modules whose messages are kept: they never quote a path, an identity or data. A new module is not trusted.
const TRUSTED: [&str; 8] = [
    "zke_consensus",
    "zke_storage",
    "zke_net",
    "zke_front::endings",
    "zke_front::hub",
    "zke_front::clients",
    "zkd::start",
    "zkd::admin",
];
/// The log fields that identify a client.
const PRIVATE_FIELDS: [&str; 4] = ["session", "peer", "address", "newest"];
/// The fields of Kubernetes objects that hold free text of users.
const FREE_TEXT: [&str; 6] = ["value", "args", "command", "extraConfig", "podTemplate", "ensembleSpec"];
/// The annotations of the operator whose values are kept: they never name a client. A new annotation is not trusted.
const TRUSTED_ANNOTATIONS: [&str; 16] = [
    "applied",
    "caRotatedAt",
    "claims",
    "config-hash",
    "created-for",
    "ensemble-id",
    "initialized",
    "member",
    "move-leader",
    "replace",
    "resized-to",
    "resizing",
    "restartedAt",
    "restored-from",
    "scheduled-at",
    "template",
];

/// Keeps the time, level and module of each line, and the messages of trusted modules.
pub fn log(text: &str) -> String {
    let mut is_fatal = false;
    let redact = |line: &str| {
        let line = as_text(line).unwrap_or_else(|| line.to_owned());
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [time, level @ ("INFO" | "WARN" | "ERROR" | "DEBUG" | "TRACE"), module, ref message @ ..] => {
                is_fatal = false;
                let is_trusted =
                    !["DEBUG", "TRACE"].contains(&level) && TRUSTED.iter().any(|one| module.starts_with(one));
                let words = message.iter().map(|word| match word.split_once('=') {
                    Some((name, _)) if PRIVATE_FIELDS.contains(&name) => format!("{name}={REMOVED}"),
                    _ => (*word).to_owned(),
                });
                let message =
                    if is_trusted { words.collect::<Vec<_>>().join(" ") } else { REMOVED.to_owned() };
                // A span may have fields in braces.
                Some(format!("{time} {level} {} {message}\n", module.split('{').next()?))
            }
            // Other lines may be the error that ended the process, followed by its causes.
            _ => {
                is_fatal |= line.starts_with("Error: ");
                (is_fatal || line.starts_with("thread '")).then(|| format!("{line}\n"))
            }
        }
    };
    text.lines().filter_map(redact).collect()
}

/// Removes private keys, as PEM or as a list of decimal bytes. Servers of version 0.1.0 quote them in errors, and a
/// condition or an event can repeat such an error.
pub fn keys(text: &str) -> String {
    /// More than any list of members, and fewer than the bytes of any key.
    const NUMBERS_MIN: usize = 40;
    const LABEL: &str = "PRIVATE KEY-----";
    let is_in_list = |one: char| one.is_ascii_digit() || one == ',' || one.is_whitespace();
    let is_in_pem = |one: char| one.is_ascii_alphanumeric() || "+/=\\".contains(one) || one.is_whitespace();
    let (mut without_lists, mut kept, mut is_key) = (String::new(), String::new(), false);
    for part in text.split_inclusive(|one| !is_in_list(one)) {
        let is_bytes = part.matches(',').count() >= NUMBERS_MIN;
        without_lists.extend(if is_bytes {
            [REMOVED, part.trim_start_matches(is_in_list)]
        } else {
            ["", part]
        });
    }
    for part in without_lists.split_inclusive(LABEL) {
        kept.extend(if is_key { [REMOVED, part.trim_start_matches(is_in_pem)] } else { ["", part] });
        is_key =
            part.trim_end_matches('-').rsplit('-').next().is_some_and(|label| label.starts_with("BEGIN"));
    }
    kept
}

/// Converts a log line from JSON to text.
fn as_text(line: &str) -> Option<String> {
    let line: Value = serde_json::from_str(line).ok()?;
    let fields: String =
        line["fields"].as_object()?.iter().map(|(name, value)| format!(" {name}={value}")).collect();
    Some(format!(
        "{} {} {}:{fields}",
        line["timestamp"].as_str()?,
        line["level"].as_str()?,
        line["target"].as_str()?
    ))
}

/// Removes the metrics that name znodes.
pub fn metrics(text: &str) -> String {
    text.split_inclusive('\n').filter(|line| !line.contains("_per_namespace")).collect()
}

pub fn object(value: &mut Value) {
    if value["spec"]["path"].is_string() || value["involvedObject"]["kind"] == "ZkRestore" {
        znode_names(value);
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(object),
        Value::Object(fields) => {
            fields.remove("managedFields");
            for (name, value) in fields {
                match (name.as_str(), value) {
                    ("annotations", Value::Object(all)) => annotations(all),
                    (name, value) if FREE_TEXT.contains(&name) => *value = REMOVED.into(),
                    // The termination message quotes the end of the log of a crashed container.
                    ("terminated", Value::Object(state)) => drop(state.remove("message")),
                    (_, value) => object(value),
                }
            }
        }
        _ => {}
    }
}

/// Removes the fields that can name znodes in the ZkRestore of a subtree, and in its events.
fn znode_names(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(znode_names),
        Value::Object(fields) => fields.iter_mut().for_each(|(name, value)| match name.as_str() {
            "path" | "paths" | "message" => *value = REMOVED.into(),
            _ => znode_names(value),
        }),
        _ => {}
    }
}

/// Removes the annotations of other tools, and the values of all that are not trusted.
fn annotations(all: &mut Map<String, Value>) {
    all.retain(|key, value| {
        let Some((zke_api::GROUP, name)) = key.split_once('/') else { return false };
        if !TRUSTED_ANNOTATIONS.contains(&name) {
            *value = REMOVED.into();
        }
        true
    });
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn redaction_removes_only_private_data_from_logs_and_objects() {
        let lines = r#"T  INFO zke_front::endings: a session expired session=PRIVATE peer=PRIVATE reason=KEPT
T  WARN zke_front::turned_away: the user PRIVATE
PRIVATE
T  WARN zke_net::incoming: refused address=PRIVATE newest=PRIVATE
T DEBUG zke_consensus::link: PRIVATE
{"timestamp":"T","level":"INFO","target":"audit","fields":{"message":"user=PRIVATE"}}
{"timestamp":"T","level":"INFO","target":"zke_consensus","fields":{"message":"KEPT","session":"PRIVATE"}}
Error: cannot start
    0: KEPT"#;
        let annotations = json!({
            "applied": "PRIVATE",
            "zkensemble.dev/known-users": "PRIVATE",
            "zkensemble.dev/added-later": "PRIVATE",
            "zkensemble.dev/ensemble-id": "KEPT",
        });
        let mut pod =
            json!({"metadata": {"annotations": annotations}, "env": [{"name": "KEPT", "value": "PRIVATE"}]});
        object(&mut pod);
        let text = log(lines) + &pod.to_string();
        assert_eq!((text.matches("PRIVATE").count(), text.matches("KEPT").count()), (0, 5), "{text}");
    }

    #[test]
    fn the_restore_of_a_subtree_names_no_znode() {
        let status = json!({"subtree": {"paths": ["PRIVATE"]}, "conditions": [{"reason": "KEPT", "message": "PRIVATE"}]});
        let mut all = json!([
            {"spec": {"path": "PRIVATE"}, "status": status},
            {"involvedObject": {"kind": "ZkRestore"}, "message": "PRIVATE"},
            {"status": {"ensembleSpec": "PRIVATE", "conditions": [{"message": "KEPT"}]}},
        ]);
        object(&mut all);
        assert_eq!(["PRIVATE", "KEPT"].map(|word| all.to_string().matches(word).count()), [0, 2], "{all}");
    }

    #[test]
    fn a_key_that_an_error_quotes_is_removed() {
        let key = "-----BEGIN EC PRIVATE KEY----- c2Vz\nYW1l\\nc2U= -----END EC PRIVATE KEY-----";
        assert_eq!(
            keys(&format!("members [1, 2, 3]: {key} or {:?} again", key.as_bytes())),
            "members [1, 2, 3]: -----BEGIN EC PRIVATE KEY-----[removed]-----END EC PRIVATE KEY----- or [[removed]] again"
        );
    }
}
