//! An ensemble of the operator, used by a person who has only the rights that `docs/reference/cli.md` names.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, manifest, uids};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_test_client::raw::Raw;

use crate::zke::shell::Shell;
use crate::zke::{clients, on_call};

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn each_command_works_in_kubernetes() -> Result<()> {
    let scenario = Scenario::under("command-line", Rules::for_ensembles(&[3, 1]))?;
    let mut manifest = manifest("zk", 3);
    // The serving lease is a third of this timeout: long enough for a busy machine.
    manifest["spec"]["server"] = json!({"session": {"minTimeout": "10s"}});
    let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
    let shell = shell_of_a_person(&scenario)?;

    allow(&scenario, "look", "--verb=get,list --resource=zkensembles")?;
    shell.eventually("kubectl zke status zk", &["command-line/zk is healthy", "pods/portforward"])?;
    shell.expect("zke restart", &["forbidden", "[exit 4]"])?;
    allow(
        &scenario,
        "change",
        "--verb=get,list,create,patch --resource=zkensembles,zkbackups,zkbackupschedules",
    )?;
    allow(&scenario, "report", "--verb=get,list --resource=pods,pods/log,events")?;
    allow(&scenario, "forward", "--verb=get,create --resource=pods/portforward")?;
    shell.eventually("zke status", &["is healthy: 3 of 3", "UPTIME", "nothing to do"])?;

    shell.use_znodes()?;
    let servers: Vec<SocketAddr> =
        ensemble.member_addresses()?.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let expired = clients::observe_and_balance(&shell, &servers)?;
    clients::report(&shell, "", &expired)?;
    use_http(&shell, (servers[1].ip(), 8080).into())?;
    on_call::free_a_lock(&shell, "", "")?;
    shell.eventually("kubectl get events", &["SessionEnded"])?;
    name_a_pod(&shell, &scenario, servers[0])?;
    operate(&shell, &ensemble)?;
    survive_a_disaster(&shell, &scenario)
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn zke_logs_in_to_a_secure_ensemble() -> Result<()> {
    let scenario = Scenario::open("command-line-login")?;
    let example = include_str!("../../../examples/secure.yaml").replace("replicas: 3", "replicas: 1");
    scenario
        .kubectl
        .call(["apply", "--namespace", &scenario.namespace, "--filename", "-"])
        .input(scenario.completed_yaml(&example)?)
        .run()?;
    allow(
        &scenario,
        "use",
        "--verb=get,list,create --resource=zkensembles,zkusers,configmaps,pods/portforward",
    )?;
    allow(
        &scenario,
        "login",
        "--verb=get --resource=secrets --resource-name=secure-app --resource-name=secure-admin",
    )?;
    Ensemble::existing(&scenario, "secure").wait_until_ready()?;
    let shell = shell_of_a_person(&scenario)?;
    shell.eventually("zke --zk-user app set /own private --acl auth::cdrwa", &["/own"])?;
    shell.eventually("zke --super get /own", &["private"])?;
    shell.expect(
        "zke --zk-user nobody rm -f /own",
        &["ZkUser nobody", "The namespace has admin, app", "[exit 3]"],
    )?;
    shell.expect("zke ls", &["requires a valid login", "--zk-user", "[exit 4]"])?;
    shell.eventually("zke sessions --ended", &["credentials were missing or wrong"])?;
    let _holder = shell.start("owner", "--zk-user app create --ephemeral /kept")?;
    shell.eventually("zke --super top", &["x509:"])?;
    ensure!(!shell.expect("zke top", &["To see users, add --super"])?.contains("x509:"));
    let owner =
        shell.eventually("zke --super stat /kept | grep ephemeralOwner | grep -o '0x[0-9a-f]*'", &[])?;
    shell.expect(&format!("zke end-session --yes {owner}"), &["forbidden", "[exit 4]"])?;
    on_call::free_a_lock(&shell, "--zk-user app", "--super")?;
    let _console = shell.start("console", "console --super --no-browser")?;
    let printed = shell.eventually("cat console", &["forwarding to"])?;
    let link = printed.lines().find_map(|line| line.strip_prefix("http://")?.split_once('/'));
    let (address, page) = link.context("find the address")?;
    let mut browser = Raw::dial(address.parse()?);
    browser.write(format!("GET /{page} HTTP/1.0\r\n\r\n").as_bytes());
    ensure!(browser.rest().contains("set-cookie: zke-console-"));
    for (name, ensemble, refusal) in [
        ("stranger", "other", ["is a user of other", "[exit 2]"]),
        ("borrower", "secure", ["was not written for ZkUser borrower", "[exit 7]"]),
    ] {
        scenario.apply(&json!({
            "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkUser", "metadata": {"name": name},
            "spec": {"ensembleRef": {"name": ensemble}, "secretName": "secure-admin"},
        }))?;
        shell.expect(&format!("zke --zk-user {name} get /own"), &refusal)?;
    }
    Ok(())
}

fn shell_of_a_person(scenario: &Scenario) -> Result<Shell> {
    let mut config = scenario.kubectl.json("config view --flatten --minify")?;
    config["users"][0]["user"]["as"] = json!("person");
    config["contexts"][0]["context"]["namespace"] = json!(scenario.namespace);
    let kubectl = scenario.kubectl.program().display();
    let shell = Shell::new(&format!("export KUBECONFIG=config; kubectl() {{ '{kubectl}' \"$@\"; }}"), "")?;
    shell.write("config", &config.to_string())?;
    Ok(shell)
}

fn allow(scenario: &Scenario, name: &str, rule: &str) -> Result<()> {
    scenario.run(&format!("create role {name} {rule}"))?;
    scenario.run(&format!("create rolebinding {name} --role={name} --user=person")).map(drop)
}

fn name_a_pod(shell: &Shell, scenario: &Scenario, server: SocketAddr) -> Result<()> {
    scenario.import_clients()?;
    let code = format!(
        "import time, kazoo.client as k; c = k.KazooClient('{server}'); c.start(600); time.sleep(600)"
    );
    let spec = python_pod_spec(&["-c", &code]);
    scenario.apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "app"}, "spec": spec}))?;
    shell.eventually("zke top", &["command-line/app"])?;
    shell.eventually("zke sessions --client app", &["Connected: 1"])?;
    scenario.run("delete pod app --grace-period=1").map(drop)
}

