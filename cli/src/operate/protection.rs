//! Compares the protection that data had with the one that a backup or a restore gives it. Pure.

use serde_json::Value;
use zke_report::Protection;

/// Returns a warning if the ensemble `name` with the spec `has` lacks a protection of the spec `had`.
pub fn of_restore(had: &Value, has: &Value, name: &str) -> Option<String> {
    let (lost, _) = Protection::of(had).lost_in(Protection::of(has));
    (!lost.is_empty()).then(|| {
        format!(
            "the data gets less protection than it had: {name} lacks {}. To keep that protection, set \
             spec.tls and spec.auth of {name}",
            lost.join(", ")
        )
    })
}

/// Returns the warnings for a backup to `destination`. `others` are the destinations of the ensemble's other backups.
pub fn of_backup(destination: &Value, others: &[Value], spec: &Value) -> Vec<String> {
    if !destination["encryption"].is_null() {
        return Vec::new();
    }
    let protections = Protection::of(spec).names();
    let (mut warnings, is_secured) = (Vec::new(), !protections.is_empty());
    if let Some(secret) = others.iter().find_map(|other| other["encryption"]["secretRef"]["name"].as_str()) {
        warnings.push(format!(
            "the new backup is not encrypted, unlike other backups of this ensemble: add --encryption-secret {secret}"
        ));
    } else if is_secured {
        warnings.push(format!(
            "the new backup is not encrypted, although the ensemble protects its data with {}: add --encryption-secret",
            protections.join(", ")
        ));
    }
    if uses_tls(destination) == Some(false)
        && (is_secured || others.iter().any(|other| uses_tls(other) == Some(true)))
    {
        warnings.push("the new backup is sent without TLS: use an --endpoint with https://".to_owned());
    }
    warnings
}

/// `None` for a claim.
fn uses_tls(destination: &Value) -> Option<bool> {
    let store = ["s3", "azure", "gcs"].iter().find_map(|field| destination.get(field))?;
    Some(store["endpoint"].as_str().is_none_or(|endpoint| endpoint.starts_with("https://")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_restore_names_each_lost_protection() {
        let secure =
            json!({"tls": {"client": {"mode": "Required"}}, "auth": {"requireAuthentication": true}});
        let weak = json!({"tls": {"client": {"mode": "Optional"}}, "auth": {"enforceAcl": false}});
        let said = of_restore(&secure, &weak, "zk").unwrap();
        assert!(
            said.contains("zk lacks the refusal of plain text, required logins, the check of ACLs."),
            "{said}"
        );
        assert!(of_restore(&weak, &json!({}), "zk").unwrap().contains("lacks TLS."));
        assert_eq!([of_restore(&weak, &secure, "zk"), of_restore(&Value::Null, &weak, "zk")], [None, None]);
    }

    #[test]
    fn a_backup_warns_only_if_the_data_had_more_protection() {
        let (plain, open) = (json!({"s3": {"endpoint": "http://store"}}), json!({}));
        let encrypted = [json!({"s3": {}, "encryption": {"secretRef": {"name": "age"}}})];
        let secure = json!({"auth": {"requireAuthentication": true}});
        let said = of_backup(&plain, &encrypted, &open).concat();
        assert!(said.contains("--encryption-secret age") && said.contains("without TLS"), "{said}");
        assert!(of_backup(&plain, &[], &secure)[0].contains("required logins"));
        assert!(
            of_backup(&plain, &[], &open).is_empty()
                && of_backup(&encrypted[0], &encrypted, &secure).is_empty()
        );
    }
}
