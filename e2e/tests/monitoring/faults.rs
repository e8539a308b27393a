//! The faults of the table in docs/tasks/monitor.md. Each affects only this ensemble, and ends with its namespace.

use anyhow::Result;
use serde_json::{Value, json};
use zke_e2e::backups::on_claim;
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::kubectl::condition;
use zke_e2e::network::NODES;
use zke_e2e::scenario::Scenario;
use zke_kit::process::Running;
use zke_kit::wait::wait_for;

use crate::monitoring::NAME;
use crate::monitoring::alerts::Alerts;
use crate::monitoring::objects::text;

pub struct Faults<'a, 'b> {
    pub scenario: &'a Scenario,
    pub ensemble: &'a Ensemble<'a>,
    pub alerts: &'b mut Alerts<'a>,
}

impl Faults<'_, '_> {
    /// Injects all faults. Each is repaired before the next one, so the next row also checks that the earlier alerts
    /// have ended.
    pub fn make_all(&mut self) -> Result<()> {
        self.alerts.expect("none")?;
        self.many_sessions()?;
        let _load = self.clients(&self.ensemble.member_addresses()?, 3)?;
        self.failing_backups()?;
        self.full_volume()?;
        self.blocked_changes()?;
        self.partitions()?;
        self.alerts.expect("all faults above are repaired")?;
        self.old_ca()
    }

    fn many_sessions(&mut self) -> Result<()> {
        let addresses = self.ensemble.member_addresses()?;
        let _clients = self.clients(addresses.split(',').next().unwrap_or_default(), 9)?;
        self.alerts.expect("one address has 9 of its 10 connections")
    }

    fn failing_backups(&mut self) -> Result<()> {
        let destination = json!({"persistentVolumeClaim": {"claimName": "vault"}});
        let apply = |version: &str, kind: &str, name: &str, spec: Value| {
            self.scenario.apply(
                &json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}),
            )
        };
        // The damage below must not reach this schedule, because it stays.
        let own = json!({"persistentVolumeClaim": {"claimName": "vault", "subPath": "regular"}});
        let schedule = json!({
            "ensembleRef": {"name": NAME}, "schedule": "0 0 29 2 *", "immediate": true,
            "template": {"destination": own, "deadlineSeconds": 10, "deletionPolicy": "Retain"},
        });
        apply("zkensemble.dev/v1alpha1", "ZkBackupSchedule", "regular", schedule)?;
        self.alerts.expect("the volume for scheduled backups is missing")?;
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        apply("v1", "PersistentVolumeClaim", "vault", claim)?;
        let backup = json!({"ensembleRef": {"name": NAME}, "destination": destination});
        apply("zkensemble.dev/v1alpha1", "ZkBackup", "by-hand", backup)?;

        let verified = json!({
            "ensembleRef": {"name": NAME}, "schedule": "0 0 29 2 *", "immediate": true, "verify": {"interval": "10s"},
            "template": {"destination": destination, "deletionPolicy": "Retain"},
        });
        apply("zkensemble.dev/v1alpha1", "ZkBackupSchedule", NAME, verified)?;
        wait_for("a verified backup", READY_LIMIT, || {
            let schedule = self.scenario.get(&format!("zkbackupschedules/{NAME}"))?;
            Ok((condition(&schedule, "Verified") == Some("True")).then_some(()))
        })?;
        let cut = "import glob, os\nfor file in glob.glob('/backup/*/*.zks'): os.truncate(file, 100)";
        on_claim(self.scenario, "damage", "vault", cut)?;
        self.alerts.expect("the file of a verified backup is damaged")?;
        self.scenario.run(&format!("delete zkbs {NAME}")).map(drop)
    }

    fn full_volume(&mut self) -> Result<()> {
        let (pod, folder) = (self.ensemble.follower()?, "cd /proc/$pid/root/var/lib/zkd");
        for percent in [81, 97] {
            let bytes =
                format!("$(($(stat --file-system --format '(%a - %b * {} / 100) * %S' .)))", 100 - percent);
            self.at_member(&pod, &format!("{folder}; fallocate --length {bytes} ballast-{percent}"))?;
            self.alerts.expect(&format!("a file fills a volume to {percent} %"))?;
        }
        self.at_member(&pod, &format!("{folder}; rm ballast-81 ballast-97"))
    }

    fn blocked_changes(&mut self) -> Result<()> {
        self.scenario.run("create quota few --hard=pods=3")?;
        self.ensemble.patch(&json!({"spec": {"storage": {"storageClassName": "missing"}}}))?;
        self.alerts.expect("the spec names a missing storage class")?;
        let spec =
            json!({"storage": {"storageClassName": null}, "replicas": 5, "progressDeadlineSeconds": 10});
        self.ensemble.patch(&json!({"spec": spec}))?;
        self.alerts.expect("a quota refuses the pods of new members")?;
        self.ensemble.patch(&json!({"spec": {"replicas": 3, "progressDeadlineSeconds": null}}))?;
        self.ensemble.wait_until_ready()
    }

    fn partitions(&mut self) -> Result<()> {
        let rule = |verb: &str| {
            format!(
                "nsenter --target $pid --net iptables --wait --{verb} INPUT -p tcp -m multiport --ports 2888 -j DROP"
            )
        };
        let pods = [format!("{NAME}-2"), format!("{NAME}-1")];
        self.at_member(&pods[0], &rule("insert"))?;
        self.alerts.expect("one member is cut off from the others")?;
        self.at_member(&pods[1], &rule("insert"))?;
        self.alerts.expect("a second member is cut off: the quorum is lost")?;
        pods.iter().try_for_each(|pod| self.at_member(pod, &rule("delete")))
    }

    fn old_ca(&mut self) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let script = format!(
            "cd '{}'
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3 -subj /CN=old -keyout key -out crt
            kubectl create secret tls old --cert crt --key key --namespace {}",
            folder.path().display(),
            self.scenario.namespace
        );
        document::typed(self.scenario, &script)?;
        self.ensemble.patch(&json!({"spec": {"tls": {"internal": {"caSecretRef": {"name": "old"}}}}}))?;
        self.alerts.expect("the user's CA expires in three days")
    }

    fn clients(&self, hosts: &str, sessions: u32) -> Result<Running> {
        let script = self.scenario.script("steady.py").args([hosts, &sessions.to_string()]);
        script.spawn(&self.scenario.fresh_file("steady.log")?).map(Running)
    }

    /// Runs a shell command in which `$pid` is the process of a member. All nodes share one list of processes.
    fn at_member(&self, pod: &str, command: &str) -> Result<()> {
        let pod = self.scenario.json(&format!("get pod {pod}"))?;
        let script = format!(
            "pid=$(grep -ls '{}.* /etc/zkd ' /proc/[0-9]*/mountinfo | head -1 | cut -d/ -f3); test -n \"$pid\"; {command}",
            text(&pod["metadata"]["uid"])
        );
        self.scenario.cluster.enter(NODES[0])?.args(["sh", "-e", "-c", &script]).run()
    }
}
