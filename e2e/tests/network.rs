//! Tests NetworkPolicies with a firewall that enforces them, and with the manifests of docs/tasks/network-policies.md.
//! The tests of imports and recoveries also run with this firewall.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use zke_e2e::clients::PYTHON;
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::firewall::Firewall;
use zke_e2e::network::NODES;
use zke_e2e::rules::{Rules, SMALL_MIB};
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::document::blocks;
use zke_kit::wait::wait_for;

const CLIENT: &[u16] = &[2181, 2281];
const METRICS: &[u16] = &[7000, 8080];
const PUBLIC: &[u16] = &[2181, 2281, 7000, 8080];

/// A script that prints the ports of each host that the firewall lets through, even if nothing listens on them. The
/// firewall refuses with an ICMP message or stays silent. A pod refuses with a TCP reset.
const SCAN: &str = "
import errno, socket, sys
def icmp_counters():
    return [line for line in open('/proc/net/snmp') if line.startswith('Icmp:')]
def passes(host, port):
    before = icmp_counters()
    with socket.socket() as connection:
        connection.settimeout(0.2)
        return connection.connect_ex((host, port)) in (0, errno.ECONNREFUSED) and icmp_counters() == before
for host in sys.argv[1:]:
    print([port for port in (2181, 2281, 2888, 2889, 7000, 8080, 9999) if passes(host, port)])";

/// A pod that tries the ports of other pods.
struct Visitor<'a>(&'a Scenario);

impl<'a> Visitor<'a> {
    fn start(scenario: &'a Scenario) -> Result<Self> {
        scenario.import_clients()?;
        let spec = python_pod_spec(&["-c", "import time; time.sleep(1e6)"]);
        scenario.apply(
            &json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "visitor"}, "spec": spec}),
        )?;
        Ok(Self(scenario))
    }

    /// Labels the pod as `application`, and waits until it can reach exactly these ports of every member.
    fn reaches(&self, application: &str, ports: &[u16]) -> Result<()> {
        self.0.run(&format!("label --overwrite pod visitor app.kubernetes.io/name={application}"))?;
        self.reaches_pods("--selector=zkensemble.dev/name=zk", ports)
            .with_context(|| format!("as {application}"))
    }

    fn reaches_pods(&self, pods: &str, ports: &[u16]) -> Result<()> {
        let expected = format!("{ports:?}");
        wait_for(&format!("the open ports {expected}"), READY_LIMIT, || {
            let hosts = self.0.run(&format!("get pods {pods} --output=jsonpath={{..status.podIP}}"))?;
            let scan = ["--namespace", &self.0.namespace, "exec", "visitor", "--", PYTHON, "-c", SCAN];
            let open = self.0.kubectl.call(scan).args(hosts.split_whitespace()).output()?;
            ensure!(
                !open.is_empty() && open.lines().all(|line| line == expected),
                "open on {hosts}:\n{open}"
            );
            Ok(Some(()))
        })
    }
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn each_port_is_open_only_to_those_who_need_it() -> Result<()> {
    let scenario = Scenario::under("network", Rules::for_ensembles(&[3, 3]).room_for(1, SMALL_MIB))?;
    let page = document::read(&scenario, "docs/tasks/network-policies.md")?;
    let manifests = blocks(&page, "yaml");
    let [sources, clients, egress] = &manifests[..] else { anyhow::bail!("the page has other manifests") };
    let kubectl = || scenario.kubectl.call(["--namespace", &scenario.namespace]);
    let apply = |manifest: &str| kubectl().args(["apply", "--filename", "-"]).input(manifest).run();
    let firewall = Firewall::start(&scenario)?;
    let visitor = Visitor::start(&scenario)?;
    let ensemble = Ensemble::create(&scenario, "zk", 3)?;
    let before = uids(&ensemble.pods()?);
    let mut writer = ensemble.start_writer("/load")?;
    writer.wait_for_writes(40)?;
    let journal = writer.finish()?;
    // The label of the operator counts only in the operator's namespace.
    visitor.reaches("zke-operator", PUBLIC)?;
    visitor.reaches_pods("--namespace=zke-system --selector=app.kubernetes.io/name=zke-operator", &[8080])?;

    let sources = sources.replace("name: monitoring", "name: network");
    kubectl().args(["patch", "zke", "zk", "--type=merge", "--patch", &sources]).run()?;
    visitor.reaches("kafka", CLIENT)?;
    visitor.reaches("stranger", &[])?;
    visitor.reaches("prometheus", METRICS)?;
    repair_changes_by_hand(&scenario)?;

    scenario.apply(&json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "default-deny"},
        "spec": {"podSelector": {}, "policyTypes": ["Ingress"]},
    }))?;
    visitor.reaches("prometheus", &[])?;
    apply(clients)?;
    visitor.reaches("kafka", CLIENT)?;
    let events = scenario.run("get events --field-selector=reason=OtherNetworkPolicies")?;
    ensure!(events.contains("default-deny"), "{events}");
    apply(egress)?;
    let copy = back_up_and_restore(&scenario)?;

    ensemble.patch(&json!({"spec": {"networkPolicy": {"enabled": false}}}))?;
    visitor.reaches("stranger", &[])?;
    // An idle ensemble is observed only once a minute.
    scenario.run("annotate zke zk example.com/look=now")?;
    let message = ensemble.wait_for_reason("Reconciling", "MembersUnreachable")?;
    println!("{message}");
    ensure!(message.contains("default-deny, zk-clients, zk-egress"), "{message}");
    ensemble.patch(&json!({"spec": {"networkPolicy": null}}))?;
    ensemble.wait_until_ready()?;
    scenario.run("delete networkpolicy default-deny zk-clients")?;
    visitor.reaches("stranger", PUBLIC)?;
    wait_for("the restored data", READY_LIMIT, || copy.verify("/load", &journal).map(Some))?;
    ensure!(uids(&ensemble.pods()?) == before, "members were restarted");

    drop(firewall);
    for node in NODES {
        let rules = scenario.cluster.enter(node)?.arg("iptables-legacy-save").output()?;
        ensure!(!rules.contains("namespace: network"), "rules are left:\n{rules}");
    }
    Ok(())
}

/// Checks that the operator removes an added rule, and creates a deleted policy again.
fn repair_changes_by_hand(scenario: &Scenario) -> Result<()> {
    let spec = || anyhow::Ok(scenario.json("get networkpolicy zk-members")?["spec"].take());
    let before = spec()?;
    let open_all = json!([{"op": "add", "path": "/spec/ingress/-", "value": {}}]);
    for change in [&format!("patch --type=json --patch={open_all}"), "delete --wait=false"] {
        scenario.run(&format!("{change} networkpolicy zk-members"))?;
        wait_for("the repaired policy", READY_LIMIT, || Ok((spec()? == before).then_some(())))?;
    }
    Ok(())
}

fn back_up_and_restore(scenario: &Scenario) -> Result<Ensemble<'_>> {
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "vault"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "300Mi"}}},
    }))?;
    scenario.apply(&json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkBackup", "metadata": {"name": "first"},
        "spec": {"ensembleRef": {"name": "zk"}, "destination": {"persistentVolumeClaim": {"claimName": "vault"}}},
    }))?;
    let mut copy = manifest("copy", 3);
    copy["spec"]["bootstrap"] = json!({"restore": {"backupRef": {"name": "first"}}});
    Ensemble::of_manifest(scenario, &copy)
}
