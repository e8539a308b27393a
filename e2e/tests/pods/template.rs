//! Tests `spec.podTemplate`, `server.extraConfig` and the settings that need no restart, with the ids of OpenShift.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::rules::{Rules, SMALL_MIB};
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_e2e::{clients, document};
use zke_kit::program::Program;
use zke_kit::wait::wait_for;

use crate::pods::wait_for_answer;

const USER: u32 = 1_000_680_000;

/// A script that prints the owners of the files in a volume.
const OWNERS: &str = "import pathlib; print({file.stat().st_uid for file in pathlib.Path('/volume').rglob('*') if file.is_file()})";

/// A script that checks that a second connection is closed if the limit is one connection.
const SECOND_CONNECTION: &str = "
import socket, sys
from kazoo.client import KazooClient
KazooClient(sys.argv[1], timeout=30).start(60)
assert socket.create_connection((sys.argv[1].split(':')[0], 2181), 8).recv(1) == b''";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn pods_follow_their_template_and_some_settings_need_no_restart() -> Result<()> {
    let scenario = Scenario::under("pod-template", Rules::for_ensembles(&[1]).room_for(1, SMALL_MIB))?;
    scenario.run(&format!("annotate namespace pod-template openshift.io/sa.scc.uid-range={USER}/10000"))?;
    scenario.import_clients()?;
    let sleep = "import signal, sys; signal.signal(15, lambda *_: sys.exit()); signal.pause()";
    let mut sidecar = python_pod_spec(&["-c", sleep])["containers"][0].take();
    sidecar["volumeMounts"] = json!([{"name": "data", "mountPath": "/volume", "readOnly": true}]);
    let server = json!({"name": "zkd", "env": [{"name": "ZKD_MAXSESSIONTIMEOUT", "value": "77000"}]});
    let mut object = manifest("quickstart", 1);
    object["spec"]["podTemplate"] = json!({"spec": {"containers": [sidecar, server]}});
    object["spec"]["server"] = json!({"extraConfig": {"minSessionTimeout": "6600"}});
    let ensemble = Ensemble::of_manifest(&scenario, &object)?;
    let (address, before) = (ensemble.member_addresses()?, uids(&ensemble.pods()?));

    let owners =
        format!("kubectl -n pod-template exec quickstart-0 -c python -- {} -c \"{OWNERS}\"", clients::PYTHON);
    assert_eq!(document::typed(&scenario, &owners)?.trim(), format!("{{{USER}}}"));
    let backup = [
        "kubectl apply -f examples/backup.yaml",
        "kubectl wait --for=condition=Ready zkb/first --timeout=5m",
    ];
    document::run_commands(&scenario, &backup.map(str::to_owned))?;
    assert_eq!(owners_of_backups(&scenario)?.trim(), format!("{{{USER}}}"));

    wait_for_answer(&address, "conf", "not in the whitelist")?;
    let logs_debug = || anyhow::Ok(scenario.run("logs quickstart-0 --container=zkd")?.contains("\"DEBUG\""));
    ensure!(!logs_debug()?);
    let live = json!({"logging": {"level": "debug"}, "fourLetterWords": ["conf"], "limits": {"maxClientConnections": 1}});
    ensemble.patch(&json!({"spec": {"server": live}}))?;
    for setting in ["maxClientCnxns=1\n", "minSessionTimeout=6600", "maxSessionTimeout=77000"] {
        wait_for_answer(&address, "conf", setting)?;
    }
    wait_for("a line of level debug", READY_LIMIT, || Ok(logs_debug()?.then_some(())))?;
    Program::new(scenario.python.program()).args(["-c", SECOND_CONNECTION, &address]).run()?;

    ensemble.patch(&json!({"spec": {"podTemplate": {"spec": {"hostname": "other"}}}}))?;
    let message = ensemble.wait_for_reason("Stalled", "SpecUnusable")?;
    ensure!(message.contains("spec.hostname cannot be changed"), "{message}");
    ensemble.patch(&json!({"spec": {"podTemplate": {"spec": {"hostname": null}}}}))?;
    ensemble.wait_until_ready()?;
    assert_eq!(uids(&ensemble.pods()?), before, "a member has restarted");

    // Another user can read the data, and the new pod starts with the changed settings.
    let user = json!({"securityContext": {"runAsUser": USER + 1, "runAsGroup": 0}});
    ensemble.patch(&json!({"spec": {"podTemplate": {"spec": user}}}))?;
    ensemble.wait_until_ready()?;
    assert_eq!(ensemble.pods()?[0]["spec"]["securityContext"]["runAsUser"], USER + 1);
    wait_for_answer(&ensemble.member_addresses()?, "conf", "maxClientCnxns=1\n")
}

fn owners_of_backups(scenario: &Scenario) -> Result<String> {
    let mut pod = python_pod_spec(&["-c", OWNERS]);
    pod["volumes"] = json!([{"name": "backups", "persistentVolumeClaim": {"claimName": "zk-backups"}}]);
    pod["containers"][0]["volumeMounts"] = json!([{"name": "backups", "mountPath": "/volume"}]);
    scenario.run_pod("owners", pod)
}
