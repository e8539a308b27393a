//! Tests clients on this machine, which cannot resolve the names of the members.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::scenario::Scenario;
use zke_kit::wait::wait_for;

use crate::applications::Application;
use crate::applications::curator::Outside;
use crate::applications::host::Host;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn a_client_outside_keeps_its_session_during_an_update() -> Result<()> {
    let scenario = Scenario::open("outside")?;
    let mut object = manifest("zk", 3);
    // Kubernetes assigns the lowest node ports only on request.
    object["spec"]["services"] = json!({"client": {"type": "NodePort", "nodePort": 30021, "tlsNodePort": 30022, "externalTrafficPolicy": "Local"}});
    object["spec"]["tls"] = json!({"client": {"mode": "Optional"}});
    let ensemble = Ensemble::of_manifest(&scenario, &object)?;
    let discovery = scenario.get("configmaps/zk-discovery")?;
    let hosts = |key: &str| discovery["data"][key].as_str().with_context(|| format!("{key} is missing"));
    let (plain, secure) = (hosts("ZOOKEEPER_EXTERNAL_HOSTS")?, hosts("ZOOKEEPER_EXTERNAL_TLS_HOSTS")?);
    ensure!(plain.ends_with(":30021") && secure.ends_with(":30022"), "{discovery}");
    assert_eq!(ensemble.object()?["status"]["endpoints"]["external"]["client"], plain);
    let ca = scenario.file("ca.crt");
    fs::write(&ca, scenario.get("configmaps/zk-trust")?["data"]["ca.crt"].as_str().unwrap_or_default())?;
    let list = format!("zke --hosts {secure} --ca '{}' ls /", ca.display());
    wait_for("a verified connection", READY_LIMIT, || typed(&scenario, &list).map(Some))?;

    let (mut client, pods) =
        (Outside::start(&Host::new(&scenario, &[])?, &[], plain)?, uids(&ensemble.pods()?));
    ensemble.patch(&json!({"spec": {"podTemplate": {"metadata": {"labels": {"updated": "yes"}}}}}))?;
    ensemble.wait_until_ready()?;
    ensure!(uids(&ensemble.pods()?).iter().all(|pod| !pods.contains(pod)), "a member was not restarted");
    client.works("update")?;

    // A change of the storage needs a new StatefulSet. A certificate that lost an address in between would be a new one.
    let certificate = || anyhow::Ok(scenario.get("secrets/zk-access")?["data"]["tls.crt"].take());
    let set = || anyhow::Ok(scenario.json("get statefulset zk")?["metadata"]["uid"].take());
    let (old_certificate, old_set) = (certificate()?, set()?);
    let class = &scenario.get("persistentvolumeclaims/data-zk-0")?["spec"]["storageClassName"];
    ensemble.patch(&json!({"spec": {"storage": {"storageClassName": class}}}))?;
    wait_for("a new StatefulSet", READY_LIMIT, || Ok((set()? != old_set).then_some(())))?;
    ensemble.wait_until_ready()?;
    ensure!(old_certificate.is_string() && certificate()? == old_certificate, "the certificate was replaced");
    Ok(())
}
