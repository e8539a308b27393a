//! Tests a member that loads for longer than its liveness probe waits.

use anyhow::{Result, ensure};
use serde_json::json;
use zke_e2e::backups::{claim, ended};
use zke_e2e::document::run_commands;
use zke_e2e::ensemble::Ensemble;
use zke_e2e::rules::Rules;
use zke_e2e::scenario::Scenario;

use crate::life::NAME;
use crate::life::member::Member;

/// Delays the next start of the member at an address, and prints its readiness. A lease blocks every other process that
/// opens the file, for at most 45 s. The liveness probe gives up after 30 s.
const DELAY: &str = r#"
import fcntl, http.client, signal, socket, sys, time
host, port = sys.argv[1].split(":")
signal.alarm(280)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
while True:
    with open("history") as file, socket.socket() as client:
        try:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        except BlockingIOError:
            time.sleep(0.001)
            continue
        signal.sigwait([signal.SIGIO])
        if client.connect_ex((host, int(port))):
            time.sleep(40)
            probe = http.client.HTTPConnection(host, 8080)
            probe.request("GET", "/readyz")
            print(probe.getresponse().read().decode())
            break
"#;

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn no_container_restarts_while_a_restore_loads_slowly() -> Result<()> {
    let scenario = Scenario::under("slow-start", Rules::for_ensembles(&[1]))?;
    claim(&scenario, "backups", "100Mi")?;
    let ensemble = Ensemble::create(&scenario, NAME, 1)?;
    run_commands(&scenario, &[format!("zke -e {NAME} backup --to backups --name first")])?;
    let member = Member::all(&scenario)?.remove(0);
    let restore = json!({
        "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkRestore", "metadata": {"name": "slow"},
        "spec": {
            "ensembleRef": {"name": NAME}, "backupRef": {"name": "first"},
            "confirmEnsembleID": ensemble.object()?["status"]["ensembleID"],
        },
    });
    // Two Jobs run before the member restarts.
    scenario.apply(&restore)?;
    let readiness = member.on_volume(&scenario, &format!("python3 -c '{DELAY}' {}", member.address))?;
    ensure!(readiness.contains("loading"), "the start was not delayed: {readiness}");
    let restore = ended(&scenario, "zkrestores/slow")?;
    ensure!(restore["status"]["phase"] == "Succeeded", "{restore}");
    let pod = ensemble.pods()?.remove(0);
    ensure!(pod["metadata"]["uid"] == member.pod_uid, "the pod was replaced");
    ensure!(pod["status"]["containerStatuses"][0]["restartCount"] == 0, "{}", pod["status"]);
    Ok(())
}