fn use_http(shell: &Shell, pod: SocketAddr) -> Result<()> {
    let get = |server: SocketAddr, path: &str, header: &str| {
        let mut raw = Raw::dial(server);
        raw.write(format!("GET {path} HTTP/1.0\r\nHost: {server}\r\n{header}\r\n").as_bytes());
        raw.rest()
    };
    let _console = shell.start("console", "console --no-browser")?;
    let printed = shell.eventually("cat console", &["forwarding to"])?;
    let forwarded = printed.split('/').nth(2).context("find the address")?.parse()?;
    ensure!(get(forwarded, "/console", "").contains("text/html"));
    ensure!(get(pod, "/metrics", "").contains("zkd_sessions_ended{reason=\"ClientSilent\"} 1"));
    // Neither a website in the same browser nor another pod may list the sessions.
    ensure!(get(forwarded, "/zke/zkes", "").contains("403 Forbidden"));
    ensure!(get(pod, "/zke/zkes", "sec-zke: 1\r\n").contains("answers zke on another port"));
    Ok(())
}

fn operate(shell: &Shell, ensemble: &Ensemble<'_>) -> Result<()> {
    let follower = ensemble.follower()?;
    shell.expect(&format!("zke move-leader --to {follower} --timeout 4m"), &["moved the leader"])?;
    ensure!(shell.json("zke status")?["leader"] == follower);
    shell.eventually(
        "kubectl get events --field-selector reason=LeaderChanged",
        &[&format!("{follower} became the leader"), "asked for it"],
    )?;
    ensure!(ensemble.object()?["metadata"]["annotations"].is_null(), "the requests must be withdrawn");

    let before = uids(&ensemble.pods()?);
    let _restart = shell.start("restart", "restart")?;
    shell.eventually("zke status || true", &["Operator  Update, for"])?;
    ensemble.wait_until_ready()?;
    shell.eventually("cat restart", &["restarted 3 members"])?;
    ensure!(uids(&ensemble.pods()?).iter().all(|pod| !before.contains(pod)));

    shell.expect("zke suspend && zke restart", &["is suspended", "zke resume first", "[exit 7]"])?;
    shell.expect(
        "zke resume && zke hibernate && zke status",
        &["is hibernated: run zke resume", "[exit 5]"],
    )?;
    ensure!(ensemble.pods()?.is_empty());
    shell.expect("zke resume && zke get /app/a/b", &["world"]).map(drop)
}

fn survive_a_disaster(shell: &Shell, scenario: &Scenario) -> Result<()> {
    scenario.apply(&json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "256Mi"}}},
    }))?;
    allow(scenario, "claim", "--verb=get --resource=persistentvolumeclaims")?;
    shell.expect("zke backup --to backupz --name first", &["no backup was begun", "[exit 1]"])?;
    shell.expect("zke backup --to backups --name first", &["contains all data up to zxid 0x"])?;
    shell.expect("zke recover --dry-run", &["No recovery is needed"])?;
    shell.expect("zke restore first --to second --replicas 1", &["ask for list on services", "[exit 2]"])?;
    allow(scenario, "services", "--verb=list --resource=services")?;
    shell.eventually("kubectl get services", &["zk-client"])?;
    scenario.run("delete pvc/data-zk-0 pvc/data-zk-2 pod/zk-0 pod/zk-2 --wait=false")?;
    shell.expect("zke restore first --to second --replicas 1 && zke -e second get /app/a/b", &["world"])?;
    shell.expect("zke status", &["second, zk", "[exit 2]"])?;
    shell.eventually("zke status zk", &["has no quorum", "[exit 5]"])?;
    shell.eventually("zke recover zk --dry-run", &["keep the data of zk-1"])?;
    crate::zke::released::expect_fields_in_kubernetes(shell)?;
    ensure!(scenario.json("get zkrecoveries")?["items"] == json!([]));
    scenario.apply(&shell.json("zke recover zk --dry-run")?["manifest"])?;
    scenario.run(
        "wait zkrecoveries --all --timeout=100s --for=jsonpath={.status.conditions[0].reason}=TooEarly",
    )?;

    scenario.run("delete zke second")?;
    allow(scenario, "claims", "--verb=list --resource=persistentvolumeclaims")?;
    shell.eventually("kubectl get pvc", &["data-second-0"])?;
    shell.expect("zke restore first --to second --replicas 1", &["data-second-0", "[exit 7]"]).map(drop)
}
