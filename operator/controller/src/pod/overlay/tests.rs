//! Tests of `spec.podTemplate`, with the operator's real template.

use super::*;
use crate::model::ensemble::Ensemble;
use crate::pod::Template;

fn merged(overlay: &str) -> Result<Leaves, String> {
    let manifest = format!(
        "{{metadata: {{name: shop}}, spec: {{replicas: 3, storage: {{size: 5Gi}}, podTemplate: {{{overlay}}}}}}}"
    );
    let template = Template::try_render(&Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap()));
    template.map(|template| leaves(&json!(template.pods))).map_err(|error| error.to_string())
}

#[test]
fn the_overlay_changes_only_the_fields_that_it_sets() {
    let mut expected = merged("").unwrap();
    expected.remove("spec.securityContext.runAsGroup").unwrap();
    for (path, value) in [
        ("metadata.labels.team", json!("orders")),
        ("spec.securityContext.runAsUser", json!(7)),
        ("spec.containers[log].name", json!("log")),
        ("spec.containers[log].image", json!("tail")),
        ("spec.containers[log].resources.limits.cpu", json!("1")),
        ("spec.containers[zkd].imagePullPolicy", json!("Never")),
        ("spec.containers[zkd].env[ZKD_SNAPCOUNT].name", json!("ZKD_SNAPCOUNT")),
        ("spec.containers[zkd].livenessProbe.periodSeconds", json!(30)),
        ("spec.containers[zkd].volumeMounts[/etc/zkd-mine].mountPath", json!("/etc/zkd-mine")),
        ("spec.containers[zkd].volumeMounts[/etc/zkd-mine].name", json!("mine")),
        ("spec.volumes[mine].name", json!("mine")),
        ("spec.volumes[mine].emptyDir", json!({})),
    ] {
        expected.insert(path.to_owned(), value);
    }
    let overlay = "metadata: {labels: {team: orders}}, spec: {securityContext: {runAsUser: 7, runAsGroup: null}, \
        volumes: [{name: mine, emptyDir: {}}], containers: [{name: log, image: tail, resources: {limits: {cpu: 1}}}, \
        {name: zkd, imagePullPolicy: Never, env: [{name: ZKD_SNAPCOUNT}], livenessProbe: {periodSeconds: 30}, \
        volumeMounts: [{name: mine, mountPath: /etc/zkd-mine}]}]}";
    assert_eq!(merged(overlay), Ok(expected));
}

#[test]
fn a_refusal_names_the_field() {
    let of_server = [
        ("image: other", "[zkd].image cannot be changed: use spec.image"),
        ("args: [x]", "[zkd].args[0] cannot"),
        ("resources: {limits: {cpu: 1}}", "use spec.resources"),
        ("readinessProbe: null", "only the times"),
        ("livenessProbe: {exec: {command: [x]}}", "only the times"),
        ("env: [{name: POD_NAME, value: x}]", "env[POD_NAME].value cannot"),
        ("env: [{name: ZKD_DATA_DIR, value: /tmp}]", "sets this key"),
        ("env: [{name: ZKD_dataDir, value: /tmp}]", "sets this key"),
        ("env: [{name: ZKD_zke.tlsDir, value: /tmp}]", "sets this key"),
        ("env: [{value: x}]", "an item of env has no name"),
        ("ports: [{containerPort: 2181, name: other}]", "ports[2181].name cannot"),
        ("volumeMounts: [{mountPath: /var/lib/zkd, subPath: x}]", "subPath cannot"),
        ("volumeMounts: [{name: x, mountPath: /var//lib/zkd/log}]", "cannot be changed"),
        ("volumeMounts: [{name: x, mountPath: /tmp/../var/lib/zkd}]", "an absolute path"),
        ("volumeMounts: null", "cannot be changed"),
        ("evn: [{name: A}]", "[zkd].evn[0].name is not a field"),
    ];
    let of_pod = [
        ("metadata: {labels: {zkensemble.dev/name: other}}", "zkensemble.dev/name cannot"),
        ("metadata: {finalizers: [x]}", "only labels and annotations"),
        ("spec: null", "cannot be changed"),
        ("spec: {hostNetwork: true}", "spec.hostNetwork cannot"),
        ("spec: {volumes: [{name: data, emptyDir: {}}]}", "use spec.storage"),
        ("spec: {volumes: [{name: tls, secret: {secretName: x}}]}", "volumes[tls]"),
        ("spec: {volumes: [{name: config, emptyDir: {}}]}", "volumes[config]"),
        ("spec: {containers: [{name: zookeeper}]}", "is named zkd"),
        ("spec: {priority: high}", "invalid type: string \"high\""),
        ("nodeSelector: {a: b}", "nodeSelector.a is not a field"),
    ];
    let of_server =
        of_server.map(|(field, said)| (format!("spec: {{containers: [{{name: zkd, {field}}}]}}"), said));
    for (overlay, expected) in of_server.iter().map(|(overlay, said)| (overlay.as_str(), *said)).chain(of_pod)
    {
        let said = merged(overlay).expect_err(overlay);
        assert!(said.contains(expected), "{overlay}: {said}");
    }
}

#[test]
fn an_overlay_with_long_paths_or_many_values_is_refused() {
    let said = |overlay: Value| apply(&PodTemplateSpec::default(), &overlay).unwrap_err().to_string();
    let long = "a".repeat(2000);
    for (overlay, expected) in [
        (json!({long.as_str(): [0]}), "longer than 1024 bytes"),
        (json!({"spec": {"containers": [{"name": long}]}}), "longer than 1024 bytes"),
        (json!({"a": vec![0; 5000]}), "more than 4096 values"),
    ] {
        let said = said(overlay);
        assert!(said.contains(expected), "{said}");
    }
}
